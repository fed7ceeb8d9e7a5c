/* Decides when the packer (flush/packer.h) runs, and publishes the state that it has stored. */
#include "storage/store/store_inside.h"

/*
 * Earlier releases cannot read packed blocks, so there are none until the stored level makes them reject the database. An ingest
 * stores its level only at its end, and cannot wait for that; its cluster has no way back to those releases.
 */
static bool may_pack(struct store *store)
{
	return store->packing.is_on && atomic_load(&store->allows_packing);
}

bool store_wants_pack(struct store *store)
{
	return may_pack(store) && !atomic_load(&store->packer.is_idle);
}

static void rest(void *arg)
{
	struct store *store = arg;
	const struct gc_pass *pass = &store->gc_pass;

	if (pass->rest != NULL && atomic_load(&store->flush_waits) == 0)
		pass->rest(pass->rest_arg);
}

static int pack_locked(struct store *store, bool rests, struct error *error)
{
	struct tables_state state = store->durable;
	int rc = packer_step(&store->packer, store->contents.kv, &state, rests ? rest : NULL, store,
			     error);

	if (rc != 0)
		error_prefix(error, "compression");
	else if (state.packed != store->durable.packed)
		store_set_durable(store, &state);
	return rc;
}

int store_pack(struct store *store, struct error *error)
{
	int rc = 0;

	pthread_mutex_lock(&store->flush_lock);
	/* A failed flush must be repeated first, because it would overwrite the state that this step stores. */
	if (store->contents.tail.frozen == NULL && store_wants_pack(store))
		rc = pack_locked(store, true, error);
	pthread_mutex_unlock(&store->flush_lock);
	return rc;
}

int store_pack_backlog(struct store *store, bool ingesting, struct error *error)
{
	/* An ingest packs as it goes, so that it needs no more disk space than its source. */
	uint64_t allowed = ingesting ? 0 : store->packing.backlog_bytes;
	int rc = 0;

	if (!may_pack(store))
		store->packer.owed_bytes = 0;
	while (rc == 0 && store->packer.owed_bytes > allowed)
		rc = pack_locked(store, false, error);
	return rc;
}
