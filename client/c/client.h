/*
 * The inside of a client: its servers with their connections, its calls, its subscriptions, and the loop. The files of
 * this folder know each other through this header alone; each may use those whose sections stand before its own.
 *
 * A call is encoded, gets a deadline and waits. Each turn of the loop gives every call that is due to the server that its
 * route asks for, once that server has answered the greeting. An answer ends the call, or makes it wait for another
 * attempt if that is safe. If a connection ends, its calls wait again; those that must not be repeated end with an unknown
 * outcome. The deadline ends all others. Each call ends exactly once.
 *
 *   WAITING --sent--> IN FLIGHT --answer, deadline--> ended
 *      ^                  |
 *      +--connection lost, refused for now
 */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include "client/c/decode.h"
#include "client/c/link.h"
#include "client/c/marks.h"
#include "client/c/uri.h"
#include "client/c/wake.h"
#include "client/c/wire.h"

#include <poll.h>
#include <sys/queue.h>
#include <sys/types.h>

#define CLIENT_CALLS_MAX 4096u
static_assert(CLIENT_CALLS_MAX <= LIMIT_REQUESTS_IN_FLIGHT, "a node reads all that may be sent");

/* Message ids of the greeting and the ping, which are no calls. Ids of calls are lower. */
#define CLIENT_MSGID_HELLO UINT32_MAX
#define CLIENT_MSGID_PING  (UINT32_MAX - 1)
#define CLIENT_MSGID_CALLS (UINT32_MAX - CLIENT_CALLS_MAX)

/* How long a server may stay silent although it was pinged. */
#define SERVER_DEAD_MS 2000
/* After this many failures in a row, a node that does not complete its handshakes is tried less often. */
#define SERVER_OUTAGE_FAILURES 8u

/* A lower value is better. SERVER_WORKING includes a server that is not known to be worse. */
enum server_health { SERVER_WORKING, SERVER_STALLED, SERVER_UNPROVEN, SERVER_EMPTY, SERVER_SILENT };

enum call_route { CALL_ROUTE_LEADER, CALL_ROUTE_READ };

struct annal_client;
struct call;

/*
 * Ends a call. `result` is empty unless code is ANNAL_OK; otherwise client->answer_error says what
 * failed. User code that runs in here may start another call in the same struct, so read all fields
 * that are needed before.
 */
typedef void call_done(struct annal_client *client, struct call *call, enum annal_code code,
		       struct span result);

struct call {
	TAILQ_ENTRY(call) entry; /* in client->waiting or server->in_flight */
	struct wire_request request;
	enum call_route route;
	bool idempotent; /* may be tried again although the outcome is unknown */
	bool writes;     /* changes something, so an attempt without an answer may have happened */
	bool once; /* is not repeated after OVERLOADED, and the node gives it up when the client ends */
	bool goes_on; /* with what an earlier call began on this connection: another one is of no use */
	bool has_ids; /* its events have ids, by which a node recognizes an earlier attempt */
	bool patient; /* a read without its own timeout: it outlasts its deadline during a download */
	bool maybe_happened;
	uint32_t events;   /* in all writes of an append, to find their positions in the answer */
	bool one_write;    /* the append has one write, so the answer has versions, too */
	bool reads_backup; /* its server becomes the client's backup_source */
	struct server *server; /* NULL: waiting */
	uint32_t slot, msgid;
	uint32_t attempts;
	uint32_t timeout_ms;
	int64_t deadline_ms, due_ms; /* due: when it may be sent */
	enum annal_code last_code;   /* why it waits for another attempt; ANNAL_OK: it does not */
	bool told_by_outsider;       /* that reason is of a node that is no member */
	struct buffer refusal;       /* the same as the node said it; empty: none did */
	call_done *done;
	/* Callbacks of the user, for asynchronous calls: `done` calls the one that is set. */
	annal_append_done *append_done;
	annal_read_done *read_done;
	annal_backup_done *backup_done;
	void *arg;
};
TAILQ_HEAD(call_list, call);

struct server {
	struct address address;
	char text[ADDRESS_TEXT_BYTES];
	struct lookup *lookup; /* looks its host up, or has done so */
	int64_t lookup_ms;     /* when it was begun */
	uint32_t turn;         /* selects the address that the next connection tries first */
	struct link link;
	bool greeted;
	uint64_t max_message; /* from its hello */
	struct call_list in_flight;
	uint32_t failures; /* in a row */
	int64_t retry_ms;  /* no connection is tried before */
	int64_t busy_ms;   /* since when answers are awaited */
	bool owes;         /* a request was sent, and nothing has come from the server since */
	bool silent;       /* it did not answer a call in time, so other servers are asked first */
	bool distrusted;   /* the last connection ended because a certificate was refused */
	bool doubted; /* its last connection went silent, and no probe or call has succeeded since */
	bool swamped;        /* it accepted its last connection, but the handshake timed out */
	struct server *twin; /* the other connection to the same address, or NULL */
	uint64_t node_id;
	bool stalled;      /* it has reported that it receives no new events */
	bool is_empty;     /* it is in no cluster yet, so even a node without a leader knows more */
	int64_t opened_ms; /* when the latest connection attempt began */
	int64_t status_ms; /* when to ask for its state again */
	int64_t pinged_ms;
	int64_t named_ms; /* when the cluster last named it as a member or the leader */
	char problem
		[256]; /* why the last connection ended, or why the node is of no use; "": it is well */
	bool outsider; /* it has said that it is no member of the cluster */
};

struct annal_client {
	struct uri options;
	struct tls_trust *trust; /* NULL: connections are not encrypted */
	struct server servers[ANNAL_NODES_MAX];
	uint32_t servers_count;
	struct server *leader; /* NULL: not known */
	char cluster[256];     /* name of the cluster, from the first greeting; "": none has come */
	int64_t subscriptions_due_ms; /* when client_turn_for_call() serves them again */
	bool skips_subscriptions;     /* during this turn */
	bool keeps_cluster_id;        /* even an address of the URL must have cluster_id */
	char cluster_id[40];          /* from the last handshake; "": no node has reported one */
	int64_t members_ms;    /* when to ask for the members again; 0: no node has listed them */
	uint32_t current;      /* index of the server that is asked when there is a choice */
	struct server *chosen; /* the last server other than the leader that a call was given */
	struct server *forwarder; /* the last server that was asked to forward a write */
	int64_t forwarded_ms;
	struct server *last_leader;
	struct server *backup_source;         /* the server that has the latest backup_read */
	struct call *calls[CLIENT_CALLS_MAX]; /* by slot; allocated when first used */
	uint32_t free_slots[CLIENT_CALLS_MAX];
	uint32_t free_count;
	struct call_list waiting;
	int64_t now_ms;      /* the clock of this turn */
	int64_t looked_ms;   /* when sockets were looked at last */
	int64_t deadline_ms; /* the earliest deadline of all calls, or an earlier time */
	uint32_t
		jitter_ms; /* added to delays, so that many clients do not come back at the same moment */
	uint64_t position; /* the highest that this client has seen */
	struct buffer hello, ping;
	bool calling_back;
	bool closing;
	bool started;     /* a call waits that no turn has seen yet */
	struct wake wake; /* another thread wants something */
	int loop_fd;      /* event_loop.c; -1: nobody has asked for it */
	size_t callbacks; /* how many ran since annal_poll() began */
	pid_t process;    /* that made the connections: fork() makes another one */
	/* A node has ended a session of the token file, and none has accepted a new one. */
	bool was_revoked;
	char retry_reason[768];
	struct decode_error error;           /* what annal_client_error() returns */
	struct decode_error answer_error;    /* of the answer that is being handled */
	struct buffer answer;                /* of the last blocking call */
	bool wrote;                          /* the last blocking call was a write */
	uint64_t writes_started;             /* the number of calls that could change anything */
	const struct marks *decision_erased; /* of the decision that is being made, or NULL */
	struct server *answering; /* whose answer a call_done is handling; NULL: no one's */
	struct decode_versions versions;
	struct marks stale;               /* of the last annal_group_ack() */
	struct decode_events page_events; /* events of the page that a callback gets */
	LIST_HEAD(, annal_subscription) subscriptions;
	struct pollfd *
		pollfds; /* of one turn: first those of the servers, then those of the subscriptions */
	size_t pollfds_capacity;
};

/* ---- server.c ---- */

struct server *server_add(struct annal_client *client, const struct address *address);
/* Makes the next connection resolve the name again, and start with another address than `failed` did. */
void server_try_next_address(struct server *server, const struct link *failed);
/* Returns whether a connection attempt should be abandoned for the host's next address. */
bool server_address_is_slow(const struct annal_client *client, const struct link *link);
/* Closes the connection. Its calls are still in flight: call_take_back() is next. */
void server_failed(struct annal_client *client, struct server *server, const char *problem);
/* Begins to connect, unless there is a connection. */
void server_open(struct annal_client *client, struct server *server);
/* Finds out in the background whether a server that calls avoid works again, also with large packets. */
void server_probe(struct annal_client *client, struct server *server);
/* Returns whether the server, which may be NULL, is connected and healthy. */
bool server_is_working(const struct server *server);
/* Returns whether the other connection to the same address has a session. */
bool server_has_open_twin(const struct server *server);
/* A new connection counts as silent after `patience_ms`. */
enum server_health server_health(const struct annal_client *client, const struct server *server,
				 int64_t patience_ms);
/* Returns false if the URL allows only one server. */
bool server_has_alternatives(const struct annal_client *client);
/*
 * Begins to connect `link` to the server. 1: its name is still being looked up, so ask again soon;
 * negative with a message: it failed.
 */
int server_connect(struct annal_client *client, struct server *server, struct link *link,
		   struct error *error);
bool server_usable(const struct annal_client *client, const struct server *server);
/* If calls use this server by choice, makes them start with the next one. */
void server_prefer_another(struct annal_client *client, const struct server *server);
void server_learn_leader(struct annal_client *client, struct annal_bytes address);
/* Takes the members from a response to hello or ping. */
void server_learn_members(struct annal_client *client, struct span response);
/* Records the cluster ID in a subscription's handshake. Returns false if a learned address has led to another cluster. */
bool server_accept_store(struct annal_client *client, const struct server *server,
			 struct annal_bytes id);
/* Takes the response to a ping. Returns true if the server has just become stalled. */
bool server_take_ping(struct annal_client *client, struct server *server, struct span response);
/* Pings a greeted server if its state may be outdated. */
void server_ask_for_status(struct annal_client *client, struct server *server);
/* Sends a ping on a subscription's link if the list of members may be outdated. */
void server_ask_for_members(struct annal_client *client, struct link *link);
/* The answer to the greeting. */
void server_greeting(struct annal_client *client, struct server *server,
		     const struct decode_message *message);
void server_check_silence(struct annal_client *client, struct server *server);
/* Returns whether a hello names the client's cluster, which is the one that the first hello named. */
bool server_is_of_cluster(struct annal_client *client, struct annal_bytes name);
/* Notes that a request is sent, which the server must answer however long the call itself waits. */
void server_asked(struct annal_client *client, struct server *server);
void server_heard(struct server *server); /* notes that anything has come from the server */
/* Writes what is the matter with each server: "127.0.0.1:7001 (Connection refused), …" */
void server_describe_problems(const struct annal_client *client, char *text, size_t size);

/* ---- choice.c ---- */

/* Returns the healthiest server, which may still be connecting, or NULL if all are backing off. */
struct server *choice_for_call(struct annal_client *client, const struct call *call);
/* Returns whether the server may forward the call instead of naming the leader. */
bool choice_may_forward(const struct annal_client *client, const struct call *call,
			const struct server *server);
/* Returns true if a new append must wait for earlier ones that another server is still forwarding. */
bool choice_would_overtake(const struct annal_client *client, const struct call *call,
			   const struct server *server);
bool choice_has_working(const struct annal_client *client);
/* Returns the next server from the index *cursor, which is moved there, or NULL if all are backing off. */
struct server *choice_for_subscription(struct annal_client *client, uint32_t *cursor,
				       uint32_t failures);

/* ---- call.c ---- */

/* A call with an empty request, or NULL with client->error set when all are in use. */
struct call *call_new(struct annal_client *client);
/* If the request exceeds the message limit, abandons the call, sets ANNAL_TOO_LARGE and returns true. */
bool call_rejects_size(struct annal_client *client, struct call *call);
void call_start(struct annal_client *client, struct call *call, uint32_t timeout_ms);
void call_abandon(struct annal_client *client, struct call *call); /* instead of starting it */
void call_dispatch(struct annal_client *client);
void call_answer(struct annal_client *client, struct server *server,
		 const struct decode_message *message);
/* When the connection to the server has ended: its calls wait again, or end. */
void call_take_back(struct annal_client *client, struct server *server);
/* Repeats a stalled server's calls elsewhere, unless that would make the outcome of a write unknown. */
void call_leave_stalled(struct annal_client *client, struct server *server);
/* The node has said that it executed none of the calls in flight, so any of them can be sent again. */
void call_repeat_unexecuted(struct annal_client *client, struct server *server,
			    const char *problem);
/* A node refused the greeting. Calls that wait end with that, if every node would refuse it. */
void call_refuse_waiting(struct annal_client *client, struct span refusal);
/* A certificate was refused. When that is so with every server, the calls that wait end: it does not mend itself. */
void call_end_without_trust(struct annal_client *client);
/* Fails every call that waits for a node. */
void call_fail_waiting(struct annal_client *client, enum annal_code code, const char *message);
void call_expire(struct annal_client *client);
/* Ends the call with the error that client->answer_error has. */
void call_fail(struct annal_client *client, struct call *call);
/* The store is another one: no call waits for positions of the one before. */
void call_forget_position(struct annal_client *client);
/* Ends a call before its time, for a reason of this side. */
void call_give_up(struct annal_client *client, struct call *call, enum annal_code code,
		  const char *why);
size_t call_count(const struct annal_client *client);
/*
 * Called within a call_done that got a result: keeps the result in `into`, where *result points
 * afterwards. A large one is not copied.
 */
void call_keep_answer(struct annal_client *client, struct span *result, struct buffer *into);

/* ---- subscription.c ---- */

/*
 *   RESTING --a node is usable--> ASKING --accepted--> LIVE
 *      ^                            |                   |
 *      +--connection lost, dropped--+-------------------+--refused for good--> ENDED
 */
enum subscription_state {
	SUBSCRIPTION_RESTING, /* no connection; tried again at retry_ms */
	SUBSCRIPTION_ASKING,  /* connecting, greeting, request sent */
	SUBSCRIPTION_LIVE,
	SUBSCRIPTION_ENDED, /* `end` says why */
};

#define SUBSCRIPTION_ASKING_MS 3000 /* until a node has accepted a subscription */

struct annal_subscription {
	LIST_ENTRY(annal_subscription) entry;
	struct annal_client *client;
	char *stream;        /* NULL: the whole store */
	struct buffer query; /* which events of the whole store, as msgpack */
	bool life;           /* what is done to streams is wanted, too */
	bool skip_erased;
	enum annal_code denial; /* its error, if the token file is rejected too */
	bool was_accepted;      /* by any node */
	bool partial;           /* the query may be narrowed */
	bool narrowed;          /* a node restricted the query to what the account may read */
	uint32_t distrusted;    /* certificates that were rejected in a row */
	uint32_t window;
	uint64_t
		after; /* version or position of the last event that the user got: the subscription resumes behind it */
	uint64_t position; /* position in the store of the last event that the user got */
	enum subscription_state state;
	struct link link;
	struct server *server; /* whose address the link has; NULL: none yet */
	uint32_t cursor;       /* node to try */
	uint32_t failures;     /* in a row */
	int64_t retry_ms;
	int64_t starving_ms; /* since when the node owes more; 0: there is input that was not handed out yet */
	int64_t pinged_ms;
	uint64_t id;       /* the node's number for it */
	uint32_t consumed; /* events since the last credit */
	bool caught_up;    /* the user was told so */
	/*
	 * Attempts since a node said that it hears no leader; 0: none did. When all nodes were
	 * tried, one without a leader will do for a while.
	 */
	uint32_t leaderless;
	int64_t leaderless_ms; /* when a node said so last */
	bool takes_any;        /* the present request allows a node that hears no leader */
	bool tell_fell_behind;
	bool outage_told;           /* since a node last accepted the subscription */
	bool has_news;              /* something came since its user has asked for an item */
	struct decode_events batch; /* points into link.in */
	struct marks erased;        /* among the batch */
	size_t batch_at;
	uint64_t batch_position; /* safe to resume after the whole batch */
	char cluster_id[40];     /* of the store that is followed; "": no node has told it */
	int64_t asking_ms;       /* how long a node may take to accept the subscription */
	int64_t asked_ms;        /* when the last attempt began */
	int64_t setup_ms;        /* how long it last took to be accepted */
	char problem[512];       /* of the last node that was lost */
	char described[1024];    /* for annal_subscription_problem */
	struct decode_error end;
};

/* Closes the connection. The subscription resumes behind the last event that the user got. */
void subscription_lose(struct annal_subscription *subscription, const char *problem);
/* Does what is due by time, and by the events that poll(2) found. */
void subscription_work(struct annal_subscription *subscription, short revents);
/* True: there is an item, or the subscription has ended (`item` is as before). Never waits. */
bool subscription_take(struct annal_subscription *subscription, struct annal_item *item);

/* ---- client.c ---- */

/* Send what has been started, without waiting for anything. */
void client_send(struct annal_client *client);
/* One turn: timers, sending, waiting at most `wait_ms`, receiving. */
void client_turn(struct annal_client *client, int64_t wait_ms);
/* A turn while the user waits for a call, and so takes no items. It serves the subscriptions only now and then. */
void client_turn_for_call(struct annal_client *client);
/* The same for what annal_client_wake() ends. True: it did, or nothing was left of `left_ms`. */
bool client_turn_or_wake(struct annal_client *client, int64_t left_ms);
/* How long the loop may sleep if nothing comes: until the next deadline, or the next attempt. */
int64_t client_quiet_ms(const struct annal_client *client);
/*
 * After fork() both processes share the connections, and each would take answers that are meant for
 * the other. The connections stay with the parent: closing them here does not end them there.
 */
void client_leave_parent(struct annal_client *client);
enum annal_code client_fail(struct annal_client *client, enum annal_code code, const char *format,
			    ...) __attribute__((format(printf, 3, 4)));
/* Returns whether the client's error can go away without any change to the request. */
bool client_error_is_temporary(const struct annal_client *client);
/* Moves the client's error out, so that it survives other calls. Restore or close it afterward. */
struct decode_error client_take_error(struct annal_client *client);
void client_restore_error(struct annal_client *client, const struct decode_error *error);
/* Creates a client with the same options and known nodes, for another thread. Returns NULL with the error set. */
struct annal_client *client_clone(struct annal_client *client);
void client_observe(struct annal_client *client, uint64_t position);
/* The position for a session read, 0 when there is no session. */
uint64_t client_session_position(const struct annal_client *client);

/* ---- blocking.c ---- */

/* Whether a blocking function may be called now; else ANNAL_MISUSE is set. */
bool call_may_block(struct annal_client *client);
/* call_new() with the route of a read or a write; NULL also when a blocking function may not be called now. */
struct call *call_new_read(struct annal_client *client);
struct call *call_new_write(struct annal_client *client, bool idempotent);
/* Start it and wait for its end. The result lies at the beginning of client->answer. */
enum annal_code call_run(struct annal_client *client, struct call *call, uint32_t timeout_ms,
			 struct span *result);
/* Like call_run(), but the result lies somewhere in `answer`, whose content is replaced. */
enum annal_code call_run_into(struct annal_client *client, struct call *call, uint32_t timeout_ms,
			      struct buffer *answer, struct span *result);
/* Like call_run(), for a write whose answer tells at most the place of its record in the log. */
enum annal_code call_run_write(struct annal_client *client, struct call *call, const char *method);
/* Sets the error for a malformed response. After a write, the outcome is unknown. */
enum annal_code call_bad_answer(struct annal_client *client, const char *method);

/* ---- read.c ---- */

/* Begin a request for a read in the session that has `pairs` parameters besides the consistency. */
void read_begin(struct annal_client *client, struct call *call, const char *method, uint32_t pairs);

/* ---- names.c ---- */

/* The parameters that select a page of names: their number, and their bytes. */
uint32_t list_pairs(const struct annal_list *list);
void list_write(struct buffer *bytes, const struct annal_list *list);
/* A whole request for a page of names. */
void list_begin(struct annal_client *client, struct call *call, const char *method,
		const struct annal_list *list);

#endif
