/* The list of all streams whose names begin alike, and reads that go by it. */
#include "tests/unit/storage/query_model.h"

#include "base/checksum.h"
#include "storage/search/prefix_list.h"
#include "storage/store/store_inside.h"

/* ---- the list, against a model that goes through every record ---- */

static void add_prefix(struct query *query, struct span prefix)
{
	query_add_item(query);
	query_set_prefix(query, prefix);
}

static bool is_listed(const struct query_model *model, uint64_t position, const struct query *query)
{
	struct span stream = record_stream(model->records[position - 1].data);

	for (uint32_t i = 0; i < query_item_count(query); i++)
		if (span_begins_with(stream, query_item(query, i)->prefix))
			return true;
	return false;
}

static void check_list(struct query_model *model, const struct query *query)
{
	bool backward = model_roll(model, 2) == 0;
	uint64_t first = 1 + model_roll(model, model->count), position = first, at = 0;
	uint32_t most = 1 + (uint32_t)model_roll(model, 300);
	struct prefix_list list = {.first_key = list_key(first, backward),
				   .last_key = list_key(backward ? 1 : model->count, backward)};
	struct kv_txn *txn;
	struct error error;

	assert_ok(kv_begin(contents_of(model->store)->kv, KV_READ, &txn, &error));
	assert_ok(prefix_list_make(&list, txn, query, backward, 3000, most, &error));
	kv_abort(txn);
	assert_true(prefix_list_count(&list) <= most);
	for (; position >= 1 && position <= model->count; position += backward ? UINT64_MAX : 1) {
		uint64_t key = list_key(position, backward);

		if (key > list.last_key)
			break;
		if (is_listed(model, position, query))
			assert_int_equal(((uint64_t *)(void *)list.keys.data)[at++], key);
	}
	assert_int_equal(at, prefix_list_count(&list));
	/* It ends early only when it is full. */
	assert_true(at == most || position == 0 || position > model->count);
	prefix_list_close(&list);
}

static void the_list_has_what_the_model_finds(void **state)
{
	(void)state;
	struct query_model *model = model_new(11, true);
	struct error error;

	model_append(model, 3000);
	assert_ok(store_flush(model->store, &error));
	for (int i = 0; i < 3000; i++) {
		struct query query;

		/* Short prefixes often overlap, or are equal. */
		query_init(&query);
		for (int items = 1 + i % 3; items > 0; items--) {
			struct span name =
				model_stream(model, (uint32_t)model_roll(model, MODEL_STREAMS));

			add_prefix(&query, span_of(name.data, 1 + model_roll(model, name.size)));
		}
		check_list(model, &query);
		query_close(&query);
	}
	model_free(model);
}

static void more_names_than_wanted_are_refused(void **state)
{
	(void)state;
	struct query_model *model = model_new(12, true);
	struct prefix_list list = {.first_key = 1, .last_key = 1000};
	struct kv_txn *txn;
	struct error error;
	struct query query;

	query_init(&query);
	add_prefix(&query, span_of_string("O"));
	model_append(model, 1000);
	assert_ok(store_flush(model->store, &error));
	assert_ok(kv_begin(contents_of(model->store)->kv, KV_READ, &txn, &error));
	assert_int_equal(prefix_list_make(&list, txn, &query, false, 3, 1000, &error), -E2BIG);
	kv_abort(txn);
	query_close(&query);
	prefix_list_close(&list);
	model_free(model);
}

/* ---- reads ---- */

#define FEW 500u /* streams, of which each has two events among those of a long one */

struct many {
	struct feed_place place;
	struct store *store;
	uint64_t index;
	uint64_t positions[2 * FEW];
	uint32_t count;
};

static void add_events(struct many *many, const char *stream, const char *type, uint32_t events)
{
	struct error error;

	for (uint32_t done = 0; done < events;) {
		struct feed_append append = feed_single(stream, ++many->index);

		append.event_count = events - done < 16 ? events - done : 16;
		for (uint32_t i = 0; i < append.event_count; i++) {
			append.events[i] = append.events[0];
			append.events[i].type = span_of_string(type);
			bytes_set_be64(append.events[i].id + 8, many->index << 8 | i);
			append.events[i].id[8] = 0x80;
		}
		done += append.event_count;
		assert_ok(feed_apply(many->store, many->index, &append, NULL, &error));
	}
}

static void add_few(struct many *many)
{
	for (uint32_t i = 0; i < FEW; i++) {
		char name[32];

		snprintf(name, sizeof name, "Many-1%u", i * 7919 % FEW);
		add_events(many, name, i % 5 == 0 ? "fifth" : "other", 1);
		many->positions[many->count++] = store_head(many->store);
	}
}

/* All pages have exactly these positions: every `step`th of those of the few. Returns how many pages came. */
static uint32_t check_pages(struct many *many, struct query *query, bool backward, uint32_t step)
{
	struct read_range range = {.backward = backward, .limit = 70, .bytes_max = 1 << 20};
	struct page page = {.end = false};
	struct error error;
	uint32_t found = 0, pages = 0, wanted = many->count / step;

	buffer_init(&page.records);
	for (; !page.end; pages++) {
		buffer_clear(&page.records);
		assert_ok(store_read_query(many->store, query, &range, &page, &error));
		struct span rest = buffer_span(&page.records);

		for (uint32_t i = 0; i < page.count; i++, found++) {
			uint32_t at = (backward ? wanted - 1 - found : found) * step;
			struct record record;

			assert_true(found < wanted);
			assert_ok(record_parse(rest, &record));
			assert_int_equal(record.position, many->positions[at]);
			rest = span_of(rest.data + record.bytes.size,
				       rest.size - record.bytes.size);
		}
		range.from = page.next;
	}
	assert_int_equal(found, wanted);
	buffer_close(&page.records);
	return pages;
}

/* Checks a count, and returns its number of steps. */
static uint32_t check_count(struct many *many, const struct query *query, uint32_t wanted)
{
	struct query_tally tally = {0};
	struct error error;
	uint32_t steps = 0;

	for (; !tally.end; steps++)
		assert_ok(store_count(many->store, query, &tally, &error));
	assert_int_equal(tally.count, wanted);
	return steps;
}

static void few_events_among_many_come_in_full_pages(void **state)
{
	(void)state;
	struct many many = {.index = 0};
	struct query query;
	struct error error;

	feed_place_init(&many.place, true);
	many.store = feed_store(&many.place);
	add_events(&many, "Many-0", "other", LIMIT_SCAN_RECORDS + 10);
	add_few(&many);
	add_events(&many, "Many-0", "other", 2 * LIMIT_SCAN_RECORDS);
	assert_ok(store_flush(many.store, &error));
	add_few(&many); /* they stay in the tail */
	query_init(&query);
	query_add_item(&query);
	query_set_prefix(&query, span_of_string("Many-1"));
	for (int backward = 0; backward < 2; backward++)
		assert_in_range(check_pages(&many, &query, backward, 1), 15, 17);
	assert_in_range(check_count(&many, &query, 2 * FEW), 1, 2);
	query_add_name(&query, QUERY_TYPES, span_of_string("fifth"));
	for (int backward = 0; backward < 2; backward++)
		check_pages(&many, &query, backward, 5);
	check_count(&many, &query, 2 * FEW / 5);
	/* Several prefixes share one list. */
	query_clear(&query);
	add_prefix(&query, span_of_string("Many-12"));
	add_prefix(&query, span_of_string("Many-1"));
	add_prefix(&query, span_of_string("Many-2"));
	add_prefix(&query, span_of_string("Other-"));
	for (int backward = 0; backward < 2; backward++)
		assert_in_range(check_pages(&many, &query, backward, 1), 15, 17);
	assert_in_range(check_count(&many, &query, 2 * FEW), 1, 2);
	/* With too many such names, records are looked at, page by page. */
	query_clear(&query);
	query_add_item(&query);
	query_set_prefix(&query, span_of_string("Many-1"));
	contents_of(many.store)->wide_prefix = checksum64("Many-1", 6);
	assert_in_range(check_pages(&many, &query, true, 1), 17, 20);
	query_close(&query);
	store_close(many.store);
	feed_place_close(&many.place);
}

/* Reads a page of one event from the end, and returns that event's position. */
static uint64_t last_of_prefix(struct store *store, const char *prefix)
{
	const struct read_range range = {.backward = true, .limit = 1, .bytes_max = 1 << 20};
	struct page page = {0};
	struct query query;
	struct error error;

	query_init(&query);
	add_prefix(&query, span_of_string(prefix));
	assert_ok(store_read_query(store, &query, &range, &page, &error));
	assert_int_equal(page.count, 1);
	uint64_t position = record_position(page.records.data);

	buffer_close(&page.records);
	query_close(&query);
	return position;
}

/* The scan pauses after 1,024 and 8,192 records. The events lie on both sides of each pause, and one prefix has too many names at the first. */
static void the_last_event_of_a_prefix_is_found_at_any_distance(void **state)
{
	(void)state;
	static const uint32_t distances[] = {8194, 8193, 8192, 1026, 1025, 1024};
	const uint32_t wide = 1100, head = wide + 9000;
	struct many many = {.index = 0};
	struct error error;
	char name[32];

	feed_place_init(&many.place, true);
	many.store = feed_store(&many.place);
	for (uint32_t i = 0; i < wide; i++) {
		snprintf(name, sizeof name, "Many-wide%u", i);
		add_events(&many, name, "other", 1);
	}
	for (size_t i = 0; i < sizeof distances / sizeof *distances; i++) {
		add_events(&many, "Many-0", "other",
			   head - distances[i] - (uint32_t)store_head(many.store));
		snprintf(name, sizeof name, "Many-%u", distances[i]);
		add_events(&many, name, "other", 1);
	}
	add_events(&many, "Many-0", "other", head - (uint32_t)store_head(many.store));
	for (int is_flushed = 0; is_flushed < 2; is_flushed++) {
		if (is_flushed)
			assert_ok(store_flush(many.store, &error));
		assert_int_equal(last_of_prefix(many.store, "Many-wide"), wide);
		for (size_t i = 0; i < sizeof distances / sizeof *distances; i++) {
			snprintf(name, sizeof name, "Many-%u", distances[i]);
			assert_int_equal(last_of_prefix(many.store, name), head - distances[i] + 1);
		}
	}
	store_close(many.store);
	feed_place_close(&many.place);
}

/* ---- a text ---- */

static uint32_t count_with_text(struct query_model *model, const struct query *query,
				const char *text, bool backward)
{
	struct read_range range = {.backward = backward,
				   .limit = 3,
				   .bytes_max = 1 << 20,
				   .text = span_of_string(text)};
	struct page page = {.end = false};
	struct error error;
	uint32_t count = 0;

	buffer_init(&page.records);
	for (; !page.end; count += page.count) {
		buffer_clear(&page.records);
		assert_ok(query_is_all(query)
				  ? store_read_all(model->store, &range, false, &page, &error)
				  : store_read_query(model->store, query, &range, &page, &error));
		range.from = page.next;
	}
	buffer_close(&page.records);
	return count;
}

static void only_events_with_the_text_are_in_a_page(void **state)
{
	(void)state;
	struct query_model *model = model_new(13, true);
	struct feed_append append = feed_single("Text-1", 1);
	struct query all, some;
	struct error error;

	query_init(&all);
	query_init(&some);
	query_add_item(&some);
	query_add_name(&some, QUERY_STREAMS, span_of_string("Text-1"));
	model_append(model, 500);
	for (uint64_t i = 0; i < 10; i++) {
		append = feed_single(i % 2 == 0 ? "Text-1" : "Text-2", i + 1);
		append.events[0].data = span_of_string("{\"name\": \"Ada LOVELACE\"}");
		assert_ok(feed_apply(model->store, model->applied + 1 + i, &append, NULL, &error));
	}
	for (int flushed = 0; flushed < 2; flushed++) {
		for (int backward = 0; backward < 2; backward++) {
			assert_int_equal(count_with_text(model, &all, "lovelACE\"", backward), 10);
			assert_int_equal(count_with_text(model, &some, "a l", backward), 5);
			assert_int_equal(count_with_text(model, &all, "Text-1", backward), 0);
		}
		assert_ok(store_flush(model->store, &error));
	}
	query_close(&all);
	query_close(&some);
	model_free(model);
}

/* Pages of events with the text, and of these alone, however the store ends its looks. */
static void check_found(struct store *store, const struct query *query, bool backward,
			const uint64_t *wanted, uint32_t count)
{
	struct read_range range = {.backward = backward,
				   .limit = 4,
				   .bytes_max = 1 << 20,
				   .text = span_of_string("NEEDLE")};
	struct page page = {.end = false};
	struct error error;
	uint32_t found = 0;

	buffer_init(&page.records);
	for (; !page.end; range.from = page.next) {
		buffer_clear(&page.records);
		assert_ok(query_is_all(query)
				  ? store_read_all(store, &range, false, &page, &error)
				  : store_read_query(store, query, &range, &page, &error));
		struct span rest = buffer_span(&page.records);

		for (uint32_t i = 0; i < page.count; i++, found++) {
			struct record record;

			assert_true(found < count);
			assert_ok(record_parse(rest, &record));
			assert_int_equal(record.position,
					 wanted[backward ? count - 1 - found : found]);
			rest = span_of(rest.data + record.bytes.size,
				       rest.size - record.bytes.size);
		}
	}
	assert_int_equal(found, count);
	buffer_close(&page.records);
}

/* More than is searched under one lock, in the tail and in the tables. */
static void a_text_is_found_among_large_events(void **state)
{
	static uint8_t hay[20000], needle[20000];
	uint64_t wanted[200], seed = 5;
	struct feed_place place;
	struct query all, some;
	struct error error;
	uint32_t count = 0;

	(void)state;
	memset(hay, 'n', sizeof hay);
	memset(needle, 'n', sizeof needle);
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);
	query_init(&all);
	query_init(&some);
	query_add_item(&some);
	query_set_prefix(&some, span_of_string("Text-"));
	for (uint64_t index = 1; index <= 200; index++) {
		struct feed_append append = feed_single("Text-1", index);
		bool has = unit_random(&seed) % 7 == 0;
		size_t at = unit_random(&seed) % (sizeof needle - 6);

		append.events[0].data = span_of(has ? needle : hay, sizeof hay);
		memcpy(needle + at, "Needle", 6);
		assert_ok(feed_apply(store, index, &append, NULL, &error));
		memset(needle + at, 'n', 6);
		if (has)
			wanted[count++] = store_head(store);
		if (index == 110)
			assert_ok(store_flush(store, &error));
	}
	for (int backward = 0; backward < 2; backward++) {
		check_found(store, &all, backward, wanted, count);
		check_found(store, &some, backward, wanted, count);
	}
	query_close(&all);
	query_close(&some);
	store_close(store);
	feed_place_close(&place);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_list_has_what_the_model_finds),
		cmocka_unit_test(more_names_than_wanted_are_refused),
		cmocka_unit_test(few_events_among_many_come_in_full_pages),
		cmocka_unit_test(the_last_event_of_a_prefix_is_found_at_any_distance),
		cmocka_unit_test(only_events_with_the_text_are_in_a_page),
		cmocka_unit_test(a_text_is_found_among_large_events),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
