/* Erasures: what is to be erased, and how far the nodes are with it. */
#include "client/c/client.h"

#include "base/memory.h"
#include "base/uuid.h"
#include "client/c/erase.h"
#include "client/c/require.h"

#define ERASED_FIELDS                                                                              \
	(ANNAL_ERASE_DATA | ANNAL_ERASE_METADATA | ANNAL_ERASE_TAGS | ANNAL_ERASE_MASK)

/* ---- annal_erase ---- */

static void write_number_or_leave(struct buffer *into, const char *key, uint64_t value)
{
	if (value > 0)
		wire_write_number(into, key, value);
}

static void write_numbers(struct buffer *into, const char *key, const uint64_t *numbers,
			  size_t count)
{
	mp_put_array(into, key, (uint32_t)count);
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
		mp_put_array(into, "ids", (uint32_t)erase->count);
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
	static const char *const names[] = {"data", "metadata", "tags", "mask"};

	mp_put_array(into, "fields", (uint32_t)__builtin_popcount(fields));
	for (unsigned i = 0; i < 4; i++)
		if ((fields & 1u << i) != 0)
			mp_write_string(into, names[i]);
}

static uint32_t write_how(struct buffer *into, const struct annal_erase *erase)
{
	const struct {
		const char *name;
		bool is_set;
	} flags[] = {{"keep_snapshots", erase->keep_snapshots},
		     {"dry_run", erase->dry_run},
		     {"allow_state_loss", (erase->fields & ANNAL_ERASE_ALLOW_STATE_LOSS) != 0},
		     {"allow_unverified", (erase->fields & ANNAL_ERASE_ALLOW_UNVERIFIED) != 0},
		     {"allow_tag_copies", (erase->fields & ANNAL_ERASE_ALLOW_TAG_COPIES) != 0}};
	uint32_t pairs = 1;

	/* It is sent even if it is false, so that a leader without the checks rejects the request. */
	mp_put_bool(into, "allow_absent", (erase->fields & ANNAL_ERASE_ALLOW_ABSENT) != 0);
	if ((erase->fields & ERASED_FIELDS) != 0) {
		write_fields(into, erase->fields & ERASED_FIELDS);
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
	for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
		if (flags[i].is_set) {
			mp_put_bool(into, flags[i].name, true);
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

/* Detects a list that has an array but no names, as a lookup without results leaves it. */
static bool has_empty_list(const struct annal_query *query)
{
	for (size_t i = 0; query != NULL && i < query->count; i++) {
		const struct annal_query_item *item = &query->items[i];
		const struct annal_strings lists[] = {item->types, item->tags, item->categories,
						      item->streams};

		for (size_t k = 0; k < sizeof lists / sizeof lists[0]; k++)
			if (lists[k].items != NULL && lists[k].count == 0)
				return true;
	}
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
		return "a filter of the query contains a NULL name; provide a name, or set the "
		       "filter to {NULL, 0}";
	if (has_empty_list(erase->query))
		return "a filter of the query is an empty list; provide a name, or set the filter "
		       "to {NULL, 0} to erase regardless of it";
	if ((erase->fields & (ANNAL_ERASE_MASK | ANNAL_ERASE_ALLOW_ABSENT)) ==
	    ANNAL_ERASE_ALLOW_ABSENT)
		return "ANNAL_ERASE_ALLOW_ABSENT in fields requires ANNAL_ERASE_MASK";
	return erase->fields >= 2 * ANNAL_ERASE_ALLOW_TAG_COPIES
		       ? "fields must be a combination of enum annal_erased_field"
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

/* Returns whether the leader has rejected allow_absent as unknown, rather than asked for it. */
static bool lacks_checks(const struct annal_client *client)
{
	MP_UNPACK(fields, decode_span(annal_client_error(client)->fields));

	return mp_equals(mp_get(fields, "argument"), "allow_absent") &&
	       mp_get(fields, "what") == NULL;
}

static enum annal_code call_erase(struct annal_client *client, const struct annal_erase *erase,
				  const char *cursor, uint32_t timeout_ms,
				  struct annal_erasure *erasure, struct span *answer)
{
	const char *problem = problem_of(erase);
	struct annal_erasure decoded = {0};
	uint8_t id[UUID_BYTES];
	struct buffer pairs;

	if (problem != NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT, "erase: %s", problem);
	/* By the id a node recognizes an earlier attempt. */
	struct call *call = call_new_write(client, true);

	if (call == NULL)
		return ANNAL_MISUSE;
	buffer_init(&pairs);
	uint32_t count = write_events(&pairs, erase);

	count += write_how(&pairs, erase);
	if (cursor != NULL) {
		wire_write_text(&pairs, "unverified_from", cursor);
		count++;
	}
	wire_request_begin(&call->request, "erase", 1u + count, true);
	uuid7_generate(id);
	wire_write_bin(&call->request.bytes, "id", (struct annal_bytes){id, sizeof id});
	buffer_append_span(&call->request.bytes, buffer_span(&pairs));
	buffer_close(&pairs);
	enum annal_code code = call_run(client, call, timeout_ms, answer);

	if (code == ANNAL_INVALID_ARGUMENT && lacks_checks(client))
		return client_fail(client, ANNAL_UNKNOWN_METHOD,
				   "erase: the leader runs annal 1.3, which cannot check that an "
				   "erasure is complete; upgrade the nodes");
	if (code != ANNAL_OK)
		return code;
	if (!decode_erasure(*answer, &decoded))
		return call_bad_answer(client, "erase");
	client_observe(client, decoded.position);
	*erasure = decoded;
	return ANNAL_OK;
}

#define ERASE_QUERY_TIMEOUT_MS 600000U

/* Sends a cheap read that needs a quorum and the same grant, so that an outage ends the call within the client's own timeout. */
static enum annal_code await_quorum(struct annal_client *client)
{
	struct buffer params = {0};
	struct annal_bytes unused;

	mp_write_map(&params, 2);
	mp_put_u64(&params, "from", UINT32_MAX);
	mp_put_string(&params, "consistency", "linearizable");
	const enum annal_code code =
		annal_call(client, ANNAL_TARGET_READ, "erasure_list",
			   (struct annal_bytes){params.data, params.size}, &unused);

	buffer_close(&params);
	return code;
}

enum annal_code erase_with_result(struct annal_client *client, const struct annal_erase *erase,
				  bool may_take_long, struct annal_erasure *erasure,
				  struct span *result)
{
	const bool needs_time = may_take_long && erase->query != NULL &&
				client->options.timeout_ms < ERASE_QUERY_TIMEOUT_MS;
	const enum annal_code code =
		needs_time && problem_of(erase) == NULL ? await_quorum(client) : ANNAL_OK;

	if (code != ANNAL_OK)
		return code;
	return call_erase(client, erase, NULL, needs_time ? ERASE_QUERY_TIMEOUT_MS : 0, erasure,
			  result);
}

enum annal_code annal_erase(struct annal_client *client, const struct annal_erase *erase,
			    struct annal_erasure *erasure)
{
	REQUIRE(client, erase, erasure);
	return erase_with_result(client, erase, true, erasure, &(struct span){0});
}

enum annal_code annal_erase_unverified(struct annal_client *client, const struct annal_erase *erase,
				       const char *cursor, struct annal_erasure *erasure)
{
	REQUIRE(client, erase, erasure);
	struct annal_erase listing = *erase;

	listing.dry_run = true;
	return call_erase(client, &listing, cursor, 0, erasure, &(struct span){0});
}

/* ---- annal_erasure_status ---- */

/* A page with the memory behind it. */
struct erasures {
	struct annal_erasures public; /* must be first: the user gives a pointer to it back */
	struct annal_erasure_status *items;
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

static unsigned decode_erased_fields(const msgpack_object *names)
{
	unsigned fields = 0;

	for (uint32_t i = 0; i < mp_count(names); i++)
		fields |= mp_equals(mp_at(names, i), "data")       ? ANNAL_ERASE_DATA
			  : mp_equals(mp_at(names, i), "metadata") ? ANNAL_ERASE_METADATA
			  : mp_equals(mp_at(names, i), "tags")     ? ANNAL_ERASE_TAGS
			  : mp_equals(mp_at(names, i), "mask")     ? ANNAL_ERASE_MASK
								   : 0u;
	return fields;
}

static bool decode_nodes(const msgpack_object *array, struct annal_erasure_status *status)
{
	struct annal_erasure_node *nodes = decode_new_items(array, LIMIT_NAMES, sizeof nodes[0]);

	status->nodes = nodes;
	for (uint32_t i = 0; nodes != NULL && i < mp_count(array); i++) {
		const struct decode_field fields[] = {{"id", DECODE_U64, &nodes[i].id},
						      {"hidden", DECODE_BOOL, &nodes[i].hidden},
						      {"removed", DECODE_BOOL, &nodes[i].removed},
						      {"scrubbed", DECODE_BOOL, &nodes[i].scrubbed},
						      {"at", DECODE_I64, &nodes[i].at_ns}};

		if (!DECODE_MAP(mp_at(array, i), fields))
			return false;
		nodes[i].answered = nodes[i].at_ns != 0;
	}
	status->nodes_count = mp_count(array);
	return nodes != NULL;
}

static bool decode_backups(const msgpack_object *array, struct annal_erasure_status *status)
{
	struct annal_erasure_backup *backups =
		decode_new_items(array, LIMIT_NAMES, sizeof backups[0]);

	status->older_backups = backups;
	for (uint32_t i = 0; backups != NULL && i < mp_count(array); i++) {
		const struct decode_field fields[] = {
			{"node", DECODE_U64, &backups[i].node},
			{"position", DECODE_U64, &backups[i].position},
			{"at", DECODE_I64, &backups[i].at_ns}};

		if (!DECODE_MAP(mp_at(array, i), fields))
			return false;
	}
	status->older_backups_count = mp_count(array);
	return backups != NULL;
}

static bool decode_status(const msgpack_object *map, struct annal_erasure_status *status)
{
	const struct decode_field fields[] = {{"erasure", DECODE_U64, &status->erasure},
					      {"position", DECODE_U64, &status->position},
					      {"created", DECODE_I64, &status->created_ns},
					      {"events", DECODE_U64, &status->events},
					      {"snapshots", DECODE_U64, &status->snapshots},
					      {"reason", DECODE_TEXT, &status->reason},
					      {"replacement", DECODE_BIN, &status->replacement}};

	status->fields = decode_erased_fields(mp_get(map, "fields"));
	status->positions = decode_bytes(mp_encoded(mp_get(map, "positions")));
	return DECODE_MAP(map, fields) && decode_nodes(mp_get(map, "nodes"), status) &&
	       decode_backups(mp_get(map, "older_backups"), status);
}

static bool decode_erasures(struct span answer, struct erasures *erasures)
{
	MP_UNPACK(map, answer);
	const msgpack_object *array = mp_get(map, "erasures");
	const struct decode_field fields[] = {{"next", DECODE_U64, &erasures->public.next}};

	erasures->public.items = erasures->items =
		decode_new_items(array, LIMIT_NAMES, sizeof erasures->items[0]);
	for (uint32_t i = 0; erasures->items != NULL && i < mp_count(array); i++)
		if (!decode_status(mp_at(array, i), &erasures->items[erasures->public.count++]))
			return false;
	return erasures->items != NULL && DECODE_MAP(map, fields);
}

enum annal_code annal_erasure_status(struct annal_client *client, uint64_t erasure, uint64_t before,
				     uint32_t limit, struct annal_erasures **into)
{
	REQUIRE(client, into);
	struct call *call = call_new_read(client);
	struct span answer;
	size_t size;

	if (call == NULL)
		return ANNAL_MISUSE;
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
