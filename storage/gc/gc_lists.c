/*
 * The lists of categories, types and tags of what a collection took away: what they hold in vain goes off their front. Where events
 * that stay hold the front, the list is *thinned* now and then: they move up to the rest of it, whose ordinals do not change.
 *
 *   a . . b . . . c . d e f g   ─►   a b c d e f g
 */
#include "storage/gc/gc_inside.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/hash.h"
#include "base/text.h"
#include "storage/tables/chunks.h"

#include <errno.h>

#define CHUNKS_EACH 16 /* that a step may take off each list */
/*
 * Beyond these all lists of a kind together lose so many times as many positions as the step has made dead in them. So a list
 * catches up whose front was held by an event for a while.
 */
#define CATCH_UP_PART 2
/*
 * A short thinning looks at no more than THIN_LOOKS_MAX positions. A long one has no limit, so that it gets past any number of
 * permanent events, and is rarer in proportion. On average, each kind looks at THIN_LOOKS_EACH positions for each one that has died.
 */
#define THIN_LOOKS_MAX     (3 * GC_CANDIDATES_MAX)
#define THIN_LOOKS_EACH    3
#define THIN_LOOKS_AT_ONCE 64 /* between two rests */
/* A step reads no more blocks for thinning. After that, a position that is not known to be dead stays. */
#define THIN_BLOCKS_MAX 1024
#define THIN_DEAD_PART  8 /* with less of them dead, or less than a chunk, nothing is written */

static void touch(struct gc *gc, enum tables_list kind, struct span name)
{
	struct map *names = &gc->touched[kind];

	/* Often there is just one type, or one category. */
	if (names->count > 0 && span_equal(map_key(names, &names->entries[0]), name))
		names->entries[0].value++;
	else
		++*map_put(names, name, 0);
	gc->touches[kind]++;
}

void gc_touch(struct gc *gc, struct span bytes, bool tags_only)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	if (record.stream.data[0] == '$')
		return;
	for (uint32_t i = 0; i < record.tag_count; i++)
		touch(gc, TABLES_TAGS, record.tags[i]);
	if (tags_only)
		return;
	touch(gc, TABLES_TYPES, record.type);
	struct span category = text_category(record.stream);

	if (category.size > 0)
		touch(gc, TABLES_CATEGORIES, category);
}

/* A list of one kind, and the blocks as they were before this step. */
struct cleaning {
	struct gc *gc;
	enum tables_list kind;
	struct block_reader blocks;
	int64_t beyond;       /* positions that may still go, see CATCH_UP_PART */
	uint64_t blocks_read; /* by all thinnings */
	size_t candidate; /* behind the one that was found last: often the next one of the list */
	uint32_t count;   /* of the chunk that was unpacked last */
	uint64_t positions[POSTING_COUNT_MAX];
};

/* Whether this step has taken the record away, or its tags. */
static bool was_dropped(struct cleaning *cleaning, uint64_t position)
{
	const struct gc *gc = cleaning->gc;
	const struct gc_candidate *all = gc_candidates(gc);
	size_t low = 0, high = gc->erasure == NULL ? gc->next : 0, end = high;

	if (end == 0 || position < all[0].position)
		return false;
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
	       (cleaning->kind == TABLES_TAGS || all[low].fate != GC_EMPTIED);
}

static bool has_tags(struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return record.tag_count > 0;
}

/* Finds out whether the position has permanently lost its meaning in the list. Without `may_read`, it can miss that. */
static int is_dead(struct cleaning *cleaning, uint64_t position, bool may_read, bool *dead)
{
	const struct gc_pass *pass = cleaning->gc->pass;
	struct span record;
	uint64_t hash;
	bool is_tag = cleaning->kind == TABLES_TAGS;

	/* Only durable erasures count: after a crash, later commands are decided again and must find the tags. */
	*dead = (is_tag &&
		 erasures_untagged_by(pass->erasures, position, cleaning->gc->state->position)) ||
		was_dropped(cleaning, position) || is_hidden(pass->gone, position);
	if (*dead || !may_read ||
	    !(is_hidden(pass->hidden, position) ||
	      (is_tag && is_hidden(&pass->erasures->untagged, position))))
		return 0;
	int rc = block_reader_get(&cleaning->blocks, position, &record, &hash, cleaning->gc->error);

	*dead = rc == -ENODATA || (rc == 0 && is_tag && !has_tags(record));
	return rc == -ENODATA || rc == -ENOENT ? 0 : rc;
}

static int damaged_list(const struct cleaning *cleaning)
{
	return tables_damage(cleaning->gc->read->kv, cleaning->gc->error,
			     "a position list in table %s",
			     kv_table_name(tables_of_names(cleaning->kind)));
}

static int unpack(struct cleaning *cleaning, struct span chunk)
{
	return posting_unpack(chunk, cleaning->positions, &cleaning->count) == 0
		       ? 0
		       : damaged_list(cleaning);
}

static int load_chunk(struct cleaning *cleaning, const struct tables_row *row, uint64_t ordinal)
{
	return chunks_read(cleaning->gc->write, cleaning->kind, row->number, ordinal,
			   cleaning->positions, &cleaning->count, cleaning->gc->error);
}

/* The first chunk of the list, which was loaded. */
static int delete_first(struct cleaning *cleaning, struct tables_row *row)
{
	struct tables_key key;

	tables_chunk_key(row->number, row->facts.first_version, &key);
	row->facts.first_version += cleaning->count;
	return kv_delete(cleaning->gc->write, tables_of_chunks(cleaning->kind),
			 tables_key_span(&key), cleaning->gc->error);
}

static int are_dead(struct cleaning *cleaning, bool *dead)
{
	int rc = 0;

	*dead = true;
	for (uint32_t i = 0; rc == 0 && *dead && i < cleaning->count; i++)
		rc = is_dead(cleaning, cleaning->positions[i], true, dead);
	return rc;
}

/* Drop dead closed chunks from the front of the list. `unlimited`: ignore the budget of this step. */
static int drop_chunks(struct cleaning *cleaning, struct tables_row *row, uint64_t open_ordinal,
		       bool unlimited)
{
	bool dead = true;
	int rc = 0;

	for (int i = 0; rc == 0 && dead && (unlimited || i < CHUNKS_EACH || cleaning->beyond > 0);
	     i++) {
		if (row->facts.first_version == open_ordinal)
			break;
		rc = load_chunk(cleaning, row, row->facts.first_version);
		if (rc == 0)
			rc = are_dead(cleaning, &dead);
		if (rc == 0 && dead) {
			rc = delete_first(cleaning, row);
			cleaning->beyond -= i < CHUNKS_EACH ? 0 : cleaning->count;
		}
		gc_rest(cleaning->gc);
	}
	return rc;
}

/* ---- thinning ---- */

/* The positions that a thinning keeps. They are packed as they come, because they may be millions. */
struct living {
	uint64_t count;
	struct buffer chunks; /* for each: le64 size, le64 count, the closed chunk */
	uint32_t pending_count;
	uint64_t pending[POSTING_COUNT_MAX];
};

/*
 * Returns how many positions of the list a thinning may look at in this step, in which `died` of them have died. Chance decides, so
 * that nothing has to be remembered of a list, and lists that grow alike do not all have their turn in one step.
 */
static uint64_t draw_looks(const struct cleaning *cleaning, const struct tables_row *row,
			   uint64_t died)
{
	const struct gc *gc = cleaning->gc;
	const uint64_t seed[] = {cleaning->kind, row->number, gc->pass->removed,
				 gc->state->position};
	uint64_t listed = row->facts.version - row->facts.first_version + 1;
	uint64_t lot = hash64(seed, sizeof seed), wins = died * THIN_LOOKS_EACH;

	if (listed <= POSTING_COUNT_MAX)
		return 0;
	if (lot % listed < wins)
		return listed;
	return listed > THIN_LOOKS_MAX && lot % THIN_LOOKS_MAX < wins ? THIN_LOOKS_MAX : 0;
}

static void close_chunk(struct gc *gc, struct living *living)
{
	buffer_clear(&gc->value);
	uint32_t packed = (uint32_t)posting_pack(living->pending, living->pending_count,
						 POSTING_CLOSED_BYTES, &gc->value);

	buffer_append_le64(&living->chunks, gc->value.size);
	buffer_append_le64(&living->chunks, packed);
	buffer_append_span(&living->chunks, buffer_span(&gc->value));
	living->pending_count -= packed;
	memmove(living->pending, living->pending + packed,
		living->pending_count * sizeof living->pending[0]);
}

static int keep_living(struct cleaning *cleaning, struct living *living)
{
	for (uint32_t i = 0; i < cleaning->count; i++) {
		uint64_t block = cleaning->blocks.block.first_position;
		bool dead;

		if (i % THIN_LOOKS_AT_ONCE == 0)
			gc_rest(cleaning->gc);
		int rc = is_dead(cleaning, cleaning->positions[i],
				 cleaning->blocks_read < THIN_BLOCKS_MAX, &dead);

		if (rc != 0)
			return rc;
		cleaning->blocks_read += cleaning->blocks.block.first_position != block;
		if (dead)
			continue;
		living->count++;
		living->pending[living->pending_count++] = cleaning->positions[i];
		if (living->pending_count == POSTING_COUNT_MAX)
			close_chunk(cleaning->gc, living);
	}
	return 0;
}

/*
 * Reads the closed chunks that begin before ordinal `limit`, as far as this step has come. Sets *end to the ordinal after them. The
 * last position of a list stays, because the list's row has its time.
 */
static int find_living(struct cleaning *cleaning, const struct tables_row *row, uint64_t limit,
		       struct living *living, uint64_t *end)
{
	struct gc *gc = cleaning->gc;
	uint64_t last = gc_candidates(gc)[gc->next - 1].position;
	int rc = 0;

	*end = row->facts.first_version;
	while (rc == 0 && *end < limit) {
		rc = load_chunk(cleaning, row, *end);
		if (rc != 0 || cleaning->positions[0] > last ||
		    *end + cleaning->count > row->facts.version)
			break;
		rc = keep_living(cleaning, living);
		*end += cleaning->count;
	}
	while (living->pending_count > 0)
		close_chunk(gc, living);
	return rc;
}

/* Replaces the chunks before ordinal `end`. */
static int put_living(struct cleaning *cleaning, struct tables_row *row,
		      const struct living *living, uint64_t end)
{
	struct gc *gc = cleaning->gc;
	uint64_t ordinal = end - living->count;
	int rc = 0;

	while (rc == 0 && row->facts.first_version < end) {
		gc_rest(gc);
		rc = load_chunk(cleaning, row, row->facts.first_version);
		if (rc == 0)
			rc = delete_first(cleaning, row);
	}
	row->facts.first_version = ordinal;
	for (size_t at = 0; rc == 0 && at < living->chunks.size;) {
		const uint8_t *head = living->chunks.data + at;
		struct tables_key key;

		gc_rest(gc);
		tables_chunk_key(row->number, ordinal, &key);
		buffer_clear(&gc->value);
		buffer_append(&gc->value, head + 16, bytes_le64(head));
		tables_chunk_seal(tables_key_span(&key), &gc->value);
		rc = kv_put(gc->write, tables_of_chunks(cleaning->kind), tables_key_span(&key),
			    buffer_span(&gc->value), false, gc->error);
		at += 16 + bytes_le64(head);
		ordinal += bytes_le64(head + 8);
	}
	return rc;
}

static int thin(struct cleaning *cleaning, struct tables_row *row, uint64_t open_ordinal,
		uint64_t looks_max)
{
	uint64_t limit = row->facts.first_version + looks_max, end;
	struct living living = {0};
	int rc = find_living(cleaning, row, limit < open_ordinal ? limit : open_ordinal, &living,
			     &end);
	uint64_t looks = end - row->facts.first_version, dead = looks - living.count;

	if (rc == 0 && dead >= POSTING_COUNT_MAX && dead >= looks / THIN_DEAD_PART)
		rc = put_living(cleaning, row, &living, end);
	buffer_close(&living.chunks);
	return rc;
}

/* ---- all lists ---- */

/* A list that is dead to its end goes with its name, but for a name that shares its key (tables.h). */
static int clean(struct cleaning *cleaning, struct span name, uint64_t died)
{
	struct gc *gc = cleaning->gc;
	uint8_t open[POSTING_OPEN_BYTES]; /* the transaction may move the row */
	struct tables_row row = {0};
	struct tables_key key;
	bool open_dead = false;
	int rc = tables_get_row(gc->write, cleaning->kind, name, &key, &row, gc->error);

	if (rc != 0 || name.size > TABLES_NAME_BYTES_MAX)
		return rc == -ENOENT ? 0 : rc;
	uint64_t first = row.facts.first_version;

	memcpy(open, row.chunk.data, row.chunk.size);
	row.chunk.data = open;
	rc = unpack(cleaning, row.chunk);
	if (rc != 0)
		return rc;
	uint64_t open_ordinal = row.facts.version - cleaning->count + 1;

	rc = are_dead(cleaning, &open_dead);
	/* A tag may be personal data, and no later step visits a list whose last position has died. */
	if (rc == 0)
		rc = drop_chunks(cleaning, &row, open_ordinal,
				 open_dead && cleaning->kind == TABLES_TAGS);
	uint64_t looks = draw_looks(cleaning, &row, died);

	if (rc == 0 && looks > 0)
		rc = thin(cleaning, &row, open_ordinal, looks);
	if (rc != 0)
		return rc;
	if (open_dead && row.facts.first_version == open_ordinal)
		return kv_delete(gc->write, tables_of_names(cleaning->kind), tables_key_span(&key),
				 gc->error);
	return row.facts.first_version == first ? 0 : gc_put_row(gc, cleaning->kind, &key, &row);
}

int gc_clean_lists(struct gc *gc)
{
	struct cleaning cleaning = {.gc = gc};

	if (gc->touched[TABLES_TYPES].count + gc->touched[TABLES_TAGS].count == 0)
		return 0;
	int rc = block_reader_open(&cleaning.blocks, gc->read, gc->error);

	if (rc != 0)
		return rc;
	for (int kind = 0; kind < TABLES_LISTS; kind++) {
		const struct map *touched = &gc->touched[kind];

		cleaning.kind = (enum tables_list)kind;
		cleaning.beyond = gc->touches[kind] * CATCH_UP_PART;
		for (uint32_t i = 0; rc == 0 && i < touched->count; i++) {
			gc_rest(gc);
			rc = clean(&cleaning, map_key(touched, &touched->entries[i]),
				   touched->entries[i].value);
		}
	}
	block_reader_close(&cleaning.blocks);
	return rc;
}
