/* The streams that are made from a list when they are read. */
#include "node/kurrent/reader.h"

#include "base/mp_tree.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/group.h"

#define LIST_PAGE 1000u

/* ---- $users: a `$User` event for each of the first LIST_PAGE users. Clients read it to detect readiness. ---- */

static void add_record(struct buffer *records, const msgpack_object *user, uint64_t version)
{
	static const uint8_t name_space[UUID_BYTES] = {2};
	uint8_t id[UUID_BYTES];
	struct record_fields fields = {.id = id,
				       .stream = span_of_string("$users"),
				       .type = span_of_string("$User"),
				       .tag_count = 1,
				       .tags = {span_of_string(KURRENT_TAG_BINARY)}};
	size_t at = records->size;
	int64_t updated = 0;

	(void)mp_bytes(mp_get(user, "user"), &fields.data);
	(void)mp_signed(mp_get(user, "updated"), &updated);
	uuid5_of_name(name_space, fields.data, id);
	record_encode(records, &fields);
	record_stamp(records->data + at, 0, version, updated);
}

static void on_listed(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(page, answer);
	const msgpack_object *users = mp_get(page, "users");
	uint32_t count = mp_count(users);
	struct buffer records = {0};

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_INVALID_ARGUMENT) {
		kurrent_fail(call, answer);
		return;
	}
	if (count == 0) {
		reader_send_not_found(call);
		return;
	}
	for (uint32_t i = 0; i < count; i++) {
		uint32_t version = reader->backward ? count - i : i + 1;

		if (!reader->backward || reader->from == 0 || version <= reader->from)
			add_record(&records, mp_at(users, version - 1), version);
	}
	reader->last_revision = (int64_t)count - 1;
	if (reader_deliver(call, buffer_span(&records), reader_finish))
		reader_finish(call);
	buffer_close(&records);
}

void reader_list_users(struct grpc_call *call)
{
	struct buffer params = {0};

	reader_begin_params(grpc_state(call), &params, 1);
	mp_put_u64(&params, "limit", LIST_PAGE);
	reader_invoke(call, "user_list", &params, on_listed);
}

/* ---- links to the parked events of a persistent subscription ---- */

static void read_parked(struct grpc_call *call);

static void after_parked_event(struct grpc_call *call)
{
	grpc_when_drained(call, read_parked);
}

static void on_parked_event(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;
	struct record record;

	(void)arg;
	if (code != STATUS_OK && code != STATUS_NOT_FOUND && code != STATUS_ACCESS_DENIED)
		kurrent_fail(call, answer);
	else if (failed || !kurrent_link_target(answer, &record) ||
		 reader_deliver(call, record.bytes, after_parked_event))
		after_parked_event(call);
}

static void read_parked(struct grpc_call *call)
{
	struct reader *reader = grpc_state(call);
	size_t count = reader->parked.size / sizeof(uint64_t);
	struct buffer params = {0};

	while (reader->remaining > 0 && reader->parked_read < count) {
		size_t index =
			reader->backward ? count - 1 - reader->parked_read : reader->parked_read;
		uint64_t position = bytes_le64(reader->parked.data + index * sizeof(uint64_t));

		reader->parked_read++;
		if (reader->backward ? reader->from != 0 && position > reader->from
				     : position < reader->from)
			continue;
		reader_begin_params(reader, &params, 1);
		mp_put_u64(&params, "position", position);
		reader_invoke(call, "read_event", &params, on_parked_event);
		return;
	}
	reader->last_revision = (int64_t)reader->page_next; /* the last parked position */
	reader_finish(call);
}

static void on_parked_page(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct reader *reader = grpc_state(call);
	MP_UNPACK(group, answer);
	const msgpack_object *events = mp_get(group, "parked_events");

	(void)arg;
	if (failed && kurrent_error_code(answer, NULL) != STATUS_NOT_FOUND) {
		kurrent_fail(call, answer);
		return;
	}
	for (uint32_t i = 0; i < mp_count(events); i++)
		if (mp_u64(mp_get(mp_at(events, i), "position"), &reader->page_next))
			buffer_append_le64(&reader->parked, reader->page_next);
	if (mp_count(events) == LIST_PAGE &&
	    reader->parked.size < LIMIT_GROUP_PARKED * sizeof(uint64_t))
		reader_list_parked(call);
	else if (reader->parked.size == 0)
		reader_send_not_found(call);
	else
		read_parked(call);
}

void reader_list_parked(struct grpc_call *call)
{
	const struct reader *reader = grpc_state(call);
	struct buffer name = {0}, params = {0};

	buffer_append_string(&name, KURRENT_GROUP_PREFIX);
	buffer_append_span(&name, reader->source.key);
	mp_write_map(&params, 3);
	mp_put_str(&params, "group", buffer_span(&name));
	mp_put_u64(&params, "after", reader->page_next);
	mp_put_u64(&params, "limit", LIST_PAGE);
	reader_invoke(call, "group_get", &params, on_parked_page);
	buffer_close(&name);
}
