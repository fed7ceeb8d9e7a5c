/*
 * What the parts of one node share: the struct that holds them, the way back to the loop, the status of
 * the replica, and the end when nothing may be written any more. No static state: several nodes can live
 * in one process.
 */
#ifndef NODE_CORE_H
#define NODE_CORE_H

#include "base/free_list.h"
#include "base/hash_table.h"
#include "base/mailbox.h"
#include "base/workers.h"
#include "node/core/activity.h"
#include "node/core/cluster_clock.h"
#include "node/core/counters.h"
#include "node/core/settings.h"
#include "raft/replica.h"
#include "storage/flusher.h"
#include "storage/store/store.h"

struct uv_loop_s;
struct uv_timer_s;
struct access;
struct admission;
struct append_acks;
struct append_service;
struct groups;
struct grpc_service;
struct backup_service;
struct leader_contact;
struct certificates;
struct expirer;
struct disk_pressure;
struct divergence;
struct member_monitor;
struct sampler;
struct stall_watch;
struct node_inside;
struct catch_up;
struct checkpoint_waits;
struct claims;
struct deadlines;
struct input_budget;
struct listener;
struct idle_log;
struct notifier;
struct read_queue;
struct offload;
struct page_pool;
struct router;
struct scheduler;
struct scrubber;
struct session_handlers;
struct read_points;
struct tls_identity;
struct translation;

/* In which parts somebody waits for records to be applied. Each part keeps its own field. */
struct awaited_by {
	bool reads;         /* node/leader/read_point.h */
	bool subscriptions; /* node/subscribe/notify.h: live ones */
	bool groups;        /* node/group/groups.h */
	bool checkpoints;   /* node/client_state/checkpoint_wait.h */
};

/* A position in the log, and the running hash there. */
struct log_point {
	uint64_t position, hash;
};

struct node {
	struct node_settings settings;
	struct uv_loop_s *loop;
	struct store *store;
	struct flusher *flusher;
	struct replica *replica;
	struct workers *workers; /* read the tables; results come back by node_post */
	struct listener *listener;
	struct deadlines *deadlines;
	struct append_service *appends;
	const struct append_acks *append_acks;
	struct groups *groups;
	/* Appends a struct group_subscriber (node/group/groups.h) for each persistent subscriber of a group. NULL until there is one. */
	void (*list_subscribers)(const struct node *node, struct span group, uint64_t position,
				 struct buffer *into);
	struct claims *claims;
	struct checkpoint_waits *checkpoint_waits;
	struct router *router;
	struct read_points *read_points; /* reads that wait until this node may answer them */
	struct read_queue *read_queue;
	struct notifier *notifier;
	/* Set with `notifier`. Says that a client waits for a consumer whose checkpoint is at this position. */
	void (*hurry_consumer)(struct notifier *notifier, uint64_t position);
	struct idle_log *idle_log;
	struct catch_up *catch_up;
	struct backup_service *backup;
	struct leader_contact *contact;
	struct stall_watch *stall_watch;
	struct member_monitor *member_monitor;
	struct disk_pressure *disk_pressure;
	bool has_disk_shortage; /* a voter is full, and no known majority has room */
	struct divergence *divergence;
	struct access *access;       /* NULL: nobody has to log in */
	struct admission *admission; /* NULL if `access` is */
	/* Set with `admission`. Returns whether its lease is valid; if not, subscriptions_confirm() follows later. */
	bool (*holds_lease)(struct admission *admission);
	struct sampler *sampler;
	struct certificates *certificates;
	struct expirer *expirer;
	struct scheduler *scheduler;
	struct scrubber *scrubber;
	/* Records first…last can be read since just now: tells the parts that records are awaited by. */
	void (*applied)(void *node, uint64_t first, uint64_t last);
	struct awaited_by awaited_by;
	uint64_t applied_position; /* what applied() has told last; 0: nothing yet */
	struct cluster_clock clock;
	struct activities activities;
	int64_t started_ms;
	uint64_t member_file_hash;    /* private to node/cluster/member_file.c */
	struct log_point last_change; /* private to node/cluster/join_check.c */
	bool has_last_change;         /* the same */
	bool stopping;
	bool is_polling_levels; /* private to node/cluster/level_watch.c */
	bool leaderless; /* no leader heard for long; node/cluster/leader_contact.c says so */
	uint32_t writes_in_flight; /* node/write/pending_write.c counts them */
	uint32_t long_erasures;    /* being planned; tag_add waits for them */
	LIST_HEAD(, proposed_snapshot)
	proposed_snapshots;                            /* private to node/write/late_snapshots.c */
	LIST_HEAD(, late_snapshots) snapshot_watchers; /* the same */
	struct free_list free_requests;                /* private to request.c */
	struct free_list free_writes;                  /* private to pending_write.c */
	uint64_t unsent_bytes;      /* of all sessions; node/net/session.c counts them */
	struct input_budget *input; /* the same */
	const struct session_handlers *session_handlers; /* node/dispatch.c */
	struct tls_identity
		*identity; /* NULL: there is no cluster-key-file, and nothing is encrypted */
	const struct translation
		*http; /* for connections that begin with a letter; NULL: there is none */
	const struct translation *http2; /* the same for HTTP/2 */
	const struct grpc_service *grpc_service;
	struct hash_table metadata_queues; /* of node/kurrent/metadata.c */
	struct offload *offloaded;         /* the running job, which the waiting ones follow */
	struct page_pool *page_pool;       /* memory of answers that were sent */
	struct node_counters *counters;    /* node/core/counters.h */
	struct mailbox posts;              /* private to core.c, like the status */
	bool status_is_fresh;
	struct replica_status status;
	struct node_inside *inside; /* private to node.c */
};

/*
 * Exit codes of annald; those of a start that failed come from node_start. Another start mends nothing after 1, 4 and 5:
 * cluster/annald.service counts on that.
 */
enum node_exit {
	NODE_EXIT_OK = 0,
	NODE_EXIT_USAGE = 1,     /* flags, environment, configuration */
	NODE_EXIT_PORT = 2,      /* an address cannot be listened on */
	NODE_EXIT_DIRECTORY = 3, /* the data folder cannot be had now: unreadable, in use */
	NODE_EXIT_DAMAGE = 4,    /* the data is corrupt, incomplete, missing, diverged or too new */
	NODE_EXIT_OTHER = 5,     /* the data is another cluster's or node's, or not annal's */
	NODE_EXIT_FOUND = 6,     /* `annald verify --find` has found the text */
	NODE_EXIT_FAILED = 71,   /* while running: an error after which nothing may be written */
	NODE_EXIT_SIGNAL = 130,  /* a second signal */
};

/* Returns the exit code for an error that occurred while the data directory was opened or read. */
enum node_exit node_exit_of_data(int status);

/* Run `post->run(post)` on the loop thread; any thread may call it. */
struct node_post {
	struct mail mail;
	void (*run)(struct node_post *post);
};
void node_post(struct node *node, struct node_post *post);
/* Runs what was posted until now. Loop thread. */
void node_run_posts(struct node *node);

/* Closes a timer, and then frees `owner`, the allocation that contains it (timer.c). Loop thread. */
void node_free_with_timer(void *owner, struct uv_timer_s *timer);

/* Marks the data directory if the store is corrupt, so that a restart does not hide that. Blocks on file I/O. Any thread. */
void node_record_corruption(struct node *node);
/* Logs the message, records any corruption, and ends the process without another write: the node cannot go on. Any thread. */
_Noreturn void node_fail(struct node *node, const struct error *error);

/* The status of the replica as of this turn of the loop, cached. Loop thread. */
const struct replica_status *node_replica_status(struct node *node);
/* Returns whether the node must reject all requests: see replica_has_rival(). Cheap. */
bool node_has_rival(const struct node *node);
/* With NO_LEADER: the node speaks of itself alone, and others may know a leader. */
#define NODE_REMOVED_REASON "removed"
#define NODE_FORMING_REASON "joining"
#define NODE_REMOVED_MESSAGE                                                                       \
	"this node was removed from the cluster: connect to one of its members, and stop this "    \
	"node"
#define NODE_FORMING_MESSAGE                                                                       \
	"this node is not in a cluster yet: it is being added, or is waiting for the other "       \
	"initial "                                                                                 \
	"members"

#endif
