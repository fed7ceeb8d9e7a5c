#include "client/tool/commands/timer_scheduler.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "client/c/client.h"
#include "client/tool/commands/timer_batch.h"
#include "client/tool/commands/timer_parked.h"

#include <inttypes.h>
#include <unistd.h>

#define NS_PER_S   INT64_C(1000000000)
#define CLAIM_MS   10000u
#define CALL_MS    (CLAIM_MS / 2) /* the longest timeout: the claim is renewed only between calls */
#define STANDBY_MS (CLAIM_MS / 10)
#define RELEASE_MS 1000u
#define REST_MS    500u /* after a failure */
#define POLL_MS    100  /* how soon a request to stop is noticed */
#define LONG_GAP_S                                                                                 \
	3600 /* beyond this, reading all timers can be cheaper than looking up each second */
#define QUERY_ITEMS                                                                                \
	64 /* a query has one item for each second, and a node accepts at most this many */

struct scheduler {
	const struct tool *tool;
	const atomic_bool *stop;
	const char *category;
	char name[LIMIT_STREAM_NAME_BYTES + 16], group[LIMIT_STREAM_NAME_BYTES + 16], holder[160];
	bool has_warned_of_types, has_warned_of_retention, has_reported_outage, is_standing_by;

	/* Is kept after a failure, because it knows members that the URL may not name. */
	struct annal_client *client;

	/* These begin again after each failure. */
	uint64_t epoch, stored; /* of the checkpoint; the epoch is 0 until the claim is held */
	uint64_t seen;
	int64_t swept_s;
	int64_t newest_s;            /* the timestamp of the newest followed event */
	int64_t sweep_ms, renew_ms;  /* when each is due */
	struct timer_batch followed; /* events after `seen` */
	struct timer_batch found;    /* by a sweep */
	struct timer_parked parked;
};

static void rest(const struct scheduler *scheduler, uint32_t ms)
{
	for (uint32_t slept_ms = 0; slept_ms < ms && !*scheduler->stop; slept_ms += POLL_MS)
		usleep(POLL_MS * 1000);
}

static void report_outage(struct scheduler *scheduler)
{
	if (!scheduler->has_reported_outage)
		tool_complain("%s: %s; trying again", scheduler->name,
			      annal_client_error(scheduler->client)->message);
	scheduler->has_reported_outage = true;
}

static struct annal_query_item category_item(const struct scheduler *scheduler)
{
	return (struct annal_query_item){.categories = {&scheduler->category, 1}};
}

/* ---- the claim ---- */

/*
 * Waits until this process holds the claim. The client accepts a restored or recreated store only meanwhile, because the
 * positions that follow from the claim are valid in one store alone.
 */
static enum annal_code acquire(struct scheduler *scheduler)
{
	struct annal_claim claim;
	enum annal_code code;

	scheduler->client->keeps_cluster_id = false;
	while ((code = annal_claim(scheduler->client, scheduler->name, scheduler->holder, CLAIM_MS,
				   &claim)) == ANNAL_CLAIM_HELD) {
		struct annal_bytes other = annal_client_error(scheduler->client)->what;

		if (!scheduler->is_standing_by || scheduler->has_reported_outage)
			tool_complain("%s: standing by while %.*s fires the timers",
				      scheduler->name, (int)other.size, (const char *)other.data);
		scheduler->is_standing_by = true;
		scheduler->has_reported_outage = false;
		rest(scheduler, STANDBY_MS);
		if (*scheduler->stop)
			return ANNAL_INTERRUPTED;
	}
	if (code != ANNAL_OK)
		return code;
	scheduler->client->keeps_cluster_id = true;
	scheduler->is_standing_by = false;
	scheduler->epoch = claim.epoch;
	scheduler->stored = scheduler->seen = claim.position;
	scheduler->renew_ms = clock_monotonic_ms() + CLAIM_MS / 3;
	annal_client_observe(scheduler->client, claim.position);
	return ANNAL_OK;
}

/* Runs between steps: notices a request to stop, and renews the claim when that is due. */
static enum annal_code keep_claim(struct scheduler *scheduler)
{
	struct annal_claim claim;

	if (*scheduler->stop)
		return ANNAL_INTERRUPTED;
	if (clock_monotonic_ms() < scheduler->renew_ms)
		return ANNAL_OK;
	scheduler->renew_ms = clock_monotonic_ms() + CLAIM_MS / 3;
	enum annal_code code = annal_claim(scheduler->client, scheduler->name, scheduler->holder,
					   CLAIM_MS, &claim);

	if (code == ANNAL_OK &&
	    (claim.epoch != scheduler->epoch || claim.position != scheduler->stored))
		return client_fail(scheduler->client, ANNAL_CHECKPOINT_CONFLICT,
				   "its claim has expired, or its checkpoint was moved");
	return code;
}

/*
 * Returns true, after a rest, if a write that ended with this code should be repeated. Under a rate limit, starting again from
 * the checkpoint would use up the rate on timers that have already fired. Replaces the code if the claim cannot be kept.
 */
static bool waits_out(struct scheduler *scheduler, enum annal_code *code)
{
	if (*code != ANNAL_OVERLOADED && *code != ANNAL_TIMEOUT)
		return false;
	report_outage(scheduler);
	rest(scheduler, REST_MS);
	*code = keep_claim(scheduler);
	return *code == ANNAL_OK;
}

/* Calls `claim_fail` with a reason, or else `release`. If that fails, the claim expires. */
static void tell_leader(const struct scheduler *scheduler, const char *reason)
{
	struct buffer params = {0};
	struct annal_bytes result;

	mp_write_map(&params, reason != NULL ? 4 : 3);
	mp_put_string(&params, "consumer", scheduler->name);
	mp_put_string(&params, "holder", scheduler->holder);
	mp_put_u64(&params, "timeout_ms", RELEASE_MS);
	if (reason != NULL)
		mp_put_string(&params, "reason", reason);
	(void)annal_call(scheduler->client, ANNAL_TARGET_LEADER,
			 reason != NULL ? "claim_fail" : "release",
			 decode_bytes(buffer_span(&params)), &result);
	buffer_close(&params);
}

static enum annal_code store_checkpoint(struct scheduler *scheduler)
{
	const struct annal_checkpoint checkpoint = {.consumer = scheduler->name,
						    .position = scheduler->seen,
						    .epoch = scheduler->epoch};
	enum annal_code code;

	if (scheduler->seen == scheduler->stored)
		return ANNAL_OK;
	do
		code = annal_checkpoint_put(scheduler->client, &checkpoint, &scheduler->stored);
	while (waits_out(scheduler, &code));
	if (code == ANNAL_OK)
		scheduler->stored = scheduler->seen;
	return code;
}

/* Fires a batch's timers that are due after `after_s` and by `until_s`, and empties the batch. */
static enum annal_code fire(struct scheduler *scheduler, struct timer_batch *batch, int64_t after_s,
			    int64_t until_s)
{
	enum annal_code code;

	do
		code = timer_batch_fire(batch, scheduler->client, after_s, until_s);
	while (waits_out(scheduler, &code));
	timer_batch_clear(batch);
	return code;
}

/* ---- sweeping ---- */

/* Lowers the time to the timestamp of an append that stores nothing. annal_append() requires more than a condition. */
static enum annal_code limit_to_timestamp(const struct scheduler *scheduler, int64_t *now_ns)
{
	struct buffer params = {0};
	struct annal_bytes result;
	int64_t created_ns = 0;

	mp_write_map(&params, 1);
	mp_put_map(&params, "condition", 1);
	mp_put_array(&params, "fail_if", 1);
	mp_write_map(&params, 2);
	mp_put_array(&params, "streams", 1);
	mp_write_string(&params, scheduler->name);
	mp_put_array(&params, "types", 1);
	mp_write_string(&params, "annal.Never");
	enum annal_code code = annal_call(scheduler->client, ANNAL_TARGET_LEADER, "append",
					  decode_bytes(buffer_span(&params)), &result);

	buffer_close(&params);
	if (code != ANNAL_OK)
		return code;
	MP_UNPACK(appended, decode_span(result));

	if (!mp_i64(mp_get(appended, "created"), &created_ns))
		return client_fail(scheduler->client, ANNAL_BAD_ANSWER,
				   "the node sent no timestamp");
	if (created_ns < *now_ns)
		*now_ns = created_ns;
	return ANNAL_OK;
}

/* Gets the cluster's time, according to the leader. */
static enum annal_code read_clock(const struct scheduler *scheduler, int64_t *now_ns)
{
	struct annal_bytes result;
	enum annal_code code = annal_call(scheduler->client, ANNAL_TARGET_LEADER, "ping",
					  (struct annal_bytes){0}, &result);

	if (code != ANNAL_OK)
		return code;
	MP_UNPACK(pong, decode_span(result));
	const msgpack_object *others = mp_get(pong, "other_members");

	if (mp_i64(mp_get(pong, "cluster_time"), now_ns))
		return ANNAL_OK;
	if (!mp_i64(mp_get(pong, "time"), now_ns))
		return client_fail(scheduler->client, ANNAL_BAD_ANSWER, "the node sent no time");
	if (mp_equals(mp_get(pong, "role"), "leader") && others != NULL && mp_count(others) == 0)
		return ANNAL_OK;
	return limit_to_timestamp(scheduler, now_ns); /* no other voter has confirmed the time */
}

/* Fires the timers up to `seen` that match the query and are due after `swept_s` and by `until_s`, which becomes `swept_s`. */
static enum annal_code fire_matching(struct scheduler *scheduler, const struct annal_query *query,
				     int64_t until_s)
{
	struct annal_read read = {.query = query, .limit = TIMER_BATCH_EVENTS};
	enum annal_code code = ANNAL_OK;

	for (bool is_done = scheduler->seen == 0; code == ANNAL_OK && !is_done;) {
		struct annal_page *page;

		code = annal_read_to(scheduler->client, &read, scheduler->seen, &page);
		if (code != ANNAL_OK)
			break;
		for (size_t i = 0; i < page->count && i < TIMER_BATCH_EVENTS; i++)
			timer_batch_add(&scheduler->found, &page->events[i]);
		is_done = page->end || page->next > scheduler->seen;
		read.from = page->next;
		annal_page_free(page);
		code = fire(scheduler, &scheduler->found, scheduler->swept_s, until_s);
		if (code == ANNAL_OK)
			code = keep_claim(scheduler);
	}
	if (code == ANNAL_OK)
		scheduler->swept_s = until_s;
	return code;
}

/* Reads all timers, if there are fewer of them than seconds to look up. */
static enum annal_code sweep_long_gap(struct scheduler *scheduler, int64_t now_s)
{
	struct annal_query_item item = category_item(scheduler);
	const struct annal_query every = {&item, 1};
	const char *type = TIMER_SET;
	uint64_t count;

	item.types = (struct annal_strings){&type, 1};
	enum annal_code code = annal_count(scheduler->client, &every, &count);

	if (code == ANNAL_OK && (uint64_t)(now_s - scheduler->swept_s) > count)
		code = fire_matching(scheduler, &every, now_s);
	return code;
}

static enum annal_code sweep_seconds(struct scheduler *scheduler, int64_t now_s)
{
	struct annal_query_item items[QUERY_ITEMS];
	char texts[QUERY_ITEMS][TIMER_TAG_BYTES];
	const char *tags[QUERY_ITEMS];
	int64_t second = scheduler->swept_s;
	size_t count = 0;

	for (; count < QUERY_ITEMS && second < now_s; count++) {
		timer_format_tag(++second, texts[count]);
		tags[count] = texts[count];
		items[count] = category_item(scheduler);
		items[count].tags = (struct annal_strings){&tags[count], 1};
	}
	return fire_matching(scheduler, &(struct annal_query){items, count}, second);
}

static enum annal_code sweep(struct scheduler *scheduler)
{
	int64_t now_ns = 0;
	enum annal_code code;

	do
		code = read_clock(scheduler, &now_ns);
	while (waits_out(scheduler, &code));
	int64_t now_s = now_ns / NS_PER_S;

	if (code != ANNAL_OK)
		return code;
	scheduler->sweep_ms = clock_monotonic_ms() + 1000 - now_ns % NS_PER_S / 1000000;
	if (now_s < scheduler->swept_s) /* the clock has gone back */
		scheduler->swept_s = now_s;
	if (now_s - scheduler->swept_s > LONG_GAP_S)
		code = sweep_long_gap(scheduler, now_s);
	while (code == ANNAL_OK && scheduler->swept_s < now_s)
		code = sweep_seconds(scheduler, now_s);
	if (code == ANNAL_OK && scheduler->newest_s <= scheduler->swept_s)
		code = store_checkpoint(scheduler);
	if (code == ANNAL_OK)
		timer_parked_skip_obsolete(&scheduler->parked, scheduler->client, scheduler->group);
	return code;
}

/* ---- following ---- */

/* Gets a page with the last matching event up to a position. It is NULL if there is none. */
static enum annal_code read_last(const struct scheduler *scheduler,
				 const struct annal_query_item *item, uint64_t position,
				 struct annal_page **page)
{
	const struct annal_query query = {item, 1};
	struct annal_read read = {.query = &query, .from = position, .backward = true, .limit = 1};

	*page = NULL;
	annal_client_observe(scheduler->client, position);
	while (read.from > 0) {
		enum annal_code code = annal_read(scheduler->client, &read, page);

		if (code != ANNAL_OK || (*page)->count > 0)
			return code;
		read.from = (*page)->end ? 0 : (*page)->next;
		annal_page_free(*page);
		*page = NULL;
	}
	return ANNAL_OK;
}

static void take_event(struct scheduler *scheduler, const struct annal_event *event, bool is_erased)
{
	struct span type = decode_span(event->type);
	int stream_size = (int)event->stream.size;
	const char *stream = event->stream.data;
	int64_t due_s;

	if (span_equal_string(type, TIMER_SET)) {
		if (!is_erased && !timer_get_due(event, &due_s))
			tool_complain(
				"%s: the timer at position %" PRIu64 " (stream %.*s) has no valid "
				"due time, and will never fire; set it again with exactly one "
				"tag like " TIMER_TAG_PREFIX "2027-03-01T09:00:00Z",
				scheduler->name, event->position, stream_size, stream);
	} else if (!span_equal_string(type, TIMER_CANCELED) &&
		   !span_equal_string(type, TIMER_DUE) && !scheduler->has_warned_of_types) {
		scheduler->has_warned_of_types = true;
		tool_complain("%s: the event at position %" PRIu64 " (stream %.*s) is not a timer "
			      "event, and cancels its stream's timer; give timers a category of "
			      "their own",
			      scheduler->name, event->position, stream_size, stream);
	}
	timer_parked_note(&scheduler->parked, event);
	timer_batch_add(&scheduler->followed, event);
	if (event->created_ns / NS_PER_S > scheduler->newest_s)
		scheduler->newest_s = event->created_ns / NS_PER_S;
}

/* An undeleted timer may have become due while no sweep could find it. */
static enum annal_code take_life(struct scheduler *scheduler, const struct annal_item *item)
{
	struct annal_query_item of_stream = category_item(scheduler);
	char name[LIMIT_STREAM_NAME_BYTES + 1];
	const char *stream = name;
	struct annal_page *page;

	if (!span_equal_string(decode_span(item->event.type), "undeleted"))
		return ANNAL_OK;
	tool_copy_text(name, sizeof name, item->event.stream);
	of_stream.streams = (struct annal_strings){&stream, 1};
	enum annal_code code = read_last(scheduler, &of_stream, item->position, &page);

	if (code == ANNAL_OK && page != NULL) {
		take_event(scheduler, &page->events[0], true); /* it was reported when it arrived */
		annal_page_free(page);
	}
	return code;
}

/* Waits briefly for items, and takes those that have arrived. Sets `position` to that of the last one. */
static enum annal_code take_items(struct scheduler *scheduler,
				  struct annal_subscription *subscription, uint64_t *position)
{
	int64_t left_ms = scheduler->sweep_ms - clock_monotonic_ms();
	uint32_t wait_ms = left_ms < 0 ? 0 : left_ms < POLL_MS ? (uint32_t)left_ms : POLL_MS;
	enum annal_code code = ANNAL_OK;
	struct annal_item item;

	for (uint32_t count = 0; code == ANNAL_OK && count < TIMER_BATCH_EVENTS; count++) {
		code = annal_subscription_next(subscription, count == 0 ? wait_ms : 0, &item);
		if (code != ANNAL_OK || item.kind == ANNAL_ITEM_NONE)
			break;
		if (item.kind == ANNAL_ITEM_EVENT)
			take_event(scheduler, &item.event,
				   annal_subscription_is_erased(subscription, item.position));
		else if (item.kind == ANNAL_ITEM_LIFE)
			code = take_life(scheduler, &item);
		if (item.position > *position)
			*position = item.position;
	}
	return code;
}

static enum annal_code follow(struct scheduler *scheduler, struct annal_subscription *subscription)
{
	for (;;) {
		uint64_t position = scheduler->seen;
		enum annal_code code = take_items(scheduler, subscription, &position);

		if (code == ANNAL_OK)
			code = keep_claim(scheduler);
		/* This comes before the firing, because the clock may have gone back meanwhile. */
		if (code == ANNAL_OK && clock_monotonic_ms() >= scheduler->sweep_ms)
			code = sweep(scheduler);
		if (code == ANNAL_OK)
			code = fire(scheduler, &scheduler->followed, TIMER_BEFORE_ALL,
				    scheduler->swept_s);
		if (code != ANNAL_OK)
			return code;
		scheduler->seen = position;
		annal_client_observe(scheduler->client, position);
	}
}

/* ---- starting and restarting ---- */

static enum annal_code warn_of_retention(struct scheduler *scheduler)
{
	struct annal_retention policy = {0};
	enum annal_code code = ANNAL_OK;

	if (!scheduler->has_warned_of_retention)
		code = annal_retention_get(scheduler->client, NULL, scheduler->category, &policy);
	if (code != ANNAL_OK)
		return code;
	scheduler->has_warned_of_retention = true;
	if (policy.max_age_s > 0)
		tool_complain(
			"%s: the category's retention policy deletes timers that wait for more "
			"than %" PRIu64 " s; remove it",
			scheduler->name, policy.max_age_s);
	if (policy.max_count > 0)
		tool_complain(
			"%s: with the category's count limit, replaying a consumer that sets "
			"timers revives canceled and fired ones; run `annal retention remove %s "
			"--category`, and see the timers guide",
			scheduler->name, scheduler->category);
	return ANNAL_OK;
}

static enum annal_code resume(struct scheduler *scheduler)
{
	const struct annal_query_item item = category_item(scheduler);
	struct annal_page *page;
	enum annal_code code = read_last(scheduler, &item, scheduler->seen, &page);

	if (code != ANNAL_OK)
		return code;
	scheduler->newest_s = page != NULL ? page->events[0].created_ns / NS_PER_S : 0;
	scheduler->swept_s = page != NULL ? scheduler->newest_s : TIMER_SECOND_MAX;
	annal_page_free(page);
	return sweep(scheduler);
}

/* Returns the error that has ended the work, or ANNAL_INTERRUPTED. */
static enum annal_code work(struct scheduler *scheduler)
{
	const struct annal_query_item item = category_item(scheduler);
	const struct annal_subscribe_options options = {
		.size = sizeof options, .life = true, .partial = true};
	struct annal_subscription *subscription = NULL;
	enum annal_code code = acquire(scheduler);
	const struct annal_subscribe subscribe = {.query = &(struct annal_query){&item, 1},
						  .after = scheduler->seen};

	if (code == ANNAL_OK)
		code = annal_subscribe_with(scheduler->client, &subscribe, &options, &subscription);
	if (code == ANNAL_OK && annal_subscription_is_narrowed(subscription))
		code = client_fail(scheduler->client, ANNAL_ACCESS_DENIED,
				   "this account may not read all timers; grant it writer:%s-*",
				   scheduler->category);
	if (code == ANNAL_OK)
		code = warn_of_retention(scheduler);
	if (code == ANNAL_OK)
		code = resume(scheduler);
	if (code == ANNAL_OK) {
		tool_complain("%s: firing the timers", scheduler->name);
		scheduler->has_reported_outage = false;
		code = follow(scheduler, subscription);
	}
	annal_subscription_free(subscription);
	return code;
}

static bool is_passing(enum annal_code code)
{
	return tool_exit_for(code) == TOOL_UNREACHABLE || code == ANNAL_INTERRUPTED ||
	       code == ANNAL_CLAIM_HELD || code == ANNAL_CHECKPOINT_CONFLICT ||
	       code == ANNAL_OTHER_STORE || code == ANNAL_INTERNAL;
}

/* Works until a failure or a request to stop. Returns TOOL_DONE unless the failure is permanent. */
static enum tool_exit run_once(struct scheduler *scheduler)
{
	enum tool_exit outcome = TOOL_DONE;

	if (scheduler->client == NULL)
		scheduler->client = tool_connect(scheduler->tool, scheduler->tool->url, "");
	if (scheduler->client == NULL)
		return TOOL_USAGE;
	scheduler->client->options.session = true; /* a sweep must find every timer up to `seen` */
	if (scheduler->client->options.timeout_ms > CALL_MS)
		scheduler->client->options.timeout_ms = CALL_MS;
	enum annal_code code = work(scheduler);

	if (!is_passing(code)) {
		outcome = tool_failed(scheduler->client, scheduler->name);
		tell_leader(scheduler, annal_code_name(code));
	} else if (code != ANNAL_INTERRUPTED) {
		report_outage(scheduler);
	}
	if (outcome == TOOL_DONE)
		rest(scheduler, REST_MS);
	if ((outcome != TOOL_DONE || *scheduler->stop) && !scheduler->is_standing_by)
		tell_leader(scheduler, NULL);
	timer_batch_clear(&scheduler->followed);
	timer_parked_close(&scheduler->parked);
	return outcome;
}

/* The holder is unique, and tells an operator where the scheduler runs. */
static void name_holder(struct scheduler *scheduler)
{
	char host[256] = "", shown[65], text[ANNAL_ID_TEXT_BYTES];
	uint8_t id[ANNAL_ID_BYTES];

	(void)gethostname(host, sizeof host - 1);
	text_copy_printable(span_of_string(host), shown, sizeof shown);
	annal_new_id(id);
	annal_id_format(id, text);
	snprintf(scheduler->holder, sizeof scheduler->holder, "%s:%d:%s", shown, (int)getpid(),
		 text);
}

enum tool_exit timer_scheduler_run(const struct tool *tool, const char *category,
				   const atomic_bool *stop)
{
	struct scheduler *scheduler = memory_zeroed(1, sizeof *scheduler);
	enum tool_exit outcome = TOOL_DONE;

	scheduler->tool = tool;
	scheduler->stop = stop;
	scheduler->category = category;
	snprintf(scheduler->name, sizeof scheduler->name, "%s-scheduler", category);
	snprintf(scheduler->group, sizeof scheduler->group, "%s-handler", category);
	name_holder(scheduler);
	while (outcome == TOOL_DONE && !*stop)
		outcome = run_once(scheduler);
	annal_client_free(scheduler->client);
	memory_free(scheduler);
	return outcome;
}
