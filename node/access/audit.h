/*
 * Creates audit entries for authentication, rejected requests, and requests that change permissions, the cluster or the data that
 * is kept. Each entry is an event with JSON data:
 *
 *   type "login", "refused" or the method; {who, from, about: {some arguments and results}, outcome, time, node}
 *
 * Entries wait here until accounts/audit_writer.c stores them in the stream `$audit`. An entry of an audited request is never dropped:
 * the request waits until there is room (node/accounts/admission.h). Rejections, which anyone can cause, are recorded up to a limit
 * per minute and counted beyond it. A login is recorded once per hour for each identity and address.
 *
 * Until its response, an audited request has a provisional entry with the outcome UNKNOWN, which is saved to disk before the request
 * runs and is sent only after a restart. The final entry has the same event ID, so only one of the two is stored. Loop thread.
 */
#ifndef NODE_AUDIT_H
#define NODE_AUDIT_H

#include "base/map.h"
#include "node/request/request.h"

struct access;

struct audit_window {
	int64_t since_ms;
	uint32_t refusals;     /* recorded in this minute */
	uint64_t omitted;      /* rejections that no entry mentions yet */
	struct map logins;     /* hash of identity and address → when its next login is recorded */
	uint32_t count;        /* entries that wait */
	uint32_t promised;     /* audited requests without a response */
	uint64_t noted;        /* entries since the start */
	struct buffer entries; /* one map each: {id, type, data}, like the events of an append */
	TAILQ_HEAD(, provisional) provisionals; /* one for each promised entry, oldest first */
	uint64_t begun;                         /* provisional entries since the start */
	uint64_t saved; /* how many of those the writer has saved, or has failed to save */
	void (*wakes)(void *arg);
	void *wakes_arg;
};

/* Records a login. If it failed, `error` is the error code and `who` the name that was given. */
void audit_login(struct access *access, const struct session *session, const char *who,
		 const char *error);
/* Records a successful login with a JWT. Each subject counts as an identity of its own. */
void audit_jwt_login(struct access *access, const struct session *session, struct span subject);
/* Records that a request was rejected for lack of permissions. */
void audit_refusal(struct request *request, const char *who, enum status_code code);
/* Records that a translator has rejected an unauthenticated call before it became a request. */
void audit_stranger(struct access *access, const struct session *session, const char *method);
/* Records that an account has reached a limit. The caller limits how often. */
void audit_limit(struct access *access, const struct session *session, const char *who,
		 const char *limit, uint64_t value);
/* Returns whether another audited request may start. */
bool audit_has_room(const struct access *access);
/* Creates the request's provisional entry unless it has one, and records the request once its outcome is known. */
void audit_request(struct request *request);
/* Returns whether an audited request must still wait for the writer to save its provisional entry. */
bool audit_is_unsaved(const struct request *request);
/* Lets the requests of the first `count` provisional entries run. */
void audit_set_saved(struct access *access, uint64_t count);
/* Appends each provisional entry as its own array, because an append fails if only some of its IDs are already stored. */
void audit_write_provisionals(const struct access *access, struct buffer *into);
/* Records the number of omitted rejections when their minute is over. Call it periodically. */
void audit_tick(struct access *access);
/* Sets the function that is called when there is a new entry, or NULL. */
void audit_follow(struct access *access, void (*wakes)(void *arg), void *arg);
const struct audit_window *audit_get(const struct access *access);
/* Appends a msgpack array of the first of `entries`, as many as one request can carry, and removes them from the span. */
uint32_t audit_write_batch(const struct access *access, struct span *entries, struct buffer *into);
/* Moves the oldest waiting entries into the buffer as one such array. Appends nothing if none waits. */
void audit_take(struct access *access, struct buffer *into);

#endif
