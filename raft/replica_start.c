/*
 * The data directory: whose it is. Opening, forming, starting raft.
 *
 *   stage of data_dir/peers   what a start does
 *   (no file)                 makes an instance, writes the file: NEW
 *   NEW                       forms or joins: cluster id into the file (FORMED) and into the store
 *   FORMED                    an initial member without a log begins it; raft starts: STARTED
 *   STARTED                   raft starts; a log or hard state that is missing is damage
 *
 * Everything here may touch the disk: it runs before the node serves, or once in its life.
 */
#include "raft/replica_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/random.h"
#include "raft/format/configuration.h"
#include "raft/format/payload.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static void path_in(const struct replica *replica, const char *name, char path[REPLICA_PATH_BYTES])
{
	int size = snprintf(path, REPLICA_PATH_BYTES, "%s/%s", replica->data_dir, name);

	ASSERT(size > 0 && size < REPLICA_PATH_BYTES);
}

/* ---- the directory ---- */

static int lock_directory(struct replica *replica, struct error *error)
{
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "raft", path);
	if (mkdir(path, 0700) < 0 && errno != EEXIST)
		return error_set_errno(error, errno, "cannot create %s", path);
	replica->lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (replica->lock < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	if (flock(replica->lock, LOCK_EX | LOCK_NB) < 0)
		return error_set_errno(error, errno, "%s is in use by another process", path);
	return 0;
}

/* A log was begun if there is a segment or a snapshot. */
static int find_log(struct replica *replica, bool *found, struct error *error)
{
	char path[REPLICA_PATH_BYTES];
	struct wal_listing listing;

	path_in(replica, "raft", path);
	int status = wal_list(path, &listing, error);

	if (status == -EBADMSG)
		error_prefix(error, "%s", path);
	if (status < 0)
		return status;
	*found = listing.segment_count > 0 || listing.has_snapshot;
	wal_listing_close(&listing);
	return 0;
}

/*
 * Remove the hard state of a log that was not begun: this node has told no peer anything that it must
 * remember.
 */
static int forget_hardstate(struct replica *replica, struct error *error)
{
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "hardstate", path);
	return unlink(path) == 0 || errno == ENOENT
		       ? 0
		       : error_set_errno(error, errno, "cannot remove %s", path);
}

static int make_peers(struct replica *replica, const char *path, struct error *error)
{
	struct store_identity identity;
	struct error ignored;

	bool has_log;
	int status = find_log(replica, &has_log, error);

	if (status < 0)
		return status;
	if (has_log || store_get_identity(replica->options.store, &identity, &ignored) == 0)
		return error_set(error, -EBADMSG,
				 "%s is missing, but the data directory is not empty; empty the "
				 "directory and add the node again under a new ID",
				 path);
	replica->peers =
		(struct peers){.node_id = replica->options.node_id, .instance = random_u64() | 1};
	return peers_save(path, &replica->peers, error);
}

static int load_peers(struct replica *replica, struct error *error)
{
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "peers", path);
	int status = peers_read(path, &replica->peers, error);

	if (status == -ENOENT)
		return make_peers(replica, path, error);
	if (status == 0 && replica->peers.node_id != replica->options.node_id)
		return error_set(error, -EEXIST,
				 "%s is the data directory of node %" PRIu64
				 ", but the configured node ID is %" PRIu64,
				 replica->data_dir, replica->peers.node_id,
				 replica->options.node_id);
	return status;
}

/* Check that the store is of the same cluster and node as the peers file. An empty store becomes that. */
static int claim_store(struct replica *replica, struct error *error)
{
	struct store_identity wanted = {.node_id = replica->options.node_id};
	struct store_identity found;

	memcpy(wanted.cluster_id, replica->peers.cluster_id, CLUSTER_ID_BYTES);
	int status = store_get_identity(replica->options.store, &found, error);

	if (status == -ENODATA)
		return store_set_identity(replica->options.store, &wanted, error);
	if (status < 0)
		return status;
	if (found.node_id != wanted.node_id ||
	    memcmp(found.cluster_id, wanted.cluster_id, CLUSTER_ID_BYTES) != 0)
		return error_set(error, -EEXIST,
				 "the store in %s belongs to another cluster or to node %" PRIu64,
				 replica->data_dir, found.node_id);
	return 0;
}

static int save_peers_now(struct replica *replica, struct error *error)
{
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "peers", path);
	return peers_save(path, &replica->peers, error);
}

/* ---- peers found later are saved off the loop ---- */

static void save_run(uv_work_t *work)
{
	struct replica *replica = work->data;
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "peers", path);
	replica->save_status =
		file_replace(path, buffer_span(&replica->save_bytes), &replica->save_error);
}

static void saved(uv_work_t *work, int status)
{
	struct replica *replica = work->data;

	(void)status;
	replica->saving = false;
	if (replica->save_status < 0)
		replica_fail(replica, &replica->save_error);
	else if (replica->save_wanted)
		replica_save_peers(replica);
}

void replica_save_peers(struct replica *replica)
{
	replica->save_wanted = replica->saving;
	if (replica->saving)
		return;
	buffer_clear(&replica->save_bytes);
	peers_encode(&replica->peers, &replica->save_bytes);
	replica->save.data = replica;
	replica->saving =
		uv_queue_work(replica->options.loop, &replica->save, save_run, saved) == 0;
}

/* ---- raft ---- */

static void own_endpoint(const struct replica *replica, char text[ENDPOINT_TEXT_BYTES])
{
	struct endpoint endpoint = {0};

	snprintf(endpoint.peer, sizeof endpoint.peer, "%s", replica->options.peer_advertise);
	snprintf(endpoint.client, sizeof endpoint.client, "%s", replica->options.client_advertise);
	endpoint_format(&endpoint, text);
}

static int open_with(struct replica *replica, struct instance_options *options, bool begin,
		     struct error *error)
{
	struct raft_configuration first;
	int status = begin ? forget_hardstate(replica, error) : 0;

	if (status < 0)
		return status;
	if (begin) {
		founding_first_configuration(&replica->founding, &first);
		options->first = &first;
	}
	status = instance_open(&replica->instance, options, error);
	if (begin)
		raft_configuration_close(&first);
	return status;
}

/* Removes the operator's file. Returns whether it existed. */
static bool take_accept_loss(struct replica *replica)
{
	char path[REPLICA_PATH_BYTES];

	path_in(replica, "accept-loss", path);
	return unlink(path) == 0;
}

void replica_step_repair(struct replica *replica)
{
	if (replica->instance != NULL && guard_awaits_repair(replica->instance->guard) &&
	    take_accept_loss(replica))
		guard_accept_loss(replica->instance->guard);
}

static int check_unapplied(const struct replica *replica, uint64_t applied_index,
			   struct error *error)
{
	struct raft *raft = &replica->instance->raft;
	int status = 0;

	for (uint64_t index = applied_index + 1; status == 0 && index <= raft_last_index(raft);
	     index++) {
		const struct raft_entry *entry = guard_entry(raft, index);
		struct payload payload;

		if (entry != NULL && entry->type == RAFT_COMMAND &&
		    payload_open(span_of(entry->buf.base, entry->buf.len), index, &payload,
				 error) == 0)
			status = replica->options.check_unapplied(replica->options.arg,
								  payload.body, error);
	}
	return status;
}

int replica_open_instance(struct replica *replica, bool bootstrap, struct error *error)
{
	struct instance_options options = {
		.loop = replica->options.loop,
		.transport = replica->transport,
		.data_dir = replica->data_dir,
		.node_id = replica->options.node_id,
		.endpoint = replica->founding.endpoint,
		.election_timeout_ms = replica->options.election_timeout_ms,
		.heartbeat_ms = replica->options.heartbeat_ms,
		.log_retained_bytes = replica->options.log_retained_bytes,
		.log_trailing_bytes = replica->options.log_trailing_bytes,
		.segment_bytes = replica->options.segment_bytes,
		.log_key = replica->peers.instance,
		.log_writes = replica->options.log_writes,
		.create = replica->peers.stage != PEERS_STARTED,
	};
	struct store_status store;
	bool has_log = true;

	if (replica->state == REPLICA_PULLING)
		options.election_timeout_ms *= WITNESS_ELECTION_FACTOR;
	ASSERT(replica->instance == NULL &&
	       (replica->state == REPLICA_RUNNING || replica->state == REPLICA_PULLING));
	store_get_status(replica->options.store, &store);
	options.store_applied_index = store.applied_index;
	replica_fill_instance_options(replica, &options);
	int status = bootstrap ? find_log(replica, &has_log, error) : 0;

	if (status == 0)
		status = open_with(replica, &options, !has_log, error);
	if (status == 0 && replica->starting && replica->options.check_unapplied != NULL)
		status = check_unapplied(replica, store.applied_index, error);
	if (status < 0)
		return status;
	/* A file that was left over from an earlier incident says nothing about this write. */
	if (guard_awaits_repair(replica->instance->guard))
		(void)take_accept_loss(replica);
	replica->instance->io.muted = replica->pull_wanted;
	if (replica->peers.stage != PEERS_STARTED) {
		replica->peers.stage = PEERS_STARTED;
		status = save_peers_now(replica, error);
	}
	log_info("replica", "raft started", "last_index=%llu snapshot_index=%" PRIu64 " members=%u",
		 raft_last_index(&replica->instance->raft),
		 instance_snapshot_index(replica->instance),
		 replica->instance->raft.configuration.n);
	replica_wake(replica);
	return status;
}

/* The cluster is known: record it, then start raft. */
static int leave_forming(struct replica *replica, struct error *error)
{
	bool initial = replica->peers.initial_count > 0;
	int status;

	if (replica->peers.stage == PEERS_NEW) {
		founding_finish(&replica->founding);
		replica->peers.formed_alone = replica->peers.initial_count == 1;
		replica->formed_ms = clock_monotonic_ms();
		initial = true;
	}
	status = save_peers_now(replica, error);
	if (status == 0)
		status = claim_store(replica, error);
	if (status < 0)
		return status;
	log_info("replica", initial ? "formed" : "joined", "cluster=%s", replica->cluster_name);
	replica->joining = !initial;
	replica_move(replica, REPLICA_RUNNING);
	return replica_open_instance(replica, initial, error);
}

/* Returns whether the log names this node in the role that it joins for, and the store does not need to catch up. */
static bool is_added(const struct replica *replica)
{
	if (replica->state != REPLICA_RUNNING || replica->instance == NULL || replica->pull_wanted)
		return false;
	const struct raft *raft = &replica->instance->raft;
	const struct raft_server *own = configuration_find(&raft->configuration, raft->id);

	return own != NULL && (own->role == RAFT_VOTER || !replica->options.joins_as_voter);
}

void replica_step_join(struct replica *replica)
{
	struct store_status store;

	if (!replica->joining || !is_added(replica))
		return;
	const struct raft *raft = &replica->instance->raft;

	if (replica->joined_index == 0 && raft->configuration_uncommitted_index == 0 &&
	    raft->configuration_index <= raft->last_applied &&
	    fsm_held(replica->instance->fsm) == 0)
		replica->joined_index = apply_put_index(replica->apply);
	store_get_status(replica->options.store, &store);
	if (replica->joined_index == 0 || store.applied_index < replica->joined_index)
		return;
	replica->joining = false;
	log_info("replica", "this node has caught up with the cluster that it joined",
		 "head=%" PRIu64, store.head);
}

/* Tell the operator which initial members are missing. Nothing else says why a cluster does not form. */
static void tell_missing(struct replica *replica)
{
	const struct founding *founding = &replica->founding;
	char text[512] = "";
	size_t used = 0;

	for (uint32_t i = 0; i < founding->roster.count && used < sizeof text; i++)
		if (founding->found[i].instance == 0)
			used += (size_t)snprintf(text + used, sizeof text - used,
						 "%s%" PRIu64 " at %s", used > 0 ? ", " : "",
						 founding->found[i].id,
						 founding->roster.members[i].endpoint.peer);
	if (used == 0)
		return;
	log_warn("replica",
		 "waiting for the other initial members: a new cluster cannot form until all of "
		 "them are reachable",
		 "missing=\"%s\"", text);
}

static void ask_initial_members(struct replica *replica)
{
	struct founding *founding = &replica->founding;

	if (founding_is_joining(founding) ||
	    clock_monotonic_ms() - replica->asked_ms < REPLICA_ASK_MS)
		return;
	replica->asked_ms = clock_monotonic_ms();
	if (replica->asked_ms - replica->missing_ms >= REPLICA_MISSING_MS) {
		replica->missing_ms = replica->asked_ms;
		tell_missing(replica);
		founding_forget(founding);
	}
	for (uint32_t i = 0; i < founding->roster.count; i++) {
		char text[ENDPOINT_TEXT_BYTES];

		if (!founding_must_ask(founding, i))
			continue;
		endpoint_format(&founding->roster.members[i].endpoint, text);
		transport_ask(replica->transport, founding->found[i].id, text);
	}
}

void replica_step_form(struct replica *replica)
{
	struct error error;

	if (replica->state != REPLICA_FORMING || replica->stop != STOP_NOT || replica->failed)
		return;
	/* Another instance may have appeared since the last member confirmed. */
	if (replica->peers.stage == PEERS_NEW && !founding_is_complete(&replica->founding))
		replica->founding_wanted = false;
	if (!replica->founding_wanted) {
		ask_initial_members(replica);
		return;
	}
	replica->founding_wanted = false;
	if (leave_forming(replica, &error) < 0)
		replica_fail(replica, &error);
}

/* ---- as a whole ---- */

static int read_roster(struct replica *replica, struct roster *roster, struct error *error)
{
	const struct replica_options *options = &replica->options;
	int status = roster_parse(options->initial_members, roster, error);

	if (status < 0) {
		error_prefix(error, "initial members");
		return status;
	}
	if (roster->count == 0) {
		roster->count = 1;
		roster->members[0].id = options->node_id;
		status = endpoint_set(&roster->members[0].endpoint, options->peer_advertise,
				      options->client_advertise, 0, error);
	}
	return status;
}

static int check_options(const struct replica_options *options, struct error *error)
{
	struct endpoint endpoint;

	if (options->node_id == 0)
		return error_set(error, -EINVAL,
				 "0 is not a valid node ID; use a positive integer");
	if (options->heartbeat_ms == 0 || options->election_timeout_ms < 2 * options->heartbeat_ms)
		return error_set(error, -EINVAL,
				 "the election timeout (%" PRIu64
				 " ms) must be at least twice the heartbeat interval (%" PRIu64
				 " ms)",
				 options->election_timeout_ms, options->heartbeat_ms);
	if (strlen(options->cluster_name) >= HANDSHAKE_NAME_BYTES)
		return error_set(error, -EINVAL, "the cluster name is longer than %d bytes",
				 HANDSHAKE_NAME_BYTES - 1);
	return endpoint_set(&endpoint, options->peer_advertise, options->client_advertise, 0,
			    error);
}

static void begin_forming(struct replica *replica)
{
	const struct replica_options *options = &replica->options;
	const struct roster_member *own = roster_find(&replica->founding.roster, options->node_id);
	struct address there, here;
	struct error error;

	if (own == NULL) {
		log_info("replica", "waiting to be added to a cluster", "cluster=%s",
			 replica->cluster_name);
		return;
	}
	log_info("replica", "forming", "cluster=%s", replica->cluster_name);
	replica->missing_ms = clock_monotonic_ms();
	if (address_parse(own->endpoint.peer, &there, &error) == 0 &&
	    address_parse(options->peer_advertise, &here, &error) == 0 && there.port != here.port)
		log_warn("replica",
			 "this node's port in the initial-members setting differs from the port in "
			 "the peer-listen setting",
			 "there=%s here=%s", own->endpoint.peer, options->peer_advertise);
}

static int start_or_form(struct replica *replica, struct error *error)
{
	int status = 0;

	if (replica->peers.stage != PEERS_NEW) {
		status = claim_store(replica, error);
		if (status < 0)
			return status;
		replica->state = REPLICA_RUNNING;
		replica->removed = replica->peers.removed;
		if (replica->removed)
			log_error("replica",
				  "this node was removed from the cluster and should be stopped",
				  "reason=\"a member reported the removal before this start\"");
		bool initial = replica->peers.initial_count > 0;

		status = replica_open_instance(
			replica, initial && replica->peers.stage == PEERS_FORMED, error);
		replica->joining =
			!initial && (replica->options.joins_as_voter || !is_added(replica));
		return status;
	}
	if (founding_is_complete(&replica->founding))
		return leave_forming(replica, error);
	begin_forming(replica);
	return 0;
}

/*
 * Only an empty node reads initial-members. Nodes that each ran once before the list was set would be separate clusters behind one
 * URL. With auto-join, empty nodes join such a cluster, so one node may keep its own: the one with the lowest ID.
 */
static int check_roster_is_used(const struct replica *replica, const struct roster *roster,
				struct error *error)
{
	const bool is_first = roster->members[0].id == replica->options.node_id;

	if (!replica->peers.formed_alone || !peers_is_alone(&replica->peers) ||
	    (is_first && (roster->count == 1 || replica->options.auto_join)))
		return 0;
	return error_set(error, -EEXIST,
			 "initial-members lists other nodes, but this node has already formed a "
			 "cluster of its own in %s. To discard its events and use the list, empty "
			 "that directory. To keep them, remove %s until another node has "
			 "joined or was added with `annal cluster add`",
			 replica->data_dir,
			 replica->options.auto_join ? "the setting and auto-join" : "the setting");
}

static int open_parts(struct replica *replica, struct error *error)
{
	struct transport_options transport = {.loop = replica->options.loop,
					      .listen = replica->options.peer_listen,
					      .node_id = replica->options.node_id,
					      .heartbeat_ms = replica->options.heartbeat_ms,
					      .same_user_only = replica->options.same_user_only,
					      .identity = replica->options.identity};
	struct roster roster;
	int status = read_roster(replica, &roster, error);

	if (status == 0)
		status = lock_directory(replica, error);
	if (status == 0)
		status = load_peers(replica, error);
	if (status == 0)
		status = check_roster_is_used(replica, &roster, error);
	if (status < 0)
		return status;
	founding_init(&replica->founding, replica->options.node_id, replica->cluster_name, &roster,
		      &replica->peers);
	replica->founding.level = replica->options.first_level;
	replica->founding.run = random_u64();
	own_endpoint(replica, replica->founding.endpoint);
	replica_fill_transport_options(replica, &transport);
	return transport_open(&replica->transport, &transport, error);
}

static void copy_options(struct replica *replica, const struct replica_options *options)
{
	replica->options = *options;
	snprintf(replica->data_dir, sizeof replica->data_dir, "%s", options->data_dir);
	snprintf(replica->cluster_name, sizeof replica->cluster_name, "%s", options->cluster_name);
	replica->options.data_dir = replica->data_dir;
	replica->options.cluster_name = replica->cluster_name;
	replica->lock = -1;
	buffer_init(&replica->save_bytes);
}

static void free_unstarted(struct replica *replica)
{
	if (replica->lock >= 0)
		close(replica->lock);
	memory_free(replica);
}

int replica_start(struct replica **into, const struct replica_options *options, struct error *error)
{
	struct replica *replica;
	int status = check_options(options, error);

	if (status < 0)
		return status;
	replica = memory_zeroed(1, sizeof *replica);
	copy_options(replica, options);
	status = open_parts(replica, error);
	if (status < 0) {
		free_unstarted(replica);
		return status;
	}
	bool was_started = replica->peers.stage == PEERS_STARTED;

	replica_open_handles(replica);
	replica->starting = true;
	status = start_or_form(replica, error);
	replica->starting = false;
	if (replica->failed) {
		status = replica->start_error.code != 0 ? replica->start_error.code : -EIO;
		*error = replica->start_error;
	}
	if (status < 0) {
		replica_abandon(replica);
		return status;
	}
	if (replica->instance != NULL)
		replica_compare_address(replica);
	if (replica->instance != NULL && was_started)
		replica_ask_itself(replica);
	*into = replica;
	return 0;
}
