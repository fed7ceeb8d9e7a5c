/*
 * Rejects erasures that an unset value would widen. Elsewhere in the protocol, nil means "left out" and unknown keys are
 * ignored. In an erasure, either would destroy more than the caller asked for. Loop thread.
 */
#ifndef NODE_UNSET_H
#define NODE_UNSET_H

struct request;

/*
 * Returns true, after responding with INVALID_ARGUMENT, if `fields` is nil or a query item has a nil part or an unknown
 * key. Other errors in the arguments are left to the method.
 */
bool unset_rejects_erasure(struct request *request);

#endif
