#include "node/kurrent/dealer.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/json/scan.h"
#include "base/memory.h"
#include "base/random.h"
#include "node/core/core.h"
#include "node/group/groups.h"

#define TICK_MS          1000u
#define FETCH_WAIT_MS    10000u
#define FETCH_TIMEOUT_MS 30000u
#define FETCH_BYTES      (256 * KIB)
/* Fetching stops while this many events wait for members that are full. */
#define WAITING_MAX 1000u

static_assert(3 * TICK_MS < DEALER_LEASE_MS, "a lease survives a late renewal");

static _Thread_local LIST_HEAD(, dealer) dealers;

static void on_tick(struct grpc_call *worker);

/* ---- beginning and end ---- */

static struct dealer *find_by_name(const struct node *node, struct span name)
{
	struct dealer *dealer;

	LIST_FOREACH (dealer, &dealers, in_all)
		if (dealer->node == node && span_equal(buffer_span(&dealer->group.name), name))
			return dealer;
	return NULL;
}

struct dealer *dealer_find(const struct node *node, const struct kurrent_group *group)
{
	return find_by_name(node, buffer_span(&group->name));
}

static void list_subscribers(const struct node *node, struct span group, uint64_t position,
			     struct buffer *into)
{
	const struct dealer *dealer = find_by_name(node, group);
	const struct dealer_member *member;

	if (dealer == NULL)
		return;
	const struct held_event *event = holdings_find(&dealer->holdings, position);
	const struct dealer_member *holder = event != NULL ? delivery_member(event) : NULL;

	TAILQ_FOREACH (member, &dealer->members, in_dealer) {
		const struct group_subscriber subscriber = {
			.name = grpc_peer_name(member->call),
			.held = member->sent.count + member->waiting.count + member->deferred.count,
			.has_room = member_free_places(member) > 0,
			.has_event = member == holder};

		buffer_append(into, &subscriber, sizeof subscriber);
	}
}

/* Ends the current fetch. Those events of its batch that have not been dealt return to the group. */
static void abandon_fetch(struct dealer *dealer)
{
	if (dealer->lease != 0) {
		holdings_flush(&dealer->holdings, dealer->worker, 0);
		holdings_release(&dealer->holdings, dealer->worker, dealer->lease);
	}
	buffer_close(&dealer->batch);
	dealer->lease = 0;
	dealer->state = DEALER_IDLE;
}

/* Opens a session with the oldest member's credentials, in place of the previous one. */
static void start_worker(struct dealer *dealer)
{
	if (dealer->worker != NULL)
		grpc_background_free(dealer->worker);
	dealer->worker = grpc_background_new(TAILQ_FIRST(&dealer->members)->call, dealer);
	dealer->is_watching = false;
	if (dealer->state != DEALER_DEALING)
		abandon_fetch(dealer);
	grpc_after(dealer->worker, 0, on_tick);
}

static void remove_member(struct dealer *dealer, struct dealer_member *member, bool is_lost)
{
	member_clear(member, is_lost);
	TAILQ_REMOVE(&dealer->members, member, in_dealer);
	member->dealer = NULL;
	if (dealer->last_served == member)
		dealer->last_served = NULL;
}

/* The calls of all members must have finished. */
static void free_dealer(struct dealer *dealer)
{
	struct held_event *event;

	while (!TAILQ_EMPTY(&dealer->members))
		remove_member(dealer, TAILQ_FIRST(&dealer->members), false);
	while ((event = event_queue_take(&dealer->unassigned)) != NULL)
		holdings_forget(&dealer->holdings, event);
	abandon_fetch(dealer);
	hash_table_close(&dealer->deliveries);
	holdings_close(&dealer->holdings, dealer->worker);
	grpc_background_free(dealer->worker);
	kurrent_source_close(&dealer->source);
	kurrent_group_close(&dealer->group);
	LIST_REMOVE(dealer, in_all);
	memory_free(dealer);
}

void dealer_drop(struct dealer *dealer)
{
	struct dealer_member *member;

	TAILQ_FOREACH (member, &dealer->members, in_dealer)
		kurrent_group_end(member->call, &dealer->group, KURRENT_GROUP_DROPPED);
	free_dealer(dealer);
}

void dealers_drop_all(const struct node *node)
{
	struct dealer *next;

	for (struct dealer *dealer = LIST_FIRST(&dealers); dealer != NULL; dealer = next) {
		next = LIST_NEXT(dealer, in_all);
		if (dealer->node == node)
			dealer_drop(dealer);
	}
}

static void end_members(struct dealer *dealer, enum grpc_status status, const char *message)
{
	struct dealer_member *member;

	TAILQ_FOREACH (member, &dealer->members, in_dealer)
		grpc_finish(member->call, status, "%s", message);
	free_dealer(dealer);
}

/* Returns false after freeing the dealer. */
static bool still_leads(struct dealer *dealer)
{
	const struct replica_status *status = node_replica_status(dealer->node);

	if (status->role == REPLICA_LEADER && status->term == dealer->term)
		return true;
	end_members(dealer, GRPC_UNAVAILABLE, "the cluster's leader has changed; subscribe again");
	return false;
}

/* Takes the member's definition. Returns NULL after finishing the member's call. */
static struct dealer *new_dealer(struct dealer_member *member)
{
	struct kurrent_source source;
	struct error error;

	if (kurrent_group_source(&member->group, true, &source, &error) != 0) {
		kurrent_source_close(&source);
		kurrent_source_fail(member->call, &error);
		return NULL;
	}
	struct dealer *dealer = memory_zeroed(1, sizeof *dealer);

	dealer->node = grpc_node(member->call);
	dealer->term = node_replica_status(dealer->node)->term;
	dealer->group = member->group;
	member->group = (struct kurrent_group){0};
	dealer->source = source;
	dealer->holdings.group = buffer_span(&dealer->group.name);
	TAILQ_INIT(&dealer->members);
	TAILQ_INIT(&dealer->unassigned.events);
	TAILQ_INIT(&dealer->overdue.deliveries);
	LIST_INSERT_HEAD(&dealers, dealer, in_all);
	dealer->node->list_subscribers = list_subscribers;
	return dealer;
}

static bool is_full(const struct dealer *dealer)
{
	int32_t limit = dealer->group.settings.max_subscriber_count, count = 0;
	const struct dealer_member *member;

	TAILQ_FOREACH (member, &dealer->members, in_dealer)
		count += !grpc_is_finished(member->call);
	return limit > 0 && count >= limit;
}

bool dealer_join(struct dealer_member *member)
{
	struct dealer *dealer = dealer_find(grpc_node(member->call), &member->group);

	if (dealer != NULL && !still_leads(dealer))
		dealer = NULL;
	if (dealer != NULL && !span_equal(buffer_span(&dealer->group.metadata),
					  buffer_span(&member->group.metadata))) {
		dealer_drop(dealer);
		dealer = NULL;
	}
	if (dealer != NULL && is_full(dealer)) {
		kurrent_group_end(member->call, &dealer->group, KURRENT_GROUP_FULL);
		return false;
	}
	if (dealer == NULL)
		dealer = new_dealer(member);
	if (dealer == NULL)
		return false;
	member->dealer = dealer;
	member->seed = random_u64();
	TAILQ_INSERT_TAIL(&dealer->members, member, in_dealer);
	if (dealer->worker == NULL)
		start_worker(dealer);
	dealer_wake(dealer);
	return true;
}

void dealer_leave(struct dealer_member *member)
{
	struct dealer *dealer = member->dealer;
	bool was_oldest = member == TAILQ_FIRST(&dealer->members);

	remove_member(dealer, member, !dealer->node->stopping);
	if (TAILQ_EMPTY(&dealer->members)) {
		free_dealer(dealer);
		return;
	}
	if (was_oldest)
		start_worker(dealer);
	dealer_wake(dealer);
}

/* Handles an error of the dealer's session. Returns false after freeing the dealer. Most errors pass, and are retried. */
static bool survives(struct dealer *dealer, struct span error)
{
	enum status_code code = kurrent_error_code(error, NULL);

	if (code == STATUS_NOT_FOUND) {
		dealer_drop(dealer);
		return false;
	}
	if (code == STATUS_ACCESS_DENIED || code == STATUS_UNAUTHENTICATED ||
	    code == STATUS_INVALID_ARGUMENT || code == STATUS_INTERNAL)
		kurrent_fail(TAILQ_FIRST(&dealer->members)->call, error);
	return still_leads(dealer);
}

/* ---- strategies ---- */

static bool is_pinned(const struct dealer *dealer)
{
	return dealer->group.settings.named_consumer_strategy >= KURRENT_PINNED;
}

/* An event without a correlation ID is pinned by its stream, and a link by the stream of its target. */
static uint64_t pin_of(const struct dealer *dealer, const struct record *record)
{
	struct span metadata = record->metadata, key, value;
	struct scan_problem problem;

	if (dealer->group.settings.named_consumer_strategy == KURRENT_PINNED_BY_CORRELATION &&
	    metadata.size > 0) {
		struct scan_object object = {.end = metadata.data + metadata.size};

		object.at = scan_space(metadata.data, object.end);
		bool is_object = object.at < object.end && *object.at == '{';

		while (is_object && scan_member(&object, &key, &value, &problem) == 1)
			if (span_equal_string(key, "$correlationId") && value.data[0] == '"')
				return hash64(value.data, value.size);
	}
	const uint8_t *at =
		span_equal_string(record->type, KURRENT_LINK_TYPE) && record->data.size > 0
			? memchr(record->data.data, '@', record->data.size)
			: NULL;

	if (at != NULL)
		return hash64(at + 1, record->data.size - (size_t)(at + 1 - record->data.data));
	return hash64(record->stream.data, record->stream.size);
}

/* Rendezvous hashing: a member that joins or leaves moves only its own share of the streams. */
static struct dealer_member *choose_pinned(const struct dealer *dealer, uint64_t pin)
{
	struct dealer_member *member, *best = NULL;
	uint64_t best_score = 0;

	TAILQ_FOREACH (member, &dealer->members, in_dealer) {
		uint64_t pair[] = {pin, member->seed}, score = hash64(pair, sizeof pair);

		if (score >= best_score) {
			best = member;
			best_score = score;
		}
	}
	return best;
}

/* DispatchToSingle stays with a member until it is full. Returns NULL if no member has a free place. */
static struct dealer_member *choose(struct dealer *dealer, const struct held_event *event)
{
	if (is_pinned(dealer))
		return choose_pinned(dealer, event->pin);
	struct dealer_member *first = TAILQ_FIRST(&dealer->members), *start = first;

	if (dealer->last_served != NULL &&
	    dealer->group.settings.named_consumer_strategy == KURRENT_DISPATCH_TO_SINGLE)
		start = dealer->last_served;
	else if (dealer->last_served != NULL && TAILQ_NEXT(dealer->last_served, in_dealer) != NULL)
		start = TAILQ_NEXT(dealer->last_served, in_dealer);
	struct dealer_member *member = start;

	while (member_free_places(member) == 0) {
		member = TAILQ_NEXT(member, in_dealer) != NULL ? TAILQ_NEXT(member, in_dealer)
							       : first;
		if (member == start)
			return NULL;
	}
	dealer->last_served = member;
	return member;
}

/* ---- dealing ---- */

static void deal_unassigned(struct dealer *dealer)
{
	struct dealer_member *member;

	while (dealer->unassigned.count > 0 &&
	       (member = choose(dealer, TAILQ_FIRST(&dealer->unassigned.events))) != NULL)
		member_assign(member, event_queue_take(&dealer->unassigned), NULL);
}

static void deal_record(struct dealer *dealer, const struct record *record, bool is_accepted)
{
	uint64_t attempt = 1;

	(void)mp_next_u64(&dealer->attempts, &attempt);
	struct held_event *event =
		holdings_add(&dealer->holdings, dealer->lease, record->position, attempt);

	if (event == NULL)
		return;
	if (!is_accepted) {
		holdings_ack(&dealer->holdings, event);
		dealer->rejected++;
		return;
	}
	event->pin = pin_of(dealer, record);
	struct dealer_member *member = choose(dealer, event);

	if (member != NULL)
		member_assign(member, event, record);
	else
		event_queue_insert(&dealer->unassigned, event);
}

/* Deals the batch, or as much as the filter manages in one turn. Returns false after freeing the dealer. */
static bool deal_batch(struct dealer *dealer)
{
	struct record record;

	while (kurrent_next_record(&dealer->records, &record)) {
		enum kurrent_verdict verdict = kurrent_source_test(&dealer->source, &record);

		if (verdict == KURRENT_TOO_COSTLY) {
			end_members(dealer, GRPC_INVALID_ARGUMENT, KURRENT_TOO_COSTLY_TEXT);
			return false;
		}
		deal_record(dealer, &record,
			    verdict == KURRENT_ACCEPTED &&
				    record.version > dealer->group.first_revision);
		if (kurrent_filter_should_yield(dealer->source.filter)) {
			dealer_wake(dealer);
			return true;
		}
	}
	buffer_close(&dealer->batch);
	dealer->lease = 0;
	dealer->state = DEALER_IDLE;
	return true;
}

/* ---- fetching ---- */

static void pause_fetching(struct dealer *dealer)
{
	abandon_fetch(dealer);
	dealer->state = DEALER_PAUSED;
}

/* Handles a response of group_get. Returns false after freeing the dealer. */
static bool is_unchanged(struct dealer *dealer, bool failed, struct span answer)
{
	MP_UNPACK(map, answer);
	struct span metadata = {0};

	if (failed)
		return survives(dealer, answer);
	(void)mp_bytes(mp_get(map, "metadata"), &metadata);
	if (span_equal(metadata, buffer_span(&dealer->group.metadata)))
		return true;
	dealer_drop(dealer);
	return false;
}

static void on_checked(struct grpc_call *worker, void *arg, bool failed, struct span answer)
{
	struct dealer *dealer = grpc_state(worker);

	(void)arg;
	if (!is_unchanged(dealer, failed, answer))
		return;
	if (failed)
		pause_fetching(dealer);
	else
		dealer->state = DEALER_DEALING;
	dealer_wake(dealer);
}

static void on_fetched(struct grpc_call *worker, void *arg, bool failed, struct span answer)
{
	struct dealer *dealer = grpc_state(worker);

	(void)arg;
	if (failed ? !survives(dealer, answer) : !still_leads(dealer))
		return;
	if (failed) {
		pause_fetching(dealer);
		return;
	}
	buffer_append_span(&dealer->batch, answer);
	MP_UNPACK(map, buffer_span(&dealer->batch));

	dealer->records = mp_elements(mp_encoded(mp_get(map, "events")));
	dealer->attempts = mp_elements(mp_encoded(mp_get(map, "attempts")));
	dealer->rejected = 0;
	/* If the subscription has been deleted and created again, the old filter or start must not skip its events. */
	if (dealer->records.size > 0 &&
	    (dealer->source.filter != NULL || dealer->group.first_revision > 0)) {
		dealer->state = DEALER_CHECKING;
		kurrent_group_get(worker, &dealer->group, 0, 1, on_checked);
		return;
	}
	dealer->state = DEALER_DEALING;
	dealer_wake(dealer);
}

static void fetch(struct dealer *dealer)
{
	uint64_t limit = 0, waiting = dealer->unassigned.count;
	const struct dealer_member *member;
	struct buffer params = {0};

	TAILQ_FOREACH (member, &dealer->members, in_dealer) {
		limit += member_free_places(member);
		waiting += member->waiting.count + member->deferred.count;
	}
	if (limit == 0 || waiting >= WAITING_MAX)
		return;
	/* The batches grow while the filter rejects most events. */
	limit += 2 * (uint64_t)dealer->rejected;
	dealer->lease = random_u64() | 1;
	dealer->state = DEALER_FETCHING;
	mp_write_map(&params, 7);
	holdings_put_names(&dealer->holdings, dealer->lease, &params);
	mp_put_string(&params, "member", GROUP_DEALER_NAME);
	mp_put_u64(&params, "limit",
		   limit < LIMIT_GROUP_FETCH_EVENTS ? limit : LIMIT_GROUP_FETCH_EVENTS);
	mp_put_u64(&params, "max_bytes", FETCH_BYTES);
	mp_put_u64(&params, "wait_ms", FETCH_WAIT_MS);
	mp_put_u64(&params, "timeout_ms", FETCH_TIMEOUT_MS);
	grpc_invoke(dealer->worker, "group_fetch", buffer_span(&params), on_fetched, NULL);
	buffer_close(&params);
}

/* ---- turns and ticks ---- */

/* Failures are sent before the next fetch, so that retries precede new events. */
static void on_turn(struct grpc_call *worker)
{
	struct dealer *dealer = grpc_state(worker);
	struct dealer_member *member;

	deal_unassigned(dealer);
	if (dealer->state == DEALER_DEALING && !deal_batch(dealer))
		return;
	TAILQ_FOREACH (member, &dealer->members, in_dealer)
		member_serve(member);
	holdings_flush(&dealer->holdings, worker, dealer->lease);
	if (dealer->state == DEALER_IDLE)
		fetch(dealer);
}

void dealer_wake(struct dealer *dealer)
{
	grpc_when_drained(dealer->worker, on_turn);
}

static void on_renewed(struct grpc_call *worker, void *arg, bool failed, struct span answer)
{
	struct dealer *dealer = grpc_state(worker);

	if (!failed)
		holdings_renewed(&dealer->holdings, arg, answer);
}

static void on_watched(struct grpc_call *worker, void *arg, bool failed, struct span answer)
{
	struct dealer *dealer = grpc_state(worker);

	(void)arg;
	dealer->is_watching = false;
	(void)is_unchanged(dealer, failed, answer);
}

static void on_tick(struct grpc_call *worker)
{
	struct dealer *dealer = grpc_state(worker);
	int64_t now_ms = clock_monotonic_ms();
	struct dealer_member *member;

	if (!still_leads(dealer))
		return;
	TAILQ_FOREACH (member, &dealer->members, in_dealer) {
		member_check(member, now_ms);
		if (!is_pinned(dealer) && grpc_is_congested(member->call))
			member_give_back(member);
	}
	/* While the group does not respond, further requests would only pile up. */
	if (!dealer->is_watching) {
		holdings_renew(&dealer->holdings, worker, dealer->lease, on_renewed);
		kurrent_group_get(worker, &dealer->group, 0, 1, on_watched);
		dealer->is_watching = true;
	}
	if (dealer->state == DEALER_PAUSED)
		dealer->state = DEALER_IDLE;
	dealer_wake(dealer);
	grpc_after(worker, TICK_MS, on_tick);
}
