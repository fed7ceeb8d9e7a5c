/* The calls that create, update and delete persistent subscriptions, and replay or discard their parked events. */
#include "node/kurrent/dealer.h"

#include "node/core/core.h"

#define TICKS_PER_MS 10000
#define PARKED_PAGE  1000u

struct admin {
	struct kurrent_group group;
	/* Update */
	kurrent_GroupSettings settings;
	int64_t start;
	uint64_t revision, head;
	/* ReplayParked and TruncateParked */
	uint64_t left, after, before;
	bool discards;
};

static void end(struct grpc_call *call)
{
	struct admin *admin = grpc_state(call);

	kurrent_group_close(&admin->group);
}

static void reply_empty(struct grpc_call *call)
{
	grpc_reply(call, kurrent_Empty_fields, &(kurrent_Empty){0});
}

/* ---- settings ---- */

static int32_t milliseconds_of(bool has_ms, int32_t ms, int64_t ticks)
{
	if (has_ms)
		return ms;
	if (ticks < 0)
		return -1;
	return ticks / TICKS_PER_MS > INT32_MAX ? INT32_MAX : (int32_t)(ticks / TICKS_PER_MS);
}

static int32_t strategy_of(const kurrent_GroupSettings *given)
{
	if (given->consumer_strategy.size == 0)
		return given->named_consumer_strategy;
	for (int32_t i = 0; i < KURRENT_STRATEGIES; i++)
		if (span_equal_string(given->consumer_strategy, kurrent_strategy_names[i]))
			return i;
	return -1;
}

/* Converts the settings to their stored form. Returns what is wrong with them, or NULL. */
static const char *take_settings(const kurrent_GroupSettings *given, kurrent_GroupSettings *into)
{
	*into = *given;
	into->revision = 0;
	into->consumer_strategy = (struct span){0};
	into->named_consumer_strategy = strategy_of(given);
	into->message_timeout_ms =
		milliseconds_of(given->has_message_timeout_ms, given->message_timeout_ms,
				given->message_timeout_ticks);
	into->checkpoint_after_ms =
		milliseconds_of(given->has_checkpoint_after_ms, given->checkpoint_after_ms,
				given->checkpoint_after_ticks);
	into->has_message_timeout_ms = into->has_checkpoint_after_ms = true;
	into->has_message_timeout_ticks = into->has_checkpoint_after_ticks = false;
	if ((uint32_t)into->named_consumer_strategy >= KURRENT_STRATEGIES)
		return "the consumer strategy must be DispatchToSingle, RoundRobin, Pinned or "
		       "PinnedByCorrelation";
	if (into->history_buffer_size <= into->read_batch_size)
		return "the history buffer size must be greater than the read batch size";
	if (into->message_timeout_ms < 0 || into->max_retry_count < 0 ||
	    into->max_subscriber_count < 0)
		return "the message timeout, retry count and subscriber count must not be negative";
	return NULL;
}

static int64_t start_of(const kurrent_GroupPutOptions *options)
{
	uint64_t start = options->settings.revision;

	if (options->has_all)
		start = options->all.has_end ? UINT64_MAX : options->all.position.commit_position;
	else if (options->has_stream)
		start = options->stream.has_end ? UINT64_MAX : options->stream.revision;
	return start >= INT64_MAX ? KURRENT_GROUP_END : (int64_t)start;
}

/* Returns false after finishing the call. */
static bool begin_put(struct grpc_call *call, const kurrent_GroupPutOptions *options)
{
	struct admin *admin = grpc_state(call);
	const kurrent_StreamIdentifier *stream = options->has_stream
							 ? &options->stream.stream_identifier
							 : &options->stream_identifier;

	if (!kurrent_group_begin(call, &admin->group, options->has_all, stream->stream_name,
				 options->group_name))
		return false;
	const char *problem = take_settings(&options->settings, &admin->settings);

	admin->start = start_of(options);
	admin->head = store_head(grpc_node(call)->store);
	if (options->all.position.prepare_position > options->all.position.commit_position)
		problem = "the start's prepare position must not exceed its commit position";
	if (options->has_all && admin->start > (int64_t)admin->head + 1 &&
	    node_replica_status(grpc_node(call))->has_applied_term)
		problem = "the start position is beyond the end of the log";
	if (problem != NULL)
		kurrent_fail_group(call, KURRENT_GROUP_FAILED, admin->group.stream,
				   admin->group.group, problem);
	return problem == NULL;
}

/* ---- Create ---- */

static void on_created(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);

	(void)arg;
	if (!failed)
		reply_empty(call);
	else if (kurrent_error_code(answer, NULL) == STATUS_WRONG_EXPECTED_VERSION)
		kurrent_group_end(call, &admin->group, KURRENT_GROUP_EXISTS);
	else
		kurrent_fail(call, answer);
}

/* A stream's first revision may not exist yet, so the group starts at the beginning and the dealer skips earlier events. */
static void set_beginning(struct kurrent_group *group, uint64_t head)
{
	uint64_t start = group->start > 0 ? (uint64_t)group->start : 0;

	group->first_revision = group->stream.data[0] != '$' ? start : 0;
	group->after = start > group->first_revision ? start - 1 : 0;
	if (group->start == KURRENT_GROUP_END)
		group->after = head;
}

static void put_new(struct grpc_call *call, struct kurrent_group *group,
		    const struct kurrent_source *source)
{
	struct buffer params = {0};

	kurrent_group_encode(group, &group->metadata);
	if (group->metadata.size > LIMIT_GROUP_METADATA_BYTES) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "the filter is too long; a persistent subscription has 4 KiB for its "
			    "filter and settings");
		return;
	}
	mp_write_map(&params, 10);
	mp_put_str(&params, "group", buffer_span(&group->name));
	mp_write_string(&params, "query");
	kurrent_source_write_query(source, &params);
	mp_put_string(&params, "key", "none");
	if (group->start == KURRENT_GROUP_END)
		mp_put_string(&params, "after", "end");
	else
		mp_put_u64(&params, "after", group->after);
	mp_put_u64(&params, "lease_ms", DEALER_LEASE_MS);
	mp_put_u64(&params, "max_attempts", 0);
	mp_put_u64(&params, "retry_ms", 0);
	mp_put_u64(&params, "max_parked", LIMIT_GROUP_PARKED);
	mp_put_bin(&params, "metadata", buffer_span(&group->metadata));
	mp_put_u64(&params, "if_revision", 0);
	grpc_invoke(call, "group_put", buffer_span(&params), on_created, NULL);
	buffer_close(&params);
}

static void create(struct grpc_call *call, struct span bytes)
{
	struct admin *admin = grpc_state(call);
	struct kurrent_group *group = &admin->group;
	struct buffer filter = {0};
	struct kurrent_source source;
	kurrent_GroupPutReq request;
	struct error error;

	if (!GRPC_DECODE(call, kurrent_GroupPutReq, bytes, &request) ||
	    !begin_put(call, &request.options))
		return;
	if (request.options.all.has_filter) {
		(void)buffer_reserve(&filter, 1); /* an empty filter differs from none */
		proto_encode(&filter, kurrent_Filter_fields, &request.options.all.filter);
	}
	group->settings = admin->settings;
	group->start = admin->start;
	set_beginning(group, admin->head);
	group->filter = buffer_span(&filter);
	if (kurrent_group_source(group, false, &source, &error) == 0)
		put_new(call, group, &source);
	else
		kurrent_source_fail(call, &error);
	group->filter = (struct span){0};
	kurrent_source_close(&source);
	buffer_close(&filter);
}

/* ---- Update and Delete ---- */

static void on_changed(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);
	struct dealer *dealer = dealer_find(grpc_node(call), &admin->group);

	(void)arg;
	if (failed) {
		kurrent_group_fail(call, &admin->group, answer);
		return;
	}
	if (dealer != NULL)
		dealer_drop(dealer);
	reply_empty(call);
}

static void put_update(struct grpc_call *call, bool starts_again)
{
	struct admin *admin = grpc_state(call);
	struct buffer params = {0}, metadata = {0};

	admin->group.settings = admin->settings;
	admin->group.start = admin->start;
	if (starts_again)
		set_beginning(&admin->group, admin->head);
	kurrent_group_encode(&admin->group, &metadata);
	mp_write_map(&params, starts_again ? 5 : 3);
	mp_put_str(&params, "group", buffer_span(&admin->group.name));
	mp_put_bin(&params, "metadata", buffer_span(&metadata));
	mp_put_u64(&params, "if_revision", admin->revision);
	if (starts_again) {
		mp_put_bool(&params, "reset", true);
		mp_put_u64(&params, "after", admin->group.after);
	}
	grpc_invoke(call, "group_put", buffer_span(&params), on_changed, NULL);
	buffer_close(&params);
	buffer_close(&metadata);
}

static void on_checkpoint(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	const struct admin *admin = grpc_state(call);

	(void)arg;
	if (failed)
		kurrent_fail(call, answer);
	else
		put_update(call, kurrent_group_place_of(&admin->group, answer, true) < 0);
}

/*
 * KurrentDB applies a new start while the subscription has no checkpoint. Only an earlier start is applied here, because the default
 * settings of most clients start at the end, and would skip every unhandled event.
 */
static void update_found(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);
	const struct kurrent_group *group = &admin->group;
	uint64_t parked = 0;

	(void)arg;
	if (!kurrent_group_load(call, &admin->group, failed, answer))
		return;
	MP_UNPACK(map, answer);
	struct kurrent_group moved = {.stream = group->stream, .start = admin->start};

	(void)mp_u64(mp_get(map, "revision"), &admin->revision);
	(void)mp_u64(mp_get(map, "parked"), &parked);
	set_beginning(&moved, admin->head);
	if (parked == 0 && admin->start != KURRENT_GROUP_END &&
	    (moved.after < group->after || moved.first_revision < group->first_revision))
		kurrent_group_read_last(call, group, kurrent_group_done(map, admin->head),
					on_checkpoint);
	else
		put_update(call, false);
}

static void update(struct grpc_call *call, struct span bytes)
{
	struct admin *admin = grpc_state(call);
	kurrent_GroupPutReq request;

	if (GRPC_DECODE(call, kurrent_GroupPutReq, bytes, &request) &&
	    begin_put(call, &request.options))
		kurrent_group_get(call, &admin->group, 0, 1, update_found);
}

static void delete_found(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);
	struct buffer params = {0};

	(void)arg;
	MP_UNPACK(map, answer);
	bool is_corrupt = failed && mp_equals(mp_get(map, "reason"), "corrupt");

	if (!is_corrupt && !kurrent_group_load(call, &admin->group, failed, answer))
		return;
	mp_write_map(&params, 1);
	mp_put_str(&params, "group", buffer_span(&admin->group.name));
	grpc_invoke(call, "group_delete", buffer_span(&params), on_changed, NULL);
	buffer_close(&params);
}

static void delete_group(struct grpc_call *call, struct span bytes)
{
	struct admin *admin = grpc_state(call);
	kurrent_GroupDeleteReq request;

	if (GRPC_DECODE(call, kurrent_GroupDeleteReq, bytes, &request) &&
	    kurrent_group_begin(call, &admin->group, request.options.has_all,
				request.options.stream_identifier.stream_name,
				request.options.group_name))
		kurrent_group_get(call, &admin->group, 0, 1, delete_found);
}

/* ---- ReplayParked and TruncateParked ---- */

static void unpark_page(struct grpc_call *call, void *arg, bool failed, struct span answer);

static void on_unparked(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);

	(void)arg;
	if (failed)
		kurrent_group_fail(call, &admin->group, answer);
	else if (admin->left == 0)
		reply_empty(call);
	else
		kurrent_group_get(call, &admin->group, admin->after, PARKED_PAGE, unpark_page);
}

static void unpark_page(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct admin *admin = grpc_state(call);
	struct buffer params = {0};

	(void)arg;
	if (!kurrent_group_load(call, &admin->group, failed, answer))
		return;
	MP_UNPACK(map, answer);
	const msgpack_object *parked = mp_get(map, "parked_events");
	uint32_t count = mp_count(parked) < admin->left ? mp_count(parked) : (uint32_t)admin->left;

	for (uint64_t position = 0; count > 0; count--)
		if (mp_u64(mp_get(mp_at(parked, count - 1), "position"), &position) &&
		    position < admin->before)
			break;
	if (count == 0) {
		reply_empty(call);
		return;
	}
	admin->left = count == PARKED_PAGE ? admin->left - count : 0;
	mp_write_map(&params, 3);
	mp_put_str(&params, "group", buffer_span(&admin->group.name));
	mp_put_bool(&params, "skip", admin->discards);
	mp_put_array(&params, "positions", count);
	for (uint32_t i = 0; i < count; i++) {
		(void)mp_u64(mp_get(mp_at(parked, i), "position"), &admin->after);
		mp_write_u64(&params, admin->after);
	}
	grpc_invoke(call, "group_unpark", buffer_span(&params), on_unparked, NULL);
	buffer_close(&params);
}

/*
 * In KurrentDB, `stop_at` is a revision of the parked stream, which applications also use as a count. Here those revisions are
 * positions, so the two differ. A replay takes it as a count and a truncation as a revision, which never discards too much.
 */
static void unpark(struct grpc_call *call, struct span bytes)
{
	struct admin *admin = grpc_state(call);
	kurrent_GroupParkedReq request;
	const kurrent_GroupParkedOptions *options = &request.options;

	if (!GRPC_DECODE(call, kurrent_GroupParkedReq, bytes, &request) ||
	    !kurrent_group_begin(call, &admin->group, options->has_all,
				 options->stream_identifier.stream_name, options->group_name))
		return;
	if (options->stop_at < 0) {
		kurrent_fail_group(call, KURRENT_GROUP_FAILED, admin->group.stream,
				   admin->group.group, "stop_at must not be negative");
		return;
	}
	admin->discards = grpc_method_of(call) == &kurrent_group_truncate;
	if (admin->discards && !options->has_stop_at && !options->has_no_limit) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "discarding parked events requires either stop_at or no_limit");
		return;
	}
	admin->left = options->has_stop_at ? (uint64_t)options->stop_at : UINT64_MAX;
	admin->before = admin->discards ? admin->left : UINT64_MAX;
	kurrent_group_get(call, &admin->group, 0, PARKED_PAGE, unpark_page);
}

#define ADMIN_METHOD(name, handler)                                                                \
	{.path = KURRENT_PERSISTENT name,                                                          \
	 .features = "stream all",                                                                 \
	 .state_bytes = sizeof(struct admin),                                                      \
	 .message = (handler),                                                                     \
	 .end = end}

const struct grpc_method kurrent_group_create = ADMIN_METHOD("Create", create);
const struct grpc_method kurrent_group_update = ADMIN_METHOD("Update", update);
const struct grpc_method kurrent_group_delete = ADMIN_METHOD("Delete", delete_group);
const struct grpc_method kurrent_group_replay = ADMIN_METHOD("ReplayParked", unpark);
const struct grpc_method kurrent_group_truncate = ADMIN_METHOD("TruncateParked", unpark);
