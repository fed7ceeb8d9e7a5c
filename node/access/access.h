/*
 * Authentication and authorization on one node. A node without a cluster key has no struct access, and its sessions may do
 * everything.
 *
 *   hello {user, password} ─► worker: scrypt ─┐
 *   hello {token: a JWT} ───► worker: jwt.h ──┤
 *   hello {token} ──────────► SHA-256 ────────┴─► the session's principal
 *
 *   request ─► access_refuses: checks the method's verb for the names in the arguments ─► handler
 *
 *   an account record is applied ─► its principal changes ─► subscriptions and unanswered reads are checked again
 *
 * Every decision uses all account records that this node has applied. node/accounts/admission.h makes sure that those are
 * current. A forwarded request names its client, and the leader authorizes it and its response again. Loop thread.
 */
#ifndef NODE_ACCESS_H
#define NODE_ACCESS_H

#include "base/buffer.h"
#include "base/error.h"
#include "node/access/jwt.h"
#include "node/request/methods.h"
#include "node/request/request.h"
#include "storage/format/access_record.h"
#include "storage/format/query.h"

struct access;
struct providers;
struct session;

struct access_options {
	bool open; /* anonymous sessions may do everything, while a cluster migrates to authentication */
	bool first_again; /* the bootstrap token is valid although there is an administrator */
	struct providers
		*providers; /* access_new takes the reference; NULL: JWTs are not accepted */
	/* Permissions have changed: the subscriptions of sessions for which access_has_changed holds must be checked. */
	void (*changed)(struct node *node);
};

/* Returns 0, -ENOSYS if OpenSSL is unavailable, or the error of reading the accounts. Call it before records are applied. */
int access_new(struct access **access, struct node *node, const struct access_options *options,
	       struct error *error);
/* Waits for passwords that are being checked; node_run_posts must follow. Accepts NULL, as the next two do. */
void access_stop(struct access *access);
/* All sessions must be gone. The libuv handles close later. */
void access_free(struct access *access);
/* Ends the subscriptions that applied account records forbid. Call it before sending records to subscribers. */
void access_applied(struct access *access);
/* Reads the providers file and its key files again, in the background. Accepts NULL. */
void access_reload(struct access *access);
void access_end_session(struct session *session);
/* Returns whether the session must authenticate and has no valid identity. */
bool access_is_stranger(const struct access *access, const struct session *session);
/*
 * Returns whether this account alone keeps the bootstrap token disabled. Returns false with reset-login, and if `access` is NULL.
 * If another administrator would remain, sets *remaining to that account's current record, which is valid until the next call into `access`.
 */
bool access_is_last_admin(struct access *access, enum account_kind kind, struct span name,
			  struct span *remaining);
/* Returns the position of the newest account record that this node has applied, or 0. */
uint64_t access_position(struct access *access);

/* ---- requests ---- */

/* How current the node's accounts must be before a request is authorized. */
enum access_freshness {
	ACCESS_ANY_STATE, /* the decision does not depend on replicated accounts, or it is a rejection */
	ACCESS_LEASE,   /* confirmed by the leader shortly before the request arrived */
	ACCESS_BARRIER, /* confirmed by the leader after the request arrived, as for authentication */
};
enum access_freshness access_freshness_of(const struct request *request);
/* Responds NO_LEADER or NOT_READY: the node cannot confirm that its accounts are current. */
void access_answer_unconfirmed(struct request *request);

/*
 * Checks the credentials of a `hello`. If they are valid or absent, calls then(request), now or later, which takes the caller's
 * reference. Otherwise responds with an error and releases the request.
 */
void access_login(struct request *request, void (*then)(struct request *request));
/* Returns whether the text looks like a token, valid or not. */
bool access_has_token_form(struct span token);
/* Authorizes a request before its handler runs. Returns true if it has responded with an error. */
bool access_refuses(struct request *request);
/* Authorizes a request again after it has waited. Returns true if it has responded with an error. */
bool access_refuses_again(struct request *request);
/*
 * Narrows a query to what the request's session may read, and sets *narrowed if that removes anything. Returns false if nothing
 * is left, after responding. The remaining names live as long as the request; `query` must live until the result is sent.
 */
bool access_narrow(struct request *request, struct query *query, bool *narrowed);
/* Returns whether access_narrow would accept the query from this session. */
bool access_can_narrow(const struct session *session, const struct query *query);
/* Returns false, and responds with ACCESS_DENIED, unless the client may read every event that the query can match. */
bool access_may_read_all_of(struct request *request, const struct query *query);
bool access_is_audited(const struct request *request);
/* Returns whether the request's session may read the record's stream or, if `record` is NULL, every stream. */
bool access_may_read_record(const struct request *request, const uint8_t *record);

/* ---- forwarding ---- */

/*
 * Writes the value of `forward_by` for a request whose session is authenticated. forwarded.c describes it.
 */
void access_write_client(struct buffer *into, const struct request *request);
/* Returns the name of the request's client, also if another node has forwarded the request. Empty if there is none. */
struct span access_client_of(const struct request *request);

/* ---- subscriptions ---- */

/* Returns NULL if the session may follow the stream or (if `stream` is empty) the query. Otherwise returns why it may not. */
const char *access_follow_problem(const struct session *session, struct span stream,
				  const struct query *query, bool with_system);
/* Returns whether a change of the replicated accounts can take permissions from the session. */
bool access_is_revocable(const struct session *session);
/* Returns whether the session has a grant for a stream or consumer right now. */
bool access_allows(const struct session *session, enum method_needs verb, struct span name);
/* Returns whether the session's permissions have changed since the previous call of options.changed. */
bool access_has_changed(const struct session *session);

/* Returns the session's name for logs and the audit log: "anna", "token billing", or "" if it is not authenticated. */
const char *access_who(const struct session *session);

/* Returns how many JWTs this node has rejected with the verdict. */
uint64_t access_jwt_rejections(const struct access *access, enum jwt_verdict verdict);

#endif
