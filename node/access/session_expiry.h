/*
 * Ends a session when its JWT expires. The expiry belongs to the session, because all sessions of an account share a principal.
 *
 *   the token expires ─► new requests, waiting reads and subscriptions fail with OVERLOADED, which clients retry
 *                     ─► writes that have started get their responses, and a running backup_read may finish
 *                     ─► the session closes with the same error, which says that no unanswered request was executed
 *
 * Access does not depend on that last step, which a client can delay. Loop thread.
 */
#ifndef NODE_ACCESS_SESSION_EXPIRY_H
#define NODE_ACCESS_SESSION_EXPIRY_H

#include "node/request/request.h"

#define EXPIRY_MESSAGE "the session's token has expired; connect again with a new token"

struct access;

/* Call it after the session has got its principal. */
void expiry_start(struct session *session, int64_t at_ns, struct span subject);
void expiry_stop(struct session *session);
/* Gives an internal session the identity of a session with a JWT, which must outlive it. Returns false if `from` has no JWT. */
bool expiry_share_identity(struct session *internal, const struct session *from);

/* Returns the subject of the session's JWT, or an empty span. The session may be NULL. */
struct span expiry_subject(const struct session *session);
bool expiry_has_passed(const struct session *session);
/* Returns whether the token has expired and the session has nothing left to finish. */
bool expiry_is_complete(const struct session *session);
/* Returns whether an idle session must not be reused for its JWT without verifying the JWT again. */
bool expiry_needs_login(const struct session *session);
/* Returns true after responding, if the request must not start or return data. */
bool expiry_rejects(struct request *request);

/* Counts as a change of permissions if a token has expired since the last call. */
void expiry_update(struct access *access);
/* Closes the expired sessions. Call it periodically, outside the callbacks of sessions. */
void expiry_tick(struct access *access);

#endif
