/*
 * Start: ports, then the data folder, then store, replica and services; whatever fails leaves what was
 * there before as it was. Stop, in steps:
 *
 *   SERVING ──node_stop──► DRAINING ──replica stopped──► ANSWERING ──nothing in flight──► CLOSING ──► GONE
 *              no new        appends in flight are          reads end     (or a second)    output is sent,
 *              connections,  decided, leadership is         connections are                everything is
 *              no new work   handed over                    read no more                   freed, flushed
 */
#include "node/node.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/service.h"
#include "base/tls/identity.h"
#include "base/version.h"
#include "node/access/access.h"
#include "node/access/accounts.h"
#include "node/access/providers.h"
#include "node/accounts/admission.h"
#include "node/accounts/audit_writer.h"
#include "node/accounts/certificates.h"
#include "node/backup/backup.h"
#include "node/catch_up/catch_up.h"
#include "node/catch_up/idle_log.h"
#include "node/client_state/checkpoint_wait.h"
#include "node/client_state/claim.h"
#include "node/cluster/auto_join.h"
#include "node/cluster/disk_pressure.h"
#include "node/cluster/divergence.h"
#include "node/cluster/leader_contact.h"
#include "node/cluster/level_watch.h"
#include "node/cluster/member_file.h"
#include "node/cluster/member_monitor.h"
#include "node/cluster/stall.h"
#include "node/core/container.h"
#include "node/core/data_dir.h"
#include "node/core/page_pool.h"
#include "node/dispatch.h"
#include "node/group/groups.h"
#include "node/http/exchange.h"
#include "node/http/health.h"
#include "node/kurrent/service.h"
#include "node/leader/intake.h"
#include "node/leader/read_point.h"
#include "node/leader/route.h"
#include "node/lifecycle/expirer.h"
#include "node/lifecycle/scrubber.h"
#include "node/metrics/sampler.h"
#include "node/net/connection.h"
#include "node/net/input_budget.h"
#include "node/net/listener.h"
#include "node/read/read_queue.h"
#include "node/request/deadline.h"
#include "node/subscribe/notify.h"
#include "node/timer/scheduler.h"
#include "node/write/append.h"
#include "node/write/pending_write.h"
#include "storage/tables/kv.h"
#include <errno.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#define ANSWERING_MS 1000 /* for what is in flight when the replica has stopped */
#define CLOSING_MS   500  /* for the last answers to leave */
#define STEP_MS      10

enum node_state { NODE_SERVING, NODE_DRAINING, NODE_ANSWERING, NODE_CLOSING, NODE_GONE };

struct node_inside {
	enum node_state state;
	int lock_fd;
	struct data_dir_owner owner;
	struct audit_writer *audit;
	struct providers *providers; /* until start_access */
	struct auto_join *auto_join;
	struct signals *signals; /* NULL until signals are handled */
	bool restarts;
	bool is_asked_to_stop; /* a leader keeps SERVING until its waiting writes have started */
	bool owes_leader_line; /* to a fixture for KurrentDB */
	uv_loop_t loop;
	uv_async_t posted;
	uv_prepare_t turn; /* forgets the cached status, keeps the wheel of deadlines turning */
	uv_timer_t wheel;  /* active while a request waits */
	uv_timer_t step;   /* while stopping */
	int64_t step_until_ms;
};

/* ---- the turn of the loop ---- */

static void on_posted(uv_async_t *async)
{
	node_run_posts(async->data);
}

static void wake_loop(void *arg)
{
	uv_async_send(arg);
}

static void on_wheel(uv_timer_t *timer)
{
	struct node *node = timer->data;

	deadlines_advance(node->deadlines, clock_monotonic_ms());
	if (node->deadlines->count == 0)
		uv_timer_stop(timer);
}

static void on_turn(uv_prepare_t *prepare)
{
	struct node *node = prepare->data;
	struct node_inside *inside = node->inside;

	node->status_is_fresh = false;
	if (node->deadlines->count > 0 && !uv_is_active((uv_handle_t *)&inside->wheel))
		uv_timer_start(&inside->wheel, on_wheel, DEADLINE_TICK_MS, DEADLINE_TICK_MS);
	if (inside->owes_leader_line && inside->state == NODE_SERVING && health_has_started(node)) {
		inside->owes_leader_line = false;
		container_announce_leader(&node->settings);
	}
}

/* ---- what the replica tells ---- */

static void on_fail(void *arg, const struct error *error)
{
	node_fail(arg, error);
}

static void on_changed(void *arg)
{
	struct node *node = arg;

	node->status_is_fresh = false;
	if (node->inside->state >= NODE_ANSWERING)
		return;
	leader_contact_changed(node->contact);
	member_monitor_changed(node->member_monitor);
	groups_role_changed(node->groups);
	scheduler_wake(node->scheduler);
	router_changed(node->router);
	read_points_role_changed(node->read_points);
	notifier_role_changed(node->notifier);
	level_watch_check(node);
	member_file_update(node);
}

static bool on_stamp(void *arg, int64_t *time_ns)
{
	return member_monitor_stamp(((struct node *)arg)->member_monitor, time_ns);
}

/* Records were applied by the replica, or pulled from another node. */
static void on_applied(void *arg, uint64_t first, uint64_t last)
{
	struct node *node = arg;

	node->applied_position = last;
	access_applied(node->access); /* first: it ends subscriptions that must not get these */
	if (node->awaited_by.reads)
		read_points_advance(node->read_points, last);
	if (node->awaited_by.subscriptions)
		notifier_applied(node->notifier, first, last);
	if (node->awaited_by.groups)
		groups_applied(node->groups, last);
	if (node->awaited_by.checkpoints)
		checkpoint_waits_applied(node->checkpoint_waits, first, last);
	scheduler_wake(node->scheduler);
}

static void on_pull(void *arg, const struct manifest *manifest)
{
	struct node *node = arg;

	catch_up_pull(node->catch_up, manifest);
}

/* ---- start ---- */

static enum node_exit bind_ports(const struct node_settings *settings,
				 struct listener_sockets *clients, struct error *error)
{
	struct listener_sockets peers, http;

	if (listener_bind(&settings->client_address, "client-listen", clients, error) != 0)
		return NODE_EXIT_PORT;
	if (settings->http_listen[0] != '\0') {
		if (listener_bind(&settings->http_address, "http-listen", &http, error) != 0) {
			listener_close_sockets(clients);
			return NODE_EXIT_PORT;
		}
		listener_add_http(clients, &http);
	}
	/* The replica listens there later. This only finds out in time whether it can. */
	if (listener_bind(&settings->peer_address, "peer-listen", &peers, error) != 0) {
		listener_close_sockets(clients);
		return NODE_EXIT_PORT;
	}
	listener_close_sockets(&peers);
	return NODE_EXIT_OK;
}

static enum node_exit exit_of_store(int status)
{
	if (status == -ELIBBAD) /* the data is intact, but this program uses the wrong LMDB */
		return NODE_EXIT_USAGE;
	return node_exit_of_data(status);
}

static enum node_exit exit_of_replica(int status)
{
	switch (status) {
	case -EADDRINUSE:
	case -EADDRNOTAVAIL:
		return NODE_EXIT_PORT;
	case -EEXIST:
		return NODE_EXIT_OTHER;
	case -EINVAL:
	case -ENOSYS:
		return NODE_EXIT_USAGE;
	default:
		return node_exit_of_data(status);
	}
}

static enum node_exit open_store(struct node *node, struct error *error)
{
	char path[SETTING_TEXT_BYTES + 16];
	const struct kv_lmdb_options kv_options = {.path = path, .create = true};
	struct store_options options = {.tail_bytes_max = node->settings.tail_bytes,
					.level_highest = node->settings.level_highest,
					.packing = node_settings_packing(&node->settings)};

	snprintf(path, sizeof path, "%s/store", node->settings.data_dir);
	int is_corrupt = data_dir_is_corrupt(node->settings.data_dir, error);
	int status = is_corrupt < 0 ? is_corrupt : kv_lmdb_open(&options.kv, &kv_options, error);

	if (status == 0 && is_corrupt)
		options.kv->is_corrupt = true;
	if (status == 0)
		status = store_open(&node->store, &options, error);
	if (status != 0)
		return exit_of_store(status);
	struct store_identity identity;

	if (store_get_identity(node->store, &identity, error) == 0 &&
	    identity.node_id != node->settings.node_id) {
		error_set(error, -EEXIST,
			  "data directory %s belongs to node %llu, but node-id is set to %llu",
			  node->settings.data_dir, (unsigned long long)identity.node_id,
			  (unsigned long long)node->settings.node_id);
		store_close(node->store);
		return NODE_EXIT_OTHER;
	}
	return NODE_EXIT_OK;
}

static int begin_loop(struct node *node, struct error *error)
{
	struct node_inside *inside = node->inside;
	uv_loop_t *loop = &inside->loop;
	int status = uv_loop_init(loop);

	if (status != 0)
		return error_set_errno(error, -status, "cannot create an event loop");
	node->loop = loop;
	uv_async_init(loop, &inside->posted, on_posted);
	inside->posted.data = node;
	mailbox_init(&node->posts, wake_loop, &inside->posted);
	uv_prepare_init(loop, &inside->turn);
	inside->turn.data = node;
	uv_prepare_start(&inside->turn, on_turn);
	inside->owes_leader_line = container_replaces_kurrentdb();
	uv_timer_init(loop, &inside->wheel);
	inside->wheel.data = node;
	uv_timer_init(loop, &inside->step);
	inside->step.data = node;
	return 0;
}

static void restart(struct node *node)
{
	node->inside->restarts = true;
	node_stop(node);
}

static void begin_services(struct node *node)
{
	const struct flusher_options flusher = {.store = node->store,
						.tail_bytes = node->settings.tail_bytes / 2,
						.age_ms = LIMIT_FLUSH_AGE_MS,
						.room = node_settings_scrub_room(&node->settings),
						.failed = on_fail,
						.arg = node};

	node->counters = memory_zeroed(1, sizeof *node->counters);
	node->input = memory_zeroed(1, sizeof *node->input);
	node->session_handlers = &dispatch_handlers;
	node->http = &http_translation;
	node->http2 = &grpc_translation;
	node->grpc_service = &kurrent_service;
	node->page_pool = page_pool_new();
	node->deadlines = deadlines_new(clock_monotonic_ms());
	node->flusher = flusher_new(&flusher);
	node->workers = workers_new(2 * (uint32_t)node->settings.read_threads, "annal-read");
	node->appends = append_service_new(node);
	node->append_acks = &groups_append_acks;
	node->groups = groups_new(node, on_stamp);
	node->claims = claims_new();
	node->checkpoint_waits = checkpoint_waits_new(node);
	node->router = router_new(node);
	node->read_points = read_points_new(node);
	node->read_queue = read_queue_new(node);
	node->applied = on_applied;
	node->notifier = notifier_new(node);
	node->idle_log = idle_log_new(node);
	node->catch_up = catch_up_new(node);
	node->backup = backup_service_new(node);
	node->stall_watch = stall_watch_new(node);
	node->contact = leader_contact_new(node);
	node->member_monitor = member_monitor_new(node, level_watch_check);
	node->inside->auto_join = auto_join_new(node, restart);
	node->disk_pressure = disk_pressure_new(node);
	node->divergence = divergence_new(node);
	node->sampler = sampler_new(node);
	node->certificates = certificates_new(node);
	node->expirer = expirer_new(node);
	node->scheduler = scheduler_new(node);
	node->scrubber = scrubber_new(node);
}

static void on_rights_changed(struct node *node)
{
	notifier_rights_changed(node->notifier);
}

static void note_account(void *has_accounts, struct span bytes)
{
	struct account account;
	struct record record;

	*(bool *)has_accounts |= record_parse(bytes, &record) != 0 ||
				 account_parse(&record, &account) != 0 || !account.deleted;
}

static int reject_accounts(struct error *error)
{
	return error_set(error, -ENOSYS,
			 "the store has users or tokens, but this node has no cluster key, so it "
			 "would require no login. Set cluster-key-file to the cluster's existing "
			 "key. If it has none, or this is a copy for another cluster, create one "
			 "with `annald --make-cluster-key FILE`. To leave the node open, set "
			 "allow-plain = yes (ANNAL_ALLOW_PLAIN=yes)");
}

/* After a crash, the only accounts may be in Raft entries that were never flushed to the store. */
static int check_command_has_no_accounts(void *node, struct span command, struct error *error)
{
	(void)node;
	return accounts_are_in_command(command) ? reject_accounts(error) : 0;
}

/* Returns -ENOSYS if the store has accounts, which a node without a cluster key would ignore. */
static int check_has_no_accounts(struct node *node, struct error *error)
{
	bool has_accounts = false;
	int status = accounts_visit(node->store, note_account, &has_accounts, error);

	return status == 0 && has_accounts ? reject_accounts(error) : status;
}

/* With a cluster key, clients must authenticate. */
static int start_access(struct node *node, struct error *error)
{
	const struct access_options options = {.open = node->settings.allow_plain,
					       .first_again = node->settings.reset_login,
					       .providers = node->inside->providers,
					       .changed = on_rights_changed};

	if (node->identity == NULL && node->settings.simulated_token == NULL)
		return certificates_may_be_open(&node->settings)
			       ? 0
			       : check_has_no_accounts(node, error);
	int status = access_new(&node->access, node, &options, error);

	if (status != 0)
		return status;
	node->admission = admission_new(node, dispatch_admitted);
	node->inside->audit = audit_writer_new(node);
	return 0;
}

static int start_replica(struct node *node, struct error *error)
{
	const struct node_settings *settings = &node->settings;
	const int is_joining = auto_join_is_unfinished(settings, error);

	if (is_joining < 0)
		return is_joining;
	struct replica_options options = {
		.loop = node->loop,
		.store = node->store,
		.flusher = node->flusher,
		.data_dir = settings->data_dir,
		.kept_file = "lock",
		.cluster_name = settings->cluster_name,
		.node_id = settings->node_id,
		.peer_listen = settings->peer_address,
		.identity = node->identity,
		.same_user_only = settings->same_user_only,
		.first_level = (uint16_t)level_watch_allowed_here(node),
		.auto_join = settings->auto_join,
		.joins_as_voter = is_joining > 0,
		.election_timeout_ms = settings->election_timeout_ms,
		.heartbeat_ms = settings->heartbeat_ms,
		.pack_log = settings->pack_log,
		.log_retained_bytes = settings->log_retained_bytes,
		.log_trailing_bytes = settings->log_trailing_bytes,
		.segment_bytes = settings->segment_bytes,
		.disk_free_bytes = settings->disk_free_bytes,
		.log_writes = &node->counters->syncs,
		.arg = node,
		.changed = on_changed,
		.stamp = on_stamp,
		.applied = on_applied,
		.pull = on_pull,
		.fail = on_fail,
	};

	if (node->access == NULL && !certificates_may_be_open(settings))
		options.check_unapplied = check_command_has_no_accounts;
	snprintf(options.peer_advertise, sizeof options.peer_advertise, "%.*s",
		 ADDRESS_TEXT_BYTES - 1, settings->peer_advertise);
	snprintf(options.client_advertise, sizeof options.client_advertise, "%.*s",
		 ADDRESS_TEXT_BYTES - 1, settings->client_advertise);
	snprintf(options.initial_members, sizeof options.initial_members, "%s",
		 settings->initial_members);
	return replica_start(&node->replica, &options, error);
}

/* The process ends after this. Threads that run are left alone, but the files are closed properly. */
static enum node_exit give_up(struct node *node, enum node_exit code)
{
	flusher_free(node->flusher);
	store_close(node->store);
	return code;
}

static enum node_exit start_locked(struct node *node, struct listener_sockets *clients,
				   struct error *error)
{
	int status = auto_join_choose_id(&node->settings, error);
	enum node_exit code = status == 0 ? open_store(node, error) : node_exit_of_data(status);

	if (code != NODE_EXIT_OK) {
		listener_close_sockets(clients);
		return code;
	}
	if (begin_loop(node, error) != 0) {
		listener_close_sockets(clients);
		store_close(node->store);
		return NODE_EXIT_FAILED;
	}
	begin_services(node);
	status = start_access(node, error);
	if (status != 0) {
		listener_close_sockets(clients);
		return give_up(node, status == -ENOSYS ? NODE_EXIT_USAGE : exit_of_store(status));
	}
	status = start_replica(node, error);
	if (status != 0) {
		listener_close_sockets(clients);
		return give_up(node, exit_of_replica(status));
	}
	if (listener_new(&node->listener, node, clients, error) != 0)
		return give_up(node, NODE_EXIT_PORT);
	return NODE_EXIT_OK;
}

static bool read_providers(const struct node_settings *settings, struct providers **providers,
			   struct error *error)
{
	bool has_file = settings->providers_file[0] != '\0';

	*providers = has_file ? providers_load(settings->providers_file, NULL, error) : NULL;
	return !has_file || *providers != NULL;
}

enum node_exit node_start(struct node **node, const struct node_settings *settings,
			  struct error *error)
{
	struct data_dir_owner owner;
	struct listener_sockets clients;
	struct providers *providers;
	struct tls_identity *identity;
	struct node *made;
	int lock_fd;

	if (auto_join_check(settings, error) != 0 ||
	    certificates_read(settings, &identity, error) != 0 ||
	    certificates_check(settings, error) != 0 ||
	    !read_providers(settings, &providers, error))
		return NODE_EXIT_USAGE;
	int status = data_dir_check(settings->data_dir, settings->cluster_name, &lock_fd, error);

	if (status != 0)
		return status == -EXDEV || status == -EEXIST ? NODE_EXIT_OTHER
							     : node_exit_of_data(status);
	enum node_exit code = bind_ports(settings, &clients, error);

	if (code != NODE_EXIT_OK)
		return code;
	data_dir_find_owner(settings->data_dir, &owner);
	if (data_dir_make(settings->data_dir, settings->cluster_name, &lock_fd, error) != 0)
		return NODE_EXIT_DIRECTORY;
	made = memory_zeroed(1, sizeof *made);
	made->inside = memory_zeroed(1, sizeof *made->inside);
	made->inside->lock_fd = lock_fd;
	made->inside->owner = owner;
	made->inside->providers = providers;
	made->settings = *settings;
	made->identity = identity;
	made->started_ms = clock_monotonic_ms();
	code = start_locked(made, &clients, error);
	if (code != NODE_EXIT_OK)
		return code;
	log_info("node", "started", "version=%s client=%s peer=%s data=%s head=%llu",
		 version_text(), settings->client_advertise, settings->peer_advertise,
		 settings->data_dir, (unsigned long long)store_head(made->store));
	listener_warn_of_few_files(settings);
	certificates_tell(made->certificates);
	level_watch_report_hold(made);
	*node = made;
	return NODE_EXIT_OK;
}

/* ---- stop ---- */

static void move_to(struct node *node, enum node_state state)
{
	ASSERT(state == node->inside->state + 1);
	node->inside->state = state;
}

static void close_handles(struct node_inside *inside)
{
	uv_timer_stop(&inside->wheel);
	uv_close((uv_handle_t *)&inside->turn, NULL);
	uv_close((uv_handle_t *)&inside->wheel, NULL);
	uv_close((uv_handle_t *)&inside->step, NULL);
	uv_close((uv_handle_t *)&inside->posted, NULL);
}

/* Sessions go first, then the parts that work for them, then what those stand on. */
static void take_down(struct node *node)
{
	move_to(node, NODE_GONE);
	connections_kill_all(listener_connections(node->listener));
	audit_writer_free(node->inside->audit);
	admission_free(node->admission);
	workers_free(node->workers);
	access_stop(node->access);
	backup_service_stop(node->backup);
	backup_service_join(node->backup);
	node_run_posts(node);
	backup_service_free(node->backup);
	access_free(node->access);
	expirer_free(node->expirer);
	scheduler_free(node->scheduler);
	scrubber_free(node->scrubber);
	leader_contact_free(node->contact);
	stall_watch_free(node->stall_watch);
	member_monitor_free(node->member_monitor);
	auto_join_free(node->inside->auto_join);
	disk_pressure_free(node->disk_pressure);
	divergence_free(node->divergence);
	sampler_free(node->sampler);
	certificates_free(node->certificates);
	signals_free(node->inside->signals);
	catch_up_free(node->catch_up);
	idle_log_free(node->idle_log);
	groups_free(node->groups);
	read_points_free(node->read_points);
	read_queue_free(node->read_queue);
	notifier_free(node->notifier);
	router_free(node->router);
	checkpoint_waits_free(node->checkpoint_waits);
	claims_free(node->claims);
	append_service_free(node->appends);
	listener_free(node->listener);
	deadlines_free(node->deadlines);
	close_handles(node->inside);
}

static void on_step(uv_timer_t *timer)
{
	struct node *node = timer->data;
	struct node_inside *inside = node->inside;
	struct connections *connections = listener_connections(node->listener);
	bool over = clock_monotonic_ms() >= inside->step_until_ms;

	if (inside->state == NODE_ANSWERING) {
		if (!over && connections_requests_in_flight(connections) > 0)
			return;
		move_to(node, NODE_CLOSING);
		inside->step_until_ms = clock_monotonic_ms() + CLOSING_MS;
		connections_close_all(connections);
	} else if (over || connections_count(connections) == 0) {
		take_down(node);
	}
}

static void on_replica_stopped(void *arg)
{
	struct node *node = arg;
	struct node_inside *inside = node->inside;

	move_to(node, NODE_ANSWERING);
	connections_stop_reading(listener_connections(node->listener));
	inside->step_until_ms = clock_monotonic_ms() + ANSWERING_MS;
	uv_timer_start(&inside->step, on_step, 0, STEP_MS);
}

static void on_intake_drained(void *arg)
{
	struct node *node = arg;

	audit_writer_flush(node->inside->audit);
	node->stopping = true;
	move_to(node, NODE_DRAINING);
	listener_stop(node->listener);
	notifier_stop(node->notifier);
	groups_role_changed(node->groups);
	backup_service_stop(node->backup);
	replica_stop(node->replica, NODE_GRACE_MS, on_replica_stopped, node);
}

void node_stop(struct node *node)
{
	if (node->inside->is_asked_to_stop)
		return;
	node->inside->is_asked_to_stop = true;
	log_info("node", "stopping", "");
	if (!node->inside->restarts)
		service_tell("STOPPING=1");
	intake_drain(router_intake(node->router), LIMIT_TRANSFER_DRAIN_MS, on_intake_drained, node);
}

void node_handle_signals(struct node *node, const struct signal_source *source,
			 const struct reload_origin *origin)
{
	node->inside->signals = signals_new(node, source, origin, node_stop);
}

bool node_run(struct node *node)
{
	struct node_inside *inside = node->inside;

	uv_run(node->loop, UV_RUN_DEFAULT);
	ASSERT(inside->state == NODE_GONE);
	replica_free(node->replica);
	flusher_free(node->flusher);
	node_record_corruption(node);
	store_close(node->store);
	mailbox_close(&node->posts);
	int status = uv_loop_close(node->loop);

	if (status != 0)
		log_debug("node", "a libuv handle was still open at shutdown", "reason=\"%s\"",
			  uv_strerror(status));
	struct error error;

	if (data_dir_give_to_owner(node->settings.data_dir, &inside->owner, &error) != 0)
		log_warn("node", "root may still own files in the data directory", "reason=\"%s\"",
			 error.message);
	close(inside->lock_fd);
	requests_free_kept(node);
	pending_writes_free_kept(node);
	memory_free(node->counters);
	memory_free(node->input);
	page_pool_free(node->page_pool);
	tls_identity_free(node->identity);
	bool restarts = inside->restarts;

	memory_free(inside);
	memory_free(node);
	log_info("node", "stopped", "");
	return restarts;
}
