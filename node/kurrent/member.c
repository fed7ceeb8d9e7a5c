/* PersistentSubscriptions.Read: one member of a subscription, with the events that its dealer (dealer.h) has given to it. */
#include "node/kurrent/dealer.h"

#include "base/text.h"
#include "node/access/quota.h"
#include "node/access/session_expiry.h"
#include "node/core/core.h"

#include <stdio.h>

enum nack_action { NACK_PARK = 1, NACK_SKIP = 3, NACK_STOP = 4 };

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
	if (expiry_has_passed(grpc_session(member->call))) {
		grpc_finish(member->call, GRPC_UNAVAILABLE, EXPIRY_MESSAGE);
		return false;
	}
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

/* Clients acknowledge by the link if there is one, so a copy of the event serves as a link with a unique ID, which replaces `id`. */
static void put_renaming_link(const struct dealer_member *member, const struct record *record,
			      uint8_t id[UUID_BYTES], struct buffer *out)
{
	struct kurrent_event link;

	kurrent_event_of(record, &link);
	uuid5_of_name(record->id, record->stream, link.id);
	memcpy(id, link.id, UUID_BYTES);
	kurrent_put_event(out, kurrent_ReadEvent_link_tag, &link, member->string_ids);
}

/* Sends the event in `reading`. If the member may not receive it, the event stays there until the member leaves. */
static void send_event(struct dealer_member *member, const struct record *record,
		       const struct record *target)
{
	struct dealer *dealer = member->dealer;
	struct held_event *event = member->reading;
	const struct kurrent_style style = {.resolve_links = dealer->group.settings.resolve_links,
					    .string_ids = member->string_ids,
					    .store = grpc_node(member->call)->store};
	uint8_t id[UUID_BYTES];

	if (!may_receive(member, record))
		return;
	member->reading = NULL;
	kurrent_source_id(&dealer->source, record, id);
	enum delivery_verdict verdict = delivery_check(member, event, id);

	if (verdict == DELIVERY_DONE) {
		holdings_ack(&dealer->holdings, event);
		return;
	}
	if (verdict == DELIVERY_WAIT || verdict == DELIVERY_DEFER) {
		member->awaits_id = verdict == DELIVERY_WAIT;
		event_queue_insert(member->awaits_id ? &member->waiting : &member->deferred, event);
		return;
	}
	struct buffer *out = grpc_send_begin(member->call);
	size_t begun = proto_begin(out, kurrent_GroupReadResp_event_tag);

	kurrent_source_put(&dealer->source, style, record, target, out);
	if (verdict == DELIVERY_RENAME)
		put_renaming_link(member, record, id, out);
	proto_put_varint(out, kurrent_ReadEvent_retry_count_tag, event->attempt - 1);
	proto_end(out, begun);
	grpc_send_end(member->call);
	delivery_add(member, event, id);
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
	return is_open(member) && member->reading == NULL && !member->awaits_id &&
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
	mp_write_map(&params, 2);
	mp_put_u64(&params, "position", member->reading->position);
	mp_put_bool(&params, "live", true);
	grpc_invoke(member->call, "read_event", buffer_span(&params), on_read_again, NULL);
	buffer_close(&params);
}

/* ---- outcomes ---- */

/* KurrentDB ignores a request to stop and discards the event. Parking also ends its retries, but does not lose it. */
static enum delivery_outcome outcome_of(int32_t action)
{
	if (action == NACK_PARK || action == NACK_STOP)
		return OUTCOME_PARK;
	return action == NACK_SKIP ? OUTCOME_DONE : OUTCOME_RETRY;
}

static void settle(struct dealer_member *member, const kurrent_GroupAck *ack,
		   enum delivery_outcome outcome)
{
	char reason[LIMIT_GROUP_REASON_BYTES + 1];
	struct proto_list ids = ack->ids;
	uint8_t id[UUID_BYTES];
	struct span element;
	kurrent_Uuid uuid;

	text_copy_printable(ack->reason, reason, sizeof reason);
	while (proto_next(&ids, &element)) {
		if (!GRPC_DECODE(member->call, kurrent_Uuid, element, &uuid) ||
		    !kurrent_uuid_read(&uuid, id)) {
			grpc_finish(member->call, GRPC_INVALID_ARGUMENT,
				    "an acknowledged event ID is not a valid UUID");
			return;
		}
		deliveries_settle(member, id, outcome, reason);
	}
	member->awaits_id = false;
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

static void move_events(struct event_queue *from, struct event_queue *to)
{
	struct held_event *event;

	while ((event = event_queue_take(from)) != NULL)
		event_queue_insert(to, event);
}

void member_check(struct dealer_member *member, int64_t now_ms)
{
	move_events(&member->deferred, &member->waiting);
	member->awaits_id = false;
	if (may_consume(member) && is_within_limit(member))
		deliveries_expire(member, now_ms);
}

void member_give_back(struct dealer_member *member)
{
	move_events(&member->waiting, &member->dealer->unassigned);
	move_events(&member->deferred, &member->dealer->unassigned);
}

void member_clear(struct dealer_member *member, bool is_lost)
{
	if (member->reading != NULL)
		event_queue_insert(&member->dealer->unassigned, member->reading);
	member->reading = NULL;
	member_give_back(member);
	deliveries_clear(member, is_lost);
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

/* Java's client 1.1 ignores a redirect of this call, but looks for the leader after UNAVAILABLE. Later ones follow the trailers. */
static bool redirects_java(struct grpc_call *call)
{
	const struct replica_status *status = node_replica_status(grpc_node(call));
	struct address leader;
	struct error error;
	char port[8];

	if (grpc_library_of(call) != GRPC_LIBRARY_JAVA || status->role == REPLICA_LEADER ||
	    address_parse(status->leader_address, &leader, &error) != 0)
		return false;
	snprintf(port, sizeof port, "%u", (unsigned)leader.port);
	grpc_trailer(call, "leader-endpoint-host", span_of_string(leader.host));
	grpc_trailer(call, "leader-endpoint-port", span_of_string(port));
	return !kurrent_group_require_ready(call);
}

static void subscribe(struct dealer_member *member, const kurrent_GroupReadOptions *options)
{
	if (options->buffer_size <= 0) {
		grpc_finish(member->call, GRPC_INVALID_ARGUMENT,
			    "the first message must have options with a positive buffer size");
		return;
	}
	if (redirects_java(member->call) ||
	    !kurrent_group_begin(member->call, &member->group, options->has_all,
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
		settle(member, &request.ack, OUTCOME_DONE);
	else if (request.has_nack && may_consume(member))
		settle(member, &request.nack, outcome_of(request.nack.action));
}

static void begin(struct grpc_call *call)
{
	struct dealer_member *member = grpc_state(call);

	member->call = call;
	TAILQ_INIT(&member->waiting.events);
	TAILQ_INIT(&member->deferred.events);
	TAILQ_INIT(&member->sent.deliveries);
}

static void end(struct grpc_call *call)
{
	struct dealer_member *member = grpc_state(call);

	stop_counting(member);
	if (member->dealer != NULL)
		dealer_leave(member);
	buffer_close(&member->link);
	kurrent_group_close(&member->group);
}

/* A client that has closed its sending half can acknowledge nothing more, so its call ends. */
const struct grpc_method kurrent_group_read = {
	.path = KURRENT_PERSISTENT "Read",
	.features = "stream all",
	.flags = GRPC_CLIENT_STREAM | GRPC_STATUS_AFTER_MESSAGE | GRPC_ACKNOWLEDGES,
	.state_bytes = sizeof(struct dealer_member),
	.begin = begin,
	.message = on_message,
	.input_ended = grpc_finish_ok,
	.end = end,
};
