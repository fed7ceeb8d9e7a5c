/* count, position_at: numbers about the log. See read_job.h. */
#include "base/clock.h"
#include "node/access/access.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "node/request/query_decode.h"
#include "node/request/unset.h"

/* More than any of their results comes to. */
#define RESULT_BYTES 256u

/* ---- count ---- */

/* One step of a count. The tally keeps the head of the first step, so the count is as of one moment. */
static int run_count(struct read_job *job, struct store *store)
{
	struct query_tally *tally = &job->tally;
	int rc = store_count(store, &job->query, tally, &job->error);

	if (rc != 0)
		return rc;
	if (!tally->end)
		return READ_JOB_AGAIN;
	mp_write_map(&job->result, 2 + job->narrowed);
	mp_put_u64(&job->result, "count", tally->count);
	mp_put_u64(&job->result, "head", tally->head);
	if (job->narrowed)
		result_narrowed(&job->result);
	return 0;
}

static const struct read_job_kind count_kind = {run_count, NULL, false, NULL};

void method_count(struct request *request)
{
	struct read_job *job = read_job_new(request, &count_kind);
	bool given;

	job->range.bytes_max = RESULT_BYTES;
	read_job_begin(job, !unset_rejects_read(request) &&
				    query_from_request(request, &job->query, &given) &&
				    access_narrow(request, &job->query, &job->narrowed));
}

/* ---- position_at ---- */

/*
 * The head is read first. Records that are applied later are not looked at, so a position above the head says that
 * no record up to the head is as young as `time`.
 */
static int run_position_at(struct read_job *job, struct store *store)
{
	uint64_t head = store_head(store), position = 0;
	int rc = store_position_at(store, job->time, &position, &job->error);

	if (rc != 0)
		return rc;
	mp_write_map(&job->result, 2);
	mp_put_u64(&job->result, "position", position <= head ? position : head + 1);
	mp_put_u64(&job->result, "head", head);
	return 0;
}

static const struct read_job_kind position_at_kind = {run_position_at, NULL, false, NULL};

static bool get_time(struct read_job *job)
{
	struct span raw = {0};

	if (!request_arg_raw(job->request, "time", &raw))
		return false;
	MP_UNPACK(time, raw);
	bool is_integer = mp_signed(time, &job->time);

	if (is_integer && !clock_is_of_larger_unit(job->time))
		return true;
	request_answer_invalid(
		job->request, "time",
		raw.size == 0
			? "missing required parameter 'time': expected nanoseconds since 1970 UTC"
		: is_integer ? "time must be in nanoseconds since 1970 UTC: this value "
			       "is in early 1970, so it probably uses a larger unit"
			     : "time must be an integer number of nanoseconds since 1970 UTC");
	return false;
}

void method_position_at(struct request *request)
{
	struct read_job *job = read_job_new(request, &position_at_kind);

	job->range.bytes_max = RESULT_BYTES;
	read_job_begin(job, get_time(job));
}
