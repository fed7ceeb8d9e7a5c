#include "storage/format/mask.h"

#include "base/json/scan.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/format/erasure.h"

#include <errno.h>

#define SHOWN_BYTES 60

static_assert(MASK_PATHS_MAX <= 64, "a set of paths is a uint64_t");

/* ---- parsing ---- */

/* Parses a JSON object. Returns NULL, or the problem of the last path in `mask`. */
static const char *parse(struct mask *mask, struct span text)
{
	struct scan_object object = {.at = text.data, .end = text.data + text.size};
	struct scan_problem unused;
	struct buffer paths = {0};
	const char *problem = NULL;
	struct span key;
	struct span value;

	*mask = (struct mask){0};
	for (; problem == NULL && scan_member(&object, &key, &value, &unused) == 1; mask->count++) {
		struct mask_path one = {.placeholder = value};

		problem = scan_unescape(key, &one.name)
				  ? json_path_parse(&one.path, buffer_span(&one.name))
				  : "is not valid Unicode";
		buffer_append(&paths, &one, sizeof one);
	}
	mask->paths = (void *)paths.data;
	return problem;
}

static const char *conflict_of(const struct mask *mask, uint32_t index, unsigned fields)
{
	const struct json_path *path = &mask->paths[index].path;

	if (json_path_step_count(path) == 0)
		return "names a complete field; add a key, as in data.name, or erase the field";
	if (path->in_metadata && (fields & ERASE_METADATA) != 0)
		return "lies within the metadata, which is erased completely; remove one of them";
	for (uint32_t i = 0; i < index; i++)
		if (json_path_overlap(path, &mask->paths[i].path))
			return "repeats, contains or lies within an earlier path; remove one of "
			       "them";
	return NULL;
}

int mask_check(struct span text, unsigned fields, struct error *error)
{
	struct mask mask = {0};
	const char *problem = NULL;
	char shown[SHOWN_BYTES];
	int rc = 0;

	if ((fields & ERASE_DATA) != 0)
		return error_set(
			error, -EINVAL,
			"a mask cannot be combined with the field \"data\", which erases all data");
	if (text.size <= ERASURE_DATA_BYTES_MAX && scan_is_json(text) &&
	    scan_trim(text).data[0] == '{')
		problem = parse(&mask, text);
	uint32_t checked = problem != NULL ? mask.count : 0;

	while (problem == NULL && checked < mask.count)
		problem = conflict_of(&mask, checked++, fields);
	if (mask.count == 0 || mask.count > MASK_PATHS_MAX) {
		rc = error_set(
			error, -EINVAL,
			"a mask must be a JSON object with 1 to %u paths and at most %u bytes, "
			"such as {\"data.name\": \"erased\"}",
			MASK_PATHS_MAX, ERASURE_DATA_BYTES_MAX);
	} else if (problem != NULL) {
		text_copy_name(buffer_span(&mask.paths[checked - 1].name), shown, sizeof shown);
		rc = error_set(error, -EINVAL, "the mask's path '%s' %s", shown, problem);
	}
	mask_close(&mask);
	return rc;
}

void mask_init(struct mask *mask, struct span text)
{
	const char *problem = parse(mask, text);

	ASSERT(problem == NULL && mask->count <= MASK_PATHS_MAX);
}

void mask_close(struct mask *mask)
{
	for (uint32_t i = 0; i < mask->count; i++) {
		buffer_close(&mask->paths[i].name);
		json_path_close(&mask->paths[i].path);
	}
	memory_free(mask->paths);
}

/* ---- applying: one walk follows all paths of a payload, so that their number hardly matters ---- */

struct walk {
	const struct mask *mask;
	struct mask_result *result;
	struct buffer *into;
	struct buffer *values; /* struct mask_value; may be NULL */
	const uint8_t *copied; /* the end of the input that `into` covers */
	bool writes_zeros;     /* the placeholders do not fit */
	uint32_t grown_path;   /* the last one whose placeholder was longer than a value */
	struct buffer scratch;
};

static uint32_t first_of(uint64_t paths)
{
	return (uint32_t)__builtin_ctzll(paths);
}

static void note_problem(struct mask_result *result, uint32_t path, const char *problem)
{
	if (result->problem == NULL) {
		result->problem = problem;
		result->problem_path = path;
	}
}

static void overwrite(struct walk *walk, struct span value, uint32_t path)
{
	struct span placeholder = walk->mask->paths[path].placeholder;

	walk->result->reached |= UINT64_C(1) << path;
	if (walk->values != NULL && !span_equal(value, placeholder))
		buffer_append(walk->values, &(struct mask_value){value, path},
			      sizeof(struct mask_value));
	if (walk->writes_zeros && !span_equal(value, placeholder))
		placeholder = span_of_string("0");
	if (placeholder.size > value.size)
		walk->grown_path = path;
	if (walk->into->size > LIMIT_EVENT_BYTES) /* [] multiplies the placeholder */
		return;
	buffer_append(walk->into, walk->copied, (size_t)(value.data - walk->copied));
	buffer_append_span(walk->into, placeholder);
	walk->copied = value.data + value.size;
}

/* Returns the paths whose next step fits a value that begins with this byte. */
static uint64_t paths_into(struct walk *walk, uint64_t paths, uint32_t step, uint8_t first)
{
	uint64_t fitting = 0;

	walk->result->ends_at_null |= first == 'n' ? paths : 0;
	for (; paths != 0 && first != 'n'; paths &= paths - 1) {
		const uint32_t i = first_of(paths);
		const bool needs_array = json_path_is_array_step(&walk->mask->paths[i].path, step);

		if (first == (needs_array ? '[' : '{'))
			fitting |= UINT64_C(1) << i;
		else if (needs_array)
			note_problem(walk->result, i, "the value before [] is not an array");
		else if (first == '[')
			note_problem(walk->result, i,
				     "it leads through an array, which requires []");
		else
			note_problem(walk->result, i,
				     "it leads through a value that is not an object");
	}
	return fitting;
}

static uint64_t paths_with_key(struct walk *walk, uint64_t paths, uint32_t step, struct span key)
{
	uint64_t matching = 0;

	for (; paths != 0; paths &= paths - 1)
		if (scan_is_key(key,
				json_path_key_at(&walk->mask->paths[first_of(paths)].path, step),
				&walk->scratch))
			matching |= UINT64_C(1) << first_of(paths);
	return matching;
}

/* Follows the paths that have reached the value in so many steps. */
/* NOLINTNEXTLINE(misc-no-recursion): a path has at most nine steps */
static void follow(struct walk *walk, struct span json, uint64_t paths, uint32_t step)
{
	struct scan_object object = {.at = json.data, .end = json.data + json.size};
	struct scan_problem unused;
	struct span key;
	struct span value;

	if (paths == 0)
		return;
	/* Paths do not overlap, so one that ends here is alone. */
	if (step == json_path_step_count(&walk->mask->paths[first_of(paths)].path)) {
		overwrite(walk, json, first_of(paths));
		return;
	}
	paths = paths_into(walk, paths, step, json.data[0]);
	if (paths != 0 && json.data[0] == '[') {
		while (scan_element(&json, &value))
			follow(walk, value, paths, step + 1);
		return;
	}
	uint64_t lacking = paths;

	while (paths != 0 && scan_member(&object, &key, &value, &unused) == 1) {
		const uint64_t matching = paths_with_key(walk, paths, step, key);

		lacking &= ~matching;
		follow(walk, value, matching, step + 1);
	}
	walk->result->lacking |= lacking;
}

static void mask_payload(struct walk *walk, struct span payload, bool is_metadata)
{
	const struct span json = scan_without_mark(payload);
	uint64_t paths = 0;

	walk->into = is_metadata ? &walk->result->metadata : &walk->result->data;
	walk->copied = payload.data;
	buffer_clear(walk->into);
	if (payload.size == 0)
		return;
	for (uint32_t i = 0; i < walk->mask->count; i++)
		if (walk->mask->paths[i].path.in_metadata == is_metadata)
			paths |= UINT64_C(1) << i;
	if (paths != 0 && !scan_is_json(json)) {
		note_problem(walk->result, first_of(paths), "the payload is not JSON");
		return;
	}
	follow(walk, scan_trim(json), paths, 0);
	buffer_append(walk->into, walk->copied,
		      (size_t)(payload.data + payload.size - walk->copied));
}

void mask_apply(const struct mask *mask, struct span data, struct span metadata,
		struct mask_result *result)
{
	mask_apply_listing(mask, data, metadata, result, NULL);
}

void mask_apply_listing(const struct mask *mask, struct span data, struct span metadata,
			struct mask_result *result, struct buffer *values)
{
	struct walk walk = {.mask = mask, .result = result, .values = values};

	static_assert(LIMIT_EVENT_BYTES == 4 * MIB, "stored masks depend on this limit");
	*result = (struct mask_result){0};
	mask_payload(&walk, data, false);
	mask_payload(&walk, metadata, true);
	if (result->data.size + result->metadata.size > LIMIT_EVENT_BYTES) {
		note_problem(result, walk.grown_path,
			     "with this placeholder, the event would exceed 4 MiB");
		walk.writes_zeros = true;
		mask_payload(&walk, data, false);
		mask_payload(&walk, metadata, true);
	}
	buffer_close(&walk.scratch);
}

void mask_result_close(struct mask_result *result)
{
	buffer_close(&result->data);
	buffer_close(&result->metadata);
}
