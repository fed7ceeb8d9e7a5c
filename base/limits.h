/*
 * The limits that several components share, or that users can observe. A limit that is internal to one component may
 * be defined there instead. For a limit that a setting can change, this file has the default. The assertions below
 * state how the limits depend on each other, and why.
 */
#ifndef BASE_LIMITS_H
#define BASE_LIMITS_H

#include <assert.h>
#include <stdint.h>

#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

/* What a client may send. */
#define LIMIT_MESSAGE_BYTES  (16 * MIB)
#define LIMIT_MESSAGE_VALUES 5000000u /* MessagePack values, including keys, arrays and maps */
#define LIMIT_PROTOBUF_VARINT_BYTES                                                                \
	2000000u                    /* of one message; they dominate the time to decode it */
#define LIMIT_TREE_VALUES   600000u /* of a response or parameter that is unpacked (mp_tree.h) */
#define LIMIT_TREE_BYTES    (16 * MIB)
#define LIMIT_APPEND_BYTES  (8 * MIB)
#define LIMIT_EVENT_BYTES   (4 * MIB)
#define LIMIT_APPEND_EVENTS 10000u
#define LIMIT_DEPTH         16u
#define LIMIT_MAP_PAIRS     64u /* of params, and of what is listed in them */
#define LIMIT_STREAM_NAME_BYTES 1024u
#define LIMIT_TYPE_BYTES        255u
#define LIMIT_TAG_BYTES         255u
#define LIMIT_TAG_RULES         64u        /* in one file, and kept by a cluster */
#define LIMIT_TAG_WORK_BYTES    (80 * MIB) /* of the kept rules for one append */
#define LIMIT_TAG_RULE_KEYS     8u         /* in the field of a rule */
#define LIMIT_TAGS              32u        /* different ones ... */
#define LIMIT_TAGS_GIVEN        64u        /* ... of so many, duplicates included */
#define LIMIT_QUERY_ITEMS       64u        /* of one query ... */
#define LIMIT_QUERY_NAMES       1024u      /* ... and in all of them together; of an append's too */
#define LIMIT_CONDITIONS        64u        /* of one append */
#define LIMIT_CONSUMER_BYTES    1024u  /* name of a consumer, see storage/format/system_record.h */
#define LIMIT_HOLDER_BYTES      255u   /* who holds a consumer */
#define LIMIT_FORMER_QUERIES    16u    /* that are remembered for one consumer */
#define LIMIT_CLAIMS            65536u /* whose end the leader remembers at once */
#define LIMIT_STREAM_METADATA_BYTES (64 * KIB)
#define LIMIT_ACCOUNT_NAME_BYTES    64u /* of a user or token */
#define LIMIT_PASSWORD_BYTES        1024u
#define LIMIT_GRANTS                64u        /* of one user or token: they fit on a screen ... */
#define LIMIT_GRANTS_BYTES          (16 * KIB) /* ... and into a page of the list */
#define LIMIT_QUOTA_MAX           UINT64_C(1000000000000) /* the largest limit of a user or token */
#define LIMIT_METHOD_NAME_BYTES   64u
#define LIMIT_TIMEOUT_MS_DEFAULT  5000u
#define LIMIT_TIMEOUT_MS_MAX      (3600u * 1000u)
#define LIMIT_READ_EVENTS_DEFAULT 1000u
#define LIMIT_READ_EVENTS         10000u
#define LIMIT_READ_BYTES_DEFAULT  (4 * MIB)
#define LIMIT_CONFLICT_BYTES      (64 * KIB)

/* Connections. */
#define LIMIT_CONNECTIONS     4096u
#define LIMIT_FILES_KEPT      256u /* open files that are kept for log, tables, peers and backup */
#define LIMIT_HANDSHAKE_MS    5000u
#define LIMIT_OUT_QUEUE_BYTES (8 * MIB)
/* Unsent bytes of all connections. Above it, each connection stops at the second number, and pages have the third. */
#define LIMIT_NODE_UNSENT_BYTES (256 * MIB)
/*
 * The ceiling on the output that all clients together have not read. Above it, only small output is produced, and connections
 * that read nothing are closed if others wait. Its last part is reserved for accounts that hold little.
 */
#define LIMIT_NODE_OUTPUT_BYTES    (512 * MIB)
#define LIMIT_OUTPUT_RESERVE_BYTES (64 * MIB)
#define LIMIT_PRESSED_OUT_BYTES    (64 * KIB)
#define LIMIT_PRESSED_PAGE_BYTES   (256 * KIB) /* except for a large event */
/*
 * Bytes of requests that are not whole or not answered. Above it, connections that have more than the second number are
 * read in turns: so many at a time, each until its message is whole.
 */
#define LIMIT_NODE_INPUT_BYTES   (256 * MIB)
#define LIMIT_PRESSED_IN_BYTES   (64 * KIB)
#define LIMIT_INPUT_ADMITTED     4u
#define LIMIT_INPUT_NODES        40u    /* connections that may belong to other nodes */
#define LIMIT_FORWARD_BYTES      256u   /* what a node adds to a request that it sends on */
#define LIMIT_REQUESTS_IN_FLIGHT 4096u  /* of one connection; beyond, its socket is not read */
#define LIMIT_SUBSCRIPTIONS      16384u /* of one connection */

/* Logins. */
#define LIMIT_LOGIN_THREADS  2u  /* passwords that are checked at once, 16 MiB each ... */
#define LIMIT_LOGINS_WAITING 64u /* ... and that wait for it */
#define LIMIT_LOGIN_BYTES                                                                          \
	65536u                  /* of a hello that has a secret: it is kept while that is checked */
#define LIMIT_FAILED_LOGINS 10u /* in a minute from one address; then answers come late */
#define LIMIT_LOGIN_LATE_MS 1000u /* by so much */
#define LIMIT_LOGIN_KNOWN_MS                                                                       \
	(600u * 1000u)               /* a password that was right is told quickly for so long */
#define LIMIT_AUDIT_LOGINS    65536u /* pairs of account and address that the audit remembers */
#define LIMIT_LOGIN_ADDRESSES 1024u  /* whose failed logins are counted */
#define LIMIT_AUDIT_REFUSALS  60u    /* told in a minute by one node */

/* Reads, subscriptions, catching up. */
/* Pages that the loop makes itself, without a worker: records and bytes of one, and bytes in one turn of the loop. */
#define LIMIT_AT_ONCE_RECORDS            256u
#define LIMIT_AT_ONCE_BYTES              (64 * KIB)
#define LIMIT_AT_ONCE_TURN_BYTES         (256 * KIB)
#define LIMIT_READ_BYTES                 (LIMIT_MESSAGE_BYTES - 64 * KIB)
#define LIMIT_SESSION_READS              64u        /* reads of one session at once ... */
#define LIMIT_SESSION_READ_BYTES         (32 * MIB) /* ... and what their pages may have together */
#define LIMIT_NODE_READ_BYTES            (256 * MIB) /* the same for all sessions together */
#define LIMIT_PAGES_KEPT_BYTES           (16 * MIB)  /* memory that is kept for the next pages */
#define LIMIT_SUBSCRIPTION_BATCH_DEFAULT 500u
#define LIMIT_SUBSCRIPTION_BATCH         10000u
#define LIMIT_SUBSCRIPTION_PAGE_BYTES    (256 * KIB)
#define LIMIT_SUBSCRIPTION_PAGES         16u /* pages of history that a node reads at once */
/* Unsent bytes of a session, above which its subscriptions return to history. */
#define LIMIT_SUBSCRIPTION_UNSENT_BYTES (4 * MIB)
#define LIMIT_FOLLOWED_BYTES (64 * MIB) /* memory for the queries of all subscriptions of a node */
/* Positions without a match, after which a subscriber is told how far it is. */
#define LIMIT_CHECKPOINT_POSITIONS 1000u
#define LIMIT_PULLS_IN_FLIGHT      4u    /* pages asked for ahead while catching up */
#define LIMIT_PULL_RECORDS         4000u /* in each of them */

/* The log. */
#define LIMIT_ENTRY_BYTES         (256 * KIB) /* a batch is closed at this size ... */
#define LIMIT_ENTRY_BYTES_MAX     (9 * MIB)   /* ... and one append never exceeds this */
#define LIMIT_ENTRIES_IN_FLIGHT   8u
#define LIMIT_PROPOSE_QUEUE_BYTES (64 * MIB)
/* While a node forwards a full queue, it has this much more for connections with little in flight. */
#define LIMIT_FORWARD_RESERVE_BYTES (4 * MIB)
/* The leader reads all of that, with the forwarding node's additions, so that the accounts can take turns. */
#define LIMIT_FORWARDED_BYTES      (LIMIT_PROPOSE_QUEUE_BYTES + 2 * LIMIT_FORWARD_RESERVE_BYTES)
#define LIMIT_PEER_IN_FLIGHT_BYTES (16 * MIB)
#define LIMIT_LOG_RETAINED_BYTES   (48 * MIB)
#define LIMIT_LOG_TRAILING_BYTES   (16 * MIB)
#define LIMIT_LOG_ENTRIES          150000u /* entries kept in memory, however small they are */
#define LIMIT_SEGMENT_BYTES        (16 * MIB)
#define LIMIT_MEMBERS              9u

/* The leader's queue of writes (docs/internals/decisions/0015-admission.md). */
#define LIMIT_WRITE_WINDOW_MS   50u  /* what the writes in the log may cost together */
#define LIMIT_TRANSFER_DRAIN_MS 4000 /* how long a planned change of leader waits for the queue */
#define LIMIT_WRITE_NS_MIN      2000 /* about what the event loop spends on any request */
#define LIMIT_LIGHT_WRITE_BYTES (4 * KIB) /* larger writes may fill only half of the peers' links */
#define LIMIT_WRITES_HELD 32u /* of a connection, behind a deletion; they enter the log together */
#define LIMIT_WRITES_KEPT                                                                          \
	65536u /* that outlast their deadline, or exceed LIMIT_REQUESTS_IN_FLIGHT */
#define LIMIT_RETRY_WAIT_MS  2000 /* for which a write without IDs holds up its connection */
#define LIMIT_AT_RISK_WEIGHT 7
#define LIMIT_AT_RISK_PARTS  10 /* a write is at risk after one such part of its timeout */
#define LIMIT_OVERDUE_PARTS  8  /* a write is overdue when one such part of its timeout is left */
#define LIMIT_OVERLOAD_MEMORY_MS 3000      /* how long a share, and an overload, are remembered */
#define LIMIT_PACE_BYTES_MIN     (8 * KIB) /* per second */
#define LIMIT_PACE_RESERVE_WINDOWS                                                                 \
	4 /* the reserve's size; it gets one in as many parts of the pace */
/* Assumed costs. A condition that can scan counts as a long scan, until several have been measured. */
#define LIMIT_SCAN_ASSUMED_NS      5000000
#define LIMIT_SCAN_NS_MIN          200000u
#define LIMIT_SCANS_TRUSTED        4
#define LIMIT_SHORT_SCAN_POSITIONS 1024u
/* Unless the database is cached, a window holds about 2,000 records, or a few batches, however cheap the last ones were. */
#define LIMIT_COLD_RECORD_NS 25000u
#define LIMIT_COLD_WRITE_NS  20000000u

/* The store. */
#define LIMIT_POSITION (UINT64_C(1) << 62) /* enough for 146,000 years with a million a second */
#define LIMIT_FIRST_VERSION                                                                        \
	(UINT64_C(1) << 52) /* at which a stream can begin; floats are exact up to 2^53 */
#define LIMIT_RETENTION_AGE_S    UINT64_C(9000000000) /* 285 years: in ns it fits into 63 bits */
#define LIMIT_TAIL_BYTES         (64 * MIB)
#define LIMIT_BLOCK_BYTES        (64 * KIB)
#define LIMIT_STREAM_CACHE_BYTES (32 * MIB) /* facts about streams, known without a lookup */
/* What is known of the oldest events of streams that keep a number of them. */
#define LIMIT_OLDEST_BYTES (100 * MIB)
/* What tells new random ids from stored ones: enough for 38 million. */
#define LIMIT_ID_FILTER_BYTES   (73 * MIB)
#define LIMIT_FLUSH_AHEAD_BYTES (1 * MIB) /* of blocks in one transaction of an urgent flush */
#define LIMIT_FLUSH_AGE_MS      2000u     /* of the oldest record that is not durable in tables */
#define LIMIT_SCAN_RECORDS      65536u    /* records looked at for one page, if many do not match */
#define LIMIT_SCAN_BYTES        (64 * MIB) /* the same of what is searched for a text */
/* Then one list is made of the streams with the prefix that is read by, if they are not more than these. */
#define LIMIT_LISTED_NAMES 2000000u
/* Of an append's conditions, see storage/decide/machine.h: */
#define LIMIT_CONDITION_SCAN                                                                       \
	65536u /* records looked at because no index tells whether they match */
#define LIMIT_ID_MEMORY_NS                                                                         \
	(INT64_C(3600) *                                                                           \
	 1000000000) /* an event that went from its stream keeps its id for as long */
#define LIMIT_CONDITION_SEEKS 262144u      /* places looked up in lists that are combined */
#define LIMIT_NAMES           10000u       /* of streams, categories or types in one page */
#define LIMIT_MAP_BYTES       (1024 * GIB) /* sparse: costs address space only */
#define LIMIT_DISK_FREE_BYTES (512 * MIB)  /* below it, writes are refused */

/* ---- consumer groups ---- */
#define LIMIT_GROUPS          1024u
#define LIMIT_GROUP_ENTRIES   8192u /* unacknowledged events in memory, besides the parked ones */
#define LIMIT_GROUP_PARKED    50000u
#define LIMIT_GROUP_SUSPENDED 20000u /* entries of soft-deleted events */
#define LIMIT_GROUP_KEYS      (LIMIT_GROUP_ENTRIES + LIMIT_GROUP_PARKED + LIMIT_GROUP_SUSPENDED)
#define LIMIT_GROUP_LEASES                                                                         \
	2048u /* and waiting fetches; also the fetches that a follower forwards */
#define LIMIT_GROUP_DELAY_MS     (UINT64_C(3653) * 24 * 3600 * 1000) /* any ten years */
#define LIMIT_GROUP_FETCH_EVENTS 1000u
#define LIMIT_GROUP_LABEL_BYTES  64u /* the name of a lease or member */
#define LIMIT_GROUP_REASON_BYTES 200u
#define LIMIT_GROUP_NOTE_BYTES (256 * KIB) /* all named bookmarks of a group, and all its reasons */
#define LIMIT_GROUP_QUERY_BYTES    (64 * KIB)
#define LIMIT_GROUP_METADATA_BYTES (4 * KIB)
#define LIMIT_GROUP_RECORD_BYTES   (4 * MIB)
/* While all groups together use more memory than this, each may only have LIMIT_GROUP_ENTRIES_PRESSED entries. */
#define LIMIT_GROUPS_BYTES               (256 * MIB)
#define LIMIT_GROUP_ENTRIES_PRESSED      64u
#define LIMIT_GROUP_PARKED_BYTES_PRESSED (128 * KIB) /* a group with more halts meanwhile */

static_assert(LIMIT_EVENT_BYTES <= LIMIT_APPEND_BYTES, "one event is an append");
static_assert(LIMIT_APPEND_BYTES < LIMIT_MESSAGE_BYTES, "an append travels in one message");
static_assert(LIMIT_APPEND_BYTES < LIMIT_ENTRY_BYTES_MAX, "an append is one raft entry");
static_assert(
	LIMIT_APPEND_EVENTS * (3 * (1 + 2 * LIMIT_MAP_PAIRS) + LIMIT_TAGS_GIVEN + 1) +
			LIMIT_TREE_VALUES / 2 <
		LIMIT_MESSAGE_VALUES,
	"an append may have full maps for every event, write and check, and conditions besides");
static_assert(LIMIT_READ_EVENTS * (16 + LIMIT_TAGS) < LIMIT_TREE_VALUES,
	      "any page can be unpacked");
static_assert(LIMIT_EVENT_BYTES < LIMIT_READ_BYTES, "any event can be read");
static_assert(LIMIT_READ_BYTES <= LIMIT_SESSION_READ_BYTES, "the largest page can be asked for");
static_assert(LIMIT_SESSION_READ_BYTES <= LIMIT_NODE_READ_BYTES, "no session waits for ever");
static_assert(LIMIT_SUBSCRIPTION_UNSENT_BYTES < LIMIT_OUT_QUEUE_BYTES,
	      "subscriptions stop before requests do");
static_assert((LIMIT_MEMBERS - 1) * 5 <= LIMIT_INPUT_NODES,
	      "each peer connects for writes, fetches, read barriers, its monitor and catch-up");
static_assert(LIMIT_GROUP_KEYS * (22 + 19) +
				      LIMIT_GROUP_LEASES * (2 * LIMIT_GROUP_LABEL_BYTES + 16) +
				      2 * LIMIT_GROUP_NOTE_BYTES + LIMIT_GROUP_QUERY_BYTES +
				      8 * KIB <=
			      LIMIT_GROUP_RECORD_BYTES &&
		      LIMIT_GROUP_RECORD_BYTES <= LIMIT_EVENT_BYTES,
	      "the largest snapshot of a consumer group fits into one record");
static_assert(LIMIT_INPUT_ADMITTED * 2 * LIMIT_MESSAGE_BYTES < LIMIT_NODE_INPUT_BYTES,
	      "turns alone are not what the bound is exceeded by");
static_assert(LIMIT_PULL_RECORDS <= LIMIT_READ_EVENTS, "a pull is a read");
static_assert(LIMIT_ENTRY_BYTES_MAX < LIMIT_PEER_IN_FLIGHT_BYTES, "the largest entry can be sent");

#endif
