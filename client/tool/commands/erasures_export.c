/*
 * The list is read page by page with `erasure_list`. The first page is linearizable, so that the list has every acknowledged
 * erasure. A list is needed most when the cluster has lost its majority, so --allow-stale accepts one node's own
 * state.
 */
#include "client/tool/commands/erasures_export.h"

#include "base/base64.h"
#include "client/c/decode.h"
#include "client/tool/shared/output.h"

#define BARRIER_TIMEOUT_MS 5000
#define MALFORMED          "the node's response is malformed, so the list is incomplete"

struct exporter {
	struct annal_client *client;
	uint64_t head;
	uint64_t count; /* of all erasures up to the head */
	uint64_t next;  /* number of the next erasure to print */
	bool allows_stale;
	const char *problem; /* why the list is incomplete although no call has failed, or NULL */
};

static void print_line(json_t *object)
{
	json_dumpf(object, stdout, JSON_COMPACT);
	putchar('\n');
	json_decref(object);
}

/*
 * Call after the first page, so that the node which served it reports the cluster's ID. Unlike `cluster_status`, `hello` does so
 * without the `operate` grant. `anchors`: a msgpack value, or empty.
 */
static enum annal_code print_header(struct exporter *exporter, struct span anchors)
{
	json_t *hello = tool_ask(exporter->client, "hello");
	json_t *id = json_object_get(hello, "cluster_id");

	if (hello == NULL)
		return annal_client_error(exporter->client)->code;
	if (json_is_string(id))
		print_line(json_pack("{s:O, s:o, s:o, s:o*}", "cluster_id", id, "position",
				     tool_json_number(exporter->head), "erasures",
				     tool_json_number(exporter->count), "anchors",
				     anchors.size > 0 ? tool_json_from_msgpack(anchors) : NULL));
	else
		exporter->problem = "the node is not in a cluster yet; use the address of a member";
	json_decref(hello);
	return ANNAL_OK;
}

/* Returns false if the map is not the next erasure. */
static bool print_erasure(struct exporter *exporter, const msgpack_object *map)
{
	static const char *const keys[] = {"erasure",   "position",  "created", "fields",
					   "snapshots", "positions", "scope",   "anchors"};
	struct annal_bytes replacement = {0};
	uint64_t number = 0;
	const struct decode_field fields[] = {{"erasure", DECODE_U64, &number},
					      {"replacement", DECODE_BIN, &replacement}};
	struct buffer text;

	if (!DECODE_MAP(map, fields) || number != exporter->next)
		return false;
	json_t *all = tool_json_from_tree(map), *line = json_object();

	for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
		json_t *value = json_object_get(all, keys[i]);

		if (value != NULL && !(json_is_string(value) && json_string_length(value) == 0))
			json_object_set(line, keys[i], value);
	}
	json_decref(all);
	buffer_init(&text);
	base64_encode(&text, span_of(replacement.data, replacement.size));
	if (text.size > 0)
		json_object_set_new(line, "replacement_base64",
				    json_stringn((const char *)text.data, text.size));
	buffer_close(&text);
	print_line(line);
	exporter->next++;
	return true;
}

static void print_page(struct exporter *exporter, struct annal_bytes result)
{
	MP_UNPACK(map, decode_span(result));
	const msgpack_object *list = mp_get(map, "erasures");
	bool valid = mp_is(list, MSGPACK_OBJECT_ARRAY) &&
		     (mp_count(list) > 0 || exporter->next > exporter->count);

	for (uint32_t i = 0; valid && i < mp_count(list) && exporter->next <= exporter->count; i++)
		valid = print_erasure(exporter, mp_at(list, i));
	if (!valid)
		exporter->problem = MALFORMED;
}

/* Fetches the list from the next erasure on. If `linearizable` is false, it reads at the head or later. */
static enum annal_code fetch(const struct exporter *exporter, bool linearizable,
			     struct annal_bytes *result)
{
	struct buffer params;

	buffer_init(&params);
	mp_write_map(&params,
		     1u + (linearizable ? 1u + exporter->allows_stale : exporter->head > 0));
	mp_put_u64(&params, "from", exporter->next);
	if (linearizable) {
		mp_put_string(&params, "consistency", "linearizable");
		if (exporter->allows_stale)
			mp_put_u64(&params, "timeout_ms", BARRIER_TIMEOUT_MS);
	} else if (exporter->head > 0) {
		mp_put_map(&params, "consistency", 1);
		mp_put_u64(&params, "at_least", exporter->head);
	}
	enum annal_code code = annal_call(exporter->client, ANNAL_TARGET_READ, "erasure_list",
					  (struct annal_bytes){params.data, params.size}, result);

	buffer_close(&params);
	return code;
}

static enum annal_code print_first_page(struct exporter *exporter)
{
	struct span anchors = {0};
	const struct decode_field fields[] = {{"head", DECODE_U64, &exporter->head},
					      {"count", DECODE_U64, &exporter->count},
					      {"anchors", DECODE_RAW, &anchors}};
	struct annal_bytes result;
	enum annal_code code = fetch(exporter, true, &result);

	if (tool_exit_for(code) == TOOL_UNREACHABLE && exporter->allows_stale) {
		tool_complain("erasures: warning: cannot confirm with the leader that this node is "
			      "up to date, so the list may be missing the latest erasures");
		code = fetch(exporter, false, &result);
	}
	if (code != ANNAL_OK)
		return code;
	struct buffer page = {0}; /* the next call invalidates the result */

	buffer_append_span(&page, decode_span(result));
	if (DECODE_FIELDS(buffer_span(&page), fields))
		code = print_header(exporter, anchors);
	else
		exporter->problem = MALFORMED;
	if (code == ANNAL_OK && exporter->problem == NULL)
		print_page(exporter, decode_bytes(buffer_span(&page)));
	buffer_close(&page);
	return code;
}

static enum annal_code print_list(struct exporter *exporter)
{
	struct annal_bytes result;
	enum annal_code code = print_first_page(exporter);

	while (code == ANNAL_OK && exporter->problem == NULL && exporter->next <= exporter->count) {
		code = fetch(exporter, false, &result);
		if (code == ANNAL_OK)
			print_page(exporter, result);
	}
	return code;
}

enum tool_exit erasures_export(struct tool *tool, bool allows_stale)
{
	struct exporter exporter = {
		.client = tool->client, .next = 1, .allows_stale = allows_stale};
	enum annal_code code = print_list(&exporter);

	if (tool_exit_for(code) == TOOL_UNREACHABLE && !allows_stale)
		tool_complain(
			"erasures: no leader confirms that the list is complete. To export what "
			"the node has, which may lack the latest erasures, run: %s "
			"--allow-stale" TOOL_STALE_LOGIN_HINT,
			tool->typed);
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "erasures");
	if (exporter.problem == NULL)
		return TOOL_DONE;
	tool_complain("erasures: %s", exporter.problem);
	return TOOL_REFUSED;
}
