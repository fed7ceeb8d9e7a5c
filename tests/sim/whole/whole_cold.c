/* A node whose database is not in memory: its lookups wait for the disk, and as a leader it makes writes take turns. */
#include "node/leader/write_budget.h"
#include "storage/tables/kv.h"
#include "tests/sim/whole/whole.h"

#define LOOKUP_NS (20 * OS_MS)

static const struct kv_operations *cached;

static bool is_cold(void)
{
	return whole.nodes[os_current()->number - 1].is_cold;
}

static int slow_around(struct kv_txn *txn, enum kv_table table, struct span key,
		       struct kv_around *around, struct error *error)
{
	/* A checker's lookups must not stall the loop, which the node itself never blocks for them. */
	if (is_cold() && table != KV_META && !whole.nodes[os_current()->number - 1].is_checked) {
		whole.outcome->seen[WHOLE_SEEN_COLD_LOOKUP]++;
		whole.outcome->seen[WHOLE_SEEN_WARMED] += os_fiber_is_called("annal-warm");
		os_sleep(os_between(OS_MS, LOOKUP_NS));
	}
	return cached->around(txn, table, key, around, error);
}

static uint64_t disk_waits(struct kv *kv)
{
	(void)kv;
	return whole.outcome->seen[WHOLE_SEEN_COLD_LOOKUP];
}

void whole_cold_wrap(const struct kv_operations *memory, struct kv_operations *operations)
{
	cached = memory;
	operations->around = slow_around;
	operations->disk_waits = disk_waits;
}

WHOLE_WRAP(write_budget_admits);

/* The workload is too light to fill a real window, so a cold leader's window holds one write. */
bool wrap_write_budget_admits(const struct write_budget *budget, size_t bytes)
{
	bool admits = real_write_budget_admits(budget, bytes) && (!is_cold() || budget->bytes == 0);

	whole.outcome->seen[WHOLE_SEEN_WRITE_HELD] += !admits;
	whole.outcome->seen[WHOLE_SEEN_SMALL_NODE_FULL] += budget->is_closed;
	return admits;
}
