#include "node/read/page_end.h"

#include "base/assert.h"

/* The first place that was asked for, as a forward read takes it. */
static uint64_t first_of(const struct read_range *range)
{
	return range->from == 0 && !range->backward ? 1 : range->from;
}

static bool is_beyond(const struct read_job *job, uint64_t place)
{
	return job->range.backward ? place < job->to : place > job->to;
}

bool page_end_get(struct read_job *job)
{
	struct read_range *range = &job->range;
	uint64_t first = first_of(range), wanted;

	job->to = range->backward ? 0 : UINT64_MAX;
	if (!request_arg_u64(job->request, "to", 0, UINT64_MAX, &job->to))
		return false;
	if (first == 0 || is_beyond(job, first))
		return true;
	wanted = range->backward ? first - job->to : job->to - first;
	if (wanted < range->limit)
		range->limit = (uint32_t)wanted + 1;
	return true;
}

static uint64_t next_behind(const struct read_job *job)
{
	uint64_t first = first_of(&job->range);

	if (first != 0 && is_beyond(job, first))
		return first;
	return job->range.backward ? job->to - 1 : job->to + 1;
}

void page_end_cut(const struct read_job *job, struct page *page, size_t start)
{
	struct mp_reader records;
	struct span record;
	uint32_t kept = 0;

	if (!is_beyond(job, page->next))
		return;
	records = mp_reader_of(span_of(page->records.data + start, page->records.size - start));
	for (; kept < page->count; kept++) {
		const uint8_t *at = records.at;
		bool whole = mp_read_raw(&records, &record);

		ASSERT(whole);
		if (!is_beyond(job,
			       job->stream.size > 0 ? record_version(at) : record_position(at)))
			continue;
		page->records.size = (size_t)(at - page->records.data);
		break;
	}
	page->count = kept;
	page->next = next_behind(job);
	page->end = true;
}
