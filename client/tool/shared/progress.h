/* How far something long is: on a terminal one line that is overwritten, else a line now and then. */
#ifndef CLIENT_TOOL_PROGRESS_H
#define CLIENT_TOOL_PROGRESS_H

#include <stdint.h>

void tool_progress_show(const char *what, uint64_t done, uint64_t all, const char *unit);
void tool_progress_show_text(const char *what); /* for work that cannot be measured */
void tool_progress_clear(void);
int64_t tool_progress_ms(void); /* until it is to be shown again */

#endif
