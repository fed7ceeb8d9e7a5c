/*
 * A sweep over the tag index that deletes tags which no event has any more. Garbage collection does so as it goes, but versions
 * before LEVEL_SCOPES could leave such a tag behind, and a tag may be personal data. So a node sweeps before its first scrub.
 */
#include "storage/gc/gc_inside.h"
#include "storage/store/store_inside.h"

#include <errno.h>

#define ROWS_PER_STEP 16384u
#define TAGS_PER_STEP 256u /* that may be dead; each can cost a page read and a page write */

struct sweep_step {
	struct store *store;
	struct tables_key next; /* the key to continue at */
	bool ended;
};

/* A dead list ends in a position that is logically deleted or has lost its tags. An empty open chunk tells nothing. */
static int note_if_suspect(struct gc *gc, const struct kv_pair *pair)
{
	uint64_t positions[POSTING_COUNT_MAX];
	struct tables_row row;
	uint32_t count = 0;

	if (tables_row_decode(pair->key, pair->value, &row) != 0 ||
	    posting_unpack(row.chunk, positions, &count) != 0)
		return tables_damage(gc->read->kv, gc->error, "a row in the 'tag' table");
	if (count == 0 || is_hidden(gc->pass->hidden, positions[count - 1]) ||
	    is_hidden(&gc->pass->erasures->untagged, positions[count - 1]))
		(void)map_put(&gc->touched[TABLES_TAGS], pair->key, 0);
	return 0;
}

static int find_suspects(struct gc *gc, struct sweep_step *step)
{
	struct span from = tables_key_span(&step->store->gc_pass.next_tag);
	struct kv_scan scan;
	int rc = kv_scan_open(&scan, gc->read, KV_TAG, from, gc->error);

	for (uint32_t rows = 0;
	     rc == 0 && rows < ROWS_PER_STEP && gc->touched[TABLES_TAGS].count < TAGS_PER_STEP;
	     rows++) {
		rc = note_if_suspect(gc, &scan.pair);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	if (rc == 0 && scan.pair.key.size > sizeof step->next.bytes)
		rc = tables_damage(gc->read->kv, gc->error, "a key in the 'tag' table");
	if (rc == 0) {
		memcpy(step->next.bytes, scan.pair.key.data, scan.pair.key.size);
		step->next.size = scan.pair.key.size;
	}
	step->ended = rc == -ENOENT;
	return kv_scan_close(&scan, rc);
}

static int sweep(struct kv_txn *txn, void *arg, struct error *error)
{
	struct sweep_step *step = arg;
	struct store *store = step->store;
	struct tables_state state = store->durable;
	struct gc_pass pass = {.hidden = &store->contents.hidden,
			       .gone = &store->gc_gone,
			       .erasures = &store->contents.erasures,
			       .waits = &store->flush_waits};
	struct gc gc = {.write = txn, .state = &state, .pass = &pass, .error = error};
	int rc = kv_begin(store->contents.kv, KV_READ, &gc.read, error);

	if (rc != 0)
		return rc;
	map_init(&gc.touched[TABLES_TAGS]);
	rc = find_suspects(&gc, step);
	if (rc == 0)
		rc = gc_clean_lists(&gc);
	kv_abort(gc.read);
	map_close(&gc.touched[TABLES_TAGS]);
	buffer_close(&gc.value);
	return rc;
}

int store_sweep_tags(struct store *store, struct error *error)
{
	struct sweep_step step = {.store = store};
	int rc = kv_write(store->contents.kv, sweep, &step, error);

	if (rc == 0) {
		store->gc_pass.next_tag = step.next;
		store->gc_pass.tags_swept = step.ended;
	}
	return rc;
}
