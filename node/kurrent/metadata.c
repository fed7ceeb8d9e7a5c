/*
 * read the last document ─► stream_info ─► retention_get ─► metadata_put ─► (end a soft delete) ─► answered
 *    ▲  ▲                        │                               │
 *    │  └─ store the document of a recreation                    │
 *    └──────────── another writer has changed what was read ─────┘
 *
 * A write therefore requires the grant to read; only a deletion can begin at retention_get.
 */
#include "node/kurrent/metadata.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/core/core.h"
#include "node/kurrent/errors.h"
#include "node/lifecycle/document.h"
#include "node/net/error_answer.h"
#include "node/request/deadline.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

/* The parameters of a `metadata_put`. */
struct put {
	struct span json;
	const uint8_t *id; /* NULL: a new one */
	int64_t expected, expected_of_stream;
	const struct retention *policy;  /* NULL: it stays */
	const uint64_t *policy_revision; /* NULL: any */
	uint64_t truncate_before;        /* as `$tb` */
	int64_t timeout_ms;              /* 0: the call's */
};

struct kurrent_metadata_write {
	grpc_answered *answered;
	void *arg;
	enum kurrent_document_kind kind;
	struct buffer name, json; /* the name begins with "$$" */
	struct directives directives;
	uint8_t id[UUID_BYTES];
	int64_t expected, expected_of_stream;
	struct deadline deadline; /* on the wheel while the write waits */
	bool has_own_deadline;    /* the client has set it for this write */

	/* Its place in a queue. */
	struct grpc_call *call; /* NULL if it is in none */
	struct kurrent_metadata_write *previous, *next;
	struct hash_table_link in_queues; /* only the last write of a queue is in the table */

	/* What was read. */
	struct buffer last_bytes;
	struct record last; /* zeroed if there is no document */
	uint64_t stream_version;
	bool is_deleted, is_revived, is_tombstoned;
	bool is_blind; /* the user may read only the policy */

	struct put put;
	uint64_t version, position; /* of the stored document */
};

/* ---- for reads and appends too ---- */

static void put_expected_as(struct buffer *params, const char *key, int64_t expected)
{
	if (expected >= 0)
		mp_put_u64(params, key, (uint64_t)expected + 1);
	else
		mp_put_string(params, key,
			      expected == KURRENT_NO_STREAM       ? "no_stream"
			      : expected == KURRENT_STREAM_EXISTS ? "stream_exists"
								  : "any");
}

void kurrent_put_expected(struct buffer *params, int64_t expected)
{
	put_expected_as(params, "expected_version", expected);
}

static void invoke(struct grpc_call *call, const char *method, struct buffer *params,
		   grpc_answered *answered, void *arg)
{
	grpc_invoke(call, method, buffer_span(params), answered, arg);
	buffer_close(params);
}

/* A timeout of 0 means the call's. */
static void read_last(struct grpc_call *call, struct span stream, const char *consistency,
		      int64_t timeout_ms, grpc_answered *answered, void *arg)
{
	struct buffer name = {0}, params = {0};

	system_stream_name(SYSTEM_METADATA_PREFIX, stream, &name);
	mp_write_map(&params, 3u + (consistency != NULL) + (timeout_ms > 0));
	mp_put_str(&params, "stream", buffer_span(&name));
	mp_put_string(&params, "direction", "backward");
	mp_put_u64(&params, "limit", 1);
	if (consistency != NULL)
		mp_put_string(&params, "consistency", consistency);
	if (timeout_ms > 0)
		mp_put_i64(&params, "timeout_ms", timeout_ms);
	invoke(call, "read_stream", &params, answered, arg);
	buffer_close(&name);
}

void kurrent_metadata_read(struct grpc_call *call, struct span stream, const char *consistency,
			   grpc_answered *answered, void *arg)
{
	read_last(call, stream, consistency, 0, answered, arg);
}

bool kurrent_metadata_parse(struct span answer, struct record *last)
{
	MP_UNPACK(page, answer);
	const msgpack_object *events = mp_get(page, "events");

	*last = (struct record){0};
	return mp_count(events) > 0 && record_parse(mp_elements(mp_encoded(events)), last) == 0;
}

uint64_t kurrent_recreated_revision(const msgpack_object *info)
{
	uint64_t version = 0;

	(void)mp_u64(mp_get(info, "recreated_version"), &version);
	return version > 0 ? version - 1 : 0;
}

bool kurrent_is_revived(uint64_t version, struct span json)
{
	return version > 0 && document_directives(json).truncate_before == version;
}

/* ---- steps ---- */

static struct span stream_of(const struct kurrent_metadata_write *write)
{
	return system_name(buffer_span(&write->name), SYSTEM_METADATA_PREFIX);
}

static grpc_answered on_last_read;

/* Returns at least 1, because a timeout of 0 means the call's. */
static int64_t time_left_ms(const struct kurrent_metadata_write *write)
{
	int64_t left_ms = write->deadline.at_ms - clock_monotonic_ms();

	return left_ms > 0 ? left_ms : 1;
}

/* Applies until the document is stored. Later steps have the call's timeout, so that the write is not left half done. */
static int64_t put_timeout_ms(const struct kurrent_metadata_write *write)
{
	return write->has_own_deadline ? time_left_ms(write) : 0;
}

static bool has_expired(const struct kurrent_metadata_write *write)
{
	return clock_monotonic_ms() >= write->deadline.at_ms;
}

static void begin(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	deadlines_remove(grpc_node(call)->deadlines, &write->deadline);
	read_last(call, stream_of(write), "linearizable", time_left_ms(write), on_last_read, write);
}

static void put(struct grpc_call *call, struct kurrent_metadata_write *write, const struct put *put,
		grpc_answered *answered)
{
	bool checks = put->expected_of_stream != KURRENT_ANY;
	bool removes = put->truncate_before > 0;
	bool checks_policy = put->policy_revision != NULL;
	struct buffer params = {0};

	mp_write_map(&params, 3u + (put->id != NULL) + checks + checks_policy + removes +
				      (put->policy != NULL ? 2 : 0) + (put->timeout_ms > 0));
	mp_put_str(&params, "stream", stream_of(write));
	mp_put_bin(&params, "data", put->json);
	kurrent_put_expected(&params, put->expected);
	if (put->id != NULL)
		mp_put_bin(&params, "id", span_of(put->id, UUID_BYTES));
	if (checks)
		put_expected_as(&params, "expected_stream_version", put->expected_of_stream);
	if (checks_policy)
		mp_put_u64(&params, "if_revision", *put->policy_revision);
	if (removes && put->truncate_before == DOCUMENT_DELETES)
		mp_put_bool(&params, "delete", true);
	else if (removes)
		mp_put_u64(&params, "truncate_before", put->truncate_before + 1);
	if (put->policy != NULL) {
		mp_put_u64(&params, "max_age_s", put->policy->max_age_s);
		mp_put_u64(&params, "max_count", put->policy->max_count);
	}
	if (put->timeout_ms > 0)
		mp_put_i64(&params, "timeout_ms", put->timeout_ms);
	invoke(call, "metadata_put", &params, answered, write);
}

static void reject(struct grpc_call *call, struct kurrent_metadata_write *write,
		   enum status_code code, const char *message)
{
	struct buffer error = {0};

	error_answer_begin(&error, 1, code, message);
	mp_put_str(&error, "stream", buffer_span(&write->name));
	write->answered(call, write->arg, true, buffer_span(&error));
	buffer_close(&error);
}

static void time_out(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	reject(call, write, STATUS_TIMEOUT,
	       "the metadata write timed out; retry it with a later deadline, or with fewer "
	       "concurrent writes to this stream");
}

/* Continues in a later turn of the call. */
static void defer(struct grpc_call *call, struct kurrent_metadata_write *write, grpc_answered *then)
{
	struct buffer none = {0};

	mp_write_map(&none, 0);
	invoke(call, "ping", &none, then, write);
}

/* ---- after the document is stored ---- */

static void succeed(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	struct buffer result = {0};

	mp_write_map(&result, 2);
	mp_put_u64(&result, "version", write->version);
	mp_put_u64(&result, "position", write->position);
	write->answered(call, write->arg, false, buffer_span(&result));
	buffer_close(&result);
}

/* The last step has nothing to do if the stream has no readable events, or has changed meanwhile. */
static void on_last_step(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? error_answer_code(answer) : STATUS_OK;

	if (code == STATUS_OK || code == STATUS_STREAM_NOT_FOUND || code == STATUS_STREAM_DELETED ||
	    code == STATUS_STREAM_TOMBSTONED || code == STATUS_WRONG_EXPECTED_VERSION)
		succeed(call, write);
	else
		write->answered(call, write->arg, true, answer);
}

/* Stores a copy of a document with another `$tb`, after the given version. Returns false if the document cannot have one. */
static bool end_soft_delete(struct grpc_call *call, struct kurrent_metadata_write *write,
			    struct span json, uint64_t after, uint64_t revision, int64_t timeout_ms,
			    grpc_answered *answered)
{
	struct buffer changed = {0};

	if (!document_with_truncation(json, revision, &changed))
		return false;
	if (changed.size > LIMIT_STREAM_METADATA_BYTES) {
		buffer_close(&changed);
		return false;
	}
	put(call, write,
	    &(struct put){.json = buffer_span(&changed),
			  .expected = (int64_t)after - 1,
			  .expected_of_stream = KURRENT_ANY,
			  .timeout_ms = timeout_ms},
	    answered);
	buffer_close(&changed);
	return true;
}

static void finish(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	if (write->kind != KURRENT_DOCUMENT_GIVEN || !write->is_deleted ||
	    !end_soft_delete(call, write, buffer_span(&write->json), write->version,
			     write->stream_version, 0, on_last_step))
		succeed(call, write);
}

/* ---- storing the document ---- */

/* KurrentDB requires IDs to be unique only within a stream, and not even there. A retry derives the same IDs in the same order. */
static void use_next_id(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	uint8_t taken[UUID_BYTES];

	memcpy(taken, write->id, UUID_BYTES);
	uuid5_of_name(taken, buffer_span(&write->name), write->id);
	begin(call, write);
}

/* Handles a stored document that has this write's ID. The write is a retry only if it expects that document's version. */
static void take_duplicate(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	if (write->expected >= KURRENT_NO_STREAM &&
	    write->version != (uint64_t)(write->expected + 1) + 1)
		use_next_id(call, write);
	else
		succeed(call, write);
}

/* Returns whether the violated expectation was derived from what was read, and not given by the client. */
static bool is_outdated(const struct kurrent_metadata_write *write, const msgpack_object *error)
{
	struct span stream = {0};

	(void)mp_bytes(mp_get(mp_at(mp_get(error, "violations"), 0), "stream"), &stream);
	if (span_equal(stream, buffer_span(&write->name)))
		return write->put.expected != write->expected;
	if (span_extends(stream, retention_prefix(RETENTION_STREAM)))
		return true;
	return write->put.expected_of_stream != write->expected_of_stream;
}

static void on_stored(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? error_answer_code(answer) : STATUS_OK;
	MP_UNPACK(map, answer);
	struct span stream = {0};
	bool is_duplicate = false;

	write->position = 0;
	(void)mp_u64(mp_get(map, "version"), &write->version);
	(void)mp_bytes(mp_get(map, "stream"), &stream);
	(void)mp_bool(mp_get(map, "duplicate"), &is_duplicate);
	if (code == STATUS_OK)
		(void)mp_u64(mp_get(map, "position"), &write->position);
	/* A duplicate that is newer than what was read may have other content. */
	bool reads_again =
		is_duplicate ? write->version > write->last.version &&
				       write->kind == KURRENT_DOCUMENT_GIVEN
			     : code == STATUS_WRONG_EXPECTED_VERSION && is_outdated(write, map);

	if (reads_again || (code == STATUS_STREAM_TOMBSTONED &&
			    write->kind == KURRENT_DOCUMENT_GIVEN && !write->is_tombstoned))
		begin(call, write);
	else if (is_duplicate || (code == STATUS_EVENT_ID_CONFLICT &&
				  span_equal(stream, buffer_span(&write->name))))
		take_duplicate(call, write);
	else if (code == STATUS_EVENT_ID_CONFLICT)
		use_next_id(call, write);
	else if (failed)
		write->answered(call, write->arg, true, answer);
	else
		finish(call, write);
}

/* Decides what `$tb` does to the stream as it was read, and makes the command depend on that state where it matters. */
static void plan_removal(struct kurrent_metadata_write *write)
{
	int64_t revision = (int64_t)write->stream_version - 1;
	struct put *plan = &write->put;

	plan->truncate_before = write->directives.truncate_before;
	plan->expected_of_stream = write->expected_of_stream;
	if (write->kind == KURRENT_DOCUMENT_GIVEN) {
		if (!write->is_deleted &&
		    (revision >= 0 || plan->truncate_before < DOCUMENT_DELETES))
			return;
		plan->truncate_before = 0;
		plan->expected_of_stream = revision;
	} else if (revision < 0 && write->last.version > 0 && write->expected_of_stream < 0) {
		/* A stream that has only metadata can be deleted too. */
		plan->truncate_before = 0;
		plan->expected_of_stream = revision;
	} else if (write->is_revived && write->expected_of_stream == KURRENT_STREAM_EXISTS) {
		plan->expected_of_stream = revision;
	}
}

static void store_document(struct grpc_call *call, struct kurrent_metadata_write *write,
			   const struct retention *policy, uint64_t policy_revision)
{
	int64_t revision = (int64_t)write->last.version - 1;
	bool holds = write->expected == KURRENT_ANY ||
		     (write->expected == KURRENT_STREAM_EXISTS && revision >= 0);

	if (has_expired(write)) {
		time_out(call, write);
		return;
	}
	write->put =
		(struct put){.json = buffer_span(&write->json),
			     .id = write->id,
			     .expected = holds && !write->is_blind ? revision : write->expected,
			     .policy = policy,
			     .policy_revision = &policy_revision,
			     .timeout_ms = put_timeout_ms(write)};
	plan_removal(write);
	put(call, write, &write->put, on_stored);
	write->put.policy = NULL;
	write->put.policy_revision = NULL;
}

/* ---- the retention policy ---- */

/* A limit that was set with retention_put stays until a document gives that limit a new value. */
static uint64_t merge_limit(uint64_t current, uint64_t previous, bool was_in_effect, uint64_t next)
{
	if (next > 0)
		return next == previous && was_in_effect ? current : next;
	return current == previous ? 0 : current;
}

static void on_policy_read(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	struct directives previous = document_directives(write->last.data);
	const struct directives *next = &write->directives;
	struct retention current = {0};
	uint64_t revision = 0;
	MP_UNPACK(map, answer);

	if (failed) {
		write->answered(call, write->arg, true, answer);
		return;
	}
	(void)mp_u64(mp_get(map, "max_age_s"), &current.max_age_s);
	(void)mp_u64(mp_get(map, "max_count"), &current.max_count);
	(void)mp_u64(mp_get(map, "revision"), &revision);
	/* A document that is erased or forbidden does not tell which limits it has set. None of them may apply to later events. */
	if (write->last.data.size == 0) {
		(void)mp_u64(mp_get(mp_get(map, "by_metadata"), "max_age_s"), &previous.max_age_s);
		(void)mp_u64(mp_get(mp_get(map, "by_metadata"), "max_count"), &previous.max_count);
	}
	const struct retention merged = {
		.max_age_s = merge_limit(current.max_age_s, previous.max_age_s, previous.is_valid,
					 next->max_age_s),
		.max_count = merge_limit(current.max_count, previous.max_count, previous.is_valid,
					 next->max_count)};
	bool changes = !write->is_tombstoned && (merged.max_age_s != current.max_age_s ||
						 merged.max_count != current.max_count);

	store_document(call, write, changes ? &merged : NULL, revision);
}

static void read_policy(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	struct buffer params = {0};

	mp_write_map(&params, 3);
	mp_put_str(&params, "stream", stream_of(write));
	mp_put_bool(&params, "own", true);
	mp_put_string(&params, "consistency", write->is_blind ? "linearizable" : "local");
	invoke(call, "retention_get", &params, on_policy_read, write);
}

/* ---- what the write depends on ---- */

static void on_recreation_stored(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;

	if (failed && error_answer_code(answer) != STATUS_WRONG_EXPECTED_VERSION)
		write->answered(call, write->arg, true, answer);
	else
		begin(call, write);
}

static void on_inspected(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	const struct record *last = &write->last;
	MP_UNPACK(info, answer);
	const msgpack_object *state = mp_get(info, "state");

	if (failed && error_answer_code(answer) != STATUS_STREAM_NOT_FOUND) {
		write->answered(call, write->arg, true, answer);
		return;
	}
	write->stream_version = 0;
	(void)mp_u64(mp_get(info, "version"), &write->stream_version);
	write->is_revived = mp_equals(state, "deleted") &&
			    kurrent_is_revived(write->stream_version, last->data);
	write->is_deleted = failed ? document_deletes(last->data)
				   : mp_equals(state, "deleted") && !write->is_revived;
	write->is_tombstoned = mp_equals(state, "tombstoned");
	/* KurrentDB accepts a document for a tombstoned stream. There are no events left for it to apply to. */
	if (write->is_tombstoned)
		write->directives = (struct directives){0};
	if (write->is_tombstoned && write->kind != KURRENT_DOCUMENT_GIVEN) {
		reject(call, write, STATUS_STREAM_TOMBSTONED, "the stream is tombstoned");
	} else if (last->version > 0 && memcmp(last->id, write->id, UUID_BYTES) == 0) {
		write->version = last->version;
		write->position = last->position;
		take_duplicate(call, write);
	} else if (!mp_equals(state, "live") || !document_deletes(last->data) ||
		   !end_soft_delete(call, write, last->data, last->version,
				    kurrent_recreated_revision(info), put_timeout_ms(write),
				    on_recreation_stored)) {
		read_policy(call, write);
	}
}

/* A read that times out while the node applies entries fails with NOT_READY, which would end a whole BatchAppend call. */
static bool was_cut_short(const struct kurrent_metadata_write *write, enum status_code code)
{
	return code == STATUS_NOT_READY && write->has_own_deadline &&
	       time_left_ms(write) <= REQUEST_MARGIN_MS;
}

static void on_last_read(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_metadata_write *write = arg;
	enum status_code code = failed ? error_answer_code(answer) : STATUS_OK;
	struct buffer params = {0};

	write->is_blind = code == STATUS_ACCESS_DENIED && write->kind == KURRENT_DOCUMENT_DELETES;
	bool has_failed = failed && code != STATUS_STREAM_NOT_FOUND && !write->is_blind;

	if (has_failed ? was_cut_short(write, code) : has_expired(write)) {
		time_out(call, write);
	} else if (write->is_blind) {
		write->last = (struct record){0};
		write->is_revived = false;
		read_policy(call, write);
	} else if (code == STATUS_ACCESS_DENIED) {
		reject(call, write, code,
		       "writing a stream's metadata requires the grants read and delete for that "
		       "stream");
	} else if (has_failed) {
		write->answered(call, write->arg, true, answer);
	} else {
		buffer_clear(&write->last_bytes);
		buffer_append_span(&write->last_bytes, answer);
		(void)kurrent_metadata_parse(buffer_span(&write->last_bytes), &write->last);
		mp_write_map(&params, 1);
		mp_put_str(&params, "stream", stream_of(write));
		invoke(call, "stream_info", &params, on_inspected, write);
	}
}

/* ---- taking turns ---- */

/*
 * A session's writes to one stream run one after another. Otherwise each success would restart all the others, and N
 * writes would need about N * N / 2 attempts. Sessions have separate queues, so that a throttled one delays no other.
 * A hash collision only merges two queues.
 */
static void enqueue(struct grpc_call *call, struct kurrent_metadata_write *write)
{
	struct hash_table *queues = &grpc_node(call)->metadata_queues;
	uint64_t hash = hash_table_hash(buffer_span(&write->name)) ^
			hash_table_hash_number((uintptr_t)grpc_session(call));
	struct hash_table_link *last = hash_table_first(queues, hash);

	write->call = call;
	hash_table_put(queues, &write->in_queues, hash);
	if (last == NULL) {
		begin(call, write);
		return;
	}
	hash_table_remove(queues, last);
	write->previous = CONTAINER_OF(last, struct kurrent_metadata_write, in_queues);
	write->previous->next = write;
	deadlines_add(grpc_node(call)->deadlines, &write->deadline);
}

static void dequeue(struct kurrent_metadata_write *write)
{
	struct hash_table *queues = &grpc_node(write->call)->metadata_queues;
	struct kurrent_metadata_write *previous = write->previous, *next = write->next;

	deadlines_remove(grpc_node(write->call)->deadlines, &write->deadline);
	write->call = NULL;
	if (previous != NULL)
		previous->next = next;
	if (next != NULL) {
		next->previous = previous;
		if (previous == NULL && !grpc_is_finished(next->call))
			begin(next->call, next);
		return;
	}
	if (previous != NULL)
		hash_table_put(queues, &previous->in_queues, write->in_queues.hash);
	hash_table_remove(queues, &write->in_queues);
	if (queues->count == 0)
		hash_table_close(queues);
}

static void refuse_late(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)failed;
	(void)answer;
	time_out(call, arg);
}

static void on_expired_in_queue(struct deadline *deadline)
{
	struct kurrent_metadata_write *write =
		CONTAINER_OF(deadline, struct kurrent_metadata_write, deadline);
	struct grpc_call *call = write->call;

	if (grpc_is_finished(call))
		return;
	dequeue(write);
	defer(call, write, refuse_late);
}

/* ---- beginning and end ---- */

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
	const struct directives directives = document_directives(document->json);

	write->answered = answered;
	write->arg = arg;
	write->kind = document->kind;
	write->expected = document->expected;
	write->expected_of_stream = document->kind == KURRENT_DOCUMENT_DELETES
					    ? document->expected_of_stream
					    : KURRENT_ANY;
	write->has_own_deadline = document->deadline_ms != 0;
	write->deadline.at_ms = document->deadline_ms;
	write->deadline.expired = on_expired_in_queue;
	if (!write->has_own_deadline)
		write->deadline.at_ms =
			clock_monotonic_ms() + (int64_t)grpc_timeout_ms(call, "read_stream");
	system_stream_name(SYSTEM_METADATA_PREFIX, document->stream, &write->name);
	buffer_append_span(&write->json, document->json);
	if (directives.is_valid)
		write->directives = directives;
	if (document->id != NULL)
		memcpy(write->id, document->id, UUID_BYTES);
	else
		uuid7_generate(write->id);
	if (directives.has_acl && grpc_user(call)[0] != '\0' &&
	    strcmp(grpc_node(call)->settings.kurrent_acl, "ignore") != 0) {
		defer(call, write, refuse_acl); /* until the caller has the write */
	} else {
		enqueue(call, write);
	}
	return write;
}

void kurrent_metadata_free(struct kurrent_metadata_write *write)
{
	if (write == NULL)
		return;
	if (write->call != NULL)
		dequeue(write);
	buffer_close(&write->name);
	buffer_close(&write->json);
	buffer_close(&write->last_bytes);
	memory_free(write);
}
