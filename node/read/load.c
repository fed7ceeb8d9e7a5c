/*
 * load: an aggregate in one call: its latest snapshot, and the events after it. See read_job.h.
 *
 * The snapshot is read first, and the result has the head of the events. If a search at that head might find another snapshot,
 * both reads are repeated. Appends alone never cause that.
 */
#include "node/read/read_job.h"

#include "base/assert.h"
#include "node/read/snapshot_find.h"
#include "node/request/methods.h"

#include <errno.h>

static void write_snapshot(struct buffer *into, const struct snapshot_found *latest)
{
	mp_write_string(into, "snapshot");
	if (!latest->found) {
		mp_write_nil(into);
		return;
	}
	mp_write_map(into, 4);
	mp_put_u64(into, "version", latest->snapshot.version);
	mp_put_str(into, "type", latest->snapshot.type);
	mp_put_bin(into, "data", latest->snapshot.data);
	mp_put_i64(into, "created", latest->created);
}

/* A large snapshot and a large event may not fit into one message: then the events come later. */
static void leave_out_what_does_not_fit(const struct read_job *job, struct page *page,
					const struct snapshot_found *latest, size_t header_bytes)
{
	uint64_t bytes_max = read_page_bytes_max(job->request->node);

	ASSERT(page->records.size >= header_bytes);
	if (!latest->found || page->records.size + latest->record.size <= bytes_max)
		return;
	page->records.size = header_bytes;
	page->count = 0;
	page->next = latest->snapshot.version + 1;
	page->end = false;
}

/* Returns READ_JOB_AGAIN if the snapshot must be searched for again. */
static int read_rest(struct read_job *job, struct store *store, struct snapshot_found *latest)
{
	struct read_range range = job->range;
	struct stream_status status;
	struct page page = {0};
	bool outdated = false;

	range.from = latest->found ? latest->snapshot.version + 1 : 1;
	range.bytes_max =
		latest->record.size < range.bytes_max ? range.bytes_max - latest->record.size : 1;
	result_page_begin(job, &page);
	size_t header_bytes = page.records.size;
	int rc = store_read_stream(store, job->stream, &range, &page, &status, &job->error);

	if (rc == 0 && status.state == STREAM_NONE)
		rc = -ENOENT;
	if (rc == 0)
		rc = snapshot_check(store, job->stream, latest, &status, &outdated, &job->error);
	/* Nobody receives the result of a job that was given up, so constant changes cannot hold the worker. */
	if (rc == 0 && outdated && !atomic_load(&job->given_up)) {
		snapshot_pass_old(latest, &status);
		rc = READ_JOB_AGAIN;
	}
	if (rc != 0) {
		buffer_close(&page.records);
		return rc;
	}
	leave_out_what_does_not_fit(job, &page, latest, header_bytes);
	uint32_t pairs = result_marks(job, store, &page);

	write_snapshot(&page.records, latest);
	pairs += result_state(job, &page.records, &status);

	result_place(&page.records, &page);
	result_page_end(job, &page, 5 + pairs);
	return 0;
}

static int run_load(struct read_job *job, struct store *store)
{
	struct snapshot_found latest = {0};
	uint64_t from = 0;

	int rc;

	buffer_init(&latest.record);
	do {
		/* The snapshot that was stored last decides, whichever it is, except for erased and old ones. */
		rc = snapshot_find(store, job->stream, UINT64_MAX, &from, &latest, &job->error);
		if (rc == 0 && from == 0)
			rc = read_rest(job, store, &latest);
	} while (rc == READ_JOB_AGAIN || (rc == 0 && from != 0));
	buffer_close(&latest.record);
	return rc;
}

static const struct read_job_kind load_kind = {run_load, read_job_answer_no_stream, true, NULL};

void method_load(struct request *request)
{
	struct read_job *job = read_job_new(request, &load_kind);

	read_job_begin(job, request_arg_stream(request, &job->stream) &&
				    request_arg_bool(request, "marks", &job->marks) &&
				    read_get_bounds(request, LIMIT_READ_EVENTS, &job->range));
}
