/* The cursor at which a list of unverified snapshots continues: "FIRST_NODE:ITEM:NAME:AFTER". */
#include "node/lifecycle/erasure_plan.h"

#include "storage/format/system_record.h"

#include <inttypes.h>
#include <stdio.h>

void erasure_plan_write_cursor(struct erasure_plan *plan)
{
	char numbers[48];

	snprintf(numbers, sizeof numbers, "%" PRIu64 ":%" PRIu32 ":%" PRIu32 ":", plan->first_node,
		 plan->scan.item, plan->scan.name);
	buffer_append_string(&plan->cursor, numbers);
	buffer_append_span(&plan->cursor, buffer_span(&plan->scan.after));
}

static bool take_number(struct span *cursor, uint64_t max, uint64_t *number)
{
	size_t i = 0;

	for (*number = 0; i < cursor->size && cursor->data[i] != ':'; i++) {
		unsigned digit = (unsigned)cursor->data[i] - '0';

		if (digit > 9 || *number > (max - digit) / 10)
			return false;
		*number = *number * 10 + digit;
	}
	if (i == 0 || i == cursor->size)
		return false;
	*cursor = span_of(cursor->data + i + 1, cursor->size - i - 1);
	return true;
}

bool erasure_plan_resume(struct erasure_plan *plan, struct span cursor)
{
	uint64_t item, name;

	/* An erasure by versions has no list, and its grant need not cover other streams. */
	if (plan->by == ERASE_BY_VERSIONS || !take_number(&cursor, UINT64_MAX, &plan->first_node) ||
	    !take_number(&cursor, UINT32_MAX, &item) || !take_number(&cursor, UINT32_MAX, &name) ||
	    cursor.size > strlen(SYSTEM_SNAPSHOT_PREFIX) + LIMIT_STREAM_NAME_BYTES)
		return false;
	if (plan->by != ERASE_BY_QUERY)
		query_add_item(&plan->query); /* it selects all streams */
	plan->is_resumed = true;
	plan->scan = (struct erasure_scan){.query = &plan->query,
					   .prefix = SYSTEM_SNAPSHOT_PREFIX,
					   .item = (uint32_t)item,
					   .name = (uint32_t)name};
	buffer_append_span(&plan->scan.after, cursor);
	return erasure_scan_can_resume(&plan->scan);
}
