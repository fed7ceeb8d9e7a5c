#include "storage/flush/ration.h"

#define LONG_MS       1000
#define REMEMBERED_MS 10000 /* for which one flush predicts the next */
#define SCALE_MAX     8u    /* a much larger flush shares more pages between its names */
#define NAMES_PER_MS  3u    /* assumed of an unknown disk: one request each, at 3,000 IOPS */
#define BYTES_PER_MS  100000u
#define OVERDUE_TIMES 8

void ration_begin(struct ration *ration, int64_t now_ms, uint64_t bytes, uint64_t names)
{
	int64_t assumed_ms = LONG_MS + (int64_t)(names / NAMES_PER_MS + bytes / BYTES_PER_MS);
	int64_t expected_ms = assumed_ms;
	uint64_t last = ration->last_bytes;

	if (last > 0 && now_ms - ration->last_ended_ms < REMEMBERED_MS)
		expected_ms = ration->last_took_ms *
			      (int64_t)(bytes < SCALE_MAX * last ? bytes : SCALE_MAX * last) /
			      (int64_t)last;
	ration->bytes = bytes;
	ration->expected_ms = expected_ms;
	ration->overdue_ms = OVERDUE_TIMES * (assumed_ms + expected_ms);
	ration->begun_ms = now_ms;
}

void ration_end(struct ration *ration, int64_t now_ms)
{
	int64_t took_ms = now_ms - ration->begun_ms;

	ration->begun_ms = now_ms;
	if (took_ms < LONG_MS && ration->bytes < ration->tail_bytes_max / SCALE_MAX)
		return;
	ration->last_bytes = ration->bytes;
	ration->last_took_ms = took_ms;
	ration->last_ended_ms = now_ms;
}

uint64_t ration_pace(const struct ration *ration, int64_t now_ms, uint64_t tail_bytes)
{
	int64_t begun_ms = ration->begun_ms, expected_ms = ration->expected_ms;
	int64_t taken_ms = now_ms - begun_ms, left_ms = expected_ms * 3 / 2 - taken_ms;
	uint64_t normal = ration->tail_bytes_max;
	/* The next flush must not be so large that it leaves no reserve for its own duration. */
	uint64_t most = ration->bytes + normal + normal / 4;

	if (begun_ms == 0 || tail_bytes <= normal || tail_bytes > 2 * normal ||
	    taken_ms > ration->overdue_ms)
		return 0;
	most = most < 2 * normal ? most : 2 * normal;
	left_ms = left_ms > taken_ms ? left_ms : taken_ms;
	return 1 + (most > tail_bytes ? (most - tail_bytes) * 1000 / (uint64_t)(left_ms + 1) : 0);
}
