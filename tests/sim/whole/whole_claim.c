/*
 * Programs that claim one consumer, each for itself, and store how far it has come while they believe to hold it. An epoch
 * belongs to one of them for ever, and whoever was overtaken stores nothing any more.
 */
#include "tests/sim/whole/whole.h"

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

void client_claim(struct whole_client *client)
{
	struct annal_client *handle = client_handle(client);
	struct annal_claim claim;
	char holder[HOLDER_ROOM];

	snprintf(holder, sizeof holder, "client-%u", client->number);
	enum annal_code code = annal_claim(handle, WHOLE_CLAIMED_CONSUMER, holder,
					   (uint32_t)os_between(50, 3000), &claim);

	if (code == ANNAL_CLAIM_HELD)
		whole_saw(WHOLE_SEEN_HELD);
	if (code != ANNAL_OK)
		return;
	note(client->number, claim.epoch);
	os_sleep(os_between(0, 1500) * OS_MS);
	store(handle, &claim);
	if (os_chance(600))
		client_release(client, holder, claim.epoch);
}
