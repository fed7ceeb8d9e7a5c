/* Finds out whether the store can lack events that an erasure selects. */
#include "node/lifecycle/erasure_plan.h"

#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

#include <errno.h>

static int has_stream_with_prefix(struct store *store, const char *prefix, bool *found,
				  struct error *error)
{
	const struct name_range range = {
		.kind = NAMES_STREAMS, .prefix = span_of_string(prefix), .limit = 1};
	struct name_page page = {0};
	int rc = store_list_names(store, &range, &page, error);

	*found = page.count > 0;
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return rc;
}

/* Events are collected only after a lifecycle operation or a retention policy has hidden them, and only when they are old. */
int erasure_plan_check_collected(struct erasure_plan *plan, struct store *store,
				 struct error *error)
{
	const char *const prefixes[] = {LIFE_PREFIX, LIFE_TRUNCATIONS_PREFIX,
					retention_prefix(RETENTION_STREAM),
					retention_prefix(RETENTION_CATEGORY)};
	const struct record_place first = {.position = 1};
	struct store_status status;
	int rc = has_stream_with_prefix(store, SYSTEM_SNAPSHOT_PREFIX, &plan->has_snapshots, error);

	if (rc != 0)
		return rc;
	buffer_clear(&plan->record);
	rc = store_read_kept(store, &first, &plan->record, error);

	if (rc != 0 && rc != -EIDRM)
		return rc == -ENOENT ? 0 : rc;
	store_get_status(store, &status);
	if (rc == 0 && record_created(plan->record.data) >= status.created - LIMIT_ID_MEMORY_NS)
		return 0;
	rc = 0;
	for (size_t i = 0;
	     rc == 0 && !plan->may_have_collected && i < sizeof prefixes / sizeof prefixes[0]; i++)
		rc = has_stream_with_prefix(store, prefixes[i], &plan->may_have_collected, error);
	return rc;
}
