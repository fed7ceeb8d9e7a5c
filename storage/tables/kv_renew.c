/*
 * Making the files of a store anew while it is used (kv.h).
 *
 *   COPIES ── all is copied: the new files take the place of the old ones ──► CLEANS ── no old file is left ──► DONE
 *      │
 *      └── a write to the copy fails, or the disk has too little room: the copy is removed, and all is as before
 *
 * The copy follows its original in the same order: each write transaction has one in the copy, which gets what is written to
 * keys that are copied already, and ends as the first one does. All other keys are copied later, as they are then.
 *
 * Before it begins, old files are removed that a crash has left while they were cleaned.
 */
#include "base/assert.h"
#include "base/memory.h"
#include "storage/tables/kv.h"

#include <errno.h>
#include <sys/statvfs.h>

struct kv_renewal {
	enum kv_renewal_state state;
	struct kv *copy; /* NULL: not yet, or not any more */
	struct kv_txn *
		txn; /* of the copy; NULL: the write transaction that is open has told nothing yet */
	struct kv_place place;
	bool broken;        /* the copy lacks something, or cannot go on: it is of no use */
	struct error error; /* why */
};

static void break_off(struct kv_renewal *renewal, int status, const struct error *error)
{
	if (status != 0 && !renewal->broken) {
		renewal->broken = true;
		renewal->error = *error;
	}
}

/* ---- what is written meanwhile ---- */

static bool is_copied(const struct kv_renewal *renewal, enum kv_table table, struct span key)
{
	const struct kv_place *place = &renewal->place;

	return table < place->table ||
	       (table == place->table && span_compare(key, buffer_span(&place->next)) < 0);
}

void kv_renewal_note(struct kv *kv, enum kv_table table, struct span key, const struct span *value,
		     bool append)
{
	struct kv_renewal *renewal = kv->renewal;
	struct error error;
	int rc = 0;

	if (renewal->state != KV_RENEWAL_COPIES || renewal->broken || renewal->copy == NULL ||
	    !is_copied(renewal, table, key))
		return;
	if (renewal->txn == NULL)
		rc = kv_begin(renewal->copy, KV_WRITE, &renewal->txn, &error);
	if (rc == 0 && value != NULL)
		rc = kv_put(renewal->txn, table, key, *value, append, &error);
	else if (rc == 0)
		rc = kv_delete(renewal->txn, table, key, &error);
	break_off(renewal, rc == -ENOENT ? 0 : rc, &error);
}

void kv_renewal_end(struct kv *kv, bool committed)
{
	struct kv_renewal *renewal = kv->renewal;
	struct kv_txn *txn = renewal->txn;
	struct error error;

	renewal->txn = NULL;
	if (txn != NULL && committed && !renewal->broken)
		break_off(renewal, kv_commit(txn, &error), &error);
	else if (txn != NULL)
		kv_abort(txn);
}

/* ---- step by step ---- */

static void end(struct kv *kv)
{
	buffer_close(&kv->renewal->place.next);
	memory_free(kv->renewal);
	kv->renewal = NULL;
}

void kv_renewal_give_up(struct kv *kv)
{
	ASSERT(kv->renewal->txn == NULL);
	if (kv->renewal->copy != NULL)
		kv_close(kv->renewal->copy);
	end(kv);
}

static int check_room(const struct kv *kv, uint64_t room, struct error *error)
{
	struct statvfs status;

	if (statvfs(kv->name, &status) != 0)
		return error_set_errno(error, errno, "cannot check the free space of %s", kv->name);
	if ((uint64_t)status.f_bavail * status.f_frsize >= room)
		return 0;
	return error_set(error, -ENOSPC, "%s: not enough disk space to make a copy of the database",
			 kv->name);
}

static int copy_next(struct kv *kv, uint64_t bytes, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	while (rc == 0 && bytes > 0 && renewal->place.table < KV_TABLE_COUNT) {
		uint64_t copied = bytes;

		rc = kv_copy_some(txn, renewal->copy, &renewal->place, &copied, error);
		bytes -= copied < bytes ? copied : bytes;
	}
	kv_abort(txn);
	return rc != 0 ? rc : kv->operations->renewing->sync(renewal->copy, error);
}

/* *fatal: the store cannot go on. */
static int replace(struct kv *kv, bool *fatal, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;
	struct kv *copy = renewal->copy;

	renewal->copy = NULL;
	int rc = kv->operations->renewing->replace(kv, copy, fatal, error);

	if (rc == 0)
		renewal->state = KV_RENEWAL_CLEANS;
	return rc;
}

/* The copy is opened when nothing is left of an earlier one. */
static int begin(struct kv *kv, uint64_t bytes, uint64_t room, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;
	bool more;
	int rc = kv->operations->renewing->clean(kv, bytes, &more, error);

	return rc != 0 || more
		       ? rc
		       : kv->operations->renewing->open_copy(kv, room, &renewal->copy, error);
}

static int copy_on(struct kv *kv, uint64_t bytes, uint64_t room, bool *fatal, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;

	if (renewal->copy == NULL)
		return begin(kv, bytes, room, error);
	int rc = check_room(kv, room, error);

	if (rc == 0)
		rc = copy_next(kv, bytes, error);
	if (rc == 0 && renewal->place.table == KV_TABLE_COUNT)
		rc = replace(kv, fatal, error);
	return rc;
}

/* The disk may have little room: what was copied in vain must not stay until the next try. An error: nothing more can be done. */
static int remove_copy(struct kv *kv, uint64_t bytes, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;
	struct error ignored;
	bool more = false;

	if (renewal->copy != NULL)
		kv_close(renewal->copy);
	renewal->copy = NULL;
	if (kv->operations->renewing->clean(kv, bytes, &more, &ignored) == 0 && more)
		return 0;
	*error = renewal->error;
	return -EIO;
}

static int copy(struct kv *kv, uint64_t bytes, uint64_t room, bool *fatal, struct error *error)
{
	struct kv_renewal *renewal = kv->renewal;
	int rc = renewal->broken ? 0 : copy_on(kv, bytes, room, fatal, error);

	if (*fatal)
		return rc;
	break_off(renewal, rc, error);
	return renewal->broken ? remove_copy(kv, bytes, error) : 0;
}

static int clean(struct kv *kv, uint64_t bytes, struct error *error)
{
	bool more;
	int rc = kv->operations->renewing->clean(kv, bytes, &more, error);

	if (rc == 0 && !more)
		kv->renewal->state = KV_RENEWAL_DONE;
	return rc;
}

int kv_renew(struct kv *kv, uint64_t bytes, uint64_t room, enum kv_renewal_state *state,
	     struct error *error)
{
	bool fatal = false;

	ASSERT(kv_can_renew(kv) && bytes > 0);
	if (kv->renewal == NULL)
		kv->renewal = memory_zeroed(1, sizeof *kv->renewal);
	int rc = kv->renewal->state == KV_RENEWAL_COPIES ? copy(kv, bytes, room, &fatal, error)
							 : clean(kv, bytes, error);

	*state = kv->renewal->state;
	if (rc != 0)
		kv_renewal_give_up(kv);
	else if (*state == KV_RENEWAL_DONE)
		end(kv);
	return rc != 0 && !fatal ? -ESTALE : rc;
}
