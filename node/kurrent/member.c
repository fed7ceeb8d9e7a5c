/* PersistentSubscriptions.Read: one member of a subscription, with the events that its dealer (dealer.h) has given to it. */
#include "node/kurrent/dealer.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/format/feature_level.h"
#include "base/text.h"
#include "node/access/quota.h"

enum nack_action { NACK_PARK = 1, NACK_SKIP = 3 };

/* ---- queues ---- */

void event_queue_insert(struct event_queue *queue, struct held_event *event)
{
	struct held_event *before = TAILQ_LAST(&queue->events, held_events);

	while (before != NULL && before->position > event->position)
		before = TAILQ_PREV(before, held_events, in_queue);
	if (before != NULL)
		TAILQ_INSERT_AFTER(&queue->events, before, event, in_queue);
	else
		TAILQ_INSERT_HEAD(&queue->events, event, in_queue);
	queue->count++;
}

struct held_event *event_queue_take(struct event_queue *queue)
{
	struct held_event *event = TAILQ_FIRST(&queue->events);

	if (event != NULL) {
		TAILQ_REMOVE(&queue->events, event, in_queue);
		queue->count--;
	}
	return event;
}

/* ---- sending ---- */

static bool is_open(const struct dealer_member *member)
{
	return !grpc_is_finished(member->call) && !grpc_is_congested(member->call);
}

uint32_t member_free_places(const struct dealer_member *member)
{
	uint32_t taken = member->sent.count + member->waiting.count + (member->reading != NULL);

	return is_open(member) && taken < member->buffer_size ? member->buffer_size - taken : 0;
}

/* Returns false after finishing the call. */
static bool may_consume(const struct dealer_member *member)
{
	if (grpc_allows(member->call, NEEDS_CHECKPOINT, buffer_span(&member->dealer->group.name)))
		return true;
	kurrent_fail_access_denied(member->call,
				   "your permissions no longer cover this subscription");
	return false;
}

static bool may_receive(const struct dealer_member *member, const struct record *record)
{
	if (grpc_allows(member->call, NEEDS_READ, record->stream))
		return may_consume(member);
	kurrent_fail_access_denied(member->call,
				   "you may not read all streams of this subscription");
	return false;
}

/* Sends the event in `reading`. If the member may not receive it, the event stays there until the member leaves. */
static void send_event(struct dealer_member *member, const struct record *record,
		       const struct record *target)
{
	struct dealer *dealer = member->dealer;
	struct held_event *event = member->reading;
	const struct kurrent_style style = {.resolve_links = dealer->group.settings.resolve_links,
					    .string_ids = member->string_ids};

	if (!may_receive(member, record))
		return;
	struct buffer *out = grpc_send_begin(member->call);
	size_t begun = proto_begin(out, kurrent_GroupReadResp_event_tag);

	kurrent_source_put(&dealer->source, style, record, target, out);
	proto_put_varint(out, kurrent_ReadEvent_retry_count_tag, event->attempt - 1);
	proto_end(out, begun);
	grpc_send_end(member->call);
	member->reading = NULL;
	kurrent_source_id(&dealer->source, record, event->id);
	event->sent_ms = clock_monotonic_ms();
	TAILQ_INSERT_TAIL(&member->sent.events, event, in_queue);
	member->sent.count++;
	hash_table_put(&member->sent_by_id, &event->by_id,
		       hash_table_hash(span_of(event->id, UUID_BYTES)));
	member->sent_total++;
	dealer->sent_total++;
}

static void on_target(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct dealer_member *member = grpc_state(call);
	enum status_code code = failed ? kurrent_error_code(answer, NULL) : STATUS_OK;
	struct span bytes = buffer_span(&member->link);
	struct record link, target;

	(void)arg;
	if (failed && code != STATUS_NOT_FOUND && code != STATUS_ACCESS_DENIED) {
		kurrent_fail(call, answer);
		return;
	}
	bool is_parsed = kurrent_next_record(&bytes, &link);

	ASSERT(is_parsed);
	send_event(member, &link, !failed && kurrent_link_target(answer, &target) ? &target : NULL);
	buffer_close(&member->link);
	dealer_wake(member->dealer);
}

static void resolve_and_send(struct dealer_member *member, const struct record *record)
{
	struct buffer params = {0};

	if (member->dealer->group.settings.resolve_links && kurrent_link_params(record, &params)) {
		buffer_append_span(&member->link, record->bytes);
		grpc_invoke(member->call, "read_event", buffer_span(&params), on_target, NULL);
	} else {
		send_event(member, record, NULL);
	}
	buffer_close(&params);
}

static void on_read_again(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct dealer_member *member = grpc_state(call);
	struct record record;

	(void)arg;
	if (!failed && kurrent_link_target(answer, &record)) {
		resolve_and_send(member, &record);
	} else if (failed && kurrent_error_code(answer, NULL) == STATUS_NOT_FOUND) {
		/* The group drops a deleted event instead of delivering it again. */
		holdings_fail(&member->dealer->holdings, member->reading, false,
			      "the event was deleted");
		member->reading = NULL;
	} else {
		kurrent_fail(call, answer);
	}
	dealer_wake(member->dealer);
}

static bool can_send(const struct dealer_member *member)
{
	return is_open(member) && member->reading == NULL &&
	       member->sent.count < member->buffer_size;
}

void member_assign(struct dealer_member *member, struct held_event *event,
		   const struct record *record)
{
	if (record == NULL || member->waiting.count > 0 || !can_send(member)) {
		event_queue_insert(&member->waiting, event);
		return;
	}
	member->reading = event;
	resolve_and_send(member, record);
}

static void on_drained(struct grpc_call *call)
{
	struct dealer_member *member = grpc_state(call);

	dealer_wake(member->dealer);
}

void member_serve(struct dealer_member *member)
{
	struct buffer params = {0};

	if (grpc_is_congested(member->call))
		grpc_when_drained(member->call, on_drained);
	if (member->waiting.count == 0 || !can_send(member))
		return;
	member->reading = event_queue_take(&member->waiting);
	mp_write_map(&params, 1);
	mp_put_u64(&params, "position", member->reading->position);
	grpc_invoke(member->call, "read_event", buffer_span(&params), on_read_again, NULL);
	buffer_close(&params);
}

/* ---- outcomes ---- */

static struct held_event *take_sent(struct dealer_member *member, struct held_event *event)
{
	TAILQ_REMOVE(&member->sent.events, event, in_queue);
	member->sent.count--;
	hash_table_remove(&member->sent_by_id, &event->by_id);
	return event;
}

static void fail_sent(struct dealer_member *member, struct held_event *event, bool parks,
		      const char *reason)
{
	struct dealer *dealer = member->dealer;
	bool is_last = (int64_t)event->attempt > dealer->group.settings.max_retry_count;

	holdings_fail(&dealer->holdings, take_sent(member, event), parks || is_last, reason);
}

/* Events of different streams can have the same ID. Returns the oldest, or NULL. */
static struct held_event *find_sent(const struct dealer_member *member,
				    const uint8_t id[UUID_BYTES])
{
	struct held_event *oldest = NULL;

	for (struct hash_table_link *link = hash_table_first(
		     &member->sent_by_id, hash_table_hash(span_of(id, UUID_BYTES)));
	     link != NULL; link = hash_table_next(link)) {
		struct held_event *event = CONTAINER_OF(link, struct held_event, by_id);

		if (memcmp(event->id, id, UUID_BYTES) == 0 &&
		    (oldest == NULL || event->position < oldest->position))
			oldest = event;
	}
	return oldest;
}

static void settle(struct dealer_member *member, const kurrent_GroupAck *ack, bool is_done)
{
	char reason[LIMIT_GROUP_REASON_BYTES + 1];
	struct proto_list ids = ack->ids;
	uint8_t id[UUID_BYTES];
	struct span element;
	kurrent_Uuid uuid;

	text_copy_printable(ack->reason, reason, sizeof reason);
	while (proto_next(&ids, &element)) {
		if (!PROTO_DECODE(kurrent_Uuid, element, &uuid) || !kurrent_uuid_read(&uuid, id)) {
			grpc_finish(member->call, GRPC_INVALID_ARGUMENT,
				    "an acknowledged event ID is not a valid UUID");
			return;
		}
		struct held_event *event = find_sent(member, id);

		if (event != NULL && is_done)
			holdings_ack(&member->dealer->holdings, take_sent(member, event));
		else if (event != NULL)
			fail_sent(member, event, ack->action == NACK_PARK, reason);
	}
	dealer_wake(member->dealer);
}

static void stop_counting(struct dealer_member *member)
{
	if (member->is_counted)
		quota_remove_subscription(grpc_session(member->call));
	member->is_counted = false;
}

/* Returns false after finishing the call. */
static bool is_within_limit(struct dealer_member *member)
{
	struct session *session = grpc_session(member->call);
	char message[QUOTA_MESSAGE_BYTES];

	if (member->is_counted ? !quota_has_excess_subscription(session, message)
			       : quota_allows_subscription(session, message))
		return true;
	stop_counting(member);
	grpc_finish(member->call, GRPC_RESOURCE_EXHAUSTED, "%s", message);
	return false;
}

void member_check(struct dealer_member *member, int64_t now_ms)
{
	int32_t timeout_ms = member->dealer->group.settings.message_timeout_ms;
	struct held_event *event;

	if (!may_consume(member) || !is_within_limit(member))
		return;
	while (timeout_ms > 0 && (event = TAILQ_FIRST(&member->sent.events)) != NULL &&
	       now_ms - event->sent_ms >= timeout_ms)
		fail_sent(member, event, false, "the message timed out");
}

void member_give_back(struct dealer_member *member)
{
	struct held_event *event;

	while ((event = event_queue_take(&member->waiting)) != NULL)
		event_queue_insert(&member->dealer->unassigned, event);
}

void member_clear(struct dealer_member *member, bool is_lost)
{
	struct held_event *event;

	if (member->reading != NULL)
		event_queue_insert(&member->dealer->unassigned, member->reading);
	member->reading = NULL;
	member_give_back(member);
	while ((event = TAILQ_FIRST(&member->sent.events)) != NULL) {
		if (is_lost)
			fail_sent(member, event, false, "the subscriber disconnected");
		else
			holdings_forget(&member->dealer->holdings, take_sent(member, event));
	}
}

/* ---- the call ---- */

static void on_found(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct dealer_member *member = grpc_state(call);
	const size_t prefix_bytes = sizeof KURRENT_GROUP_PREFIX - 1;

	(void)arg;
	if (!kurrent_group_load(call, &member->group, failed, answer) ||
	    !kurrent_group_require_leader(call) || !is_within_limit(member) || !dealer_join(member))
		return;
	member->is_counted = true;
	quota_add_subscription(grpc_session(call));
	const struct buffer *name = &member->dealer->group.name;

	grpc_send(call, kurrent_GroupReadResp_fields,
		  &(kurrent_GroupReadResp){
			  .has_subscription_confirmation = true,
			  .subscription_confirmation.subscription_id =
				  span_of(name->data + prefix_bytes, name->size - prefix_bytes)});
	grpc_pause(call, false);
}

static void subscribe(struct dealer_member *member, const kurrent_GroupReadOptions *options)
{
	if (options->buffer_size <= 0) {
		grpc_finish(member->call, GRPC_INVALID_ARGUMENT,
			    "the first message must have options with a positive buffer size");
		return;
	}
	if (!kurrent_group_begin(member->call, &member->group, options->has_all,
				 options->stream_identifier.stream_name, options->group_name))
		return;
	member->buffer_size = (uint32_t)options->buffer_size < LIMIT_GROUP_ENTRIES
				      ? (uint32_t)options->buffer_size
				      : LIMIT_GROUP_ENTRIES;
	member->string_ids = options->uuid_option.has_string;
	grpc_pause(member->call, true);
	kurrent_group_get(member->call, &member->group, 0, 1, on_found);
}

static void on_message(struct grpc_call *call, struct span bytes)
{
	struct dealer_member *member = grpc_state(call);
	kurrent_GroupReadReq request;

	if (!GRPC_DECODE(call, kurrent_GroupReadReq, bytes, &request))
		return;
	if (member->dealer == NULL)
		subscribe(member, &request.options);
	else if (request.has_ack && may_consume(member))
		settle(member, &request.ack, true);
	else if (request.has_nack && may_consume(member))
		settle(member, &request.nack, request.nack.action == NACK_SKIP);
}

static void begin(struct grpc_call *call)
{
	struct dealer_member *member = grpc_state(call);

	member->call = call;
	TAILQ_INIT(&member->waiting.events);
	TAILQ_INIT(&member->sent.events);
}

static void end(struct grpc_call *call)
{
	struct dealer_member *member = grpc_state(call);

	stop_counting(member);
	if (member->dealer != NULL)
		dealer_leave(member);
	hash_table_close(&member->sent_by_id);
	buffer_close(&member->link);
	kurrent_group_close(&member->group);
}

/* A client that has closed its sending half can acknowledge nothing more, so its call ends. */
const struct grpc_method kurrent_group_read = {
	.path = KURRENT_PERSISTENT "Read",
	.features = "stream all",
	.level = LEVEL_GROUPS,
	.flags = GRPC_CLIENT_STREAM,
	.state_bytes = sizeof(struct dealer_member),
	.begin = begin,
	.message = on_message,
	.input_ended = grpc_finish_ok,
	.end = end,
};
