/*
 * The command reads its event from a file in memory instead of a pipe, so it may read all, some or none of it without blocking
 * the worker.
 *
 * A failure counts as an attempt only if the event can be its cause. If the command cannot be started, has no reader for its
 * output, or fails after the worker was told to stop, the event is released and the worker exits. Otherwise a typo or a restart
 * would park healthy events.
 *
 * The first SIGINT, SIGTERM or SIGHUP lets the running command finish, and the second sends it SIGTERM. Later ones send it
 * SIGKILL, or end the worker at once if no command is running. If the worker is killed, the kernel kills the command,
 * because another worker will receive the same event.
 */
#include "client/tool/commands/group_run.h"

#include "base/memory.h"
#include "client/tool/shared/output.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#define GROUP_VARIABLE   "ANNAL_GROUP="
#define ATTEMPT_VARIABLE "ANNAL_ATTEMPT="

struct runner {
	const struct group_run *run;
	struct annal_client *client;
	char **environment;
	struct buffer group_variable, line;
	char path[PATH_MAX]; /* of the command */
	char attempt_variable[64], reason[128];
	uint64_t succeeded;
	enum tool_exit outcome;
};

/* ---- signals ---- */

static struct annal_client *volatile signaled_client;
static volatile sig_atomic_t signals_received, running_command;

static void on_signal(int number)
{
	int saved_errno = errno;

	(void)number;
	signals_received = signals_received + 1;
	if (signaled_client != NULL)
		annal_client_interrupt(signaled_client);
	if (signals_received > 1 && running_command > 0)
		kill(running_command, signals_received == 2 ? SIGTERM : SIGKILL);
	else if (signals_received > 2)
		_exit(TOOL_INTERRUPTED);
	errno = saved_errno;
}

static void catch_signals(struct annal_client *client)
{
	struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART}, hangup;

	signaled_client = client;
	sigfillset(&action.sa_mask);
	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_DFL) /* not nohup */
		sigaction(SIGHUP, &action, NULL);
	signal(SIGCHLD, SIG_DFL); /* if it stayed ignored, exit statuses would be discarded */
	signal(SIGPIPE,
	       SIG_IGN); /* a closed stderr must not end the worker before it has acknowledged */
}

/* ---- the command ---- */

static bool is_executable(const char *path)
{
	struct stat status;

	return stat(path, &status) == 0 && S_ISREG(status.st_mode) && access(path, X_OK) == 0;
}

/* Searches as execvp() does, so that a missing command is reported even if no event is waiting. */
static bool find_command(const char *name, char path[PATH_MAX])
{
	const char *at = getenv("PATH");

	if (strchr(name, '/') != NULL)
		return snprintf(path, PATH_MAX, "%s", name) < PATH_MAX && is_executable(path);
	for (at = at != NULL ? at : "/bin:/usr/bin";; at++) {
		int size = (int)strcspn(at, ":");

		snprintf(path, PATH_MAX, "%.*s%s%s", size, at, size > 0 ? "/" : "", name);
		if (is_executable(path))
			return true;
		at += size;
		if (*at == '\0')
			return false;
	}
}

static void build_environment(struct runner *runner)
{
	size_t count = 0, kept = 0;

	while (environ[count] != NULL)
		count++;
	runner->environment = (char **)memory_zeroed(count + 3, sizeof(char *));
	buffer_append_format(&runner->group_variable, GROUP_VARIABLE "%s", runner->run->group);
	buffer_append(&runner->group_variable, "", 1);
	runner->environment[kept++] = (char *)runner->group_variable.data;
	runner->environment[kept++] = runner->attempt_variable;
	for (size_t i = 0; i < count; i++)
		if (strncmp(environ[i], GROUP_VARIABLE, strlen(GROUP_VARIABLE)) != 0 &&
		    strncmp(environ[i], ATTEMPT_VARIABLE, strlen(ATTEMPT_VARIABLE)) != 0)
			runner->environment[kept++] = environ[i];
}

/* Writes the event as `annal read` prints it, and leaves the file offset at 0. Returns 0 or an errno value. */
static int write_event(struct runner *runner, int input, const struct annal_delivery *delivery)
{
	struct buffer *line = &runner->line;

	buffer_clear(line);
	tool_event_line(line, &delivery->event, TOOL_PAYLOAD_SHOWN);
	if (delivery->erased)
		tool_mark_erased(line);
	buffer_append_string(line, "\n");
	for (size_t at = 0; at < line->size;) {
		ssize_t written = pwrite(input, line->data + at, line->size - at, (off_t)at);

		if (written < 0)
			return errno;
		at += (size_t)written;
	}
	return 0;
}

/* Runs in the child, with all signals blocked. Returns an errno value if the command cannot be started. */
static int exec_command(const struct runner *runner, int input, pid_t worker, const sigset_t *mask)
{
	struct sigaction hangup;

	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || dup2(input, STDIN_FILENO) < 0)
		return errno;
	if (getppid() != worker) /* it died before prctl() */
		return ESRCH;
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	signal(SIGPIPE, SIG_DFL);
	signal(SIGXFSZ, SIG_DFL);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
		signal(SIGHUP, SIG_DFL);
	pthread_sigmask(SIG_SETMASK, mask, NULL);
	execve(runner->path, runner->run->command, runner->environment);
	return errno;
}

/* Sets running_command before a signal can be handled. Returns 0 or an errno value. */
static int spawn(const struct runner *runner, int input, pid_t *process)
{
	pid_t worker = getpid();
	int report[2], error = 0; /* the child reports a failure through this pipe */
	sigset_t all, mask;

	if (pipe2(report, O_CLOEXEC) != 0)
		return errno;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &mask);
	*process = fork();
	if (*process == 0) {
		error = exec_command(runner, input, worker, &mask);
		_exit(write(report[1], &error, sizeof error) < 0 ? EX_OSERR : EX_UNAVAILABLE);
	}
	if (*process < 0)
		error = errno;
	close(report[1]);
	if (*process > 0 && read(report[0], &error, sizeof error) > 0)
		(void)waitpid(*process, NULL, 0);
	close(report[0]);
	running_command = error == 0 ? *process : 0;
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
	return error;
}

/* Runs the command for one event, and fills `end` with how it ended. Returns 0 or an errno value. */
static int run_command(struct runner *runner, const struct annal_delivery *delivery, siginfo_t *end)
{
	int input = memfd_create("annal-event", MFD_CLOEXEC);
	pid_t process = 0;

	if (input < 0)
		return errno;
	snprintf(runner->attempt_variable, sizeof runner->attempt_variable,
		 ATTEMPT_VARIABLE "%" PRIu64, delivery->attempt);
	int error = write_event(runner, input, delivery);

	if (error == 0)
		error = spawn(runner, input, &process);
	close(input);
	if (error != 0)
		return error;
	/* The process is reaped only afterward, so that on_signal() cannot hit a reused process ID. */
	if (waitid(P_PID, (id_t)process, end, WEXITED | WNOWAIT) != 0)
		error = errno;
	running_command = 0;
	(void)waitpid(process, NULL, 0);
	return error;
}

/* ---- the handler ---- */

static bool output_is_closed(void)
{
	struct pollfd outputs[] = {{.fd = STDOUT_FILENO}, {.fd = STDERR_FILENO}};

	return poll(outputs, 2, 0) > 0;
}

static enum annal_verdict give_up(struct runner *runner, const struct annal_event *event,
				  const char *why, enum tool_exit outcome)
{
	tool_complain("group '%s': the event at position %" PRIu64
		      " (stream %.*s) was released without counting a failed attempt: %s: %s",
		      runner->run->group, event->position, (int)event->stream.size,
		      (const char *)event->stream.data, runner->run->command[0], why);
	runner->outcome = outcome;
	if (outcome != TOOL_DONE) {
		snprintf(runner->reason, sizeof runner->reason, "cannot run the command: %s", why);
		annal_delivery_of(event)->reason = runner->reason;
	}
	return ANNAL_STOP;
}

static enum annal_verdict handle(void *arg, const struct annal_event *event,
				 struct annal_append *out)
{
	struct annal_delivery *delivery = annal_delivery_of(event);
	struct runner *runner = arg;
	siginfo_t end = {0};
	int error = run_command(runner, delivery, &end);
	bool exited = end.si_code == CLD_EXITED;

	(void)out;
	if (error != 0)
		return give_up(runner, event, strerror(error), TOOL_REFUSED);
	if (exited && end.si_status == 0) {
		if (++runner->succeeded == runner->run->limit)
			annal_client_interrupt(runner->client);
		return ANNAL_ACK;
	}
	if (exited && end.si_status == EX_DATAERR) {
		delivery->reason = "exit code 65";
		return ANNAL_PARK;
	}
	if (signals_received > 0)
		return give_up(runner, event, "interrupted", TOOL_DONE);
	if (output_is_closed())
		return give_up(runner, event, "its output is closed", TOOL_REFUSED);
	snprintf(runner->reason, sizeof runner->reason, "%s %d",
		 exited ? "exit code" : "killed by signal", end.si_status);
	delivery->reason = runner->reason;
	return ANNAL_RETRY;
}

static void warn(void *arg, const char *message)
{
	(void)arg;
	tool_complain("%s", message);
}

enum tool_exit group_run(struct annal_client *client, const struct group_run *run)
{
	const struct annal_group_options options = {
		.size = sizeof options, .member = run->member, .warn = warn};
	struct runner runner = {.run = run, .client = client};

	if (!find_command(run->command[0], runner.path)) {
		tool_complain("cannot run '%s': no such executable file; to use shell syntax, run "
			      "`annal group run NAME -- sh -c '...'`",
			      run->command[0]);
		return TOOL_USAGE;
	}
	build_environment(&runner);
	catch_signals(client);
	enum annal_code code = annal_group_run_with(client, run->group, handle, &runner, &options);

	signaled_client = NULL;
	memory_free((void *)runner.environment);
	buffer_close(&runner.group_variable);
	buffer_close(&runner.line);
	return code == ANNAL_OK ? runner.outcome : tool_failed(client, "group");
}
