/* The parts of the bound, and their table in docs/reference/configuration.md. */
#include "node/metrics/memory_bound.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/memory_limit.h"
#include "node/core/activity.h"
#include "node/leader/intake.h"
#include "node/net/translator.h"
#include "storage/tables/kv.h"

/* X(bytes, how they follow from settings, what) with `settings` in scope of the bytes */
#define PARTS(X)                                                                                   \
	X(3 * settings->tail_bytes, "3 × `tail-bytes`",                                            \
	  "The tail, its reserve and its indexes, which grow by doubling")                         \
	X(5 * settings->tail_bytes / 2 + KV_DIRTY_BYTES, "5/2 × `tail-bytes` + 512 MiB",           \
	  "Flush buffers and dirty database pages")                                                \
	X(9 * settings->tail_bytes / 4 + LIMIT_ID_FILTER_BYTES, "9/4 × `tail-bytes` + 73 MiB",     \
	  "Staged random event IDs and their filter")                                              \
	X(settings->log_retained_bytes + settings->log_trailing_bytes + 2 * settings->tail_bytes,  \
	  "`log-retained-bytes` + `log-trailing-bytes` + 2 × `tail-bytes`",                        \
	  "The in-memory Raft log")                                                                \
	X(3 * LIMIT_PROPOSE_QUEUE_BYTES + LIMIT_FORWARD_RESERVE_BYTES +                            \
		  LIMIT_ENTRIES_IN_FLIGHT * LIMIT_ENTRY_BYTES_MAX,                                 \
	  "", "Appends being proposed, forwarded or applied")                                      \
	X((LIMIT_MEMBERS - 1) * 3 * LIMIT_PEER_IN_FLIGHT_BYTES, "",                                \
	  "Messages to and from up to 8 peers")                                                    \
	X(LIMIT_WRITES_KEPT *UINT64_C(2304), "", "Writes waiting for their turn")                  \
	X(memory_budgets.stream_cache_bytes, "", "The stream metadata cache")                      \
	X(LIMIT_OLDEST_BYTES, "", "Positions of the oldest events in streams with a count limit")  \
	X(memory_budgets.input_bytes + LIMIT_INPUT_ADMITTED * 2 * settings->max_message,           \
	  "Up to 256 MiB + 8 × `max-message`", "Incomplete messages and unanswered requests")      \
	X(LIMIT_GRPC_INPUT_BYTES, "", "Incomplete gRPC and HTTP/2 requests")                       \
	X(2 * LIMIT_GRPC_INPUT_BYTES, "", "Two translated copies of each gRPC append")             \
	X(LIMIT_GRPC_FILTERS *LIMIT_GRPC_FILTER_BYTES, "",                                         \
	  "Filters of gRPC reads and subscriptions")                                               \
	X((LIMIT_MEMBERS - 1) * LIMIT_FORWARDED_BYTES, "", "Appends forwarded by other nodes")     \
	X(memory_budgets.output_bytes, "", "Unsent responses and notifications")                   \
	X(memory_budgets.subscription_pages *LIMIT_EVENT_BYTES, "",                                \
	  "Pages read for subscriptions")                                                          \
	X(memory_budgets.read_bytes + LIMIT_PAGES_KEPT_BYTES, "", "Read buffers")                  \
	X(LIMIT_AUDIT_LOGINS *UINT64_C(64), "", "Recently audited logins")                         \
	X(LIMIT_FOLLOWED_BYTES, "", "Subscription queries")                                        \
	X(LIMIT_GROUPS_BYTES + LIMIT_GROUPS * 4 * LIMIT_GROUP_PARKED_BYTES_PRESSED, "",            \
	  "Consumer groups, on the leader")                                                        \
	X(LIMIT_PULLS_IN_FLIGHT *LIMIT_MESSAGE_BYTES, "", "Catch-up buffers")

uint64_t memory_bound(const struct node_settings *settings)
{
	uint64_t sum = 0;

	ASSERT(settings->tail_bytes > 0);
#define X(bytes, formula, what) sum += (bytes);
	PARTS(X)
#undef X
	return sum;
}

void memory_bound_print_markdown(const struct node_settings *settings, struct buffer *into)
{
	buffer_append_format(
		into,
		"## Memory\n\n"
		"Under any load, a node's memory use is bounded by the sum of the following parts. "
		"The `memory_bound_bytes` metric\nreports this sum. The defaults are for a "
		"`memory-bytes` of 6 GiB or more. With less, several parts shrink, and "
		"ordinary work\nstays far below the bound; see "
		"[Memory](../operations/deployment.md#memory).\n\n"
		"| Part | Formula | Default (MiB) |\n|---|---|--:|\n");
#define X(bytes, formula, what)                                                                    \
	buffer_append_format(into, "| %s | %s | %llu |\n", what, formula,                          \
			     (unsigned long long)((bytes) / MIB));
	PARTS(X)
#undef X
	buffer_append_format(into, "| **Total** | | **%llu** |\n\n",
			     (unsigned long long)(memory_bound(settings) / MIB));
	buffer_append_format(
		into, "The bound does not include:\n\n"
		      "- Up to 256 KiB of input and 64 KiB of output per connection, once the "
		      "node-wide budgets are used up.\n"
		      "- The kernel's socket buffers. A client that reads slowly can take 4 MiB, "
		      "or 128 KiB and the data in flight if `memory-bytes` is below 6 GiB.\n"
		      "- About 300 bytes, plus the stream name, per subscription.\n"
		      "- About 2 KiB per open gRPC call or HTTP/2 request, and the state and "
		      "unsent output of "
		      "each HTTP/2 connection once the node-wide budget is used up.\n"
		      "- One page of events and their link targets per gRPC read that resolves "
		      "links, and 8 bytes per parked event for each gRPC read of parked events.\n");
	buffer_append_format(
		into,
		"- One bit per position in log ranges that contain deleted events, up to 120 MiB "
		"per billion positions.\n"
		"- About 150 bytes per retention policy of a stream that is not tombstoned, or 450 "
		"on the leader, and about 1 KiB per user or token name.\n"
		"- The block of events that each read thread is decompressing.\n"
		"- Allocator fragmentation.\n"
		"- Mapped database pages. They belong to the page cache, which the kernel "
		"reclaims as needed.\n");
}
