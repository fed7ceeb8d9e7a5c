#include "client/tool/shared/child.h"

#include "base/error.h"
#include "base/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

static bool is_executable(const char *path)
{
	struct stat status;

	errno = EACCES; /* if it is no regular file */
	return stat(path, &status) == 0 && S_ISREG(status.st_mode) && access(path, X_OK) == 0;
}

bool tool_child_find(const char *name, char path[PATH_MAX])
{
	const char *at = getenv("PATH");
	int problem = ENOENT;

	errno = ENAMETOOLONG;
	if (strchr(name, '/') != NULL)
		return snprintf(path, PATH_MAX, "%s", name) < PATH_MAX && is_executable(path);
	for (at = at != NULL ? at : "/bin:/usr/bin";; at++) {
		int size = (int)strcspn(at, ":");

		snprintf(path, PATH_MAX, "%.*s%s%s", size, at, size > 0 ? "/" : "", name);
		if (is_executable(path))
			return true;
		problem = error_may_pass(-errno) ? errno : problem;
		errno = problem;
		at += size;
		if (*at == '\0')
			return false;
	}
}

char **tool_child_environment(char *const *variables, size_t count)
{
	size_t inherited = 0, kept = count;

	while (environ[inherited] != NULL)
		inherited++;
	char **environment = (char **)memory_zeroed(inherited + count + 1, sizeof(char *));

	memcpy((void *)environment, (const void *)variables, count * sizeof(char *));
	for (size_t i = 0; i < inherited; i++) {
		size_t name_size = strcspn(environ[i], "=") + 1, same = 0;

		while (same < count && strncmp(environ[i], variables[same], name_size) != 0)
			same++;
		if (same == count)
			environment[kept++] = environ[i];
	}
	return environment;
}

/* Closing either end of a pipe signals the owner of the other end. Both are armed, because they close in any order. */
static bool detach(const int lifeline[2])
{
	pid_t group = setsid();

	for (int i = 0; group > 0 && i < 2; i++)
		if (fcntl(lifeline[i], F_SETOWN, -group) != 0 ||
		    fcntl(lifeline[i], F_SETSIG, SIGKILL) != 0 ||
		    fcntl(lifeline[i], F_SETFL, O_ASYNC) != 0)
			return false;
	return group > 0;
}

/* Runs in the child, with all signals blocked. Returns an errno value if the program cannot be started. */
static int execute(const struct tool_child *child, pid_t parent, const sigset_t *mask)
{
	struct sigaction hangup;

	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || dup2(child->input, STDIN_FILENO) < 0 ||
	    (child->lifeline != NULL && !detach(child->lifeline)))
		return errno;
	if (getppid() != parent) /* it died before prctl() */
		return ESRCH;
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	signal(SIGPIPE, SIG_DFL);
	signal(SIGXFSZ, SIG_DFL);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
		signal(SIGHUP, SIG_DFL);
	pthread_sigmask(SIG_SETMASK, mask, NULL);
	execve(child->path, child->arguments, child->environment);
	return errno;
}

int tool_child_start(const struct tool_child *child, volatile sig_atomic_t *process)
{
	pid_t parent = getpid();
	int report[2], error = 0; /* the child reports a failure through this pipe */
	sigset_t all, mask;

	*process = 0;
	if (pipe2(report, O_CLOEXEC) != 0)
		return errno;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &mask);
	pid_t started = fork();

	if (started == 0) {
		error = execute(child, parent, &mask);
		_exit(write(report[1], &error, sizeof error) < 0 ? EX_OSERR : EX_UNAVAILABLE);
	}
	if (started < 0)
		error = errno;
	close(report[1]);
	if (started > 0 && read(report[0], &error, sizeof error) > 0)
		(void)waitpid(started, NULL, 0);
	close(report[0]);
	*process = error == 0 ? started : 0;
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
	return error;
}

/* Waits for one signal. Ends the process once `worker` has ended. */
static void serve_as_init(pid_t worker, const sigset_t *signals)
{
	siginfo_t info;
	int status;

	if (sigwaitinfo(signals, &info) < 0)
		return;
	/* A terminal's signals reach the worker anyway, and a second one would end it at once. */
	if (info.si_signo != SIGCHLD && info.si_code != SI_KERNEL)
		kill(worker, info.si_signo);
	for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
		if (ended == worker)
			_exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

void tool_child_reap_orphans(void)
{
	sigset_t all, mask;

	if (getpid() != 1)
		return;
	signal(SIGCHLD, SIG_DFL);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &mask);
	pid_t worker = fork();

	if (worker > 0)
		for (;;)
			serve_as_init(worker, &all);
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
}
