/*
 * Masks: erasures (erasure.h) that overwrite single JSON values. A mask is a JSON object from paths (base/json/path.h) to
 * placeholders. Stored masks are applied again after restarts and in restores, so these rules must never change:
 *
 *   - Each value that a path reaches becomes the placeholder's text. Keys are compared unescaped, and every occurrence of a
 *     repeated key counts. All other bytes stay, including white space and a byte order mark.
 *   - An absent key, a null on the way and an empty payload change nothing.
 *
 * The leader rejects the following cases, but it cannot check an event that only a backup has, or that another erasure changes
 * meanwhile. So they have a result too:
 *
 *   - A value of the wrong kind on the way stays.
 *   - A payload that a path names and that is not JSON is emptied.
 *   - If the event would exceed LIMIT_EVENT_BYTES, each reached value that is not its placeholder already becomes 0, which
 *     always fits. Emptying the event would lose data: a mask can meet an event that later masks have already enlarged.
 */
#ifndef STORAGE_FORMAT_MASK_H
#define STORAGE_FORMAT_MASK_H

#include "base/error.h"
#include "base/json/path.h"

#define MASK_PATHS_MAX 64U

struct mask_path {
	struct buffer name; /* as written */
	struct json_path path;
	struct span placeholder; /* in the mask's text */
};

struct mask {
	struct mask_path *paths;
	uint32_t count;
};

/* A value that a mask changes. */
struct mask_value {
	struct span json; /* in the original payload */
	uint32_t path;
};

struct mask_result {
	struct buffer data, metadata;
	uint64_t reached;      /* bit N: the event contains path N */
	uint64_t lacking;      /* bit N: an object on path N lacks the next key */
	uint64_t ends_at_null; /* bit N: path N meets null on the way */
	const char *problem;   /* why the event does not fit, without its contents; or NULL */
	uint32_t problem_path;
};

/* Returns 0, or -EINVAL if the text is no valid mask for an erasure of these fields (enum erasure_field). */
int mask_check(struct span text, unsigned fields, struct error *error);
/* Parses a text that has passed mask_check. The text must outlive the mask. */
void mask_init(struct mask *mask, struct span text);
void mask_close(struct mask *mask); /* accepts a zeroed mask */

/* Masks an event's payloads. Call mask_result_close afterward. */
void mask_apply(const struct mask *mask, struct span data, struct span metadata,
		struct mask_result *result);
/* The same, and appends a struct mask_value to `values` for each value that differs from its placeholder. */
void mask_apply_listing(const struct mask *mask, struct span data, struct span metadata,
			struct mask_result *result, struct buffer *values);
void mask_result_close(struct mask_result *result); /* accepts a zeroed result */

#endif
