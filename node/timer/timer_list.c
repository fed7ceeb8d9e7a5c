/* timer_list: the pending timers in the order of their due times, a page at a time. Any node serves it (node/read/read_job.h). */
#include "base/text.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "node/request/unset.h"
#include "storage/timers.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define LIST_DEFAULT 100u
#define LIST_MAX     1000u
/* What a timer takes in the result besides its stream's name. */
#define ENTRY_BYTES_MAX 96u
#define START_SEARCHES  8u
#define START_TIMERS    1024u /* in each of them */

/*
 * Finds a second before which no timer is pending, so that the list need not pass those that have fired. If the stored cursor is
 * far behind, that second is 0.
 */
static int find_start(struct read_job *job, struct store *store, int64_t *second)
{
	struct timer_cursor cursor;
	bool is_done = false;
	int rc = timers_load_cursor(store, &cursor, NULL, &job->error);

	*second = cursor.swept + 1;
	for (uint32_t i = 0; rc == 0 && !is_done && i < START_SEARCHES; i++) {
		struct timer_search search = {.store = store,
					      .category = job->names.category,
					      .until = *second - 1,
					      .limit = START_TIMERS};
		struct record timer;
		int64_t due;

		rc = timers_find_set(&search, &cursor.seen, &job->error);
		for (struct span found = buffer_span(&search.found);
		     (due = timers_next(&found, &timer)) >= 0;)
			*second = due < *second ? due : *second;
		is_done = search.is_done;
		buffer_close(&search.found);
	}
	if (!is_done)
		*second = 0;
	return rc;
}

static void write_timers(struct read_job *job, const struct timer_search *search,
			 struct timer_place next, uint64_t head)
{
	struct buffer *result = &job->result;
	char time[TIMER_TIME_BYTES + 1], text[48];
	struct record timer;
	int64_t due;

	mp_write_map(result, 6);
	mp_put_array(result, "timers", search->count);
	for (struct span found = buffer_span(&search->found);
	     (due = timers_next(&found, &timer)) >= 0;) {
		timer_format_time(due, time);
		mp_write_map(result, 4);
		mp_put_str(result, "stream", timer.stream);
		mp_put_string(result, "due", time);
		mp_put_u64(result, "version", timer.version);
		mp_put_u64(result, "position", timer.position);
	}
	snprintf(text, sizeof text, "%" PRId64 ":%" PRIu64, next.second, next.position);
	mp_write_string(result, "next");
	if (search->is_done)
		mp_write_nil(result);
	else
		mp_write_string(result, text);
	mp_put_bool(result, "end", search->is_done);
	mp_put_u64(result, "head", head);
	mp_put_bool(result, "fires", job->request->node->settings.fire_timers);
	mp_put_i64(result, "time", cluster_clock_ns(&job->request->node->clock));
}

static int run_list(struct read_job *job, struct store *store)
{
	struct timer_search search = {.store = store,
				      .category = job->names.category,
				      .until = TIMER_SECOND_MAX,
				      .limit = job->names.limit};
	struct timer_place place = {job->time, job->position};
	const uint64_t head = store_head(store);
	int rc = job->names.after.size > 0 ? 0 : find_start(job, store, &place.second);

	if (rc == 0)
		rc = timers_find_due(&search, &place, &job->error);
	if (rc == 0)
		write_timers(job, &search, place, head);
	buffer_close(&search.found);
	return rc == -ENOENT ? -EBADMSG : rc;
}

/* Takes the digits off the front of the text. Returns false if there are none, or more than any place has. */
static bool take_number(struct span *text, uint64_t *number)
{
	size_t size = 0;

	for (*number = 0; size < text->size && text->data[size] >= '0' && text->data[size] <= '9';)
		*number = *number * 10 + (text->data[size++] - '0');
	*text = span_of(text->data + size, text->size - size);
	return size > 0 && size < 19;
}

static bool get_after(struct read_job *job)
{
	uint64_t second = 0;

	if (!request_arg_str(job->request, "after", &job->names.after))
		return false;
	struct span text = job->names.after;

	if (text.size == 0)
		return true;
	bool is_valid = take_number(&text, &second) && text.size > 0 && text.data[0] == ':';

	if (is_valid) {
		text = span_of(text.data + 1, text.size - 1);
		is_valid = take_number(&text, &job->position) && text.size == 0;
	}
	job->time = (int64_t)second;
	return request_arg_check(job->request, "after",
				 is_valid ? NULL : "must be the `next` of an earlier page");
}

static bool get_category(struct request *request, struct span *category)
{
	if (unset_rejects_list(request) || !request_arg_str(request, "category", category))
		return false;
	const char *problem = category->data != NULL ? text_stream_name_problem(*category) : NULL;

	if (problem == NULL && text_category(*category).size != category->size)
		problem = TEXT_NO_CATEGORY;
	return request_arg_check(request, "category", problem);
}

void method_timer_list(struct request *request)
{
	static const struct read_job_kind kind = {run_list, NULL, false, NULL};
	const uint64_t entry_bytes = LIMIT_STREAM_NAME_BYTES + ENTRY_BYTES_MAX;
	const uint64_t fitting = read_page_bytes_max(request->node) / entry_bytes;
	struct read_job *job = read_job_new(request, &kind);
	uint64_t limit = LIST_DEFAULT;
	const bool is_valid = get_category(request, &job->names.category) && get_after(job) &&
			      request_arg_u64(request, "limit", 1, LIST_MAX, &limit);

	job->names.limit = (uint32_t)(limit < fitting ? limit : fitting);
	job->range.bytes_max = job->names.limit * entry_bytes;
	read_job_begin(job, is_valid);
}
