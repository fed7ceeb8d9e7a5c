#include "storage/format/clock_record.h"

#include "base/bytes.h"
#include "base/uuid.h"
#include "storage/format/command.h"

#include <string.h>
#include <sys/param.h>

#define DISPUTE_BYTES ((size_t)24)

void clock_disputes_write_item(const struct clock_disputes *disputes, struct buffer *into)
{
	const struct span stream = span_of_string(CLOCK_DISPUTES_STREAM);
	uint8_t id[UUID_BYTES], data[CLOCK_DISPUTES_MAX * DISPUTE_BYTES];
	size_t begin = command_item_begin(into);

	for (uint32_t i = 0; i < disputes->count; i++) {
		uint8_t *at = data + i * DISPUTE_BYTES;

		bytes_set_le64(at, (uint64_t)disputes->list[i].from_ns);
		bytes_set_le64(at + 8, (uint64_t)disputes->list[i].until_ns);
		bytes_set_le64(at + 16, INT64_MAX);
	}
	uuid7_generate(id);
	command_item_add_expectation(into,
				     &(struct expectation){.written = true, .stream = stream});
	command_item_add_record(
		into,
		&(struct record_fields){.id = id,
					.stream = stream,
					.type = stream,
					.data = span_of(data, disputes->count * DISPUTE_BYTES)});
	command_item_end(into, begin);
}

void clock_disputes_parse(struct span data, struct clock_disputes *disputes)
{
	disputes->count = 0;
	for (size_t at = 0; at + DISPUTE_BYTES <= data.size && disputes->count < CLOCK_DISPUTES_MAX;
	     at += DISPUTE_BYTES) {
		const struct clock_dispute dispute = {
			.from_ns = (int64_t)bytes_le64(data.data + at),
			.until_ns = (int64_t)bytes_le64(data.data + at + 8)};

		if (dispute.from_ns > 0)
			disputes->list[disputes->count++] = dispute;
	}
}

/* Returns the delay that merging two neighbors can add to a pending timer, relative to the time that it has waited. */
static double merge_cost(const struct clock_dispute pair[2], int64_t now_ns)
{
	return (double)(pair[1].until_ns - pair[0].from_ns) /
	       (double)MAX(now_ns - pair[0].from_ns, 1);
}

void clock_disputes_open(struct clock_disputes *disputes, int64_t from_ns)
{
	struct clock_dispute *list = disputes->list;

	if (disputes->count == CLOCK_DISPUTES_MAX) {
		uint32_t best = 0;

		disputes->count--;
		for (uint32_t i = 1; i < disputes->count; i++)
			if (merge_cost(&list[i], from_ns) < merge_cost(&list[best], from_ns))
				best = i;
		list[best + 1].from_ns = MIN(list[best].from_ns, list[best + 1].from_ns);
		list[best + 1].until_ns = MAX(list[best].until_ns, list[best + 1].until_ns);
		memmove(&list[best], &list[best + 1], (disputes->count - best) * sizeof *list);
	}
	list[disputes->count++] = (struct clock_dispute){from_ns, CLOCK_DISPUTE_OPEN};
}

int64_t clock_disputes_horizon(const struct clock_disputes *disputes, int64_t time_ns)
{
	/* Newest first, because a dispute can reach back into the previous one. */
	for (uint32_t i = disputes->count; i-- > 0;)
		if (time_ns >= disputes->list[i].from_ns && time_ns < disputes->list[i].until_ns)
			time_ns = disputes->list[i].from_ns - 1;
	return time_ns;
}
