/*
 * Login and rights of one node (docs/operations/authentication.md). A node without a cluster key has no struct access,
 * and its sessions may do everything: that is one comparison for each request.
 *
 *   hello {user, password} ─► worker: scrypt ─┐
 *   hello {token} ──────────► worker: SHA-256 ┴─► principal ─► of the session, until its connection ends
 *
 *   request ─► access_refuses: the verb of its method, for the names in its arguments ─► handler
 *
 *   a user or token was changed (on any node) ─► worker reads it ─► principal changes ─► subscriptions are asked again
 *
 * Requests that another node sends on were checked there, and come from a session that has shown the cluster's certificate.
 * Loop thread, unless said otherwise.
 */
#ifndef NODE_ACCESS_H
#define NODE_ACCESS_H

#include "base/buffer.h"
#include "base/error.h"
#include "node/request/request.h"
#include "storage/format/query.h"

struct access;
struct session;

struct access_options {
	bool open; /* who does not log in may do everything: while a cluster moves to having logins */
	bool first_again; /* the first token counts, although there is an administrator */
	/* Rights of sessions have changed: subscriptions are to be asked again. */
	void (*changed)(struct node *node);
};

/* 0, or -ENOSYS: OpenSSL is not on this machine. */
int access_new(struct access **access, struct node *node, const struct access_options *options,
	       struct error *error);
/* Waits for passwords that are being checked; node_run_posts follows. NULL is allowed, here and below. */
void access_stop(struct access *access);
/* Sessions are gone. libuv's handles close later. */
void access_free(struct access *access);
/* Records were applied. */
void access_applied(struct access *access);
/* The session ends. */
void access_end_session(struct session *session);
/* A login is wanted, and the session has none that counts. */
bool access_is_stranger(const struct access *access, const struct session *session);

/* ---- for requests ---- */

/*
 * For `hello`: checks the name and secret that it brings. then(request) is called now or later, once the session is that
 * of the user, or when the request brings none; it gets the caller's reference. Else the request is answered.
 */
void access_login(struct request *request, void (*then)(struct request *request));
/* Asked once for each request, before its method gets it. True: it was answered UNAUTHENTICATED or ACCESS_DENIED. */
bool access_refuses(struct request *request);
/*
 * Cuts a query of this request down to what its session may read. False: that is nothing, and the request was answered.
 * The names that are left live as long as the request. *narrowed: something was left out.
 */
bool access_narrow(struct request *request, struct query *query, bool *narrowed);
/* Whether the request's session may read the stream of this record. */
bool access_may_read_record(const struct request *request, const uint8_t *record);

/* ---- for subscriptions ---- */

/* `stream` is empty: the query, "all" included. */
bool access_may_follow(const struct session *session, struct span stream, const struct query *query,
		       bool with_system);

/* Who the session is, for logs, the audit and made_by: "anna", "token billing"; "": nobody has logged in. */
const char *access_who(const struct session *session);

#endif
