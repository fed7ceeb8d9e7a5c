#include "node/cluster/inquiry.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "node/core/core.h"

#define ANSWER_MS 1000

static void finish(struct inquiry *inquiry)
{
	struct node *node = inquiry->request->node;
	struct inquiry **link = &node->inquiries;

	ASSERT(inquiry->waiting == 0);
	while (*link != inquiry)
		link = &(*link)->next;
	*link = inquiry->next;
	deadlines_remove(node->deadlines, &inquiry->deadline);
}

static void on_answer(struct peer_call *call, enum peer_result result, struct span error,
		      struct span value)
{
	struct inquiry_call *question = CONTAINER_OF(call, struct inquiry_call, call);
	struct inquiry *inquiry = question->inquiry;
	uint32_t member = question->member;
	struct peer_client *client = inquiry->clients[member];

	if (client == NULL) /* give_up is at work */
		return;
	if (result == PEER_ANSWERED && error.size == 0)
		inquiry->kind->answered(inquiry, member, question->method, value);
	if (--inquiry->missing[member] > 0)
		return;
	inquiry->clients[member] = NULL;
	if (--inquiry->waiting == 0) {
		finish(inquiry);
		inquiry->kind->done(inquiry);
	}
	peer_client_free(client);
}

static void give_up(struct inquiry *inquiry)
{
	for (uint32_t i = 0; i < inquiry->count; i++) {
		struct peer_client *client = inquiry->clients[i];

		inquiry->clients[i] = NULL;
		if (client != NULL)
			peer_client_free(client);
	}
	inquiry->waiting = 0;
	finish(inquiry);
}

static void on_late(struct deadline *deadline)
{
	struct inquiry *inquiry = CONTAINER_OF(deadline, struct inquiry, deadline);

	give_up(inquiry);
	inquiry->kind->done(inquiry);
}

static void ask(struct inquiry *inquiry, uint32_t at, const char *address)
{
	static const uint8_t empty_map[] = {0x80};
	struct node *node = inquiry->request->node;

	inquiry->clients[at] = peer_client_new(node->loop, node->identity, address);
	inquiry->waiting++;
	for (uint32_t i = 0; i < INQUIRY_METHODS && inquiry->kind->methods[i] != NULL; i++) {
		struct inquiry_call *question = &inquiry->calls[at][i];

		*question = (struct inquiry_call){
			.inquiry = inquiry, .call.done = on_answer, .member = at, .method = i};
		inquiry->missing[at]++;
		peer_client_call(inquiry->clients[at], &question->call, inquiry->kind->methods[i],
				 span_of(empty_map, sizeof empty_map));
	}
}

/* The client waits for the answer, perhaps for less than a second. */
static int64_t patience_ms(const struct request *request)
{
	int64_t left_ms = request_left_ms(request) * 3 / 4;

	return left_ms < ANSWER_MS ? left_ms : ANSWER_MS;
}

void inquiry_begin(struct inquiry *inquiry, const struct inquiry_kind *kind,
		   struct request *request)
{
	struct node *node = request->node;
	const struct replica_status *status = node_replica_status(node);

	inquiry->kind = kind;
	inquiry->request = request;
	inquiry->count = status->member_count;
	inquiry->next = node->inquiries;
	node->inquiries = inquiry;
	for (uint32_t i = 0; i < inquiry->count; i++) {
		inquiry->members[i] = status->members[i].id;
		if (inquiry->members[i] != node->settings.node_id)
			ask(inquiry, i, status->members[i].client_address);
	}
	inquiry->deadline.at_ms = clock_monotonic_ms() + patience_ms(request);
	inquiry->deadline.expired = on_late;
	if (inquiry->waiting > 0) {
		deadlines_add(node->deadlines, &inquiry->deadline);
		return;
	}
	finish(inquiry);
	kind->done(inquiry);
}

void inquiries_free(struct node *node)
{
	while (node->inquiries != NULL) {
		struct inquiry *inquiry = node->inquiries;

		give_up(inquiry);
		request_release(inquiry->request);
		memory_free(inquiry);
	}
}
