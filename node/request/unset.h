/*
 * Rejects requests that an unset value would widen. Elsewhere in the protocol, nil means "left out" and unknown keys are
 * ignored. query_decode.h rejects a nil inside a query. Loop thread.
 */
#ifndef NODE_UNSET_H
#define NODE_UNSET_H

struct request;

/*
 * Returns true, after responding with INVALID_ARGUMENT, if `fields` is nil or a query item has an unknown key.
 * Other errors in the arguments are left to the method.
 */
bool unset_rejects_erasure(struct request *request);
/* Likewise if `query` is nil, for the methods that read all events without one. */
bool unset_rejects_read(struct request *request);
/* Likewise if the `prefix` or `category` of a listing of streams or timers is nil. */
bool unset_rejects_list(struct request *request);

#endif
