#include "storage/tag_survey.h"

#include "base/checksum.h"
#include "base/clock.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "base/mp.h"
#include "storage/backup/backup_items.h"
#include "storage/erased_fields.h"
#include "storage/store/store_inside.h"
#include "storage/tags/tally.h"

#include <errno.h>
#include <sys/param.h>

/* Appends wait while a batch is applied, so every part of its work has a limit. */
#define BATCH_BYTES        MIB /* or a KiB for each allowed tag, up to READ_BYTES */
#define BATCH_TAGS_USEFUL  100u
#define EARLY_LATER_EVENTS (UINT64_C(4) * TAG_LATER_EVENTS_MAX)
#define SHORT_LIST_EVENTS  256u /* such a list costs about as much as a new one */
/* These limit the time for which one request occupies a worker. */
#define READ_BYTES    (8 * MIB)
#define READ_MS       500
#define CHECKSUMS_MAX 16384u

struct walk {
	struct tag_survey *survey;
	struct store *store;
	struct error *error;
	uint64_t last;
	int64_t end_ms;
	bool is_full;
	struct tagger tagger;
	struct list_tables tables;
	struct map tags;                     /* whose later events are counted */
	uint64_t early_later_events;         /* those of the batch's first BATCH_TAGS_USEFUL tags */
	struct erased_fields *erased_fields; /* by position; NULL until a page has a masked event */
};

static int read_page(struct store *store, uint64_t from, struct page *page, struct error *error)
{
	const struct read_range range = {.from = from, .limit = 4096, .bytes_max = 64 * KIB};

	buffer_clear(&page->records);
	return store_read_raw(store, &range, page, error);
}

/* ---- planning a batch ---- */

/* Adds the events after `position` that have the tag, unless the batch has met the tag before. This also loads its index pages. */
static int count_later(struct walk *walk, struct span tag, uint64_t position, uint64_t *sum)
{
	struct list_cursor cursor;
	uint64_t earlier = 0;

	if (*map_put(&walk->tags, tag, position) != position)
		return 0;
	int rc = list_cursor_open_tables(&cursor, &walk->tables, TABLES_TAGS, tag, false,
					 walk->error);

	if (rc != 0 || cursor.count <= SHORT_LIST_EVENTS)
		return rc == -ENOENT ? 0 : rc;
	rc = list_cursor_rank(&cursor, position, &earlier, walk->error);
	*sum += cursor.count - earlier;
	if (cursor.count - earlier > TAG_LATER_EVENTS_MAX)
		walk->survey->crowded = position;
	return rc;
}

/*
 * Returns whether the batch can afford lists with this many more later events. The next batch would rewrite the same common tags'
 * lists again, so they must not end a batch before it has a useful size, nor use up the allowance of its other tags.
 */
static bool affords(const struct walk *walk, uint64_t later)
{
	const struct tag_survey *survey = walk->survey;
	const uint64_t allowed = survey->tags < BATCH_TAGS_USEFUL
					 ? EARLY_LATER_EVENTS
					 : walk->early_later_events + TAG_LATER_EVENTS_SLOW;

	return later == 0 || survey->later_events == 0 || survey->later_events + later <= allowed;
}

static void note_adding_rules(struct tag_survey *survey, struct span tag)
{
	static_assert(LIMIT_TAG_RULES <= 64, "a bit for each rule");
	for (uint32_t i = 0; i < survey->rules.count; i++)
		if (span_begins_with(tag, buffer_span(&survey->rules.all[i].prefix)))
			survey->adding_rules |= UINT64_C(1) << i;
}

/* Tells the user that include_masked would tag the event. */
static void blame_mask(struct walk *walk)
{
	for (uint32_t i = 0; i < walk->survey->rules.count; i++)
		if (walk->tagger.results[i].outcome == TAG_MISSED) {
			walk->tagger.results[i].problem =
				"a masked event gets no tag, but this one still has the field";
			walk->survey->report.rules[i].masked++;
		}
}

/* Separates the effects of an included event's masks from its own contents: a masked field is no miss, and may give a placeholder. */
static void explain_masks(struct walk *walk, uint64_t position)
{
	struct tag_survey *survey = walk->survey;
	const uint64_t erased_fields = walk->erased_fields[position - survey->from].rules;

	for (uint32_t i = 0; i < survey->rules.count; i++) {
		struct tag_result *result = &walk->tagger.results[i];

		if ((erased_fields >> i & 1) == 0)
			continue;
		if (result->outcome != TAG_NOT_COVERED && !result->has_value)
			result->outcome = TAG_ERASED;
		else if (survey->is_dry_run && result->has_value && result->outcome >= TAG_ADDED)
			survey->report.rules[i].placeholders++;
	}
}

/* Takes the event into the batch, or sets is_full. */
static int try_event(struct walk *walk, const struct record *event, bool is_erased)
{
	struct tag_survey *survey = walk->survey;
	const struct record *tagged = &walk->tagger.tagged;
	/* Garbage collection may have emptied a masked event since. */
	const bool is_masked = is_erased && event->data.size + event->metadata.size > 0 &&
			       erasures_is_masked(&walk->store->contents.erasures, event->position);
	const bool is_masked_twice =
		walk->erased_fields != NULL &&
		walk->erased_fields[event->position - survey->from].is_masked_twice;
	const bool is_included = is_masked && survey->includes_masked && !is_masked_twice;
	const bool gains =
		tagger_apply(&walk->tagger, &survey->rules, event, is_erased && !is_included);
	uint64_t later = 0;
	int rc = 0;

	for (uint32_t i = event->tag_count; rc == 0 && i < tagged->tag_count; i++)
		rc = count_later(walk, tagged->tags[i], event->position, &later);
	walk->is_full = !survey->is_dry_run && !affords(walk, later);
	if (rc != 0 || walk->is_full)
		return rc;
	survey->later_events += later;
	if (survey->tags < BATCH_TAGS_USEFUL)
		walk->early_later_events = survey->later_events;
	survey->tags += tagged->tag_count - event->tag_count;
	for (uint32_t i = event->tag_count; i < tagged->tag_count; i++)
		note_adding_rules(survey, tagged->tags[i]);
	if (gains)
		tagging_note_had(&survey->had, survey->from, event);
	if (gains && is_included)
		tagging_note_had(&survey->masked, survey->from, event);
	if (is_masked && !survey->includes_masked)
		blame_mask(walk);
	else if (is_included && walk->erased_fields != NULL) /* NULL if it was masked just now */
		explain_masks(walk, event->position);
	tally_event(&survey->report, &walk->tagger);
	return 0;
}

/* Call this outside a transaction. It opens its own, and a scrub that waits between the two would block both forever. */
static int load_erased_fields(struct walk *walk, struct span items)
{
	const struct tag_survey *survey = walk->survey;
	struct backup_item item = {0};

	while (survey->includes_masked && walk->erased_fields == NULL &&
	       backup_item_next(&items, &item)) {
		if (item.is_hole || !erasures_is_masked(&walk->store->contents.erasures, item.last))
			continue;
		walk->erased_fields =
			memory_zeroed(walk->last - survey->from + 1, sizeof *walk->erased_fields);
		const int rc = erased_fields_find(walk->store, &survey->rules, survey->from,
						  walk->last, walk->erased_fields, walk->error);

		/* Otherwise a slow search would end the batch, and be repeated for every masked event. */
		walk->end_ms = clock_monotonic_ms() + READ_MS;
		return rc;
	}
	return 0;
}

static int try_items(struct walk *walk, struct span items)
{
	struct tag_survey *survey = walk->survey;
	struct backup_item item = {0};

	while (!walk->is_full && backup_item_next(&items, &item)) {
		const bool is_gone = item.is_hole || seal_is_emptied(seal_size(item.bytes));
		const int rc = !item.is_hole && tagger_is_event(&item.record)
				       ? try_event(walk, &item.record, is_gone)
				       : 0;

		if (rc != 0 || walk->is_full)
			return rc;
		survey->lacks_events |= is_gone;
		survey->to = MIN(item.last, walk->last);
		walk->is_full = survey->to == walk->last || clock_monotonic_ms() > walk->end_ms ||
				(!survey->is_dry_run && survey->tags >= survey->tags_max);
	}
	return 0;
}

static int read_version(struct store *store, const char *stream, uint64_t *version,
			struct error *error)
{
	struct stream_status status = {0};
	const int rc = store_stream_status(store, span_of_string(stream), &status, error);

	*version = status.version;
	return rc;
}

int tag_survey_run(struct tag_survey *survey, struct store *store, struct error *error)
{
	const size_t bytes_max =
		survey->is_dry_run ? READ_BYTES
				   : MIN(MAX(survey->tags_max * KIB, BATCH_BYTES), READ_BYTES);
	struct walk walk = {.survey = survey,
			    .store = store,
			    .error = error,
			    .tagger.has_priorities = true,
			    .last = MIN(survey->until, survey->from + TAGGING_POSITIONS_MAX - 1),
			    .end_ms = clock_monotonic_ms() + READ_MS,
			    .is_full = survey->from > survey->until};
	struct page page = {0};
	int rc = 0;

	tag_survey_clear(survey);
	if (survey->includes_masked)
		rc = read_version(store, ERASURE_STREAM, &survey->erasures, error);
	if (rc == 0 && survey->includes_masked)
		rc = read_version(store, TAGGING_STREAM, &survey->taggings, error);
	for (size_t bytes = 0; rc == 0 && !walk.is_full && bytes < bytes_max;
	     bytes += page.records.size) {
		struct kv_txn *txn = NULL;

		rc = read_page(store, survey->to + 1, &page, error);
		if (rc == 0)
			rc = load_erased_fields(&walk, buffer_span(&page.records));
		if (rc == 0)
			rc = kv_begin(store->contents.kv, KV_READ, &txn, error);
		if (rc != 0)
			break;
		walk.tables = (struct list_tables){.txn = txn};
		rc = try_items(&walk, buffer_span(&page.records));
		list_tables_close(&walk.tables);
		kv_abort(txn);
	}
	buffer_close(&page.records);
	tagger_close(&walk.tagger);
	map_close(&walk.tags);
	memory_free(walk.erased_fields);
	return rc;
}

void tag_survey_clear(struct tag_survey *survey)
{
	survey->to = survey->from - 1;
	survey->tags = survey->adding_rules = survey->later_events = survey->crowded = 0;
	survey->lacks_events = false;
	buffer_clear(&survey->had);
	buffer_clear(&survey->masked);
	tag_report_close(&survey->report);
	survey->report = (struct tag_report){0};
	tally_begin(&survey->report, &survey->rules);
}

void tag_survey_close(struct tag_survey *survey)
{
	tag_rules_close(&survey->rules);
	buffer_close(&survey->had);
	buffer_close(&survey->masked);
	tag_report_close(&survey->report);
}

/* ---- comparing members ---- */

static uint32_t checksum_of(struct store *store, const struct backup_item *item)
{
	const struct record *record = &item->record;
	uint64_t sum = 0;

	if (item->is_hole || (seal_is_emptied(seal_size(item->bytes)) &&
			      (record->tag_count == 0 || store_is_hidden(store, item->last))))
		return 0;
	for (uint32_t i = 0; i < record->tag_count; i++)
		sum = checksum64_seeded(record->tags[i].data, record->tags[i].size, sum);
	return (uint32_t)sum | 1u;
}

int tag_survey_checksums(struct store *store, uint64_t *next, uint64_t until, struct buffer *into,
			 struct error *error)
{
	const uint64_t head = store_head(store), first = *next;
	const uint64_t end = MIN(until, head), last = MIN(end, first + CHECKSUMS_MAX - 1);
	struct buffer sums = {0};
	struct page page = {0};
	int rc = 0;

	for (size_t bytes = 0; rc == 0 && *next <= last && bytes < READ_BYTES;
	     bytes += page.records.size) {
		struct backup_item item = {0};

		rc = read_page(store, *next, &page, error);
		for (struct span left = buffer_span(&page.records);
		     rc == 0 && backup_item_next(&left, &item);)
			for (; *next <= MIN(item.last, last); ++*next)
				mp_write_u64(&sums, checksum_of(store, &item));
	}
	mp_write_array(into, (uint32_t)(*next - first));
	buffer_append_span(into, buffer_span(&sums));
	buffer_close(&sums);
	buffer_close(&page.records);
	return rc;
}
