#include "storage/format/clock_record.h"

#include "base/bytes.h"
#include "base/uuid.h"
#include "storage/format/command.h"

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

int64_t clock_disputes_horizon(const struct clock_disputes *disputes, int64_t time_ns)
{
	/* Newest first, because a dispute can reach back into the previous one. */
	for (uint32_t i = disputes->count; i-- > 0;)
		if (time_ns >= disputes->list[i].from_ns && time_ns < disputes->list[i].until_ns)
			time_ns = disputes->list[i].from_ns - 1;
	return time_ns;
}
