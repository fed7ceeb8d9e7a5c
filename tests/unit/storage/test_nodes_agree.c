/*
 * Four nodes apply the same history (random_history.h) and must agree on every answer, on the running hash and on all that
 * can be read, although each of them flushes, trims and restarts at other moments.
 *
 * `test_nodes_agree 17` runs the history of seed 17 alone.
 */
#include "tests/unit/storage/random_history.h"
#include "tests/unit/storage/verified.h"

#include "storage/store/store_inside.h"

#include <signal.h>

enum {
	KEEPS,    /* all in memory; the others are compared with it */
	CRASHES,  /* loses what was not flushed, and applies that again */
	PULLS,    /* falls behind, and then takes over the records of another node */
	RESTARTS, /* flushes before that; applies without waiting where it can */
	NODES
};

/* What the client is told of an item. */
enum { CODE, DUPLICATE, POSITION, MATCH, VERSION, LIFE_VERSION, LIFE_FIRST, LIFE_UNTIL, TOLD };
static const char *const told_names[TOLD] = {
	"answer",         "duplicate",           "position",      "position of the match",
	"stream version", "version of the life", "first version", "end of the time to undelete"};

struct answers {
	uint64_t told[ITEMS_MAX][TOLD];
	uint64_t hash; /* after the command */
};

struct node {
	struct feed_place place;
	struct store *store;
	uint32_t applied; /* commands */
};

struct cluster {
	struct history history;
	struct answers answers[COMMANDS_MAX + 1]; /* of the first node, by raft index */
	struct node nodes[NODES];
};

static uint64_t running_seed; /* 0: none is running */

static bool is_in_memory(uint64_t seed)
{
	return seed > 2;
}

/* ---- applying ---- */

static void note(void *arg, uint32_t item, const struct outcome *outcome)
{
	struct answers *answers = arg;
	uint64_t *told = answers->told[item];
	bool is_ok = outcome->code == STATUS_OK;

	told[CODE] = outcome->code;
	told[DUPLICATE] = outcome->duplicate;
	told[POSITION] = outcome->position;
	told[MATCH] = outcome->condition_position;
	told[VERSION] = is_ok && outcome->stream_count > 0 ? outcome->streams[0].version : 0;
	told[LIFE_VERSION] = outcome->life_version;
	told[LIFE_FIRST] = is_ok ? outcome->life_first_version : 0;
	told[LIFE_UNTIL] = (uint64_t)outcome->life_until;
}

static void compare_answers(uint32_t node, uint32_t index, const struct answers *wanted,
			    const struct answers *answers)
{
	for (uint32_t item = 0; item < ITEMS_MAX; item++)
		for (int i = 0; i < TOLD; i++)
			if (answers->told[item][i] != wanted->told[item][i])
				fail_msg("node %u, command %u, item %u: %s %llu, not %llu", node,
					 index, item, told_names[i],
					 (unsigned long long)answers->told[item][i],
					 (unsigned long long)wanted->told[item][i]);
	if (answers->hash != wanted->hash)
		fail_msg("node %u, command %u: another running hash", node, index);
}

static void apply_next(struct cluster *cluster, uint32_t number)
{
	struct node *node = &cluster->nodes[number];
	uint32_t index = ++node->applied;
	struct span command = buffer_span(&cluster->history.commands[index]);
	uint8_t *body = memory_copy(command.data, command.size);
	struct answers answers = {0};
	const struct apply_sink sink = {.decided = note, .arg = &answers};
	struct apply_result result;
	struct store_status status;
	struct error error;
	int rc = -EAGAIN;

	if (number == RESTARTS)
		rc = store_try_apply(node->store, index, body, command.size, &sink, &result,
				     &error);
	if (rc == -EAGAIN)
		rc = store_apply(node->store, index, body, command.size, &sink, &result, &error);
	if (rc != 0)
		fail_msg("node %u, command %u: %s", number, index, error.message);
	store_get_status(node->store, &status);
	answers.hash = status.hash;
	if (number == KEEPS)
		cluster->answers[index] = answers;
	else
		compare_answers(number, index, &cluster->answers[index], &answers);
}

static void apply_rest(struct cluster *cluster, uint32_t number)
{
	while (cluster->nodes[number].applied < cluster->history.count)
		apply_next(cluster, number);
}

/* ---- flushing, trimming, restarting ---- */

static void open_node(struct node *node)
{
	struct store_status status;

	node->store = feed_store(&node->place);
	store_get_status(node->store, &status);
	node->applied = (uint32_t)status.applied_index;
}

static void flush(struct node *node)
{
	struct error error;

	assert_ok(store_flush(node->store, &error));
}

static void trim(struct node *node, uint32_t steps)
{
	bool again = true;
	struct error error;

	while (again && steps-- > 0)
		assert_ok(store_gc(node->store, &again, &error));
}

static void verify(struct node *node)
{
	flush(node);
	store_close(node->store);
	check_whole(&node->place);
	open_node(node);
}

/* ---- taking over records ---- */

static void pull_page(struct history *history, struct node *node, struct node *source)
{
	struct read_range range = {.from = store_head(node->store) + 1,
				   .limit = 1 + roll(history, 400),
				   .bytes_max = 1 * MIB};
	struct store_status status;
	struct page page = {0};
	struct error error;

	assert_ok(store_read_raw(source->store, &range, &page, &error));
	store_get_status(source->store, &status);
	store_ingest_horizon(node->store, status.horizon);
	assert_ok(store_ingest(node->store, buffer_span(&page.records), &error));
	buffer_close(&page.records);
}

static void pull(struct history *history, struct node *node, struct node *source)
{
	struct manifest manifest;
	struct error error;

	flush(source);
	store_get_manifest(source->store, &manifest);
	if (manifest.position <= store_head(node->store))
		return;
	assert_ok(store_ingest_begin(node->store, &error));
	while (store_head(node->store) < manifest.position) {
		pull_page(history, node, source);
		if (one_in(history, 4))
			flush(node);
		if (one_in(history, 6))
			trim(node, 5);
		if (one_in(history, 8))
			trim(source, 5);
		if (one_in(history, 8)) {
			store_close(node->store);
			open_node(node);
		}
	}
	assert_ok(store_ingest_end(node->store, &manifest, &error));
	node->applied = (uint32_t)manifest.applied_index;
}

/* With each tail another number of random ids waits, so each node has others in its table. */
static void begin_node(struct node *node, uint32_t number)
{
	static const uint64_t tails[NODES] = {
		[KEEPS] = 1 * MIB, [CRASHES] = 8 * KIB, [PULLS] = 1 * KIB, [RESTARTS] = 64 * KIB};

	feed_place_init(&node->place, is_in_memory(running_seed));
	node->place.tail_bytes = tails[number];
	open_node(node);
}

static void begin_anew(struct node *node)
{
	store_close(node->store);
	feed_place_close(&node->place);
	begin_node(node, PULLS);
}

/* ---- comparing what can be read ---- */

static void compare_streams(struct store *store, struct store *other)
{
	const struct read_range range = {.limit = UINT32_MAX, .bytes_max = 100 * MIB};

	for (uint32_t i = 0; i < COUNT_OF(streams); i++) {
		struct span name = span_of_string(streams[i]);
		struct stream_status status, wanted;
		struct page page = {0}, wanted_page = {0};
		int64_t created, wanted_created;
		struct error error;

		assert_ok(store_stream_info(other, name, &wanted, &wanted_created, &error));
		assert_ok(store_stream_info(store, name, &status, &created, &error));
		assert_int_equal(created, wanted_created);
		assert_int_equal(status.updated, wanted.updated);
		assert_int_equal(status.undelete_until, wanted.undelete_until);
		assert_ok(store_read_stream(other, name, &range, &wanted_page, &wanted, &error));
		assert_ok(store_read_stream(store, name, &range, &page, &status, &error));
		assert_int_equal(status.state, wanted.state);
		assert_int_equal(status.version, wanted.version);
		assert_int_equal(status.first_version, wanted.first_version);
		assert_int_equal(status.count, wanted.count);
		assert_true(
			span_equal(buffer_span(&page.records), buffer_span(&wanted_page.records)));
		buffer_close(&page.records);
		buffer_close(&wanted_page.records);
	}
}

/* All events that match, in pages of this size. */
static struct buffer read_matching(struct store *store, const struct query *query, bool backward,
				   uint32_t limit)
{
	struct read_range range = {.limit = limit, .bytes_max = 1 * MIB, .backward = backward};
	struct page page = {0};
	struct error error;

	do {
		assert_ok(store_read_query(store, query, &range, &page, &error));
		range.from = page.next;
	} while (!page.end);
	return page.records;
}

static uint64_t count_matching(struct store *store, const struct query *query)
{
	struct query_tally tally = {0};
	struct error error;

	while (!tally.end)
		assert_ok(store_count(store, query, &tally, &error));
	return tally.count;
}

static void compare_query(struct history *history, const struct query *query, struct store *store,
			  struct store *other)
{
	bool backward = one_in(history, 2);
	struct buffer wanted = read_matching(other, query, backward, UINT32_MAX);
	struct buffer found = read_matching(store, query, backward, 1 + roll(history, 400));

	assert_true(span_equal(buffer_span(&found), buffer_span(&wanted)));
	assert_int_equal(count_matching(store, query), count_matching(other, query));
	buffer_close(&wanted);
	buffer_close(&found);
}

static void compare_queries(struct history *history, struct store *store, struct store *other)
{
	struct query query;

	query_init(&query);
	compare_query(history, &query, store, other);
	for (int i = 0; i < 6; i++) {
		uint32_t parts = 1 + roll(history, 7);

		query_clear(&query);
		query_add_item(&query);
		if ((parts & 1) != 0)
			query_add_name(&query, QUERY_TYPES, PICK(history, types));
		if ((parts & 2) != 0)
			query_add_name(&query, QUERY_TAGS, PICK(history, tags));
		if ((parts & 4) != 0)
			query_add_name(&query, QUERY_CATEGORIES, PICK(history, categories));
		compare_query(history, &query, store, other);
	}
	query_close(&query);
}

static void compare_names(struct store *store, struct store *other)
{
	for (enum name_kind kind = NAMES_STREAMS; kind <= NAMES_TYPES; kind++) {
		const struct name_range range = {.kind = kind, .with_deleted = true, .limit = 100};
		struct name_page page = {0}, wanted = {0};
		struct error error;

		assert_ok(store_list_names(store, &range, &page, &error));
		assert_ok(store_list_names(other, &range, &wanted, &error));
		assert_true(span_equal(buffer_span(&page.text), buffer_span(&wanted.text)));
		assert_true(span_equal(buffer_span(&page.entries), buffer_span(&wanted.entries)));
		buffer_close(&page.entries);
		buffer_close(&page.text);
		buffer_close(&wanted.entries);
		buffer_close(&wanted.text);
	}
}

static void compare_lookups(struct history *history, struct store *store, struct store *other)
{
	for (int i = 0; i < 10; i++) {
		int64_t time = history->now - roll(history, 100000) * SECOND;
		struct buffer record = {0}, wanted_record = {0};
		uint64_t position, wanted;
		uint8_t id[UUID_BYTES];
		struct error error;

		assert_ok(store_position_at(store, time, &position, &error));
		assert_ok(store_position_at(other, time, &wanted, &error));
		assert_int_equal(position, wanted);
		make_used_id(history, id);
		assert_int_equal(store_read_id(store, id, &record, &error),
				 store_read_id(other, id, &wanted_record, &error));
		assert_true(span_equal(buffer_span(&record), buffer_span(&wanted_record)));
		buffer_close(&record);
		buffer_close(&wanted_record);
	}
}

/* Returns the match, or UINT64_MAX if the condition is too expensive. */
static uint64_t find_match(struct store *store, const struct query *query, uint64_t after,
			   struct match_budget *budget)
{
	struct error error;
	uint64_t position;

	pthread_mutex_lock(&store->apply_lock);
	int rc = store_find_match(store, query, after, budget, &position, &error);

	store_end_lookup(store);
	pthread_mutex_unlock(&store->apply_lock);
	assert_true(rc == 0 || rc == -E2BIG);
	return rc == 0 ? position : UINT64_MAX;
}

/* A history is too short to reach the real limits of a condition, so these get just the looks they need, or one less. */
static void compare_costs(struct history *history, struct store *store, struct store *other)
{
	static const char *const scanned[] = {"Nothing", "Car", "Order-3"};
	struct query query;

	query_init(&query);
	for (int i = 0; i < 15; i++) {
		struct match_budget budget = {
			.looks = UINT32_MAX, .depth = roll(history, 4), .events_only = true};
		uint64_t after = roll(history, (uint32_t)store_head(other) + 1);

		query_clear(&query);
		for (uint32_t items = 1 + roll(history, 2); items > 0; items--) {
			query_add_item(&query);
			if (one_in(history, 3))
				query_add_name(&query, QUERY_TYPES, PICK(history, types));
			if (one_in(history, 2))
				query_add_name(&query, QUERY_TAGS, PICK(history, tags));
			query_set_prefix(&query, PICK(history, scanned));
		}
		(void)find_match(other, &query, after, &budget);
		budget.looks = UINT32_MAX - budget.looks;
		budget.looks -= budget.looks > 0 && one_in(history, 3);
		struct match_budget wanted = budget;
		uint64_t match = find_match(other, &query, after, &wanted);

		assert_int_equal(find_match(store, &query, after, &budget), match);
		assert_true(match == UINT64_MAX || budget.looks == wanted.looks);
	}
	query_close(&query);
}

static void compare(struct cluster *cluster, struct node *node)
{
	struct store *other = cluster->nodes[KEEPS].store;
	struct store_status status, wanted;

	store_get_status(node->store, &status);
	store_get_status(other, &wanted);
	assert_int_equal(status.event_count, wanted.event_count);
	compare_streams(node->store, other);
	compare_names(node->store, other);
	compare_lookups(&cluster->history, node->store, other);
	compare_costs(&cluster->history, node->store, other);
	compare_queries(&cluster->history, node->store, other);
}

/* ---- a history ---- */

static void catch_up(struct cluster *cluster, struct node *node)
{
	struct history *history = &cluster->history;

	if (one_in(history, 4))
		begin_anew(node);
	pull(history, node, &cluster->nodes[one_in(history, 2) ? CRASHES : RESTARTS]);
}

/* What happens to a node between two commands. */
static void live_on(struct cluster *cluster, uint32_t number)
{
	struct history *history = &cluster->history;
	struct node *node = &cluster->nodes[number];

	if (number == PULLS && !one_in(history, 30))
		return;
	if (number == PULLS)
		catch_up(cluster, node);
	apply_rest(cluster, number);
	if (one_in(history, 10))
		flush(node);
	if (one_in(history, 10))
		trim(node, 5);
	if (one_in(history, 15)) {
		if (number == RESTARTS)
			flush(node);
		store_close(node->store);
		open_node(node);
		if (one_in(history, 4))
			verify(node);
		apply_rest(cluster, number);
	}
	if (one_in(history, 10))
		compare(cluster, node);
	if (one_in(history, 60))
		verify(node);
}

static void check_in_the_end(struct cluster *cluster)
{
	for (uint32_t i = 0; i < NODES; i++) {
		struct node *node = &cluster->nodes[i];

		apply_rest(cluster, i);
		verify(node);
		trim(node, UINT32_MAX);
		verify(node);
		compare(cluster, node);
	}
}

static void run_history(uint64_t seed)
{
	static struct cluster cluster;

	running_seed = seed;
	cluster = (struct cluster){
		.history = {.seed = seed, .now = 100000 * SECOND, .has_random_ids = seed % 3 != 0}};
	for (uint32_t i = 0; i < NODES; i++)
		begin_node(&cluster.nodes[i], i);
	while (cluster.history.count < COMMANDS_MAX) {
		history_continue(&cluster.history, cluster.nodes[KEEPS].store);
		apply_next(&cluster, KEEPS);
		for (uint32_t i = KEEPS + 1; i < NODES; i++)
			live_on(&cluster, i);
	}
	check_in_the_end(&cluster);
	for (uint32_t i = 0; i < NODES; i++) {
		store_close(cluster.nodes[i].store);
		feed_place_close(&cluster.nodes[i].place);
	}
	for (uint32_t i = 1; i <= COMMANDS_MAX; i++)
		buffer_close(&cluster.history.commands[i]);
	running_seed = 0;
}

/* ---- tests ---- */

static uint64_t only_seed; /* 0: all */

static void nodes_agree_whatever_happens_to_them(void **state)
{
	(void)state;
	if (only_seed != 0) {
		run_history(only_seed);
		return;
	}
	for (uint64_t seed = 1; seed <= unit_rounds(40); seed++)
		run_history(seed);
}

static void tell_seed(int signal)
{
	(void)signal;
	dprintf(STDERR_FILENO, "this was the history of seed %llu\n",
		(unsigned long long)running_seed);
}

static int tell_seed_of_failure(void **state)
{
	(void)state;
	if (running_seed != 0)
		tell_seed(0);
	return 0;
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(nodes_agree_whatever_happens_to_them,
					  tell_seed_of_failure),
	};

	only_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 0;
	signal(SIGABRT, tell_seed);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
