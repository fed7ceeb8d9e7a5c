/* The tail's ration against a model of the flush thread, in virtual time. */
#include "tests/unit/unit.h"

#include "base/limits.h"
#include "storage/flush/ration.h"

#define STEP_MS    10
#define NAME_BYTES 200 /* of the tail for each changed name */

struct observed {
	uint64_t written, slowest; /* bytes in all, and per second in the slowest step */
	bool was_full;
};

/* Both rates are in bytes per second. */
static struct observed run(uint64_t offered, uint64_t flush_rate, int64_t seconds)
{
	struct ration ration = {.tail_bytes_max = LIMIT_TAIL_BYTES};
	struct observed observed = {.slowest = offered};
	uint64_t frozen = 0, active = 0;
	int64_t begun_ms = 0;

	for (int64_t now_ms = STEP_MS; now_ms <= seconds * 1000; now_ms += STEP_MS) {
		if (frozen > 0 && (uint64_t)(now_ms - begun_ms) * flush_rate / 1000 >= frozen) {
			ration_end(&ration, now_ms);
			frozen = 0;
		}
		if (frozen == 0 &&
		    (now_ms - begun_ms >= LIMIT_FLUSH_AGE_MS || active >= LIMIT_TAIL_BYTES / 2)) {
			frozen = active;
			active = 0;
			begun_ms = now_ms;
			ration_begin(&ration, now_ms, frozen, frozen / NAME_BYTES);
		}
		uint64_t pace = ration_pace(&ration, now_ms, frozen + active);
		uint64_t rate = pace > 0 && pace < offered ? pace : offered;

		active += rate * STEP_MS / 1000;
		observed.written += rate * STEP_MS / 1000;
		observed.slowest = rate < observed.slowest ? rate : observed.slowest;
		observed.was_full |= frozen + active > LIMIT_TAIL_BYTES &&
				     ration_pace(&ration, now_ms, frozen + active) == 0;
	}
	return observed;
}

static void overload_never_fills_the_tail_and_keeps_the_flush_busy(void **state)
{
	static const uint64_t times[] = {2, 5, 300};

	(void)state;
	for (uint64_t rate = 200 * KIB; rate < 4 * MIB; rate *= 2)
		for (size_t i = 0; i < COUNT_OF(times); i++) {
			struct observed observed = run(times[i] * rate, rate, 1800);

			assert_false(observed.was_full);
			assert_true(observed.written >= rate * 1800);
			assert_true(observed.slowest >= rate / 10);
		}
}

static void a_burst_that_fits_and_a_fast_disk_are_not_slowed(void **state)
{
	(void)state;
	assert_int_equal(run(1200 * KIB, 300 * KIB, 54).slowest, 1200 * KIB);
	assert_int_equal(run(100 * MIB, 200 * MIB, 30).slowest, 100 * MIB);
}

static void a_hung_flush_lets_the_tail_fill(void **state)
{
	(void)state;
	assert_true(run(MIB, 0, 120).was_full);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(overload_never_fills_the_tail_and_keeps_the_flush_busy),
		cmocka_unit_test(a_burst_that_fits_and_a_fast_disk_are_not_slowed),
		cmocka_unit_test(a_hung_flush_lets_the_tail_fill),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
