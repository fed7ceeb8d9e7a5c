/*
 * Adds their stream's owner tag to stored events. Other events have that tag from the start, and reads, conditions, subscriptions
 * and erasures select by it.
 */
#include "storage/store/store_tag.h"
#include "tests/sim/whole/whole_call.h"

#define RULES     "[{\"field\": \"data.o\", \"prefix\": \"owner:\"}]"
#define RANGE_MAX 300
/* The same rule. Its spelling tells the model that the client has set include_masked. */
#define RULES_FOR_MASKED "[{\"prefix\": \"owner:\", \"field\": \"data.o\"}]"

static uint64_t last_tagging; /* its position */

static bool can_gain_tag(const struct whole_record *record, bool includes_masked)
{
	return record->event != NULL && record->event->tag != WHOLE_TAG_OWNER &&
	       record->tagged_at == 0 && record->tags_erased_at == 0 &&
	       (includes_masked ? record->emptied_at : record->data_erased_at) == 0;
}

static void take_tagging(struct span data, uint64_t position)
{
	const uint64_t from = field_number(data, "from"), to = field_number(data, "to");
	const bool includes_masked =
		memmem(data.data, data.size, RULES_FOR_MASKED, strlen(RULES_FOR_MASKED)) != NULL;

	if (position <= last_tagging)
		return;
	last_tagging = position;
	os_trace("position %" PRIu64 ": tagging of %" PRIu64 " to %" PRIu64, position, from, to);
	for (uint64_t at = from; at <= to && at < position; at++)
		if (can_gain_tag(&model.records[at], includes_masked))
			model.records[at].tagged_at = position;
}

void tagging_take_record(const struct record *record)
{
	take_tagging(record->data, record->position);
}

WHOLE_WRAP(store_tag);

/* A read may show the tags of a committed batch before any node has published its record. */
int wrap_store_tag(struct store *store, const struct record *record, struct error *error)
{
	take_tagging(record->data, store_head(store) + 1);
	return real_store_tag(store, record, error);
}

/* Returns the last masked event that can gain the tag, or 0. Random ranges would seldom have one. */
static uint64_t find_masked(void)
{
	for (uint64_t at = model.floor; at > 0; at--)
		if (model.records[at].masked_at != 0 && can_gain_tag(&model.records[at], true) &&
		    !model_is_collectable(at, model.head))
			return at;
	return 0;
}

void client_add_tags(struct whole_client *client)
{
	const bool includes_masked = os_chance(500);
	const uint64_t masked = includes_masked ? find_masked() : 0;
	const uint64_t any = os_chance(500) ? model.floor : os_between(0, model.floor);
	const uint64_t until = masked != 0 ? masked : any;
	const uint64_t length = os_between(1, RANGE_MAX),
		       from = until > length ? until - length : 1;
	struct call call;

	call_init(&call, client, "tag_add");
	call_add_text(&call, "rules", includes_masked ? RULES_FOR_MASKED : RULES);
	if (includes_masked)
		mp_write_bool(call_add(&call, "include_masked"), true);
	call_add_number(&call, "from", from);
	call_add_number(&call, "until", until);
	call_add_number(&call, "limit", WHOLE_PICK(1, 10, 1000));
	mp_write_bool(call_add(&call, "allow_missed"), true);
	if (!call_write(&call))
		return;
	if (call.code != ANNAL_OK)
		os_violation("tag_add fails: %.200s", call.error->message);
	for (uint64_t at = from, next = field_number(call.result, "next"); at < next; at++)
		if (can_gain_tag(&model.records[at], includes_masked) &&
		    (model.records[at].masked_at == 0 || !model_is_collectable(at, model.head)))
			os_violation("tag_add succeeds, but leaves out position %" PRIu64, at);
}
