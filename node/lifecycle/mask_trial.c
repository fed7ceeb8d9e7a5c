#include "node/lifecycle/mask_trial.h"

#include "base/hash.h"
#include "base/json/scan.h"
#include "base/text.h"
#include "storage/format/erasure.h"

#include <errno.h>
#include <inttypes.h>

#define SHOWN_BYTES   80
#define COPIED_VALUES 64U /* of one event, whose copies are looked for; each takes a pass over it */
#define SAMPLES_MAX   100U
#define TYPE_EVENTS   64U /* that are read at each end of a type's history */

/* Prefers the last event, which is the least likely to be truncated. */
static void add_sample(struct mask_trial *trial, const struct record *event, uint64_t paths)
{
	const uint64_t kind[] = {hash64(event->type.data, event->type.size), paths};

	*map_put(&trial->samples, span_of(kind, sizeof kind), 0) = event->position;
}

bool mask_trial_add(struct mask_trial *trial, const struct record *event, unsigned fields,
		    struct error *error)
{
	struct mask_result *result = &trial->result;
	char shown[SHOWN_BYTES];

	mask_result_close(result);
	buffer_clear(&trial->values);
	mask_apply_listing(&trial->mask, event->data,
			   (fields & ERASE_METADATA) != 0 ? span_of(NULL, 0) : event->metadata,
			   result, &trial->values);
	for (uint32_t i = 0; i < trial->mask.count; i++)
		trial->counts[i] += result->reached >> i & 1;
	trial->unmatched += result->reached == 0;
	*map_put(&trial->present, event->type, 0) |= result->reached;
	if ((result->lacking & ~result->reached) != 0)
		*map_put(&trial->absent, event->type, 0) |= result->lacking & ~result->reached;
	add_sample(trial, event, result->reached);
	if (event->stream.data[0] == '$')
		result->problem = "a stream's metadata document can only be erased completely";
	if (result->problem == NULL)
		return true;
	text_copy_name(buffer_span(&trial->mask.paths[result->problem_path].name), shown,
		       sizeof shown);
	(void)error_set(error, -EINVAL,
			"the path '%s' does not fit the event at position %" PRIu64
			": %s; change the mask, or leave this event out",
			shown, event->position, result->problem);
	return false;
}

void mask_trial_compare(struct mask_trial *trial, const struct record *event, bool is_erased)
{
	const struct mask_value *values = (const void *)trial->values.data;
	const uint64_t lacking =
		(trial->result.lacking | trial->result.ends_at_null) & ~trial->result.reached;
	const struct span data = scan_without_mark(buffer_span(&trial->result.data));

	for (size_t i = 0; !is_erased && i < trial->values.size / sizeof *values; i++) {
		if (!trial->mask.paths[values[i].path].path.in_metadata)
			renamed_keys_add_value(&trial->renamed, values[i].path, values[i].json);
		if (i < COPIED_VALUES &&
		    (renamed_keys_has_copy(values[i].json, data) ||
		     renamed_keys_has_copy(values[i].json, buffer_span(&trial->result.metadata))))
			renamed_keys_note_missed(&trial->renamed, event->position, values[i].path);
	}
	if (lacking != 0 && data.size > 0 && scan_is_json(data))
		renamed_keys_add_event(&trial->renamed, event->position, lacking, data);
}

static int look_at_type(struct mask_trial *trial, struct store *store, struct span type,
			bool backward, struct error *error)
{
	const struct read_range range = {
		.backward = backward, .limit = TYPE_EVENTS, .bytes_max = MIB};
	struct page page = {0};
	struct query query;
	struct record event;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_TYPES, type);
	const int rc = store_read_query(store, &query, &range, &page, error);
	struct mp_reader reader = mp_reader_of(buffer_span(&page.records));

	for (struct span bytes;
	     rc == 0 && mp_read_raw(&reader, &bytes) && record_parse(bytes, &event) == 0;) {
		struct mask_result result;

		mask_apply(&trial->mask, event.data, event.metadata, &result);
		mask_result_close(&result);
		*map_put(&trial->present, type, 0) |= result.reached;
	}
	buffer_close(&page.records);
	query_close(&query);
	return rc;
}

int mask_trial_check_type(struct mask_trial *trial, struct store *store, bool *again,
			  struct error *error)
{
	*again = trial->types_checked < trial->absent.count;
	if (!*again)
		return 0;
	const struct span type =
		map_key(&trial->absent, &trial->absent.entries[trial->types_checked++]);
	const int rc = look_at_type(trial, store, type, false, error);

	return rc != 0 ? rc : look_at_type(trial, store, type, true, error);
}

uint64_t mask_trial_uneven_paths(const struct mask_trial *trial, uint32_t index)
{
	const struct map_entry *entry = &trial->absent.entries[index];

	return entry->value & *map_get(&trial->present, map_key(&trial->absent, entry));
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
	map_close(&trial->present);
	map_close(&trial->absent);
	renamed_keys_close(&trial->renamed);
	mask_result_close(&trial->result);
	buffer_close(&trial->values);
}
