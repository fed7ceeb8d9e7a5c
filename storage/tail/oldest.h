/*
 * Where the oldest events lie of streams that keep only a number of them. Each append hides one, and should not have to look
 * for it in the tables: a look there brings the positions of the next ones, too. Of a stream that keeps few events all are
 * known, since new ones are noted.
 *
 *   versions of a stream   hidden … │ known here: at most OLDEST_POSITIONS │ in the tables │ in the tail
 *
 * Positions never change, so nothing here gets out of date. Under the store's apply lock.
 */
#ifndef STORAGE_OLDEST_H
#define STORAGE_OLDEST_H

#include "base/map.h"

#define OLDEST_POSITIONS   64u
#define OLDEST_STREAMS_MAX 32768u /* when there are more, all are forgotten */

struct oldest_stream {
	uint64_t command; /* raft index of the one that is looked at before it is applied ... */
	uint64_t records; /* ... and how many records of it may be this stream's */
	uint64_t version; /* of the first position */
	uint64_t count;
	uint64_t positions[OLDEST_POSITIONS]; /* by version, modulo */
};

/* A struct of zeros knows nothing. */
struct oldest {
	struct map names;
	struct buffer streams; /* struct oldest_stream, by the numbers in `names` */
	uint32_t last;         /* the one that was asked for last, and often is again */
};

void oldest_close(struct oldest *oldest);
/* What is known of a stream, at first nothing; valid until the next call. */
struct oldest_stream *oldest_of(struct oldest *oldest, struct span stream);
/* As map_prefetch. */
void oldest_prefetch(const struct oldest *oldest, uint64_t hash, enum map_step step);
/* A while after its last step: the position that goes next, and the place of the one that comes. */
void oldest_prefetch_positions(const struct oldest *oldest, uint64_t hash);

/* 0: not known. */
static inline uint64_t oldest_position(const struct oldest_stream *stream, uint64_t version)
{
	return version >= stream->version && version - stream->version < stream->count
		       ? stream->positions[version % OLDEST_POSITIONS]
		       : 0;
}

/* Nobody asks for versions before this one any more. */
static inline void oldest_pass(struct oldest_stream *stream, uint64_t version)
{
	uint64_t passed = version > stream->version ? version - stream->version : 0;

	stream->count = passed < stream->count ? stream->count - passed : 0;
	stream->version = version;
}

/* Note the version that follows those that are known, if there is room. */
static inline void oldest_add(struct oldest_stream *stream, uint64_t version, uint64_t position)
{
	if (version != stream->version + stream->count || stream->count == OLDEST_POSITIONS)
		return;
	stream->positions[version % OLDEST_POSITIONS] = position;
	stream->count++;
}

#endif
