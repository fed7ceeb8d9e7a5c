/* What the flush thread does between flushes. */
#ifndef STORAGE_FLUSHER_STEP_H
#define STORAGE_FLUSHER_STEP_H

enum flusher_step {
	FLUSHER_STEP_REMOVE,  /* garbage collection and packing */
	FLUSHER_STEP_REBUILD, /* a scrub or a compaction */
};

/*
 * Returns the step that follows `last`. At least one kind must have work. If both have, they alternate, because under load
 * garbage collection never runs out of work.
 */
static inline enum flusher_step flusher_choose_step(enum flusher_step last, bool can_remove,
						    bool can_rebuild)
{
	if (can_remove && can_rebuild)
		return last == FLUSHER_STEP_REMOVE ? FLUSHER_STEP_REBUILD : FLUSHER_STEP_REMOVE;
	return can_remove ? FLUSHER_STEP_REMOVE : FLUSHER_STEP_REBUILD;
}

#endif
