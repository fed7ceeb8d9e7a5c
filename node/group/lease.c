#include "node/group/lease.h"

#include "base/container_of.h"
#include "base/memory.h"

#include <stdlib.h>

#define RETRY_DOUBLINGS_MAX 6u
#define FAILURES_MAX        1000000000u
/* How many failed keys one deal passes over to fill its batches. */
#define PASSED_OVER_MAX 32u

static const struct group_options *options_of(const struct group_table *table)
{
	return &table->definition->settings.options;
}

/* ---- leases ---- */

struct group_lease *group_lease_find(const struct group_table *table, struct span name)
{
	struct hash_table_link *link =
		hash_table_first(&table->leases_by_name, hash_table_hash(name));

	for (; link != NULL; link = hash_table_next(link))
		if (span_equal(CONTAINER_OF(link, struct group_lease, link)->name, name))
			return CONTAINER_OF(link, struct group_lease, link);
	return NULL;
}

struct group_lease *group_lease_new(struct group_table *table, struct span name, struct span member,
				    uint64_t number, int64_t now_ms)
{
	struct group_lease *lease = memory_zeroed(1, sizeof *lease + name.size + member.size);
	uint8_t *text = (uint8_t *)(lease + 1);

	memcpy(text, name.data, name.size);
	if (member.size > 0)
		memcpy(text + name.size, member.data, member.size);
	lease->name = span_of(text, name.size);
	lease->member = span_of(text + name.size, member.size);
	lease->number = number;
	lease->begun_ms = now_ms;
	lease->expires_ms = now_ms + (int64_t)options_of(table)->lease_ms;
	TAILQ_INIT(&lease->keys);
	TAILQ_INSERT_TAIL(&table->leases, lease, in_table);
	hash_table_put(&table->leases_by_name, &lease->link, hash_table_hash(name));
	if (number > table->last_lease_number)
		table->last_lease_number = number;
	return lease;
}

void group_lease_end_if_empty(struct group_table *table, struct group_lease *lease)
{
	if (lease == NULL || lease->held > 0)
		return;
	TAILQ_REMOVE(&table->leases, lease, in_table);
	hash_table_remove(&table->leases_by_name, &lease->link);
	memory_free(lease);
}

void group_lease_add(struct group_table *table, struct group_lease *lease,
		     struct group_entry *entry)
{
	entry->is_leased = true;
	entry->key->lease = lease;
	entry->key->leased++;
	lease->held++;
	table->leased_count++;
	group_table_note_change(table, entry);
}

/* Takes the unlocked entries of an unqueued key out of its lease. */
static void release_key(struct group_table *table, struct group_key *key)
{
	for (struct group_entry *entry = key->first; entry != NULL && entry->is_leased;
	     entry = entry->next) {
		if (entry->is_locked)
			continue;
		entry->is_leased = false;
		key->leased--;
		key->lease->held--;
		table->leased_count--;
		group_table_note_change(table, entry);
	}
}

static void release_lease(struct group_table *table, struct group_lease *lease)
{
	struct group_key *last = TAILQ_LAST(&lease->keys, group_keys), *key = NULL;

	lease->is_released = true;
	/* A key with locked entries returns to the end of the list. */
	for (bool is_last = last == NULL; !is_last;) {
		key = TAILQ_FIRST(&lease->keys);
		is_last = key == last;
		group_key_unqueue(table, key);
		release_key(table, key);
		group_key_requeue(table, key);
	}
}

static void release_other_keys(struct group_table *table, struct group_lease *lease,
			       const struct group_ack *ack)
{
	struct group_key *key;
	uint32_t count = 0;

	TAILQ_FOREACH (key, &lease->keys, in_state) {
		key->next_to_ack = NULL;
		count++;
	}
	for (uint32_t i = 0; i < ack->kept_count; i++) {
		struct group_entry *entry = group_table_find(table, ack->kept[i]);

		if (entry != NULL && entry->is_leased && entry->key->lease == lease)
			entry->key->next_to_ack = entry;
	}
	/* A key that stays leased returns to the end of the list. */
	while (count-- > 0 && (key = TAILQ_FIRST(&lease->keys)) != NULL) {
		group_key_unqueue(table, key);
		if (key->next_to_ack == NULL)
			release_key(table, key);
		group_key_requeue(table, key);
	}
}

static void renew_lease(struct group_table *table, struct group_lease *lease, int64_t now_ms)
{
	lease->expires_ms = now_ms + (int64_t)options_of(table)->lease_ms;
	TAILQ_REMOVE(&table->leases, lease, in_table);
	TAILQ_INSERT_TAIL(&table->leases, lease, in_table);
}

void group_leases_restart(struct group_table *table, int64_t now_ms)
{
	struct group_lease *lease;

	TAILQ_FOREACH (lease, &table->leases, in_table)
		lease->expires_ms = now_ms + (int64_t)options_of(table)->lease_ms;
}

/* ---- dealing ---- */

/* Returns the oldest key of a heap. If that one is not due, then none is, and the result is NULL. */
static struct group_key *next_due(const struct group_table *table, const struct buffer *heap,
				  const struct group_deal *deal)
{
	struct group_key *key = group_heap_top(heap);

	return key != NULL && group_entry_is_due(table, key->first, deal->horizon_ns) ? key : NULL;
}

static void deal_entry(struct group_table *table, struct group_entry *entry,
		       struct group_demand *demand, int64_t now_ms)
{
	if (demand->lease == NULL) {
		demand->lease = group_lease_new(table, demand->lease_name, demand->member,
						table->last_lease_number + 1, now_ms);
		demand->lease->is_new = true;
	} else if (demand->bytes + entry->bytes > demand->bytes_max) {
		demand->is_full = true;
		return;
	}
	group_lease_add(table, demand->lease, entry);
	demand->bytes += entry->bytes;
	/* An event that has failed before is leased alone, so that it cannot take others down with it. */
	demand->is_full = demand->lease->held == demand->limit || entry->key->failures > 0;
}

/* Leases as many events of a ready key as fit. */
static void deal_key(struct group_table *table, struct group_key *key, struct group_demand *demand,
		     const struct group_deal *deal)
{
	group_key_unqueue(table, key);
	for (struct group_entry *entry = key->first;
	     entry != NULL && !demand->is_full &&
	     group_entry_is_due(table, entry, deal->horizon_ns);
	     entry = entry->next) {
		if (group_entry_is_deleted(entry, deal)) {
			if (entry == key->first)
				key->deletion = GROUP_DELETION_UNREVIEWED;
			break;
		}
		deal_entry(table, entry, demand, deal->now_ms);
	}
	group_key_requeue(table, key);
}

/* Deals a suspect to each demand whose member has none, and moves those demands to the front of the queue. */
static void deal_suspects(struct group_table *table, struct group_demands *demands,
			  const struct group_deal *deal)
{
	struct group_demand *demand, *next;
	const struct group_lease *lease;
	struct group_key *key;
	struct map busy = {0};

	TAILQ_FOREACH (lease, &table->leases, in_table)
		if (TAILQ_FIRST(&lease->keys)->is_suspect)
			(void)map_put(&busy, lease->member, 0);
	for (demand = TAILQ_FIRST(demands); demand != NULL; demand = next) {
		next = TAILQ_NEXT(demand, in_queue);
		while (map_get(&busy, demand->member) == NULL &&
		       (key = next_due(table, &table->suspects, deal)) != NULL) {
			deal_key(table, key, demand, deal);
			if (demand->lease == NULL)
				continue;
			(void)map_put(&busy, demand->member, 0);
			TAILQ_REMOVE(demands, demand, in_queue);
			TAILQ_INSERT_HEAD(demands, demand, in_queue);
		}
	}
	map_close(&busy);
}

/* Continues a deal in which every demand has a lease and `open` of them have room for more. */
static void fill_demands(struct group_table *table, struct group_demands *demands, uint32_t open,
			 const struct group_deal *deal)
{
	struct group_key *key, *passed_over[PASSED_OVER_MAX];
	struct group_demand *demand = TAILQ_FIRST(demands);
	uint32_t passed_count = 0;

	while (open > 0 && passed_count < PASSED_OVER_MAX &&
	       (key = next_due(table, &table->ready, deal)) != NULL) {
		if (key->failures > 0) {
			group_key_unqueue(table, key);
			passed_over[passed_count++] = key;
			continue;
		}
		if (!demand->is_full) {
			deal_key(table, key, demand, deal);
			open -= demand->is_full;
		}
		demand = TAILQ_NEXT(demand, in_queue) != NULL ? TAILQ_NEXT(demand, in_queue)
							      : TAILQ_FIRST(demands);
	}
	while (passed_count > 0)
		group_key_requeue(table, passed_over[--passed_count]);
}

void group_leases_deal(struct group_table *table, struct group_demands *demands,
		       const struct group_deal *deal)
{
	struct group_demand *demand;
	uint32_t open = 0;

	if (group_table_is_halted(table))
		return;
	if (group_heap_top(&table->suspects) != NULL)
		deal_suspects(table, demands, deal);
	TAILQ_FOREACH (demand, demands, in_queue) {
		while (demand->lease == NULL) {
			struct group_key *key = next_due(table, &table->ready, deal);

			if (key == NULL)
				return;
			deal_key(table, key, demand, deal);
		}
		open += !demand->is_full;
	}
	fill_demands(table, demands, open, deal);
}

static int compare_deliveries(const void *left, const void *right)
{
	const struct group_delivery *a = left, *b = right;

	return (a->position > b->position) - (a->position < b->position);
}

void group_lease_list(const struct group_lease *lease, struct group_delivery *deliveries)
{
	const struct group_key *key;
	uint32_t count = 0, key_number = 0;

	TAILQ_FOREACH (key, &lease->keys, in_state) {
		for (const struct group_entry *entry = key->first;
		     entry != NULL && entry->is_leased; entry = entry->next)
			deliveries[count++] = (struct group_delivery){
				.position = entry->position,
				.attempt = entry == key->first ? key->failures + 1 : 1,
				.key = key_number};
		key_number++;
	}
	ASSERT(count == lease->held);
	/* Keys are dealt oldest first, so the order is already right if each has one event. */
	for (uint32_t i = 1; i < count; i++)
		if (deliveries[i].position < deliveries[i - 1].position)
			qsort(deliveries, count, sizeof *deliveries, compare_deliveries);
}

/* ---- acknowledging ---- */

static struct group_entry *find_held(const struct group_table *table,
				     const struct group_lease *lease, uint64_t position)
{
	struct group_entry *entry = lease != NULL ? group_table_find(table, position) : NULL;

	return entry != NULL && entry->is_leased && !entry->is_locked && entry->key->lease == lease
		       ? entry
		       : NULL;
}

bool group_lease_holds(const struct group_table *table, struct span lease_name, uint64_t position)
{
	return find_held(table, group_lease_find(table, lease_name), position) != NULL;
}

/* Counts through the acknowledged positions, and then the failed ones. */
static uint64_t named_position(const struct group_ack *ack, uint32_t index)
{
	return index < ack->position_count ? ack->positions[index]
					   : ack->failures[index - ack->position_count].position;
}

enum group_ack_problem group_ack_check(struct group_table *table, const struct group_ack *ack,
				       uint64_t *position)
{
	struct group_lease *lease = group_lease_find(table, ack->lease_name);

	/* Only the named keys are prepared, because a worker may acknowledge a large lease one event at a time. */
	for (uint32_t i = 0; i < ack->position_count + ack->failure_count; i++) {
		const struct group_entry *entry = find_held(table, lease, named_position(ack, i));

		if (entry != NULL)
			entry->key->next_to_ack = entry->key->first;
	}
	for (uint32_t i = 0; i < ack->position_count; i++) {
		struct group_entry *entry = find_held(table, lease, ack->positions[i]);

		*position = ack->positions[i];
		if (entry != NULL && entry != entry->key->next_to_ack)
			return GROUP_ACK_OUT_OF_ORDER;
		if (entry != NULL)
			entry->key->next_to_ack = entry->next;
	}
	for (uint32_t i = 0; i < ack->failure_count; i++) {
		const struct group_entry *entry =
			find_held(table, lease, ack->failures[i].position);
		const struct group_entry *next = entry != NULL ? entry->key->next_to_ack : NULL;

		*position = ack->failures[i].position;
		if (next != NULL && entry->position > next->position)
			return GROUP_FAILURE_OUT_OF_ORDER;
	}
	return GROUP_ACK_VALID;
}

/* Counts a failure of the key's first entry, and takes the whole key out of its lease. */
static void fail_key(struct group_table *table, struct group_key *key,
		     const struct group_failure *failure, int64_t now_ms)
{
	const struct group_options *options = options_of(table);
	uint32_t doublings =
		key->failures < RETRY_DOUBLINGS_MAX ? key->failures : RETRY_DOUBLINGS_MAX;
	uint32_t failures = key->failures + (key->failures < FAILURES_MAX);
	uint64_t delay_ms =
		failure->has_retry_ms ? failure->retry_ms : options->retry_ms << doublings;
	uint64_t attempts_max = options->max_attempts > 0 ? options->max_attempts : UINT64_MAX;
	bool may_be_innocent = failure->is_expiry && key->lease->is_shared && !key->is_suspect;
	bool parks = failure->parks || (failures >= attempts_max && !may_be_innocent);

	group_key_unqueue(table, key);
	release_key(table, key);
	group_key_set_failure(table, key, failures, parks, failure->reason);
	key->is_suspect =
		failure->is_expiry && !parks && (failures > 1 || failures + 1 >= attempts_max);
	if (!parks && delay_ms > 0)
		key->retry_at_ms = now_ms + (int64_t)delay_ms;
	group_key_requeue(table, key);
}

static void remove_first(struct group_table *table, struct group_entry *entry)
{
	struct group_key *key = entry->key;

	ASSERT(entry == key->first);
	group_key_unqueue(table, key);
	group_key_remove(table, entry);
	group_key_requeue(table, key);
}

struct group_ack_counts group_ack_apply(struct group_table *table, const struct group_ack *ack,
					int64_t now_ms)
{
	struct group_lease *lease = group_lease_find(table, ack->lease_name);
	struct group_ack_counts counts = {0};
	struct group_entry *entry;

	if (lease == NULL)
		return counts;
	for (uint32_t i = 0; i < ack->position_count; i++) {
		entry = find_held(table, lease, ack->positions[i]);
		if (entry == NULL)
			continue;
		group_table_note_change(table, entry);
		remove_first(table, entry);
		counts.acked++;
	}
	for (uint32_t i = 0; i < ack->failure_count; i++) {
		entry = find_held(table, lease, ack->failures[i].position);
		if (entry == NULL)
			continue;
		fail_key(table, entry->key, &ack->failures[i], now_ms);
		counts.failed++;
	}
	if (ack->renews)
		renew_lease(table, lease, now_ms);
	if (ack->keeps)
		release_other_keys(table, lease, ack);
	if (ack->releases)
		release_lease(table, lease);
	counts.held = lease->held;
	group_lease_end_if_empty(table, lease);
	return counts;
}

/* ---- acknowledging with an append ---- */

void group_entries_lock(struct group_table *table, const uint64_t *positions, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		struct group_entry *entry = group_table_find(table, positions[i]);

		ASSERT(entry->is_leased && !entry->is_locked);
		entry->is_locked = true;
		entry->key->lease->locked++;
	}
}

void group_entries_unlock(struct group_table *table, const uint64_t *positions, uint32_t count,
			  bool is_stored)
{
	struct group_lease *lease = group_table_find(table, positions[0])->key->lease;

	for (uint32_t i = 0; i < count; i++) {
		struct group_entry *entry = group_table_find(table, positions[i]);

		ASSERT(entry->is_locked && entry->key->lease == lease);
		entry->is_locked = false;
		lease->locked--;
		if (is_stored)
			remove_first(table, entry);
	}
	if (lease->is_released)
		release_lease(table, lease);
	group_lease_end_if_empty(table, lease);
}

/* ---- time ---- */

/* Finds out whether the member of an expired lease held other keys, and tells its other leases. */
static void mark_shared(struct group_table *table, struct group_lease *expired)
{
	struct group_lease *lease;

	if (expired->is_shared)
		return;
	expired->is_shared = TAILQ_NEXT(TAILQ_FIRST(&expired->keys), in_state) != NULL;
	TAILQ_FOREACH (lease, &table->leases, in_table)
		if (lease != expired && span_equal(lease->member, expired->member))
			lease->is_shared = expired->is_shared = true;
}

uint32_t group_leases_advance(struct group_table *table, int64_t now_ms)
{
	const struct group_failure expiry = {.reason = span_of_string(GROUP_EXPIRY_REASON),
					     .is_expiry = true};
	struct group_lease *lease;
	struct group_key *key;
	uint32_t expired = 0;

	while ((lease = TAILQ_FIRST(&table->leases)) != NULL && lease->expires_ms <= now_ms) {
		if (lease->locked > 0) {
			renew_lease(table, lease, now_ms);
			continue;
		}
		mark_shared(table, lease);
		for (; (key = TAILQ_FIRST(&lease->keys)) != NULL; expired++)
			fail_key(table, key, &expiry, now_ms);
		group_lease_end_if_empty(table, lease);
	}
	while ((key = group_heap_top(&table->retrying)) != NULL && key->retry_at_ms <= now_ms) {
		group_key_unqueue(table, key);
		key->retry_at_ms = 0;
		group_key_requeue(table, key);
	}
	return expired;
}

int64_t group_leases_next_due_ms(const struct group_table *table)
{
	const struct group_lease *lease = TAILQ_FIRST(&table->leases);
	const struct group_key *key = group_heap_top(&table->retrying);
	int64_t due_ms = lease != NULL ? lease->expires_ms : INT64_MAX;

	return key != NULL && key->retry_at_ms < due_ms ? key->retry_at_ms : due_ms;
}
