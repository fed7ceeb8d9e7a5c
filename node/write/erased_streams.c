#include "node/write/erased_streams.h"

#include "base/hash.h"

#include <sys/param.h>

#define STREAMS_MAX 65536U /* then all are forgotten */

/* While records are proposed, an applied erasure may be one of them, and erased_streams_end finds the others. */
static void note_unknown(struct erased_streams *erased, struct store *store)
{
	const uint64_t last = store_last_erasure(store);

	if (erased->proposed_count > 0 || last <= erased->last)
		return;
	erased->last = last;
	erased->unknown_until = store_last_erasure_position(store);
}

void erased_streams_begin(struct erased_streams *erased, struct store *store,
			  struct proposed_erasure *erasure)
{
	note_unknown(erased, store);
	LIST_INSERT_HEAD(&erased->proposed, erasure, link);
	erased->proposed_count++;
}

void erased_streams_end(struct erased_streams *erased, struct proposed_erasure *erasure,
			uint64_t number, uint64_t position)
{
	LIST_REMOVE(erasure, link);
	erased->proposed_count--;
	if (number == 0)
		return;
	if (number != erased->last + 1 || erased->latest.count >= STREAMS_MAX) {
		map_clear(&erased->latest);
		erased->unknown_until = MAX(erased->unknown_until, position);
	}
	erased->last = MAX(erased->last, number);
	for (size_t at = 0; at < erasure->streams.size; at += sizeof(uint64_t))
		*map_put(&erased->latest, span_of(erasure->streams.data + at, sizeof(uint64_t)),
			 0) = position;
}

static bool is_proposed(const struct erased_streams *erased, uint64_t stream)
{
	for (const struct proposed_erasure *erasure = LIST_FIRST(&erased->proposed);
	     erasure != NULL; erasure = LIST_NEXT(erasure, link))
		for (size_t at = 0; at < erasure->streams.size; at += sizeof stream)
			if (memcmp(erasure->streams.data + at, &stream, sizeof stream) == 0)
				return true;
	return false;
}

bool erased_streams_is_intact(struct erased_streams *erased, struct store *store,
			      struct span stream, uint64_t head, uint64_t *version)
{
	const uint64_t hash = hash64(stream.data, stream.size);
	const uint64_t *latest = map_get(&erased->latest, span_of(&hash, sizeof hash));

	note_unknown(erased, store);
	*version = erased->last + erased->proposed_count;
	for (const struct running_erasure *erasure = LIST_FIRST(&erased->running); erasure != NULL;
	     erasure = LIST_NEXT(erasure, link))
		if (map_get(erasure->streams, stream) != NULL)
			return false;
	return erased->unknown_until <= head && (latest == NULL || *latest <= head) &&
	       !is_proposed(erased, hash);
}

void erased_streams_close(struct erased_streams *erased)
{
	map_close(&erased->latest);
}
