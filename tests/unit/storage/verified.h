/* Verifies the database of a closed store. */
#ifndef TESTS_STORAGE_VERIFIED_H
#define TESTS_STORAGE_VERIFIED_H

#include "tests/unit/storage/feed.h"

#include "storage/tables/verify.h"

/* The verification of copies must accept whatever the full one accepts. */
static inline void check_copy_is_accepted(const struct feed_place *place, struct kv *kv)
{
	struct feed_place on_disk = *place;
	struct copy_summary summary;
	struct error error;
	char path[96];

	if (place->disk != NULL) {
		const struct kv_lmdb_options options = {
			.path = on_disk.path, .create = true, .late = true};
		struct kv *to;

		feed_place_init(&on_disk, false);
		assert_ok(kv_lmdb_open(&to, &options, &error));
		assert_ok(kv_copy(kv, to, NULL, NULL, &error));
		kv_close(to);
	}
	snprintf(path, sizeof path, "%s/data.mdb", on_disk.path);
	assert_ok(verify_copy(path, &(struct verify_options){0}, &summary, &error));
	if (place->disk != NULL)
		feed_place_close(&on_disk);
}

/* Fails the test on the first problem. Returns the report, which the next call overwrites. */
static inline const struct verify_report *check_whole(struct feed_place *place)
{
	static const struct verify_options options;
	static struct verify_report report;
	static unsigned calls;
	struct kv *kv = feed_kv(place);
	struct error error;

	assert_ok(verify_store(kv, &options, &report, &error));
	if (report.problem_count > 0)
		fail_msg("%s", report.problems[0]);
	if (calls++ % 8 == 0) /* a sample, because most stores must first be copied to a disk */
		check_copy_is_accepted(place, kv);
	kv_close(kv);
	return &report;
}

#endif
