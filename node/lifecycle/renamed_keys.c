#include "node/lifecycle/renamed_keys.h"

#include "base/compare.h"
#include "base/hash.h"
#include "base/json/scan.h"
#include "node/lifecycle/tag_search.h"

#include <stdlib.h>
#include <string.h>

#define STRINGS_MAX      65536U /* that each map remembers */
#define STRING_BYTES_MIN 4U     /* shorter ones are often equal by chance */
#define COPY_BYTES_MIN                                                                             \
	8U /* the same within one event, whose fields often share a city or a country */
#define VALUE_STRINGS_MAX 8U /* that are compared, of one value */

struct removed_value {
	uint32_t count;
	uint64_t strings[VALUE_STRINGS_MAX];
};

/* Takes the hash of the next string that is long enough. */
static bool next_string(struct renamed_keys *keys, struct span *json, uint64_t *hash)
{
	bool is_string = false;

	for (struct span value; tag_search_next_value(json, &value, &is_string, &keys->text);)
		if (is_string && value.size >= STRING_BYTES_MIN) {
			*hash = hash64(value.data, value.size);
			return true;
		}
	return false;
}

static const uint64_t *find(const struct map *map, uint64_t string, uint64_t number)
{
	const uint64_t key[] = {string, number};

	return map_get(map, span_of(key, sizeof key));
}

/* Returns whether the key is new, and there was room for it. */
static bool remember(struct map *map, uint64_t string, uint64_t number, uint64_t value)
{
	const uint64_t key[] = {string, number};
	const uint32_t count = map->count;

	if (count < STRINGS_MAX)
		(void)map_put(map, span_of(key, sizeof key), value);
	return map->count > count;
}

void renamed_keys_note_missed(struct renamed_keys *keys, uint64_t position, uint32_t path)
{
	if (keys->missed_at != 0)
		return;
	keys->missed_at = position;
	keys->missed_path = path;
}

/* ---- a value ---- */

/* The event is known to have the string at index `known`. */
static bool is_kept_at(const struct renamed_keys *keys, const struct removed_value *value,
		       uint32_t known, uint64_t position)
{
	for (uint32_t i = 0; i < value->count; i++)
		if (i != known && find(&keys->kept, value->strings[i], position) == NULL)
			return false;
	return true;
}

void renamed_keys_add_value(struct renamed_keys *keys, uint32_t path, struct span json)
{
	struct removed_value value = {0};
	bool is_new = false;

	while (value.count < VALUE_STRINGS_MAX &&
	       next_string(keys, &json, &value.strings[value.count]))
		value.count++;
	for (uint32_t i = 0; i < value.count; i++) {
		const uint64_t *position = find(&keys->lacking, value.strings[i], path);

		if (position != NULL && is_kept_at(keys, &value, i, *position))
			renamed_keys_note_missed(keys, *position, path);
		is_new |= remember(&keys->removed, value.strings[i], path,
				   keys->values.size / sizeof value);
	}
	if (is_new)
		buffer_append(&keys->values, &value, sizeof value);
}

bool renamed_keys_has_copy(struct span value, struct span json)
{
	if (value.data[0] != '"' || value.size < COPY_BYTES_MIN + 2 || json.size == 0)
		return false;
	const uint8_t *end = json.data + json.size;

	for (const uint8_t *at = json.data;
	     (at = memmem(at, (size_t)(end - at), value.data, value.size)) != NULL;) {
		at = scan_space(at + value.size, end);
		if (at == end || *at != ':') /* not a key */
			return true;
	}
	return false;
}

/* ---- an event, whose sorted strings are in keys->strings ---- */

static bool has_value(const struct renamed_keys *keys, uint64_t index)
{
	const struct removed_value *value =
		(const struct removed_value *)(const void *)keys->values.data + index;

	for (uint32_t i = 0; i < value->count; i++)
		if (bsearch(&value->strings[i], keys->strings.data,
			    keys->strings.size / sizeof(uint64_t), sizeof(uint64_t),
			    compare_u64) == NULL)
			return false;
	return true;
}

/* Returns whether the event is the first to have this string while it lacks one of the paths. */
static bool compare_string(struct renamed_keys *keys, uint64_t string, uint64_t position,
			   uint64_t paths)
{
	bool is_first = false;

	for (; paths != 0; paths &= paths - 1) {
		const uint32_t path = (uint32_t)__builtin_ctzll(paths);
		const uint64_t *value = find(&keys->removed, string, path);

		if (value != NULL && has_value(keys, *value))
			renamed_keys_note_missed(keys, position, path);
		is_first |= remember(&keys->lacking, string, path, position);
	}
	return is_first;
}

void renamed_keys_add_event(struct renamed_keys *keys, uint64_t position, uint64_t paths,
			    struct span json)
{
	bool is_first = false;

	buffer_clear(&keys->strings);
	for (uint64_t hash = 0; next_string(keys, &json, &hash);)
		buffer_append(&keys->strings, &hash, sizeof hash);
	const uint64_t *strings = (const void *)keys->strings.data;
	const size_t count = keys->strings.size / sizeof *strings;

	if (count > 1)
		qsort(keys->strings.data, count, sizeof *strings, compare_u64);
	for (size_t i = 0; i < count; i++)
		is_first |= compare_string(keys, strings[i], position, paths);
	for (size_t i = 0; is_first && i < count; i++)
		(void)remember(&keys->kept, strings[i], position, 0);
}

void renamed_keys_close(struct renamed_keys *keys)
{
	buffer_close(&keys->values);
	map_close(&keys->removed);
	map_close(&keys->lacking);
	map_close(&keys->kept);
	buffer_close(&keys->text);
	buffer_close(&keys->strings);
}
