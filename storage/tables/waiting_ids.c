#include "storage/tables/waiting_ids.h"

#include "base/assert.h"
#include "base/memory.h"

#include <stdlib.h>
#include <sys/param.h>

static uint64_t position_of(const struct placed_id *id)
{
	return atomic_load_explicit(&id->position, memory_order_relaxed);
}

struct placed_id placed_id_of(const uint8_t id[UUID_BYTES], uint64_t position)
{
	return (struct placed_id){
		.high = bytes_be64(id), .low = bytes_be64(id + 8), .position = position};
}

static int compare(const void *a, const void *b)
{
	const struct placed_id *left = a, *right = b;

	if (left->high != right->high)
		return left->high < right->high ? -1 : 1;
	if (left->low != right->low)
		return left->low < right->low ? -1 : 1;
	return (position_of(left) > position_of(right)) - (position_of(left) < position_of(right));
}

/* ---- sorting ---- */

/*
 * A bucket sort divides the range of the IDs' upper halves into parts of about ten IDs. Version 7 IDs cluster by
 * millisecond, so a large part is divided again. Each level consumes at least three bits, which bounds the recursion.
 */
#define PART_BITS_MAX 16u
#define PART_SMALL    32u

static void sort_part(struct placed_id *ids, size_t count)
{
	if (count > PART_SMALL) {
		placed_ids_sort(ids, count);
		return;
	}
	for (size_t i = 1; i < count; i++) {
		const struct placed_id id = ids[i];
		size_t at = i;

		for (; at > 0 && compare(&ids[at - 1], &id) > 0; at--)
			ids[at] = ids[at - 1];
		ids[at] = id;
	}
}

static void sort_by_parts(struct placed_id *ids, size_t count, unsigned bits)
{
	uint64_t least = UINT64_MAX, greatest = 0;
	unsigned shift = 0;

	for (size_t i = 0; i < count; i++) {
		least = MIN(least, ids[i].high);
		greatest = MAX(greatest, ids[i].high);
	}
	if (least == greatest) {
		qsort(ids, count, sizeof ids[0], compare);
		return;
	}
	while ((greatest - least) >> shift >> bits != 0)
		shift++;
	size_t parts = (size_t)1 << bits, begin = 0;
	uint32_t *ends = memory_zeroed(parts + 1, sizeof ends[0]);
	struct placed_id *copy = memory_copy(ids, count * sizeof ids[0]);

	for (size_t i = 0; i < count; i++)
		ends[((copy[i].high - least) >> shift) + 1]++;
	for (size_t part = 1; part <= parts; part++)
		ends[part] += ends[part - 1];
	for (size_t i = 0; i < count; i++) /* where a part begins becomes where it ends */
		ids[ends[(copy[i].high - least) >> shift]++] = copy[i];
	memory_free(copy);
	for (size_t part = 0; part < parts; begin = ends[part++])
		sort_part(ids + begin, ends[part] - begin);
	memory_free(ends);
}

void placed_ids_sort(struct placed_id *ids, size_t count)
{
	unsigned bits = 1;
	size_t at = 1;

	ASSERT(count <= UINT32_MAX);
	while (at < count && compare(&ids[at - 1], &ids[at]) <= 0)
		at++;
	if (at >= count)
		return;
	while (bits < PART_BITS_MAX && count >> (bits + 3) > 0)
		bits++;
	sort_by_parts(ids, count, bits);
}

/* ---- the hand ---- */

bool waiting_hand_has_passed(const struct waiting_hand *hand, const struct waiting_hand *since,
			     uint64_t key)
{
	uint64_t round = key >= since->key ? since->round : since->round + 1; /* when it came by */

	return round != hand->round ? round < hand->round : key < hand->key;
}

static void move_behind(struct waiting_hand *hand, uint64_t key)
{
	uint64_t next = key + 1;

	hand->round += next <= hand->key;
	hand->key = next;
}

/* Whether the hand comes to the one id before the other. Of equal ids the earlier event's comes first. */
static bool comes_before(const struct waiting_hand *hand, const struct placed_id *left,
			 const struct placed_id *right)
{
	uint64_t to_left = left->high - hand->key, to_right = right->high - hand->key;

	if (to_left != to_right)
		return to_left < to_right;
	return left->low != right->low ? left->low < right->low
				       : position_of(left) < position_of(right);
}

/* ---- looking ---- */

static uint32_t left_in(const struct waiting_run *run)
{
	return run->count - run->next;
}

uint64_t waiting_ids_count(const struct waiting_ids *waiting)
{
	uint64_t count = 0;

	for (uint32_t i = 0; i < waiting->run_count; i++)
		count += left_in(&waiting->runs[i]);
	return count;
}

/* The first place of a run whose id is this one or comes after it. */
static uint32_t seek(const struct waiting_hand *hand, const struct waiting_run *run,
		     const struct placed_id *wanted)
{
	uint32_t from = run->next, end = run->count;

	while (from < end) {
		uint32_t middle = from + (end - from) / 2;
		const struct placed_id *id = &run->ids[middle];
		uint64_t to_id = id->high - hand->key, to_wanted = wanted->high - hand->key;

		if (to_id != to_wanted ? to_id < to_wanted : id->low < wanted->low)
			from = middle + 1;
		else
			end = middle;
	}
	return from;
}

static bool is_same(const struct placed_id *left, const struct placed_id *right)
{
	return left->high == right->high && left->low == right->low;
}

uint64_t waiting_ids_find(const struct waiting_ids *waiting, const uint8_t id[UUID_BYTES])
{
	const struct placed_id wanted = placed_id_of(id, 0);
	uint64_t found = 0;

	if (uuid_is_v7(id))
		return 0;
	for (uint32_t i = waiting->run_count; found == 0 && i-- > 0;) {
		const struct waiting_run *run = &waiting->runs[i];

		for (uint32_t at = seek(&waiting->hand, run, &wanted);
		     at < run->count && is_same(&run->ids[at], &wanted); at++)
			if (position_of(&run->ids[at]) > found)
				found = position_of(&run->ids[at]);
	}
	return found;
}

struct placed_id *waiting_ids_place(const struct waiting_ids *waiting, const uint8_t id[UUID_BYTES],
				    uint64_t position)
{
	const struct placed_id wanted = placed_id_of(id, position);
	const struct waiting_run *run = waiting->runs, *end = run + waiting->run_count;

	while (run < end && run->last < position)
		run++;
	if (run == end || uuid_is_v7(id))
		return NULL;
	for (uint32_t at = seek(&waiting->hand, run, &wanted);
	     at < run->count && is_same(&run->ids[at], &wanted); at++)
		if (position_of(&run->ids[at]) == position)
			return &run->ids[at];
	return NULL;
}

/* ---- changing ---- */

/* Take the id that comes next off the runs from number `first` on; NULL: they have none. */
static const struct placed_id *take_next(struct waiting_ids *waiting, uint32_t first)
{
	const struct placed_id *next = NULL;
	struct waiting_run *from = NULL;

	for (uint32_t i = first; i < waiting->run_count; i++) {
		struct waiting_run *run = &waiting->runs[i];

		if (left_in(run) == 0 ||
		    (next != NULL && !comes_before(&waiting->hand, &run->ids[run->next], next)))
			continue;
		next = &run->ids[run->next];
		from = run;
	}
	if (from != NULL)
		from->next++;
	return next;
}

static void drop_empty_runs(struct waiting_ids *waiting)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < waiting->run_count; i++)
		if (left_in(&waiting->runs[i]) > 0)
			waiting->runs[kept++] = waiting->runs[i];
	waiting->run_count = kept;
}

/* True: the next id has the same high half as the one that was passed last, so the hand cannot stop between them. */
static bool goes_on(const struct waiting_ids *waiting, uint64_t high)
{
	for (uint32_t i = 0; i < waiting->run_count; i++) {
		const struct waiting_run *run = &waiting->runs[i];

		if (left_in(run) > 0 && run->ids[run->next].high == high)
			return true;
	}
	return false;
}

void waiting_ids_pass(struct waiting_ids *waiting, uint64_t count, struct buffer *passed)
{
	const struct placed_id *id = NULL;

	for (uint64_t taken = 0; taken < count || (id != NULL && goes_on(waiting, id->high));
	     taken++) {
		const struct placed_id *next = take_next(waiting, 0);

		if (next == NULL)
			break;
		id = next;
		if (position_of(id) != 0)
			buffer_append(passed, id, sizeof *id);
	}
	if (id != NULL)
		move_behind(&waiting->hand, id->high);
	drop_empty_runs(waiting);
}

/* Runs from the number that this returns on are to be one: the run before them has as many ids as they have together. */
static uint32_t first_to_join(const struct waiting_ids *waiting)
{
	uint64_t behind = waiting_ids_count(waiting);

	for (uint32_t i = 0; i < waiting->run_count; i++) {
		behind -= left_in(&waiting->runs[i]);
		if (left_in(&waiting->runs[i]) < behind)
			return i;
	}
	return waiting->run_count - 1;
}

static struct waiting_run join(struct waiting_ids *waiting, uint32_t first)
{
	struct waiting_run joined = {.last = waiting->runs[waiting->run_count - 1].last};
	const struct placed_id *id;
	size_t count = 0;

	for (uint32_t i = first; i < waiting->run_count; i++)
		count += left_in(&waiting->runs[i]);
	joined.ids = memory_alloc(count * sizeof joined.ids[0]);
	while ((id = take_next(waiting, first)) != NULL)
		if (position_of(id) != 0)
			joined.ids[joined.count++] = *id;
	return joined;
}

void waiting_ids_add(struct waiting_ids *waiting, const struct placed_id *ids, size_t count)
{
	struct waiting_run run = {.count = (uint32_t)count};
	size_t first = 0;

	if (count == 0)
		return;
	ASSERT(count <= UINT32_MAX && waiting->run_count < WAITING_RUNS_MAX);
	for (size_t i = 0; i < count; i++)
		if (position_of(&ids[i]) > run.last)
			run.last = position_of(&ids[i]);
	while (first < count && ids[first].high < waiting->hand.key)
		first++;
	run.ids = memory_alloc(count * sizeof ids[0]);
	memcpy(run.ids, ids + first, (count - first) * sizeof ids[0]);
	memcpy(run.ids + count - first, ids, first * sizeof ids[0]);
	waiting->runs[waiting->run_count++] = run;
	uint32_t from = first_to_join(waiting);
	if (from == waiting->run_count - 1)
		return;
	waiting->runs[from] = join(waiting, from);
	waiting->run_count = from + 1;
	memory_free(run.ids);
}

static bool has_run(const struct waiting_ids *waiting, const struct placed_id *ids)
{
	for (uint32_t i = 0; i < waiting->run_count; i++)
		if (waiting->runs[i].ids == ids)
			return true;
	return false;
}

void waiting_ids_free(struct waiting_ids *gone, const struct waiting_ids *kept)
{
	for (uint32_t i = 0; i < gone->run_count; i++)
		if (!has_run(kept, gone->runs[i].ids))
			memory_free(gone->runs[i].ids);
	*gone = (struct waiting_ids){0};
}
