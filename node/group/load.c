/*
 * Finds the groups that exist and loads their journals, on a worker. The leader proposes nothing for a group during its load,
 * so the journal does not change. A read that fails is logged, and tried again within a second unless it found corruption.
 */
#include "node/group/group.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/access/access.h"
#include "node/group/journal.h"

#include <errno.h>

#define PAGE_RECORDS 256u
#define PAGE_BYTES   (1 * MIB)

/* ---- waiting requests ---- */

void group_waiters_add(struct group_waiters *waiters, struct request *request,
		       void (*here)(struct request *request))
{
	struct group_waiter *waiter = memory_alloc(sizeof *waiter);

	*waiter = (struct group_waiter){.request = request, .here = here};
	STAILQ_INSERT_TAIL(waiters, waiter, in_queue);
}

void group_waiters_resume(struct group_waiters *waiters)
{
	struct group_waiter *waiter = STAILQ_FIRST(waiters);

	STAILQ_INIT(waiters); /* a request may have to wait again */
	while (waiter != NULL) {
		const struct group_waiter resumed = *waiter;

		memory_free(waiter);
		if (resumed.request->answered || (resumed.request->node->access != NULL &&
						  access_refuses_again(resumed.request)))
			request_release(resumed.request);
		else
			resumed.here(resumed.request);
		waiter = STAILQ_NEXT(&resumed, in_queue);
	}
}

static void fail_waiters(struct group_waiters *waiters, const struct error *error)
{
	struct group_waiter *waiter;

	STAILQ_FOREACH (waiter, waiters, in_queue)
		request_answer_error(waiter->request, STATUS_INTERNAL, "%s", error->message);
	group_waiters_resume(waiters);
}

void group_await_load(struct group *group, struct request *request,
		      void (*here)(struct request *request))
{
	group_waiters_add(&group->waiters, request, here);
	group_wake(group);
}

/* ---- reading journals ---- */

/* Takes the first record off `records`, and parses it as a record of a journal. */
static int take_record(struct span *records, struct record *record,
		       struct system_checkpoint *checkpoint, struct error *error)
{
	if (record_parse(*records, record) != 0 ||
	    system_checkpoint_parse(record, checkpoint) != 0 || checkpoint->group.size == 0)
		return error_set(
			error, -EBADMSG,
			"a stored record of the consumer group is corrupt and cannot be parsed");
	*records = span_of(records->data + record->bytes.size, records->size - record->bytes.size);
	return 0;
}

/* ---- the list ---- */

struct listing {
	struct work work;
	struct node_post post;
	struct groups *groups;
	uint64_t term;
	struct map names; /* of the groups that exist */
	int rc;
	struct error error;
};

static int list_if_exists(void *arg, struct span stream)
{
	struct listing *listing = arg;
	const struct read_range range = {.backward = true, .limit = 1, .bytes_max = 1};
	struct system_checkpoint last = {0};
	struct stream_status status;
	struct page page = {0};
	struct record record;
	int rc = store_read_stream(listing->groups->node->store, stream, &range, &page, &status,
				   &listing->error);
	struct span records = buffer_span(&page.records);

	if (rc == 0)
		rc = take_record(&records, &record, &last, &listing->error);
	/* The load of a corrupt journal fails for its own group only. */
	if (rc == -EBADMSG || (rc == 0 && !group_journal_is_deleted(last.group)))
		(void)map_put(&listing->names, system_name(stream, SYSTEM_GROUP_PREFIX), 0);
	buffer_close(&page.records);
	return rc == -EBADMSG ? 0 : rc;
}

static void on_listed(struct node_post *post)
{
	struct listing *listing = CONTAINER_OF(post, struct listing, post);
	struct groups *groups = listing->groups;

	groups->is_listing = false;
	if (listing->rc != 0) {
		log_error("groups", "cannot list the consumer groups", "reason=\"%s\"",
			  listing->error.message);
	} else if (listing->term == groups->term) {
		for (uint32_t i = 0; i < listing->names.count; i++) {
			struct span name = map_key(&listing->names, &listing->names.entries[i]);

			if (groups_find(groups, name) == NULL)
				(void)groups_add(groups, name);
		}
		groups_listed(groups);
	} else if (groups->term != 0) {
		groups_list(groups);
	}
	map_close(&listing->names);
	memory_free(listing);
}

int groups_visit_journals(struct store *store, int (*visit)(void *arg, struct span stream),
			  void *arg, struct error *error)
{
	struct name_range range = {.kind = NAMES_STREAMS,
				   .prefix = span_of_string(SYSTEM_GROUP_PREFIX),
				   .limit = LIMIT_NAMES};
	struct buffer after = {0};
	int rc = 0;

	for (bool is_end = false; !is_end && rc == 0;) {
		struct name_page page = {0};

		rc = store_list_names(store, &range, &page, error);
		for (uint32_t i = 0; rc == 0 && i < page.count; i++) {
			buffer_clear(&after);
			buffer_append_span(&after, name_page_name(&page, i));
			range.after = buffer_span(&after);
			rc = visit(arg, range.after);
		}
		is_end = page.end;
		buffer_close(&page.entries);
		buffer_close(&page.text);
	}
	buffer_close(&after);
	return rc;
}

static void run_listing(struct work *work)
{
	struct listing *listing = CONTAINER_OF(work, struct listing, work);
	struct node *node = listing->groups->node;

	listing->rc = groups_visit_journals(node->store, list_if_exists, listing, &listing->error);
	listing->post.run = on_listed;
	node_post(node, &listing->post);
}

void groups_list(struct groups *groups)
{
	if (groups->is_listing)
		return;
	struct listing *listing = memory_zeroed(1, sizeof *listing);

	groups->is_listing = true;
	listing->groups = groups;
	listing->term = groups->term;
	listing->work.run = run_listing;
	workers_submit_shared(groups->node->workers, &listing->work);
}

/* ---- one group ---- */

struct load {
	struct work work;
	struct node_post post;
	struct group *group; /* the worker reads only what is constant */
	uint64_t generation;
	struct buffer records; /* of the journal, newest first */
	size_t count;
	bool is_complete; /* no earlier record can change the table */
	struct buffer event;
	struct group_journal journal;
	struct group_table *table;
	struct group_definition *salvaged;
	int rc;
	struct error error;
};

/* Counts a record that the load needs. Returns false for the first record that it does not need. */
static bool note_record(struct load *load, const struct record *record,
			const struct system_checkpoint *checkpoint)
{
	struct group_journal *journal = &load->journal;

	if (load->count == 0)
		*journal = (struct group_journal){.sequence = checkpoint->position,
						  .applied_sequence = checkpoint->position,
						  .epoch = checkpoint->epoch,
						  .keep = checkpoint->keep,
						  .position = record->position};
	if (record->position < journal->keep)
		return false;
	load->count++;
	load->is_complete = load->is_complete || group_journal_is_empty_snapshot(checkpoint->group);
	journal->has_reasons = journal->has_reasons || reasons_were_stored(record);
	if (journal->snapshot_bytes == 0 && group_journal_is_snapshot(checkpoint->group))
		journal->snapshot_bytes = checkpoint->group.size;
	if (journal->snapshot_bytes == 0) {
		journal->records++;
		journal->bytes += checkpoint->group.size;
	}
	return true;
}

/* Reads the journal backward, down to the position `keep` of its last record. */
static int read_journal(struct load *load, struct store *store, struct span stream)
{
	struct read_range range = {
		.backward = true, .limit = PAGE_RECORDS, .bytes_max = PAGE_BYTES};
	struct system_checkpoint checkpoint = {0};
	struct stream_status status;
	struct record record;
	int rc = 0;

	for (bool is_end = false; !is_end && rc == 0;) {
		struct page page = {0};

		rc = store_read_stream(store, stream, &range, &page, &status, &load->error);
		/* The corrupt record may be one that the load does not need, as after a reset. */
		if (rc == -EBADMSG && (range.limit > 1 || load->is_complete)) {
			buffer_close(&page.records);
			is_end = load->is_complete;
			range.limit = 1;
			rc = 0;
			continue;
		}
		struct span left = buffer_span(&page.records);

		for (uint32_t i = 0; rc == 0 && !is_end && i < page.count; i++) {
			rc = take_record(&left, &record, &checkpoint, &load->error);
			is_end = rc == 0 && !note_record(load, &record, &checkpoint);
			if (rc == 0 && !is_end)
				buffer_append_span(&load->records, record.bytes);
		}
		is_end = is_end || page.end;
		range.from = page.next;
		buffer_close(&page.records);
	}
	return rc;
}

int group_find_event(struct store *store, uint64_t position, struct buffer *bytes,
		     struct record *record, struct error *error)
{
	const struct record_place place = {.position = position};

	buffer_clear(bytes);
	int rc = store_read_kept(store, &place, bytes, error);

	if (rc == 0 && record_parse(buffer_span(bytes), record) != 0)
		return error_set(error, -EBADMSG, "a stored event is corrupt and cannot be parsed");
	return rc == -EIDRM ? -ENOENT : rc;
}

static int find_event(void *arg, uint64_t position, struct record *record, struct error *error)
{
	struct load *load = arg;

	return group_find_event(load->group->groups->node->store, position, &load->event, record,
				error);
}

static int build_table(struct load *load)
{
	struct group_journal_record *records = memory_zeroed(load->count + 1, sizeof *records);
	const struct group_journal_load journal = {.records = records,
						   .count = load->count,
						   .limits = &load->group->groups->limits,
						   .now_ms = clock_monotonic_ms(),
						   .find_event = find_event,
						   .arg = load};
	struct span left = buffer_span(&load->records);
	struct system_checkpoint checkpoint = {0};
	struct record record;
	int rc = 0;

	for (size_t i = load->count; rc == 0 && i > 0; i--) {
		rc = take_record(&left, &record, &checkpoint, &load->error);
		records[i - 1] = (struct group_journal_record){checkpoint.epoch, checkpoint.group};
	}
	if (rc == 0)
		rc = group_journal_load(&journal, &load->table, &load->error);
	memory_free(records);
	return rc;
}

static bool read_version(struct load *load, struct store *store, uint64_t version,
			 struct record *record, struct system_checkpoint *checkpoint)
{
	struct error error;

	buffer_clear(&load->event);
	if (store_read_version(store, load->group->stream, version, &load->event, &error) != 0)
		return false;
	struct span bytes = buffer_span(&load->event);

	return take_record(&bytes, record, checkpoint, &error) == 0;
}

/* Looks for the last snapshot among the readable records. It has the same `keep` and epoch as the last record. */
static void salvage_definition(struct load *load, struct store *store)
{
	struct system_checkpoint last = {0}, checkpoint = {0};
	struct stream_status status;
	struct record record;
	struct error error;

	if (store_stream_status(store, load->group->stream, &status, &error) != 0 ||
	    !read_version(load, store, status.version, &record, &last))
		return;
	for (uint64_t version = status.version;
	     version > 0 && version >= status.first_version && load->salvaged == NULL; version--) {
		if (!read_version(load, store, version, &record, &checkpoint))
			continue;
		if (checkpoint.keep != last.keep || checkpoint.epoch != last.epoch)
			return;
		load->salvaged = group_journal_read_definition(checkpoint.group);
	}
}

int group_has_erased_reason(struct store *store, struct span stream, bool *has_reason,
			    struct error *error)
{
	struct system_checkpoint checkpoint = {0};
	struct load load = {0};
	struct record record;
	int rc = read_journal(&load, store, stream);
	struct span left = buffer_span(&load.records);

	*has_reason = false;
	*error = load.error;
	/* No leader rewrites the journal of a deleted group. */
	while (rc == 0 && left.size > 0 && !*has_reason &&
	       !group_journal_is_deleted(checkpoint.group)) {
		rc = take_record(&left, &record, &checkpoint, error);
		*has_reason = rc == 0 && reasons_were_erased(&record);
	}
	buffer_close(&load.records);
	return rc;
}

static void load_next(struct groups *groups)
{
	struct group *group;

	TAILQ_FOREACH (group, &groups->all, in_service)
		if (group->state == GROUP_UNLOADED && group->proposals == 0) {
			group_wake(group);
			return;
		}
}

static void on_loaded(struct node_post *post)
{
	struct load *load = CONTAINER_OF(post, struct load, post);
	struct group *group = load->group;

	group->is_reading = false;
	group->groups->loads--;
	if (load->generation != group->generation) {
		group_table_free(load->table);
		group_definition_release(load->salvaged);
		group_wake(group);
	} else if (load->rc != 0) {
		group->state = load->rc == -EBADMSG ? GROUP_CORRUPT : GROUP_UNLOADED;
		group->salvaged = load->salvaged;
		log_error("groups", "cannot load a consumer group", "group=\"%.*s\" reason=\"%s\"",
			  (int)group->name.size, (const char *)group->name.data,
			  load->error.message);
		if (group->state == GROUP_CORRUPT) {
			group_waiters_resume(&group->waiters);
			load_next(group->groups);
		} else {
			fail_waiters(&group->waiters, &load->error);
		}
	} else {
		group->state = GROUP_LOADED;
		group->journal = load->journal;
		group->output_position = store_head(group->groups->node->store);
		group_set_table(group, load->table);
		if (load->table != NULL) {
			group->journal.saved_cursor = load->table->cursor;
			group_leases_restart(load->table, clock_monotonic_ms());
			group_find_deletions(group);
		}
		group_waiters_resume(&group->waiters);
		load_next(group->groups);
	}
	memory_free(load);
}

static void run_load(struct work *work)
{
	struct load *load = CONTAINER_OF(work, struct load, work);
	struct node *node = load->group->groups->node;

	load->rc = read_journal(load, node->store, load->group->stream);
	if (load->rc == 0)
		load->rc = build_table(load);
	if (load->rc == -EBADMSG)
		salvage_definition(load, node->store);
	buffer_close(&load->records);
	buffer_close(&load->event);
	load->post.run = on_loaded;
	node_post(node, &load->post);
}

void group_load(struct group *group)
{
	if (group->state == GROUP_CORRUPT || group->is_reading || group->proposals > 0 ||
	    !group->groups->is_listed)
		return;
	struct load *load = memory_zeroed(1, sizeof *load);

	group->state = GROUP_LOADING;
	group->groups->loads++;
	load->group = group;
	load->generation = group->generation;
	load->work.run = run_load;
	group_submit(group, &load->work);
}
