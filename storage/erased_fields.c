#include "storage/erased_fields.h"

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

/* Returns a bit for each rule whose field the erasure covers. */
static uint64_t rules_of(const struct erasure_record *erasure, const struct tag_rules *rules)
{
	struct mask mask = {0};
	uint64_t covered = 0;

	if ((erasure->fields & ERASE_MASK) != 0)
		mask_init(&mask, erasure_given(erasure->fields, erasure->replacement));
	for (uint32_t i = 0; i < rules->count; i++)
		if (masks_field(&mask, &rules->all[i]) ||
		    (rules->all[i].source != TAG_SOURCE_DATA &&
		     (erasure->fields & ERASE_METADATA) != 0))
			covered |= UINT64_C(1) << i;
	mask_close(&mask);
	return covered;
}

static void take_erasure(const struct erasure_record *erasure, const struct tag_rules *rules,
			 uint64_t first, uint64_t last, uint64_t *rules_at)
{
	struct span positions = erasure->packed;
	uint64_t position = 0;
	bool has_more = erasure_next_position(&positions, &position);

	while (has_more && position < first)
		has_more = erasure_next_position(&positions, &position);
	const uint64_t covered = has_more && position <= last ? rules_of(erasure, rules) : 0;

	for (; has_more && position <= last;
	     has_more = erasure_next_position(&positions, &position))
		rules_at[position - first] |= covered;
}

int erased_fields_find(struct store *store, const struct tag_rules *rules, uint64_t first,
		       uint64_t last, uint64_t *rules_at, struct error *error)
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
				take_erasure(&erasure, rules, first, last, rules_at);
			else
				rc = error_set(error, -EBADMSG,
					       "a stored erasure record is corrupt");
	}
	buffer_close(&page.records);
	return rc;
}
