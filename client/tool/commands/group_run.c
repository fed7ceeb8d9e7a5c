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
#include "client/tool/shared/child.h"
#include "client/tool/shared/output.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <sys/mman.h>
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

static void build_environment(struct runner *runner)
{
	buffer_append_format(&runner->group_variable, GROUP_VARIABLE "%s", runner->run->group);
	buffer_append(&runner->group_variable, "", 1);
	snprintf(runner->attempt_variable, sizeof runner->attempt_variable, ATTEMPT_VARIABLE);
	char *const variables[] = {(char *)runner->group_variable.data, runner->attempt_variable};

	runner->environment = tool_child_environment(variables, 2);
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

/* Runs the command for one event, and fills `end` with how it ended. Returns 0 or an errno value. */
static int run_command(struct runner *runner, const struct annal_delivery *delivery, siginfo_t *end)
{
	int input = memfd_create("annal-event", MFD_CLOEXEC);
	const struct tool_child child = {.path = runner->path,
					 .arguments = runner->run->command,
					 .environment = runner->environment,
					 .input = input};

	if (input < 0)
		return errno;
	snprintf(runner->attempt_variable, sizeof runner->attempt_variable,
		 ATTEMPT_VARIABLE "%" PRIu64, delivery->attempt);
	int error = write_event(runner, input, delivery);

	if (error == 0)
		error = tool_child_start(&child, &running_command);
	pid_t process = running_command;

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

	if (!tool_child_find(run->command[0], runner.path)) {
		tool_complain("cannot run '%s': no such executable file; to use shell syntax, run "
			      "`annal group run NAME -- sh -c '...'`",
			      run->command[0]);
		return TOOL_USAGE;
	}
	tool_child_reap_orphans();
	build_environment(&runner);
	catch_signals(client);
	enum annal_code code = annal_group_run_with(client, run->group, handle, &runner, &options);

	signaled_client = NULL;
	memory_free((void *)runner.environment);
	buffer_close(&runner.group_variable);
	buffer_close(&runner.line);
	return code == ANNAL_OK ? runner.outcome : tool_failed(client, "group");
}
