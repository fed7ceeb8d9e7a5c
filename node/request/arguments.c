/* An index of where each argument lies in the params. */
#include "node/request/arguments.h"

#include "base/assert.h"
#include "base/near.h"
#include "base/text.h"

#include <stdio.h>

/*
 * Keys may be str or bin: some libraries send texts as bin. Any other key gets an empty name, which nobody asks
 * for.
 */
static bool read_pair(struct mp_reader *reader, struct span *name, struct span *value,
		      bool to_the_end)
{
	if (!mp_read_bytes(reader, name)) {
		*name = span_of(reader->at, 0);
		if (!mp_read_skip(reader))
			return false;
	}
	if (mp_read_nil(reader)) { /* has no bytes in the index */
		*value = span_of(reader->at, 0);
		return true;
	}
	if (to_the_end) {
		*value = span_of(reader->at, (size_t)(reader->end - reader->at));
		return value->size > 0;
	}
	return mp_read_raw(reader, value);
}

static bool index_map(struct arguments *arguments, struct span map, bool is_scanned)
{
	struct mp_reader reader = mp_reader_of(map);
	struct span name, value;

	ASSERT(map.size <= UINT32_MAX);
	arguments->strict = false;
	arguments->map = map;
	arguments->pairs = 0;
	arguments->indexed = 0;
	if (!mp_read_map(&reader, &arguments->pairs) || arguments->pairs > ARGUMENTS_MAX)
		return false;
	while (arguments->indexed < arguments->pairs) {
		bool is_last = arguments->indexed + 1 == arguments->pairs;

		if (!read_pair(&reader, &name, &value, is_last && is_scanned)) {
			arguments->pairs = arguments->indexed = 0;
			return false;
		}
		arguments->places[arguments->indexed++] = (struct argument_place){
			.name_at = (uint32_t)(name.data - map.data),
			.name_size = (uint32_t)name.size,
			.value_at = (uint32_t)(value.data - map.data),
			.value_size = (uint32_t)value.size,
		};
	}
	return true;
}

bool arguments_index(struct arguments *arguments, struct span map)
{
	return index_map(arguments, map, false);
}

bool arguments_index_scanned(struct arguments *arguments, struct span map)
{
	return index_map(arguments, map, true);
}

/*
 * Names that guard a write or select what is read, in the map that knows them, or with annal's tool and in other stores.
 * In another map they would do neither: `fail_if` beside `events`, `tags` beside `query`.
 */
static const char *const guards[] = {"expected_version", "condition",     "fail_if",    "checks",
				     "if_position",      "if_none",       "if_version", "if_match",
				     "precondition",     "first_version", NULL};
static const char *const selectors[] = {
	"stream",  "query",         "types",        "tags",     "categories",
	"streams", "stream_prefix", "after",        "from",     "at_least",
	"version", "from_position", "from_version", "position", NULL};

/* What other stores call an event's id: without it an append that is sent again is stored again. */
static const char *const ids[] = {"event_id", "uuid", NULL};

/* Words of their own, which stand a letter or two beside `data`, `writes` and `checks`. */
static const char *const words[] = {"date", "writer", "checksum", NULL};

static const char *find_meant(struct span key, const char *const *known)
{
	for (size_t i = 0; words[i] != NULL; i++)
		if (span_equal_string(key, words[i]))
			return NULL;
	const char *meant = near_find(key, known);

	return meant == NULL && near_find_same(key, ids) != NULL
		       ? near_find(span_of_string("id"), known)
		       : meant;
}

/* Those that are for nodes alone are left out. */
static bool is_for_clients(const char *name)
{
	return strncmp(name, "forward", strlen("forward")) != 0 && strcmp(name, "strict") != 0;
}

/* "is unknown; valid keys are a, b, c". A list that is longer than the message ends in "…". */
static void say_what_is_known(struct unknown_key *unknown, const char *const *known)
{
	static const char more[] = ", …";
	const size_t room = sizeof unknown->message - sizeof more;
	char *message = unknown->message;
	size_t used = (size_t)snprintf(message, room, "is unknown; valid keys are");
	const char *between = " ";

	for (size_t i = 0; known[i] != NULL; i++) {
		if (!is_for_clients(known[i]))
			continue;
		if (used + strlen(between) + strlen(known[i]) >= room) {
			memcpy(message + used, more, sizeof more);
			return;
		}
		used += (size_t)snprintf(message + used, room - used, "%s%s", between, known[i]);
		between = ", ";
	}
}

bool arguments_pass_over(struct span key, const char *const *known, bool strict,
			 struct unknown_key *unknown)
{
	const char *meant = find_meant(key, known);
	bool guards_nothing = meant == NULL && near_find_same(key, guards) != NULL;

	if (meant == NULL && !guards_nothing && !strict)
		return true;
	text_copy_printable(key, unknown->name, sizeof unknown->name);
	if (meant != NULL)
		snprintf(unknown->message, sizeof unknown->message,
			 "is unknown: did you mean `%s`?", meant);
	else if (guards_nothing)
		snprintf(unknown->message, sizeof unknown->message,
			 "would have no effect here: it belongs elsewhere in an append");
	else
		say_what_is_known(unknown, known);
	return false;
}

#define UNKNOWN UINT8_MAX

static bool selects_something(struct span key, struct unknown_key *unknown)
{
	if (near_find_same(key, selectors) == NULL)
		return true;
	text_copy_printable(key, unknown->name, sizeof unknown->name);
	snprintf(unknown->message, sizeof unknown->message,
		 "would select nothing here: it belongs to another method or map");
	return false;
}

static struct span value_of(const struct arguments *arguments, const struct argument_place *place)
{
	return (struct span){arguments->map.data + place->value_at, place->value_size};
}

/* Rejects a repeated guard or selector, whose first value would be lost. In some languages, two distinct keys become one. */
static bool may_change(struct span key, struct unknown_key *unknown)
{
	if (near_find_same(key, guards) == NULL && near_find_same(key, selectors) == NULL)
		return true;
	text_copy_printable(key, unknown->name, sizeof unknown->name);
	snprintf(unknown->message, sizeof unknown->message, "is given twice with different values");
	return false;
}

static bool is_dropped(const struct arguments *arguments, uint32_t kept,
		       struct unknown_key *unknown)
{
	const struct argument_place *last = &arguments->places[kept];

	for (uint32_t i = 0; i < kept; i++)
		if (arguments->numbers[i] == arguments->numbers[kept] &&
		    !span_equal(value_of(arguments, &arguments->places[i]),
				value_of(arguments, last)))
			return !may_change(arguments_key(arguments, kept), unknown);
	return false;
}

/* Clients send names in the order of the list, mostly, so the search begins behind the one before. */
static inline uint8_t number_of(struct span key, const char *const *known, uint8_t first)
{
	uint8_t number = first;

	while (known[number] != NULL && !span_equal_string(key, known[number]))
		number++;
	ASSERT(number < 32); /* each has a bit */
	if (known[number] != NULL)
		return number;
	for (number = 0; number < first; number++)
		if (span_equal_string(key, known[number]))
			return number;
	return UNKNOWN;
}

void arguments_name(struct arguments *arguments, const char *const *known)
{
	uint8_t next = 0;

	arguments->given = 0;
	arguments->orderly = true;
	for (uint32_t i = 0; i < arguments->indexed; i++) {
		uint8_t number = number_of(arguments_key(arguments, i), known, next);
		uint32_t bit = number < UNKNOWN ? UINT32_C(1) << number : 0;

		arguments->numbers[i] = number;
		arguments->orderly &= bit != 0 && (arguments->given & bit) == 0;
		arguments->given |= bit;
		next = bit != 0 ? (uint8_t)(number + 1) : next;
	}
}

void arguments_values(const struct arguments *arguments, uint32_t first, uint32_t count,
		      struct span *values)
{
	memset(values, 0, count * sizeof *values);
	for (uint32_t i = 0; i < arguments->indexed; i++) {
		const struct argument_place *place = &arguments->places[i];
		uint32_t at = arguments->numbers[i] - first; /* wraps around below the first */

		if (at < count)
			values[at] = place->value_size > 0 ? value_of(arguments, place)
							   : (struct span){0};
	}
}

bool arguments_keep_named(struct arguments *arguments, const char *const *known,
			  struct unknown_key *unknown)
{
	uint32_t kept = 0;

	if (arguments->orderly)
		return true;
	for (uint32_t i = 0; i < arguments->indexed; i++) {
		const struct argument_place *place = &arguments->places[i];
		struct span key = arguments_key(arguments, i);

		if (arguments->numbers[i] != UNKNOWN) {
			arguments->places[kept] = *place;
			arguments->numbers[kept] = arguments->numbers[i];
			if (is_dropped(arguments, kept++, unknown))
				return false;
		} else if (!arguments_pass_over(key, known, arguments->strict, unknown) ||
			   !selects_something(key, unknown))
			return false;
	}
	arguments->indexed = kept;
	return true;
}

bool arguments_keep_known(struct arguments *arguments, const char *const *known,
			  struct unknown_key *unknown)
{
	arguments_name(arguments, known);
	return arguments_keep_named(arguments, known, unknown);
}

bool arguments_check_keys(const msgpack_object *map, const char *const *known, bool strict,
			  struct unknown_key *unknown)
{
	const msgpack_object *seen[32] = {0}; /* by number */

	for (uint32_t i = 0; i < mp_pairs(map); i++) {
		const msgpack_object_kv *pair = &map->via.map.ptr[i];
		struct span key = span_of_string("");

		(void)mp_bytes(&pair->key, &key);
		uint8_t number = number_of(key, known, 0);

		if (number == UNKNOWN) {
			if (!arguments_pass_over(key, known, strict, unknown) ||
			    !selects_something(key, unknown))
				return false;
			continue;
		}
		if (seen[number] != NULL && !msgpack_object_equal(*seen[number], pair->val) &&
		    !may_change(key, unknown))
			return false;
		seen[number] = &pair->val;
	}
	return true;
}

bool arguments_read_id(struct span value, uint8_t id[UUID_BYTES])
{
	struct mp_reader reader = mp_reader_of(value);
	struct span bytes;

	return mp_read_bytes(&reader, &bytes) && arguments_parse_id(bytes, id);
}

bool arguments_parse_id(struct span bytes, uint8_t id[UUID_BYTES])
{
	char text[64];

	if (bytes.size == UUID_BYTES) {
		memcpy(id, bytes.data, UUID_BYTES);
		return true;
	}
	if (bytes.size >= sizeof text || memchr(bytes.data, 0, bytes.size) != NULL)
		return false;
	memcpy(text, bytes.data, bytes.size);
	text[bytes.size] = '\0';
	return uuid_parse(text, id);
}

bool arguments_find(const struct arguments *arguments, const char *name, struct span *value)
{
	struct span wanted = span_of_string(name);

	ASSERT(wanted.size > 0);
	for (uint32_t i = arguments->indexed; i-- > 0;) {
		const struct argument_place *place = &arguments->places[i];
		struct span found = {arguments->map.data + place->name_at, place->name_size};

		if (!span_equal(found, wanted))
			continue;
		if (place->value_size == 0)
			return false;
		*value = span_of(arguments->map.data + place->value_at, place->value_size);
		return true;
	}
	return false;
}

bool arguments_is_true(const struct arguments *arguments, const char *name)
{
	struct mp_reader reader = arguments_reader(arguments, name);
	bool value;

	return mp_read_bool(&reader, &value) && value;
}

bool arguments_given(const struct arguments *arguments, const char *name)
{
	struct span raw;

	return arguments_find(arguments, name, &raw);
}

struct mp_reader arguments_reader(const struct arguments *arguments, const char *name)
{
	struct span raw = span_of(arguments->map.data, 0);

	(void)arguments_find(arguments, name, &raw);
	return mp_reader_of(raw);
}

bool arguments_find_u64(const struct arguments *arguments, const char *name, uint64_t *value)
{
	struct mp_reader reader = arguments_reader(arguments, name);

	return mp_read_u64(&reader, value);
}

bool arguments_find_bytes(const struct arguments *arguments, const char *name, struct span *value)
{
	struct mp_reader reader = arguments_reader(arguments, name);

	return mp_read_bytes(&reader, value);
}

struct argument_maps arguments_maps(const struct arguments *arguments, const char *name)
{
	struct argument_maps maps = {.reader = arguments_reader(arguments, name)};

	(void)mp_read_array(&maps.reader, &maps.left);
	return maps;
}

bool arguments_next_map(struct argument_maps *maps, struct arguments *map)
{
	struct span raw;

	if (maps->left == 0 || !mp_read_raw(&maps->reader, &raw))
		return false;
	maps->left--;
	(void)arguments_index(map, raw);
	return true;
}
