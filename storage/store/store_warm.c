/* Finds the keys that an apply or an ingest is about to look up (tables/warm.h). They report malformed input themselves. */
#include "base/format/seal.h"
#include "base/memory.h"
#include "storage/format/pack.h"
#include "storage/store/store_inside.h"

struct upcoming {
	struct store *store;
	const struct store_command *commands;
	uint32_t count;
	struct span records;
};

static void add_stream(struct store *store, struct span name)
{
	struct stream_facts facts;

	if (!stream_cache_get(&store->cache, name, &facts) &&
	    !tail_find_stream(&store->contents.tail, name, &facts))
		warm_add_name(&store->warm, TABLES_STREAMS, name);
}

static void add_id(struct store *store, const uint8_t *id)
{
	if (!store_id_is_beyond_tables(store, id) && tail_find_id(&store->contents.tail, id) == 0)
		warm_add(&store->warm, KV_EVENT_ID, span_of(id, UUID_BYTES));
}

static void add_condition(struct store *store, struct span content)
{
	static const enum tables_list lists[QUERY_PARTS] = {[QUERY_TYPES] = TABLES_TYPES,
							    [QUERY_TAGS] = TABLES_TAGS,
							    [QUERY_CATEGORIES] = TABLES_CATEGORIES,
							    [QUERY_STREAMS] = TABLES_STREAMS};
	struct condition condition;
	struct error ignored;
	struct query query;

	query_init(&query);
	bool reads_database = command_parse_condition(content, &condition, &ignored) == 0 &&
			      condition.after < store->durable.position &&
			      query_parse(condition.query, &query, &ignored) == 0;

	for (uint32_t i = 0; reads_database && i < query_item_count(&query); i++) {
		const struct query_item *item = query_item(&query, i);

		for (enum query_part part = 0; part < QUERY_PARTS; part++)
			for (uint32_t name = 0; name < item->count[part]; name++)
				warm_add_name(&store->warm, lists[part],
					      query_item_names(&query, item, part)[name]);
	}
	query_close(&query);
}

static void add_section(struct store *store, const struct command_section *section)
{
	struct span content = section->content;
	struct expectation expectation;
	struct life_section life;
	struct error ignored;

	if (section->tag == COMMAND_RECORD && seal_open(content).size > RECORD_STREAM_OFFSET)
		add_id(store, record_id(seal_open(content).data));
	else if (section->tag == COMMAND_ALIAS && content.size == UUID_BYTES)
		add_id(store, content.data);
	else if (section->tag == COMMAND_EXPECTATION &&
		 command_parse_expectation(content, &expectation, &ignored) == 0)
		add_stream(store, expectation.stream);
	else if (section->tag == COMMAND_LIFE && command_parse_life(content, &life, &ignored) == 0)
		add_stream(store, life.stream);
	else if (section->tag == COMMAND_CONDITION)
		add_condition(store, content);
}

static void collect_commands(struct warm *warm, const void *arg)
{
	const struct upcoming *upcoming = arg;

	for (uint32_t i = 0; i < upcoming->count; i++) {
		const struct store_command *given = &upcoming->commands[i];
		struct command_section section;
		struct command command;
		struct error ignored;
		struct span sections;

		if (given->index <= upcoming->store->applied_index ||
		    command_parse(span_of(given->body, given->size), &command, &ignored) != 0)
			continue;
		while (command_next_item(&command.items, &sections))
			while (command_next_section(&sections, &section))
				if (warm_picks(warm))
					add_section(upcoming->store, &section);
	}
}

void store_unpack_command(struct store_command *command)
{
	uint8_t *packed = command->body;
	struct span body = span_of(packed, command->size);
	struct error ignored;

	if (command_is_packed(body) &&
	    pack_open(body, &command->body, &command->size, &ignored) == 0)
		memory_free(packed);
}

void store_warm_commands(struct store *store, const struct store_command *commands, uint32_t count)
{
	const struct upcoming upcoming = {.store = store, .commands = commands, .count = count};

	if (!warm_may_help(store->contents.kv))
		return;
	pthread_mutex_lock(&store->apply_lock);
	warm_run(&store->warm, store->contents.kv, WARM_SCATTERED, collect_commands, &upcoming);
	pthread_mutex_unlock(&store->apply_lock);
}

static void collect_records(struct warm *warm, const void *arg)
{
	const struct upcoming *upcoming = arg;

	for (struct span left = upcoming->records; left.size >= HOLE_BYTES;) {
		size_t size = HOLE_BYTES;
		struct record record;

		if (!hole_is_next(left)) {
			if (record_parse(seal_open(left), &record) != 0)
				return;
			if (warm_picks(warm)) {
				add_stream(upcoming->store, record.stream);
				add_id(upcoming->store, record.id);
			}
			size = seal_size(left) + record.bytes.size;
		}
		left = span_of(left.data + size, left.size - size);
	}
}

void store_warm_records(struct store *store, struct span records)
{
	const struct upcoming upcoming = {.store = store, .records = records};

	warm_run(&store->warm, store->contents.kv, WARM_SCATTERED, collect_records, &upcoming);
}
