/* Creating, inspecting and deleting consumer groups, and retrying their parked events. */
#include "client/c/group.h"

#include "base/memory.h"
#include "client/c/require.h"

#define PAGE_ITEMS_MAX 1000u

/* A page with its memory. Each item owns its members and parked events. */
struct groups {
	struct annal_groups public; /* must be first: the caller passes it back */
	struct annal_group_info *items;
	uint8_t *raw;
};

static struct call *new_call(struct annal_client *client, const char *method, uint32_t pairs,
			     bool idempotent)
{
	struct call *call = call_new_write(client, idempotent);

	if (call == NULL)
		return NULL;
	wire_request_begin(&call->request, method, pairs, true);
	return call;
}

struct call *group_call_new(struct annal_client *client, const char *method, const char *group,
			    uint32_t pairs, bool idempotent)
{
	if (group == NULL) {
		client_fail(client, ANNAL_INVALID_ARGUMENT, "%s: a group name is required", method);
		return NULL;
	}
	struct call *call = new_call(client, method, pairs + 1, idempotent);

	if (call != NULL)
		wire_write_text(&call->request.bytes, "group", group);
	return call;
}

/* ---- changing a group ---- */

static const char *definition_problem(const struct annal_group *group)
{
	if (group->key > ANNAL_KEY_TAG)
		return "the key is not a value of enum annal_group_key";
	if ((group->key == ANNAL_KEY_TAG) != (group->key_tag != NULL))
		return "ANNAL_KEY_TAG and key_tag must be set together";
	if (group->from_end && group->after > 0)
		return "from_end cannot be combined with after";
	return wire_bytes_problem(group->metadata);
}

/* Returns the number of pairs written. */
static uint32_t write_options(struct buffer *into, const struct annal_group *group)
{
	const struct {
		const char *name;
		uint32_t value;
	} options[] = {{"lease_ms", group->lease_ms},
		       {"max_attempts", group->max_attempts},
		       {"retry_ms", group->retry_ms},
		       {"max_parked", group->max_parked}};
	uint32_t pairs = 0;

	for (size_t i = 0; i < sizeof options / sizeof options[0]; i++) {
		if (options[i].value == 0)
			continue;
		mp_put_u64(into, options[i].name,
			   options[i].value == ANNAL_GROUP_ZERO ? 0 : options[i].value);
		pairs++;
	}
	return pairs;
}

/* Returns the number of pairs written. */
static uint32_t write_definition(struct buffer *into, const struct annal_group *group)
{
	if (group->query != NULL) {
		mp_write_string(into, "query");
		wire_write_query(into, group->query);
	}
	if (group->key == ANNAL_KEY_TAG) {
		mp_put_map(into, "key", 1);
		wire_write_text(into, "tag", group->key_tag);
	} else if (group->key != ANNAL_KEY_DEFAULT) {
		wire_write_text(into, "key", group->key == ANNAL_KEY_STREAM ? "stream" : "none");
	}
	if (group->from_end)
		wire_write_text(into, "after", "end");
	else
		mp_put_u64(into, "after", group->after);
	if (group->metadata.data != NULL)
		wire_write_bin(into, "metadata", group->metadata);
	if (group->if_revision != NULL)
		mp_put_u64(into, "if_revision", *group->if_revision);
	mp_put_bool(into, "reset", group->reset);
	return 2u + (group->query != NULL) + (group->key != ANNAL_KEY_DEFAULT) +
	       (group->metadata.data != NULL) + (group->if_revision != NULL) +
	       write_options(into, group);
}

enum annal_code annal_group_put_with(struct annal_client *client, const struct annal_group *group,
				     const struct annal_group_put_options *options)
{
	REQUIRE(client, group);
	const char *problem =
		options != NULL && options->size < sizeof *options
			? "set the options' size field to sizeof(struct annal_group_put_options)"
			: definition_problem(group);
	struct annal_bytes warning = {0};
	uint64_t revision = 0, position = 0, earlier_events = 0;
	const struct decode_field fields[] = {{"revision", DECODE_U64, &revision},
					      {"earlier_events", DECODE_U64, &earlier_events},
					      {"warning", DECODE_TEXT, &warning},
					      {"log_position", DECODE_U64, &position}};
	struct buffer definition = {0};
	struct span answer;

	if (problem != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "invalid group: %s", problem);
	bool has_delay = options != NULL && options->delay_ms != NULL;
	bool widens = options != NULL && options->widen != NULL;

	if (widens)
		wire_write_text(&definition, "widen", options->widen);
	if (has_delay)
		mp_put_u64(&definition, "delay_ms", *options->delay_ms);
	/* A second reset would discard the progress made since the first. */
	struct call *call =
		group_call_new(client, "group_put", group->name,
			       has_delay + widens + write_definition(&definition, group),
			       !group->reset && group->if_revision == NULL);

	if (call != NULL)
		buffer_append_span(&call->request.bytes, buffer_span(&definition));
	buffer_close(&definition);
	if (call == NULL || call_run(client, call, 0, &answer) != ANNAL_OK)
		return client->error.public.code;
	if (!DECODE_FIELDS(answer, fields) || revision == 0)
		return call_bad_answer(client, "group_put");
	client_observe(client, position);
	if (group->revision != NULL)
		*group->revision = revision;
	if (options != NULL && options->warning != NULL)
		*options->warning = warning;
	if (options != NULL && options->earlier_events != NULL)
		*options->earlier_events = earlier_events;
	return ANNAL_OK;
}

enum annal_code annal_group_put(struct annal_client *client, const struct annal_group *group)
{
	return annal_group_put_with(client, group, NULL);
}

enum annal_code annal_group_delete(struct annal_client *client, const char *group)
{
	REQUIRE(client);
	struct call *call = group_call_new(client, "group_delete", group, 0, true);

	if (call == NULL)
		return client->error.public.code;
	enum annal_code code = call_run_write(client, call, "group_delete");

	/* An earlier attempt, whose response was lost, has deleted the group. */
	return code == ANNAL_NOT_FOUND && client->error.public.outcome_unknown ? ANNAL_OK : code;
}

/* `positions` may be NULL only to retry all parked events. */
static enum annal_code unpark(struct annal_client *client, const char *group,
			      const uint64_t *positions, size_t count, bool skip, uint64_t *changed)
{
	uint64_t found = UINT64_MAX;
	const struct decode_field fields[] = {{"count", DECODE_U64, &found}};
	struct span answer;

	if (count > LIMIT_GROUP_PARKED)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "too many event positions in one request: the limit is %u",
				   LIMIT_GROUP_PARKED);
	if (positions == NULL && (count > 0 || skip))
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "invalid argument: 'positions' must not be NULL");
	struct call *call =
		group_call_new(client, "group_unpark", group, 1u + (positions != NULL), false);

	if (call == NULL)
		return client->error.public.code;
	mp_put_bool(&call->request.bytes, "skip", skip);
	if (positions != NULL)
		wire_write_positions(&call->request.bytes, positions, count);
	if (call_run(client, call, 0, &answer) != ANNAL_OK)
		return client->error.public.code;
	if (!DECODE_FIELDS(answer, fields) || found == UINT64_MAX)
		return call_bad_answer(client, "group_unpark");
	if (changed != NULL)
		*changed = found;
	return ANNAL_OK;
}

enum annal_code annal_group_unpark(struct annal_client *client, const char *group,
				   const uint64_t *positions, size_t count, uint64_t *unparked)
{
	REQUIRE(client);
	return unpark(client, group, positions, count, false, unparked);
}

enum annal_code annal_group_skip(struct annal_client *client, const char *group,
				 const uint64_t *positions, size_t count, uint64_t *skipped)
{
	REQUIRE(client);
	return unpark(client, group, positions, count, true, skipped);
}

/* ---- inspecting groups ---- */

void annal_groups_free(struct annal_groups *groups)
{
	struct groups *page = (struct groups *)groups;

	if (groups == NULL)
		return;
	for (size_t i = 0; i < groups->count; i++) {
		memory_free((void *)(uintptr_t)page->items[i].members);
		memory_free((void *)(uintptr_t)page->items[i].parked_events);
	}
	memory_free(page->items);
	memory_free(page->raw);
	memory_free(page);
}

static bool decode_members(const msgpack_object *array, struct annal_group_info *info)
{
	struct annal_group_member *members =
		decode_new_items(array, LIMIT_GROUP_LEASES, sizeof *members);

	info->members = members;
	info->members_count = mp_count(array);
	for (uint32_t i = 0; members != NULL && i < mp_count(array); i++) {
		const struct decode_field fields[] = {{"member", DECODE_TEXT, &members[i].name},
						      {"leased", DECODE_U64, &members[i].leased}};

		if (!DECODE_MAP(mp_at(array, i), fields))
			return false;
	}
	return members != NULL;
}

static bool decode_parked(const msgpack_object *array, struct annal_group_info *info)
{
	struct annal_parked_event *events = decode_new_items(array, PAGE_ITEMS_MAX, sizeof *events);

	info->parked_events = events;
	info->parked_events_count = mp_count(array);
	for (uint32_t i = 0; events != NULL && i < mp_count(array); i++) {
		const struct decode_field fields[] = {{"position", DECODE_U64, &events[i].position},
						      {"attempts", DECODE_U64, &events[i].attempts},
						      {"reason", DECODE_TEXT, &events[i].reason}};

		if (!DECODE_MAP(mp_at(array, i), fields))
			return false;
	}
	return events != NULL || array == NULL;
}

static bool decode_info(const msgpack_object *map, struct span encoded,
			struct annal_group_info *info)
{
	const struct decode_field fields[] = {{"group", DECODE_TEXT, &info->name},
					      {"revision", DECODE_U64, &info->revision},
					      {"lease_ms", DECODE_U64, &info->lease_ms},
					      {"max_attempts", DECODE_U64, &info->max_attempts},
					      {"retry_ms", DECODE_U64, &info->retry_ms},
					      {"max_parked", DECODE_U64, &info->max_parked},
					      {"metadata", DECODE_BIN, &info->metadata},
					      {"floor", DECODE_U64, &info->floor},
					      {"lag_ms", DECODE_U64, &info->lag_ms},
					      {"waiting", DECODE_U64, &info->waiting},
					      {"leased", DECODE_U64, &info->leased},
					      {"parked", DECODE_U64, &info->parked},
					      {"halted", DECODE_BOOL, &info->halted}};

	info->fields = decode_bytes(encoded);
	return DECODE_MAP(map, fields) && info->name.size > 0 &&
	       decode_members(mp_get(map, "members"), info) &&
	       decode_parked(mp_get(map, "parked_events"), info);
}

struct annal_group_delay annal_group_delay_of(const struct annal_group_info *info)
{
	if (info == NULL)
		return (struct annal_group_delay){0};
	struct annal_group_delay delay = {0};
	const struct decode_field fields[] = {{"delay_ms", DECODE_U64, &delay.delay_ms},
					      {"next_due", DECODE_I64, &delay.next_due_ns}};

	(void)DECODE_FIELDS(span_of(info->fields.data, info->fields.size), fields);
	return delay;
}

static bool decode_one(struct span answer, struct groups *page)
{
	MP_UNPACK(map, answer);

	page->items = memory_zeroed(1, sizeof page->items[0]);
	page->public = (struct annal_groups){.items = page->items, .count = 1, .end = true};
	return decode_info(map, answer, &page->items[0]);
}

static bool decode_list(struct span answer, struct groups *page)
{
	MP_UNPACK(map, answer);
	const msgpack_object *array = mp_get(map, "groups");
	struct span encoded = mp_elements(mp_encoded(array));
	const struct decode_field fields[] = {{"next", DECODE_TEXT, &page->public.next},
					      {"end", DECODE_BOOL, &page->public.end}};

	page->public.items = page->items =
		decode_new_items(array, PAGE_ITEMS_MAX, sizeof page->items[0]);
	if (page->items == NULL || !DECODE_MAP(map, fields))
		return false;
	page->public.count = mp_count(array);
	for (uint32_t i = 0; i < mp_count(array); i++)
		if (!decode_info(mp_at(array, i), mp_next(&encoded), &page->items[i]))
			return false;
	return page->public.end || page->public.next.size > 0;
}

static enum annal_code read_page(struct annal_client *client, struct call *call, const char *method,
				 bool (*decode)(struct span answer, struct groups *page),
				 struct annal_groups **groups)
{
	struct span answer;
	size_t size;

	call->writes = false;
	if (call_run(client, call, 0, &answer) != ANNAL_OK)
		return client->error.public.code;
	struct groups *page = memory_zeroed(1, sizeof *page);

	page->raw = buffer_take(&client->answer, &size);
	if (!decode(span_of(page->raw, size), page)) {
		annal_groups_free(&page->public);
		return call_bad_answer(client, method);
	}
	*groups = &page->public;
	return ANNAL_OK;
}

enum annal_code annal_group_get(struct annal_client *client, const char *group, uint64_t after,
				uint32_t limit, struct annal_groups **groups)
{
	REQUIRE(client, groups);
	struct call *call = group_call_new(client, "group_get", group, 2u + (limit > 0), true);

	if (call == NULL)
		return client->error.public.code;
	mp_put_bool(&call->request.bytes, "details", true);
	mp_put_u64(&call->request.bytes, "after", after);
	if (limit > 0)
		mp_put_u64(&call->request.bytes, "limit", limit);
	return read_page(client, call, "group_get", decode_one, groups);
}

enum annal_code annal_group_list(struct annal_client *client, const struct annal_list *list,
				 struct annal_groups **groups)
{
	REQUIRE(client, list, groups);
	if (list->category != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "consumer groups cannot be listed by category; use a prefix");
	struct call *call = new_call(client, "group_list", list_pairs(list) + 1, true);

	if (call == NULL)
		return ANNAL_MISUSE;
	list_write(&call->request.bytes, list);
	mp_put_bool(&call->request.bytes, "details", true);
	return read_page(client, call, "group_list", decode_list, groups);
}
