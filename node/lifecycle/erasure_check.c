#include "node/lifecycle/erasure_check.h"

#include "base/text.h"

#include <inttypes.h>

#define NAMES_SHOWN 5U
#define SHOWN_BYTES 80

static void append_name(struct buffer *message, struct span name)
{
	char shown[SHOWN_BYTES];

	text_copy_name(name, shown, sizeof shown);
	buffer_append_format(message, "'%s'", shown);
}

static void append_streams(struct buffer *message, const struct map *streams)
{
	for (uint32_t i = 0; i < streams->count && i < NAMES_SHOWN; i++) {
		buffer_append_string(message, i > 0 ? ", " : "");
		append_name(message, map_key(streams, &streams->entries[i]));
	}
	if (streams->count > NAMES_SHOWN)
		buffer_append_format(message, " and %" PRIu32 " more",
				     streams->count - NAMES_SHOWN);
}

/* Begins another element of a list of problems. Returns false if the list is long enough. */
static bool begin_problem(struct buffer *message, uint32_t *count)
{
	if (++*count > NAMES_SHOWN)
		return false;
	buffer_append_string(message, *count == 1 ? "the mask may miss values: " : ", and ");
	return true;
}

static bool check_paths(const struct erasure_job *job, struct buffer *message)
{
	const struct mask_trial *trial = &job->plan.trial;
	uint32_t problems = 0;

	for (uint32_t path = 0; job->positions.size > 0 && path < trial->mask.count; path++) {
		const struct span name = buffer_span(&trial->mask.paths[path].name);

		if (trial->counts[path] == 0 && begin_problem(message, &problems)) {
			buffer_append_string(message, "no selected event contains ");
			append_name(message, name);
		}
		for (uint32_t i = 0; trial->counts[path] > 0 && i < trial->absent.count; i++) {
			if ((mask_trial_uneven_paths(trial, i) >> path & 1) == 0 ||
			    !begin_problem(message, &problems))
				continue;
			append_name(message, name);
			buffer_append_string(message, " is absent from some events of the type ");
			append_name(message, map_key(&trial->absent, &trial->absent.entries[i]));
		}
	}
	if (problems == 0 && trial->missed_at != 0 && begin_problem(message, &problems)) {
		buffer_append_format(message,
				     "the event at position %" PRIu64
				     " has, under another key, a value of ",
				     trial->missed_at);
		append_name(message, buffer_span(&trial->mask.paths[trial->missed_path].name));
	}
	if (problems > 0)
		buffer_append_string(message,
				     ". Check the spelling, mask a key's former names too, "
				     "and then pass allow_absent");
	return problems == 0;
}

static void explain_tags(const struct erasure_plan *plan, struct buffer *message)
{
	const bool erases_tags = (plan->fields & ERASE_TAGS) != 0;

	buffer_append_format(message, "%s in %" PRIu64 " event(s), first at position %" PRIu64 ". ",
			     erases_tags ? "the erased tags would stay under annal.tags"
					 : "a tag would keep an erased value",
			     plan->tags.staying, plan->tags.first_staying);
	if (plan->tags.needs_level)
		buffer_append_string(message, "Feature level 22 removes such copies. ");
	buffer_append_format(
		message, "Pass allow_tag_copies to keep these copies, or add %s",
		erases_tags ? "\"metadata\" to the fields to erase"
			    : "\"tags\" to the fields to erase. That removes all tags of the "
			      "selected events, so conditions no longer see what they reserve");
}

/* Adds the streams, other than those that lose their state, whose snapshots may hold erased data. */
static void find_others(const struct erasure_job *job, const struct map *streams,
			struct map *others)
{
	for (uint32_t i = 0; i < streams->count; i++)
		if (map_get(&job->losing_state, map_key(streams, &streams->entries[i])) == NULL)
			(void)map_put(others, map_key(streams, &streams->entries[i]), 0);
}

static void explain_state_loss(const struct erasure_job *job, struct buffer *message)
{
	struct map others = {0};

	find_others(job, &job->plan.all_snapshots, &others);
	find_others(job, &job->plan.unverified, &others);
	buffer_append_string(message, "the erasure would destroy the snapshots that are the only "
				      "state of the truncated stream(s) ");
	append_streams(message, &job->losing_state);
	buffer_append_string(message, ". Save them, pass allow_state_loss, and store cleaned "
				      "copies. If they hold nothing to erase, ");
	if (others.count > 0) {
		buffer_append_string(message, "first erase separately in ");
		append_streams(message, &others);
		buffer_append_string(message, ", whose snapshots would also stay, and only then ");
	}
	buffer_append_string(message, "pass keep_snapshots");
	map_close(&others);
}

static void explain_unverified(const struct erasure_job *job, struct buffer *message)
{
	buffer_append_string(message,
			     "selected events may have been garbage-collected, but survive in the "
			     "snapshots of the stream(s) ");
	append_streams(message, &job->plan.unverified);
	buffer_append_string(message,
			     ". If they are unrelated, add categories or streams to the query. "
			     "Otherwise, erase version 1 of each stream whose snapshots hold such "
			     "data, and pass allow_unverified to keep the others");
}

/* Begins the explanation of another problem. *first becomes the parameter for the first one. */
static void begin_reason(struct buffer *message, const char **first, const char *parameter)
{
	if (*first != NULL)
		buffer_append_string(message, ". Also, ");
	else
		*first = parameter;
}

const char *erasure_check(const struct erasure_job *job, struct buffer *message)
{
	const struct erasure_plan *plan = &job->plan;
	const char *parameter = NULL;

	if (job->numbers.size > 0 || plan->is_resumed)
		return NULL;
	if (!job->allows_absent && !check_paths(job, message))
		parameter = "allow_absent";
	if (!job->allows_tag_copies && plan->tags.staying > 0) {
		begin_reason(message, &parameter, "allow_tag_copies");
		explain_tags(plan, message);
	}
	if (!job->allows_state_loss && job->losing_state.count > 0) {
		begin_reason(message, &parameter, "allow_state_loss");
		explain_state_loss(job, message);
	}
	if (!job->allows_unverified && plan->unverified.count > 0) {
		begin_reason(message, &parameter, "allow_unverified");
		explain_unverified(job, message);
	}
	if (parameter != NULL && !job->knows_options)
		buffer_append_string(message,
				     ". The clients of release 1.3 cannot send the allow_* "
				     "options, so use a client or CLI of release 2.0");
	if (parameter != NULL)
		buffer_append(message, "", 1);
	return parameter;
}
