/* Checks each record of a consumer group's journal against the table before it and the requests that were sent. */
#include "storage/format/system_record.h"
#include "tests/sim/whole/whole_group.h"

#include <string.h>

/* A host's clock runs up to 30% fast, and counts whole milliseconds. */
#define CLOCK_PERCENT_MAX 133u
/* Without faults, a clock gains at most 200 ppm. */
#define CLOCK_DRIFT_NS (20 * (int64_t)OS_MS)
#define KEYS           (WHOLE_STREAMS_MAX + 1)

struct whole_group whole_groups[WHOLE_GROUPS] = {{.name = "shipping"}, {.name = "mailing"}};

/* One record's effect on a group. */
struct change {
	struct whole_group *group;
	struct whole_table before;
	struct whole_table *after;
	enum whole_journal_kind kind;
	const struct whole_append *append; /* that the record is a part of; NULL: none */
	bool removes;                      /* an entry */
	bool restarts; /* it has a widening that may move the cursor back and end all leases */
};

void groups_begin(void)
{
	for (uint32_t i = 0; i < WHOLE_GROUPS; i++) {
		struct whole_group *group = &whole_groups[i];

		group->events = memory_zeroed(WHOLE_RECORDS_MAX, sizeof *group->events);
		group->skip_sent = memory_zeroed(WHOLE_RECORDS_MAX, sizeof *group->skip_sent);
	}
}

static void violate(const struct whole_group *group, uint64_t position, const char *problem)
{
	os_violation("group %s: event %" PRIu64 " %s, at position %" PRIu64, group->name, position,
		     problem, model.head);
}

/* ---- events ---- */

uint32_t group_key_of(const struct whole_table *table, uint64_t position)
{
	const struct whole_event *event = model.records[position].event;

	if (table->key_kind == WHOLE_KEY_STREAM)
		return event->stream + 1;
	return table->key_kind == WHOLE_KEY_TAG && event->tag < WHOLE_TAGS ? event->tag + 1 : 0;
}

/* Returns whether a leader may no longer know the event's key, or may have taken it out of its key. */
static bool may_lack_key(const struct whole_table *table, uint64_t position)
{
	const struct whole_record *record = &model.records[position];

	return (table->key_kind == WHOLE_KEY_TAG &&
		(record->tags_erased_at != 0 || record->hidden_at != 0)) ||
	       (record->hidden_at != 0 && model_is_collectable(position, model.head));
}

/* Returns the key whose order applies to the event, or 0. */
static uint32_t ordered_key_of(const struct whole_table *table, uint64_t position)
{
	return may_lack_key(table, position) ? 0 : group_key_of(table, position);
}

/* Returns the first part of the plan that matches the event at `head`, or the number of parts. */
static uint32_t part_of(const struct whole_plan *plan, uint64_t position, uint64_t head)
{
	uint32_t i = 0;

	while (i < plan->count &&
	       !model_matches(plan->parts[i].query, plan->parts[i].query_name, position, head))
		i++;
	return i;
}

/* Returns whether an erasure of its tag makes the event look like one that a later widening has added. */
static bool looks_added(const struct whole_plan *plan, uint64_t position)
{
	uint32_t part = part_of(plan, position, model.head);

	return part < plan->count && part != part_of(plan, position, 0);
}

/* Returns whether the group may deliver the event. */
static bool matches(const struct whole_table *table, uint64_t position)
{
	const struct whole_plan *plan = &table->plan;
	uint32_t part = part_of(plan, position, 0);

	return part < plan->count &&
	       (position > plan->parts[part].after || looks_added(plan, position));
}

/* Returns whether the event is deleted permanently, or was deleted while the group had no room for it. */
static bool may_be_dropped(const struct whole_group *group, uint64_t position)
{
	const struct whole_record *record = &model.records[position];

	if (record->hidden_at == 0)
		return false;
	const struct whole_state *state = model_state(record->event->stream, model.head);

	return record->hidden_at <= group->evicted_at || record->version < state->kept_from ||
	       (state->life != WHOLE_LIVE &&
		state->undelete_until < model.records[model.head].created);
}

bool group_owes(const struct whole_group *group, uint64_t position)
{
	const struct whole_plan *plan = &group->table.plan;
	uint32_t part = part_of(plan, position, model.head);

	return part < plan->count && position > group->owed_after[part] &&
	       !looks_added(plan, position) && !may_be_dropped(group, position) &&
	       group->events[position].fate == WHOLE_FATE_OPEN;
}

static bool is_bookmarked(const struct whole_table *table, uint64_t position)
{
	uint32_t stream = model.records[position].event->stream;

	return table->bookmarks[stream] != 0 && table->bookmarks[stream] <= position &&
	       (table->anchors[stream] == 0 || position <= table->anchors[stream]);
}

/* ---- leases ---- */

static uint32_t index_in(const struct whole_lease *lease, uint64_t position)
{
	uint32_t index = 0;

	while (lease->events[index].position != position)
		index++;
	ASSERT(index < lease->count);
	return index;
}

static bool may_have_expired(const struct whole_lease *lease)
{
	return (os.now - lease->sent_at) * CLOCK_PERCENT_MAX / 100 >= lease->shortest_ms * OS_MS;
}

/* Returns whether the lease may have failed this event, or with `or_earlier` an earlier one of its key. */
static bool may_have_failed(const struct whole_table *table, const struct whole_lease *lease,
			    uint64_t position, bool or_earlier)
{
	uint32_t key = or_earlier ? group_key_of(table, position) : 0;

	for (uint32_t i = 0; i <= index_in(lease, position); i++)
		if (lease->events[i].failure_sent &&
		    (lease->events[i].position == position ||
		     (key != 0 && group_key_of(table, lease->events[i].position) == key)))
			return true;
	return may_have_expired(lease);
}

/* Checks that something other than a failover has taken the open event out of its lease. */
static void check_release(const struct change *change, const struct whole_entry *entry)
{
	struct whole_lease *lease = lease_of(entry->lease);

	if (lease->release_sent || may_have_failed(change->after, lease, entry->position, true))
		return;
	lease->was_withdrawn = true;
	if (lease->is_delivered)
		violate(change->group, entry->position, "leaves its lease without a cause");
}

/* Compares with the true time, so a leader that trusts its own wrong clock is early. */
static bool may_be_due(const struct whole_table *table, uint64_t position)
{
	const uint64_t *struck = whole.outcome->struck;
	int64_t slack_ns = struck[WHOLE_FAULT_CLOCK] + struck[WHOLE_FAULT_RATE] > 0
				   ? WHOLE_CLOCK_SLACK_NS
				   : CLOCK_DRIFT_NS;

	return table->delay_ms == 0 ||
	       model.records[position].created + (int64_t)(table->delay_ms * OS_MS) <=
		       os_true_wall_ns() + slack_ns;
}

static void check_due(const struct change *change, uint64_t position)
{
	if (change->after->delay_ms == 0)
		return;
	whole_saw(WHOLE_SEEN_GROUP_DELAYED);
	clock_check_age(position, (int64_t)(change->after->delay_ms * OS_MS), "due");
	if (!may_be_due(change->after, position))
		violate(change->group, position, "is leased before it is due");
}

static void take_deal(const struct change *change, const struct whole_entry *entry)
{
	struct whole_lease *lease = lease_of(entry->lease);

	if (lease->dealt_at != 0 && lease->dealt_at != model.head)
		violate(change->group, entry->position, "joins a lease that was dealt before");
	if (lease->count > 0 && (entry->failures > 0 || lease->events[0].attempt > 1))
		violate(change->group, entry->position, "shares a lease with a retry");
	if (lease->count == lease->limit || entry->is_parked) {
		violate(change->group, entry->position, "is leased while parked or over the limit");
		return;
	}
	check_due(change, entry->position);
	lease->dealt_at = model.head;
	lease->shortest_ms = change->after->lease_ms;
	lease->events[lease->count].position = entry->position;
	lease->events[lease->count++].attempt = entry->failures + 1;
}

/* ---- entries that are gone ---- */

static bool is_acknowledged_by(const struct whole_append *append, const struct whole_entry *entry)
{
	return append != NULL && entry->lease != 0 && append->ack_lease == entry->lease &&
	       (append->ack_events >> index_in(lease_of(entry->lease), entry->position) & 1) != 0;
}

static enum whole_fate fate_of(const struct change *change, const struct whole_entry *entry)
{
	const struct whole_lease *lease = entry->lease != 0 ? lease_of(entry->lease) : NULL;

	if (change->kind == WHOLE_RECEIPT)
		return is_acknowledged_by(change->append, entry) ? WHOLE_FATE_ACKED
								 : WHOLE_FATE_OPEN;
	if (lease != NULL && lease->events[index_in(lease, entry->position)].ack_sent)
		return WHOLE_FATE_ACKED;
	if (change->group->skip_sent[entry->position] && (entry->is_parked || lease != NULL))
		return WHOLE_FATE_SKIPPED;
	return may_be_dropped(change->group, entry->position) ? WHOLE_FATE_DROPPED
							      : WHOLE_FATE_OPEN;
}

static void check_ack_order(const struct change *change, uint64_t position)
{
	const struct whole_table *table = change->after;
	uint32_t key = ordered_key_of(table, position);

	/* A widening can add earlier events in the record that has the acknowledgment. */
	if (change->group->widened_at == model.head)
		return;
	for (uint32_t i = 0; key != 0 && i < table->count; i++)
		if (table->entries[i].position < position &&
		    ordered_key_of(table, table->entries[i].position) == key)
			violate(change->group, position,
				"is acknowledged before an earlier event of its key");
}

static void take_removal(struct change *change, const struct whole_entry *entry)
{
	struct whole_group *group = change->group;
	struct whole_group_event *event = &group->events[entry->position];

	change->removes = true;
	if (is_bookmarked(change->after, entry->position) && !change->restarts) {
		if (entry->lease != 0)
			check_release(change, entry);
		buffer_append(&group->bookmarked, &entry->position, sizeof entry->position);
		return;
	}
	event->fate = (uint8_t)fate_of(change, entry);
	event->receipt_lease = change->kind == WHOLE_RECEIPT ? entry->lease : 0;
	if (change->kind == WHOLE_RECEIPT)
		event->receipt_at = model.head;
	if (group_owes(group, entry->position))
		violate(group, entry->position, "is lost: no holder has acknowledged it");
	/* An ack that was rejected may be followed by a deletion. */
	if (event->fate == WHOLE_FATE_ACKED && model.records[entry->position].hidden_at == 0)
		check_ack_order(change, entry->position);
	if (event->fate == WHOLE_FATE_DROPPED)
		whole_saw(WHOLE_SEEN_GROUP_DROPPED);
}

/* ---- entries that are there ---- */

static void check_failures(const struct change *change, const struct whole_entry *before,
			   const struct whole_entry *after)
{
	const struct whole_lease *lease = before->lease != 0 ? lease_of(before->lease) : NULL;
	bool may_fail = lease != NULL &&
			lease != (after->lease != 0 ? lease_of(after->lease) : NULL) &&
			may_have_failed(change->after, lease, after->position, false);

	if (after->failures == before->failures && after->is_parked == before->is_parked)
		return;
	if (after->failures == 0 && change->group->unpark_sent && (before->is_parked || may_fail))
		return;
	if (!may_fail || after->failures != before->failures + 1) {
		violate(change->group, after->position, "changes its attempts without a cause");
		return;
	}
	if (!lease->events[index_in(lease, after->position)].failure_sent)
		whole_saw(WHOLE_SEEN_GROUP_EXPIRED);
	if (after->is_parked)
		whole_saw(WHOLE_SEEN_GROUP_PARKED);
}

static void take_entry(struct change *change, const struct whole_entry *entry)
{
	const struct whole_entry fresh = {.position = entry->position};
	const struct whole_entry *before = table_find(&change->before, entry->position);
	struct whole_group *group = change->group;

	if (before == NULL) {
		before = &fresh;
		if (looks_added(&change->after->plan, entry->position))
			group->events[entry->position].fate = WHOLE_FATE_OPEN;
		if (group->events[entry->position].fate != WHOLE_FATE_OPEN)
			violate(group, entry->position, "returns after it was done");
		if (!matches(change->after, entry->position))
			violate(group, entry->position, "does not match the query");
	}
	if (entry->position > change->after->cursor ||
	    is_bookmarked(change->after, entry->position))
		violate(group, entry->position, "has an entry beyond the cursor or a bookmark");
	check_failures(change, before, entry);
	if (before->lease != 0 && before->lease != entry->lease)
		check_release(change, before);
	if (entry->lease != 0 && before->lease != entry->lease)
		take_deal(change, entry);
	if (entry->lease != 0 && change->after->lease_ms < lease_of(entry->lease)->shortest_ms)
		lease_of(entry->lease)->shortest_ms = change->after->lease_ms;
}

/* The leased events of a key are a prefix of its open events, and are in one lease. */
static void check_keys(const struct whole_group *group)
{
	const struct whole_table *table = &group->table;
	const struct whole_entry *previous[KEYS] = {0};

	for (uint32_t i = 0; i < table->count; i++) {
		const struct whole_entry *entry = &table->entries[i];
		uint32_t key = ordered_key_of(table, entry->position);

		if (key != 0 && previous[key] != NULL &&
		    (entry->failures > 0 ||
		     (entry->lease != 0 && entry->lease != previous[key]->lease)))
			violate(group, entry->position, "overtakes an earlier event of its key");
		previous[key] = entry;
	}
}

/* Every event up to the cursor is done, has an entry, or is covered by a bookmark. */
static void check_coverage(const struct change *change)
{
	struct whole_group *group = change->group;
	size_t kept = 0;

	for (uint64_t at = change->before.cursor + 1; at <= change->after->cursor; at++)
		if (group_owes(group, at))
			buffer_append(&group->bookmarked, &at, sizeof at);
	uint64_t *positions = WHOLE_ITEMS(group->bookmarked, uint64_t);

	for (size_t i = 0; i < WHOLE_COUNT(group->bookmarked, uint64_t); i++) {
		if (is_bookmarked(change->after, positions[i]))
			positions[kept++] = positions[i];
		else if (table_find(change->after, positions[i]) == NULL &&
			 group_owes(group, positions[i]))
			violate(group, positions[i], "is lost: the cursor has passed it");
	}
	group->bookmarked.size = kept * sizeof *positions;
}

static uint32_t bookmarks_of(const struct whole_table *table)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < WHOLE_STREAMS_MAX; i++)
		count += table->bookmarks[i] != 0;
	return count;
}

static uint32_t leased_of(const struct whole_table *table)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < table->count; i++)
		count += table->entries[i].lease != 0;
	return count;
}

/* Returns whether the leader has found an event and removed its entry before any record named it. */
static bool removes_unsaved_entry(const struct change *change)
{
	for (uint64_t at = change->before.cursor + 1; at <= change->after->cursor; at++)
		if (matches(change->after, at) && table_find(change->after, at) == NULL)
			return true;
	return false;
}

/* Returns whether a deleted event has just left its tag's key. The leader notices a deletion only at its next tick. */
static bool detaches_deleted_entry(struct change *change)
{
	for (uint32_t i = 0; i < change->after->count; i++) {
		const struct whole_entry *entry = &change->after->entries[i];
		const struct whole_entry *before = table_find(&change->before, entry->position);

		if (entry->is_unordered && (before == NULL || !before->is_unordered) &&
		    !model_is_visible(entry->position, model.head))
			return true;
	}
	return false;
}

static void check_limits(struct change *change)
{
	const struct whole_table *table = change->after;
	uint32_t bookmarks = bookmarks_of(table);

	/* A refill adds the room that there was at its start, and at least one entry. */
	if (table->count > 2 * whole.limits.group_entries + WHOLE_PARKED_MAX + WHOLE_SUSPENDED_MAX +
				   whole.limits.group_bookmarks ||
	    bookmarks > whole.limits.group_bookmarks)
		os_violation("group %s has %u entries and %u bookmarks, which exceeds its limits",
			     change->group->name, table->count, bookmarks);
	/* A snapshot that follows an erasure supersedes the failure reasons. */
	if (whole.end_head != 0 && !change->removes && change->kind != WHOLE_SNAPSHOT &&
	    leased_of(table) >= leased_of(&change->before) && !removes_unsaved_entry(change) &&
	    !detaches_deleted_entry(change))
		os_violation("group %s writes to its journal while it is idle",
			     change->group->name);
	if (bookmarks > bookmarks_of(&change->before))
		whole_saw(WHOLE_SEEN_GROUP_BOOKMARKED);
}

/* ---- records ---- */

/* A snapshot or a delta can name the entries of appends that the leader did not know to be stored. */
static void apply_earlier_receipts(const struct change *change)
{
	for (uint32_t i = change->after->count; i > 0; i--) {
		const struct whole_entry entry = change->after->entries[i - 1];

		if (entry.lease == 0 ||
		    entry.lease != change->group->events[entry.position].receipt_lease)
			continue;
		table_remove(change->after, entry.position);
		whole_saw(WHOLE_SEEN_GROUP_EARLY_RECEIPT);
	}
}

static void begin_epoch(struct change *change, uint64_t epoch)
{
	const struct whole_part *part = &change->after->plan.parts[0];
	struct whole_group *group = change->group;

	if (epoch < group->epoch || change->kind == WHOLE_DELTA || change->kind == WHOLE_RECEIPT)
		os_violation("position %" PRIu64 " must not change the epoch of group %s",
			     model.head, group->name);
	os_trace("group %s begins with query %u/%u after %" PRIu64, group->name, part->query,
		 part->query_name, part->after);
	group->owed_after[0] = part->after;
	group->epoch = epoch;
	group->changed_at = model.head;
	buffer_clear(&group->bookmarked);
	memset(group->events, 0, model.head * sizeof *group->events);
	change->before = (struct whole_table){.plan = change->after->plan, .cursor = part->after};
}

/* Returns whether the widening has taken the entry out of the table. A scan may have added it again already. */
static bool is_restarted(const struct change *change, const struct whole_entry *entry)
{
	const struct whole_entry *after = table_find(change->after, entry->position);

	if (after != NULL)
		return after->failures == 0 && (after->lease == 0 || after->lease != entry->lease);
	return (entry->position > change->after->cursor ||
		is_bookmarked(change->after, entry->position)) &&
	       (table_carries(change->after, entry->position) ||
		fate_of(change, entry) == WHOLE_FATE_OPEN);
}

/* The fates stay, so the usual checks find any event that the new scan repeats or misses. */
static void take_widening(struct change *change)
{
	const struct whole_plan *plan = &change->after->plan;
	const struct whole_part *part = &plan->parts[plan->count - 1];
	struct whole_group *group = change->group;
	uint64_t skipped = plan->skips ? model.head - 1 : 0;

	while (skipped > 0 &&
	       (model.records[skipped].event == NULL || !may_be_due(&change->before, skipped)))
		skipped--;
	os_trace("group %s adds query %u/%u, and skips at most to %" PRIu64, group->name,
		 part->query, part->query_name, skipped);
	whole_saw(WHOLE_SEEN_GROUP_WIDENED);
	group->owed_after[plan->count - 1] = skipped;
	group->widened_at = model.head;
	change->restarts = !plan->skips || change->before.delay_ms > 0;
	if (!change->restarts)
		return;
	change->before.cursor = 0;
	buffer_clear(&group->bookmarked);
	for (uint32_t i = change->before.count; i > 0; i--) {
		const struct whole_entry entry = change->before.entries[i - 1];

		if (!is_restarted(change, &entry))
			continue;
		table_remove(&change->before, entry.position);
		group->events[entry.position].ended_lease = entry.lease;
		if (entry.lease != 0)
			whole_saw(WHOLE_SEEN_GROUP_CARRIED);
	}
}

/* An append that was in flight during a widening still acknowledges its events, unless they have new entries. */
static void restore_ended_lease(struct change *change)
{
	const struct whole_append *append = change->append;

	if (append == NULL || append->ack_lease == 0)
		return;
	const struct whole_lease *lease = lease_of(append->ack_lease);

	for (uint32_t i = 0; i < lease->count; i++) {
		uint64_t position = lease->events[i].position;
		struct whole_group_event *event = &change->group->events[position];

		if ((append->ack_events >> i & 1) != 0 && event->ended_lease == append->ack_lease &&
		    event->fate == WHOLE_FATE_OPEN && table_find(&change->before, position) == NULL)
			table_put(&change->before, position, append->ack_lease);
	}
}

static void check_receipt(const struct change *change)
{
	const struct whole_append *append = change->append;

	if (append == NULL || change->before.count - change->after->count !=
				      (uint32_t)__builtin_popcount(append->ack_events))
		os_violation("the receipt at position %" PRIu64
			     " acknowledges events that its append's lease does not hold",
			     model.head);
	whole_saw(WHOLE_SEEN_GROUP_RECEIPT);
}

static void check_change(struct change *change)
{
	struct whole_table *after = change->after;

	if (after->plan.count > change->before.plan.count)
		take_widening(change);
	if (after->cursor < change->before.cursor || after->plan.id != change->before.plan.id)
		os_violation("group %s starts again within an epoch", change->group->name);
	if (change->kind == WHOLE_RECEIPT) {
		restore_ended_lease(change);
		check_receipt(change);
	} else {
		apply_earlier_receipts(change);
	}
	for (uint32_t i = 0; i < change->before.count; i++)
		if (table_find(after, change->before.entries[i].position) == NULL)
			take_removal(change, &change->before.entries[i]);
	for (uint32_t i = 0; i < after->count && !os.violated; i++)
		take_entry(change, &after->entries[i]);
	check_keys(change->group);
	check_coverage(change);
	check_limits(change);
}

static void trace_table(const struct whole_group *group, enum whole_journal_kind kind)
{
	os_trace("position %" PRIu64 ": group %s, kind %d, epoch %" PRIu64 ", cursor %" PRIu64,
		 model.head, group->name, kind, group->epoch, group->table.cursor);
	for (uint32_t i = 0; os.tracing && i < group->table.count; i++) {
		const struct whole_entry *entry = &group->table.entries[i];

		os_trace("    event %" PRIu64 ": key %u, lease %u, %u failures%s", entry->position,
			 group_key_of(&group->table, entry->position), entry->lease,
			 entry->failures, entry->is_parked ? ", parked" : "");
	}
}

/*
 * After a widening, an event whose tag is erased can return although it is done. If its receipt is among the records from `keep`
 * on, a load leaves it out.
 */
static uint64_t digest_after_load(const struct whole_group *group, uint64_t keep)
{
	struct whole_table table = group->table;

	for (uint32_t i = 0; i < group->table.count; i++) {
		uint64_t position = group->table.entries[i].position;
		uint64_t receipt_at = group->events[position].receipt_at;

		if (receipt_at != 0 && receipt_at >= keep)
			table_remove(&table, position);
	}
	return table_digest(&table);
}

void group_take_record(const struct record *record)
{
	const struct whole_event *previous = model.records[model.head - 1].event;
	struct whole_group *group = whole_groups;
	struct system_checkpoint stored;
	int status = system_checkpoint_parse(record, &stored);

	ASSERT(status == 0);
	while (!span_equal_string(system_name(record->stream, SYSTEM_GROUP_PREFIX), group->name))
		group++;
	struct change change = {.group = group,
				.before = group->table,
				.after = &group->table,
				.append =
					previous != NULL ? &model.appends[previous->append] : NULL};

	change.kind = table_apply(&group->table, &group->leases, stored.group);
	if (os.violated)
		return;
	if (stored.epoch != group->epoch)
		begin_epoch(&change, stored.epoch);
	trace_table(group, change.kind);
	check_change(&change);
	const struct whole_journal_record taken = {model.head,
						   digest_after_load(group, stored.keep)};

	buffer_append(&group->records, &taken, sizeof taken);
}

/* ---- progress ---- */

uint32_t group_count_parked(const struct whole_group *group)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < group->table.count; i++)
		count += group->table.entries[i].is_parked &&
			 model_is_visible(group->table.entries[i].position, model.head);
	return count;
}

bool group_is_drained(const struct whole_group *group)
{
	const struct whole_table *table = &group->table;
	bool is_blocked[KEYS] = {0};
	uint32_t blocked = 0, waiting = 0, next = 0;

	if (!table->exists || leased_of(table) > 0)
		return !table->exists;
	for (uint64_t at = 1; at <= model.head; at++) {
		const struct whole_entry *entry =
			next < table->count && table->entries[next].position == at
				? &table->entries[next++]
				: NULL;

		if (!matches(table, at) || group->events[at].fate != WHOLE_FATE_OPEN)
			continue;
		uint32_t key = group_key_of(table, at);

		if (!model_is_visible(at, model.head)) {
			/* A deleted event that waits behind a parked one takes up room until its turn. */
			blocked += entry != NULL && is_blocked[key];
		} else if (entry != NULL && entry->is_parked) {
			is_blocked[key] = key != 0;
		} else if (is_blocked[key]) {
			blocked++;
		} else {
			waiting += entry != NULL || group_owes(group, at);
		}
	}
	bool can_bookmark = table->key_kind == WHOLE_KEY_STREAM &&
			    whole.limits.group_bookmarks == WHOLE_STREAMS_MAX;

	return waiting == 0 || group_count_parked(group) >= table->max_parked ||
	       (!can_bookmark && blocked >= whole.limits.group_entries);
}
