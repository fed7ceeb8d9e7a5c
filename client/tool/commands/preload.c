/*
 * `annal preload`: creates the data directory of a new cluster with an imported history. A secure
 * cluster cannot import old timestamps, because the audit entry of the login is already later. So
 * the import goes to a temporary node without a cluster key, whose backup is then restored.
 * That node requires no login, so it accepts connections only from this user.
 *
 * A failure at any step removes the temporary files, except that the backup outlasts a failed restore with --tags: correcting a
 * rule must not take another import. The children are killed if this process dies.
 */
#include "client/tool/commands/commands.h"

#include "base/directory.h"
#include "base/mp_tree.h"
#include "client/tool/shared/child.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define ADDRESS_BYTES 32
#define WAIT_STEP_MS  50

struct arguments {
	const char *data, *config, *work, *tags;
	bool allows_missed, is_dry_run;
	struct buffer command; /* char *, ending with NULL */
};

struct preload {
	const struct arguments *arguments;
	char annal[PATH_MAX], annald[PATH_MAX];
	char work[PATH_MAX], node_data[PATH_MAX + 16], backup[PATH_MAX + 16];
	char client_address[ADDRESS_BYTES], peer_address[ADDRESS_BYTES];
	char url[ADDRESS_BYTES + 16];
};

enum role { ROLE_SHOWN, ROLE_QUIET, ROLE_NODE };

static volatile sig_atomic_t awaited; /* the process that finish() is waiting for, or 0 */

static void take_word(struct argp_state *state, struct arguments *arguments, char *text)
{
	/* Without `--`, the command's options would be taken for ours. */
	if (state->quoted == 0)
		argp_error(state, "missing `--` before the command to run; usage: annal preload "
				  "--data DIR --config FILE -- COMMAND [ARGUMENT...]");
	buffer_append(&arguments->command, (const void *)&text, sizeof text);
}

static const struct tool_option options[] = {
	{NULL, 0, "COMMAND", .take = take_word, .adds_up = true},
	{"data", 0, "DIR", "The data directory to create (required)", TOOL_TEXT(data)},
	{"config", 0, "FILE", "The configuration that the node will run with", TOOL_TEXT(config)},
	{"work-dir", 0, "DIR",
	 "Where to put the temporary node and its backup (default: TMPDIR, or /var/tmp)",
	 TOOL_TEXT(work)},
	{"tags", 0, "FILE", "Add tags to the imported events, by the rules in FILE",
	 TOOL_TEXT(tags)},
	{"allow-missed", 0, NULL, "Continue although a rule cannot tag some of its events",
	 TOOL_FLAG(allows_missed)},
	{"dry-run", 0, NULL, "Run COMMAND and try the rules, but do not create DIR",
	 TOOL_FLAG(is_dry_run)},
	{0},
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	const char *end = NULL, *tmpdir = getenv("TMPDIR");
	struct stat rules;

	if (arguments->data == NULL || arguments->command.size == 0)
		argp_error(state, "expected `annal preload --data DIR [--config FILE] -- COMMAND "
				  "[ARGUMENT...]`");
	if (arguments->allows_missed && arguments->tags == NULL)
		argp_error(state, "--allow-missed requires --tags FILE");
	if (arguments->tags != NULL && stat(arguments->tags, &rules) == 0 &&
	    !S_ISREG(rules.st_mode))
		argp_error(state, "--tags must name a regular file, because it is read twice");
	buffer_append(&arguments->command, (const void *)&end, sizeof end);
	if (arguments->work == NULL)
		arguments->work = tmpdir != NULL && tmpdir[0] != '\0' ? tmpdir : "/var/tmp";
}

/* ---- processes ---- */

static volatile sig_atomic_t is_terminated; /* while no process was awaited */

/* The terminal sends SIGINT and SIGQUIT to the awaited process too. Its exit code then decides. */
static void on_signal(int number)
{
	tool_interrupted = 1;
	if (number != SIGTERM && number != SIGHUP)
		return;
	if (awaited > 0)
		kill(awaited, SIGTERM);
	else
		is_terminated = 1;
}

static void catch_signals(void)
{
	struct sigaction hangup;

	signal(SIGINT, on_signal);
	signal(SIGQUIT, on_signal);
	signal(SIGTERM, on_signal);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN) /* not nohup */
		signal(SIGHUP, on_signal);
}

/* The node has its own session so that it outlasts Ctrl-C. It does not announce itself to a container or to systemd. */
static pid_t start(const char *const *words, enum role role)
{
	char *const *argv = (char *const *)(uintptr_t)words;
	pid_t child = fork();

	if (child < 0)
		tool_complain("preload: cannot start %s: %s", words[0], strerror(errno));
	if (child != 0)
		return child;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (role != ROLE_SHOWN && freopen("/dev/null", "w", stdout) == NULL)
		_exit(127);
	if (role == ROLE_NODE) {
		setsid();
		unsetenv("ANNAL_CONTAINER");
		unsetenv("NOTIFY_SOCKET");
	}
	execvp(words[0], argv);
	tool_complain("preload: cannot run %s: %s", words[0], strerror(errno));
	_exit(127);
}

/* Waits for a process, and returns whether it has succeeded. */
static bool finish(pid_t child)
{
	int status = -1;

	awaited = child;
	if (is_terminated && child > 0)
		kill(child, SIGTERM);
	is_terminated = 0;
	while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR)
		continue;
	awaited = 0;
	return status == 0;
}

/* Runs annald with the first words, which end with NULL, and with the rules and settings of the new node. */
static bool run_annald(const struct preload *preload, const char *const *first, enum role role)
{
	const struct arguments *arguments = preload->arguments;
	const char *words[12] = {preload->annald};
	size_t count = 1;

	while (*first != NULL)
		words[count++] = *first++;
	if (arguments->tags != NULL) {
		words[count++] = "--tags";
		words[count++] = arguments->tags;
	}
	if (arguments->allows_missed)
		words[count++] = "--allow-missed";
	words[count++] = "--data-dir";
	words[count++] = arguments->data;
	if (arguments->config != NULL) {
		words[count++] = "--config";
		words[count] = arguments->config;
	}
	return finish(start(words, role));
}

/* ---- the steps ---- */

/* Prefers the annald next to this program, which has the same version. */
static bool find_programs(struct preload *preload)
{
	char beside[PATH_MAX + 1];

	if (realpath("/proc/self/exe", preload->annal) == NULL)
		snprintf(preload->annal, sizeof preload->annal, "annal");
	snprintf(beside, sizeof beside, "%sd", preload->annal);
	if (tool_child_find(beside, preload->annald) || tool_child_find("annald", preload->annald))
		return true;
	tool_complain("preload: cannot find annald; run this command on the new node's machine");
	return false;
}

/* Checks the directory, or its nearest parent that exists. Sets errno on failure. */
static bool can_write(const char *path)
{
	char copy[PATH_MAX], *at = copy;

	snprintf(copy, sizeof copy, "%s", path);
	while (access(at, F_OK) != 0 && errno == ENOENT && strcmp(at, ".") != 0)
		at = dirname(at);
	return faccessat(AT_FDCWD, at, W_OK, AT_EACCESS) == 0;
}

/* Finds the mistakes that the restore would report only after the whole import. */
static bool check_destination(const struct preload *preload)
{
	const char *path = preload->arguments->data;
	struct directory listed;
	struct error error;
	int status = directory_list(&listed, path, &error);
	bool is_usable = status != -ENOTDIR;

	for (size_t i = 0; i < listed.count; i++)
		is_usable &=
			listed.names[i][0] == '.' || strcmp(listed.names[i], "lost+found") == 0;
	directory_close(&listed);
	if (is_usable && status != 0 && status != -ENOENT)
		tool_complain("preload: %s", error.message);
	else if (!is_usable)
		tool_complain("preload: %s is not an empty directory; this command only creates a "
			      "new cluster",
			      path);
	else if (!can_write(path))
		tool_complain("preload: cannot write to %s: %s; create it for the user that runs "
			      "this command",
			      path, strerror(errno));
	else if (preload->arguments->tags != NULL)
		return run_annald(preload, (const char *[]){"restore", "--dry-run", NULL},
				  ROLE_QUIET);
	else if (run_annald(preload, (const char *[]){"--print-connection", NULL}, ROLE_QUIET))
		return true;
	else
		tool_complain(
			"preload: --config must be a valid configuration with a cluster key; a new "
			"cluster without a key keeps timestamps with `annal import` alone");
	return false;
}

/* Returns a socket that keeps other programs from getting a free port, but lets the node listen on it. */
static int reserve_port(char address[ADDRESS_BYTES])
{
	struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
	socklen_t size = sizeof name;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
	    bind(fd, (struct sockaddr *)&name, size) != 0 ||
	    getsockname(fd, (struct sockaddr *)&name, &size) != 0)
		tool_complain("preload: cannot find a free local port: %s", strerror(errno));
	snprintf(address, ADDRESS_BYTES, "127.0.0.1:%u", ntohs(name.sin_port));
	return fd;
}

/* Waits until the node is ready for the import, or has exited. */
static bool await_node(const struct tool *tool, const struct preload *preload, pid_t node)
{
	struct annal_client *client = tool_connect(tool, preload->url, TOOL_ONE_NODE TOOL_SOON);
	struct annal_bytes hello;
	siginfo_t ended = {0};
	bool is_ready = false;

	while (client != NULL && !tool_interrupted && !is_ready &&
	       waitid(P_PID, (id_t)node, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 &&
	       ended.si_pid == 0) {
		(void)poll(NULL, 0, WAIT_STEP_MS);
		is_ready = annal_call(client, ANNAL_TARGET_LEADER, "hello", (struct annal_bytes){0},
				      &hello) == ANNAL_OK;
	}
	annal_client_free(client);
	return is_ready && !tool_interrupted;
}

/* The node has the new cluster's settings, except for those about membership, addresses and security. */
static pid_t start_node(const struct preload *preload)
{
	const char *config = preload->arguments->config;

	return start((const char *[]){preload->annald,
				      "--data-dir",
				      preload->node_data,
				      "--client-listen",
				      preload->client_address,
				      "--peer-listen",
				      preload->peer_address,
				      "--client-advertise=",
				      "--peer-advertise=",
				      "--http-listen=",
				      "--http-hosts=",
				      "--http-origins=",
				      "--node-id=1",
				      "--initial-members=",
				      "--auto-join=no",
				      "--cluster-key-file=",
				      "--tls-cert-file=",
				      "--tls-key-file=",
				      "--providers-file=",
				      "--allow-plain=no",
				      "--same-user-only=yes",
				      "--reset-login=no",
				      "--fire-timers=no",
				      "--log-level=error",
				      config != NULL ? "--config" : NULL,
				      config,
				      NULL},
		     ROLE_NODE);
}

static bool import_and_back_up(const struct tool *tool, struct preload *preload)
{
	int reserved[] = {reserve_port(preload->client_address),
			  reserve_port(preload->peer_address)};
	const char *const *command =
		(const char *const *)(const void *)preload->arguments->command.data;
	pid_t node = start_node(preload);

	snprintf(preload->url, sizeof preload->url, "annal://%s", preload->client_address);
	bool good = node > 0 && await_node(tool, preload, node) &&
		    setenv("ANNAL_URL", preload->url, 1) == 0 &&
		    finish(start(command, ROLE_SHOWN)) &&
		    finish(start((const char *[]){preload->annal, "backup", preload->backup, NULL},
				 ROLE_QUIET));

	unsetenv("ANNAL_URL");
	if (node > 0)
		kill(node, SIGKILL); /* its data is no longer needed */
	(void)finish(node);
	for (size_t i = 0; i < 2; i++)
		if (reserved[i] >= 0)
			close(reserved[i]);
	return good;
}

static void remove_tree(const char *path)
{
	struct error error;

	if (directory_remove(path, &error) != 0)
		tool_complain("preload: %s", error.message);
}

static bool make_work_directory(struct preload *preload)
{
	char template[PATH_MAX];

	snprintf(template, sizeof template, "%s/annal-preload-XXXXXX", preload->arguments->work);
	if (mkdtemp(template) == NULL || realpath(template, preload->work) == NULL) {
		tool_complain("preload: cannot create a directory in %s: %s; choose another with "
			      "--work-dir",
			      preload->arguments->work, strerror(errno));
		return false;
	}
	snprintf(preload->node_data, sizeof preload->node_data, "%s/node", preload->work);
	snprintf(preload->backup, sizeof preload->backup, "%s/history.annal", preload->work);
	return true;
}

static bool import_and_restore(const struct tool *tool, struct preload *preload)
{
	const struct arguments *arguments = preload->arguments;
	const char *restore[] = {"restore", preload->backup,
				 arguments->is_dry_run ? "--dry-run" : NULL, NULL};
	const bool has_backup = import_and_back_up(tool, preload);

	remove_tree(preload->node_data);
	const bool is_done = has_backup && run_annald(preload, restore, ROLE_SHOWN);
	const bool has_failed_restore = has_backup && !is_done && !arguments->is_dry_run;

	if (has_failed_restore && arguments->tags != NULL) {
		tool_complain(
			"preload: the imported events are kept in %s. Correct the problem, run "
			"`annald restore` on that file with the same --data, --config and --tags, "
			"and then delete the file",
			preload->backup);
		return false;
	}
	remove_tree(preload->work);
	if (has_failed_restore)
		tool_complain("preload: the restore has failed; empty %s before you try again",
			      arguments->data);
	else if (!has_backup)
		tool_complain("preload: the import did not succeed, so its events are discarded, "
			      "and %s was not created",
			      arguments->data);
	return is_done;
}

static enum tool_exit run(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct preload preload = {.arguments = arguments};
	enum tool_exit outcome = TOOL_USAGE;

	catch_signals();
	if (find_programs(&preload) && check_destination(&preload) &&
	    make_work_directory(&preload)) {
		if (import_and_restore(tool, &preload))
			outcome = TOOL_DONE;
		else
			outcome = tool_interrupted ? TOOL_INTERRUPTED : TOOL_REFUSED;
	}
	buffer_close(&arguments->command);
	return outcome;
}

const struct tool_command tool_preload = {
	.name = "preload",
	.operands = "--data DIR -- COMMAND [ARGUMENT...]",
	.summary = "Create a cluster's first node from an imported history.",
	.details =
		"A secure cluster cannot preserve old timestamps, and a running cluster adds tags "
		"to stored events only slowly. This command starts a "
		"temporary local node, runs COMMAND with ANNAL_URL set to it, and turns the "
		"result into the data directory of a new cluster.\n\n"
		"Example:\n"
		"  annal preload --data data --config annald.conf -- annal import old.ndjson",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.offline = true,
	.run = run,
};
