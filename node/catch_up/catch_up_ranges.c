/* Divides the missing positions into ranges of about one page, so that several pages are in flight whatever the events' size. */
#include "node/catch_up/catch_up_inside.h"

#include "base/assert.h"

#define RANGE_BYTES (PAGE_BYTES / 8 * 7) /* leaves room for records that are larger than expected */

#define SLOT_TO(state) (1u << SLOT_##state)
static const uint32_t slot_moves[SLOT_STATES] = {
	[SLOT_FREE] = SLOT_TO(WANTED),
	[SLOT_WANTED] = SLOT_TO(ASKED),
	[SLOT_ASKED] = SLOT_TO(FILLED) | SLOT_TO(WANTED),
	[SLOT_FILLED] = SLOT_TO(INGESTING) | SLOT_TO(WANTED),
	[SLOT_INGESTING] = SLOT_TO(FREE) | SLOT_TO(WANTED),
};

void slot_move(struct slot *slot, enum slot_state to)
{
	ASSERT(slot_moves[slot->state] & (1u << to));
	slot->state = to;
}

/*
 * Asks for records up to the manifest and no further. But a store that needs a newer manifest asks for whole pages:
 * the page that brings it should bring the records up to it, too. If they were asked for afterwards they could come
 * with holes again, which need a manifest newer still, for as long as the peer goes on dropping.
 */
void ranges_make(struct catch_up *catch_up)
{
	uint64_t last = last_wanted(catch_up);
	bool whole = last != catch_up->asked.position;

	/* the manifest comes with the page */
	if (catch_up->used == 0 && catch_up->next_from > last && needs_newer(catch_up))
		last = catch_up->next_from;
	while (catch_up->used < LIMIT_PULLS_IN_FLIGHT && catch_up->next_from <= last) {
		struct slot *slot = slot_at(catch_up, catch_up->used++);
		uint64_t left = last - catch_up->next_from + 1;

		slot->from = catch_up->next_from;
		if (left > catch_up->range_records)
			slot->to = slot->from - 1 + catch_up->range_records;
		else
			slot->to = slot->from - 1 + (whole ? LIMIT_PULL_RECORDS : left);
		slot_move(slot, SLOT_WANTED);
		catch_up->next_from = slot->to + 1;
	}
}

void ranges_resize(struct catch_up *catch_up, size_t page_bytes, bool is_cut)
{
	uint64_t records = catch_up->page_items * RANGE_BYTES / page_bytes;
	/* The peer's settings may allow smaller pages than were requested. */
	uint64_t most = is_cut ? catch_up->page_items : 2 * catch_up->page_items;

	if (!is_cut && most < catch_up->range_records)
		most = catch_up->range_records;
	if (records > most)
		records = most;
	if (records > LIMIT_PULL_RECORDS)
		records = LIMIT_PULL_RECORDS;
	catch_up->range_records = records > 0 ? records : 1;
}

/*
 * A range is fetched one page at a time, so one that needs many pages would leave the link idle. If the first range has turned
 * out to be like that, this spreads its rest over all slots, and gives up the pages that they have requested.
 */
void ranges_shorten(struct catch_up *catch_up)
{
	uint64_t from = slot_at(catch_up, 0)->from, to = slot_at(catch_up, 0)->to;

	if ((to < last_wanted(catch_up) ? to : last_wanted(catch_up)) - from <
	    2 * catch_up->range_records)
		return;
	for (uint32_t i = 0; i < catch_up->used; i++) {
		struct slot *slot = slot_at(catch_up, i);

		slot->from = from;
		if (slot->to >= from + catch_up->range_records)
			slot->to = from + catch_up->range_records - 1;
		from = slot->to + 1;
		slot->has_moved = true;
		if (slot->state == SLOT_FILLED)
			slot_move(slot, SLOT_WANTED);
	}
	catch_up->next_from = from;
}
