/* Reads a query, and says at which place it is wrong. */
#include "node/request/query_decode.h"

#include "base/assert.h"
#include "base/map.h"
#include "base/text.h"
#include "node/request/arguments.h"
#include "node/request/request.h"
#include <stdarg.h>
#include <stdio.h>

#define PREFIX_KEY         "stream_prefix"
#define FEW_NAMES          16u /* compared one by one; more go through a map */
#define NO_INDEX           UINT32_MAX
#define PATH_BYTES_MAX     48u
#define ARGUMENT_BYTES_MAX 96u

static_assert(PATH_BYTES_MAX + sizeof "[4294967295].stream_prefix[4294967295]" <=
		      ARGUMENT_BYTES_MAX,
	      "the longest place is told whole");
static_assert(LIMIT_STREAM_NAME_BYTES <= UINT16_MAX && LIMIT_QUERY_NAMES <= UINT16_MAX,
	      "as the encoding has it");

/* In the order in which a query is built. */
static const char *const part_keys[QUERY_PARTS] = {
	[QUERY_TYPES] = "types",
	[QUERY_TAGS] = "tags",
	[QUERY_CATEGORIES] = "categories",
	[QUERY_STREAMS] = "streams",
};

/* What decoding carries along, with the place where it is. */
struct decode {
	const char *path;
	bool strict;
	struct query *query;
	struct query_problem *problem;
	uint32_t item; /* NO_INDEX: the query as a whole */
	const char *key;
	uint32_t element; /* of the part; NO_INDEX: the part as a whole */
	uint32_t names;   /* of all items so far */
};

/* ---- problems ---- */

static void write_place(const struct decode *decode, char place[ARGUMENT_BYTES_MAX])
{
	char item[16] = "", element[16] = "";

	if (decode->item != NO_INDEX)
		snprintf(item, sizeof item, "[%u]", decode->item);
	if (decode->element != NO_INDEX)
		snprintf(element, sizeof element, "[%u]", decode->element);
	snprintf(place, ARGUMENT_BYTES_MAX, "%s%s%s%s%s", decode->path, item,
		 decode->key != NULL ? "." : "", decode->key != NULL ? decode->key : "", element);
}

/* `format` continues a sentence that begins with the place. */
static bool refuse(struct decode *decode, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

static bool refuse(struct decode *decode, const char *format, ...)
{
	struct query_problem *problem = decode->problem;
	va_list list;

	static_assert(sizeof problem->argument == ARGUMENT_BYTES_MAX, "a place fits");
	write_place(decode, problem->argument);
	int written = snprintf(problem->message, sizeof problem->message, "%s ", problem->argument);

	ASSERT(written > 1 && (size_t)written < sizeof problem->message);
	va_start(list, format);
	vsnprintf(problem->message + written, sizeof problem->message - (size_t)written, format,
		  list);
	va_end(list);
	return false;
}

static bool refuse_type(struct decode *decode, const char *wanted, const msgpack_object *value)
{
	return refuse(decode, "must be %s, not %s", wanted, mp_kind(value));
}

/* ---- names ---- */

/* A condition on the name of a stream as a category would guard nothing. */
static const char *category_problem(struct span name, bool strict)
{
	if (strict && text_category(name).size < name.size)
		return TEXT_NO_CATEGORY;
	if (name.size == 0)
		return "is empty";
	if (name.size > LIMIT_STREAM_NAME_BYTES)
		return "is longer than 1024 bytes";
	return text_is_utf8(name) ? NULL : "is not well-formed UTF-8";
}

static const char *name_problem(enum query_part part, struct span name, bool strict)
{
	if (part == QUERY_CATEGORIES)
		return category_problem(name, strict);
	return part == QUERY_STREAMS ? text_stream_name_problem(name) : text_label_problem(name);
}

static bool count_names(struct decode *decode, uint32_t count)
{
	if (count > LIMIT_QUERY_NAMES - decode->names) {
		decode->item = NO_INDEX;
		decode->key = NULL;
		return refuse(decode, "must contain at most %u names in total across its items",
			      LIMIT_QUERY_NAMES);
	}
	decode->names += count;
	return true;
}

/* Whether the part has this name already. `seen` is given when there are many names. */
static bool is_repeated(const struct decode *decode, enum query_part part, struct map *seen,
			struct span name)
{
	const struct query *query = decode->query;
	const struct query_item *item = query_item(query, query_item_count(query) - 1);

	if (seen != NULL)
		return ++*map_put(seen, name, 0) > 1;
	for (uint32_t i = 0; i < item->count[part]; i++)
		if (span_equal(query_item_names(query, item, part)[i], name))
			return true;
	return false;
}

static bool read_names(struct decode *decode, enum query_part part, const msgpack_object *names,
		       struct map *seen)
{
	struct span name;

	for (uint32_t i = 0; i < mp_count(names); i++) {
		decode->element = i;
		if (!mp_bytes(mp_at(names, i), &name))
			return refuse_type(decode, "a string", mp_at(names, i));
		const char *wrong = name_problem(part, name, decode->strict);

		if (wrong != NULL)
			return refuse(decode, "%s", wrong);
		if (!is_repeated(decode, part, seen, name))
			query_add_name(decode->query, part, name);
	}
	decode->element = NO_INDEX;
	return true;
}

static bool read_part(struct decode *decode, enum query_part part, const msgpack_object *names)
{
	uint32_t count = mp_count(names);
	struct map seen;

	decode->key = part_keys[part];
	if (!mp_is(names, MSGPACK_OBJECT_ARRAY))
		return refuse_type(decode, "a non-empty array of strings", names);
	if (count == 0)
		return refuse(decode, "must not be empty: omit it, or list at least one name");
	if (!count_names(decode, count))
		return false;
	map_init(&seen);
	bool right = read_names(decode, part, names, count > FEW_NAMES ? &seen : NULL);

	map_close(&seen);
	return right;
}

static bool read_prefix(struct decode *decode, const msgpack_object *value)
{
	struct span prefix;

	decode->key = PREFIX_KEY;
	if (!mp_bytes(value, &prefix))
		return refuse_type(decode, "a non-empty string", value);
	const char *wrong = text_stream_name_problem(prefix);

	if (wrong != NULL)
		return refuse(decode, "%s", wrong);
	if (!count_names(decode, 1))
		return false;
	query_set_prefix(decode->query, prefix);
	return true;
}

/* ---- items ---- */

static bool check_keys(struct decode *decode, const msgpack_object *item)
{
	static const char *const keys[] = {"types",   "tags",     "categories",
					   "streams", PREFIX_KEY, NULL};
	struct unknown_key unknown;

	static_assert(sizeof keys / sizeof keys[0] == QUERY_PARTS + 2, "part_keys, and the prefix");
	if (arguments_check_keys(item, keys, decode->strict, &unknown))
		return true;
	for (size_t i = 0; keys[i] != NULL; i++)
		if (mp_get(item, keys[i]) != NULL) {
			decode->key = unknown.name;
			return refuse(decode, "%s", unknown.message);
		}
	/* Without any valid key, the error names the item. */
	return refuse(decode, "has the key %s, which %s", unknown.name, unknown.message);
}

/* A nil usually comes from an unset variable, and ignoring its part would match more events. */
static bool check_not_nil(struct decode *decode, const msgpack_object *item, const char *key)
{
	for (uint32_t i = 0; i < mp_pairs(item); i++) {
		const msgpack_object_kv *pair = &item->via.map.ptr[i];

		if (pair->val.type == MSGPACK_OBJECT_NIL && mp_equals(&pair->key, key)) {
			decode->key = key;
			return refuse(decode,
				      "must not be null, because the query would match more "
				      "events; specify a value, or omit the key");
		}
	}
	return true;
}

static bool read_item(struct decode *decode, const msgpack_object *item)
{
	const msgpack_object *prefix = mp_get(item, PREFIX_KEY);

	decode->key = NULL;
	if (!mp_is(item, MSGPACK_OBJECT_MAP))
		return refuse_type(decode, "a map", item);
	if (mp_pairs(item) > LIMIT_MAP_PAIRS)
		return refuse(decode, "must be a map of at most %u pairs, not %u", LIMIT_MAP_PAIRS,
			      mp_pairs(item));
	if (!check_keys(decode, item) || !check_not_nil(decode, item, PREFIX_KEY))
		return false;
	query_add_item(decode->query);
	for (int part = 0; part < QUERY_PARTS; part++) {
		const msgpack_object *names = mp_get(item, part_keys[part]);

		if (!check_not_nil(decode, item, part_keys[part]) ||
		    (names != NULL && !read_part(decode, (enum query_part)part, names)))
			return false;
	}
	if (prefix != NULL)
		return read_prefix(decode, prefix);
	/* Reading a part sets the key. */
	return decode->key != NULL || refuse(decode, "must specify at least one of types, tags, "
						     "categories, streams and stream_prefix");
}

static bool read_items(struct decode *decode, const msgpack_object *items)
{
	if (mp_equals(items, "all"))
		return true;
	if (!mp_is(items, MSGPACK_OBJECT_ARRAY))
		return refuse(decode, "must be \"all\" or a non-empty array of maps");
	if (mp_count(items) == 0)
		return refuse(decode, "must not be empty: use \"all\" to match every event");
	if (mp_count(items) > LIMIT_QUERY_ITEMS)
		return refuse(decode, "must have at most %u items, not %u", LIMIT_QUERY_ITEMS,
			      mp_count(items));
	for (decode->item = 0; decode->item < mp_count(items); decode->item++)
		if (!read_item(decode, mp_at(items, decode->item)))
			return false;
	return true;
}

bool query_decode(struct span raw, const char *path, bool strict, struct query *query,
		  struct query_problem *problem)
{
	MP_UNPACK(value, raw);

	return query_decode_tree(value, path, strict, query, problem);
}

bool query_decode_tree(const msgpack_object *value, const char *path, bool strict,
		       struct query *query, struct query_problem *problem)
{
	struct decode decode = {.path = path,
				.strict = strict,
				.query = query,
				.problem = problem,
				.item = NO_INDEX,
				.element = NO_INDEX};

	ASSERT(query->items.size == 0 && strlen(path) < PATH_BYTES_MAX);
	if (read_items(&decode, value))
		return true;
	query_clear(query);
	return false;
}

bool query_from_request(struct request *request, struct query *query, bool *given)
{
	struct query_problem problem;
	struct span raw = {0};

	*given = false;
	if (!request_arg_raw(request, "query", &raw))
		return false;
	if (raw.size == 0)
		return true;
	*given = query_decode(raw, "query", request->arguments.strict, query, &problem);
	if (!*given)
		request_answer_invalid(request, problem.argument, "%s", problem.message);
	return *given;
}

bool query_skips_erased(struct request *request, bool *skip_erased)
{
	struct span erased = span_of_string("keep");

	if (!request_arg_str(request, "erased", &erased))
		return false;
	*skip_erased = span_equal_string(erased, "skip");
	if (*skip_erased || span_equal_string(erased, "keep"))
		return true;
	request_answer_invalid(request, "erased",
			       "invalid parameter 'erased': expected \"keep\" or \"skip\"");
	return false;
}
