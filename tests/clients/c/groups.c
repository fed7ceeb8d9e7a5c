#include "tests/clients/c/groups.h"

#include "base/assert.h"
#include "tests/clients/c/request.h"
#include "tests/clients/c/values.h"
#include <stdlib.h>
#include <string.h>

static uint32_t option(const json_t *request, const char *name)
{
	uint32_t value = (uint32_t)number(request, name);

	return value == 0 && json_object_get(request, name) != NULL ? ANNAL_GROUP_ZERO : value;
}

struct annal_group groups_definition_of(const json_t *request, const char *name)
{
	const char *key = text(request, "key");
	struct annal_query *matching = keep(malloc(sizeof *matching));
	struct annal_group group = {
		.name = name,
		.query = json_object_get(request, "query") != NULL ? matching : NULL,
		.key_tag = text(json_object_get(request, "key"), "tag"),
		.after = number(request, "after"),
		.from_end = is_set(request, "from_end") || text(request, "after") != NULL,
		.lease_ms = option(request, "lease_ms"),
		.max_attempts = option(request, "max_attempts"),
		.retry_ms = option(request, "retry_ms"),
		.max_parked = option(request, "max_parked"),
		.reset = is_set(request, "reset")};

	*matching = query(json_object_get(request, "query"));
	if (group.key_tag != NULL)
		group.key = ANNAL_KEY_TAG;
	else if (key != NULL)
		group.key = strcmp(key, "none") == 0 ? ANNAL_KEY_NONE : ANNAL_KEY_STREAM;
	return group;
}

struct annal_group_ack groups_ack_of(const json_t *request)
{
	json_t *positions = json_object_get(request, "positions");
	const json_t *list = json_object_get(request, "failed");
	struct annal_group_failure *failed =
		keep(calloc(json_array_size(list) + 1, sizeof *failed));

	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *one = json_array_get(list, i);

		failed[i] = (struct annal_group_failure){.position = number(one, "position"),
							 .reason = text(one, "reason"),
							 .retry_ms = option(one, "retry_ms"),
							 .park = is_set(one, "park")};
	}
	return (struct annal_group_ack){.group = text(request, "group"),
					.lease = text(request, "lease"),
					.positions = numbers(positions),
					.positions_count = json_array_size(positions),
					.failed = failed,
					.failed_count = json_array_size(list),
					.renew = is_set(request, "renew"),
					.release = is_set(request, "release")};
}

static json_t *do_put(struct annal_client *client, const json_t *request)
{
	struct annal_group group = groups_definition_of(request, text(request, "group"));
	uint64_t revision = 0, expected = number(request, "if_revision");
	uint64_t delay_ms = number(request, "delay_ms");
	const struct annal_group_put_options options = {
		.size = sizeof options,
		.delay_ms = json_object_get(request, "delay_ms") != NULL ? &delay_ms : NULL};

	group.revision = &revision;
	if (json_object_get(request, "if_revision") != NULL)
		group.if_revision = &expected;
	return annal_group_put_with(client, &group, &options) == ANNAL_OK
		       ? json_pack("{s:I}", "revision", (json_int_t)revision)
		       : NULL;
}

static json_t *do_get(struct annal_client *client, const json_t *request)
{
	struct annal_groups *found;

	if (annal_group_get(client, text(request, "group"), 0, 0, &found) != ANNAL_OK)
		return NULL;
	const struct annal_group_info *info = &found->items[0];
	json_t *members = json_array(), *parked = json_array();

	for (size_t i = 0; i < info->members_count; i++) {
		const struct annal_group_member *member = &info->members[i];

		json_array_append_new(members, json_pack("{s:s%, s:I}", "member", member->name.data,
							 member->name.size, "leased",
							 (json_int_t)member->leased));
	}
	for (size_t i = 0; i < info->parked_events_count; i++) {
		const struct annal_parked_event *event = &info->parked_events[i];

		json_array_append_new(parked, json_pack("{s:I, s:I, s:s%}", "position",
							(json_int_t)event->position, "attempts",
							(json_int_t)event->attempts, "reason",
							event->reason.data, event->reason.size));
	}
	json_t *result = json_pack(
		"{s:I, s:I, s:I, s:I, s:I, s:I, s:b, s:o, s:o}", "revision",
		(json_int_t)info->revision, "lease_ms", (json_int_t)info->lease_ms, "max_attempts",
		(json_int_t)info->max_attempts, "waiting", (json_int_t)info->waiting, "leased",
		(json_int_t)info->leased, "parked", (json_int_t)info->parked, "halted",
		info->halted, "members", members, "parked_events", parked);

	json_object_set_new(result, "delay_ms",
			    json_integer((json_int_t)annal_group_delay_of(info).delay_ms));
	annal_groups_free(found);
	return result;
}

/* Asks for one group per page, to test paging too. */
static json_t *do_list(struct annal_client *client, const json_t *request)
{
	struct annal_list list = {.prefix = text(request, "prefix"), .limit = 1};
	json_t *names = json_array();
	struct annal_groups *page;

	for (bool end = false; !end; annal_groups_free(page)) {
		if (annal_group_list(client, &list, &page) != ANNAL_OK) {
			json_decref(names);
			return NULL;
		}
		for (size_t i = 0; i < page->count; i++)
			json_array_append_new(names, json_stringn(page->items[i].name.data,
								  page->items[i].name.size));
		end = page->end;
		if (!end)
			list.after = annal_text(keep(strndup(page->next.data, page->next.size)));
	}
	return names;
}

static json_t *do_delete(struct annal_client *client, const json_t *request)
{
	return annal_group_delete(client, text(request, "group")) == ANNAL_OK ? json_null() : NULL;
}

static json_t *do_fetch(struct annal_client *client, const json_t *request)
{
	const struct annal_group_fetch fetch = {.group = text(request, "group"),
						.member = text(request, "member"),
						.limit = (uint32_t)number(request, "limit"),
						.wait_ms = (uint32_t)number(request, "wait_ms")};
	struct annal_group_batch *batch;

	if (annal_group_fetch(client, &fetch, &batch) != ANNAL_OK)
		return NULL;
	json_t *events = json_array();

	for (size_t i = 0; i < batch->count; i++) {
		const struct annal_delivery *delivery = &batch->deliveries[i];
		json_t *event = values_of_event(&delivery->event);

		json_object_set_new(event, "attempt", json_integer((json_int_t)delivery->attempt));
		json_object_set_new(event, "key", json_integer((json_int_t)delivery->key));
		json_object_set_new(event, "erased", json_boolean(delivery->erased));
		json_array_append_new(events, event);
	}
	json_t *result = json_pack("{s:s, s:o}", "lease", batch->lease, "events", events);

	annal_group_batch_free(batch);
	return result;
}

static json_t *do_ack(struct annal_client *client, const json_t *request)
{
	const struct annal_group_ack ack = groups_ack_of(request);
	struct annal_group_ack_result result;

	if (annal_group_ack(client, &ack, &result) != ANNAL_OK)
		return NULL;
	json_t *stale = json_array();

	for (size_t i = 0; i < result.stale_count; i++)
		json_array_append_new(stale, json_integer((json_int_t)result.stale[i]));
	return json_pack("{s:o, s:I}", "stale", stale, "held", (json_int_t)result.held);
}

static json_t *do_unpark(struct annal_client *client, const json_t *request)
{
	json_t *positions = json_object_get(request, "positions");
	uint64_t count;
	enum annal_code code = (is_set(request, "skip") ? annal_group_skip : annal_group_unpark)(
		client, text(request, "group"), numbers(positions), json_array_size(positions),
		&count);

	return code == ANNAL_OK ? json_pack("{s:I}", "count", (json_int_t)count) : NULL;
}

json_t *groups_answer(struct annal_client *client, const json_t *request)
{
	static const struct {
		const char *name;
		json_t *(*run)(struct annal_client *client, const json_t *request);
	} methods[] = {
		{"group_put", do_put},       {"group_get", do_get},     {"group_list", do_list},
		{"group_delete", do_delete}, {"group_fetch", do_fetch}, {"group_ack", do_ack},
		{"group_unpark", do_unpark},
	};
	size_t at = 0;

	while (strcmp(methods[at].name, text(request, "do")) != 0)
		ASSERT(++at < sizeof methods / sizeof methods[0]);
	return methods[at].run(client, request);
}
