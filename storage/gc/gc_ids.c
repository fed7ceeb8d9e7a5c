/*
 * Removes the random IDs of a large backlog from table event_id in key order, before their records are collected.
 *
 * In the order of positions, each random ID is on another page, and costs a page write. So when a step meets many of them, the
 * pass pauses and looks ahead:
 *
 *   IDLE ─► MARKING ─► SWEEPING ─► SWEPT     the pass continues, and skips the marked IDs
 *              └─────► IDLE                  fewer IDs than the table has pages: a sweep would save little
 *
 * A sweep writes each page at most once, however large the backlog is. The further garbage collection falls behind, the less an
 * ID costs.
 *
 * A marked record has lost its ID (stream_has_forgotten), so no lookup can tell whether the table still has that ID. The marks are
 * not stored: after a restart, the pass finds some IDs missing, as it does when a later event has reused one.
 */
#include "storage/gc/gc_inside.h"

#include <errno.h>

#define PAGE_BYTES (4 * KIB)
#define SWEEP_ROWS 65536u /* of one step; they fill about GC_BYTES_MAX */

bool gc_is_id_costly(const struct gc *gc, const uint8_t *id, uint64_t position)
{
	return !uuid_is_v7(id) && !gc_is_id_swept(gc, position) &&
	       waiting_ids_place(gc->pass->waiting, id, position) == NULL;
}

bool gc_is_id_swept(const struct gc *gc, uint64_t position)
{
	return gc->pass->ids.phase == GC_IDS_SWEPT && is_hidden(gc->pass->marked, position);
}

void gc_plan_sweep(struct gc *gc)
{
	struct gc_pass *pass = gc->pass;

	if (pass->ended || gc_candidates(gc)[gc_candidate_count(gc) - 1].position < pass->ids.next)
		return;
	hidden_close(pass->marked);
	pass->ids = (struct gc_ids){.phase = GC_IDS_MARKING, .next = pass->next};
}

/* A staged ID is left out, because a flush may move it to a page that the sweep has passed. A stream's last record keeps its ID. */
static int mark(struct gc *gc, uint64_t position, struct span record)
{
	uint64_t version = record_version(record.data);
	struct tables_key key;
	struct tables_row row;

	if (!gc_is_id_costly(gc, record_id(record.data), position))
		return 0;
	int rc = tables_get_row(gc->read, TABLES_STREAMS, record_stream(record.data), &key, &row,
				gc->error);

	if (rc == -ENOENT)
		return tables_damage(gc->read->kv, gc->error, "a row in the 'stream' table");
	if (rc == 0 && version < row.facts.version &&
	    stream_has_forgotten(&row.facts, version, record_written(gc->blocks.sealed),
				 gc->state->created))
		hidden_set(gc->pass->marked, position);
	return rc;
}

static int mark_some(struct gc *gc)
{
	struct gc_ids *ids = &gc->pass->ids;

	for (uint32_t looks = 0; !gc_has_looked_enough(gc, looks); looks++, ids->next++) {
		struct span record;

		if (looks % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		int rc = gc_next_hidden(gc, &ids->next, &record);

		if (rc == -ENOENT || (rc == 0 && !gc_is_old(gc, record.data))) {
			uint64_t pages = kv_table_bytes(gc->read->kv, KV_EVENT_ID) / PAGE_BYTES;

			ids->phase = hidden_count(gc->pass->marked) > pages ? GC_IDS_SWEEPING
									    : GC_IDS_IDLE;
			return 0;
		}
		if (rc == 0)
			rc = mark(gc, ids->next, record);
		if (rc != 0 && rc != -ENODATA)
			return rc;
	}
	return 0;
}

static int sweep_some(struct gc *gc)
{
	struct gc_ids *ids = &gc->pass->ids;
	struct kv_scan scan;
	int rc = kv_scan_open(&scan, gc->read, KV_EVENT_ID, span_of(ids->key, UUID_BYTES),
			      gc->error);

	for (uint32_t rows = 0; rc == 0; rows++) {
		uint64_t position;

		if (tables_id_decode(scan.pair.key, scan.pair.value, &position) != 0 ||
		    memcmp(scan.pair.key.data, ids->key, UUID_BYTES) < 0) {
			rc = tables_damage(gc->read->kv, gc->error,
					   "a row in the 'event_id' table");
			break;
		}
		memcpy(ids->key, scan.pair.key.data, UUID_BYTES);
		if (rows == SWEEP_ROWS)
			break;
		if (rows % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		if (is_hidden(gc->pass->marked, position))
			buffer_append_span(&gc->ids, scan.pair.key);
		rc = kv_scan_next(&scan);
	}
	if (rc == -ENOENT)
		ids->phase = GC_IDS_SWEPT;
	return kv_scan_close(&scan, rc);
}

int gc_gather_ids(struct gc *gc)
{
	gc->more = true;
	return gc->pass->ids.phase == GC_IDS_MARKING ? mark_some(gc) : sweep_some(gc);
}

int gc_drop_ids(struct gc *gc)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < gc->ids.size / UUID_BYTES; i++) {
		if (i % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		rc = kv_delete(gc->write, KV_EVENT_ID,
			       span_of(gc->ids.data + i * UUID_BYTES, UUID_BYTES), gc->error);
	}
	return rc == -ENOENT ? tables_damage(gc->read->kv, gc->error, "the 'event_id' table") : rc;
}
