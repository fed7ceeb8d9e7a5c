#include "node/client_state/claim.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/client_state/claim_query.h"
#include "node/net/error_answer.h"
#include "node/read/system_read.h"
#include "node/request/methods.h"
#include "node/request/query_decode.h"
#include "node/write/append_answer.h"
#include "node/write/pending_write.h"
#include "storage/format/reasons.h"
#include <errno.h>
#include <stdio.h>

#define NS_OF_MS 1000000

struct failure {
	uint64_t checkpoint; /* the stored position when the failure was reported */
	uint64_t position;   /* of the event; 0: none */
	uint64_t head;       /* of the log, when the failure was reported or stored */
	size_t reason_bytes; /* 0: there is no failure */
	uint8_t reason[LIMIT_GROUP_REASON_BYTES];
};

/* What only the leader knows about a claim. */
struct claim_state {
	uint64_t until_ms;
	bool is_renewed; /* this leader has granted or renewed it */
	struct failure failure;
};

struct claims {
	uint64_t term;       /* the states are valid only in this term */
	struct map by_epoch; /* offsets in `states`; an epoch is a position, so it is unique */
	struct buffer states;
};

struct claim {
	struct pending_write write;   /* first */
	struct span consumer, holder; /* point into the request */
	uint64_t ttl_ms;
	struct span query;      /* the same; empty: none */
	bool widens, delivers;  /* `widen` is given, and is "deliver" */
	bool narrows;           /* `narrow` is true */
	uint64_t granted;       /* the epoch that this request has acquired, or 0 */
	struct failure failure; /* for claim_fail */
	bool releases, starts_at_end;
	bool is_current; /* a read barrier has shown that this node led after the request arrived */
	bool overtaken;  /* another claim came in between */
	uint64_t term;   /* in which this node leads; 0: not for certain */
	/* By the worker: what is stored. */
	int status;
	uint64_t head, position, epoch, stored_ttl_ms;
	uint64_t deleted_at;        /* the position of the checkpoint's deletion, or 0 */
	struct claim_query queries; /* loaded only if the request has a query */
	struct buffer hidden;
	struct failure stored_failure;
	uint8_t stored_holder[LIMIT_HOLDER_BYTES];
	size_t stored_holder_bytes; /* 0: nobody holds it */
	struct error error;
};

struct claims *claims_new(void)
{
	struct claims *claims = memory_zeroed(1, sizeof *claims);

	map_init(&claims->by_epoch);
	return claims;
}

void claims_free(struct claims *claims)
{
	map_close(&claims->by_epoch);
	buffer_close(&claims->states);
	memory_free(claims);
}

/* Returns the claim's state, which is valid until the next call. A claim that is new to this leader starts now. */
static struct claim_state *state_of(const struct claim *claim)
{
	struct claims *claims = claim->write.request->node->claims;

	if (claims->term != claim->term || claims->by_epoch.count >= LIMIT_CLAIMS) {
		map_clear(&claims->by_epoch);
		buffer_clear(&claims->states);
	}
	claims->term = claim->term;
	uint64_t offset = *map_put(&claims->by_epoch, span_of(&claim->epoch, sizeof claim->epoch),
				   claims->states.size);

	if (offset == claims->states.size) {
		const struct claim_state state = {.until_ms = (uint64_t)clock_monotonic_ms() +
							      claim->stored_ttl_ms};

		buffer_append(&claims->states, &state, sizeof state);
	}
	return (struct claim_state *)(void *)(claims->states.data + offset);
}

/* ---- answers ---- */

static void write_expires(const struct claim *claim, struct buffer *into, uint64_t until_ms)
{
	int64_t left_ms = (int64_t)until_ms - clock_monotonic_ms();

	mp_put_i64(into, "expires",
		   cluster_clock_ns(&claim->write.request->node->clock) + left_ms * NS_OF_MS);
}

/* The claim holds from now on for its ttl. */
static void answer_holder(struct claim *claim)
{
	struct buffer *answer = &claim->write.answer;
	struct claim_state *state = state_of(claim);
	bool has_passed = claim_query_count_passed(&claim->queries, claim->position) > 0;

	state->until_ms = (uint64_t)clock_monotonic_ms() + claim->ttl_ms;
	state->is_renewed = true;
	mp_write_map(answer, 4u + (claim->deleted_at > 0) + has_passed + (claim->hidden.size > 0));
	if (claim->hidden.size > 0) {
		mp_write_string(answer, "hidden");
		buffer_append_span(answer, buffer_span(&claim->hidden));
	}
	if (has_passed)
		claim_query_put_passed(&claim->queries, claim->position, answer);
	if (claim->deleted_at > 0)
		mp_put_bool(answer, "recreated", true);
	mp_put_u64(answer, "epoch", claim->epoch);
	mp_put_u64(answer, "position", claim->position);
	write_expires(claim, answer, state->until_ms);
	mp_put_u64(answer, "log_position", claim->epoch);
	claim->write.code = STATUS_OK;
	write_answer(&claim->write);
}

static void answer_held(struct claim *claim, uint64_t until_ms)
{
	struct buffer *answer = &claim->write.answer;
	int64_t left_ms = (int64_t)until_ms - clock_monotonic_ms();
	char message[LIMIT_HOLDER_BYTES + 64];

	snprintf(message, sizeof message,
		 "this consumer is claimed by '%.*s' until that claim expires",
		 (int)claim->stored_holder_bytes, (const char *)claim->stored_holder);
	error_answer_begin(answer, 3, STATUS_CLAIM_HELD, message);
	mp_put_str(answer, "holder", span_of(claim->stored_holder, claim->stored_holder_bytes));
	write_expires(claim, answer, until_ms);
	mp_put_u64(answer, "retry_after_ms", left_ms > 0 ? (uint64_t)left_ms : 0);
	claim->write.code = STATUS_CLAIM_HELD;
	write_answer(&claim->write);
}

/* A failure no longer applies once the checkpoint has passed its event, or has been moved back. */
static bool failure_applies(const struct failure *failure, uint64_t checkpoint)
{
	return failure->reason_bytes > 0 &&
	       (checkpoint == failure->checkpoint ||
		(checkpoint > failure->checkpoint && checkpoint < failure->position));
}

/*
 * A reason can quote its event, so it is erased with the event. The store knows an event in a copied hole as deleted only if a
 * stored reason names it, and the holder's reason is not stored yet.
 */
static bool is_reason_erased(struct store *store, const struct failure *failure)
{
	const struct record_place place = {.position = failure->position};
	struct buffer record = {0};
	struct error error;
	bool is_erased = store_is_reason_erased(store, failure->position, failure->head) ||
			 (store_has_erased_after(store, failure->head) &&
			  store_read_kept(store, &place, &record, &error) == -EIDRM);

	buffer_close(&record);
	return is_erased;
}

static struct span reason_of(const struct claim *claim, const struct failure *failure)
{
	return failure->position > 0 && is_reason_erased(claim->write.request->node->store, failure)
		       ? span_of_string(CLAIM_ERASED_REASON)
		       : span_of(failure->reason, failure->reason_bytes);
}

static void write_failure(struct claim *claim, const struct failure *failure)
{
	struct buffer *into = &claim->write.answer;

	mp_write_string(into, "failure");
	mp_write_map(into, failure->position > 0 ? 2 : 1);
	if (failure->position > 0)
		mp_put_u64(into, "position", failure->position);
	mp_put_str(into, "reason", reason_of(claim, failure));
}

static void answer_state(struct claim *claim)
{
	static const struct claim_state unclaimed;
	const struct claim_state *state = claim->epoch > 0 ? state_of(claim) : &unclaimed;
	bool is_held =
		claim->stored_holder_bytes > 0 && state->until_ms > (uint64_t)clock_monotonic_ms();
	const struct failure *failure =
		state->failure.reason_bytes > 0 ? &state->failure : &claim->stored_failure;
	bool has_failed = failure_applies(failure, claim->position);
	struct buffer *answer = &claim->write.answer;

	mp_write_map(answer, (is_held ? 3u : 0u) + has_failed);
	if (is_held) {
		mp_put_str(answer, "holder",
			   span_of(claim->stored_holder, claim->stored_holder_bytes));
		write_expires(claim, answer, state->until_ms);
		mp_put_bool(answer, "renewed", state->is_renewed);
	}
	if (has_failed)
		write_failure(claim, failure);
	claim->write.code = STATUS_OK;
	write_answer(&claim->write);
}

static void record_failure(struct claim *claim)
{
	bool is_holder = span_equal(span_of(claim->stored_holder, claim->stored_holder_bytes),
				    claim->holder);

	claim->failure.checkpoint = claim->position;
	claim->failure.head = claim->head;
	if (is_holder)
		state_of(claim)->failure = claim->failure;
	mp_write_map(&claim->write.answer, 1);
	mp_put_bool(&claim->write.answer, "recorded", is_holder);
	claim->write.code = STATUS_OK;
	write_answer(&claim->write);
}

/* ---- looking, on a worker ---- */

static int parse_stored(struct claim *claim, struct span bytes)
{
	struct system_checkpoint stored;
	struct record record;

	if (record_parse(bytes, &record) != 0 || system_checkpoint_parse(&record, &stored) != 0 ||
	    stored.holder.size > sizeof claim->stored_holder ||
	    stored.failure.size > sizeof claim->stored_failure.reason)
		return error_set(
			&claim->error, -EBADMSG,
			"cannot read the consumer's checkpoint: the stored record is corrupt");
	claim->deleted_at = stored.deleted ? record.position : 0;
	claim->position = stored.position;
	claim->epoch = stored.epoch;
	claim->stored_ttl_ms = stored.ttl_ms;
	buffer_append_span(&claim->hidden, stored.hidden);
	claim->stored_holder_bytes = stored.holder.size;
	if (stored.holder.size > 0)
		memcpy(claim->stored_holder, stored.holder.data, stored.holder.size);
	claim->stored_failure = (struct failure){.checkpoint = stored.position,
						 .position = stored.failed_at,
						 .head = record.position,
						 .reason_bytes = stored.failure.size};
	if (stored.failure.size > 0)
		memcpy(claim->stored_failure.reason, stored.failure.data, stored.failure.size);
	if (claim->query.size == 0 || !stored.has_query)
		return 0;
	return claim_query_load(&claim->queries, claim->write.request->node->store, claim->consumer,
				&stored, claim->query, &claim->error);
}

static int look(struct claim *claim)
{
	struct stream_status status;
	struct page page = {0};
	int rc = system_read_last(claim->write.request->node->store, SYSTEM_CHECKPOINT_PREFIX,
				  claim->consumer, &page, &status, &claim->error);

	claim->position = claim->epoch = claim->deleted_at = claim->stored_holder_bytes = 0;
	claim->stored_failure.reason_bytes = 0;
	claim->head = page.head;
	claim_query_clear(&claim->queries);
	buffer_clear(&claim->hidden);
	if (rc == 0 && page.count > 0)
		rc = parse_stored(claim, buffer_span(&page.records));
	buffer_close(&page.records);
	return rc;
}

static void on_looked(struct node_post *post);

static void run_look(struct work *work)
{
	struct claim *claim = (struct claim *)write_of_work(work);

	claim->status = look(claim);
	write_come_back(&claim->write, on_looked);
}

/* ---- deciding ---- */

static uint64_t term_of_leader(struct node *node)
{
	const struct replica_status *status = node_replica_status(node);

	return status->role == REPLICA_LEADER && status->ready ? status->term : 0;
}

/* A holder that has stopped cannot repeat its report to a new leader, so its release stores the report. */
static void add_failure(const struct claim *claim, struct system_checkpoint *checkpoint)
{
	const struct failure *failure = &state_of(claim)->failure;

	if (!failure_applies(failure, claim->position))
		return;
	checkpoint->failure = reason_of(claim, failure);
	checkpoint->failed_at = failure->position;
}

static bool changes_query(const struct claim *claim)
{
	return claim->queries.adds || claim->queries.drops;
}

static bool stores_query(const struct claim *claim)
{
	return changes_query(claim) || (claim->query.size > 0 && claim->queries.stored.size == 0);
}

/* What was seen must still be so when it is decided. */
static void propose(struct claim *claim)
{
	const struct checkpoint_section asked = {.claims = true, .if_position = claim->epoch};
	const uint64_t end = claim->deleted_at > 0 ? claim->deleted_at : claim->head;
	struct system_checkpoint checkpoint = {.position = claim->starts_at_end ? end : 0,
					       .ttl_ms = claim->ttl_ms,
					       .has_query = stores_query(claim),
					       .until = UINT64_MAX};
	struct buffer *item = &claim->write.item;
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct buffer text;

	if (claim->queries.adds && claim->delivers)
		checkpoint.until = claim_query_done_until(&claim->queries, claim->query);
	if (claim->releases)
		add_failure(claim, &checkpoint);
	else
		checkpoint.holder = claim->holder;
	buffer_init(&text);
	system_checkpoint_fields(claim->consumer, &checkpoint, id, &text, &fields);
	buffer_clear(item);
	size_t offset = command_item_begin(item);

	if (checkpoint.has_query)
		claim_query_add_record(&claim->queries, claim->consumer, claim->query, item);
	command_item_add_checkpoint_section(item, &asked, &fields);
	command_item_end(item, offset);
	buffer_close(&text);
	write_propose(&claim->write);
}

static void look_anew(struct claim *claim);

static void on_barrier(void *arg, uint64_t position)
{
	struct claim *claim = arg;

	claim->is_current = true;
	if (claim->write.request->answered)
		write_end(&claim->write);
	else if (position == REPLICA_NOT_LEADER)
		write_route_again(&claim->write);
	else
		look_anew(claim);
}

/* A declared change takes the claim at once, so that an instance with the former query handles no more events. */
static void change_query(struct claim *claim)
{
	const struct claim_query *queries = &claim->queries;
	struct request *request = claim->write.request;

	if (queries->adds && !claim->widens) {
		request_answer_invalid(
			request, "widen",
			"query is wider than the consumer's, so it can match events that the "
			"consumer has passed over; to change it, set 'widen' to \"deliver\" or "
			"\"skip\", which says what happens to such events");
	} else if (queries->drops && !claim->narrows) {
		request_answer_invalid(
			request, "narrow",
			"query is narrower than the consumer's, so this instance would pass over "
			"events; run the release that has the current query, or set 'narrow' if "
			"those events are no longer to be handled");
	} else if (queries->adds && !claim->delivers && queries->is_unfinished) {
		request_answer_invalid(
			request, "widen",
			"the consumer is still handling the earlier events of its last wider "
			"query; try again when it has caught up, or set 'widen' to \"deliver\"");
	} else {
		propose(claim);
		return;
	}
	write_end(&claim->write);
}

static void decide(struct claim *claim)
{
	struct span stored = span_of(claim->stored_holder, claim->stored_holder_bytes);
	bool held = stored.size > 0, own = held && span_equal(stored, claim->holder);
	uint64_t until_ms = held ? state_of(claim)->until_ms : 0;
	bool is_running = until_ms > (uint64_t)clock_monotonic_ms();

	if (changes_query(claim)) {
		change_query(claim);
	} else if (claim->delivers && claim->queries.stored.size == 0 && claim->position > 0) {
		request_answer_invalid(
			claim->write.request, "widen",
			"cannot deliver the earlier events of a wider query, because no query is "
			"stored for this consumer yet; run it once with its former query and "
			"without 'widen', and then widen it");
		write_end(&claim->write);
	} else if (held && !own && is_running) {
		answer_held(claim, until_ms);
	} else if (own && !claim->releases && !stores_query(claim) &&
		   (is_running || claim->epoch == claim->granted)) {
		answer_holder(claim);
	} else if (claim->releases && !own && !claim->is_current) {
		/* A deposed leader does not know the claims that its successor has granted. */
		replica_read_barrier(claim->write.request->node->replica, on_barrier, claim);
	} else if (claim->releases && !own) {
		mp_write_map(&claim->write.answer, 0);
		claim->write.code = STATUS_OK;
		write_answer(&claim->write);
	} else {
		propose(claim);
	}
}

static void on_looked(struct node_post *post)
{
	struct pending_write *write = write_of_post(post);
	struct claim *claim = (struct claim *)write;
	struct request *request = write->request;

	if (write_is_abandoned(write)) {
		write_end(write);
	} else if (claim->status != 0) {
		log_error(
			"claim",
			"cannot process a consumer claim: reading the consumer's checkpoint failed",
			"reason=\"%s\"", claim->error.message);
		request_answer_error(request, STATUS_INTERNAL, "%s", claim->error.message);
		write_end(write);
	} else if (claim->term == 0 || claim->term != term_of_leader(request->node)) {
		/* What was seen may lack what an earlier leader has decided. */
		write_route_again(write);
	} else if (request->method->handle == method_claim_get) {
		answer_state(claim);
	} else if (request->method->handle == method_claim_fail) {
		record_failure(claim);
	} else {
		decide(claim);
	}
}

/* Where it is applied. */
static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct claim *claim = (struct claim *)proposal;
	struct pending_write *write = &claim->write;

	write->code = outcome->code;
	claim->overtaken = outcome->code == STATUS_CHECKPOINT_CONFLICT &&
			   outcome->checkpoint_epoch != claim->epoch;
	if (claim->overtaken)
		return;
	claim->position = outcome->checkpoint_position;
	claim->epoch = outcome->checkpoint_epoch;
	if (outcome->code != STATUS_OK)
		append_answer_error(&write->answer, outcome, 0);
	else if (claim->releases)
		write_result_position(write, outcome);
}

static void look_anew(struct claim *claim)
{
	claim->term = term_of_leader(claim->write.request->node);
	write_on_worker(&claim->write, run_look);
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct claim *claim = (struct claim *)proposal;
	struct pending_write *write = &claim->write;

	if (result != PROPOSAL_DECIDED) {
		write_lost(write, result);
	} else if (claim->overtaken) {
		write->request->maybe_proposed = false; /* it did nothing */
		look_anew(claim);
	} else if (write->code == STATUS_OK &&
		   (changes_query(claim) || claim->queries.is_unfinished)) {
		claim->granted = claim->epoch;
		look_anew(claim); /* only the stored records say what has been passed */
	} else if (write->code == STATUS_OK && !claim->releases) {
		answer_holder(claim);
	} else {
		write_answer(write);
	}
}

/* ---- the way in ---- */

static bool get_name(struct request *request, const char *name, size_t bytes_max,
		     struct span *value)
{
	if (!request_arg_name(request, name, bytes_max, value))
		return false;
	return request_arg_check(
		request, name, value->size == 0 ? "is missing" : text_stream_name_problem(*value));
}

static bool get_failure(struct request *request, struct failure *failure)
{
	struct span reason = {0};

	if (!request_arg_u64(request, "position", 1, UINT64_MAX, &failure->position) ||
	    !request_arg_name(request, "reason", sizeof failure->reason, &reason) ||
	    !request_arg_check(request, "reason",
			       reason.size == 0 || !text_is_utf8(reason)
				       ? "must be a string of 1 to 200 bytes"
				       : NULL))
		return false;
	memcpy(failure->reason, reason.data, reason.size);
	failure->reason_bytes = reason.size;
	return true;
}

static bool get_query(struct request *request, struct claim *claim)
{
	struct span widen = {0};
	struct query query;
	bool is_given = false;

	query_init(&query);
	bool is_valid = query_from_request(request, &query, &is_given);

	query_close(&query);
	if (!is_valid || !request_arg_str(request, "widen", &widen) ||
	    !request_arg_bool(request, "narrow", &claim->narrows) ||
	    (is_given && !request_arg_raw(request, "query", &claim->query)))
		return false;
	claim->widens = arguments_given(&request->arguments, "widen");
	claim->delivers = span_equal_string(widen, "deliver");
	if (claim->widens && !claim->delivers && !span_equal_string(widen, "skip"))
		return request_arg_check(request, "widen", "must be \"deliver\" or \"skip\"");
	if (claim->widens && !is_given)
		return request_arg_check(request, "widen", "requires 'query'");
	if (claim->narrows && !is_given)
		return request_arg_check(request, "narrow", "requires 'query'");
	/* Clients leave out a `query` that is rejected, for the sake of clusters that cannot store it. */
	return request_arg_check(request, "consumer",
				 claim->query.size > LIMIT_GROUP_QUERY_BYTES
					 ? "has a query of more than 64 KiB; select its events by "
					   "categories, tags or a stream prefix"
					 : NULL);
}

static bool get_arguments(struct claim *claim)
{
	struct request *request = claim->write.request;

	if (!get_name(request, "consumer", LIMIT_CONSUMER_BYTES, &claim->consumer))
		return false;
	if (request->method->handle == method_claim_get)
		return true;
	if (!get_name(request, "holder", LIMIT_HOLDER_BYTES, &claim->holder))
		return false;
	if (request->method->handle == method_claim_fail)
		return get_failure(request, &claim->failure);
	return claim->releases ||
	       (request_arg_bool(request, "at_end", &claim->starts_at_end) &&
		get_query(request, claim) &&
		request_arg_u64(request, "ttl_ms", 1, LIMIT_TIMEOUT_MS_MAX, &claim->ttl_ms) &&
		request_arg_required(request, "ttl_ms",
				     "the time after which the claim expires "
				     "unless it is renewed"));
}

static void begin(struct pending_write *write)
{
	struct claim *claim = (struct claim *)write;

	claim->releases = write->request->method->handle == method_release;
	if (get_arguments(claim))
		look_anew(claim);
	else
		write_end(write);
}

static void close_claim(struct pending_write *write)
{
	struct claim *claim = (struct claim *)write;

	claim_query_clear(&claim->queries);
	buffer_close(&claim->hidden);
}

void method_claim(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct claim),
		.begin = begin,
		.decided = on_decided,
		.done = on_done,
		.close = close_claim,
	};

	write_route(request, &kind);
}

void method_release(struct request *request)
{
	method_claim(request);
}

void method_claim_fail(struct request *request)
{
	method_claim(request);
}

void method_claim_get(struct request *request)
{
	method_claim(request);
}
