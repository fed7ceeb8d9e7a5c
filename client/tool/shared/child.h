/* Starts a user's program without a shell. The kernel kills the program if the thread that started it ends. */
#ifndef CLIENT_TOOL_CHILD_H
#define CLIENT_TOOL_CHILD_H

#include <limits.h>
#include <signal.h>

struct tool_child {
	const char *path;
	char *const *arguments, *const *environment;
	int input; /* becomes its standard input */
	/*
	 * NULL, or a pipe with O_CLOEXEC. The program then leads a new session and process group, without a terminal. The kernel kills
	 * the whole group when the caller closes the pipe or dies.
	 */
	const int *lifeline;
};

/* Searches as execvp() does. Returns false if there is no such executable file. Sets errno on failure. */
bool tool_child_find(const char *name, char path[PATH_MAX]);
/*
 * Returns a copy of the environment in which `count` variables, each NAME=VALUE, are added or replaced. The array borrows the
 * strings; release it with memory_free().
 */
char **tool_child_environment(char *const *variables, size_t count);
/* Sets *process, to 0 after a failure, before this thread can handle a signal. Returns 0 or an errno value. */
int tool_child_start(const struct tool_child *child, volatile sig_atomic_t *process);
/*
 * Process 1 of a container inherits the orphans of the user's programs. There, this function returns in a new process, and
 * the old one only collects orphans and passes on signals. Call it before any thread starts.
 */
void tool_child_reap_orphans(void);

#endif
