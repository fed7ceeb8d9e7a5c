/*
 * The lists of categories, types and tags of what a collection took away: what they hold in vain goes off their front. Where events
 * that stay hold the front, the list is *thinned* now and then: they move up to the rest of it, whose ordinals do not change.
 *
 *   a . . b . . . c . d e f g   ─►   a b c d e f g
 *
 * That takes one transaction, so a long list is replaced instead, over many steps and one list at a time:
 *
 *   its living positions are copied under a new number ─► its row takes that number ─► the old chunks are deleted
 *
 * The sweep before a scrub rewrites a short list of a tag completely, and replaces a long one.
 *
 * The state names the number that no row has (tables_state.loose). A restart abandons the copy, and deletes those chunks.
 */
#include "storage/gc/gc_inside.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"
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
 * A thinning, or one step of a replacement, looks at no more than THIN_LOOKS_MAX positions. Both are rarer the more they look at in
 * all: on average, each looks at THIN_LOOKS_EACH positions for each one that has died.
 */
#define THIN_LOOKS_MAX     GC_LIST_LOOKS_MAX
#define THIN_LOOKS_EACH    3
#define THIN_LOOKS_AT_ONCE 64 /* between two rests */
/* A step reads no more blocks for thinning. After that, a position that is not known to be dead stays. */
#define THIN_BLOCKS_MAX  1024
#define LOOSE_CHUNKS_MAX 2048 /* that one step deletes */
#define THIN_DEAD_PART   8    /* with less of them dead, or less than a chunk, nothing is written */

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
	struct span
		name; /* the key of the list that get_list has read last; a tag is its own key */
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

bool gc_has_tags(struct span bytes)
{
	struct record record;
	int rc = record_parse(bytes, &record);

	ASSERT(rc == 0);
	return record.tag_count > 0;
}

/* Finds out whether the position has permanently lost its meaning in the list. Without `may_read`, it can miss a hidden one. */
static int is_dead(struct cleaning *cleaning, uint64_t position, bool may_read, bool *dead)
{
	const struct gc_pass *pass = cleaning->gc->pass;
	struct span record;
	uint64_t hash;
	bool is_tag = cleaning->kind == TABLES_TAGS;

	/* Only durable erasures count: after a crash, later commands are decided again and must find the tags. */
	*dead = (is_tag &&
		 erasures_untagged_by(pass->erasures, position, cleaning->gc->state->position)) ||
		was_dropped(cleaning, position) || is_hidden(pass->gone, position) ||
		(is_tag && is_hidden(pass->tagless, position));
	const bool is_retagged = is_tag && is_hidden(&pass->erasures->retagged, position) &&
				 erasures_may_mask_tag(pass->erasures, cleaning->name);

	if (*dead || !((may_read && is_hidden(pass->hidden, position)) || is_retagged ||
		       (is_tag && is_hidden(&pass->erasures->untagged, position))))
		return 0;
	int rc = block_reader_get(&cleaning->blocks, position, &record, &hash, cleaning->gc->error);

	*dead = rc == -ENODATA || (rc == 0 && is_tag && !gc_has_tags(record)) ||
		(rc == 0 && is_retagged &&
		 !erasures_leave_tag(pass->erasures, record, cleaning->name,
				     cleaning->gc->state->position));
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

/* The positions that a thinning keeps, packed as they come. */
struct living {
	uint64_t count;
	uint64_t last;        /* position */
	struct buffer chunks; /* for each: le64 size, le64 count, the closed chunk */
	uint32_t pending_count;
	uint64_t pending[POSTING_COUNT_MAX];
};

/*
 * Returns whether work that looks at `looks` positions is due in this step, in which `died` of the list have died. Chance decides, so
 * that nothing has to be remembered of a list, and lists that grow alike do not all have their turn in one step. The draw depends
 * only on the store's state, so the same steps give the same result in every process.
 */
static bool is_drawn(const struct cleaning *cleaning, const struct tables_row *row, uint64_t looks,
		     uint64_t died)
{
	const struct gc *gc = cleaning->gc;
	const uint64_t seed[] = {cleaning->kind, row->number, gc->pass->removed,
				 gc->state->position};

	return checksum64(seed, sizeof seed) % looks < died * THIN_LOOKS_EACH;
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
		living->last = cleaning->positions[i];
		living->pending[living->pending_count++] = cleaning->positions[i];
		if (living->pending_count == POSTING_COUNT_MAX)
			close_chunk(cleaning->gc, living);
	}
	return 0;
}

/*
 * Reads up to THIN_LOOKS_MAX positions of closed chunks from ordinal *end on, as far as position `last`, and advances *end. It stops
 * before the list's last position, which must stay because the list's row has its time.
 */
static int find_living(struct cleaning *cleaning, const struct tables_row *row,
		       uint64_t open_ordinal, uint64_t last, struct living *living, uint64_t *end)
{
	uint64_t limit = *end + THIN_LOOKS_MAX;
	int rc = 0;

	while (rc == 0 && *end < limit && *end < open_ordinal) {
		rc = load_chunk(cleaning, row, *end);
		if (rc != 0 || cleaning->positions[0] > last ||
		    *end + cleaning->count > row->facts.version)
			break;
		rc = keep_living(cleaning, living);
		*end += cleaning->count;
	}
	while (living->pending_count > 0)
		close_chunk(cleaning->gc, living);
	return rc;
}

static int put_living(struct cleaning *cleaning, const struct living *living, uint64_t number,
		      uint64_t ordinal)
{
	struct gc *gc = cleaning->gc;
	int rc = 0;

	for (size_t at = 0; rc == 0 && at < living->chunks.size;) {
		const uint8_t *head = living->chunks.data + at;
		struct tables_key key;

		gc_rest(gc);
		tables_chunk_key(number, ordinal, &key);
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

/* Deletes the chunks before ordinal `end`. */
static int delete_front(struct cleaning *cleaning, struct tables_row *row, uint64_t end)
{
	int rc = 0;

	while (rc == 0 && row->facts.first_version < end) {
		gc_rest(cleaning->gc);
		rc = load_chunk(cleaning, row, row->facts.first_version);
		if (rc == 0)
			rc = delete_first(cleaning, row);
	}
	return rc;
}

/* Replaces the chunks before ordinal `end`. */
static int replace_front(struct cleaning *cleaning, struct tables_row *row,
			 const struct living *living, uint64_t end)
{
	int rc = delete_front(cleaning, row, end);

	row->facts.first_version = end - living->count;
	return rc == 0 ? put_living(cleaning, living, row->number, end - living->count) : rc;
}

/* Thins the front of the list, as far as this step has come. */
static int thin(struct cleaning *cleaning, struct tables_row *row, uint64_t open_ordinal)
{
	const struct gc *gc = cleaning->gc;
	uint64_t end = row->facts.first_version;
	struct living living = {0};
	int rc = find_living(cleaning, row, open_ordinal, gc_candidates(gc)[gc->next - 1].position,
			     &living, &end);
	uint64_t looks = end - row->facts.first_version, dead = looks - living.count;

	if (rc == 0 && dead >= POSTING_COUNT_MAX && dead >= looks / THIN_DEAD_PART)
		rc = replace_front(cleaning, row, &living, end);
	buffer_close(&living.chunks);
	return rc;
}

/* Earlier feature levels know no loose list. */
static bool is_replaced_in_steps(const struct gc *gc, uint64_t listed)
{
	return listed > THIN_LOOKS_MAX && gc->state->level >= LEVEL_REVISED;
}

static void begin_copy(struct cleaning *cleaning, const struct tables_key *name,
		       const struct tables_row *row)
{
	struct tables_state *state = cleaning->gc->state;

	cleaning->gc->pass->copy = (struct gc_copy){.source = row->number, .name = *name};
	state->loose = ++state->lists[cleaning->kind] * TABLES_LISTS + cleaning->kind;
}

/* Thins the list or begins to replace it, if that is due. A list that is being copied must keep its ordinals. */
static int thin_if_drawn(struct cleaning *cleaning, const struct tables_key *name,
			 struct tables_row *row, uint64_t open_ordinal, uint64_t died)
{
	struct tables_state *state = cleaning->gc->state;
	struct gc_copy *copy = &cleaning->gc->pass->copy;
	uint64_t listed = row->facts.version - row->facts.first_version + 1;

	if (listed <= POSTING_COUNT_MAX ||
	    (copy->source == row->number && state->loose % TABLES_LISTS == cleaning->kind))
		return 0;
	if (is_replaced_in_steps(cleaning->gc, listed) && state->loose == 0 &&
	    is_drawn(cleaning, row, listed, died)) {
		begin_copy(cleaning, name, row);
		return 0;
	}
	return is_drawn(cleaning, row, listed < THIN_LOOKS_MAX ? listed : THIN_LOOKS_MAX, died)
		       ? thin(cleaning, row, open_ordinal)
		       : 0;
}

/* Reads the list's row, and moves its open chunk to `open`, because the transaction may move the row. */
static int get_list(struct cleaning *cleaning, struct span name, struct tables_key *key,
		    struct tables_row *row, uint8_t open[POSTING_OPEN_BYTES])
{
	struct gc *gc = cleaning->gc;
	int rc = tables_get_row(gc->write, cleaning->kind, name, key, row, gc->error);

	if (rc != 0)
		return rc;
	cleaning->name = tables_key_span(key);
	memcpy(open, row->chunk.data, row->chunk.size);
	row->chunk.data = open;
	return unpack(cleaning, row->chunk);
}

/* ---- rewriting a list to its end ---- */

/* Reads the living positions from `ordinal` on, including those of the open chunk. */
static int find_rest(struct cleaning *cleaning, const struct tables_row *row, uint64_t ordinal,
		     uint64_t open_ordinal, struct living *living)
{
	int rc = 0;

	for (; rc == 0 && ordinal < open_ordinal; ordinal += cleaning->count) {
		rc = load_chunk(cleaning, row, ordinal);
		if (rc == 0)
			rc = keep_living(cleaning, living);
	}
	if (rc == 0)
		rc = unpack(cleaning, row->chunk);
	return rc == 0 ? keep_living(cleaning, living) : rc;
}

/*
 * Ends a list whose first `before` positions are already stored, and writes its row. A removed event keeps its timestamp, so the
 * row's times and ordinals must not point to it any more than its positions do.
 */
static int put_rest(struct cleaning *cleaning, const struct tables_key *key, struct tables_row row,
		    uint64_t before, struct living *living)
{
	struct gc *gc = cleaning->gc;
	struct buffer open = {0};
	struct span record;
	uint64_t hash;

	if (before + living->count == 0)
		return kv_delete(gc->write, tables_of_names(cleaning->kind), tables_key_span(key),
				 gc->error);
	int rc = block_reader_get(&cleaning->blocks, living->last, &record, &hash, gc->error);

	if (rc != 0 && rc != -ENODATA)
		return rc == -ENOENT ? gc_damaged_at(gc, living->last) : rc;
	row.facts.created = row.facts.updated = rc == 0 ? record_created(record.data) : 0;
	row.facts.first_version = 1;
	row.facts.version = before + living->count;
	while (posting_pack(living->pending, living->pending_count, POSTING_OPEN_BYTES, &open) <
	       living->pending_count) {
		close_chunk(gc, living);
		buffer_clear(&open);
	}
	row.chunk = buffer_span(&open);
	rc = put_living(cleaning, living, row.number, before + 1);
	if (rc == 0)
		rc = gc_put_row(gc, cleaning->kind, key, &row);
	buffer_close(&open);
	return rc;
}

static int purge_list(struct cleaning *cleaning, struct span name, struct gc_purge *purge)
{
	uint8_t open[POSTING_OPEN_BYTES];
	struct tables_row row = {0};
	struct living living = {0};
	struct tables_key key;
	int rc = get_list(cleaning, name, &key, &row, open);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	uint64_t open_ordinal = row.facts.version - cleaning->count + 1;
	uint64_t listed = row.facts.version - row.facts.first_version + 1;

	if (is_replaced_in_steps(cleaning->gc, listed)) {
		begin_copy(cleaning, &key, &row);
		return 0;
	}
	purge->looks += listed;
	rc = find_rest(cleaning, &row, row.facts.first_version, open_ordinal, &living);
	if (living.count < row.facts.version) { /* it has dead positions, or has lost some */
		purge->lists++;
		if (rc == 0)
			rc = delete_front(cleaning, &row, open_ordinal);
		if (rc == 0)
			rc = put_rest(cleaning, &key, row, 0, &living);
	}
	buffer_close(&living.chunks);
	return rc;
}

int gc_purge_tag(struct gc *gc, struct span name, struct gc_purge *purge)
{
	/* The sweep has already visited the hidden records. */
	struct cleaning cleaning = {.gc = gc, .kind = TABLES_TAGS, .blocks_read = THIN_BLOCKS_MAX};
	int rc = block_reader_open(&cleaning.blocks, gc->read, gc->error);

	if (rc != 0)
		return rc;
	rc = purge_list(&cleaning, name, purge);
	block_reader_close(&cleaning.blocks);
	return rc;
}

/* ---- replacing a long list ---- */

/* Completes the copy, and gives the row its number. */
static int switch_to_copy(struct cleaning *cleaning, struct tables_row *row, uint64_t open_ordinal)
{
	struct gc *gc = cleaning->gc;
	struct gc_copy *copy = &gc->pass->copy;
	struct living living = {.last = copy->last};
	uint64_t number = gc->state->loose / TABLES_LISTS;
	int rc = find_rest(cleaning, row, copy->next, open_ordinal, &living);

	gc->state->loose = row->number * TABLES_LISTS + cleaning->kind;
	row->number = number;
	copy->source = 0;
	if (rc == 0)
		rc = put_rest(cleaning, &copy->name, *row, copy->count, &living);
	buffer_close(&living.chunks);
	return rc;
}

static int copy_some(struct cleaning *cleaning)
{
	struct gc *gc = cleaning->gc;
	struct gc_copy *copy = &gc->pass->copy;
	uint8_t open[POSTING_OPEN_BYTES];
	struct tables_row row = {0};
	struct living living = {.last = copy->last};
	struct tables_key key;
	int rc = get_list(cleaning, tables_key_span(&copy->name), &key, &row, open);

	if (rc != 0 || row.number != copy->source) { /* the list has died meanwhile */
		copy->source = 0;
		return rc == -ENOENT ? 0 : rc;
	}
	uint64_t open_ordinal = row.facts.version - cleaning->count + 1;

	if (copy->next < row.facts.first_version)
		copy->next = row.facts.first_version;
	uint64_t limit = copy->next + THIN_LOOKS_MAX;

	rc = find_living(cleaning, &row, open_ordinal, UINT64_MAX, &living, &copy->next);
	if (rc == 0)
		rc = put_living(cleaning, &living, gc->state->loose / TABLES_LISTS,
				copy->count + 1);
	copy->count += living.count;
	copy->last = living.last;
	buffer_close(&living.chunks);
	return rc == 0 && copy->next < limit ? switch_to_copy(cleaning, &row, open_ordinal) : rc;
}

static int delete_loose(struct gc *gc, enum kv_table table)
{
	struct tables_key first;
	struct kv_scan scan;

	tables_chunk_key(gc->state->loose / TABLES_LISTS, 0, &first);
	int rc = kv_scan_open(&scan, gc->read, table, tables_key_span(&first), gc->error);

	for (uint32_t i = 0; rc == 0 && i < LOOSE_CHUNKS_MAX; i++) {
		gc_rest(gc);
		rc = span_begins_with(scan.pair.key, span_of(first.bytes, 8))
			     ? kv_delete(gc->write, table, scan.pair.key, gc->error)
			     : -ENOENT;
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	if (rc == -ENOENT)
		rc = tables_clear_loose(gc->write, gc->state, gc->error);
	return kv_scan_close(&scan, rc);
}

int gc_replace_list(struct gc *gc)
{
	struct cleaning cleaning = {.gc = gc,
				    .kind = (enum tables_list)(gc->state->loose % TABLES_LISTS)};

	if (gc->pass->copy.source == 0)
		return delete_loose(gc, tables_of_chunks(cleaning.kind));
	int rc = block_reader_open(&cleaning.blocks, gc->read, gc->error);

	if (rc != 0)
		return rc;
	rc = copy_some(&cleaning);
	block_reader_close(&cleaning.blocks);
	return rc;
}

/* ---- all lists ---- */

/* A list that is dead to its end goes with its name, but for a name that shares its key (tables.h). */
static int clean(struct cleaning *cleaning, struct span name, uint64_t died)
{
	struct gc *gc = cleaning->gc;
	uint8_t open[POSTING_OPEN_BYTES];
	struct tables_row row = {0};
	struct tables_key key;
	bool open_dead = false;
	int rc = get_list(cleaning, name, &key, &row, open);

	if (rc != 0 || name.size > TABLES_NAME_BYTES_MAX)
		return rc == -ENOENT ? 0 : rc;
	uint64_t first = row.facts.first_version;
	uint64_t open_ordinal = row.facts.version - cleaning->count + 1;

	rc = are_dead(cleaning, &open_dead);
	/* A tag may be personal data, and no later step visits a list whose last position has died. */
	if (rc == 0)
		rc = drop_chunks(cleaning, &row, open_ordinal,
				 open_dead && cleaning->kind == TABLES_TAGS);
	if (rc == 0)
		rc = thin_if_drawn(cleaning, &key, &row, open_ordinal, died);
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
