/* How far something long is, on standard error. */
#include "client/tool/shared/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#define TERMINAL_MS 300
#define LINE_MS     5000

void tool_progress_show(const char *what, uint64_t done, uint64_t all, const char *unit)
{
	bool terminal = isatty(STDERR_FILENO);

	fprintf(stderr, "%sannal: %s: %3.0f %%, %s %" PRIu64 " of %" PRIu64 "%s",
		terminal ? "\r\033[K" : "", what,
		all > 0 ? 100.0 * (double)done / (double)all : 0.0, unit, done, all,
		terminal ? "" : "\n");
	fflush(stderr);
}

void tool_progress_show_text(const char *what)
{
	fprintf(stderr, isatty(STDERR_FILENO) ? "\r\033[Kannal: %s" : "annal: %s\n", what);
	fflush(stderr);
}

void tool_progress_clear(void)
{
	if (isatty(STDERR_FILENO))
		fputs("\r\033[K", stderr);
}

int64_t tool_progress_ms(void)
{
	return isatty(STDERR_FILENO) ? TERMINAL_MS : LINE_MS;
}
