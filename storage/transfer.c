/* Raw pages for a node that catches up. The header explains the horizon and the manifest. */
#include "storage/transfer.h"

#include "storage/store/store_inside.h"

#include <errno.h>

/* Describes the store between two commands. While it ingests, its applied index does not tell how far the records go. */
static void describe(struct store *store, struct transfer *transfer)
{
	store_get_manifest(store, &transfer->manifest);
	pthread_mutex_lock(&store->apply_lock);
	transfer->has_manifest = !store->ingesting && !store->durable.ingesting && !store->failed;
	transfer->horizon = store->horizon;
	transfer->manifest.applied_index = store->applied_index;
	transfer->manifest.position = store->contents.head.position;
	transfer->manifest.created = store->contents.head.created;
	transfer->manifest.hash = store->contents.head.hash;
	transfer->manifest.level = store_level(store);
	pthread_mutex_unlock(&store->apply_lock);
}

/* Reads the horizon from the database: garbage collection commits its holes before it updates store->durable. */
static int find_stored_horizon(struct store *store, uint64_t *horizon, struct error *error)
{
	struct tables_state state = {0};
	struct kv_txn *txn;
	int rc = kv_begin(store->contents.kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = tables_get_state(txn, &state, error);
	kv_abort(txn);
	*horizon = state.horizon;
	return rc == -ENOENT ? 0 : rc;
}

int store_read_transfer(struct store *store, const struct read_range *range, struct page *page,
			struct transfer *transfer, struct error *error)
{
	struct read_range as_of = *range;
	uint64_t stored = 0;

	describe(store, transfer);
	as_of.as_of = transfer->has_manifest ? transfer->manifest.position : 0;
	int rc = store_read_raw(store, &as_of, page, error);

	if (rc == 0)
		rc = find_stored_horizon(store, &stored, error);
	if (rc != 0)
		return rc;
	/* The first description is outdated if the page may lack something for a later reason. */
	if (as_of.as_of == 0 || stored > transfer->manifest.position ||
	    store_complete_from(store) > transfer->manifest.position)
		describe(store, transfer);
	if (stored > transfer->horizon)
		transfer->horizon = stored;
	return 0;
}
