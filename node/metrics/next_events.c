#include "node/metrics/next_events.h"

#include "storage/format/record.h"
#include "storage/store/store.h"

struct gap {
	uint64_t first, end; /* no event is at `first` or after it, and before `end` */
};

void next_events_begin(struct next_events *next, struct store *store)
{
	uint64_t head = store_head(store);

	if (store_last_undelete(store) > next->head)
		buffer_clear(&next->gaps);
	buffer_close(&next->previous);
	*next = (struct next_events){.store = store, .head = head, .previous = next->gaps};
}

static uint64_t skip_gaps(struct next_events *next, uint64_t from)
{
	const struct gap *gaps = (const void *)next->gaps.data;
	const struct gap *previous = (const void *)next->previous.data;
	size_t count = next->gaps.size / sizeof *gaps;

	if (count > 0 && gaps[count - 1].end > from)
		from = gaps[count - 1].end;
	for (; next->passed < next->previous.size / sizeof *previous &&
	       previous[next->passed].first <= from;
	     next->passed++)
		if (previous[next->passed].end > from)
			from = previous[next->passed].end;
	return from;
}

int next_events_find(struct next_events *next, uint64_t position, int64_t *created)
{
	struct gap gap = {position + 1, skip_gaps(next, position + 1)};
	struct page page = {0};
	struct error error;
	int rc = 0;

	/* A page is also empty if the read has passed very many records that are not readable. */
	while (rc == 0 && page.count == 0 && !page.end) {
		const struct read_range range = {.from = gap.end, .limit = 1, .bytes_max = 1};

		rc = store_read_all(next->store, &range, false, &page, &error);
		if (rc == 0)
			gap.end = page.count > 0 ? record_position(page.records.data) : page.next;
	}
	*created = rc == 0 && page.count > 0 ? record_created(page.records.data) : 0;
	buffer_append(&next->gaps, &gap, sizeof gap);
	buffer_close(&page.records);
	return rc;
}

void next_events_close(struct next_events *next)
{
	buffer_close(&next->gaps);
	buffer_close(&next->previous);
}
