/* Paths into an event's JSON, such as data.items[].sku. Masks store them, so a valid path must keep its meaning. */
#ifndef BASE_JSON_PATH_H
#define BASE_JSON_PATH_H

#include "base/buffer.h"
#include "base/limits.h"

struct json_path {
	bool in_metadata;                        /* otherwise, in the data */
	struct buffer keys[LIMIT_TAG_RULE_KEYS]; /* unescaped */
	uint32_t key_count;
	bool has_array;
	uint32_t outer_count; /* the keys before `[]`, or all keys */
};

/* Returns NULL, or the problem as the end of a sentence about the path. Call json_path_close in either case. */
const char *json_path_parse(struct json_path *path, struct span text);
void json_path_close(struct json_path *path); /* accepts a zeroed path */

/* The steps of a path are its keys and its `[]`. */
static inline uint32_t json_path_step_count(const struct json_path *path)
{
	return path->key_count + path->has_array;
}

static inline bool json_path_is_array_step(const struct json_path *path, uint32_t step)
{
	return path->has_array && step == path->outer_count;
}

static inline struct span json_path_key_at(const struct json_path *path, uint32_t step)
{
	return buffer_span(&path->keys[step - (step > path->outer_count)]);
}

/* Returns whether one path equals the other, or lies within it. */
bool json_path_overlap(const struct json_path *a, const struct json_path *b);

#endif
