/*
 * read the last document ─► metadata_put ─► stream_truncate or stream_delete ─► answered
 *           └──── another writer ──┘
 *
 * The last document tells whether the retention policy must change. A retry of a stored document applies `$tb` again, because
 * the first attempt may have ended before that step. Neither can be decided without the last document, so a write requires the
 * grant to read.
 */
#include "node/kurrent/metadata.h"

#include "base/json/scan.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/core/core.h"
#include "node/kurrent/errors.h"
#include "node/net/error_answer.h"
#include "storage/format/record.h"
#include "storage/format/system_record.h"

#include <inttypes.h>
#include <stdio.h>

#define TRUNCATE_ALL ((uint64_t)INT64_MAX)

/* The keys that have an effect. A number is 0 if its key is absent or not a positive integer. */
struct directives {
	uint64_t max_age_s, max_count, truncate_before;
	struct span truncate_before_text;
	bool has_acl;
};

struct kurrent_metadata_write {
	grpc_answered *answered;
	void *arg;
	struct buffer name, json; /* the name begins with "$$" */
	struct directives directives;
	uint8_t id[UUID_BYTES];
	int64_t expected;
	bool is_applied;
	bool retries_conflict; /* the expected version was annal's choice */
	uint64_t last_version; /* of the document that was read before writing, or 0 */
	uint64_t version, position;
	int64_t created;
	bool is_duplicate;
};

/* ---- documents ---- */

static uint64_t positive_integer(struct span text)
{
	uint64_t value = 0;

	for (size_t i = 0; i < text.size; i++) {
		uint64_t digit = (uint64_t)text.data[i] - '0';

		if (digit > 9)
			return 0;
		value = value > (TRUNCATE_ALL - digit) / 10 ? TRUNCATE_ALL : value * 10 + digit;
	}
	return value;
}

/* As in KurrentDB, a document that is not a JSON object has no effect. */
static struct directives directives_of(struct span json)
{
	struct directives found = {0};
	struct buffer name = {0};
	struct scan_problem problem;
	struct span key, value;

	if (json.size == 0 || !scan_is_json(json))
		return found;
	struct scan_object object = {.at = scan_space(json.data, json.data + json.size),
				     .end = json.data + json.size};

	if (*object.at != '{')
		return found;
	while (scan_member(&object, &key, &value, &problem) == 1) {
		buffer_clear(&name);
		(void)scan_unescape(key, &name);
		key = buffer_span(&name);
		if (span_equal_string(key, "$maxAge")) {
			found.max_age_s = positive_integer(value);
		} else if (span_equal_string(key, "$maxCount")) {
			found.max_count = positive_integer(value);
		} else if (span_equal_string(key, "$tb")) {
			found.truncate_before = positive_integer(value);
			found.truncate_before_text = value;
		} else if (span_equal_string(key, "$acl")) {
			found.has_acl = !span_equal_string(value, "null");
		}
	}
	buffer_close(&name);
	return found;
}

/* A document that repeats the previous limits must not undo a policy that was set with retention_put since then. */
static bool changes_policy(const struct directives *previous, const struct directives *next)
{
	return previous->max_age_s != next->max_age_s || previous->max_count != next->max_count;
}

void kurrent_metadata_show(struct span json, uint64_t first_revision, struct buffer *into)
{
	const struct directives directives = directives_of(json);
	const struct span number = directives.truncate_before_text;
	char text[24];

	if (directives.truncate_before != TRUNCATE_ALL) {
		buffer_append_span(into, json);
		return;
	}
	size_t before = (size_t)(number.data - json.data);

	(void)snprintf(text, sizeof text, "%" PRIu64, first_revision);
	buffer_append(into, json.data, before);
	buffer_append_string(into, text);
	buffer_append(into, number.data + number.size, json.size - before - number.size);
}

void kurrent_put_expected(struct buffer *params, int64_t expected)
{
	if (expected >= 0)
		mp_put_u64(params, "expected_version", (uint64_t)expected + 1);
	else
		mp_put_string(params, "expected_version",
			      expected == KURRENT_NO_STREAM       ? "no_stream"
			      : expected == KURRENT_STREAM_EXISTS ? "stream_exists"
								  : "any");
}

/* ---- writing ---- */

static struct span stream_of(const struct kurrent_metadata_write *write)
{
	const size_t prefix = sizeof SYSTEM_METADATA_PREFIX - 1;

	return span_of(write->name.data + prefix, write->name.size - prefix);
}

static void invoke(struct grpc_call *call, const char *method, struct buffer *params,
		   grpc_answered *answered, struct kurrent_metadata_write *write)
{
	grpc_invoke(call, method, buffer_span(params), answered, write);
	buffer_close(params);
}

static void succeed(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	struct buffer result = {0};

	mp_write_map(&result, 3);
	mp_put_u64(&result, "version", write->version);
	mp_put_u64(&result, "position", write->position);
	mp_put_bool(&result, "duplicate", write->is_duplicate);
	write->answered(call, write->arg, false, buffer_span(&result));
	buffer_close(&result);
}

/* A stream without readable events has nothing to truncate or delete. */
static void on_applied(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;

	if (code == STATUS_OK || code == STATUS_STREAM_NOT_FOUND || code == STATUS_STREAM_DELETED ||
	    code == STATUS_STREAM_TOMBSTONED || code == STATUS_WRONG_EXPECTED_VERSION)
		succeed(call, write);
	else
		write->answered(call, write->arg, true, answer);
}

static void delete_stream(struct grpc_call *call, struct kurrent_metadata_write *write,
			  int64_t expected)
{
	struct buffer params = {0};

	mp_write_map(&params, 2);
	mp_put_str(&params, "stream", stream_of(write));
	kurrent_put_expected(&params, expected);
	invoke(call, "stream_delete", &params, on_applied, write);
}

/* A late retry must not delete events that were appended after the first attempt. */
static void on_inspected(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	MP_UNPACK(info, answer);
	int64_t version = 0, updated = 0;

	if (!failed && mp_signed(mp_get(info, "version"), &version) &&
	    mp_signed(mp_get(info, "updated"), &updated) && updated < write->created)
		delete_stream(call, write, version - 1);
	else
		on_applied(call, write, failed, answer);
}

static void apply(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	uint64_t before = write->is_applied ? 0 : write->directives.truncate_before;
	struct buffer params = {0};

	if (before == 0) {
		succeed(call, write);
	} else if (before < TRUNCATE_ALL) {
		mp_write_map(&params, 2);
		mp_put_str(&params, "stream", stream_of(write));
		mp_put_u64(&params, "before", before + 1);
		invoke(call, "stream_truncate", &params, on_applied, write);
	} else if (write->is_duplicate) {
		mp_write_map(&params, 2);
		mp_put_str(&params, "stream", stream_of(write));
		mp_put_string(&params, "consistency", "linearizable");
		invoke(call, "stream_info", &params, on_inspected, write);
	} else {
		delete_stream(call, write, KURRENT_ANY);
	}
}

static void read_last(struct grpc_call *call, struct kurrent_metadata_write *write);

/* KurrentDB requires IDs to be unique only within a stream, and not even there. A retry derives the same IDs in the same order. */
static void use_next_id(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	uint8_t taken[UUID_BYTES];

	memcpy(taken, write->id, UUID_BYTES);
	uuid5_of_name(taken, buffer_span(&write->name), write->id);
	read_last(call, write);
}

/* Handles a stored document that has this write's ID. The write is a retry only if it expects that document's version. */
static void take_duplicate(struct grpc_call *call, struct kurrent_metadata_write *write,
			   bool is_in_effect)
{
	if (write->expected >= KURRENT_NO_STREAM &&
	    write->version != (uint64_t)(write->expected + 1) + 1) {
		use_next_id(call, write);
		return;
	}
	write->is_duplicate = true;
	if (is_in_effect)
		apply(call, write);
	else
		succeed(call, write);
}

static void on_stored(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;
	MP_UNPACK(map, answer);
	struct span stream = {0};
	bool is_duplicate = false;

	(void)mp_u64(mp_get(map, "version"), &write->version);
	(void)mp_bytes(mp_get(map, "stream"), &stream);
	if (code == STATUS_OK) {
		(void)mp_u64(mp_get(map, "position"), &write->position);
		(void)mp_signed(mp_get(map, "created"), &write->created);
		(void)mp_bool(mp_get(map, "duplicate"), &is_duplicate);
		if (!is_duplicate)
			apply(call, write);
		else if (write->version > write->last_version)
			read_last(call,
				  write); /* a concurrent write may have stored other content */
		else
			take_duplicate(call, write, false);
	} else if (code == STATUS_EVENT_ID_CONFLICT &&
		   span_equal(stream, buffer_span(&write->name))) {
		write->position = 0;
		take_duplicate(call, write, false); /* a later document has replaced it */
	} else if (code == STATUS_EVENT_ID_CONFLICT) {
		use_next_id(call, write);
	} else if (code == STATUS_WRONG_EXPECTED_VERSION && write->retries_conflict) {
		read_last(call, write);
	} else {
		write->answered(call, write->arg, true, answer);
	}
}

static void store_document(struct grpc_call *call, struct kurrent_metadata_write *write,
			   int64_t expected, bool sets_policy)
{
	const struct directives *directives = &write->directives;
	struct buffer params = {0};

	write->retries_conflict = expected != write->expected;
	mp_write_map(&params, sets_policy ? 6 : 4);
	mp_put_str(&params, "stream", stream_of(write));
	mp_put_bin(&params, "id", span_of(write->id, UUID_BYTES));
	mp_put_bin(&params, "data", buffer_span(&write->json));
	kurrent_put_expected(&params, expected);
	/* A bound beyond annal's limits is never reached. */
	if (sets_policy) {
		mp_put_u64(&params, "max_age_s",
			   directives->max_age_s <= LIMIT_RETENTION_AGE_S ? directives->max_age_s
									  : 0);
		mp_put_u64(&params, "max_count",
			   directives->max_count <= LIMIT_FIRST_VERSION ? directives->max_count
									: 0);
	}
	invoke(call, "metadata_put", &params, on_stored, write);
}

static void reject(struct grpc_call *call, struct kurrent_metadata_write *write,
		   enum status_code code, const char *message)
{
	struct buffer error = {0};

	error_answer_begin(&error, 0, code, message);
	write->answered(call, write->arg, true, buffer_span(&error));
	buffer_close(&error);
}

/* If the last document is erased, it may have set a policy. */
static void on_last_read(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;
	MP_UNPACK(page, answer);
	struct record last = {0};

	if (code == STATUS_ACCESS_DENIED) {
		reject(call, write, code,
		       "writing a stream's metadata requires the grants read and delete for that "
		       "stream");
		return;
	}
	if (code != STATUS_OK && code != STATUS_STREAM_NOT_FOUND) {
		write->answered(call, write->arg, true, answer);
		return;
	}
	if (!failed && record_parse(mp_elements(mp_encoded(mp_get(page, "events"))), &last) == 0 &&
	    memcmp(last.id, write->id, UUID_BYTES) == 0) {
		write->version = last.version;
		write->position = last.position;
		write->created = last.created;
		take_duplicate(call, write, span_equal(last.data, buffer_span(&write->json)));
		return;
	}
	write->last_version = last.version;
	const struct directives previous = directives_of(last.data);
	int64_t revision = (int64_t)last.version - 1;
	bool holds = write->expected == KURRENT_ANY || write->expected == revision ||
		     (write->expected == KURRENT_STREAM_EXISTS && revision >= 0);

	store_document(call, write, holds ? revision : write->expected,
		       !holds || changes_policy(&previous, &write->directives) ||
			       (last.version > 0 && last.data.size == 0));
}

static void read_last(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	struct buffer params = {0};

	mp_write_map(&params, 4);
	mp_put_str(&params, "stream", buffer_span(&write->name));
	mp_put_string(&params, "direction", "backward");
	mp_put_u64(&params, "limit", 1);
	mp_put_string(&params, "consistency", "linearizable");
	invoke(call, "read_stream", &params, on_last_read, write);
}

static void refuse_acl(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)failed;
	(void)answer;
	reject(call, arg, STATUS_INVALID_ARGUMENT,
	       "annal does not enforce $acl in stream metadata; use grants instead, or "
	       "set kurrent-acl = ignore to store the ACL without enforcing it");
}

struct kurrent_metadata_write *kurrent_metadata_write(struct grpc_call *call,
						      const struct kurrent_document *document,
						      grpc_answered *answered, void *arg)
{
	struct kurrent_metadata_write *write = memory_zeroed(1, sizeof *write);
	struct buffer none = {0};

	write->answered = answered;
	write->arg = arg;
	write->expected = document->expected;
	write->is_applied = document->is_applied;
	system_stream_name(SYSTEM_METADATA_PREFIX, document->stream, &write->name);
	buffer_append_span(&write->json, document->json);
	write->directives = directives_of(buffer_span(&write->json));
	if (document->id != NULL)
		memcpy(write->id, document->id, UUID_BYTES);
	else
		uuid7_generate(write->id);
	if (write->directives.has_acl && grpc_user(call)[0] != '\0' &&
	    strcmp(grpc_node(call)->settings.kurrent_acl, "ignore") != 0) {
		/* The ping only defers answered() until the caller has the write. */
		mp_write_map(&none, 0);
		invoke(call, "ping", &none, refuse_acl, write);
	} else {
		read_last(call, write);
	}
	return write;
}

void kurrent_metadata_free(struct kurrent_metadata_write *write)
{
	if (write == NULL)
		return;
	buffer_close(&write->name);
	buffer_close(&write->json);
	memory_free(write);
}
