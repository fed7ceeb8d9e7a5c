/* Erasures: what is to be erased, and how far the nodes are with it. */
#include "client/c/client.h"

#include "base/memory.h"
#include "base/uuid.h"
#include "client/c/additions.h"

/* ---- annal_erase ---- */

static void write_number_or_leave(struct buffer *into, const char *key, uint64_t value)
{
	if (value > 0)
		wire_write_number(into, key, value);
}

static void write_numbers(struct buffer *into, const char *key, const uint64_t *numbers,
			  size_t count)
{
	mp_write_string(into, key);
	mp_write_array(into, (uint32_t)count);
	for (size_t i = 0; i < count; i++)
		mp_write_u64(into, numbers[i]);
}

/* Returns the number of pairs. */
static uint32_t write_events(struct buffer *into, const struct annal_erase *erase)
{
	if (erase->query != NULL) {
		mp_write_string(into, "query");
		wire_write_query(into, erase->query);
		write_number_or_leave(into, "until", erase->until);
		write_number_or_leave(into, "from", erase->from);
		return 1u + (erase->until > 0) + (erase->from > 0);
	}
	if (erase->ids != NULL) {
		mp_write_string(into, "ids");
		mp_write_array(into, (uint32_t)erase->count);
		for (size_t i = 0; i < erase->count; i++)
			mp_write_bin(into, span_of(erase->ids[i], ANNAL_ID_BYTES));
		return 1;
	}
	if (erase->stream == NULL) {
		write_numbers(into, "positions", erase->positions, erase->count);
		return 1;
	}
	wire_write_text(into, "stream", erase->stream);
	write_numbers(into, "versions", erase->versions, erase->count);
	return 2;
}

static void write_fields(struct buffer *into, unsigned fields)
{
	static const char *const names[] = {"data", "metadata", "tags"};

	mp_write_string(into, "fields");
	mp_write_array(into, (uint32_t)__builtin_popcount(fields));
	for (unsigned i = 0; i < 3; i++)
		if ((fields & 1u << i) != 0)
			mp_write_string(into, names[i]);
}

static uint32_t write_how(struct buffer *into, const struct annal_erase *erase)
{
	const bool flags[] = {erase->keep_snapshots, erase->dry_run};
	static const char *const names[] = {"keep_snapshots", "dry_run"};
	uint32_t pairs = 0;

	if (erase->fields != 0) {
		write_fields(into, erase->fields);
		pairs++;
	}
	if (erase->replacement.size > 0) {
		wire_write_bin(into, "replacement", erase->replacement);
		pairs++;
	}
	if (erase->reason != NULL) {
		wire_write_text(into, "reason", erase->reason);
		pairs++;
	}
	for (size_t i = 0; i < 2; i++)
		if (flags[i]) {
			mp_write_string(into, names[i]);
			mp_write_bool(into, true);
			pairs++;
		}
	return pairs;
}

/* A count of 0 leaves the part out. A NULL where names are announced usually comes from an unset variable. */
static bool is_unset(struct annal_strings part)
{
	for (size_t i = 0; i < part.count; i++)
		if (part.items == NULL || part.items[i] == NULL)
			return true;
	return false;
}

static bool has_unset_part(const struct annal_query *query)
{
	for (size_t i = 0; query != NULL && i < query->count; i++) {
		if (query->items == NULL)
			return true;
		const struct annal_query_item *item = &query->items[i];

		if (is_unset(item->types) || is_unset(item->tags) || is_unset(item->categories) ||
		    is_unset(item->streams))
			return true;
	}
	return false;
}

/* What is wrong with it; NULL: nothing that the client can tell. */
static const char *problem_of(const struct annal_erase *erase)
{
	int ways = (erase->positions != NULL) + (erase->ids != NULL) + (erase->versions != NULL) +
		   (erase->query != NULL);

	if (ways != 1)
		return "exactly one of positions, ids, versions and query is required";
	if ((erase->stream != NULL) != (erase->versions != NULL))
		return "stream and versions must be given together";
	if (has_unset_part(erase->query))
		return "a part of the query has a NULL name: give it a value, or set the part's "
		       "count to 0";
	return erase->fields > 7 ? "fields must be a combination of enum annal_erased_field"
				 : wire_bytes_problem(erase->replacement);
}

static bool decode_erasure(struct span answer, struct annal_erasure *erasure)
{
	struct span remains = {0}, missing = {0};
	const struct decode_field fields[] = {
		{"erasure", DECODE_U64, &erasure->erasure},
		{"events", DECODE_U64, &erasure->events},
		{"snapshots", DECODE_U64, &erasure->snapshots},
		{"first_position", DECODE_U64, &erasure->first_position},
		{"position", DECODE_U64, &erasure->position},
		{"until", DECODE_U64, &erasure->until},
		{"next", DECODE_U64, &erasure->next},
		{"remains", DECODE_RAW, &remains},
		{"missing", DECODE_RAW, &missing}};
	bool decoded = DECODE_FIELDS(answer, fields) && remains.size > 0;

	erasure->remains = decode_bytes(remains);
	erasure->missing = decode_bytes(missing);
	return decoded;
}

enum annal_code annal_erase(struct annal_client *client, const struct annal_erase *erase,
			    struct annal_erasure *erasure)
{
	const char *problem = problem_of(erase);
	struct annal_erasure decoded = {0};
	uint8_t id[UUID_BYTES];
	struct buffer pairs;
	struct span answer;

	if (problem != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "erase: %s", problem);
	/* By the id a node recognizes an earlier attempt. */
	struct call *call = call_new_write(client, true);

	if (call == NULL)
		return ANNAL_MISUSE;
	call->needs = FEATURE_ERASE;
	buffer_init(&pairs);
	uint32_t count = write_events(&pairs, erase);

	count += write_how(&pairs, erase);
	wire_request_begin(&call->request, "erase", 1u + count, true);
	uuid7_generate(id);
	wire_write_bin(&call->request.bytes, "id", (struct annal_bytes){id, sizeof id});
	buffer_append_span(&call->request.bytes, buffer_span(&pairs));
	buffer_close(&pairs);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!decode_erasure(answer, &decoded))
		return call_bad_answer(client, "erase");
	client_observe(client, decoded.position);
	*erasure = decoded;
	return ANNAL_OK;
}

/* ---- annal_erasure_status ---- */

/* A page with the memory behind it. */
struct erasures {
	struct annal_erasures public; /* must be first: the user gives a pointer to it back */
	struct annal_erasure_status *items;
	size_t capacity;
	uint8_t *raw;
};

void annal_erasures_free(struct annal_erasures *erasures)
{
	struct erasures *whole = (struct erasures *)erasures;

	if (erasures == NULL)
		return;
	for (size_t i = 0; i < erasures->count; i++) {
		memory_free((void *)(uintptr_t)whole->items[i].nodes);
		memory_free((void *)(uintptr_t)whole->items[i].older_backups);
	}
	memory_free(whole->items);
	memory_free(whole->raw);
	memory_free(whole);
}

static unsigned decode_erased_fields(struct span array)
{
	struct mp_reader reader = mp_reader_of(array);
	unsigned fields = 0;
	struct span name;
	uint32_t count;

	if (array.size == 0 || !mp_read_array(&reader, &count))
		return 0;
	while (count-- > 0 && mp_read_str(&reader, &name))
		fields |= span_equal_string(name, "data")       ? ANNAL_ERASE_DATA
			  : span_equal_string(name, "metadata") ? ANNAL_ERASE_METADATA
			  : span_equal_string(name, "tags")     ? ANNAL_ERASE_TAGS
								: 0u;
	return fields;
}

static bool decode_node(struct span map, struct annal_erasure_node *node)
{
	const struct decode_field fields[] = {{"id", DECODE_U64, &node->id},
					      {"hidden", DECODE_BOOL, &node->hidden},
					      {"removed", DECODE_BOOL, &node->removed},
					      {"scrubbed", DECODE_BOOL, &node->scrubbed},
					      {"at", DECODE_I64, &node->at_ns}};
	bool decoded = DECODE_FIELDS(map, fields);

	node->answered = node->at_ns != 0;
	return decoded;
}

static bool decode_nodes(struct span array, struct annal_erasure_status *status)
{
	struct mp_reader reader = mp_reader_of(array);
	struct annal_erasure_node *nodes = NULL;
	size_t capacity = 0;
	struct span map;
	uint32_t count;
	bool right = array.size > 0 && mp_read_array(&reader, &count);

	for (uint32_t i = 0; right && i < count; i++) {
		nodes = decode_make_room(nodes, i, &capacity, sizeof nodes[0]);
		nodes[i] = (struct annal_erasure_node){0};
		right = mp_read_raw(&reader, &map) && decode_node(map, &nodes[i]);
		status->nodes_count = i + 1;
	}
	status->nodes = nodes;
	return right;
}

static bool decode_backups(struct span array, struct annal_erasure_status *status)
{
	struct mp_reader reader = mp_reader_of(array);
	struct annal_erasure_backup *backups = NULL;
	size_t capacity = 0;
	struct span map;
	uint32_t count;
	bool right = array.size > 0 && mp_read_array(&reader, &count);

	for (uint32_t i = 0; right && i < count; i++) {
		backups = decode_make_room(backups, i, &capacity, sizeof backups[0]);
		backups[i] = (struct annal_erasure_backup){0};
		const struct decode_field fields[] = {
			{"node", DECODE_U64, &backups[i].node},
			{"position", DECODE_U64, &backups[i].position},
			{"at", DECODE_I64, &backups[i].at_ns}};

		right = mp_read_raw(&reader, &map) && DECODE_FIELDS(map, fields);
		status->older_backups_count = i + 1;
	}
	status->older_backups = backups;
	return right;
}

static bool decode_status(struct span map, struct annal_erasure_status *status)
{
	struct span nodes = {0}, backups = {0}, erased = {0}, positions = {0};
	const struct decode_field fields[] = {{"erasure", DECODE_U64, &status->erasure},
					      {"position", DECODE_U64, &status->position},
					      {"created", DECODE_I64, &status->created_ns},
					      {"events", DECODE_U64, &status->events},
					      {"snapshots", DECODE_U64, &status->snapshots},
					      {"fields", DECODE_RAW, &erased},
					      {"reason", DECODE_TEXT, &status->reason},
					      {"positions", DECODE_RAW, &positions},
					      {"replacement", DECODE_BIN, &status->replacement},
					      {"nodes", DECODE_RAW, &nodes},
					      {"older_backups", DECODE_RAW, &backups}};

	if (!DECODE_FIELDS(map, fields))
		return false;
	status->fields = decode_erased_fields(erased);
	status->positions = decode_bytes(positions);
	return decode_nodes(nodes, status) && decode_backups(backups, status);
}

static bool decode_erasures(struct span answer, struct erasures *erasures)
{
	struct span array = {0}, map;
	const struct decode_field fields[] = {{"erasures", DECODE_RAW, &array},
					      {"next", DECODE_U64, &erasures->public.next}};
	uint32_t count;

	if (!DECODE_FIELDS(answer, fields) || array.size == 0)
		return false;
	struct mp_reader reader = mp_reader_of(array);
	bool right = mp_read_array(&reader, &count);

	for (uint32_t i = 0; right && i < count; i++) {
		erasures->items = decode_make_room(erasures->items, i, &erasures->capacity,
						   sizeof erasures->items[0]);
		erasures->items[i] = (struct annal_erasure_status){0};
		erasures->public.count = i + 1;
		right = mp_read_raw(&reader, &map) && decode_status(map, &erasures->items[i]);
	}
	erasures->public.items = erasures->items;
	return right;
}

enum annal_code annal_erasure_status(struct annal_client *client, uint64_t erasure, uint64_t before,
				     uint32_t limit, struct annal_erasures **into)
{
	struct call *call = call_new_read(client);
	struct span answer;
	size_t size;

	if (call == NULL)
		return ANNAL_MISUSE;
	call->needs = FEATURE_ERASE;
	read_begin(client, call, "erasure_status", 0u + (erasure > 0) + (before > 0) + (limit > 0));
	write_number_or_leave(&call->request.bytes, "erasure", erasure);
	write_number_or_leave(&call->request.bytes, "before", before);
	write_number_or_leave(&call->request.bytes, "limit", limit);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	struct erasures *erasures = memory_zeroed(1, sizeof *erasures);

	erasures->raw = buffer_take(&client->answer, &size);
	if (!decode_erasures(span_of(erasures->raw, size), erasures)) {
		annal_erasures_free(&erasures->public);
		return call_bad_answer(client, "erasure_status");
	}
	*into = &erasures->public;
	return ANNAL_OK;
}
