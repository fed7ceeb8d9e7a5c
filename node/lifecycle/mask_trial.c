#include "node/lifecycle/mask_trial.h"

#include "base/hash.h"
#include "base/text.h"
#include "storage/format/erasure.h"

#include <errno.h>
#include <inttypes.h>

#define SHOWN_BYTES 80
#define SAMPLES_MAX 100U

/* Prefers the last event, which is the least likely to be truncated. */
static void add_sample(struct mask_trial *trial, const struct record *event, uint64_t paths)
{
	const uint64_t kind[] = {hash64(event->type.data, event->type.size), paths};

	*map_put(&trial->samples, span_of(kind, sizeof kind), 0) = event->position;
}

bool mask_trial_add(struct mask_trial *trial, const struct record *event, unsigned fields,
		    struct error *error)
{
	uint64_t *tries =
		map_put(&trial->tried, span_of(&event->position, sizeof event->position), 0);
	struct mask_result result;
	char shown[SHOWN_BYTES];

	if (++*tries > 1)
		return true;
	mask_apply(&trial->mask, event->data,
		   (fields & ERASE_METADATA) != 0 ? span_of(NULL, 0) : event->metadata, &result);
	mask_result_close(&result);
	for (uint32_t i = 0; i < trial->mask.count; i++)
		trial->counts[i] += (uint32_t)(result.reached >> i & 1);
	trial->unmatched += result.reached == 0;
	add_sample(trial, event, result.reached);
	if (event->stream.data[0] == '$')
		result.problem = "a stream's metadata document can only be erased completely";
	if (result.problem == NULL)
		return true;
	text_copy_name(buffer_span(&trial->mask.paths[result.problem_path].name), shown,
		       sizeof shown);
	(void)error_set(error, -EINVAL,
			"the path '%s' does not fit the event at position %" PRIu64
			": %s; change the mask, or leave this event out",
			shown, event->position, result.problem);
	return false;
}

void mask_trial_write(const struct mask_trial *trial, struct buffer *into)
{
	mp_put_map(into, "masked", trial->mask.count);
	for (uint32_t i = 0; i < trial->mask.count; i++) {
		mp_write_str(into, buffer_span(&trial->mask.paths[i].name));
		mp_write_u64(into, trial->counts[i]);
	}
}

void mask_trial_write_remains(const struct mask_trial *trial, struct buffer *into)
{
	const uint32_t count =
		trial->samples.count < SAMPLES_MAX ? trial->samples.count : SAMPLES_MAX;

	mp_put_u64(into, "unmatched", trial->unmatched);
	mp_put_array(into, "samples", count);
	for (uint32_t i = 0; i < count; i++)
		mp_write_u64(into, trial->samples.entries[i].value);
}

void mask_trial_close(struct mask_trial *trial)
{
	mask_close(&trial->mask);
	map_close(&trial->samples);
	map_close(&trial->tried);
}
