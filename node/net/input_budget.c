/* Which sessions may be read while clients have sent too much. */
#include "node/net/input_budget.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/log.h"

#include <inttypes.h>

/* Well below the bound, so that the log says it once, and not each time that a message is done. */
#define ROOM_BYTES (INPUT_HELD_BYTES_MAX / 4 * 3)

static struct input_list *list_of(struct input_budget *budget, const struct input_share *share)
{
	return share->message != 0 ? &budget->in_message : &budget->between_messages;
}

static void list_remove(struct input_budget *budget, struct input_share *share)
{
	ASSERT(share->state == INPUT_WAITING && budget->waiting > 0);
	TAILQ_REMOVE(list_of(budget, share), share, entry);
	budget->waiting--;
}

static void list_add(struct input_budget *budget, struct input_share *share)
{
	struct input_list *list = list_of(budget, share);

	ASSERT(share->state == INPUT_READ);
	if (TAILQ_EMPTY(list)) /* a budget starts zeroed */
		TAILQ_INIT(list);
	TAILQ_INSERT_TAIL(list, share, entry);
	budget->waiting++;
	share->state = INPUT_WAITING;
}

static void back_to_read(struct input_budget *budget, struct input_share *share)
{
	if (share->state == INPUT_WAITING)
		list_remove(budget, share);
	if (share->state == INPUT_ADMITTED) {
		ASSERT(budget->admitted > 0);
		budget->admitted--;
	}
	share->state = INPUT_READ;
}

/* While the node is pressed, those that have waited longest are admitted; once there is room, all go on. */
static void let_go_on(struct input_budget *budget)
{
	struct input_share *share;

	while (!budget->pressed && (share = TAILQ_FIRST(&budget->between_messages)) != NULL) {
		back_to_read(budget, share);
		share->go_on(share);
	}
	while ((share = TAILQ_FIRST(&budget->in_message)) != NULL &&
	       (!budget->pressed || budget->admitted < LIMIT_INPUT_ADMITTED)) {
		back_to_read(budget, share);
		if (budget->pressed) {
			share->state = INPUT_ADMITTED;
			budget->admitted++;
		}
		share->go_on(share);
	}
}

static void set_bytes(struct input_budget *budget, struct input_share *share, size_t bytes)
{
	ASSERT(budget->bytes >= share->bytes);
	budget->bytes = budget->bytes - share->bytes + bytes;
	share->bytes = bytes;
	if (!budget->pressed && budget->bytes > INPUT_HELD_BYTES_MAX) {
		budget->pressed = true;
		log_warn("input",
			 "client input buffers are using too much memory; throttling the "
			 "connections with the largest buffers",
			 "input_bytes=%" PRIu64, budget->bytes);
	} else if (budget->pressed && budget->bytes <= ROOM_BYTES) {
		budget->pressed = false;
		log_info("input",
			 "input buffer usage is back to normal; client connections are no longer "
			 "throttled",
			 "input_bytes=%" PRIu64, budget->bytes);
		let_go_on(budget);
	}
}

/* Sessions wait only while the node is pressed, which begins at one bound and ends at a lower one. */
static void input_budget_check(const struct input_budget *budget)
{
	bool any_waits =
		!TAILQ_EMPTY(&budget->in_message) || !TAILQ_EMPTY(&budget->between_messages);

	ASSERT(budget->bytes > ROOM_BYTES || !budget->pressed);
	ASSERT(budget->bytes <= INPUT_HELD_BYTES_MAX || budget->pressed);
	ASSERT(any_waits == (budget->waiting > 0) && (budget->pressed || !any_waits));
	ASSERT(budget->admitted <= LIMIT_INPUT_ADMITTED && budget->nodes <= LIMIT_INPUT_NODES);
}

bool input_may_read(struct input_budget *budget, struct input_share *share, size_t bytes,
		    uint64_t message)
{
	input_budget_check(budget);
	set_bytes(budget, share, bytes);
	bool too_much = budget->pressed && bytes > LIMIT_PRESSED_IN_BYTES && !share->of_node;

	/* For its next message a session waits again, behind all that wait already. */
	if (share->state != INPUT_READ && (!too_much || share->message != message)) {
		back_to_read(budget, share);
		let_go_on(budget);
	}
	if (!too_much)
		return true;
	if (share->state == INPUT_READ) {
		share->message = message;
		list_add(budget, share);
		let_go_on(budget);
	}
	return share->state == INPUT_ADMITTED;
}

void input_is_of_node(struct input_budget *budget, struct input_share *share)
{
	if (share->of_node || budget->nodes >= LIMIT_INPUT_NODES)
		return;
	share->of_node = true;
	budget->nodes++;
}

void input_end(struct input_budget *budget, struct input_share *share)
{
	input_budget_check(budget);
	back_to_read(budget, share);
	if (share->of_node)
		budget->nodes--;
	set_bytes(budget, share, 0);
	let_go_on(budget);
}
