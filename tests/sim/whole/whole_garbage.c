/*
 * Makes garbage collection happen within a run, and at different times on different nodes.
 *
 * A deleted event is removed an hour after it was written at the earliest, so all wall clocks jump ahead every few seconds.
 * A node waits a minute between two passes, so the simulator replaces that pause with one that it draws for each node.
 */
#include "storage/format/packed_block.h"
#include "storage/store/store_inside.h"
#include "tests/sim/whole/whole.h"

#define MINUTE_NS    (60 * OS_SECOND)
#define JUMP_LOW_NS  (20 * MINUTE_NS)
#define JUMP_HIGH_NS (100 * MINUTE_NS)
#define NEVER_MS     (INT64_MAX / 2)

void whole_garbage_step(void)
{
	static uint64_t jump_at;

	if (os.now < jump_at)
		return;
	if (jump_at != 0) {
		os.wall_jump_ns += (int64_t)os_between(JUMP_LOW_NS, JUMP_HIGH_NS);
		os_trace("all wall clocks jump ahead");
	}
	jump_at = os.now + os_between(whole.limits.jump_ns / 2, whole.limits.jump_ns);
}

WHOLE_WRAP(store_wants_gc);

bool wrap_store_wants_gc(struct store *store)
{
	struct whole_node *node = &whole.nodes[os_current()->number - 1];

	if (node->collect_pause_ns == 0)
		node->collect_pause_ns = WHOLE_PICK(1, 1, 4, 12, 60) * OS_SECOND;
	if (node->collect_at == 0)
		node->collect_at = os.now + os_between(0, node->collect_pause_ns);
	bool is_due = os.now >= node->collect_at;

	atomic_store(&store->gc_due_ms, is_due ? 0 : NEVER_MS);
	if (is_due)
		node->collect_at = os.now + os_between(0, node->collect_pause_ns);
	return real_store_wants_gc(store);
}

WHOLE_WRAP(packed_builder_finish);

void wrap_packed_builder_finish(const struct packed_builder *builder, struct buffer *into)
{
	whole_saw(WHOLE_SEEN_PACKED);
	real_packed_builder_finish(builder, into);
}

WHOLE_WRAP(tail_add_hole);

/* Only a node that catches up adds holes to its tail. */
void wrap_tail_add_hole(struct tail *tail, const struct hole *hole)
{
	whole_saw(WHOLE_SEEN_HOLE);
	real_tail_add_hole(tail, hole);
}
