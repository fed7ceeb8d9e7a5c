/*
 * The pace of the steps that the flush thread takes between flushes (gc.h, scrub.c): when the next one may begin, and how
 * one leaves the processor to others. Appends should not notice them, and yet removal must keep up with appends.
 *
 *                     between two steps                          within a step of a collection
 *   a quiet node      rests many times as long as it took        sleeps, and lets other threads go first
 *   a busy node       until flushes have written enough for it   lets other threads go first
 *
 * Only the flush thread looks at it. Times are those of the monotonic clock. A struct of zeros has rested.
 */
#ifndef STORAGE_GC_PACE_H
#define STORAGE_GC_PACE_H

#include <stdint.h>

/* What a flush that waits means for the step. It only grows. */
enum pace_haste {
	PACE_CALM,
	PACE_ENDING, /* it stays small, and does not sleep */
	PACE_URGENT, /* nobody goes first any more: appends would soon wait for the flush */
};

struct pace {
	uint64_t flushed; /* records, as the store counts them: by the last flush … */
	uint64_t removed; /* … and by the last step */
	int64_t owed;     /* records to remove without a rest; below 0: removal is ahead */
	bool removes;     /* the last step has removed something, and left something */
	int64_t busy_ms;  /* until then the node counts as busy */
	int64_t rested_ms;
	/* of one step */
	enum pace_haste haste;
	int64_t begun_ns;
	int64_t slept_ns; /* when the last sleep ended */
	int64_t yield_ns; /* when other threads may go first again */
	int64_t given_ns; /* so long others went first: no reason for a longer rest after the step */
};

struct pace_step {
	uint64_t removed; /* records, by all steps */
	bool has_left;    /* it was one of a collection, and not the last */
	bool prepares;    /* its work lets later steps remove records, so it is paced like them */
	bool is_awaited;  /* an erasure or a scrub is under way */
};

/* `flushed`: records, by all flushes. */
void pace_note_flush(struct pace *pace, uint64_t flushed, int64_t now_ms);
bool pace_is_busy(const struct pace *pace, int64_t now_ms);
/* Until the next step may begin. 0: now. */
int64_t pace_rest_ms(const struct pace *pace, int64_t now_ms);
/* True: the next step begins only after the next flush. `tail_percent`: of the size at which that is due. */
bool pace_awaits_flush(const struct pace *pace, uint64_t tail_percent, int64_t now_ms);

void pace_begin_step(struct pace *pace, int64_t now_ns);
enum pace_haste pace_find_haste(const struct pace *pace, uint64_t tail_percent, bool flush_is_due,
				int64_t now_ms);
/* Between two pieces of its work. May sleep. */
void pace_breathe(struct pace *pace, int64_t now_ns);
void pace_end_step(struct pace *pace, const struct pace_step *step, int64_t now_ns);

#endif
