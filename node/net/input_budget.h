/*
 * What clients have sent and this node still holds, all of them together: messages that are not whole, and the
 * params of requests that are not answered. Beyond INPUT_HELD_BYTES_MAX the node is pressed until there is room again:
 * a connection that holds more than LIMIT_PRESSED_IN_BYTES is not read then, one that holds less is read as ever.
 *
 *              holds too much, in the          the longest waiting, while fewer than              its message is whole,
 *              middle of a message             LIMIT_INPUT_ADMITTED are admitted                  or the session ends
 *   READ ──────────────────────────► WAITING ───────────────────────────────────────► ADMITTED ──────────────────► READ
 *     ▲                                 │
 *     └──── the node has room again ────┘
 *
 * A few are admitted because beginnings of messages alone may take all the room: nothing would ever be answered then,
 * and nothing freed. A connection that holds too much between two messages waits, too, but is never admitted: what it has
 * sent will be answered, and that makes room.
 *
 * Connections of other nodes count, but never wait for this. Loop thread.
 */
#ifndef NODE_INPUT_BUDGET_H
#define NODE_INPUT_BUDGET_H

#include "base/limits.h"
#include "base/list.h"
#include "base/memory_limit.h"

#include <stddef.h>
#include <stdint.h>

/*
 * The rest of the budget is reserved for the tree that a parameter is unpacked into. The loop handles one at a time: code
 * that holds such a tree passes it down instead of unpacking a part of it again.
 */
#define INPUT_HELD_BYTES_MAX (memory_budgets.input_bytes - LIMIT_TREE_BYTES)

enum input_state { INPUT_READ, INPUT_WAITING, INPUT_ADMITTED };

/* What one session holds; embedded there. */
struct input_share {
	enum input_state state;
	size_t bytes;
	uint64_t message; /* the number of the message that it waits or is admitted for; 0: none */
	bool of_node;
	/* The session may be read again: it is to ask input_may_read soon, but not from within this call. */
	void (*go_on)(struct input_share *share);
	TAILQ_ENTRY(input_share) entry; /* in one of the budget's lists, while WAITING */
};

TAILQ_HEAD(input_list, input_share);

/* All zero to begin with. */
struct input_budget {
	uint64_t bytes;      /* of all shares */
	uint64_t grpc_bytes; /* that gRPC calls hold; node/grpc counts and limits them */
	bool pressed;        /* beyond the bound, and not yet well below it */
	uint32_t admitted, waiting, nodes;
	struct input_list in_message,
		between_messages; /* those that wait, the longest waiting first */
};

/*
 * Whether a session that holds so many bytes now may be read on; to be asked whenever that has changed. `message` is the
 * number of the message that it is in the middle of, 0 when there is none. After false, go_on() says when to ask again.
 */
bool input_may_read(struct input_budget *budget, struct input_share *share, size_t bytes,
		    uint64_t message);
/* The other side has said that it is a node ("$node"). No more than LIMIT_INPUT_NODES connections are taken for nodes. */
void input_is_of_node(struct input_budget *budget, struct input_share *share);
/* The session ends. */
void input_end(struct input_budget *budget, struct input_share *share);

#endif
