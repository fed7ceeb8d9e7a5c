/*
 * erasure_list: all erasures in order, page by page, with everything that a restore needs (storage/backup/erased_list.h). Unlike
 * erasure_status it does not contact other nodes. Read as node/read/read_job.h describes.
 */
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "storage/format/anchor.h"
#include "storage/format/erasure.h"

#include <errno.h>

#define PAGE_ERASURES 1000u
#define PAGE_BYTES    (64 * KIB) /* of records; the first one may be larger */
#define RESULT_BYTES  (2 * MIB)

/* Append the anchor at `position`, or at the end of the hole that contains it. *last: the position that was used. */
static int add_anchor(struct store *store, uint64_t position, uint64_t *last,
		      struct buffer *anchors, struct error *error)
{
	const struct read_range range = {.from = position, .limit = 1, .bytes_max = 1};
	struct page page = {0};
	uint64_t hash = 0;

	*last = position;
	int rc = store_digest(store, last, &hash, error);

	if (rc == -ENOENT) {
		rc = store_read_raw(store, &range, &page, error);
		if (rc == 0) {
			*last = page.next - 1;
			rc = store_digest(store, last, &hash, error);
		}
		buffer_close(&page.records);
	}
	if (rc == 0)
		anchor_encode(*last, hash, anchors);
	return rc == -ENOENT ? 0 : rc; /* the hole has grown in the meantime */
}

/* The samples are about an eighth apart, so a backup of any age has some near its end. */
static int write_history(struct read_job *job, struct store *store, uint64_t head)
{
	struct buffer anchors;
	uint64_t last = 0;
	int rc = 0;

	buffer_init(&anchors);
	while (rc == 0 && last < head) {
		uint64_t next = last + last / 8 + 1;

		rc = add_anchor(store, next < head ? next : head, &last, &anchors, &job->error);
	}
	mp_put_bin(&job->result, "anchors", buffer_span(&anchors));
	buffer_close(&anchors);
	return rc;
}

static int write_anchors(struct read_job *job, struct store *store, const struct record *record,
			 const struct erasure_record *erasure)
{
	struct span positions = erasure->packed;
	uint64_t position, last = 0;
	struct buffer anchors;
	int rc = 0;

	buffer_init(&anchors);
	while (rc == 0 && erasure_next_position(&positions, &position))
		if (position > last)
			rc = add_anchor(store, position, &last, &anchors, &job->error);
	if (rc == 0)
		rc = add_anchor(store, record->position, &last, &anchors, &job->error);
	mp_put_bin(&job->result, "anchors", buffer_span(&anchors));
	buffer_close(&anchors);
	return rc;
}

static int write_erasure(struct read_job *job, struct store *store, struct span *records)
{
	struct buffer *into = &job->result;
	struct erasure_record erasure;
	struct record record;

	if (record_parse(*records, &record) != 0 || erasure_parse(&record, &erasure) != 0)
		return error_set(&job->error, -EBADMSG,
				 "a stored erasure record is corrupt and cannot be parsed");
	*records = span_of(records->data + record.bytes.size, records->size - record.bytes.size);
	mp_write_map(into, 9);
	mp_put_u64(into, "erasure", record.version);
	mp_put_u64(into, "position", record.position);
	mp_put_i64(into, "created", record.created);
	mp_write_string(into, "fields");
	erasure_write_fields(into, erasure.fields);
	mp_put_u64(into, "snapshots", erasure.snapshot_count);
	mp_put_array(into, "positions", erasure.count);
	buffer_append_span(into, erasure.packed);
	mp_put_bin(into, "replacement", erasure.replacement);
	mp_put_bin(into, "scope", erasure.scope);
	return write_anchors(job, store, &record, &erasure);
}

static int write_page(struct read_job *job, struct store *store, const struct page *page,
		      uint64_t count)
{
	struct span records = buffer_span(&page->records);
	bool is_first = job->version == 1;

	mp_write_map(&job->result, 3u + is_first);
	mp_put_u64(&job->result, "head", page->head);
	mp_put_u64(&job->result, "count", count);
	int rc = is_first ? write_history(job, store, page->head) : 0;

	mp_put_array(&job->result, "erasures", page->count);
	for (uint32_t i = 0; rc == 0 && i < page->count; i++)
		rc = write_erasure(job, store, &records);
	return rc;
}

static int run_list(struct read_job *job, struct store *store)
{
	const struct read_range range = {
		.from = job->version, .limit = PAGE_ERASURES, .bytes_max = PAGE_BYTES};
	struct stream_status status = {0};
	struct page page = {0};
	int rc = store_read_stream(store, span_of_string(ERASURE_STREAM), &range, &page, &status,
				   &job->error);

	if (rc == 0)
		rc = write_page(job, store, &page, status.version);
	buffer_close(&page.records);
	return rc;
}

void method_erasure_list(struct request *request)
{
	static const struct read_job_kind kind = {.run = run_list};
	struct read_job *job = read_job_new(request, &kind);

	job->version = 1;
	job->range.bytes_max = RESULT_BYTES;
	read_job_begin(job, request_arg_u64(request, "from", 1, UINT64_MAX, &job->version));
}
