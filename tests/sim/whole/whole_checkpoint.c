/* Stores, deletes and reads checkpoints, and releases the claims that whole_claim.c takes. */
#include "storage/format/system_record.h"
#include "tests/sim/whole/whole_call.h"

#define CONSUMERS 3
#define CLAIMED   0 /* the consumer of whole_claim.c */
#define ANY       UINT64_MAX

/* A consumer's checkpoint from one position of the log on. */
struct checkpoint {
	uint64_t since;
	bool exists, claimed;
	uint64_t position, epoch;
};

struct change {
	uint32_t consumer;
	uint64_t position, epoch, if_position;
};

static const char *const consumers[CONSUMERS] = {WHOLE_CLAIMED_CONSUMER, "mailer", "billing"};
static struct buffer histories[CONSUMERS]; /* struct checkpoint */

static struct checkpoint checkpoint_at(uint32_t consumer, uint64_t head)
{
	const struct checkpoint *history = WHOLE_ITEMS(histories[consumer], struct checkpoint);

	for (size_t i = WHOLE_COUNT(histories[consumer], struct checkpoint); i > 0; i--)
		if (history[i - 1].since <= head)
			return history[i - 1];
	return (struct checkpoint){0};
}

void checkpoint_take_record(const struct record *record)
{
	struct span name = system_name(record->stream, SYSTEM_CHECKPOINT_PREFIX);
	struct system_checkpoint stored;
	int status = system_checkpoint_parse(record, &stored);

	ASSERT(status == 0);
	model.records[record->position].is_checkpoint = true;
	const struct checkpoint checkpoint = {.since = record->position,
					      .exists = !stored.deleted,
					      .claimed = stored.holder.size > 0,
					      .position = stored.deleted ? 0 : stored.position,
					      .epoch = stored.deleted ? 0 : stored.epoch};

	for (uint32_t i = 0; i < CONSUMERS; i++) {
		if (!span_equal_string(name, consumers[i]))
			continue;
		if (checkpoint.exists && checkpoint.epoch < checkpoint_at(i, model.head).epoch)
			os_violation("position %" PRIu64 " lowers the epoch of %s",
				     record->position, consumers[i]);
		buffer_append(&histories[i], &checkpoint, sizeof checkpoint);
	}
}

/* Returns the checkpoint that a successful call wrote, and in *before the one that it replaced. */
static struct checkpoint written_by(const struct call *call, uint32_t consumer,
				    struct checkpoint *before)
{
	uint64_t position = field_number(call->result, "log_position");
	struct checkpoint written = checkpoint_at(consumer, position);

	if (position <= call->floor || written.since != position)
		os_violation("%s reports success at position %" PRIu64 ", which is not its record",
			     call->method, position);
	*before = checkpoint_at(consumer, position - 1);
	return written;
}

/* ---- writing ---- */

static bool conflicts(const struct change *change, const struct checkpoint *stored)
{
	return change->epoch < stored->epoch ||
	       (change->if_position != ANY && change->if_position != stored->position);
}

static bool is_put_rejected(const struct call *call, const void *arg, uint64_t head)
{
	const struct change *change = arg;
	struct checkpoint stored = checkpoint_at(change->consumer, head);

	return call->code == ANNAL_CHECKPOINT_CONFLICT && conflicts(change, &stored) &&
	       call->error->position == stored.position && call->error->epoch == stored.epoch;
}

static void put_checkpoint(struct whole_client *client, uint32_t consumer)
{
	struct checkpoint before = checkpoint_at(consumer, client->floor);
	struct change change = {.consumer = consumer, .if_position = ANY};
	struct call call;

	change.position = os_between(0, model.floor);
	change.epoch = os_between(before.epoch > 0 ? before.epoch - 1 : 0, before.epoch + 1);
	call_init(&call, client, "checkpoint_put");
	call_add_text(&call, "consumer", consumers[consumer]);
	call_add_number(&call, "position", change.position);
	call_add_number(&call, "epoch", change.epoch);
	if (os_chance(500)) {
		change.if_position = before.position;
		call_add_number(&call, "if_position", change.if_position);
	}
	if (!call_write(&call))
		return;
	if (call.code != ANNAL_OK) {
		call_check_rejection(&call, is_put_rejected, &change);
		return;
	}
	struct checkpoint written = written_by(&call, consumer, &before);

	if (!written.exists || written.position != change.position ||
	    written.epoch != change.epoch || conflicts(&change, &before))
		os_violation("checkpoint_put must not have written what position %" PRIu64 " has",
			     written.since);
}

static bool is_absent(const struct call *call, const void *arg, uint64_t head)
{
	return call->code == ANNAL_NOT_FOUND && !checkpoint_at(*(const uint32_t *)arg, head).exists;
}

static void delete_checkpoint(struct whole_client *client, uint32_t consumer)
{
	struct checkpoint before;
	struct call call;

	call_init(&call, client, "checkpoint_delete");
	call_add_text(&call, "consumer", consumers[consumer]);
	if (!call_write(&call))
		return;
	if (call.code != ANNAL_OK)
		call_check_rejection(&call, is_absent, &consumer);
	else if (written_by(&call, consumer, &before).exists || !before.exists)
		os_violation("checkpoint_delete reports success, but deleted no checkpoint");
}

void client_change_checkpoint(struct whole_client *client)
{
	uint32_t consumer = (uint32_t)os_between(CLAIMED + 1, CONSUMERS - 1);

	if (os_chance(750))
		put_checkpoint(client, consumer);
	else
		delete_checkpoint(client, consumer);
}

void client_release(struct whole_client *client, const char *holder, uint64_t epoch)
{
	struct checkpoint before;
	struct call call;

	call_init(&call, client, "release");
	call_add_text(&call, "consumer", consumers[CLAIMED]);
	call_add_text(&call, "holder", holder);
	if (!call_write(&call) || call.code == ANNAL_CLAIM_HELD)
		return;
	if (call.code != ANNAL_OK) {
		os_violation("release fails: %.200s", call.error->message);
		return;
	}
	if (field_number(call.result, "log_position") == 0) {
		struct checkpoint now = checkpoint_at(CLAIMED, model.head);

		if (now.claimed && now.epoch == epoch)
			os_violation("release reports success, but epoch %" PRIu64
				     " still holds the claim",
				     epoch);
		return;
	}
	struct checkpoint written = written_by(&call, CLAIMED, &before);

	if (written.claimed || written.epoch != before.epoch || written.position != before.position)
		os_violation("release must not have written what position %" PRIu64 " has",
			     written.since);
}

/* ---- reading ---- */

void client_get_checkpoint(struct whole_client *client, uint32_t any)
{
	uint32_t consumer = any % CONSUMERS;
	struct call call;

	call_init(&call, client, "checkpoint_get");
	call_add_text(&call, "consumer", consumers[consumer]);
	if (!call_read(&call))
		return;
	if (call.code != ANNAL_OK) {
		call_check_rejection(&call, is_absent, &consumer);
		return;
	}
	struct checkpoint wanted = checkpoint_at(consumer, field_number(call.result, "head"));

	call_expect(&call, "position", wanted.position);
	call_expect(&call, "epoch", wanted.epoch);
	call_expect(&call, "updated", (uint64_t)model.records[wanted.since].created);
}
