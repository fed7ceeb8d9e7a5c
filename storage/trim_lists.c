/* The lists of categories, types and tags of what a trim took away: what they hold in vain goes off their front. */
#include "storage/trim_inside.h"

#include "base/assert.h"
#include "base/text.h"

#include <errno.h>

#define CHUNKS_EACH 16 /* that a step may take off each list */
/*
 * Beyond these all lists of a kind together lose so many times as many positions as the step has made dead in them. So a list
 * catches up whose front was held by an event for a while.
 */
#define CATCH_UP_PART 2

static void touch(struct trim *trim, enum tables_list kind, struct span name)
{
	struct map *names = &trim->touched[kind];

	/* Often there is just one type, or one category. */
	if (names->count == 0 || !span_equal(map_key(names, &names->entries[0]), name))
		map_put(names, name, 0);
	trim->touches[kind]++;
}

void trim_touch(struct trim *trim, struct span bytes, bool tags_only)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	if (record.stream.data[0] == '$')
		return;
	for (uint32_t i = 0; i < record.tag_count; i++)
		touch(trim, TABLES_TAGS, record.tags[i]);
	if (tags_only)
		return;
	touch(trim, TABLES_TYPES, record.type);
	struct span category = text_category(record.stream);

	if (category.size > 0)
		touch(trim, TABLES_CATEGORIES, category);
}

/* A list of one kind, and the blocks as they were before this step. */
struct cleaning {
	struct trim *trim;
	enum tables_list kind;
	struct block_reader blocks;
	int64_t beyond;   /* positions that may still go, see CATCH_UP_PART */
	size_t candidate; /* behind the one that was found last: often the next one of the list */
	uint64_t positions[POSTING_COUNT_MAX];
};

/* Whether this step has taken the record away, or its tags. */
static bool was_dropped(struct cleaning *cleaning, uint64_t position)
{
	const struct trim *trim = cleaning->trim;
	const struct trim_candidate *all = trim_candidates(trim);
	size_t low = 0, high = trim->erasure == NULL ? trim->next : 0, end = high;

	if (cleaning->candidate < end && all[cleaning->candidate].position == position)
		low = high = cleaning->candidate;
	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (all[middle].position < position)
			low = middle + 1;
		else
			high = middle;
	}
	cleaning->candidate = low + 1;
	return low < end && all[low].position == position &&
	       (cleaning->kind == TABLES_TAGS || all[low].fate != TRIM_EMPTIED);
}

static bool has_tags(struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return record.tag_count > 0;
}

/* Whether the position means nothing in the list any more, on any node and for good. */
static int is_dead(struct cleaning *cleaning, uint64_t position, bool *dead)
{
	const struct trim_pass *pass = cleaning->trim->pass;
	struct span record;
	uint64_t hash;

	/* After a crash the commands behind the durable state are decided once more, by the tags as they were. */
	*dead = cleaning->kind == TABLES_TAGS && is_hidden(&pass->erasures->untagged, position) &&
		!erasures_come_later(pass->erasures, position, cleaning->trim->state->position);
	*dead = *dead || was_dropped(cleaning, position);
	if (*dead || !is_hidden(pass->hidden, position))
		return 0;
	int rc = block_reader_get(&cleaning->blocks, position, &record, &hash,
				  cleaning->trim->error);

	*dead = rc == -ENODATA || (rc == 0 && cleaning->kind == TABLES_TAGS && !has_tags(record));
	return rc == -ENODATA || rc == -ENOENT ? 0 : rc;
}

static int are_dead(struct cleaning *cleaning, struct span chunk, uint32_t *count, bool *dead)
{
	struct trim *trim = cleaning->trim;
	int rc = 0;

	if (posting_unpack(chunk, cleaning->positions, count) != 0)
		return tables_damage(trim->read->kv, trim->error, "a list of table %s",
				     kv_table_name(tables_of_names(cleaning->kind)));
	*dead = true;
	for (uint32_t i = 0; rc == 0 && *dead && i < *count; i++)
		rc = is_dead(cleaning, cleaning->positions[i], dead);
	return rc;
}

/* Drop closed chunks off the front while they are dead. *end: none is left. */
static int drop_chunks(struct cleaning *cleaning, struct tables_row *row, uint64_t open_ordinal,
		       bool *end)
{
	struct trim *trim = cleaning->trim;
	enum kv_table table = tables_of_chunks(cleaning->kind);
	bool dead = true;
	int rc = 0;

	for (int i = 0; rc == 0 && dead && (i < CHUNKS_EACH || cleaning->beyond > 0); i++) {
		struct span value, chunk;
		struct tables_key key;
		uint32_t count;

		if (row->facts.first_version == open_ordinal)
			break;
		tables_chunk_key(row->number, row->facts.first_version, &key);
		rc = kv_get(trim->write, table, tables_key_span(&key), &value, trim->error);
		if (rc == -ENOENT ||
		    (rc == 0 && tables_chunk_open(tables_key_span(&key), value, &chunk) != 0))
			return tables_damage(trim->read->kv, trim->error, "a list of table %s",
					     kv_table_name(tables_of_names(cleaning->kind)));
		if (rc == 0)
			rc = are_dead(cleaning, chunk, &count, &dead);
		if (rc == 0 && dead)
			rc = kv_delete(trim->write, table, tables_key_span(&key), trim->error);
		if (rc == 0 && dead) {
			row->facts.first_version += count;
			cleaning->beyond -= i < CHUNKS_EACH ? 0 : count;
		}
		trim_rest(trim);
	}
	*end = dead && row->facts.first_version == open_ordinal;
	return rc;
}

/* A list that is dead to its end goes with its name, but for a name that shares its key (tables.h). */
static int clean(struct cleaning *cleaning, struct span name)
{
	struct trim *trim = cleaning->trim;
	uint8_t open[POSTING_OPEN_BYTES]; /* the transaction may move the row */
	struct tables_row row = {0};
	struct tables_key key;
	uint32_t open_count;
	bool open_dead = false, end = false;
	int rc = tables_get_row(trim->write, cleaning->kind, name, &key, &row, trim->error);

	if (rc != 0 || name.size > TABLES_NAME_BYTES_MAX)
		return rc == -ENOENT ? 0 : rc;
	uint64_t first = row.facts.first_version;

	memcpy(open, row.chunk.data, row.chunk.size);
	row.chunk.data = open;
	rc = are_dead(cleaning, row.chunk, &open_count, &open_dead);
	if (rc == 0)
		rc = drop_chunks(cleaning, &row, row.facts.version - open_count + 1, &end);
	if (rc != 0)
		return rc;
	if (end && open_dead)
		return kv_delete(trim->write, tables_of_names(cleaning->kind),
				 tables_key_span(&key), trim->error);
	return row.facts.first_version == first ? 0
						: trim_put_row(trim, cleaning->kind, &key, &row);
}

int trim_clean_lists(struct trim *trim)
{
	struct cleaning cleaning = {.trim = trim};

	if (trim->touched[TABLES_TYPES].count + trim->touched[TABLES_TAGS].count == 0)
		return 0;
	int rc = block_reader_open(&cleaning.blocks, trim->read, trim->error);

	if (rc != 0)
		return rc;
	for (int kind = 0; kind < TABLES_LISTS; kind++) {
		const struct map *touched = &trim->touched[kind];

		cleaning.kind = (enum tables_list)kind;
		cleaning.beyond = trim->touches[kind] * CATCH_UP_PART;
		for (uint32_t i = 0; rc == 0 && i < touched->count; i++) {
			trim_rest(trim);
			rc = clean(&cleaning, map_key(touched, &touched->entries[i]));
		}
	}
	block_reader_close(&cleaning.blocks);
	return rc;
}
