/* Verifies the database of a closed store. */
#ifndef TESTS_STORAGE_VERIFIED_H
#define TESTS_STORAGE_VERIFIED_H

#include "tests/unit/storage/feed.h"

#include "storage/tables/verify.h"

/* Fails the test on the first problem. Returns the report, which the next call overwrites. */
static inline const struct verify_report *check_whole(struct feed_place *place)
{
	static const struct verify_options options;
	static struct verify_report report;
	struct kv *kv = feed_kv(place);
	struct error error;

	assert_ok(verify_store(kv, &options, &report, &error));
	kv_close(kv);
	if (report.problem_count > 0)
		fail_msg("%s", report.problems[0]);
	return &report;
}

#endif
