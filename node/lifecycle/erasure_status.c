/*
 * erasure_status: reports each node's progress with erasures (docs/reference/protocol.md).
 *
 * The node polls the members with `$erased`, and then reads the stream `$erasures` on a worker.
 */
#include "base/assert.h"
#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/backup/backup.h"
#include "node/cluster/member_monitor.h"
#include "node/core/core.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "storage/format/erasure.h"
#include "storage/format/erasure_scope.h"

#include <errno.h>

#define LIMIT_DEFAULT 10u
#define LIMIT_MAX     100u
#define RECORDS_BYTES (1 * MIB) /* that are looked at */
#define RESULT_BYTES  (2 * MIB)

static_assert(LIMIT_MAX * (LIMIT_MEMBERS * (BACKUPS_KNOWN + 2) * 56u + 512u) < RESULT_BYTES,
	      "a page of them fits");

/* What one node says of itself. */
struct erased {
	uint64_t head;     /* its store has all erasures up to here */
	uint64_t number;   /* all up to this one are out of its tables */
	uint64_t scrubbed; /* … and of this one nothing is left in its files */
	int64_t at_ns;     /* when it said so; 0: it has not */
	struct backup_history backups;
};

/* Belongs to its request (request->kept). */
struct erasure_inquiry {
	uint64_t erasure, before; /* 0: not given */
	uint64_t limit;
	uint32_t count;
	uint64_t members[LIMIT_MEMBERS];
	struct erased erased[LIMIT_MEMBERS];
};

/* ---- what this node says of itself ---- */

static void look_at_self(struct node *node, struct erased *erased)
{
	struct store_status store;
	struct backup_status backup;

	store_get_status(node->store, &store);
	backup_service_get_status(node->backup, &backup);
	*erased = (struct erased){.head = store.head,
				  .number = store.erased,
				  .scrubbed = store.scrubbed,
				  .at_ns = cluster_clock_ns(&node->clock),
				  .backups = *backup.history};
}

void method_erased(struct request *request)
{
	struct erased erased;
	struct buffer result;

	look_at_self(request->node, &erased);
	buffer_init(&result);
	const struct backup_made *chain = backup_history_chain(&erased.backups);

	mp_write_map(&result, chain != NULL ? 7 : 5);
	if (chain != NULL) {
		mp_put_u64(&result, "chain", (uint64_t)(chain - erased.backups.made));
		mp_put_u64(&result, "chain_first", chain->first);
	}
	mp_put_u64(&result, "head", erased.head);
	mp_put_u64(&result, "number", erased.number);
	mp_put_u64(&result, "scrubbed", erased.scrubbed);
	mp_put_i64(&result, "at", erased.at_ns);
	mp_put_array(&result, "backups", 2 * erased.backups.count);
	for (uint32_t i = 0; i < erased.backups.count; i++) {
		mp_write_i64(&result, erased.backups.made[i].at_ns);
		mp_write_u64(&result, erased.backups.made[i].position);
	}
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
}

/* ---- what the others say ---- */

static bool read_erased(struct span result, struct erased *erased)
{
	MP_UNPACK(map, result);
	const msgpack_object *backups = mp_get(map, "backups");

	if (!mp_is(backups, MSGPACK_OBJECT_ARRAY) || mp_count(backups) % 2 != 0 ||
	    mp_count(backups) / 2 > BACKUPS_KNOWN)
		return false;
	uint64_t chain;

	erased->backups = (struct backup_history){.count = mp_count(backups) / 2};
	if (mp_u64(mp_get(map, "chain"), &chain) && chain < erased->backups.count)
		erased->backups.made[chain].is_chain =
			mp_u64(mp_get(map, "chain_first"), &erased->backups.made[chain].first);
	for (uint32_t i = 0; i < erased->backups.count; i++)
		if (!mp_i64(mp_at(backups, 2 * i), &erased->backups.made[i].at_ns) ||
		    !mp_u64(mp_at(backups, 2 * i + 1), &erased->backups.made[i].position))
			return false;
	return mp_u64(mp_get(map, "head"), &erased->head) &&
	       mp_u64(mp_get(map, "number"), &erased->number) &&
	       mp_i64(mp_get(map, "at"), &erased->at_ns) &&
	       mp_u64(mp_get(map, "scrubbed"), &erased->scrubbed);
}

/* ---- the list, on a worker ---- */

static void write_stage(struct buffer *into, const char *name, const struct erased *erased,
			bool reached)
{
	mp_write_string(into, name);
	if (erased->at_ns != 0)
		mp_write_bool(into, reached);
	else
		mp_write_nil(into);
}

static void write_nodes(struct buffer *into, const struct erasure_inquiry *inquiry,
			const struct record *record)
{
	mp_put_array(into, "nodes", inquiry->count);
	for (uint32_t i = 0; i < inquiry->count; i++) {
		const struct erased *erased = &inquiry->erased[i];

		mp_write_map(into, 5);
		mp_put_u64(into, "id", inquiry->members[i]);
		write_stage(into, "hidden", erased, erased->head >= record->position);
		write_stage(into, "removed", erased, erased->number >= record->version);
		write_stage(into, "scrubbed", erased, erased->scrubbed >= record->version);
		mp_write_string(into, "at");
		if (erased->at_ns != 0)
			mp_write_i64(into, erased->at_ns);
		else
			mp_write_nil(into);
	}
}

/* Returns the lowest position that the erasure may cover. Snapshots come after their events, so they do not lower it. */
static uint64_t first_erased(const struct erasure_record *erasure)
{
	struct span positions = erasure->packed;
	struct erasure_scope scope;
	uint64_t first = 0;

	if (erasure_scope_parse(erasure->scope, &scope) && scope.terms.size > 0)
		return scope.from;
	(void)erasure_next_position(&positions, &first);
	return first;
}

/* Backups that still have what the erasure takes. Without `into` they are counted. */
static uint32_t write_older(struct buffer *into, const struct erasure_inquiry *inquiry,
			    const struct record *record, uint64_t first)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < inquiry->count; i++) {
		const struct backup_history *backups = &inquiry->erased[i].backups;

		for (uint32_t at = 0; at < backups->count; at++) {
			const struct backup_made *made = &backups->made[at];

			if (made->position < first ||
			    (made->is_chain ? made->first : made->position) >= record->position)
				continue;
			count++;
			if (into == NULL)
				continue;
			mp_write_map(into, 3);
			mp_put_u64(into, "node", inquiry->members[i]);
			/* Of a chain, the files before the erasure's own record are affected. */
			mp_put_u64(into, "position",
				   made->position < record->position ? made->position
								     : record->position - 1);
			mp_put_i64(into, "at", made->at_ns);
		}
	}
	return count;
}

static int write_erasure(struct read_job *job, const struct record *record)
{
	const struct erasure_inquiry *inquiry = job->request->kept;
	struct buffer *into = &job->result;
	struct erasure_record erasure;

	if (erasure_parse(record, &erasure) != 0)
		return error_set(&job->error, -EBADMSG,
				 "a stored erasure record is corrupt and cannot be parsed");
	mp_write_map(into, inquiry->erasure > 0 ? 11 : 9);
	mp_put_u64(into, "erasure", record->version);
	mp_put_u64(into, "position", record->position);
	mp_put_i64(into, "created", record->created);
	mp_put_u64(into, "events", erasure.count);
	mp_put_u64(into, "snapshots", erasure.snapshot_count);
	mp_write_string(into, "fields");
	erasure_write_fields(into, erasure.fields & ~(unsigned)ERASE_COPIES);
	mp_put_str(into, "reason", erasure.reason);
	if (inquiry->erasure > 0) {
		mp_put_array(into, "positions", erasure.count);
		buffer_append_span(into, erasure.packed);
		mp_put_bin(into, "replacement", erasure_given(erasure.fields, erasure.replacement));
	}
	write_nodes(into, inquiry, record);
	mp_put_array(into, "older_backups",
		     write_older(NULL, inquiry, record, first_erased(&erasure)));
	(void)write_older(into, inquiry, record, first_erased(&erasure));
	return 0;
}

static int write_page(struct read_job *job, const struct page *page)
{
	struct span left = buffer_span(&page->records);
	struct record record;
	int rc = 0;

	mp_write_map(&job->result, 2);
	mp_put_array(&job->result, "erasures", page->count);
	for (uint32_t i = 0; rc == 0 && i < page->count; i++) {
		if (record_parse(left, &record) != 0)
			return error_set(&job->error, -EBADMSG,
					 "a stored erasure record is corrupt and cannot be parsed");
		left = span_of(left.data + record.bytes.size, left.size - record.bytes.size);
		rc = write_erasure(job, &record);
	}
	mp_write_string(&job->result, "next");
	if (page->end)
		mp_write_nil(&job->result);
	else
		mp_write_u64(&job->result, page->next + 1);
	return rc;
}

static int run_status(struct read_job *job, struct store *store)
{
	struct erasure_inquiry *inquiry = job->request->kept;
	bool one = inquiry->erasure > 0;
	const struct read_range range = {.from = one                   ? inquiry->erasure
						 : inquiry->before > 0 ? inquiry->before - 1
								       : 0,
					 .backward = true,
					 .limit = one ? 1 : (uint32_t)inquiry->limit,
					 .bytes_max = RECORDS_BYTES};
	struct stream_status status = {0};
	struct page page = {.end = true};
	int rc = 0;

	/* This node may have applied more records since the poll. */
	for (uint32_t i = 0; i < inquiry->count; i++)
		if (inquiry->members[i] == job->request->node->settings.node_id)
			inquiry->erased[i].head = store_head(store);
	buffer_init(&page.records);
	if (inquiry->before != 1)
		rc = store_read_stream(store, span_of_string(ERASURE_STREAM), &range, &page,
				       &status, &job->error);
	if (rc == 0 && status.version < inquiry->erasure)
		rc = -ENOENT;
	page.end |= one;
	if (rc == 0)
		rc = write_page(job, &page);
	buffer_close(&page.records);
	return rc;
}

static void answer_absent(struct read_job *job)
{
	request_answer_not_found(job->request, "erasure", "erasure not found");
}

static const struct read_job_kind status_kind = {run_status, answer_absent, false, NULL};

/* ---- the request ---- */

static void on_polled(const struct member_results *polled)
{
	struct request *request = polled->request;
	struct erasure_inquiry *inquiry = request->kept;

	inquiry->count = polled->count;
	for (uint32_t i = 0; i < polled->count; i++) {
		const struct member_result *member = &polled->members[i];

		inquiry->members[i] = member->id;
		if (member->id == request->node->settings.node_id)
			look_at_self(request->node, &inquiry->erased[i]);
		else if (!read_erased(buffer_span(&member->results[0]), &inquiry->erased[i]))
			inquiry->erased[i] = (struct erased){0};
	}
	struct read_job *job = read_job_new(request, &status_kind);

	job->range.bytes_max = RESULT_BYTES;
	read_job_begin(job, true);
}

void method_erasure_status(struct request *request)
{
	static const struct member_poll_kind kind = {{"$erased"}, 1000, on_polled};
	struct erasure_inquiry *inquiry;
	uint64_t erasure = 0, before = 0, limit = LIMIT_DEFAULT;

	if (!request_arg_u64(request, "erasure", 1, UINT64_MAX, &erasure) ||
	    !request_arg_u64(request, "before", 1, UINT64_MAX, &before) ||
	    !request_arg_u64(request, "limit", 1, LIMIT_MAX, &limit)) {
		request_release(request);
		return;
	}
	inquiry = memory_zeroed(1, sizeof *inquiry);
	inquiry->erasure = erasure;
	inquiry->before = before;
	inquiry->limit = limit;
	ASSERT(request->kept == NULL);
	request->kept = inquiry;
	member_monitor_poll(request->node->member_monitor, &kind, request);
}
