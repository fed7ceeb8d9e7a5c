/*
 * Keeps and stops the rule that gives every new event its stream's owner tag. Every event has the field, so a strict rule must
 * reject nothing, not even a retry whose data the leader has stripped.
 */
#include "storage/format/record.h"
#include "tests/sim/whole/whole_call.h"

/* What each record of the rules says. */
struct change {
	uint64_t position;
	uint64_t id; /* 0: the rule is stopped */
	uint64_t since;
	bool is_strict;
};

static struct change changes[WHOLE_RECORDS_MAX / 16];
static size_t change_count = 1;
static uint64_t last_id;

static const struct change *change_at(uint64_t head)
{
	size_t index = change_count - 1;

	while (changes[index].position > head)
		index--;
	return &changes[index];
}

void kept_rules_take_record(const struct record *record)
{
	const struct change *before = &changes[change_count - 1];
	struct mp_reader reader = mp_reader_of(record->data);
	struct change change = {.position = record->position};
	uint32_t count = 0;

	(void)(mp_read_array(&reader, &count) && mp_read_skip(&reader) &&
	       mp_read_array(&reader, &count) && count > 0 && mp_read_array(&reader, &count) &&
	       mp_read_u64(&reader, &change.id) && mp_read_skip(&reader) &&
	       mp_read_bool(&reader, &change.is_strict));
	if (change.id != 0 && change.id != (before->id != 0 ? before->id : ++last_id))
		os_violation("the kept rule has the wrong ID at position %" PRIu64,
			     record->position);
	change.since = before->id != 0 ? before->since : record->position;
	os_trace("position %" PRIu64 ": kept rule %" PRIu64, change.position, change.id);
	ASSERT(change_count < sizeof changes / sizeof changes[0]);
	changes[change_count++] = change;
}

void kept_rules_take_event(uint64_t position)
{
	struct whole_record *record = &model.records[position];

	if (change_at(position)->id != 0 && record->event->tag != WHOLE_TAG_OWNER)
		record->tagged_at = position;
}

/* Returns the ID of the only rule in a response, or 0, after comparing the rule with the model at that position. */
static uint64_t check_rules(const struct call *call, const char *position_key)
{
	const uint64_t head = field_number(call->result, position_key);
	const struct change *wanted = change_at(head);
	struct mp_reader reader = mp_reader_of(field_raw(call->result, "rules"));
	struct span rule = {0};
	uint32_t count = 0;
	bool is_strict = false;

	if (call->code != ANNAL_OK) {
		os_violation("%s fails: %.200s", call->method, call->error->message);
		return 0;
	}
	(void)(mp_read_array(&reader, &count) && count > 0 && mp_read_raw(&reader, &rule));
	reader = mp_reader_of(field_raw(rule, "strict"));
	(void)mp_read_bool(&reader, &is_strict);
	if (count != (wanted->id != 0) ||
	    (count > 0 &&
	     (field_number(rule, "id") != wanted->id ||
	      field_number(rule, "since") != wanted->since || is_strict != wanted->is_strict)))
		os_violation("%s shows other rules than those at position %" PRIu64, call->method,
			     head);
	return wanted->id;
}

static void keep(struct whole_client *client)
{
	const bool is_strict = os_chance(500);
	struct buffer rules = {0};
	struct call call;

	buffer_append_string(&rules,
			     "[{\"field\": \"data.o\", \"prefix\": \"owner:\", \"types\": [");
	for (uint32_t type = 0; type < WHOLE_TYPES; type++)
		buffer_append_format(&rules, "%s\"%s\"", type > 0 ? ", " : "",
				     model_type_name(type));
	buffer_append_string(&rules, "]}]");
	call_init(&call, client, "tag_keep");
	mp_write_str(call_add(&call, "rules"), buffer_span(&rules));
	buffer_close(&rules);
	if (is_strict)
		mp_write_bool(call_add(&call, "strict"), true);
	if (call_write(&call) && (check_rules(&call, "log_position") == 0 ||
				  !change_at(field_number(call.result, "log_position"))->is_strict))
		os_violation("tag_keep succeeds, but the rule is not kept as strict");
}

static void stop(struct whole_client *client, uint64_t id)
{
	struct call call;

	call_init(&call, client, "tag_stop");
	mp_write_array(call_add(&call, "ids"), 1);
	mp_write_u64(&call.arguments, id);
	if (call_write(&call) && check_rules(&call, "log_position") == id)
		os_violation("tag_stop succeeds, but the rule is still kept");
}

void client_change_kept_rules(struct whole_client *client)
{
	struct call call;

	call_init(&call, client, "tag_list");
	if (!call_read(&call))
		return;
	const uint64_t id = check_rules(&call, "head");

	if (id != 0 && os_chance(700))
		stop(client, id);
	else
		keep(client);
}
