#include "raft/engine/instance.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory.h"
#include "raft/engine/libraft.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define NEVER_THRESHOLD (1u << 30)
#define PATH_BYTES      4096
/*
 * A leader that has sent a snapshot sends nothing else to that member until it answers or this time is over.
 * The snapshot is a tiny manifest, but the member then closes raft to pull records, and cannot say when it is
 * back. If it had to wait for longer than the kept log lasts under load, it would never catch up.
 */
#define INSTALL_TIMEOUT_MS 1000

/*
 * An entry that is written alone takes a whole block of the disk, however small it is. So the log may take
 * DISK_FACTOR times as much on disk as in memory, and a small entry counts for more when the log is cut.
 */
#define DISK_FACTOR       4u
#define ENTRY_BYTES_LEAST (WAL_BLOCK_BYTES / DISK_FACTOR)
#define CLEANING_WAIT_MS  10000 /* for members that lag, before the log is cleaned without them */

bool instance_is_leader(const struct instance *instance)
{
	return instance != NULL && instance->raft.state == RAFT_LEADER;
}

uint64_t instance_last_term(const struct instance *instance)
{
	const struct raft *raft = &instance->raft;
	const struct raft_entry *entry = guard_entry(raft, raft->last_stored);

	return entry != NULL ? entry->term : raft->log.snapshot.last_term;
}

uint64_t instance_snapshot_index(const struct instance *instance)
{
	return instance->raft.log.snapshot.last_index;
}

/* A member that lacks entries which this leader cuts off has to pull records. Up to this index none should. */
static bool others_have(const struct instance *instance, uint64_t index)
{
	const struct raft *raft = &instance->raft;

	if (!instance_is_leader(instance) ||
	    clock_monotonic_ms() - instance->cleaning_since_ms > CLEANING_WAIT_MS)
		return true;
	for (unsigned i = 0; i < raft->configuration.n; i++)
		if (raft->configuration.servers[i].id != raft->id &&
		    raft->leader_state.progress[i].match_index < index)
			return false;
	return true;
}

/* The last entry that a snapshot can and should cut off now, to clean the log; 0: none. */
static uint64_t old_index(struct instance *instance)
{
	uint64_t index = instance->cleaning_since_ms != 0 ? wal_old_index(instance->io.wal) : 0;

	/* One entry always stays before a snapshot (guard_snapshot_put). */
	return index > 0 && index < UINT64_MAX && instance->raft.last_applied > index + 1 &&
			       others_have(instance, index)
		       ? index
		       : 0;
}

bool instance_clean_log(struct instance *instance)
{
	if (instance->cleaning_since_ms == 0) {
		instance->cleaning_since_ms = clock_monotonic_ms();
		wal_renew(instance->io.wal);
	}
	if (wal_old_index(instance->io.wal) != 0)
		return false;
	instance->cleaning_since_ms = 0;
	return true;
}

static bool is_long(struct instance *instance)
{
	struct raft *raft = &instance->raft;
	uint64_t entries = raft_last_index(raft) - raft->log.offset;
	uint64_t trailing = raft->snapshot.trailing;
	uint64_t cut = raft->last_applied > trailing ? raft->last_applied - trailing : 0;

	return guard_log_bytes(instance->guard) > instance->log_retained_bytes ||
	       wal_bytes(instance->io.wal, cut) > DISK_FACTOR * instance->log_retained_bytes ||
	       entries > LIMIT_LOG_ENTRIES / 2;
}

void instance_steer(struct instance *instance)
{
	bool cuts = is_long(instance) || old_index(instance) > 0;

	raft_set_snapshot_threshold(&instance->raft, cuts ? 1 : NEVER_THRESHOLD);
}

bool instance_cuts_log(const struct instance *instance)
{
	return instance->raft.snapshot.threshold != NEVER_THRESHOLD;
}

bool instance_wants_cut(struct instance *instance)
{
	return (is_long(instance) || instance->cleaning_since_ms != 0) &&
	       instance->raft.snapshot.pending.term == 0;
}

void instance_set_trailing(struct instance *instance, uint64_t index)
{
	const struct raft_entry *entry;
	uint64_t bytes = 0;
	uint64_t old = old_index(instance);
	unsigned trailing = 0;

	ASSERT(index > 0); /* no entry has index 0 */
	while (trailing < LIMIT_LOG_ENTRIES / 4 && (old == 0 || index - trailing > old + 1)) {
		entry = guard_entry(&instance->raft, index - trailing);
		if (entry == NULL)
			break;
		bytes += entry->buf.len > ENTRY_BYTES_LEAST ? entry->buf.len : ENTRY_BYTES_LEAST;
		if (bytes > instance->log_trailing_bytes)
			break;
		trailing++;
	}
	raft_set_snapshot_trailing(&instance->raft, trailing);
}

const struct raft_progress *instance_progress(const struct instance *instance, uint64_t id)
{
	if (!instance_is_leader(instance))
		return NULL;
	for (unsigned i = 0; i < instance->raft.configuration.n; i++)
		if (instance->raft.configuration.servers[i].id == id)
			return &instance->raft.leader_state.progress[i];
	return NULL;
}

/* ---- opening ---- */

static int open_hardstate(struct instance *instance, const struct instance_options *options,
			  struct hardstate *loaded, struct error *error)
{
	char path[PATH_BYTES];

	snprintf(path, sizeof path, "%s/hardstate", options->data_dir);
	int status =
		hardstate_file_open(&instance->hardstate, path, options->create, loaded, error);

	if (status == -ENOENT)
		error_prefix(error, "the data directory previously contained a raft log, but its "
				    "hard state (term and vote) is missing");
	return status;
}

static void make_io(struct instance *instance, const struct instance_options *options)
{
	const struct io_options io = {
		.wal = {.loop = options->loop,
			.directory = instance->directory,
			.segment_bytes = options->segment_bytes,
			.key = options->log_key,
			.writes = options->log_writes},
		.transport = options->transport,
		.endpoint_of = options->endpoint_of,
		.arg = options->arg,
	};

	snprintf(instance->directory, sizeof instance->directory, "%s/raft", options->data_dir);
	io_init(&instance->io, &io);
}

static void make_guard(struct instance *instance, const struct instance_options *options,
		       const struct hardstate *loaded)
{
	struct guard_options guard = {
		.rows = GUARD_ALL,
		.peer_in_flight_bytes = LIMIT_PEER_IN_FLIGHT_BYTES,
		.peer_in_flight_messages = 256,
		.keeper = hardstate_file_keeper(instance->hardstate),
		.loaded = *loaded,
		.store_applied_index = options->store_applied_index,
		.discarded_entries = &instance->io.discarded,
		.arg = options->arg,
		.became_leader = options->became_leader,
		.changed = options->changed,
		.fail = options->fail,
		.accepts_entries = options->accepts_entries,
	};
	struct fsm_downstream downstream = options->downstream;

	downstream.arg = options->arg;
	instance->fsm = fsm_new(&instance->raft, &downstream);
	instance->guard = guard_new(&instance->raft, &instance->io.raft_io, &guard);
	fsm_set_guard(instance->fsm, instance->guard);
}

static void configure(struct instance *instance, const struct instance_options *options)
{
	struct raft *raft = &instance->raft;

	raft_set_election_timeout(raft, (unsigned)options->election_timeout_ms);
	raft_set_heartbeat_timeout(raft, (unsigned)options->heartbeat_ms);
	raft_set_install_snapshot_timeout(raft, INSTALL_TIMEOUT_MS);
	raft_set_pre_vote(raft, true);
	raft_set_snapshot_threshold(raft, NEVER_THRESHOLD);
	raft_set_snapshot_trailing(raft, 0);
	instance->log_retained_bytes = options->log_retained_bytes;
	instance->log_trailing_bytes = options->log_trailing_bytes;
}

/* The guard and the io have the whole message. What libraft passes on is cut short. */
static int why_not(struct instance *instance, int status, struct error *error)
{
	const char *damage = guard_damage(instance->guard)->message;
	const char *failure = io_failure(&instance->io)->message;

	status = libraft_error(error, status,
			       damage[0] != '\0'    ? damage
			       : failure[0] != '\0' ? failure
						    : raft_errmsg(&instance->raft));
	error_prefix(error, "%s", instance->directory);
	return status;
}

static int start(struct instance *instance, const struct instance_options *options,
		 struct error *error)
{
	struct raft *raft = &instance->raft;
	int status = 0;

	configure(instance, options);
	if (options->first != NULL) {
		status = raft_bootstrap(raft, options->first);
		if (status != 0)
			return why_not(instance, status, error);
	}
	status = raft_start(raft);
	return status == 0 ? 0 : why_not(instance, status, error);
}

static void instance_free(struct instance *instance)
{
	if (instance->guard != NULL)
		guard_free(instance->guard);
	if (instance->fsm != NULL)
		fsm_free(instance->fsm);
	if (instance->hardstate != NULL)
		hardstate_file_close(instance->hardstate);
	memory_free(instance);
}

int instance_open(struct instance **into, const struct instance_options *options,
		  struct error *error)
{
	struct instance *instance = memory_zeroed(1, sizeof *instance);
	struct hardstate loaded = {0};
	int status = open_hardstate(instance, options, &loaded, error);

	if (status < 0) {
		instance_free(instance);
		return status;
	}
	make_io(instance, options);
	make_guard(instance, options, &loaded);
	status = raft_init(&instance->raft, guard_io(instance->guard), fsm_raft(instance->fsm),
			   options->node_id, options->endpoint);
	ASSERT(status == 0); /* it opens nothing yet, and memory never runs out here */
	uv_timer_init(options->loop, &instance->reaper);
	*into = instance;
	return start(instance, options, error);
}

static void on_reaped(uv_handle_t *handle)
{
	struct instance *instance = handle->data;
	void (*closed)(void *arg) = instance->closed;
	void *arg = instance->arg;

	instance_free(instance);
	closed(arg);
}

static void on_raft_closed(struct raft *raft)
{
	struct instance *instance = (struct instance *)raft;

	instance->reaper.data = instance;
	uv_close((uv_handle_t *)&instance->reaper, on_reaped);
}

void instance_close(struct instance *instance, void (*closed)(void *arg), void *arg)
{
	instance->closed = closed;
	instance->arg = arg;
	raft_close(&instance->raft, on_raft_closed);
}
