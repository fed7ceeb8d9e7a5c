/*
 * The life of streams and their retention, by chance, against a model that says of each position whether it can be seen.
 * Three stores take the same commands and must decide all of them alike: one flushes often, one hardly ever, and one is made
 * anew out of another one's records now and then. One applies without waiting where it can.
 */
#include "tests/unit/storage/life_world.h"
#include "tests/unit/storage/verified.h"

#include "base/format/feature_level.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"

/* ---- commands ---- */

static void note(void *arg, uint32_t item, const struct outcome *outcome)
{
	struct told *told = arg;

	(void)item;
	*told = (struct told){.code = outcome->code,
			      .duplicate = outcome->duplicate,
			      .position = outcome->position,
			      .condition_position = outcome->condition_position,
			      .life_version = outcome->life_version,
			      .life_first_version = outcome->life_first_version,
			      .life_until = outcome->life_until};
}

/* All stores decide the item, and alike. */
static struct told apply(struct world *world, const struct buffer *item)
{
	struct told all[STORES];

	world->applied++;
	for (int i = 0; i < STORES; i++) {
		struct span body = feed_command(item, 1, (int64_t)world->applied * TICK);
		const struct apply_sink sink = {note, &all[i]};
		struct apply_result result;
		struct error error;

		uint8_t *bytes = (uint8_t *)(uintptr_t)body.data;
		int rc = -EAGAIN;

		command_header_set_level(bytes, world->level);
		if (i == 0)
			rc = store_try_apply(world->stores[i], world->applied, bytes, body.size,
					     &sink, &result, &error);
		if (rc == -EAGAIN)
			rc = store_apply(world->stores[i], world->applied, bytes, body.size, &sink,
					 &result, &error);
		assert_ok(rc);
		assert_memory_equal(&all[i], &all[0], sizeof all[0]);
	}
	return all[0];
}

static void make_id(struct world *world, uint8_t id[UUID_BYTES])
{
	world->next_id++;
	memset(id, 0, UUID_BYTES);
	bytes_set_be64(id, world->next_id << 16);
	id[6] = 0x70;
	bytes_set_be64(id + 8, world->next_id);
}

static struct model_record *add_record(struct world *world, struct model_record record)
{
	assert_true(world->count < RECORDS_MAX);
	world->records[++world->count] = record;
	return &world->records[world->count];
}

/* Of the versions before the last `count` none can be seen any more. 0: all can. */
static void keep_last(struct world *world, int stream, uint64_t count)
{
	struct model_stream *facts = &world->streams[stream];

	if (count > 0 && facts->version > count &&
	    facts->first_version < facts->version - count + 1)
		facts->first_version = facts->version - count + 1;
	for (uint64_t at = 1; at <= world->count; at++)
		if (world->records[at].stream == stream && !world->records[at].is_snapshot &&
		    world->records[at].version < facts->first_version)
			world->records[at].hidden = true;
}

static uint64_t max_count_of(const struct world *world, int stream)
{
	uint64_t own = world->streams[stream].max_count;

	return own > 0 || category_of[stream] < 0 ? own : world->max_counts[category_of[stream]];
}

static void count_version(struct model_stream *stream)
{
	stream->version++;
	if (stream->version == 1 || stream->state == STREAM_DELETED)
		stream->first_version = stream->version;
	if (stream->state == STREAM_DELETED)
		stream->begun_at = stream->version;
	stream->state = STREAM_LIVE;
	stream->just_undeleted = false;
}

/* An append with a condition: it must fail exactly when an event that can be seen matches. */
static void append(struct world *world)
{
	struct expectation expectation = {.kind = EXPECTATION_ANY, .written = true};
	int stream = (int)roll(world, STREAMS), type = (int)roll(world, 4) - 1;
	int tag = (int)roll(world, 5) - 1;
	uint64_t after = roll(world, 2) == 0 ? 0 : roll(world, world->count + 1), found = 0;
	struct model_record record = {
		.stream = stream, .type = (int)roll(world, 3), .tag = (int)roll(world, 4)};
	struct buffer item;
	struct query query;

	make_id(world, record.id);
	expectation.stream = span_of_string(names[stream]);
	struct record_fields fields = {.id = record.id,
				       .stream = expectation.stream,
				       .type = span_of_string(types[record.type]),
				       .tag_count = 1,
				       .tags = {span_of_string(tags[record.tag])}};
	buffer_init(&item);
	query_init(&query);
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &expectation);
	if (type >= 0 || tag >= 0)
		query_add_item(&query);
	if (type >= 0)
		query_add_name(&query, QUERY_TYPES, span_of_string(types[type]));
	if (tag >= 0)
		query_add_name(&query, QUERY_TAGS, span_of_string(tags[tag]));
	bool guarded = roll(world, 4) == 0;

	if (guarded)
		command_item_add_condition(&item, 0, after, &query);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	for (uint64_t at = after + 1; guarded && found == 0 && at <= world->count; at++)
		found = matches(world, at, type, tag) ? at : 0;
	struct told told = apply(world, &item);

	if (world->streams[stream].state == STREAM_TOMBSTONED) {
		assert_int_equal(told.code, STATUS_STREAM_TOMBSTONED);
	} else if (found != 0) {
		assert_int_equal(told.code, STATUS_CONDITION_FAILED);
		assert_int_equal(told.condition_position, found);
	} else {
		assert_int_equal(told.code, STATUS_OK);
		count_version(&world->streams[stream]);
		record.version = world->streams[stream].version;
		add_record(world, record);
		assert_int_equal(told.position, world->count);
		keep_last(world, stream, max_count_of(world, stream));
		told = apply(world, &item); /* the same once more */
		assert_int_equal(told.code, STATUS_OK);
		assert_true(told.duplicate);
	}
	query_close(&query);
	buffer_close(&item);
}

/* Several events at once: some may be past the count in the very moment in which they are stored. */
static void append_many(struct world *world)
{
	int stream = (int)roll(world, STREAMS);
	struct expectation expectation = {
		.kind = EXPECTATION_ANY, .written = true, .stream = span_of_string(names[stream])};
	uint32_t count = 2 + roll(world, 12);
	struct model_record added[16];
	struct buffer item;

	buffer_init(&item);
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &expectation);
	for (uint32_t i = 0; i < count; i++) {
		added[i] = (struct model_record){.stream = stream};
		make_id(world, added[i].id);
		command_item_add_record(&item,
					&(struct record_fields){.id = added[i].id,
								.stream = expectation.stream,
								.type = span_of_string(types[0]),
								.tag_count = 1,
								.tags = {span_of_string(tags[0])}});
	}
	command_item_end(&item, offset);
	struct told told = apply(world, &item);

	buffer_close(&item);
	if (world->streams[stream].state == STREAM_TOMBSTONED) {
		assert_int_equal(told.code, STATUS_STREAM_TOMBSTONED);
		return;
	}
	assert_int_equal(told.code, STATUS_OK);
	for (uint32_t i = 0; i < count; i++) {
		count_version(&world->streams[stream]);
		added[i].version = world->streams[stream].version;
		add_record(world, added[i]);
	}
	assert_int_equal(told.position, world->count);
	keep_last(world, stream, max_count_of(world, stream));
}

/* That of a stream holds at once, that of a category with the next event of each stream. */
static void retain(struct world *world)
{
	bool own = roll(world, 3) > 0;
	int which = (int)roll(world, own ? STREAMS : CATEGORIES);
	const struct retention retention = {.max_count =
						    roll(world, 3) == 0 ? 0 : 1 + roll(world, 15),
					    .max_age_s = roll(world, 2)};
	struct expectation expectation = {.kind = EXPECTATION_ANY, .written = true};
	struct record_fields fields;
	struct buffer item, text;
	uint8_t id[UUID_BYTES];

	buffer_init(&item);
	buffer_init(&text);
	make_id(world, id);
	retention_fields(own ? RETENTION_STREAM : RETENTION_CATEGORY,
			 span_of_string(own ? names[which] : categories[which]), &retention, id,
			 &text, &fields);
	size_t offset = command_item_begin(&item);

	expectation.stream = fields.stream;
	command_item_add_expectation(&item, &expectation);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	assert_int_equal(apply(world, &item).code, STATUS_OK);
	buffer_close(&item);
	buffer_close(&text);
	add_record(world, (struct model_record){.stream = -1});
	if (!own) {
		world->max_counts[which] = retention.max_count;
		return;
	}
	world->streams[which].max_count = retention.max_count;
	if (world->streams[which].version > 0)
		keep_last(world, which, retention.max_count);
}

static void put_snapshot(struct world *world)
{
	int stream = (int)roll(world, STREAMS);
	const struct model_stream *facts = &world->streams[stream];
	struct system_snapshot snapshot = {.version = 1 + roll(world, (uint32_t)facts->version + 1),
					   .type = span_of_string("state")};
	struct expectation expectation = {.kind = EXPECTATION_AT_LEAST,
					  .version = snapshot.version,
					  .stream = span_of_string(names[stream])};
	struct model_record record = {.stream = stream, .is_snapshot = true};
	struct record_fields fields;
	struct buffer item, text;

	buffer_init(&item);
	buffer_init(&text);
	system_snapshot_fields(expectation.stream, &snapshot, record.id, &text, &fields);
	make_id(world, record.id);
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &expectation);
	expectation = (struct expectation){
		.kind = EXPECTATION_ANY, .written = true, .stream = fields.stream};
	command_item_add_expectation(&item, &expectation);
	command_item_add_record(&item, &fields);
	command_item_end(&item, offset);
	struct told told = apply(world, &item);
	/* What a client made of events that were deleted since is refused, though the stream has that version. */
	bool fits = facts->state == STREAM_LIVE && snapshot.version <= facts->version &&
		    snapshot.version >= facts->begun_at;

	assert_int_equal(told.code, fits ? STATUS_OK : STATUS_WRONG_EXPECTED_VERSION);
	if (fits)
		add_record(world, record);
	buffer_close(&item);
	buffer_close(&text);
}

/* ---- what changes the life of a stream ---- */

static void see_again(struct world *world, int stream)
{
	const struct model_stream *facts = &world->streams[stream];

	for (uint64_t at = 1; at <= world->count; at++) {
		struct model_record *record = &world->records[at];

		if (record->stream == stream && !record->is_snapshot)
			record->hidden = facts->state != STREAM_LIVE ||
					 record->version < facts->first_version;
	}
}

/* Snapshots go with a deletion, and come back with it: those that `until` stands for. */
static void see_snapshots(struct world *world, int stream, bool hide, int64_t until)
{
	for (uint64_t at = 1; at <= world->count; at++) {
		struct model_record *record = &world->records[at];

		if (record->stream != stream || !record->is_snapshot)
			continue;
		if (hide) /* what took it; 0: it does not come back */
			record->version = record->hidden ? 0 : (uint64_t)until;
		else if (!hide && record->version != (uint64_t)until)
			continue;
		record->hidden = hide;
	}
}

static struct told change_life(struct world *world, int stream, enum life_action action,
			       uint64_t number)
{
	struct expectation expectation = {.kind = EXPECTATION_ANY,
					  .stream = span_of_string(names[stream])};
	struct life_section section = {
		.action = action, .number = number, .stream = expectation.stream};
	uint8_t id[UUID_BYTES];
	struct buffer item;

	make_id(world, id);
	section.id = id;
	buffer_init(&item);
	size_t offset = command_item_begin(&item);

	command_item_add_expectation(&item, &expectation);
	command_item_add_life(&item, &section);
	command_item_end(&item, offset);
	struct told told = apply(world, &item);

	if (told.code == STATUS_OK && told.position > world->count) {
		buffer_close(&world->asked);
		world->asked = item;
	} else {
		buffer_close(&item);
	}
	return told;
}

/* Sent again, whatever has become of the stream since: the answer of then, and nothing happens. */
static void ask_again(struct world *world)
{
	if (world->asked.size == 0)
		return;
	struct told told = apply(world, &world->asked);

	assert_true(told.duplicate);
	told.duplicate = false;
	assert_memory_equal(&told, &world->answered, sizeof told);
}

/* What must come of it; *writes: a record is written. */
static enum status_code wanted_code(const struct model_stream *facts, enum life_action action,
				    uint64_t number, int64_t now, bool *writes, bool *keeps_id)
{
	*writes = *keeps_id = false;
	if (facts->state == STREAM_NONE)
		return STATUS_STREAM_NOT_FOUND;
	if (facts->state == STREAM_TOMBSTONED)
		return action == LIFE_TOMBSTONE ? STATUS_OK : STATUS_STREAM_TOMBSTONED;
	bool deleted = facts->state == STREAM_DELETED;

	*writes = action == LIFE_TOMBSTONE || (action == LIFE_DELETE && !deleted) ||
		  (action == LIFE_TRUNCATE && !deleted && number > facts->first_version &&
		   facts->first_version <= facts->version) ||
		  (action == LIFE_UNDELETE && deleted && now <= facts->until);
	if (action == LIFE_TRUNCATE && deleted)
		return STATUS_STREAM_DELETED;
	if (action == LIFE_UNDELETE && !*writes && !facts->just_undeleted)
		return STATUS_NOT_FOUND;
	/* It keeps the id of what may do more when it is asked for again later. */
	*keeps_id = !*writes && (action != LIFE_TRUNCATE || number > facts->version + 1);
	return STATUS_OK;
}

static void add_life_record(struct world *world, struct model_stream *facts,
			    enum life_action action)
{
	add_record(world, (struct model_record){.stream = -1});
	if (action != LIFE_TRUNCATE || world->level < LEVEL_TRUNCATIONS) {
		facts->just_undeleted = action == LIFE_UNDELETE;
		return;
	}
	if (facts->truncation != 0)
		world->records[facts->truncation].hidden = true;
	facts->truncation = world->count;
}

static void live(struct world *world)
{
	static const enum life_action often[] = {LIFE_TRUNCATE, LIFE_TRUNCATE, LIFE_DELETE,
						 LIFE_UNDELETE, LIFE_UNDELETE};
	int stream = (int)roll(world, STREAMS);
	struct model_stream *facts = &world->streams[stream];
	enum life_action action = roll(world, 60) == 0 ? LIFE_TOMBSTONE : often[roll(world, 5)];
	uint64_t number = action == LIFE_TRUNCATE ? roll(world, (uint32_t)facts->version + 4)
			  : action == LIFE_DELETE ? roll(world, 40) * TICK
						  : 0;
	int64_t now = (int64_t)(world->applied + 1) * TICK;
	bool writes, keeps_id;
	enum status_code wanted = wanted_code(facts, action, number, now, &writes, &keeps_id);
	struct told told = change_life(world, stream, action, number);

	assert_int_equal(told.code, wanted);
	if (writes || keeps_id) {
		add_life_record(world, facts, action);
		world->answered = told;
	}
	if (!writes) {
		assert_int_equal(told.position, world->count);
		return;
	}
	assert_int_equal(told.position, world->count);
	assert_int_equal(told.life_version, facts->version);
	if (action == LIFE_TRUNCATE)
		facts->first_version = number <= facts->version ? number : facts->version + 1;
	if (action == LIFE_UNDELETE)
		see_snapshots(world, stream, false, facts->until);
	if (action == LIFE_DELETE || action == LIFE_TOMBSTONE)
		see_snapshots(world, stream, true, now + (int64_t)number);
	facts->until = now + (int64_t)number;
	facts->state = action == LIFE_DELETE      ? STREAM_DELETED
		       : action == LIFE_TOMBSTONE ? STREAM_TOMBSTONED
						  : STREAM_LIVE;
	if (action == LIFE_TRUNCATE) /* nobody is told it otherwise */
		assert_int_equal(told.life_first_version, facts->first_version);
	see_again(world, stream);
}

/* ---- flushing, restarting, taking over records ---- */

static void restart(struct world *world, int which)
{
	struct error error;

	assert_ok(store_flush(world->stores[which], &error));
	store_close(world->stores[which]);
	check_whole(&world->places[which]);
	world->stores[which] = feed_store(&world->places[which]);
}

/* The last store is given up, and made anew out of the records of another one. */
static void take_over(struct world *world)
{
	struct store *source = world->stores[0], *target;
	struct read_range range = {.from = 1, .limit = 50, .bytes_max = 1 * MIB};
	struct feed_place *place = &world->places[STORES - 1];
	struct manifest manifest;
	struct page page = {0};
	struct error error;

	assert_ok(store_flush(source, &error));
	store_close(world->stores[STORES - 1]);
	feed_place_close(place);
	feed_place_init(place, true);
	target = feed_store(place);
	store_get_manifest(source, &manifest);
	assert_ok(store_ingest_begin(target, &error));
	while (store_head(target) < manifest.position) {
		buffer_init(&page.records);
		assert_ok(store_read_raw(source, &range, &page, &error));
		assert_ok(store_ingest(target, buffer_span(&page.records), &error));
		buffer_close(&page.records);
		range.from = page.next;
		if (roll(world, 20) == 0) {
			assert_ok(store_flush(target, &error));
			store_close(target);
			target = feed_store(place);
			assert_ok(store_ingest_begin(target, &error));
		}
	}
	assert_ok(store_ingest_end(target, &manifest, &error));
	world->stores[STORES - 1] = target;
}

static void run(uint64_t seed, bool in_memory, uint32_t steps)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	struct error error;

	world->seed = seed;
	for (int i = 0; i < STORES; i++) {
		feed_place_init(&world->places[i], in_memory || i > 0);
		world->stores[i] = feed_store(&world->places[i]);
	}
	for (uint32_t step = 0; step < steps; step++) {
		uint32_t what = roll(world, 100);

		world->level = step < steps * (seed % 4) / 3 ? LEVEL_ENDS : LEVEL_TRUNCATIONS;
		if (what < 4)
			append_many(world);
		else if (what < 8)
			retain(world);
		else if (what < 12)
			ask_again(world);
		else if (what < 60)
			append(world);
		else if (what < 66)
			put_snapshot(world);
		else if (what < 88)
			live(world);
		else if (what < 94)
			assert_ok(store_flush(world->stores[0], &error));
		else if (what < 96)
			restart(world, (int)roll(world, STORES));
		else if (what == 96 && world->applied > 0)
			take_over(world);
		else
			check(world);
	}
	check(world);
	for (int i = 0; i < STORES; i++) {
		restart(world, i);
		store_close(world->stores[i]);
		feed_place_close(&world->places[i]);
	}
	buffer_close(&world->asked);
	memory_free(world);
}

static void every_position_is_seen_or_not_as_the_log_says(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= unit_rounds(60); seed++)
		run(seed, true, 400);
	for (uint64_t seed = 1; seed <= 2; seed++)
		run(seed, false, 400);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_position_is_seen_or_not_as_the_log_says),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
