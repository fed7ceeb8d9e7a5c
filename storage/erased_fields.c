#include "storage/erased_fields.h"

#include "base/checksum.h"
#include "base/mp.h"
#include "storage/format/erasure.h"
#include "storage/format/mask.h"
#include "storage/tags/kurrent_tags.h"

#include <errno.h>

static bool masks_field(const struct mask *mask, const struct tag_rule *rule)
{
	for (uint32_t i = 0; i < mask->count; i++) {
		const struct json_path *path = &mask->paths[i].path;

		if (rule->source == TAG_SOURCE_KURRENT ? kurrent_tags_is_path(path)
						       : json_path_overlap(path, &rule->path))
			return true;
	}
	return false;
}

/* Returns what the erasure covers, as if it had tag rules. */
static struct erased_fields fields_of(const struct erasure_record *erasure,
				      const struct tag_rules *rules)
{
	struct erased_fields covered = {0};
	struct mask mask = {0};

	if ((erasure->fields & ERASE_MASK) != 0)
		mask_init(&mask, erasure_given(erasure->fields, erasure->replacement));
	for (uint32_t i = 0; i < rules->count; i++)
		if (masks_field(&mask, &rules->all[i]) ||
		    (rules->all[i].source != TAG_SOURCE_DATA &&
		     (erasure->fields & ERASE_METADATA) != 0))
			covered.rules |= UINT64_C(1) << i;
	for (uint32_t i = 0; i < mask.count; i++) {
		const struct json_path *path = &mask.paths[i].path;
		const struct span key = json_path_is_array_step(path, 0)
						? span_of_string("[]")
						: json_path_key_at(path, 0);

		covered.untagging_keys |= UINT64_C(1) << checksum64(key.data, key.size) % 64;
	}
	mask_close(&mask);
	return covered;
}

static void take_erasure(const struct erasure_record *erasure, const struct tag_rules *rules,
			 uint64_t first, uint64_t last, struct erased_fields *at)
{
	struct span positions = erasure->packed;
	uint64_t position = 0;
	bool has_more = erasure_next_position(&positions, &position);

	while (has_more && position < first)
		has_more = erasure_next_position(&positions, &position);
	if (!has_more || position > last)
		return;
	const struct erased_fields covered = fields_of(erasure, rules);

	for (; has_more && position <= last;
	     has_more = erasure_next_position(&positions, &position)) {
		struct erased_fields *event = &at[position - first];

		event->rules |= covered.rules;
		event->is_masked_twice |= (event->untagging_keys & covered.untagging_keys) != 0;
		if (erasure_removes_derived_tags(erasure->fields))
			event->untagging_keys |= covered.untagging_keys;
	}
}

int erased_fields_find(struct store *store, const struct tag_rules *rules, uint64_t first,
		       uint64_t last, struct erased_fields *at, struct error *error)
{
	struct read_range range = {.limit = 4096, .bytes_max = MIB};
	struct stream_status status;
	struct page page = {0};
	int rc = 0;

	for (; rc == 0 && !page.end; range.from = page.next) {
		struct erasure_record erasure;
		struct record record;
		struct span bytes;

		buffer_clear(&page.records);
		rc = store_read_stream(store, span_of_string(ERASURE_STREAM), &range, &page,
				       &status, error);
		struct mp_reader reader = mp_reader_of(buffer_span(&page.records));

		while (rc == 0 && mp_read_raw(&reader, &bytes))
			if (record_parse(bytes, &record) == 0 &&
			    erasure_parse(&record, &erasure) == 0)
				take_erasure(&erasure, rules, first, last, at);
			else
				rc = error_set(error, -EBADMSG,
					       "a stored erasure record is corrupt");
	}
	buffer_close(&page.records);
	return rc;
}
