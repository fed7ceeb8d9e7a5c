/*
 * The sweep before a scrub removes the copies of erased data that an erasure cannot list. Its steps are steps of garbage
 * collection (gc.h), in four phases:
 *
 *   SUPERSEDED   removes superseded checkpoint records, which can have failure reasons
 *   REASONS      erases the reasons in the remaining checkpoint records (format/reasons.h)
 *   EMPTIED      finds the deleted events that have lost their tags, so that the next phase need not read any event
 *   TAGS         removes every event that has lost its tags or was collected from the lists of all tags
 *
 * The sweep visits everything, whichever erasure it is for, so it also repairs what earlier releases have left. It keeps no
 * progress on disk, and begins again after a restart.
 */
#include "storage/gc/gc_inside.h"

#include "base/format/seal.h"
#include "storage/format/system_record.h"
#include "storage/tables/list.h"

#include <errno.h>

#define ROWS_PER_STEP     16384u
#define RECORDS_PER_STEP  4096u                      /* checkpoint records, which can be large */
#define REWRITES_PER_STEP (GC_BYTES_MAX / (4 * KIB)) /* each can cost a page */

/* Makes the next step continue at this key. */
static int continue_at(struct gc *gc, struct span key)
{
	struct tables_key *next = &gc->pass->sweep.key;

	if (key.size > sizeof next->bytes)
		return tables_damage(gc->read->kv, gc->error, "the key of a stream or tag");
	memcpy(next->bytes, key.data, key.size);
	next->size = key.size;
	return 0;
}

static void end_phase(struct gc_sweep *sweep)
{
	*sweep = (struct gc_sweep){.erasure = sweep->erasure, .phase = sweep->phase + 1};
}

/* ---- failure reasons ---- */

static int gather_if_covered(struct gc *gc, uint64_t position)
{
	struct span record;
	uint64_t hash;
	int rc = block_reader_get(&gc->blocks, position, &record, &hash, gc->error);

	if (rc != 0)
		return rc == -ENOENT || rc == -ENODATA ? gc_damaged_at(gc, position) : rc;
	buffer_clear(&gc->emptied);
	if (erasures_apply(gc->pass->erasures, record, gc->state->position, &gc->emptied))
		(void)gc_add_candidate(gc, 0, position, GC_REASONS);
	return 0;
}

static bool has_enough_reasons(const struct gc *gc, size_t looks)
{
	return looks >= RECORDS_PER_STEP || gc_candidate_count(gc) >= REWRITES_PER_STEP ||
	       gc_has_looked_enough(gc, looks);
}

/* Continues at ordinal sweep.next of a checkpoint stream, which is 0 again at the stream's end. */
static int gather_stream(struct gc *gc, const struct kv_pair *pair, size_t *looks)
{
	uint64_t *next = &gc->pass->sweep.next, position;
	struct list_reader list;
	struct tables_row row;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(gc->read->kv, gc->error, "a row in the 'stream' table");
	int rc = list_reader_open(&list, gc->read, TABLES_STREAMS,
				  row.name.size > 0 ? row.name : pair->key, gc->error);

	if (rc != 0)
		return rc;
	if (*next < row.facts.first_version)
		*next = row.facts.first_version;
	for (; rc == 0 && *next <= row.facts.version && !has_enough_reasons(gc, *looks); ++*next) {
		gc_rest(gc);
		++*looks;
		rc = list_reader_get(&list, *next, &position, gc->error);
		if (rc == 0)
			rc = gather_if_covered(gc, position);
	}
	if (*next > row.facts.version)
		*next = 0;
	list_reader_close(&list);
	return rc;
}

static int gather_reasons(struct gc *gc)
{
	struct gc_sweep *sweep = &gc->pass->sweep;
	struct span from = sweep->key.size > 0 ? tables_key_span(&sweep->key)
					       : span_of_string(SYSTEM_CHECKPOINT_PREFIX);
	struct kv_scan scan;
	size_t looks = 0;
	int rc = kv_scan_open(&scan, gc->read, KV_STREAM, from, gc->error);

	while (rc == 0 && system_is_checkpoint_stream(scan.pair.key)) {
		rc = gather_stream(gc, &scan.pair, &looks);
		if (rc == 0 && sweep->next != 0)
			return kv_scan_close(&scan, continue_at(gc, scan.pair.key));
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	end_phase(sweep);
	return kv_scan_close(&scan, rc);
}

/* ---- tags ---- */

/* It also completes pass->gone, as every walk through the hidden records does. */
static int find_emptied(struct gc *gc)
{
	struct gc_sweep *sweep = &gc->pass->sweep;
	int rc = 0;

	sweep->next += sweep->next == 0;
	for (size_t looks = 0; rc == 0 && !gc_has_looked_enough(gc, looks); looks++) {
		struct span record;

		if (looks % GC_RECORDS_AT_ONCE == 0)
			gc_rest(gc);
		rc = gc_next_hidden(gc, &sweep->next, &record);
		if (rc == 0 && seal_is_emptied(seal_size(gc->blocks.sealed)) &&
		    !gc_has_tags(record))
			hidden_set(gc->pass->tagless, sweep->next);
		rc = rc == -ENODATA ? 0 : rc;
		sweep->next++;
	}
	if (rc == -ENOENT)
		end_phase(sweep);
	return rc == -ENOENT ? 0 : rc;
}

int gc_sweep_tags(struct gc *gc)
{
	struct gc_sweep *sweep = &gc->pass->sweep;
	struct gc_purge purge = {0};
	struct kv_scan scan;

	if (gc->state->loose != 0) /* one long list is replaced at a time */
		return 0;
	int rc = kv_scan_open(&scan, gc->read, KV_TAG, tables_key_span(&sweep->key), gc->error);

	for (uint32_t rows = 0; rc == 0 && rows < ROWS_PER_STEP && gc->state->loose == 0 &&
				purge.looks < GC_LIST_LOOKS_MAX && purge.lists < REWRITES_PER_STEP;
	     rows++) {
		rc = gc_purge_tag(gc, scan.pair.key, &purge);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	if (rc == 0)
		rc = continue_at(gc, scan.pair.key);
	else if (rc == -ENOENT)
		end_phase(sweep);
	return kv_scan_close(&scan, rc);
}

/* ---- all phases ---- */

int gc_gather_sweep(struct gc *gc)
{
	const struct gc_pass *pass = gc->pass;
	struct gc_sweep *sweep = &gc->pass->sweep;
	int rc = 0;

	if (sweep->phase == GC_SWEEP_SUPERSEDED) {
		rc = gc_gather_superseded(gc);
		if (!gc->more)
			end_phase(sweep);
	}
	if (rc == 0 && sweep->phase == GC_SWEEP_REASONS && gc->candidates.size == 0)
		rc = gather_reasons(gc);
	if (rc == 0 && sweep->phase == GC_SWEEP_EMPTIED && gc->candidates.size == 0)
		rc = find_emptied(gc);
	if (sweep->phase == GC_SWEEP_TAGS && hidden_count(pass->hidden) == 0 &&
	    !erasures_have_taken_tags(pass->erasures))
		end_phase(sweep);
	return rc;
}
