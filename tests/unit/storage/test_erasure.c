/* Erasures: what is gone cannot be read, by whichever way, and all else is as it was. */
#include "tests/unit/storage/erasure_feed.h"

#include "base/format/seal.h"
#include "storage/format/system_record.h"

static bool is_erased(uint64_t position)
{
	return position % 3 == 0 && position <= EVENTS;
}

static void check_record(struct span bytes, uint64_t position)
{
	struct record record;

	assert_int_equal(record_parse(bytes, &record), 0);
	assert_int_equal(record.position, position);
	assert_true(span_equal_string(record.type, "Registered"));
	assert_true(span_equal_string(record.data,
				      is_erased(position) ? "{}" : "{\"name\": \"" MARKER "\"}"));
	assert_int_equal(record.metadata.size > 0, !is_erased(position));
	assert_int_equal(record.tag_count, is_erased(position) ? 0 : 2);
}

static uint64_t count_tagged(struct store *store, const char *tag)
{
	struct query_tally tally = {0};
	struct query query;
	struct error error;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_TAGS, span_of_string(tag));
	while (!tally.end)
		assert_ok(store_count(store, &query, &tally, &error));
	query_close(&query);
	return tally.count;
}

/* The first event that a condition on the tag finds; 0: it finds none. */
static uint64_t find_tagged(struct store *store, uint64_t after)
{
	struct read_range range = {.from = after + 1, .limit = 1, .bytes_max = 1 * MIB};
	struct page page = {0};
	struct query query;
	struct error error;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_TAGS, span_of_string("email:anna"));
	assert_ok(store_read_query(store, &query, &range, &page, &error));
	uint64_t found = page.count > 0 ? record_position(page.records.data) : 0;

	buffer_close(&page.records);
	query_close(&query);
	return found;
}

static void check_all(struct store *store)
{
	struct read_range range = {.limit = 1000, .bytes_max = 10 * MIB};
	struct stream_status status;
	struct page page = {0};
	struct buffer one;
	struct error error;

	assert_ok(store_read_stream(store, span_of_string("Customer-1"), &range, &page, &status,
				    &error));
	assert_int_equal(page.count, EVENTS);
	struct span left = buffer_span(&page.records);

	for (uint64_t position = 1; position <= EVENTS; position++) {
		struct record record;

		check_record(left, position);
		assert_int_equal(record_parse(left, &record), 0);
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
		buffer_init(&one);
		assert_ok(store_read_position(store, position, &one, &error));
		check_record(buffer_span(&one), position);
		buffer_clear(&one);
		assert_ok(store_read_id(store, record.id, &one, &error));
		check_record(buffer_span(&one), position);
		buffer_close(&one);
	}
	buffer_close(&page.records);
	assert_int_equal(count_tagged(store, "email:anna"), EVENTS - EVENTS / 3);
	assert_int_equal(find_tagged(store, 2), 4);
}

/* All that the source has is durable. */
static void pull(struct store *store, struct store *source)
{
	struct page page = read_raw_from(source, store_head(store) + 1);
	struct manifest manifest;
	struct error error;

	assert_ok(store_ingest_begin(store, &error));
	assert_ok(store_ingest(store, buffer_span(&page.records), &error));
	store_get_manifest(source, &manifest);
	assert_ok(store_ingest_end(store, &manifest, &error));
	buffer_close(&page.records);
}

static void check_other_node(struct store *source)
{
	struct feed_place place;

	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	pull(store, source);
	check_all(store);
	store_close(store);
	feed_place_close(&place);
}

static void run(bool in_memory, bool flush_first)
{
	uint64_t positions[EVENTS], index = 0, hash, other;
	struct store_status before, after;
	struct feed_place place;
	struct error error;
	uint32_t count = 0;

	feed_place_init(&place, in_memory);
	struct store *store = feed_store(&place);
	while (index < EVENTS)
		add_event(store, ++index);
	store_get_status(store, &before);
	hash = before.hash;
	if (flush_first)
		assert_ok(store_flush(store, &error));
	for (uint64_t position = 1; position <= EVENTS; position++)
		if (is_erased(position))
			positions[count++] = position;
	/* In two steps, the tags alone first. */
	erase(store, ++index, positions, count, ERASE_TAGS);
	erase(store, ++index, positions, count, ERASE_DATA | ERASE_METADATA);
	check_all(store);
	assert_ok(store_flush(store, &error));
	check_other_node(store);
	check_all(store);
	store_close(store);
	store = feed_store(&place); /* before they are out of the tables */
	check_all(store);
	gc_all(store);
	check_all(store);
	check_other_node(store);
	uint64_t position = EVENTS;
	assert_ok(store_digest(store, &position, &other, &error));
	assert_int_equal(other, hash);
	store_close(store);
	check_whole(&place);
	store = feed_store(&place);
	check_all(store);
	store_get_status(store, &after);
	assert_int_equal(after.event_count, EVENTS);
	store_close(store);
	feed_place_close(&place);
}

static void what_is_erased_is_gone_and_all_else_is_there(void **state)
{
	(void)state;
	for (int i = 0; i < 4; i++)
		run((i & 1) != 0, (i & 2) != 0);
}

static void a_page_that_an_erasure_overtakes_is_flagged_and_rewritten(void **state)
{
	const struct read_range range = {.limit = 3, .bytes_max = MIB};
	struct stream_status status;
	struct buffer flagged = {0};
	struct feed_place place;
	struct page page = {0};
	struct error error;
	uint64_t index = 0;

	(void)state;
	feed_place_init(&place, true);
	struct store *store = feed_store(&place);

	while (index < 3)
		add_event(store, ++index);
	assert_ok(store_read_stream(store, span_of_string("Customer-1"), &range, &page, &status,
				    &error));
	erase(store, ++index, (const uint64_t[]){3}, 1, ERASE_ALL);
	assert_int_equal(store_flag_erased(store, &page.records, 0, page.head, &flagged), 1);
	assert_true(span_equal_string(buffer_span(&flagged), "\3"));
	struct mp_reader reader = mp_reader_of(buffer_span(&page.records));

	for (uint64_t position = 1; position <= 3; position++) {
		struct span record;

		assert_true(mp_read_raw(&reader, &record));
		check_record(record, position);
	}
	buffer_close(&flagged);
	buffer_close(&page.records);
	store_close(store);
	feed_place_close(&place);
}

static bool file_has(const char *folder, const char *text)
{
	static uint8_t bytes[8 * MIB];
	char path[96];

	snprintf(path, sizeof path, "%s/data.mdb", folder);
	FILE *file = fopen(path, "r");

	assert_non_null(file);
	size_t size = fread(bytes, 1, sizeof bytes, file);
	fclose(file);
	assert_true(size < sizeof bytes);
	return is_stored_in(span_of(bytes, size), text);
}

static void a_copy_of_the_tables_has_nothing_of_it(void **state)
{
	struct feed_place place, copied;
	uint64_t positions[EVENTS], index = 0;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	feed_place_init(&copied, false);
	struct store *store = feed_store(&place);
	while (index < EVENTS) {
		positions[index] = index + 1;
		add_event(store, ++index);
	}
	assert_ok(store_flush(store, &error));
	assert_true(file_has(place.path, MARKER) && file_has(place.path, "email:anna"));
	erase(store, ++index, positions, EVENTS, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	store_close(store);
	struct kv *from = feed_kv(&place), *to = feed_kv(&copied);
	assert_ok(kv_copy(from, to, NULL, NULL, &error));
	kv_close(from);
	kv_close(to);
	assert_false(file_has(copied.path, MARKER));
	assert_false(file_has(copied.path, "email:anna"));
	check_whole(&copied);
	feed_place_close(&place);
	feed_place_close(&copied);
}

/* Its version must be known for ever, and so must a place for it. Not so what it said. */
static void the_last_event_of_a_stream_that_ended_says_nothing(void **state)
{
	static const char *const names[] = {"Cut-1", "Gone-1", "Closed-1"};
	struct feed_place place, copied;
	struct stream_status status;
	uint64_t index = 0, hash;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	feed_place_init(&copied, false);
	struct store *store = feed_store(&place);
	for (int i = 0; i < 9; i++, index++)
		add_event_to(store, index + 1, (int64_t)index + 1, names[i % 3]);
	end_stream(store, ++index, names[0], LIFE_TRUNCATE, 4);
	end_stream(store, ++index, names[1], LIFE_DELETE, 5);
	end_stream(store, ++index, names[2], LIFE_TOMBSTONE, 0);
	add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	assert_ok(store_flush(store, &error));
	gc_all(store);
	struct page page = read_raw(store);

	const uint8_t *other = memmem(page.records.data, page.records.size, "Other-1", 7);

	assert_non_null(other);
	assert_null(memmem(page.records.data, (size_t)(other - page.records.data), MARKER,
			   strlen(MARKER)));
	buffer_close(&page.records);
	assert_ok(store_digest(store, &index, &hash, &error));
	/* The next event goes on with the version, and the one before it goes. */
	add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, names[0]);
	for (int i = 0; i < 3; i++) {
		struct read_range range = {.limit = 10, .bytes_max = 1 * MIB};

		page = (struct page){0};
		assert_ok(store_read_stream(store, span_of_string(names[i]), &range, &page, &status,
					    &error));
		assert_int_equal(status.version, i == 0 ? 4 : 3);
		assert_int_equal(page.count, i == 0);
		buffer_close(&page.records);
	}
	assert_ok(store_flush(store, &error));
	store_close(store);
	check_whole(&place);
	struct kv *from = feed_kv(&place), *to = feed_kv(&copied);
	assert_ok(kv_copy(from, to, NULL, NULL, &error));
	kv_close(from);
	kv_close(to);
	check_whole(&copied);
	feed_place_close(&place);
	feed_place_close(&copied);
}

/* What is hidden and comes back, too. */
static void a_node_that_pulls_starts_again_after_each_record(void **state)
{
	struct feed_place from, to;
	uint64_t index = 0;
	struct error error;

	(void)state;
	feed_place_init(&from, false);
	feed_place_init(&to, false);
	struct store *source = feed_store(&from);
	while (index < 3) {
		index++;
		add_event_to(source, index, 1, "Back-1");
	}
	end_stream(source, ++index, "Back-1", LIFE_DELETE, 1000);
	end_stream(source, ++index, "Back-1", LIFE_UNDELETE, 0);
	add_event_to(source, ++index, 2, "Back-1");
	struct store *store = feed_store(&to);
	for (uint64_t position = 1; position <= store_head(source); position++) {
		const struct read_range range = {
			.from = position, .limit = 1, .bytes_max = 1 * MIB};
		struct page page = {0};

		assert_ok(store_ingest_begin(store, &error));
		assert_ok(store_read_raw(source, &range, &page, &error));
		assert_ok(store_ingest(store, buffer_span(&page.records), &error));
		assert_ok(store_flush(store, &error));
		buffer_close(&page.records);
		store_close(store);
		store = feed_store(&to);
	}
	assert_int_equal(store_head(store), index);
	store_close(store);
	store_close(source);
	feed_place_close(&from);
	feed_place_close(&to);
}

static uint32_t count_of(struct store *store, const char *stream, bool with_hidden)
{
	const struct read_range range = {
		.limit = 10, .bytes_max = 1 * MIB, .with_hidden = with_hidden};
	struct page page = {0};
	struct query query;
	struct error error;

	query_init(&query);
	query_add_item(&query);
	query_add_name(&query, QUERY_STREAMS, span_of_string(stream));
	assert_ok(store_read_query(store, &query, &range, &page, &error));
	assert_true(page.end);
	buffer_close(&page.records);
	query_close(&query);
	return page.count;
}

/* An erasure finds it, and is told of its age. */
static void what_is_hidden_is_there_until_it_is_removed(void **state)
{
	const struct record_place first = {.stream = span_of_string("Cut-1"), .version = 1};
	struct feed_place place;
	struct store_status status;
	struct buffer record;
	uint64_t index = 0;
	struct error error;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);
	while (index < 5) {
		index++;
		add_event_to(store, index, (int64_t)index * 10, "Cut-1");
	}
	end_stream(store, ++index, "Cut-1", LIFE_TRUNCATE, 4);
	for (int i = 0; i < 2; i++) {
		assert_ok(store_flush(store, &error));
		gc_all(store);
		store_get_status(store, &status);
		assert_int_equal(status.oldest_hidden, i == 0 ? 10 : 0);
		assert_int_equal(count_of(store, "Cut-1", false), 2);
		assert_int_equal(count_of(store, "Cut-1", true), i == 0 ? 5 : 2);
		buffer_init(&record);
		assert_int_equal(store_read_kept(store, &first, &record, &error),
				 i == 0 ? 0 : -EIDRM);
		buffer_close(&record);
		/* An hour later the ids are not needed any more. */
		add_event_to(store, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	}
	store_close(store);
	feed_place_close(&place);
}

static void add_snapshot(struct store *store, uint64_t index, uint64_t version, const char *data)
{
	struct system_snapshot snapshot = {
		.version = version, .type = span_of_string("T"), .data = span_of_string(data)};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;

	buffer_init(&text);
	system_snapshot_fields(span_of_string("Customer-1"), &snapshot, id, &text, &fields);
	add_system(store, index, "$snapshot-Customer-1", "$snapshot", fields.data);
	buffer_close(&text);
}

/*
 * Other nodes and backups do not get them from then on, and the tables lose them with the events. Those of earlier versions
 * stay, whenever they were stored, and so do those that come later.
 */
static void snapshots_go_with_the_events(void **state)
{
	const uint64_t positions[] = {2};

	(void)state;
	for (int flushes = 0; flushes < 4; flushes++) {
		struct feed_place place;
		uint64_t index = 0;
		struct error error;

		feed_place_init(&place, flushes % 2 == 0);
		struct store *store = feed_store(&place);

		add_event(store, ++index);
		add_event(store, ++index);
		for (uint64_t version = 4; version > 0; version--) {
			add_snapshot(store, ++index, version, version > 1 ? "Bert" : "of before");
			if ((flushes & 2) != 0)
				assert_ok(store_flush(store, &error));
		}
		assert_true(is_told(store, "Bert"));
		erase_with(store, ++index, positions, 1, ERASE_ALL, "Customer-1", 2);
		add_snapshot(store, ++index, 4, "of after");
		for (int i = 0; i < 2; i++) {
			assert_false(is_told(store, "Bert"));
			assert_true(is_told(store, "of before") && is_told(store, "of after"));
			assert_ok(store_flush(store, &error));
			store_close(store);
			store = feed_store(&place); /* before they are out of the tables */
		}
		gc_all(store);
		store_close(store);
		check_whole(&place);
		assert_false(tables_have(&place, "Bert"));
		assert_true(tables_have(&place, "of before") && tables_have(&place, "of after"));
		feed_place_close(&place);
	}
}

/* The other node had removed them before the erasure, so the versions of the snapshots jump in what is pulled. */
static void a_node_that_was_away_erases_snapshots_that_it_alone_has(void **state)
{
	const uint64_t positions[] = {1};
	struct feed_place places[2];
	struct error error;
	uint64_t index = 0;

	(void)state;
	feed_place_init(&places[0], true);
	feed_place_init(&places[1], true);
	struct store *source = feed_store(&places[0]), *away = feed_store(&places[1]);

	add_event(source, ++index);
	add_snapshot(source, ++index, 1, "Bert");
	assert_ok(store_flush(source, &error));
	pull(away, source);
	add_snapshot(source, ++index, 1, "Bert");
	add_snapshot(source, ++index, 1, "Bert");
	end_stream(source, ++index, "Customer-1", LIFE_TOMBSTONE, 0);
	add_event_to(source, ++index, 2 * LIMIT_ID_MEMORY_NS, "Other-1");
	assert_ok(store_flush(source, &error));
	gc_all(source);
	erase_with(source, ++index, positions, 1, ERASE_ALL, "Customer-1", 1);
	assert_ok(store_flush(source, &error));
	assert_true(is_told(away, "Bert"));
	pull(away, source);
	assert_false(is_told(away, "Bert"));
	store_close(source);
	store_close(away);
	check_whole(&places[1]);
	feed_place_close(&places[0]);
	feed_place_close(&places[1]);
}

/* While events come in, and after some of them were erased, too. */
static void a_store_scrubs_its_files(void **state)
{
	uint64_t positions[EVENTS], index = 0, steps = 0;
	struct store_status status;
	struct feed_place place;
	struct error error;
	bool again = true;

	(void)state;
	feed_place_init(&place, false);
	struct store *store = feed_store(&place);
	while (index < EVENTS) {
		positions[index] = index + 1;
		add_event(store, ++index);
		if (index % 7 == 0)
			assert_ok(store_flush(store, &error));
	}
	erase(store, ++index, positions, EVENTS, ERASE_ALL);
	assert_ok(store_flush(store, &error));
	gc_all(store);
	store_get_status(store, &status);
	assert_int_equal(status.erased, 1);
	assert_int_equal(status.scrubbed, 0);
	assert_false(store_wants_scrub(store));
	store_ask_scrub(store, 1);
	gc_all(store);
	for (; again; steps++) {
		assert_true(store_wants_scrub(store));
		assert_ok(store_scrub(store, 0, &again, &error));
		erase(store, ++index, positions, 1, ERASE_DATA);
		assert_ok(store_flush(store, &error));
	}
	assert_true(steps >= 3);
	store_get_status(store, &status);
	assert_int_equal(status.scrubbed, 1);
	assert_false(file_has(place.path, MARKER) || file_has(place.path, "email:anna"));
	store_close(store);
	check_whole(&place);
	store = feed_store(&place);
	store_get_status(store, &status);
	assert_int_equal(status.scrubbed, 1);
	store_close(store);
	feed_place_close(&place);
}

/* The hashes around an emptied record fit to every guess at what it was. */
static void the_hashes_that_stay_tell_nothing(void **state)
{
	uint64_t seed = 11, hits[256] = {0};

	(void)state;
	for (int trial = 0; trial < 20000; trial++) {
		uint8_t secret = (uint8_t)unit_random(&seed);
		uint64_t before = unit_random(&seed), after;
		struct buffer sealed;

		buffer_init(&sealed);
		seal_write_salt(&sealed, unit_random(&seed));
		buffer_append(&sealed, "0123456789012345678901234567", 28);
		buffer_append(&sealed, &secret, 1);
		assert_true(seal_hash(seal_open(buffer_span(&sealed)), SEAL_SALT_BYTES, before,
				      &after));
		/* The guess whose hash without a salt is nearest: no better than chance. */
		unsigned best = 0, bits = 65;

		for (unsigned guess = 0; guess < 256; guess++) {
			uint64_t hash;

			sealed.data[sealed.size - 1] = (uint8_t)guess;
			assert_true(seal_hash(seal_open(buffer_span(&sealed)), 0, before, &hash));
			unsigned far = (unsigned)__builtin_popcountll(hash ^ after);

			if (far < bits) {
				bits = far;
				best = guess;
			}
		}
		hits[(uint8_t)(best - secret)]++;
		buffer_close(&sealed);
	}
	assert_in_range(hits[0], 40, 120); /* 78 by chance */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_is_erased_is_gone_and_all_else_is_there),
		cmocka_unit_test(a_page_that_an_erasure_overtakes_is_flagged_and_rewritten),
		cmocka_unit_test(a_copy_of_the_tables_has_nothing_of_it),
		cmocka_unit_test(the_last_event_of_a_stream_that_ended_says_nothing),
		cmocka_unit_test(a_node_that_pulls_starts_again_after_each_record),
		cmocka_unit_test(what_is_hidden_is_there_until_it_is_removed),
		cmocka_unit_test(snapshots_go_with_the_events),
		cmocka_unit_test(a_node_that_was_away_erases_snapshots_that_it_alone_has),
		cmocka_unit_test(a_store_scrubs_its_files),
		cmocka_unit_test(the_hashes_that_stay_tell_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
