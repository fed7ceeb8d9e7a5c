/*
 * Answers: the outcomes of a request that are no operating errors. One table feeds the enum, the
 * names on the wire and the documentation (docs/reference/protocol.md, "Errors").
 */
#ifndef BASE_FORMAT_STATUS_CODE_H
#define BASE_FORMAT_STATUS_CODE_H

/* X(name on the wire, what it means) */
#define STATUS_TABLE(X)                                                                            \
	X(INVALID_ARGUMENT, "the request is malformed and was not executed")                       \
	X(UNKNOWN_METHOD, "the requested method does not exist")                                   \
	X(TOO_LARGE,                                                                               \
	  "an event, append or message exceeds its size limit; the request was not executed")      \
	X(WRONG_EXPECTED_VERSION, "a stream is not at the expected version; nothing was written")  \
	X(CONDITION_FAILED, "an event matches the append condition; nothing was written")          \
	X(EVENT_ID_CONFLICT,                                                                       \
	  "some event IDs are already stored, in other streams or in another order")               \
	X(CHECKPOINT_CONFLICT,                                                                     \
	  "the stored checkpoint differs from the expected one, or has a newer epoch")             \
	X(STREAM_NOT_FOUND, "the stream never existed")                                            \
	X(STREAM_DELETED, "the stream was deleted")                                                \
	X(STREAM_TOMBSTONED, "the stream was permanently deleted")                                 \
	X(NOT_FOUND, "the requested object does not exist")                                        \
	X(NOT_LEADER, "this node is not the leader, and the request does not allow forwarding")    \
	X(NO_LEADER, "no leader is known; the request was not executed and is safe to retry")      \
	X(TIMEOUT, "the request timed out; the outcome field says whether it may still happen")    \
	X(OVERLOADED, "the request was rejected before it was proposed and is safe to retry")      \
	X(NOT_READY, "the node did not reach the requested position in time")                      \
	X(UNAUTHENTICATED, "authentication is required")                                           \
	X(ACCESS_DENIED, "permission denied")                                                      \
	X(SHUTTING_DOWN, "the node is stopping; the request was not executed")                     \
	X(INTERNAL, "internal error or corrupt data on the node; see the node's log")              \
	X(CLAIM_HELD, "another owner holds the consumer's claim; nothing was written")             \
	X(LEASE_LOST, "the lease no longer holds the acknowledged events; nothing was written")

enum status_code {
	STATUS_OK = 0,
#define X(name, meaning) STATUS_##name,
	STATUS_TABLE(X)
#undef X
		STATUS_COUNT
};

/* The name on the wire, "OK" for STATUS_OK; never NULL. */
const char *status_name(enum status_code code);

/* The meaning in a sentence; never NULL. */
const char *status_meaning(enum status_code code);

#endif
