#include "base/json/path.h"

#include "base/json/scan.h"

static bool take_text(const uint8_t **at, const uint8_t *end, const char *text)
{
	if (!span_begins_with(span_of(*at, (size_t)(end - *at)), span_of_string(text)))
		return false;
	*at += strlen(text);
	return true;
}

static bool take_key(const uint8_t **at, const uint8_t *end, struct buffer *key)
{
	struct scan_problem problem;
	struct span inner;

	if (*at < end && **at == '"') {
		*at = scan_string(*at, end, &inner, &problem);
		return *at != NULL && scan_unescape(inner, key);
	}
	while (*at < end && strchr(".[]\"", **at) == NULL)
		buffer_append(key, (*at)++, 1);
	return key->size > 0;
}

const char *json_path_parse(struct json_path *path, struct span text)
{
	const uint8_t *at = text.data;
	const uint8_t *end = text.size > 0 ? at + text.size : at;

	static_assert(LIMIT_TAG_RULE_KEYS == 8, "a message says so");
	*path = (struct json_path){0};
	if (take_text(&at, end, "metadata"))
		path->in_metadata = true;
	else if (!take_text(&at, end, "data"))
		return "must begin with data or metadata, as in data.customer.id";
	while (at < end) {
		if (take_text(&at, end, "[]")) {
			if (path->has_array)
				return "can contain [] only once";
			path->has_array = true;
		} else if (path->key_count == LIMIT_TAG_RULE_KEYS) {
			return "can have at most 8 keys";
		} else if (take_text(&at, end, ".") &&
			   take_key(&at, end, &path->keys[path->key_count++])) {
			path->outer_count += !path->has_array;
		} else {
			return "is not a valid path; write data.customer.id for a key, "
			       "data.items[].sku for all elements of an array, and "
			       "data.\"a.b\" for a key with a dot (in JSON, escape the quotes)";
		}
	}
	return NULL;
}

void json_path_close(struct json_path *path)
{
	for (uint32_t i = 0; i < path->key_count; i++)
		buffer_close(&path->keys[i]);
}

bool json_path_overlap(const struct json_path *a, const struct json_path *b)
{
	for (uint32_t step = 0; step < json_path_step_count(a) && step < json_path_step_count(b);
	     step++) {
		const bool is_array = json_path_is_array_step(a, step);

		if (is_array != json_path_is_array_step(b, step) ||
		    (!is_array &&
		     !span_equal(json_path_key_at(a, step), json_path_key_at(b, step))))
			return false;
	}
	return a->in_metadata == b->in_metadata;
}
