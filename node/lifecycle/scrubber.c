#include "node/lifecycle/scrubber.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/core/core.h"
#include "node/group/groups.h"

#include <inttypes.h>
#include <uv.h>

#define LOOK_MS 1000

struct scrubber {
	struct node *node;
	uv_timer_t timer;
	uint64_t erasure; /* the last one that is being scrubbed; 0: none is */
	bool log_is_clean;
	int64_t due_ms; /* when the next one may begin; monotonic */
};

static void begin(struct scrubber *scrubber, uint64_t erasure)
{
	scrubber->erasure = erasure;
	scrubber->log_is_clean = false;
}

static void end(struct scrubber *scrubber, int64_t copied_ms)
{
	scrubber->due_ms = clock_monotonic_ms() + scrubber_rest_ms(copied_ms);
	scrubber->erasure = 0;
}

static void look(uv_timer_t *timer)
{
	struct scrubber *scrubber = CONTAINER_OF(timer, struct scrubber, timer);
	struct node *node = scrubber->node;
	struct store_status status;

	if (node->stopping)
		return;
	store_get_status(node->store, &status);
	if (scrubber->erasure != 0 && status.scrubbed >= scrubber->erasure) {
		log_info("store", "erased data has been scrubbed from the disk", "erasure=%" PRIu64,
			 status.scrubbed);
		end(scrubber, status.scrub_ms);
	}
	if (status.erased <= status.scrubbed)
		return;
	if (scrubber->erasure == 0 && clock_monotonic_ms() < scrubber->due_ms)
		return;
	if (scrubber->erasure == 0)
		begin(scrubber, status.erased);
	if (scrubber->log_is_clean || !groups_allow_scrub(node->groups, scrubber->erasure))
		return;
	scrubber->log_is_clean = replica_clean_log(node->replica);
	if (!scrubber->log_is_clean)
		return;
	flusher_scrub(node->flusher, scrubber->erasure);
}

struct scrubber *scrubber_new(struct node *node)
{
	struct scrubber *scrubber = memory_zeroed(1, sizeof *scrubber);

	uv_timer_init(node->loop, &scrubber->timer);
	scrubber->node = node;
	uv_timer_start(&scrubber->timer, look, LOOK_MS, LOOK_MS);
	return scrubber;
}

void scrubber_free(struct scrubber *scrubber)
{
	node_free_with_timer(scrubber, &scrubber->timer);
}
