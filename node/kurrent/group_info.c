/*
 * GetInfo and List. Each subscription takes two reads, which find its last event and its checkpoint:
 *
 *   group_get or a page of group_list ─► next_group ─► on_last_known ─► on_checkpoint ─► next_group … ─► response
 */
#include "node/kurrent/dealer.h"

#include "node/core/core.h"

struct listing {
	bool is_list;
	struct buffer stream; /* the only one to list; empty: all */
	struct buffer page;   /* the maps that remain to be described */
	struct buffer after;  /* where the next page starts; empty: there is none */
	struct buffer infos;
	uint64_t head; /* when the call began */
	/* The subscription that is being described. */
	struct kurrent_group group;
	uint64_t done, waiting, parked;
	char last_known[KURRENT_PLACE_BYTES];
};

static void next_group(struct grpc_call *call);

static void end(struct grpc_call *call)
{
	struct listing *listing = grpc_state(call);

	buffer_close(&listing->stream);
	buffer_close(&listing->page);
	buffer_close(&listing->after);
	buffer_close(&listing->infos);
	kurrent_group_close(&listing->group);
}

/* ---- one subscription ---- */

/* Formats the place of the event in a result of read_all. The text is empty if there is none, or the caller may not read it. */
static void format_found(const struct kurrent_group *group, bool failed, struct span answer,
			 bool is_checkpoint, char text[KURRENT_PLACE_BYTES])
{
	int64_t place = failed ? -1 : kurrent_group_place_of(group, answer, is_checkpoint);

	text[0] = '\0';
	if (place >= 0)
		kurrent_group_format_place(group, place, text);
}

static void add_connections(const struct dealer *dealer, kurrent_GroupInfo *info,
			    struct buffer *connections)
{
	const struct dealer_member *member;

	info->total_items = (int64_t)dealer->sent_total;
	TAILQ_FOREACH (member, &dealer->members, in_dealer) {
		const kurrent_ConnectionInfo connection = {
			.from = span_of_string(grpc_peer_name(member->call)),
			.username = span_of_string(grpc_user(member->call)),
			.total_items = (int64_t)member->sent_total,
			.available_slots = (int32_t)(member->buffer_size - member->sent.count),
			.in_flight_messages = (int32_t)member->sent.count,
			.connection_name = grpc_header(member->call, "connection-name"),
		};

		proto_list_add(connections, kurrent_ConnectionInfo_fields, &connection);
		info->total_in_flight_messages += connection.in_flight_messages;
	}
	info->outstanding_messages_count = info->total_in_flight_messages;
	info->connections = proto_list_of(connections);
}

static void describe(struct grpc_call *call, const char *checkpoint)
{
	struct listing *listing = grpc_state(call);
	const struct kurrent_group *group = &listing->group;
	const kurrent_GroupSettings *settings = &group->settings;
	const struct dealer *dealer = dealer_find(grpc_node(call), group);
	struct buffer connections = {0};
	char start[KURRENT_PLACE_BYTES];

	kurrent_group_format_place(group, group->start, start);
	kurrent_GroupInfo info = {
		.event_source = group->stream,
		.group_name = group->group,
		.status = span_of_string("Live"),
		.last_checkpointed_event_position = span_of_string(checkpoint),
		.last_known_event_position = span_of_string(listing->last_known),
		.resolve_link_tos = settings->resolve_links,
		.start_from = span_of_string(start),
		.message_timeout_milliseconds = settings->message_timeout_ms,
		.extra_statistics = settings->extra_statistics,
		.max_retry_count = settings->max_retry_count,
		.live_buffer_size = settings->live_buffer_size,
		.buffer_size = settings->history_buffer_size,
		.read_batch_size = settings->read_batch_size,
		.check_point_after_milliseconds = settings->checkpoint_after_ms,
		.min_check_point_count = settings->min_checkpoint_count,
		.max_check_point_count = settings->max_checkpoint_count,
		.live_buffer_count = (int64_t)listing->waiting,
		.named_consumer_strategy =
			span_of_string(kurrent_strategy_names[settings->named_consumer_strategy]),
		.max_subscriber_count = settings->max_subscriber_count,
		.parked_message_count = (int64_t)listing->parked,
	};

	if (dealer != NULL)
		add_connections(dealer, &info, &connections);
	if (listing->is_list)
		proto_list_add(&listing->infos, kurrent_GroupInfo_fields, &info);
	else
		grpc_reply(call, kurrent_GroupInfoResp_fields,
			   &(kurrent_GroupInfoResp){.has_subscription_info = true,
						    .subscription_info = info});
	buffer_close(&connections);
	if (listing->is_list)
		next_group(call);
}

static void on_checkpoint(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct listing *listing = grpc_state(call);
	char checkpoint[KURRENT_PLACE_BYTES];

	(void)arg;
	format_found(&listing->group, failed, answer, true, checkpoint);
	describe(call, checkpoint);
}

static void on_last_known(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct listing *listing = grpc_state(call);

	(void)arg;
	format_found(&listing->group, failed, answer, false, listing->last_known);
	kurrent_group_read_last(call, &listing->group, listing->done, on_checkpoint);
}

static void begin_group(struct grpc_call *call, const msgpack_object *map)
{
	struct listing *listing = grpc_state(call);

	(void)mp_u64(mp_get(map, "waiting"), &listing->waiting);
	(void)mp_u64(mp_get(map, "parked"), &listing->parked);
	listing->done = kurrent_group_done(map, listing->head);
	kurrent_group_read_last(call, &listing->group, UINT64_MAX, on_last_known);
}

/* ---- GetInfo ---- */

static void on_found(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct listing *listing = grpc_state(call);
	MP_UNPACK(map, answer);

	(void)arg;
	if (kurrent_group_load(call, &listing->group, failed, answer))
		begin_group(call, map);
}

static void get_info(struct grpc_call *call, struct span bytes)
{
	struct listing *listing = grpc_state(call);
	kurrent_GroupInfoReq request;

	listing->head = store_head(grpc_node(call)->store);
	if (GRPC_DECODE(call, kurrent_GroupInfoReq, bytes, &request) &&
	    kurrent_group_require_ready(call) &&
	    kurrent_group_begin(call, &listing->group, request.options.has_all,
				request.options.stream_identifier.stream_name,
				request.options.group_name))
		kurrent_group_get(call, &listing->group, 0, 1, on_found);
}

/* ---- List ---- */

static void keep_page(struct listing *listing, struct span answer)
{
	MP_UNPACK(map, answer);
	struct span next;
	bool is_last = false;

	buffer_clear(&listing->after);
	(void)mp_bool(mp_get(map, "end"), &is_last);
	if (!is_last && mp_bytes(mp_get(map, "next"), &next))
		buffer_append_span(&listing->after, next);
	buffer_append_span(&listing->page, mp_elements(mp_encoded(mp_get(map, "groups"))));
}

static void on_page(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	(void)arg;
	if (failed) {
		kurrent_fail(call, answer);
		return;
	}
	keep_page(grpc_state(call), answer);
	next_group(call);
}

static void request_page(struct grpc_call *call)
{
	struct listing *listing = grpc_state(call);
	struct buffer params = {0}, prefix = {0};

	buffer_append_string(&prefix, KURRENT_GROUP_PREFIX);
	buffer_append_span(&prefix, buffer_span(&listing->stream));
	mp_write_map(&params, 2 + (listing->after.size > 0));
	mp_put_str(&params, "prefix", buffer_span(&prefix));
	mp_put_bool(&params, "details", true);
	if (listing->after.size > 0)
		mp_put_str(&params, "after", buffer_span(&listing->after));
	grpc_invoke(call, "group_list", buffer_span(&params), on_page, NULL);
	buffer_close(&params);
	buffer_close(&prefix);
}

/* Returns whether the group belongs in the list, and if so begins to describe it. */
static bool take_group(struct grpc_call *call, struct span bytes)
{
	struct listing *listing = grpc_state(call);
	MP_UNPACK(map, bytes);

	if (!kurrent_group_decode(&listing->group, map) ||
	    (listing->stream.size > 0 &&
	     !span_equal(listing->group.stream, buffer_span(&listing->stream))))
		return false;
	begin_group(call, map);
	return true;
}

static void next_group(struct grpc_call *call)
{
	struct listing *listing = grpc_state(call);
	struct span rest = buffer_span(&listing->page), map;

	grpc_set_kept(call, listing->page.capacity + listing->infos.size);
	if (grpc_is_finished(call))
		return;
	while ((map = mp_next(&rest)).size > 0) {
		if (take_group(call, map)) {
			buffer_consume(&listing->page, listing->page.size - rest.size);
			return;
		}
	}
	buffer_clear(&listing->page);
	if (listing->after.size > 0)
		request_page(call);
	else if (listing->stream.size > 0 && listing->infos.size == 0)
		kurrent_fail_group(call, KURRENT_GROUP_MISSING, buffer_span(&listing->stream),
				   span_of_string(""), "");
	else
		grpc_reply(call, kurrent_GroupListResp_fields,
			   &(kurrent_GroupListResp){proto_list_of(&listing->infos)});
}

static void list(struct grpc_call *call, struct span bytes)
{
	struct listing *listing = grpc_state(call);
	kurrent_GroupListReq request;
	const kurrent_GroupListSource *source = &request.options.list_for_stream;

	if (!GRPC_DECODE(call, kurrent_GroupListReq, bytes, &request) ||
	    !kurrent_group_require_ready(call))
		return;
	listing->is_list = true;
	listing->head = store_head(grpc_node(call)->store);
	buffer_append_span(&listing->stream, source->has_all ? span_of_string(KURRENT_GROUP_ALL)
							     : source->stream.stream_name);
	request_page(call);
}

const struct grpc_method kurrent_group_info = {
	.path = KURRENT_PERSISTENT "GetInfo",
	.features = "stream all",
	.state_bytes = sizeof(struct listing),
	.message = get_info,
	.end = end,
};
const struct grpc_method kurrent_group_list = {
	.path = KURRENT_PERSISTENT "List",
	.features = "stream all",
	.state_bytes = sizeof(struct listing),
	.message = list,
	.end = end,
};
