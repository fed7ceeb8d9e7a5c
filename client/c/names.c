/* Lists of streams, categories and types; counts of events; the position at a time. */
#include "client/c/client.h"

#include "base/memory.h"
#include "client/c/require.h"

/* A page with the memory behind it. */
struct names {
	struct annal_names public; /* must be first: the user gives a pointer to it back */
	struct annal_name *items;
	uint8_t *raw;
};

void annal_names_free(struct annal_names *names)
{
	struct names *whole = (struct names *)names;

	if (names == NULL)
		return;
	memory_free(whole->items);
	memory_free(whole->raw);
	memory_free(whole);
}

/* ---- requests ---- */

uint32_t list_pairs(const struct annal_list *list)
{
	return (uint32_t)((list->prefix != NULL) + (list->category != NULL) +
			  (list->after.size > 0) + (list->limit > 0));
}

void list_write(struct buffer *bytes, const struct annal_list *list)
{
	if (list->prefix != NULL)
		wire_write_text(bytes, "prefix", list->prefix);
	if (list->category != NULL)
		wire_write_text(bytes, "category", list->category);
	if (list->after.size > 0)
		wire_write_string(bytes, "after", list->after);
	if (list->limit > 0)
		wire_write_number(bytes, "limit", list->limit);
}

static void list_begin_with(struct annal_client *client, struct call *call, const char *method,
			    const struct annal_list *list, bool deleted)
{
	read_begin(client, call, method, list_pairs(list) + deleted);
	if (deleted) {
		mp_put_bool(&call->request.bytes, "deleted", true);
	}
	list_write(&call->request.bytes, list);
}

void list_begin(struct annal_client *client, struct call *call, const char *method,
		const struct annal_list *list)
{
	list_begin_with(client, call, method, list, false);
}

/* ---- answers ---- */

/* Each name is an array that begins with the text and a number. */
static bool read_names(struct span array, struct names *names)
{
	MP_UNPACK(list, array);
	struct span text;

	names->public.items = names->items =
		decode_new_items(list, LIMIT_NAMES, sizeof names->items[0]);
	if (names->items == NULL)
		return false;
	for (uint32_t i = 0; i < mp_count(list); i++) {
		if (!mp_str(mp_at(mp_at(list, i), 0), &text) ||
		    !mp_u64(mp_at(mp_at(list, i), 1), &names->items[i].number))
			return false;
		names->items[i].name = decode_bytes(text);
	}
	names->public.count = mp_count(list);
	return true;
}

static bool decode_names(struct span answer, const char *key, struct names *names)
{
	struct annal_names *public = &names->public;
	struct span array = {0};
	const struct decode_field fields[] = {{key, DECODE_RAW, &array},
					      {"next", DECODE_TEXT, &public->next},
					      {"end", DECODE_BOOL, &public->end},
					      {"head", DECODE_U64, &public->head}};

	if (!DECODE_FIELDS(answer, fields) || !read_names(array, names))
		return false;
	/* Without `next` the same page would be asked for again and again. */
	return public->end || public->next.size > 0;
}

static enum annal_code list_names(struct annal_client *client, const char *method, const char *key,
				  const struct annal_list *list, bool deleted,
				  struct annal_names **into)
{
	struct call *call = call_new_read(client);
	struct span answer;
	size_t size;

	if (call == NULL)
		return ANNAL_MISUSE;
	list_begin_with(client, call, method, list, deleted);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	struct names *names = memory_zeroed(1, sizeof *names);

	names->raw = buffer_take(&client->answer, &size);
	if (!decode_names(span_of(names->raw, size), key, names)) {
		annal_names_free(&names->public);
		return call_bad_answer(client, method);
	}
	client_observe(client, names->public.head);
	*into = &names->public;
	return ANNAL_OK;
}

enum annal_code annal_list_streams(struct annal_client *client, const struct annal_list *list,
				   struct annal_names **names)
{
	REQUIRE(client, list, names);
	return list_names(client, "stream_list", "streams", list, false, names);
}

enum annal_code annal_list_streams_deleted(struct annal_client *client,
					   const struct annal_list *list,
					   struct annal_names **names)
{
	REQUIRE(client, list, names);
	return list_names(client, "stream_list", "streams", list, true, names);
}

enum annal_code annal_list_categories(struct annal_client *client, const struct annal_list *list,
				      struct annal_names **names)
{
	REQUIRE(client, list, names);
	return list_names(client, "category_list", "categories", list, false, names);
}

enum annal_code annal_list_types(struct annal_client *client, const struct annal_list *list,
				 struct annal_names **names)
{
	REQUIRE(client, list, names);
	return list_names(client, "type_list", "types", list, false, names);
}

/* ---- numbers ---- */

/* Runs a call whose answer has one number, and the head. */
static enum annal_code read_number(struct annal_client *client, struct call *call,
				   const char *method, const char *key, uint64_t *number)
{
	uint64_t head = 0, value = UINT64_MAX;
	struct span answer;
	const struct decode_field fields[] = {{key, DECODE_U64, &value},
					      {"head", DECODE_U64, &head}};
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || value == UINT64_MAX)
		return call_bad_answer(client, method);
	client_observe(client, head);
	*number = value;
	return ANNAL_OK;
}

enum annal_code annal_count(struct annal_client *client, const struct annal_query *query,
			    uint64_t *count)
{
	REQUIRE(client, count);
	struct call *call = call_new_read(client);

	if (call == NULL)
		return ANNAL_MISUSE;
	read_begin(client, call, "count", 1);
	mp_write_string(&call->request.bytes, "query");
	wire_write_query(&call->request.bytes, query);
	return read_number(client, call, "count", "count", count);
}

enum annal_code annal_position_at(struct annal_client *client, int64_t time_ns, uint64_t *position)
{
	REQUIRE(client, position);
	struct call *call = call_new_read(client);

	if (call == NULL)
		return ANNAL_MISUSE;
	read_begin(client, call, "position_at", 1);
	mp_put_i64(&call->request.bytes, "time", time_ns);
	return read_number(client, call, "position_at", "position", position);
}
