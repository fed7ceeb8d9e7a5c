/* The lists of the streams whose records a collection has dropped: these go off their front. */
#include "storage/gc/gc_inside.h"

#include "base/assert.h"
#include "base/memory.h"
#include "storage/tables/chunks.h"

#include <errno.h>
#include <stdlib.h>

/* Kept from stream to stream. */
struct dropping {
	struct gc *gc;
	struct buffer closed; /* positions (u64) of the chunks that were taken */
	struct buffer chunk;
	uint64_t open[POSTING_COUNT_MAX];
	uint32_t open_count;
};

int gc_put_row(struct gc *gc, enum tables_list kind, const struct tables_key *key,
	       const struct tables_row *row)
{
	buffer_clear(&gc->value);
	tables_row_encode(tables_key_span(key), row, &gc->value);
	return kv_put(gc->write, tables_of_names(kind), tables_key_span(key),
		      buffer_span(&gc->value), false, gc->error);
}

static int damaged_list(struct gc *gc)
{
	return tables_damage(gc->read->kv, gc->error, "the position list of a stream");
}

static int find_created(struct gc *gc, uint64_t position, int64_t *created)
{
	struct span record;
	uint64_t hash;
	int rc = block_reader_get(&gc->ahead, position, &record, &hash, gc->error);

	if (rc == -ENOENT || rc == -ENODATA)
		return gc_damaged_at(gc, position);
	if (rc == 0)
		*created = record_created(record.data);
	return rc;
}

static size_t count_up_to(const uint64_t *positions, size_t count, uint64_t last)
{
	size_t at = 0;

	while (at < count && positions[at] <= last)
		at++;
	return at;
}

/* Take dropped records off the closed chunks. *dropped: how many. *first: the position that they begin with now; 0: none. */
static int drop_closed(struct dropping *dropping, const struct gc_stream *stream,
		       const struct tables_row *row, size_t *dropped, uint64_t *first)
{
	struct gc *gc = dropping->gc;
	struct chunks_taken taken = {.kind = TABLES_STREAMS,
				     .number = row->number,
				     .ordinal = row->facts.first_version,
				     .end = row->facts.version - dropping->open_count + 1,
				     .after = &dropping->closed};

	buffer_clear(&dropping->closed);
	int rc = chunks_take(gc->write, &taken, stream->last_dropped, gc->error);
	const uint64_t *all = (const uint64_t *)(const void *)dropping->closed.data;
	size_t count = dropping->closed.size / sizeof all[0];

	*first = taken.behind;
	*dropped = count_up_to(all, count, stream->last_dropped);
	if (rc == 0 && *dropped < count)
		rc = chunks_put(gc->write, TABLES_STREAMS, row->number,
				row->facts.first_version + *dropped, all + *dropped,
				count - *dropped, gc->error);
	return rc;
}

static int drop_listed(struct dropping *dropping, const struct gc_stream *stream)
{
	struct gc *gc = dropping->gc;
	struct tables_key key;
	struct tables_row row = {0};
	uint64_t first = 0;
	size_t closed = 0;
	int rc = tables_get_row(gc->write, TABLES_STREAMS, stream->name, &key, &row, gc->error);

	if (rc == -ENOENT ||
	    (rc == 0 && posting_unpack(row.chunk, dropping->open, &dropping->open_count) != 0))
		return damaged_list(gc);
	if (rc == 0)
		rc = drop_closed(dropping, stream, &row, &closed, &first);
	if (rc != 0)
		return rc;
	size_t opened = count_up_to(dropping->open, dropping->open_count, stream->last_dropped);
	size_t left = dropping->open_count - opened;

	if (closed + opened != stream->dropped || (first == 0 && left == 0))
		return damaged_list(gc);
	row.facts.first_version += stream->dropped;
	rc = find_created(gc, first != 0 ? first : dropping->open[opened], &row.facts.created);
	if (rc != 0)
		return rc;
	buffer_clear(&dropping->chunk);
	size_t packed =
		posting_pack(dropping->open + opened, left, POSTING_OPEN_BYTES, &dropping->chunk);

	ASSERT(packed == left);
	row.chunk = buffer_span(&dropping->chunk);
	row.name = stream->name.size > TABLES_NAME_BYTES_MAX ? stream->name : span_of(NULL, 0);
	return gc_put_row(gc, TABLES_STREAMS, &key, &row);
}

static int compare_streams(const void *a, const void *b)
{
	const struct gc_stream *const *left = a, *const *right = b;

	return span_compare((*left)->name, (*right)->name);
}

/* In the order of their keys, as a flush writes them: the next row is mostly in the same page. */
int gc_drop_listed(struct gc *gc)
{
	size_t all = gc->streams.size / sizeof(struct gc_stream), count = 0;
	const struct gc_stream **order = memory_zeroed(all + 1, sizeof order[0]);
	struct dropping dropping = {.gc = gc};
	int rc = 0;

	for (size_t i = 0; i < all; i++)
		if (gc_streams(gc)[i].dropped > 0)
			order[count++] = &gc_streams(gc)[i];
	qsort(order, count, sizeof order[0], compare_streams);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		gc_rest(gc);
		rc = drop_listed(&dropping, order[i]);
	}
	buffer_close(&dropping.closed);
	buffer_close(&dropping.chunk);
	memory_free(order);
	return rc;
}
