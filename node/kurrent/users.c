/* The stream `$users`, which has one `$User` event for each user, in the order of their names. Clients read it to detect readiness. */
#include "node/kurrent/reader.h"

#include "base/mp_tree.h"
#include "node/kurrent/errors.h"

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
	const struct reader *reader = grpc_state(call);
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
	if (reader_deliver(call, buffer_span(&records), grpc_finish_ok))
		grpc_finish_ok(call);
	buffer_close(&records);
}

void reader_list_users(struct grpc_call *call)
{
	struct buffer params = {0};

	reader_begin_params(grpc_state(call), &params, 0);
	reader_invoke(call, "user_list", &params, on_listed);
}
