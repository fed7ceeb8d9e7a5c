/* What an append depends on or does besides its events: conditions, a checkpoint. See append_decode.h. */
#include "node/write/append_decoding.h"

#include "base/text.h"
#include "node/request/query_decode.h"
#include "storage/format/system_record.h"
#include <stdio.h>

/* ---- conditions ---- */

/* One of several conditions, or the only one. */
struct place {
	char path[32];  /* "condition", "condition[3]" */
	uint32_t index; /* in the request */
};

static bool refuse_at(struct decode *decode, const struct place *place, const char *name,
		      const char *wrong)
{
	char argument[APPEND_PATH_BYTES];

	snprintf(argument, sizeof argument, "%s%s", place->path, name);
	return decode_refuse(decode, argument, "%s", wrong);
}

static bool read_query(struct decode *decode, const struct place *place,
		       const msgpack_object *value)
{
	struct query *query = &decode->decoder->query;
	struct query_problem problem;
	char path[APPEND_PATH_BYTES];

	snprintf(path, sizeof path, "%s.fail_if", place->path);
	query_clear(query);
	if (!query_decode_tree(value, path, decode->strict, query, &problem)) {
		static_assert(sizeof problem.argument <= sizeof decode->problem->argument &&
				      sizeof problem.message <= sizeof decode->problem->message,
			      "a problem of a query is one of an append");
		decode->problem->code = STATUS_INVALID_ARGUMENT;
		memcpy(decode->problem->argument, problem.argument, sizeof problem.argument);
		memcpy(decode->problem->message, problem.message, sizeof problem.message);
		return false;
	}
	decode->names += query_name_count(query);
	if (decode->names > LIMIT_QUERY_NAMES)
		return decode_refuse(decode, "condition",
				     "must contain at most %u names in total across its queries",
				     LIMIT_QUERY_NAMES);
	return true;
}

static bool check_keys(struct decode *decode, const char *path, const msgpack_object *map,
		       const char *const *keys)
{
	struct unknown_key unknown;

	if (mp_pairs(map) > LIMIT_MAP_PAIRS || !mp_is(map, MSGPACK_OBJECT_MAP))
		return decode_refuse(decode, path, "must be a map of at most %u pairs",
				     LIMIT_MAP_PAIRS);
	return arguments_check_keys(map, keys, decode->strict, &unknown) ||
	       decode_refuse_unknown(decode, path, &unknown);
}

static bool decode_condition(struct decode *decode, const struct place *place,
			     const msgpack_object *map)
{
	static const char *const keys[] = {"fail_if", "after", NULL};
	const msgpack_object *query = mp_get(map, "fail_if"), *position = mp_get(map, "after");
	uint64_t after = 0;

	if (!check_keys(decode, place->path, map, keys))
		return false;
	if (query == NULL)
		return refuse_at(decode, place, ".fail_if", "is missing");
	if (position != NULL && !mp_whole(position, &after))
		return refuse_at(decode, place, ".after",
				 "must be a position (an integer of at least 0)");
	if (!read_query(decode, place, query))
		return false;
	command_item_add_condition(decode->item, place->index, after, &decode->decoder->query);
	decode->form->has_others = true;
	return decode_check_item_size(decode);
}

bool decode_conditions(struct decode *decode, struct span raw)
{
	MP_UNPACK(value, raw);
	struct place place = {.path = "condition"};
	uint32_t count = mp_count(value);

	if (mp_is(value, MSGPACK_OBJECT_MAP))
		return decode_condition(decode, &place, value);
	if (!mp_is(value, MSGPACK_OBJECT_ARRAY))
		return decode_refuse_type(decode, "condition", "a map or a non-empty array of maps",
					  raw);
	if (count == 0)
		return decode_refuse(decode, "condition",
				     "must not be empty: omit it, or add a condition");
	if (count > LIMIT_CONDITIONS)
		return decode_refuse(decode, "condition", "must contain at most %u maps, not %u",
				     LIMIT_CONDITIONS, count);
	for (; place.index < count; place.index++) {
		snprintf(place.path, sizeof place.path, "condition[%u]", place.index);
		if (!decode_condition(decode, &place, mp_at(value, place.index)))
			return false;
	}
	return true;
}

/* ---- the checkpoint ---- */

static bool read_number(struct decode *decode, const msgpack_object *map, const char *argument,
			uint64_t *number)
{
	const msgpack_object *value = mp_get(map, argument + strlen("checkpoint."));

	return value == NULL || mp_whole(value, number) ||
	       decode_refuse(decode, argument, "must be an integer of at least 0, not %s",
			     mp_kind(value));
}

static bool read_consumer(struct decode *decode, const msgpack_object *value, struct span *consumer)
{
	if (value == NULL)
		return decode_refuse(decode, "checkpoint.consumer", "is missing");
	if (!mp_bytes(value, consumer))
		return decode_refuse(decode, "checkpoint.consumer", "must be a string, not %s",
				     mp_kind(value));
	const char *wrong = text_stream_name_problem(*consumer);

	return wrong == NULL || decode_refuse(decode, "checkpoint.consumer", "%s", wrong);
}

bool decode_checkpoint(struct decode *decode, struct span raw)
{
	static const char *const keys[] = {"consumer", "position", "if_position", "epoch", NULL};
	MP_UNPACK(map, raw);
	struct system_checkpoint checkpoint = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct span consumer;
	uint64_t if_position = 0;
	bool has_if_position = mp_get(map, "if_position") != NULL;

	if (!check_keys(decode, "checkpoint", map, keys) ||
	    !read_consumer(decode, mp_get(map, "consumer"), &consumer) ||
	    !read_number(decode, map, "checkpoint.position", &checkpoint.position) ||
	    !read_number(decode, map, "checkpoint.if_position", &if_position) ||
	    !read_number(decode, map, "checkpoint.epoch", &checkpoint.epoch))
		return false;
	if (mp_get(map, "position") == NULL)
		return decode_refuse(decode, "checkpoint.position", "is missing");
	system_checkpoint_fields(consumer, &checkpoint, id, &decode->decoder->text, &fields);
	command_item_add_checkpoint(decode->item, has_if_position ? &if_position : NULL, &fields);
	decode->form->has_others = true;
	return decode_check_item_size(decode);
}
