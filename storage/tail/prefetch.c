/*
 * Each item goes through three steps, because a step needs memory that the step before has asked
 * for. The steps are two items apart, which gives the memory time to arrive. Every ID of an item
 * is prefetched, but only its first stream, because most items have just one.
 */
#include "storage/tail/prefetch.h"

#include "base/assert.h"
#include "base/format/seal.h"
#include "base/hash.h"
#include "storage/format/command.h"

#define APART 2u

static_assert(3 * APART < AHEAD_ITEMS, "a hash is kept until the last step");

void prefetch_begin(struct prefetch *ahead, const struct tail *tail,
		    const struct stream_cache *cache, const struct oldest *oldest,
		    const struct id_filter *known_ids, struct span items)
{
	*ahead = (struct prefetch){.tail = tail,
				   .cache = cache,
				   .oldest = oldest,
				   .known_ids = known_ids,
				   .items = items};
}

static void prefetch(const struct prefetch *ahead, uint32_t item, enum map_step step)
{
	uint64_t hash = ahead->hashes[item % AHEAD_ITEMS];

	if (item >= ahead->seen || hash == 0)
		return;
	stream_cache_prefetch(ahead->cache, hash, step);
	tail_prefetch_stream(ahead->tail, hash, step);
	oldest_prefetch(ahead->oldest, hash, step);
}

/* Prefetches the IDs of an item's records. Returns the hash of its first stream, or 0 if it names none. */
static uint64_t look_at(const struct prefetch *ahead, struct span sections)
{
	struct command_section section;
	struct expectation expectation;
	struct error error;
	uint64_t hash = 0;

	while (command_next_section(&sections, &section)) {
		if (section.tag == COMMAND_EXPECTATION && hash == 0 &&
		    command_parse_expectation(section.content, &expectation, &error) == 0)
			hash = hash64(expectation.stream.data, expectation.stream.size);
		if (section.tag != COMMAND_RECORD)
			continue;
		section.content = seal_open(section.content);
		if (section.content.size > RECORD_STREAM_OFFSET) {
			tail_prefetch_id(ahead->tail, record_id(section.content.data));
			id_filter_prefetch(ahead->known_ids, record_id(section.content.data));
		}
	}
	return hash;
}

void prefetch_step(struct prefetch *ahead, uint32_t item)
{
	struct span sections;

	while (ahead->seen <= item + 3 * APART && command_next_item(&ahead->items, &sections)) {
		ahead->hashes[ahead->seen % AHEAD_ITEMS] = look_at(ahead, sections);
		ahead->seen++;
		prefetch(ahead, ahead->seen - 1, MAP_SLOT);
	}
	prefetch(ahead, item + 2 * APART, MAP_ENTRY);
	prefetch(ahead, item + APART, MAP_KEY);
	if (item + 1 < ahead->seen)
		oldest_prefetch_positions(ahead->oldest, ahead->hashes[(item + 1) % AHEAD_ITEMS]);
}
