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
		buffer_append_string(message, " and more, which a dry run lists");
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
					 : "a tag would keep a masked value",
			     plan->tags.staying, plan->tags.first_staying);
	if (plan->tags.needs_level)
		buffer_append_string(message, "Feature level 22 removes such copies. ");
	buffer_append_format(message,
			     "Add \"%s\" to the fields to erase, or pass allow_tag_copies to keep "
			     "these copies",
			     erases_tags ? "metadata" : "tags");
}

static void explain_state_loss(const struct erasure_job *job, struct buffer *message)
{
	buffer_append_string(message, "the erasure would destroy the snapshots that are the only "
				      "state of the truncated stream(s) ");
	append_streams(message, &job->losing_state);
	buffer_append_string(message,
			     ". If they hold nothing to erase, pass keep_snapshots. Otherwise, "
			     "save them, pass allow_state_loss, and store cleaned copies");
}

static void explain_unverified(const struct erasure_job *job, struct buffer *message)
{
	buffer_append_string(message,
			     "selected events may have been garbage-collected, but survive in the "
			     "snapshots of the stream(s) ");
	append_streams(message, &job->plan.unverified);
	buffer_append_string(message, ". Erase version 1 of each stream whose snapshots hold such "
				      "data, and pass allow_unverified to keep the others");
}

const char *erasure_check(const struct erasure_job *job, struct buffer *message)
{
	const struct erasure_plan *plan = &job->plan;
	const char *parameter = NULL;

	if (job->numbers.size > 0 || plan->is_resumed)
		return NULL;
	if (!job->allows_absent && !check_paths(job, message)) {
		parameter = "allow_absent";
	} else if (!job->allows_tag_copies && plan->tags.staying > 0) {
		parameter = "allow_tag_copies";
		explain_tags(plan, message);
	} else if (!job->allows_state_loss && job->losing_state.count > 0) {
		parameter = "allow_state_loss";
		explain_state_loss(job, message);
	} else if (!job->allows_unverified && plan->unverified.count > 0) {
		parameter = "allow_unverified";
		explain_unverified(job, message);
	}
	if (parameter != NULL)
		buffer_append(message, "", 1);
	return parameter;
}
