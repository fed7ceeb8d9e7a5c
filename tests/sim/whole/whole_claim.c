/*
 * Programs that claim one consumer, each for itself, and store how far it has come while they believe to hold it. An epoch
 * belongs to one of them for ever, and whoever was overtaken stores nothing any more.
 */
#include "tests/sim/whole/whole_call.h"

#include <stdio.h>

#define EPOCHS_MAX  4096u
#define HOLDER_ROOM 16

static struct {
	uint64_t epochs[EPOCHS_MAX];
	unsigned holders[EPOCHS_MAX], count;
	uint64_t newest; /* that anybody was given */
} given;

static void note(unsigned holder, uint64_t epoch)
{
	for (unsigned i = 0; i < given.count; i++) {
		if (given.epochs[i] != epoch)
			continue;
		if (given.holders[i] != holder)
			os_violation("epoch %" PRIu64 " was given to client %u and to client %u",
				     epoch, given.holders[i], holder);
		return;
	}
	if (given.count == EPOCHS_MAX)
		return;
	given.epochs[given.count] = epoch;
	given.holders[given.count++] = holder;
	if (epoch > given.newest)
		given.newest = epoch;
	whole_saw(WHOLE_SEEN_CLAIMED);
}

static void store(struct annal_client *handle, const struct annal_claim *claim)
{
	const struct annal_checkpoint checkpoint = {.consumer = WHOLE_CLAIMED_CONSUMER,
						    .position = claim->position + 1,
						    .epoch = claim->epoch};
	uint64_t newest = given.newest, stored = 0;
	enum annal_code code = annal_checkpoint_advance(handle, &checkpoint, &stored);

	if (code == ANNAL_CHECKPOINT_CONFLICT)
		whole_saw(WHOLE_SEEN_FENCED);
	if (code != ANNAL_OK)
		return;
	if (claim->epoch < newest)
		os_violation("epoch %" PRIu64 " has stored a checkpoint after epoch %" PRIu64
			     " was given",
			     claim->epoch, newest);
	if (stored < checkpoint.position)
		os_violation("a checkpoint that goes forwards is at %" PRIu64 ", not at %" PRIu64,
			     stored, checkpoint.position);
}

/* Only the leader knows the report until a release stores it, so claim_get may have lost it. */
static void report_failure(struct whole_client *client, const char *holder)
{
	struct call call;

	call_init(&call, client, "claim_fail");
	call_add_text(&call, "consumer", WHOLE_CLAIMED_CONSUMER);
	call_add_text(&call, "holder", holder);
	call_add_text(&call, "reason", "it failed");
	if (!call_write(&call) || call.code != ANNAL_OK)
		return;
	call_init(&call, client, "claim_get");
	call_add_text(&call, "consumer", WHOLE_CLAIMED_CONSUMER);
	if (!call_write(&call))
		return;
	struct span failure = field_raw(call.result, "failure");

	if (call.code != ANNAL_OK ||
	    (failure.size > 0 && !span_equal_string(field_bytes(failure, "reason"), "it failed")))
		os_violation("claim_get fails, or reports a failure that nobody has reported");
}

void client_claim(struct whole_client *client)
{
	struct annal_client *handle = client_handle(client);
	struct annal_claim claim;
	char holder[HOLDER_ROOM];

	snprintf(holder, sizeof holder, "client-%u", client->number);
	const uint32_t ttl_ms = (uint32_t)os_between(50, 3000);
	/* Every third client has a query, and every sixth a wider one. A change of the query takes the claim at once. */
	const struct annal_query_item item = {
		.types = {(const char *[]){"A", "B"}, client->number % 6 == 0 ? 2 : 1}};
	const struct annal_query query = {&item, 1};
	enum annal_code code =
		client->number % 3 == 0
			? annal_claim_query(handle, WHOLE_CLAIMED_CONSUMER, holder, ttl_ms, &query,
					    ANNAL_WIDEN_SKIP | ANNAL_NARROW, &claim)
			: annal_claim(handle, WHOLE_CLAIMED_CONSUMER, holder, ttl_ms, &claim);

	if (code == ANNAL_CLAIM_HELD)
		whole_saw(WHOLE_SEEN_HELD);
	if (code != ANNAL_OK)
		return;
	note(client->number, claim.epoch);
	os_sleep(os_between(0, 1500) * OS_MS);
	store(handle, &claim);
	if (os_chance(300))
		report_failure(client, holder);
	if (os_chance(600))
		client_release(client, holder, claim.epoch);
}
