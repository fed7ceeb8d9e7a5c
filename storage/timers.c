#include "storage/timers.h"

#include "base/json/scan.h"
#include "base/text.h"
#include "storage/format/life.h"
#include "storage/format/system_record.h"

#include <errno.h>

#define LOOKS_MAX   4096u /* records and pages of one search */
#define FOUND_BYTES (512 * KIB)
#define LISTED_TAGS 256u
/* Listing tags goes through all those of the tail, so a few seconds are looked up one by one instead. */
#define UNLISTED_SECONDS 4
#define INHERITED_BYTES  1024u /* of each value that a firing copies from its timer's metadata */

/* ---- reading ---- */

/* Takes the first record off a page. Returns false after the last one. */
static bool next_record(struct span *records, struct record *record)
{
	if (records->size == 0 || record_parse(*records, record) != 0)
		return false;
	*records = span_of(records->data + record->bytes.size, records->size - record->bytes.size);
	return true;
}

static int64_t due_of(const struct record *record)
{
	uint32_t count;

	return span_equal_string(record->type, TIMER_SET)
		       ? timer_parse_tags(record->tags, record->tag_count, &count)
		       : -1;
}

int64_t timers_next(struct span *found, struct record *timer)
{
	return next_record(found, timer) ? due_of(timer) : -1;
}

/* Reads the events with one name. `category` may be empty. */
static int read_named(struct store *store, enum query_part part, struct span name,
		      struct span category, const struct read_range *range, struct page *page,
		      struct error *error)
{
	struct query query;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, part, name);
	if (category.size > 0)
		query_add_name(&query, QUERY_CATEGORIES, category);
	int rc = store_read_query(store, &query, range, page, error);

	query_close(&query);
	return rc;
}

/* Reads a stream's last readable record into a zeroed page, which stays empty if there is none. */
static int read_last(struct store *store, struct span stream, struct page *page,
		     struct error *error)
{
	const struct read_range last = {.backward = true, .limit = 1, .bytes_max = 1};
	struct stream_status status;

	return store_read_stream(store, stream, &last, page, &status, error);
}

/* ---- searching ---- */

static bool is_full(const struct timer_search *search)
{
	return search->count >= search->limit || search->records + search->pages >= LOOKS_MAX ||
	       search->found.size >= FOUND_BYTES;
}

static int take_if_pending(struct timer_search *search, const struct record *record,
			   struct error *error)
{
	const int64_t due = due_of(record);
	struct stream_status status;

	if (due < 0 || due > search->until ||
	    (search->category.size > 0 &&
	     !span_equal(text_category(record->stream), search->category)))
		return 0;
	int rc = store_stream_status(search->store, record->stream, &status, error);

	search->lookups++;
	if (rc == 0 && status.state == STREAM_LIVE && status.version == record->version) {
		buffer_append_span(&search->found, record->bytes);
		search->count++;
	}
	return rc;
}

static int take_undeleted(struct timer_search *search, struct span stream, struct error *error)
{
	struct page page = {0};
	struct record last;
	int rc = read_last(search->store, stream, &page, error);

	if (rc == 0 && page.count > 0 && record_parse(buffer_span(&page.records), &last) == 0)
		rc = take_if_pending(search, &last, error);
	buffer_close(&page.records);
	return rc;
}

/* Takes the timers of one page after *position, and advances that. Sets *is_end if no event follows. */
static int take_page(struct timer_search *search, enum query_part part, struct span name,
		     uint64_t *position, bool *is_end, struct error *error)
{
	const struct read_range range = {.from = *position + 1,
					 .limit = search->limit - search->count,
					 .bytes_max = FOUND_BYTES,
					 .with_notices = part == QUERY_TYPES};
	struct page page = {0};
	struct record record;
	int rc = read_named(search->store, part, name, search->category, &range, &page, error);

	for (struct span left = buffer_span(&page.records); rc == 0 && next_record(&left, &record);)
		rc = life_is_undelete(record.bytes)
			     ? take_undeleted(search, life_stream(record.stream), error)
			     : take_if_pending(search, &record, error);
	search->records += page.count;
	search->pages++;
	*is_end = page.end;
	if (rc == 0)
		*position = page.next - 1;
	buffer_close(&page.records);
	return rc;
}

int timers_find_set(struct timer_search *search, uint64_t *seen, struct error *error)
{
	int rc = 0;

	while (rc == 0 && !search->is_done && !is_full(search))
		rc = take_page(search, QUERY_TYPES, span_of_string(TIMER_SET), seen,
			       &search->is_done, error);
	return rc;
}

static struct span write_tag(int64_t second, char tag[sizeof TIMER_TAG_PREFIX TIMER_TIME_FORM])
{
	memcpy(tag, TIMER_TAG_PREFIX, sizeof TIMER_TAG_PREFIX);
	timer_format_time(second, tag + strlen(TIMER_TAG_PREFIX));
	return span_of_string(tag);
}

/* Searches the place's second, and moves on to the next one unless the search is full before. */
static int take_second(struct timer_search *search, struct timer_place *place, struct error *error)
{
	char text[sizeof TIMER_TAG_PREFIX TIMER_TIME_FORM];
	const struct span tag = write_tag(place->second, text);
	bool is_end = false;
	int rc = 0;

	while (rc == 0 && !is_end && !is_full(search))
		rc = take_page(search, QUERY_TAGS, tag, &place->position, &is_end, error);
	if (is_end)
		*place = (struct timer_place){.second = place->second + 1};
	return rc;
}

/* Searches the seconds of the next tags after `after`, and moves that name on. Releases up to 1.3 could store invalid tags. */
static int take_listed(struct timer_search *search, struct timer_place *place, struct buffer *after,
		       struct error *error)
{
	const struct name_range range = {.kind = NAMES_TAGS,
					 .prefix = span_of_string(TIMER_TAG_PREFIX),
					 .after = buffer_span(after),
					 .limit = LISTED_TAGS};
	struct name_page page = {0};
	int rc = store_list_names(search->store, &range, &page, error);

	for (uint32_t i = 0;
	     rc == 0 && i < page.count && place->second <= search->until && !is_full(search); i++) {
		const struct span tag = name_page_name(&page, i);
		uint32_t count;
		const int64_t second = timer_parse_tags(&tag, 1, &count);

		buffer_clear(after);
		buffer_append_span(after, tag);
		if (second < place->second)
			continue;
		place->second = second <= search->until ? second : search->until + 1;
		if (second <= search->until)
			rc = take_second(search, place, error);
	}
	if (page.end && !is_full(search))
		place->second = search->until + 1;
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return rc;
}

int timers_find_due(struct timer_search *search, struct timer_place *place, struct error *error)
{
	char tag[sizeof TIMER_TAG_PREFIX TIMER_TIME_FORM];
	struct buffer after = {0};
	int rc = 0;

	while (rc == 0 && place->second <= search->until && !is_full(search)) {
		if (after.size == 0)
			buffer_append_span(&after, write_tag(place->second, tag));
		else if (search->until - place->second >= UNLISTED_SECONDS) {
			rc = take_listed(search, place, &after, error);
			continue;
		}
		rc = take_second(search, place, error);
	}
	search->is_done = place->second > search->until;
	buffer_close(&after);
	return rc;
}

/* ---- questions ---- */

int timers_exist(struct store *store, uint64_t *seen, bool *exist, struct error *error)
{
	const struct read_range range = {
		.from = *seen + 1, .limit = 1, .bytes_max = 1, .with_hidden = true};
	struct page page = {0};
	int rc = read_named(store, QUERY_TYPES, span_of_string(TIMER_SET), (struct span){0}, &range,
			    &page, error);

	*exist = page.count > 0;
	if (rc == 0 && !*exist)
		*seen = page.next - 1;
	buffer_close(&page.records);
	return rc;
}

int timers_are_in(struct store *store, enum query_part part, struct span name, bool *are_in,
		  struct error *error)
{
	const struct read_range range = {.backward = true, .limit = 1, .bytes_max = 1};
	struct page page = {0};
	struct query query;
	uint64_t seen = 0;
	int rc = timers_exist(store, &seen, are_in, error);

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_TYPES, span_of_string(TIMER_SET));
	query_add_name(&query, part, name);
	if (rc == 0 && *are_in)
		rc = store_read_query(store, &query, &range, &page, error);
	*are_in = rc == 0 && page.count > 0;
	query_close(&query);
	buffer_close(&page.records);
	return rc;
}

/* Reads the position and the epoch of a checkpoint stream. Sets `deleted` if it has none. */
static int read_checkpoint(struct store *store, struct span stream,
			   struct system_checkpoint *checkpoint, struct error *error)
{
	struct page page = {0};
	struct record record;
	int rc = read_last(store, stream, &page, error);

	*checkpoint = (struct system_checkpoint){.deleted = true};
	if (rc == 0 && page.count > 0 &&
	    (record_parse(buffer_span(&page.records), &record) != 0 ||
	     system_checkpoint_parse(&record, checkpoint) != 0))
		rc = error_set(error, -EBADMSG, "a checkpoint of the timers is corrupt");
	buffer_close(&page.records);
	return rc;
}

int timers_are_held(struct store *store, struct span category, bool *are_held, struct error *error)
{
	struct system_checkpoint hold;
	struct buffer stream = {0};

	system_stream_name(SYSTEM_CHECKPOINT_PREFIX, category, &stream);
	buffer_append_string(&stream, TIMER_HOLD_SUFFIX);
	int rc = read_checkpoint(store, buffer_span(&stream), &hold, error);

	*are_held = !hold.deleted;
	buffer_close(&stream);
	return rc;
}

/* ---- the cursor ---- */

int timers_load_cursor(struct store *store, struct timer_cursor *cursor, struct buffer *consumer,
		       struct error *error)
{
	char id[CLUSTER_ID_TEXT_BYTES];
	struct system_checkpoint stored;
	struct store_identity identity;
	struct buffer stream = {0};
	int rc = store_get_identity(store, &identity, error);

	*cursor = (struct timer_cursor){.swept = TIMER_SECOND_MAX};
	if (rc != 0)
		return rc == -ENODATA && consumer == NULL ? 0 : rc;
	cluster_id_format(identity.cluster_id, id);
	buffer_append_format(&stream, SYSTEM_TIMERS_PREFIX "%s", id);
	if (consumer != NULL)
		buffer_append_span(consumer,
				   system_name(buffer_span(&stream), SYSTEM_CHECKPOINT_PREFIX));
	rc = read_checkpoint(store, buffer_span(&stream), &stored, error);
	if (rc == 0 && !stored.deleted)
		*cursor = (struct timer_cursor){stored.position, (int64_t)stored.epoch};
	buffer_close(&stream);
	return rc;
}

void timers_write_cursor(struct buffer *into, struct span consumer, struct timer_cursor cursor)
{
	const struct system_checkpoint checkpoint = {.position = cursor.seen,
						     .epoch = (uint64_t)cursor.swept};
	const size_t offset = command_item_begin(into);
	struct record_fields fields;
	struct buffer text = {0};
	uint8_t id[UUID_BYTES];

	system_checkpoint_fields(consumer, &checkpoint, id, &text, &fields);
	command_item_keep_time(into);
	command_item_add_checkpoint(into, NULL, &fields);
	command_item_end(into, offset);
	buffer_close(&text);
}

/* ---- firing ---- */

/* Returns the JSON text of a member that is worth copying, or an empty span. `object` is valid JSON or empty. */
static struct span find_inherited(struct span object, const char *name)
{
	struct span key, value, found = {0};
	struct scan_problem problem;

	if (object.size == 0 || object.data[0] != '{')
		return found;
	struct scan_object members = {.at = object.data, .end = object.data + object.size};

	while (scan_member(&members, &key, &value, &problem) == 1)
		if (span_equal_string(key, name))
			found = value;
	return found.size > INHERITED_BYTES || span_equal_string(found, "null") ||
			       span_equal_string(found, "\"\"") || !text_is_utf8(found)
		       ? (struct span){0}
		       : found;
}

/* Links the firing to its timer, as the clients link a handler's output to its event, and passes the trace context on. */
static void write_metadata(const struct record *timer, struct buffer *into)
{
	static const char *const names[] = {"correlation_id", "traceparent", "tracestate"};
	const struct span given = timer->metadata.size > 0 && scan_is_json(timer->metadata)
					  ? scan_trim(timer->metadata)
					  : (struct span){0};
	char id[UUID_TEXT_BYTES];

	uuid_format(timer->id, id);
	buffer_append_string(into, "{");
	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
		const struct span value = find_inherited(given, names[i]);

		if (value.size > 0)
			buffer_append_format(into, "\"%s\":%.*s,", names[i], (int)value.size,
					     (const char *)value.data);
		else if (i == 0)
			buffer_append_format(into, "\"%s\":\"%s\",", names[i], id);
	}
	buffer_append_format(into, "\"causation_id\":\"%s\"}", id);
}

int timers_write_firing(struct store *store, const struct record *timer, int64_t due, uint64_t salt,
			struct buffer *into, struct error *error)
{
	char data[] = "{\"due\":\"" TIMER_TIME_FORM "\"}", time[TIMER_TIME_BYTES + 1];
	struct buffer metadata = {0};
	uint8_t id[UUID_BYTES];

	uuid5_of_name(timer->id, span_of_string(TIMER_DUE), id);
	int rc = store_check_id(store, id, true, error);

	/* The ID of a deleted TimerSet can be used again while its firing is still stored. */
	if (rc == 0 || rc == -EIDRM)
		uuid7_generate(id);
	else if (rc != -ENOENT)
		return rc;
	timer_format_time(due, time);
	memcpy(data + strlen("{\"due\":\""), time, TIMER_TIME_BYTES);
	write_metadata(timer, &metadata);
	const size_t offset = command_item_begin(into);

	command_item_add_expectation(into, &(struct expectation){.kind = EXPECTATION_VERSION,
								 .written = true,
								 .version = timer->version,
								 .stream = timer->stream});
	/* A deleted stream keeps its version. */
	command_item_add_expectation(into, &(struct expectation){.kind = EXPECTATION_STREAM_EXISTS,
								 .stream = timer->stream});
	command_item_add_salted(into,
				&(struct record_fields){.id = id,
							.stream = timer->stream,
							.type = span_of_string(TIMER_DUE),
							.data = span_of_string(data),
							.metadata = buffer_span(&metadata)},
				salt);
	command_item_end(into, offset);
	buffer_close(&metadata);
	return 0;
}
