#include "storage/tail/oldest.h"

#include "base/assert.h"
#include "base/limits.h"

/* Memory doubles as it grows, and names are of any length. */
static_assert(2 * OLDEST_STREAMS_MAX * (sizeof(struct oldest_stream) + LIMIT_STREAM_NAME_BYTES) <=
		      LIMIT_OLDEST_BYTES,
	      "the memory of a node is bounded");

void oldest_close(struct oldest *oldest)
{
	map_close(&oldest->names);
	buffer_close(&oldest->streams);
}

static struct oldest_stream *get(const struct oldest *oldest, uint64_t number)
{
	ASSERT((number + 1) * sizeof(struct oldest_stream) <= oldest->streams.size);
	return (struct oldest_stream *)(void *)oldest->streams.data + number;
}

struct oldest_stream *oldest_of(struct oldest *oldest, struct span stream)
{
	static const struct oldest_stream nothing;
	const struct map *names = &oldest->names;

	if (oldest->last < names->count &&
	    span_equal(map_key(names, &names->entries[oldest->last]), stream))
		return get(oldest, oldest->last);
	if (oldest->names.count == OLDEST_STREAMS_MAX && map_get(&oldest->names, stream) == NULL) {
		map_clear(&oldest->names);
		buffer_clear(&oldest->streams);
	}
	uint64_t number = *map_put(&oldest->names, stream, oldest->names.count);

	if ((number + 1) * sizeof nothing > oldest->streams.size)
		buffer_append(&oldest->streams, &nothing, sizeof nothing);
	oldest->last = (uint32_t)number;
	return get(oldest, number);
}

void oldest_prefetch(const struct oldest *oldest, uint64_t hash, enum map_step step)
{
	const uint64_t *number = map_prefetch(&oldest->names, hash, step);

	if (number != NULL)
		__builtin_prefetch(&get(oldest, *number)->version);
}

void oldest_prefetch_positions(const struct oldest *oldest, uint64_t hash)
{
	const uint64_t *number = map_prefetch(&oldest->names, hash, MAP_KEY);

	if (number == NULL)
		return;
	const struct oldest_stream *stream = get(oldest, *number);

	__builtin_prefetch(&stream->positions[stream->version % OLDEST_POSITIONS]);
	__builtin_prefetch(
		&stream->positions[(stream->version + stream->count) % OLDEST_POSITIONS]);
}
