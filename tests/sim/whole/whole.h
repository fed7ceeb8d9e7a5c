/*
 * Whole nodes and programs that use them, in one process: what a seed plays, and what must hold. One run
 * for each process: it is forked, and its state is global.
 */
#ifndef WHOLE_WHOLE_H
#define WHOLE_WHOLE_H

#include "client/c/annal.h"
#include "tests/sim/whole/os.h"
#include "tests/sim/whole/whole_model.h"

#define WHOLE_NODES_MAX   9 /* with those that join */
#define WHOLE_CLIENTS     4
#define WHOLE_READERS     2 /* clients that only read */
#define WHOLE_PLAIN       1 /* programs that append without libannal */
#define WHOLE_WORKERS     3 /* of consumer groups */
#define WHOLE_WRITERS     (WHOLE_CLIENTS + WHOLE_READERS + WHOLE_PLAIN + WHOLE_WORKERS)
#define WHOLE_CHANGERS    3 /* clients that delete, erase and change everything else */
#define WHOLE_GUESTS      2 /* clients that use accounts while those are changed */
#define WHOLE_SUBSCRIBERS 3
#define WHOLE_TICKETS     6 /* subscriptions on one connection without libannal */
#define WHOLE_CLIENT_PORT 7001
#define WHOLE_PEER_PORT   7101
#define WHOLE_METHODS_MAX 128

/*
 * Declares wrap_NAME, which the linker calls in the place of the node's function NAME, and real_NAME, which is that
 * function. NAME must be listed in rules.mk.
 */
#define WHOLE_WRAP(name)                                                                           \
	__typeof__(name) real_##name __asm__("__real_" #name), wrap_##name __asm__("__"            \
										   "wrap_" #name)

struct node;
struct kv_memory_disk;
struct kv_operations;

/* ---- faults ---- */

#define WHOLE_FAULT_TABLE(X)                                                                       \
	X(KILL, "processes killed")                                                                \
	X(POWER, "power cuts")                                                                     \
	X(PAUSE, "processes paused")                                                               \
	X(STOP, "orderly restarts")                                                                \
	X(PARTITION, "partitions")                                                                 \
	X(ONE_WAY, "one-way partitions")                                                           \
	X(RING, "ring partitions")                                                                 \
	X(DELAY, "slow links")                                                                     \
	X(RESET, "connections between nodes reset")                                                \
	X(CLIENT_RESET, "connections of clients reset")                                            \
	X(CLIENT_CUT, "clients cut off")                                                           \
	X(MINORITY, "leaders cut off with a minority")                                             \
	X(SILENT, "leaders gone silent")                                                           \
	X(SLOW_DISK, "slow disks")                                                                 \
	X(CLOCK, "wall clocks set")                                                                \
	X(RATE, "clocks fast or slow by up to 30 %")                                               \
	X(BLACKOUT, "power cuts of all nodes at once")                                             \
	X(DISK_ERROR, "failed writes")                                                             \
	X(DISK_FULL, "full disks")                                                                 \
	X(TRANSFER, "leads handed over")                                                           \
	X(ROLE, "members without a vote for a while")                                              \
	X(REPLACE, "members replaced by new nodes")                                                \
	X(LOST, "members replaced for their disk")                                                 \
	X(REJOIN, "members that join again by themselves")                                         \
	X(ROT, "bits flipped in a power cut")                                                      \
	X(WRONG_CLOCK, "wall clocks wrong by a month")                                             \
	X(BEHIND, "followers that catch up slowly")                                                \
	X(COLD, "slow lookups")                                                                    \
	X(CLOCK_ALONE, "wrong clocks while a voter is down")                                       \
	X(LARGE_ALONE, "large appends on slow links")                                              \
	X(SICK_ALONE, "sick nodes")                                                                \
	X(COPY_ALONE, "copied and emptied disks")

enum whole_fault {
#define X(name, text) WHOLE_FAULT_##name,
	WHOLE_FAULT_TABLE(X)
#undef X
		WHOLE_FAULT_COUNT
};

/* The kinds from this one on are scenarios. Each runs without any other fault, so that its checks can be strict. */
#define WHOLE_FIRST_SCENARIO WHOLE_FAULT_CLOCK_ALONE

const char *whole_fault_name(unsigned fault);
/* Adds slow lookups to a copy of the operations of the database in memory. */
void whole_cold_wrap(const struct kv_operations *memory, struct kv_operations *operations);

/* ---- what must come up, at least once in a range of seeds ---- */

#define WHOLE_SEEN_TABLE(X)                                                                        \
	X(ACKNOWLEDGED, "appends acknowledged")                                                    \
	X(REFUSED_DUPLICATE, "appends refused since they were stored")                             \
	X(DUPLICATE, "answered from the first attempt")                                            \
	X(UNKNOWN, "appends with an unknown outcome")                                              \
	X(AGAIN, "tried again with the same ids")                                                  \
	X(REFUSED, "expectations refused")                                                         \
	X(CONDITION, "conditions refused")                                                         \
	X(LINEARIZABLE, "linearizable reads")                                                      \
	X(SESSION, "reads in a session")                                                           \
	X(LOCAL, "local reads")                                                                    \
	X(READ_FAILED, "reads that failed")                                                        \
	X(DELIVERED, "events delivered to subscriptions")                                          \
	X(MOVED, "subscriptions moved to another node")                                            \
	X(CAUGHT_UP, "caught up")                                                                  \
	X(FELL_BEHIND, "fell behind")                                                              \
	X(CREDIT, "windows opened further")                                                        \
	X(PLAIN, "appends answered without libannal")                                              \
	X(PLAIN_LOST, "connections without libannal lost")                                         \
	X(MISTAKE, "mistakes of an operator refused")                                              \
	X(ELECTED, "leaders elected")                                                              \
	X(ADDED, "members added")                                                                  \
	X(ASSIGNED, "roles assigned")                                                              \
	X(REMOVED, "members removed")                                                              \
	X(TOLD_REMOVED, "nodes told that they were removed")                                       \
	X(PULLED, "nodes that had to pull records")                                                \
	X(FAILSTOP, "nodes that ended for a failed write")                                         \
	X(FLIPPED, "bits flipped at rest")                                                         \
	X(DAMAGED, "starts refused for a flipped bit")                                             \
	X(TORN, "nodes that awaited repair of a torn write")                                       \
	X(REJOINED, "nodes that joined again by themselves")                                       \
	X(NO_SPACE, "appends refused for want of disk space")                                      \
	X(CLAIMED, "consumers claimed anew")                                                       \
	X(HELD, "claims refused: another one holds it")                                            \
	X(FENCED, "holders that were overtaken, and refused")                                      \
	X(AT_SCAN_LIMIT, "conditions decided at the scan limit")                                   \
	X(AT_SEEK_LIMIT, "conditions decided at the seek limit")                                   \
	X(TOO_COSTLY, "conditions rejected for their cost")                                        \
	X(IDS_EXPIRED, "retries decided after their ids expired")                                  \
	X(EXPIRED, "streams truncated by age")                                                     \
	X(COLLECTED, "records removed by garbage collection")                                      \
	X(HOLE, "holes received by catching up")                                                   \
	X(LOOKUP, "reads without a page")                                                          \
	X(SNAPSHOT_EXPIRED, "streams of snapshots truncated")                                      \
	X(SNAPSHOT_READ, "snapshots read")                                                         \
	X(READ_ERASED, "erased events read")                                                       \
	X(READ_TAGGED, "events read with an added tag")                                            \
	X(ERASED_REMOVED, "events erased after their removal")                                     \
	X(SCRUBBED, "nodes searched after scrubbing")                                              \
	X(TAG_SCRUBBED, "nodes searched for erased tags")                                          \
	X(GUEST_DENIED, "requests denied to guests")                                               \
	X(GUEST_DROPPED, "subscriptions of guests ended")                                          \
	X(GROUP_FETCHED, "batches fetched from groups")                                            \
	X(GROUP_RECEIPT, "appends stored with an ack")                                             \
	X(GROUP_EARLY_RECEIPT, "receipts that a later snapshot lacks")                             \
	X(GROUP_LEASE_LOST, "appends whose lease was lost")                                        \
	X(GROUP_EXPIRED, "events whose lease expired")                                             \
	X(GROUP_PARKED, "events parked")                                                           \
	X(GROUP_WIDENED, "groups widened")                                                         \
	X(GROUP_CARRIED, "leases ended by a widening")                                             \
	X(GROUP_DELAYED, "events dealt after a delay")                                             \
	X(GROUP_DROPPED, "deleted events dropped by groups")                                       \
	X(GROUP_BOOKMARKED, "streams bookmarked")                                                  \
	X(GROUP_COLLECTED, "loads from a shortened journal")                                       \
	X(TIMER_FIRED, "timers fired")                                                             \
	X(TIMER_CURSOR, "cursors of the timers stored")                                            \
	X(INCREMENT, "increments of a backup written")                                             \
	X(PACKED, "compressed blocks written")                                                     \
	X(PACKED_SEARCHED, "compressed frames searched after a scrub")                             \
	X(COLD_LOOKUP, "lookups that waited for the disk")                                         \
	X(WARMED, "of them by a warming thread")                                                   \
	X(WRITE_HELD, "times that a write had to wait for its turn")                               \
	X(SMALL_NODE_FULL, "of them because a small node's tail was full")                         \
	X(SMALL_NODES, "runs with the budgets of 512 MiB")                                         \
	X(SMALL_TAIL, "runs with the smallest tail")                                               \
	X(SMALL_LOG, "runs with the smallest log")                                                 \
	X(SMALL_QUEUE, "runs with the smallest output queue")                                      \
	X(WINDOW_ONE, "runs with a window of one event")

enum whole_seen {
#define X(name, text) WHOLE_SEEN_##name,
	WHOLE_SEEN_TABLE(X)
#undef X
		WHOLE_SEEN_COUNT
};

const char *whole_seen_name(unsigned seen);

/* ---- one run ---- */

#define WHOLE_KINDS_ALL   ((UINT64_C(1) << WHOLE_FAULT_COUNT) - 1)
#define WHOLE_KINDS_DRAWN UINT64_MAX

struct whole_options {
	uint64_t seed;
	unsigned nodes, seconds; /* under faults */
	unsigned clients;        /* that append, 1 to WHOLE_CLIENTS */
	uint64_t kinds; /* of faults, by number; WHOLE_KINDS_DRAWN: those that the seed draws */
	bool trace;
};

struct whole_outcome {
	uint64_t seed;
	unsigned nodes;
	bool violated;
	char message[OS_MESSAGE_BYTES];
	uint64_t trace_hash, virtual_ns, converged_ns;
	struct os_counters counters;
	uint64_t planned[WHOLE_FAULT_COUNT], struck[WHOLE_FAULT_COUNT];
	uint64_t seen[WHOLE_SEEN_COUNT];
	uint64_t succeeded[WHOLE_METHODS_MAX]; /* calls under faults, by method */
};

/* Returns the name of the method with this index if it changes state, or NULL (whole_methods.c). */
const char *whole_changing_method(unsigned index);

uint64_t whole_pick(const uint64_t *values, size_t count);
/* Returns one of its arguments at random. */
#define WHOLE_PICK(...)                                                                            \
	whole_pick((const uint64_t[]){__VA_ARGS__},                                                \
		   sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

void whole_run(const struct whole_options *options, struct whole_outcome *outcome);

/* ---- whole_seed.c: in a process of its own (tests/sim/seed.h) ---- */

/* The child; it writes to `outcome`, which it shares. */
pid_t whole_seed_start(const struct whole_options *options, struct whole_outcome *outcome);
/* What wait() says of it: a crash is a violation. */
void whole_seed_end(struct whole_outcome *outcome, int status);
void whole_seed_print(const struct whole_options *options, const char *before); /* the command */
/* Look for a smaller form that fails alike, and print it. False: it does not fail again. */
bool whole_seed_shrink(const struct whole_options *options, const struct whole_outcome *outcome);

/* ---- whole_node.c ---- */

struct whole_node {
	struct os_process *process;
	struct node *node; /* NULL: not started, or ended */
	bool is_cold;      /* whole_cold.c */
	bool is_checked;   /* a checker is reading its store on its loop */
	struct kv_memory_disk *tables;
	uint64_t id;           /* its number, until auto-join draws another */
	uint64_t head_to_join; /* a new node is not ready before it has this position; 0: it was */
	bool rejoins;          /* auto-join has not finished */
	unsigned clone_of; /* the node whose disk and settings it has, on another host; 0: none */
	bool is_alone;     /* it has no initial-members */
	bool was_reverted; /* its disk is an old copy, and it has not started since */
	bool rotten;       /* a bit of its last write has flipped, and it has not started since */
	bool awaits_repair;
	bool stopping, serving;
	bool retired;                 /* it was removed, or lost its disk: it never starts again */
	bool excused;                 /* its disk fails: it may end by itself, or not start */
	bool damaged;                 /* a bit of it has flipped; excused until it is replaced */
	uint64_t excused_until;       /* 0: it still fails */
	bool pulling;                 /* when it was looked at last */
	uint64_t seen_at, head, hash; /* when it was looked at last */
	uint64_t leader_id;           /* likewise */
	uint64_t removed, erased, scrubbed;     /* likewise */
	uint64_t applied, applied_before_start; /* Raft indexes, likewise */
	uint64_t collect_pause_ns, collect_at;  /* its pace of garbage collection */
};

/* Settings and habits that a seed draws. */
struct whole_limits {
	uint64_t election_ms, tail_bytes, log_bytes, trailing_bytes, out_queue_bytes, read_threads;
	uint64_t segment_bytes, append_bytes, memory_bytes;
	uint64_t window;                      /* of a subscription */
	uint64_t pace_ns;                     /* of the slow subscriber, for an event at most */
	uint64_t think_low_ns, think_high_ns; /* of a client, between two calls */
	uint64_t payload_bytes, streams;
	uint64_t fault_low_ns, fault_high_ns; /* between two faults */
	uint64_t fault_lasts_ns;
	uint64_t change_ns;     /* the longest pause of a changer between two calls */
	uint64_t jump_ns;       /* the longest time between two jumps of all wall clocks */
	uint64_t erase_from_ns; /* nothing is erased before */
	uint64_t undelete_s;
	uint64_t imports; /* thousandths of appends that give their own time */
	uint64_t condition_scans, condition_seeks; /* in the place of the real limits */
	uint64_t group_entries, group_bookmarks, snapshot_records; /* the same */
	uint64_t group_resets; /* percent of the changes to groups */
	bool widens;           /* groups are widened instead of deleted */
	bool has_delays;       /* groups get a delay_ms */
	uint64_t poison_every; /* positions: these events always fail */
	uint64_t work_ns;      /* the longest pause of a worker between two batches */
};

struct whole {
	struct whole_options options;
	struct whole_limits limits;
	struct whole_outcome *outcome;
	bool login; /* clients must log in: whole_access.c */
	uint32_t
		first_level; /* the highest that the first nodes support until they restart; 0: all */
	bool under_faults;
	unsigned nodes_count; /* that were ever made */
	struct whole_node nodes[WHOLE_NODES_MAX];
	struct os_process *clients[WHOLE_CLIENTS + WHOLE_READERS + WHOLE_CHANGERS];
	struct os_process *guests[WHOLE_GUESTS];
	struct os_process *subscribers[WHOLE_SUBSCRIBERS];
	struct os_process *plain[WHOLE_PLAIN];
	struct os_process *workers[WHOLE_WORKERS];
	struct os_process *window, *operator;
	struct os_process *extra;  /* the program of a scenario */
	struct os_process *reader; /* of everything, at the end */
	uint64_t short_logs_until; /* the nodes keep almost no Raft log before this time */
	uint64_t calm_at;          /* the last fault is over; OS_NEVER: not yet */
	bool ending;               /* clients stop */
	uint64_t silent_at;        /* they have */
	unsigned appending;        /* clients that have not stopped */
	unsigned calm_clients;     /* that had an append acknowledged since it is calm */
	uint64_t end_head;         /* subscribers end there; 0: not yet known */
	unsigned leader;           /* number of the node that was seen leading last; 0: none */
	uint64_t leader_term;
	unsigned subscribing, working; /* subscribers and workers that have not stopped */
};

extern struct whole whole;

/* Made and not retired. */
bool whole_node_in_use(const struct whole_node *node);
unsigned whole_pick_node(void); /* any such, by its number */
unsigned whole_node_make(void); /* one more, which has never run; its number */
/* Its disk with all that is on it is gone. */
void whole_node_wipe(struct whole_node *node);
void whole_nodes_make(void);
void whole_node_start(struct whole_node *node);
void whole_node_gone(struct whole_node *node);         /* its process has ended */
bool whole_node_serves(const struct whole_node *node); /* started, and not ended nor stopping */
void whole_node_stop(struct whole_node *node);         /* in order; takes a while */
/* Look at it on its own loop, as soon as that runs: digest, term and leader. */
void whole_node_look(struct whole_node *node);
uint64_t whole_node_head(const struct whole_node *node); /* 0: it does not serve */
/* Every node serves and was seen at one head, with one hash, since that time. */
bool whole_nodes_agree(uint64_t since);
void whole_saw(enum whole_seen seen);

/* ---- whole_raft.c: the logs of the nodes ---- */

void whole_raft_trace(void); /* where each node is */
/* Of the newest members that are agreed upon. */
bool whole_raft_was_removed(const struct whole_node *node);
bool whole_raft_was_member(const struct whole_node *node);  /* it may still be */
bool whole_raft_votes_again(const struct whole_node *node); /* under a random ID */
bool whole_raft_lacks_vote(const struct whole_node *node);  /* it is a standby or a spare */
bool whole_raft_logs_itself(const struct whole_node *node); /* its own log names it as a member */
unsigned whole_raft_voters(void);

/* ---- whole_retry.c ---- */

/* Checks that a command item has no data that was erased up to this position. */
void retry_check_item(struct span sections, uint64_t head);

/* ---- whole_garbage.c, whole_scrub.c ---- */

/* Correct clocks are set off by up to 10 s, and gain up to 30%. */
#define WHOLE_CLOCK_SLACK_NS (300 * (int64_t)OS_SECOND)
#define WHOLE_DELAY_MS_MAX   1800000 /* of a group */

void whole_garbage_step(void); /* lets the wall clocks jump when it is time */
/* Checks that the node has nothing left of the erasures up to this number. */
void whole_check_scrubbed(const struct whole_node *node, uint64_t scrubbed);
/* Checks the same for its database alone, once the node reports the erasures as removed. */
void whole_check_removed(const struct whole_node *node, uint64_t erased);
/* Checks that a new entry of the node's Raft log has nothing that the node has scrubbed. */
void whole_check_logged(const struct whole_node *node, struct span entry);

/* ---- whole_clock.c: a scenario with one wrong clock ---- */

bool whole_clock_step(bool ending); /* false: the scenario is over */
/* These compare with the true time, and do nothing in other runs. */
void clock_check_event(uint64_t position);
void clock_check_age(uint64_t position, int64_t age_ns, const char *what); /* it is that old */
void clock_check_response(struct span response);

/* ---- whole_large.c: a scenario with large appends on slow links, instead of the usual programs ---- */

void whole_large_prepare(void); /* changes the machine and the limits that the seed has drawn */
void whole_large_start(void);   /* `extra` ends with the scenario */

/* ---- whole_copies.c: a scenario with copied and emptied disks, instead of the usual programs ---- */

void whole_copies_start(void); /* `extra` ends with the scenario */

/* ---- whole_timer.c: timers under the usual faults, instead of the usual programs ---- */

void whole_timers_start(void);      /* `extra` ends with `ending` */
bool whole_timers_have_fired(void); /* all but those that are due weeks from now */
void whole_timers_read(void);       /* compares every node's list; then `reader` ends */

/* ---- whole_sick.c: a scenario with nodes that are alive but cannot keep up ---- */

void whole_sick_prepare(void); /* changes the machine and the limits that the seed has drawn */
bool whole_sick_step(void);    /* false: the scenario is over */
void whole_sick_note_progress(void);                 /* of the current program */
void whole_sick_look(const struct whole_node *node); /* on the node's loop */

/* ---- whole_feed.c: what a subscription delivers ---- */

/* How far each node was at a moment. */
struct whole_heads {
	uint64_t head[WHOLE_NODES_MAX];
	uint32_t starts[WHOLE_NODES_MAX];
};

struct whole_feed {
	const char *name;
	unsigned kind;
	uint32_t query_name;
	bool of_stream;
	const char *stream;
	uint64_t place; /* version or position of the last event */
	uint64_t position;
	uint64_t checked; /* nothing up to this position is still to be delivered */
	uint32_t count;
	bool caught_up;
	unsigned node;            /* that serves it; 0: none, or not known */
	struct whole_heads heads; /* before it was asked for */
	uint64_t end_seen;
};

void whole_heads_note(struct whole_heads *heads);
void whole_feed_init(struct whole_feed *feed, const char *name, unsigned kind, bool of_stream);
void whole_feed_begin(struct whole_feed *feed,
		      unsigned node); /* it is asked for, behind its place */
void whole_feed_event(struct whole_feed *feed, const struct annal_event *event);
/* With the position that it is told; 0: it says nothing of the log. */
void whole_feed_caught_up(struct whole_feed *feed, uint64_t position);
void whole_feed_fell_behind(struct whole_feed *feed, uint64_t position);
void whole_feed_checkpoint(struct whole_feed *feed, uint64_t position);
bool whole_feed_is_done(struct whole_feed *feed);

/* ---- the programs ---- */

/* One program with two clients: one that knows all nodes, one that knows a single one and stays there. */
struct whole_client {
	unsigned number;
	struct os_process *process;
	struct annal_client *handles[2];
	uint64_t floor;                           /* what its session has seen */
	uint64_t stream_floor[WHOLE_STREAMS_MAX]; /* versions that it wrote or read */
	uint64_t guess[WHOLE_STREAMS_MAX];        /* versions that it expects */
	uint32_t *unsure;                         /* appends to be tried again */
	unsigned unsure_count;
	bool calm; /* had one acknowledged since it is calm */
	bool reads_only;
	bool final; /* it checks one node at the end, so no call may fail */
	bool hasty; /* none of its calls lasts as long as the client library stays with a silent node */
	unsigned home; /* the node that the second one knows */
};

/* A new append of the model. */
uint32_t client_draw_append(struct whole_client *client);
/* The same with one event, and at most an expected version. */
uint32_t client_draw_output(struct whole_client *client);
/* What to ask for; it lasts until the next one of that writer, of WHOLE_WRITERS. */
struct annal_append *client_make_request(const struct whole_append *append, unsigned writer);
/* Versions that were acknowledged before it is sent, and are told to client_take_outcome. */
void client_note_floors(const struct whole_append *append, uint64_t floors[WHOLE_WRITES]);
void client_take_outcome(struct whole_client *client, uint32_t number, enum annal_code code,
			 const struct annal_append_result *result, const struct annal_error *error,
			 const uint64_t *floors);
void client_append(struct whole_client *client);       /* one, or one again */
void client_append_burst(struct whole_client *client); /* several in flight */
void client_read(struct whole_client *client);
void client_read_all(struct whole_client *client); /* the log and every stream */
void client_look_up(struct whole_client *client);  /* whole_lookup.c */
void client_look_up_all(struct whole_client *client);
void client_get_retention(struct whole_client *client, uint32_t stream);
void client_get_snapshot(struct whole_client *client, uint32_t stream);
void client_race_snapshot(struct whole_client *client); /* reads the stream of the latest put */
bool snapshot_is_being_stored(struct span stream);
void client_get_checkpoint(struct whole_client *client, uint32_t any);

/* Each of these makes one random change and checks the response. */
void client_change_lifecycle(struct whole_client *client);
void client_change_retention(struct whole_client *client);
void client_change_snapshot(struct whole_client *client);
void client_change_checkpoint(struct whole_client *client);
void client_change_account(struct whole_client *client);
void client_change_group(struct whole_client *client);
void client_add_tags(struct whole_client *client);
void client_change_kept_rules(struct whole_client *client);
void client_erase(struct whole_client *client);
void client_operate(struct whole_client *client); /* whole_members.c */

#define WHOLE_CLAIMED_CONSUMER "work"
void client_claim(struct whole_client *client); /* whole_claim.c */
void client_release(struct whole_client *client, const char *holder, uint64_t epoch);

/* Returns whether faults explain this code. */
bool whole_is_transient(enum annal_code code);
void client_connect(struct whole_client *client);
void client_reconnect_sometimes(struct whole_client *client);
struct annal_client *client_handle(struct whole_client *client); /* any of its two */
uint32_t client_draw_timeout(const struct whole_client *client); /* NULL: as for most */
/* A client of all nodes (node 0), or of one alone. */
struct annal_client *whole_connect(unsigned node, const char *read_from);
/* `login` is empty, or further options of the URL such as "&token=SECRET". */
struct annal_client *whole_log_in(unsigned node, const char *read_from, const char *login);

/* ---- whole_access.c: users and tokens ---- */

#define WHOLE_TOKEN "simulated" /* the bootstrap token */
void whole_guests_start(void);
void client_check_accounts(struct whole_client *client); /* at the end */

void whole_clients_start(void);
void whole_subscribers_start(void);
void whole_plain_start(void);  /* whole_plain_append.c */
void whole_window_start(void); /* whole_window.c */
void whole_reader_start(void); /* compares every node with the model; then `reader` ends */
/* A call began then and may take so long: a violation when it took longer. */
void whole_check_time(const char *call, uint64_t began, uint32_t timeout_ms);

/* ---- consumer groups (whole_group.h) ---- */

void groups_begin(void);
void whole_workers_start(void);
/* Checks that a load from the node's store gives the model's tables. Call it on the node's loop. */
void groups_check_node(const struct whole_node *node);

/* ---- whole_members.c: an operator who changes members ---- */

void whole_members_start(void);
/* A new node is to take the place of that one; `lost`: since its disk is, or is damaged. False: not now. */
bool whole_members_replace(struct whole_node *node, bool lost);
bool whole_members_transfer(void);
/* That one loses its vote, and gets it back. False: not now. */
bool whole_members_demote(const struct whole_node *node);
bool whole_members_settled(void);     /* nobody is being replaced, or without its vote */
bool whole_members_lack_a_disk(void); /* a member whose disk is lost has not been replaced yet */

/* ---- whole_join.c: auto-join ---- */

bool whole_join_uses_auto_join(const struct whole_node *node);
void whole_join_start_in_stages(void); /* starts the initial members */
void whole_join_lose_disk(
	struct whole_node *node); /* does nothing if the cluster cannot afford it */
bool whole_join_is_over(void);
/* Returns whether the planned fault could not strike any more if this node were replaced. */
bool whole_join_needs(const struct whole_node *node);
void whole_join_start(struct whole_node *node);
void whole_join_look(struct whole_node *node); /* on the node's loop */

/* ---- whole_widen.c ---- */

bool whole_is_widened(void);

/* ---- whole_rot.c: a flipped bit in a power cut ---- */

void whole_rot_begin(struct whole_node *victim); /* does nothing if the cluster cannot afford it */
void whole_rot_step(bool ends);
bool whole_rot_is_over(void);
/* Flips the bit back for a node that has refused to start. Returns false if none had flipped. */
bool whole_rot_undo(struct whole_node *node);
void whole_rot_look(struct whole_node *node, bool awaits_repair);

/* ---- whole_moments.c: faults that are aimed ---- */

enum whole_moment {
	WHOLE_MOMENT_WRITING,    /* the node begins a Raft write of several sectors */
	WHOLE_MOMENT_RESPONDING, /* it has stored a forwarded append that must not be sent again */
	WHOLE_MOMENT_SCRUBBING,  /* it begins to overwrite the spare files of its Raft log */
	WHOLE_MOMENT_CAUGHT_UP,  /* it has copied records, and Raft is about to resume */
	WHOLE_MOMENT_REVOKING,   /* an account that has a subscription there is about to change */
	WHOLE_MOMENT_COUNT
};

/* May strike the node with a fault. Other threads may run first. */
void whole_moment(enum whole_moment moment, unsigned node);

/* ---- whole_nemesis.c ---- */

/* Aims a kill, power cut, pause or partition at the node. Call it outside of any process. */
void nemesis_strike_node(enum whole_fault fault, struct whole_node *node, uint64_t lasts_ns);
void nemesis_begin(void);
bool nemesis_step(bool ending); /* false: nothing is left to be done */
/*
 * Returns whether small pages and messages may slow down a catch-up. They can make it slower than the clients' writes, so they
 * end while the run still waits for membership changes.
 */
bool nemesis_throttles_catch_up(void);
void nemesis_end(void);
void nemesis_stopping(
	void); /* after the end: nodes that stop, or end for their disk, start again */

#endif
