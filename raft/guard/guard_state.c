/*
 * What the guard remembers beside the log, and the check of what libraft loads.
 *
 * Term and vote are saved before libraft acts on them, and a truncation is recorded before it happens. How far the log
 * reaches is noted when appends are done. So the term of the record is never behind the log, and its end never ahead of it.
 *
 * If log and record do not fit together at a start, one of them is damaged: the log may have lost its end, which alone would
 * look like a write that a crash cut short, or the record may be an old copy. Then loading fails with RAFT_CORRUPT and a
 * message, and nothing is changed.
 */
#include "raft/guard/guard_inside.h"
#include "raft/log/wal_snapshot.h"

#include "raft/format/configuration.h"
#include "raft/format/payload.h"
#include "raft/peer/wire.h"
#include "storage/format/manifest.h"

#include <errno.h>
#include <stdio.h>

#define HOW_TO_MEND                                                                                \
	"Empty this node's directory, remove it from the cluster and add it again under a new ID"

struct loaded {
	const struct raft_snapshot *snapshot;
	raft_index start;
	struct raft_entry *entries;
	size_t count;
};

static raft_index last_of(const struct loaded *loaded)
{
	if (loaded->count > 0)
		return loaded->start + loaded->count - 1;
	return loaded->snapshot != NULL ? loaded->snapshot->index : 0;
}

static raft_term last_term_of(const struct loaded *loaded)
{
	if (loaded->count > 0)
		return loaded->entries[loaded->count - 1].term;
	return loaded->snapshot != NULL ? loaded->snapshot->term : 0;
}

/* ---- saving ---- */

void guard_save(struct guard *guard, const struct hardstate *hard)
{
	const struct hardstate_keeper *keeper = &guard->options.keeper;
	struct error error;

	if (keeper->save != NULL && keeper->save(keeper->impl, hard, &error) < 0) {
		error_prefix(&error, "term and vote could not be recorded");
		guard_fail(guard, &error);
		return;
	}
	guard->hard = *hard;
}

void guard_forget_synced(struct guard *guard, raft_index last)
{
	struct hardstate hard = guard->hard;

	if (hard.synced_index <= last)
		return;
	hard.synced_index = last;
	guard_save(guard, &hard);
}

/* The applied index in the manifest. A later snapshot may have an earlier manifest. */
static uint64_t pulled_by(const struct raft_snapshot *snapshot)
{
	struct manifest manifest;
	struct error error;

	if (snapshot->n_bufs != 1 ||
	    manifest_decode(span_of(snapshot->bufs[0].base, snapshot->bufs[0].len), &manifest,
			    &error) < 0)
		return 0;
	return manifest.applied_index;
}

void guard_record_install(struct guard *guard, const struct raft_snapshot *snapshot)
{
	struct hardstate hard = guard->hard;
	uint64_t pulled = pulled_by(snapshot);

	if (hard.synced_index <= snapshot->index && pulled <= hard.pulled_index)
		return;
	if (hard.synced_index > snapshot->index)
		hard.synced_index = snapshot->index;
	if (pulled > hard.pulled_index)
		hard.pulled_index = pulled;
	guard_save(guard, &hard);
}

int guard_set_term(struct raft_io *io, raft_term term)
{
	struct guard *guard = io->impl;
	struct hardstate hard = guard->hard;

	hard.term = term;
	hard.vote = 0;
	ASSERT(term >= guard->hard.term);
	if (!guard->failed)
		guard_save(guard, &hard);
	return 0;
}

int guard_set_vote(struct raft_io *io, raft_id vote)
{
	struct guard *guard = io->impl;
	struct hardstate hard = guard->hard;

	hard.vote = vote;
	if (!guard->failed)
		guard_save(guard, &hard);
	return 0;
}

/*
 * libraft begins a new log with term 1. If that were not recorded, the log would look like one that the record
 * is too old for.
 */
int guard_bootstrap(struct raft_io *io, const struct raft_configuration *configuration)
{
	struct guard *guard = io->impl;
	const struct hardstate hard = {.term = 1};

	guard_save(guard, &hard);
	if (guard->failed)
		return RAFT_IOERR;
	return guard_inner_status(guard, guard->inner->bootstrap(guard->inner, configuration));
}

/* ---- checking ---- */

static int check_payloads(const struct loaded *loaded, struct error *error)
{
	for (size_t i = 0; i < loaded->count; i++) {
		const struct raft_entry *entry = &loaded->entries[i];
		raft_index index = loaded->start + i;
		struct payload payload;

		if (entry->type == RAFT_CHANGE &&
		    !configuration_is_whole(span_of(entry->buf.base, entry->buf.len)))
			return error_set(error, -EBADMSG,
					 "the raft log is corrupt at index %llu: the membership "
					 "entry is truncated",
					 index);
		if (entry->type != RAFT_COMMAND)
			continue;
		if (payload_open(span_of(entry->buf.base, entry->buf.len), index, &payload, error) <
		    0) {
			error_prefix(error, "the raft log is corrupt at index %llu", index);
			return -EBADMSG;
		}
		if (payload.term != entry->term)
			return error_set(error, -EBADMSG,
					 "the raft log is corrupt at index %llu: the entry has "
					 "term %llu, but its payload has term %" PRIu64,
					 index, entry->term, payload.term);
	}
	return 0;
}

static int check_length(const struct guard *guard, const struct loaded *loaded, struct error *error)
{
	raft_index last = last_of(loaded);
	uint64_t synced = guard->hard.synced_index;
	uint64_t applied = guard->options.store_applied_index;

	if (last < synced)
		return error_set(error, -EBADMSG,
				 "the raft log ends at index %llu, but was previously synced up to "
				 "index %" PRIu64
				 ": the last entries are corrupt or missing. " HOW_TO_MEND,
				 last, synced);
	if (last < applied && guard->hard.pulled_index < applied)
		return error_set(error, -EBADMSG,
				 "raft log entries are missing: the raft log ends at index %llu, "
				 "but the store has already applied %" PRIu64
				 " entries. " HOW_TO_MEND,
				 last, applied);
	return 0;
}

/* The term of an entry is recorded before the entry comes, so the log cannot be ahead of the record. */
static int check_term(const struct guard *guard, const struct loaded *loaded, struct error *error)
{
	raft_term last = last_term_of(loaded);
	uint64_t term = guard->hard.term;

	if (last <= term)
		return 0;
	return error_set(error, -EBADMSG,
			 "the raft hard state (saved term and vote) is corrupt or out of date: the "
			 "raft log contains an entry of term %llu, but the saved term is %" PRIu64
			 ". " HOW_TO_MEND,
			 last, term);
}

/* ---- loading ---- */

static void free_loaded(struct loaded *loaded, struct raft_snapshot *snapshot)
{
	for (size_t i = 0; i < loaded->count; i++)
		raft_free(loaded->entries[i].buf.base);
	raft_free(loaded->entries);
	wal_snapshot_free(snapshot);
}

static int note_members(struct guard *guard, const struct loaded *loaded, struct error *error)
{
	if (loaded->snapshot != NULL)
		guard_members_restored(guard, loaded->snapshot);
	return guard_members_logged(guard, loaded->start, loaded->entries, loaded->count, error);
}

static int check(struct guard *guard, const struct loaded *loaded)
{
	struct error *error = &guard->damage;
	int status = 0;

	if (guard_has(guard, GUARD_PAYLOAD))
		status = check_payloads(loaded, error);
	if (status == 0 && guard_has(guard, GUARD_MEMORY))
		status = check_length(guard, loaded, error);
	if (status == 0 && guard_has(guard, GUARD_MEMORY))
		status = check_term(guard, loaded, error);
	if (status == 0)
		status = note_members(guard, loaded, error);
	if (status < 0) {
		snprintf(guard->io.errmsg, sizeof guard->io.errmsg, "%.*s",
			 (int)sizeof guard->io.errmsg - 1, error->message);
		return RAFT_CORRUPT;
	}
	return 0;
}

/*
 * libraft makes a sole voter the leader without a new term. A standby may have received entries that this node lost before it
 * had stored them, and would take the entries that replace them for the same ones.
 */
static void begin_sole_voters_term(struct guard *guard)
{
	const struct raft_configuration *members = &guard->configuration[0];
	struct hardstate hard = guard->hard;

	for (unsigned i = 0; i < members->n; i++)
		if ((members->servers[i].role == RAFT_VOTER) !=
		    (members->servers[i].id == guard->raft->id))
			return;
	if (members->n < 2 || guard->failed)
		return;
	hard.term++;
	hard.vote = guard->raft->id;
	guard_save(guard, &hard);
}

int guard_load(struct raft_io *io, raft_term *term, raft_id *vote, struct raft_snapshot **snapshot,
	       raft_index *start, struct raft_entry *entries[], size_t *count)
{
	struct guard *guard = io->impl;
	int status = guard->inner->load(guard->inner, term, vote, snapshot, start, entries, count);

	if (status != 0)
		return guard_inner_status(guard, status);
	struct loaded loaded = {
		.snapshot = *snapshot,
		.start = *start,
		.entries = *entries,
		.count = *count,
	};

	status = check(guard, &loaded);
	if (status != 0) {
		free_loaded(&loaded, *snapshot);
		return status;
	}
	guard_repair_loaded(guard, last_of(&loaded));
	begin_sole_voters_term(guard);
	if (guard->failed) {
		free_loaded(&loaded, *snapshot);
		return RAFT_IOERR;
	}
	*term = guard->hard.term;
	*vote = guard->hard.vote;
	for (size_t i = 0; i < loaded.count; i++) {
		/*
		 * libraft 0.15 frees a batch while messages still refer to it, and then once more: so there
		 * are none.
		 */
		ASSERT(loaded.entries[i].batch == NULL);
		guard->log_bytes += loaded.entries[i].buf.len;
	}
	return 0;
}
