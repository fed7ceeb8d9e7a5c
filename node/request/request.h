/*
 * A request, from the moment that its message is whole until it has got exactly one answer, in time. It is counted
 * by references, since the work for it may outlive it: when its deadline has passed or its session has gone,
 * further answers are ignored. Loop thread; what is said to be constant may be read by any thread.
 */
#ifndef NODE_REQUEST_H
#define NODE_REQUEST_H

#include "base/format/status_code.h"
#include "base/list.h"
#include "base/mp.h"
#include "node/request/arguments.h"
#include "node/request/deadline.h"

struct activity;
struct node;
struct principal;
struct query;
struct session;
struct request;
#define REQUEST_CLOSED_GRACE_MS 1000

/* A request expires at most this long before its timeout. */
#define REQUEST_MARGIN_MS 20

struct write_kind;

/* Whether the node has confirmed that its accounts are current enough for a request (node/accounts/admission.h). */
enum request_standing {
	REQUEST_CONFIRMED,
	REQUEST_NO_QUORUM, /* the node is a running member, but no leader has confirmed anything */
	REQUEST_STALE,     /* the node is catching up, joining or removed */
};

struct request {
	struct node *node;
	struct session *session; /* NULL once the session is gone */
	struct activity *
		activity; /* of its client, also if it was forwarded; one reference; constant after dispatch */
	uint32_t msgid;
	const struct method *method; /* constant */
	struct span params;          /* the params map, owned by the request: constant */
	struct deadline deadline;    /* dispatch sets it and puts it on the node's wheel */
	bool forward;                /* false: NOT_LEADER is answered where it would be sent on */
	bool answered;
	uint32_t references;
	/* The request may have been proposed: from then on a timeout says "unknown", and before that "none". */
	bool maybe_proposed;
	bool decided_here; /* it was proposed and decided on this node */
	int64_t begun_ns;
	int64_t kept_until_ms; /* it keeps its place until then, also after a TIMEOUT (node/leader/intake.h) */
	int64_t input_ended_ms; /* when the client closed its sending half; 0: it has not */
	/* The request was sent to the leader of this term, and may have been proposed there; 0: it was not. */
	uint64_t unsure_term;
	/*
	 * Set by the method that works for the request. Called at the deadline, before TIMEOUT is answered, so that
	 * the method may answer otherwise; and when the session has gone, so that it may stop working.
	 */
	void (*ended)(struct request *request);
	void *handler; /* of the same method */
	/* The client has closed its sending half, and the request is not answered yet. May be NULL. */
	void (*input_ended)(struct request *request);
	/* Responds when the session expires after the request may have taken effect, instead of inviting a retry. May be NULL. */
	void (*expired)(struct request *request);
	/* The session has gone after the answer, while the method still holds the request. */
	void (*left)(struct request *request);
	/* Writes what the client may know of an error, if that is less than all of it. NULL: it may know all. */
	bool (*hide)(const struct request *request, struct span error, struct buffer *into);
	/*
	 * Called once with the outcome and the response. The outcome is "OK", an error code, or "UNKNOWN" if the session has gone.
	 * The response is empty in that case, and for pages.
	 */
	void (*told)(struct request *request, const char *outcome, struct span response);
	/* Called before the response is sent; a page is passed as an empty span. Returns true if it has responded with an error instead. May be NULL. */
	bool (*withhold)(struct request *request, bool is_result, struct span response);
	const struct write_kind *write_kind; /* NULL unless write_route has set it */
	enum request_standing standing;
	/* These belong to node/access. */
	uint64_t authorized_at;
	char *audited_who;                 /* who sent an audited request; freed when `told` runs */
	const struct principal *principal; /* valid only while the request is being authorized */
	const struct query *query;         /* narrowed; valid only until a result is sent */
	void *kept;                        /* memory of memory_alloc that goes with the request */
	LIST_ENTRY(request) in_session;    /* private to request.c */
	struct arguments arguments;        /* last: most of its places are never touched */
};

/*
 * Makes a request with one reference, the caller's, and lists it in its session. `params` is one msgpack map that a
 * scanner has passed, and is copied. With more than ARGUMENTS_MAX pairs no argument is found. dispatch sets the
 * deadline.
 */
struct request *request_new(struct node *node, struct session *session, uint32_t msgid,
			    struct span params);
void requests_free_kept(struct node *node); /* memory for further requests */

/*
 * The node stops and waits no longer: each request that waits is answered SHUTTING_DOWN, or TIMEOUT {outcome:
 * "unknown"}.
 */
void requests_cut_short(struct session *session);
/* Notes in each request that the input has ended, and calls its input_ended() if it has one. */
void requests_end_input(struct session *session);
/* Responds with a result, and tells the method that works for the request to stop. */
void request_end_early(struct request *request, struct span result);
/* The session ends: its requests have nobody to answer any more. */
void requests_abandon(struct session *session);

struct request *request_hold(struct request *request);
void request_release(struct request *request);
int64_t request_left_ms(const struct request *request); /* at least 0 */

/* Each of these answers once; a second answer is ignored. None of them releases the request. */
void request_answer_result(struct request *request, struct span result); /* one msgpack value */
/* The same, of one that may be large: see session_answer_page. */
void request_answer_page(struct request *request, struct buffer *page);
/* {code, message} */
void request_answer_error(struct request *request, enum status_code code, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* INVALID_ARGUMENT with {argument} */
void request_answer_invalid(struct request *request, const char *argument, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* With {retry_after_ms}, and {reason} unless it is NULL: NO_LEADER, OVERLOADED. */
void request_answer_retry(struct request *request, enum status_code code, const char *reason,
			  const char *message);
/* TOO_LARGE {limit, size} */
void request_answer_too_large(struct request *request, uint64_t limit, uint64_t size,
			      const char *message);
/* With one more field, such as {stream}. */
void request_answer_error_about(struct request *request, enum status_code code, const char *message,
				const char *field, struct span value);
/* NOT_FOUND {what}, "node" for example. */
void request_answer_not_found(struct request *request, const char *what, const char *message);
/* NOT_READY {head, wanted}: this node has not applied the position `wanted`. */
void request_answer_not_ready(struct request *request, uint64_t wanted, const char *message);
/* Responds with TIMEOUT and the outcome that is known so far. */
void request_answer_timeout(struct request *request);
/* TIMEOUT {outcome: "unknown"}: the request was proposed, and what became of it is not known. */
void request_answer_unknown(struct request *request);
/*
 * To be called before it is answered that nothing was proposed. True: an earlier sending may have been, and TIMEOUT
 * has been answered.
 */
bool request_answer_if_unsure(struct request *request);
/*
 * Responds with TIMEOUT and returns true if a request that has waited must not start any more, because it could undo a later
 * request of its client. That is so after its deadline, which the timer has not noticed yet if the process was paused, and
 * REQUEST_CLOSED_GRACE_MS after its input has ended. The grace period is for clients that close only their sending half.
 */
bool request_answer_if_stale(struct request *request);
/* A whole error map, made by the caller (with error_answer_begin). */
void request_answer_error_map(struct request *request, struct span error);
/*
 * Arguments by name. True: *value is set, or left as it was because the argument is absent or nil. False: the
 * argument is wrong, and the request has been answered INVALID_ARGUMENT with its name. Of a name that occurs twice
 * the last counts.
 */
bool request_arg_u64(struct request *request, const char *name, uint64_t min, uint64_t max,
		     uint64_t *value);
bool request_arg_bool(struct request *request, const char *name, bool *value);
bool request_arg_str(struct request *request, const char *name, struct span *value);
bool request_arg_raw(struct request *request, const char *name, struct span *value); /* any kind */
/* UTF-8 of at most so many bytes, perhaps none: a name, or the beginning of one. */
bool request_arg_name(struct request *request, const char *name, size_t bytes_max,
		      struct span *value);
/* `id`, by which what a request writes is written once however often it is sent: as an event's. Absent: a new one. */
bool request_arg_id(struct request *request, uint8_t id[UUID_BYTES]);
/* A stream name to read from: 1…1,024 bytes of UTF-8, `$` allowed. Required. */
bool request_arg_stream(struct request *request, struct span *name);
/* The same for a stream that events can be appended to. */
bool request_arg_writable_stream(struct request *request, struct span *name);
/* Rejects an argument that is absent. `expected` describes it in the message. */
bool request_arg_required(struct request *request, const char *name, const char *expected);
/* Rejects an argument unless `problem`, the rest of a sentence about it, is NULL. */
bool request_arg_check(struct request *request, const char *name, const char *problem);

#endif
