/*
 * The list is read page by page with `erasure_list`. The first page is linearizable, so that the list has every acknowledged
 * erasure. A list is needed most when the cluster has lost its majority, so --allow-stale accepts one node's own
 * state. Nodes that do not have `erasure_list` are asked for one erasure at a time.
 */
#include "client/tool/commands/erasures_export.h"

#include "base/base64.h"
#include "client/c/decode.h"
#include "client/tool/shared/output.h"

#define BARRIER_TIMEOUT_MS 5000

struct exporter {
	struct annal_client *client;
	json_t *cluster_id;
	uint64_t head;
	uint64_t count; /* of all erasures up to the head */
	uint64_t next;  /* number of the next erasure to print */
	bool allows_stale, is_malformed;
};

static void print_line(json_t *object)
{
	json_dumpf(object, stdout, JSON_COMPACT);
	putchar('\n');
	json_decref(object);
}

/* `anchors`: a msgpack value, or empty. */
static void print_header(const struct exporter *exporter, struct span anchors)
{
	print_line(json_pack("{s:O, s:o, s:o, s:o*}", "cluster_id", exporter->cluster_id,
			     "position", tool_json_number(exporter->head), "erasures",
			     tool_json_number(exporter->count), "anchors",
			     anchors.size > 0 ? tool_json_from_msgpack(anchors) : NULL));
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
	exporter->is_malformed = !valid;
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
	exporter->is_malformed = !DECODE_FIELDS(span_of(result.data, result.size), fields);
	if (!exporter->is_malformed) {
		print_header(exporter, anchors);
		print_page(exporter, result);
	}
	return ANNAL_OK;
}

static enum annal_code print_list(struct exporter *exporter)
{
	struct annal_bytes result;
	enum annal_code code = print_first_page(exporter);

	while (code == ANNAL_OK && !exporter->is_malformed && exporter->next <= exporter->count) {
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
	/* Unlike `cluster_status`, `hello` reports the cluster's ID without the `operate` grant. */
	json_t *hello = tool_ask(tool->client, "hello");

	if (hello == NULL)
		return tool_failed(tool->client, "erasures");
	exporter.cluster_id = json_object_get(hello, "cluster_id");
	enum annal_code code = print_list(&exporter);

	json_decref(hello);
	if (tool_exit_for(code) == TOOL_UNREACHABLE && !allows_stale)
		tool_complain(
			"erasures: no leader confirms that the list is complete. To export what "
			"the node has, which may lack the latest erasures, run: %s --allow-stale",
			tool->typed);
	if (code != ANNAL_OK)
		return tool_failed(tool->client, "erasures");
	if (!exporter.is_malformed)
		return TOOL_DONE;
	tool_complain("erasures: the node's response is malformed, so the list is incomplete");
	return TOOL_REFUSED;
}
