#include "node/lifecycle/erasure_check.h"

#include "base/text.h"

#include <inttypes.h>

#define NAMES_SHOWN 5U
#define SHOWN_BYTES 80
/* libannal cuts a longer message off, so such a message begins with a summary. */
#define UNCUT_BYTES_MAX 511U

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
	if (problems == 0 && trial->renamed.missed_at != 0 && begin_problem(message, &problems)) {
		buffer_append_format(message,
				     "the event at position %" PRIu64
				     " has, under another key, a value of ",
				     trial->renamed.missed_at);
		append_name(message,
			    buffer_span(&trial->mask.paths[trial->renamed.missed_path].name));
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

/* The parameters that the erasure needs, in the order of their explanations. */
struct needs {
	const char *parameters[4];
	uint32_t count;
};

static void begin_reason(struct buffer *reasons, struct needs *needs, const char *parameter)
{
	if (needs->count > 0)
		buffer_append_string(reasons, ". Also, ");
	needs->parameters[needs->count++] = parameter;
}

static struct needs explain(const struct erasure_job *job, struct buffer *reasons)
{
	const struct erasure_plan *plan = &job->plan;
	struct needs needs = {0};

	if (!job->allows_absent && !check_paths(job, reasons))
		needs.parameters[needs.count++] = "allow_absent";
	if (!job->allows_tag_copies && plan->tags.staying > 0) {
		begin_reason(reasons, &needs, "allow_tag_copies");
		explain_tags(plan, reasons);
	}
	if (!job->allows_state_loss && job->losing_state.count > 0) {
		begin_reason(reasons, &needs, "allow_state_loss");
		explain_state_loss(job, reasons);
	}
	if (!job->allows_unverified && plan->unverified.count > 0) {
		begin_reason(reasons, &needs, "allow_unverified");
		explain_unverified(job, reasons);
	}
	if (needs.count > 0 && !job->knows_options)
		buffer_append_string(reasons,
				     ". The clients of release 1.3 cannot send the allow_* "
				     "options, so use a client or CLI of release 2.0");
	return needs;
}

static void summarize(const struct needs *needs, struct buffer *message)
{
	buffer_append_string(message, "as it is, the erasure needs ");
	for (uint32_t i = 0; i < needs->count; i++)
		buffer_append_format(message, "%s%s", i > 0 ? " and " : "", needs->parameters[i]);
	buffer_append_string(message, ". In detail, as a dry run also reports: ");
}

const char *erasure_check(const struct erasure_job *job, struct buffer *message)
{
	struct buffer reasons = {0};

	if (job->numbers.size > 0 || job->plan.is_resumed)
		return NULL;
	const struct needs needs = explain(job, &reasons);

	if (reasons.size > UNCUT_BYTES_MAX)
		summarize(&needs, message);
	buffer_append_span(message, buffer_span(&reasons));
	buffer_close(&reasons);
	if (needs.count > 0)
		buffer_append(message, "", 1);
	return needs.parameters[0];
}
