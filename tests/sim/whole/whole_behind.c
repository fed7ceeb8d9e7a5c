/*
 * Changes the limits of the Raft log during a run. For the fault "followers that catch up slowly", each log is cut just after the
 * follower has gone. The follower later receives the entries after that snapshot in many small messages.
 */
#include "raft/engine/instance.h"
#include "raft/peer/wire.h"
#include "tests/sim/whole/whole.h"

#define SHORT_LOG_BYTES (8 * KIB)
#define LEAST_LOG_BYTES MIB /* that log-retained-bytes allows */
#define FEW_ENTRIES     24

WHOLE_WRAP(instance_steer);

/*
 * A log that is shorter than the settings allow can move on faster than a node catches up. So it grows to the smallest setting
 * when the run starts to wait for the operator.
 */
void wrap_instance_steer(struct instance *instance)
{
	uint64_t bytes = whole.limits.log_bytes;

	if (os.now < whole.short_logs_until)
		bytes = SHORT_LOG_BYTES;
	else if (os.now > whole.options.seconds * OS_SECOND && bytes < LEAST_LOG_BYTES)
		bytes = LEAST_LOG_BYTES;
	instance->log_retained_bytes = bytes;
	instance->log_trailing_bytes =
		bytes < LEAST_LOG_BYTES ? bytes / 4 : whole.limits.trailing_bytes;
	real_instance_steer(instance);
}

WHOLE_WRAP(wire_entries_that_fit);

/* At its real size, one message holds all entries that a follower lacks, and one write stores them. */
unsigned wrap_wire_entries_that_fit(const struct raft_append_entries *append)
{
	unsigned count = real_wire_entries_that_fit(append);
	bool is_limited =
		nemesis_throttles_catch_up() && whole.outcome->planned[WHOLE_FAULT_BEHIND] > 0;

	return is_limited && count > FEW_ENTRIES ? FEW_ENTRIES : count;
}
