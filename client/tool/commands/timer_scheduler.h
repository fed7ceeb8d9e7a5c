/*
 * The consumer CATEGORY-scheduler, which fires a category's timers. It shares its claim, checkpoint and rules with the schedulers of the
 * Python and TypeScript libraries. It keeps no timer in memory, only this invariant:
 *
 *   Every timer with position <= seen and due second <= swept has fired or was replaced.
 *
 * Following the category advances `seen`, and fires the timers that are overdue when they arrive or are undeleted. A sweep in every
 * second advances `swept`, and looks up the tags of the seconds that have passed. `swept` is not stored. Instead, `seen` becomes the
 * checkpoint only once `swept` has reached the timestamp of the newest followed event, so a successor can sweep from the timestamp of
 * the category's last event up to the checkpoint.
 *
 * After an outage, a lost claim, a moved checkpoint or a restore, the scheduler begins again from the stored checkpoint, with a new
 * client. Each client stays with the first store that it reaches, so what was read from one store is never fired in another.
 */
#ifndef CLIENT_TOOL_TIMER_SCHEDULER_H
#define CLIENT_TOOL_TIMER_SCHEDULER_H

#include "client/tool/shared/tool.h"

#include <stdatomic.h>

/*
 * Runs until `stop` is set, or until an error that waiting cannot fix, which it reports. Releases its claim in either case.
 * Any thread; it does not use the tool's own client.
 */
enum tool_exit timer_scheduler_run(const struct tool *tool, const char *category,
				   const atomic_bool *stop);

#endif
