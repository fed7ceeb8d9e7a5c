/* annald: runs one node. `exit_codes` below lists how it can end. */
#include "base/container_address.h"
#include "base/file.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/service.h"
#include "base/version.h"
#include "node/cluster/namespace_check.h"
#include "node/core/container.h"
#include "node/core/kurrent_variables.h"
#include "node/metrics/memory_bound.h"
#include "node/metrics/stats.h"
#include "node/node.h"
#include "node/offline/accept_loss.h"
#include "node/offline/compact.h"
#include "node/offline/connection_text.h"
#include "node/offline/ready_check.h"
#include "node/offline/recover.h"
#include "node/offline/restore.h"
#include "node/offline/subcommand.h"
#include "node/offline/verify.h"
#include "raft/engine/libraft.h"

#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#define MMAP_BYTES  (512 * 1024)
#define KEPT_BYTES  (16 * 1024 * 1024) /* in each arena */
#define ARENAS      4
#define THREAD_POOL "8" /* of libuv: names that are resolved, snapshots that wait, small files */

static const char usage[] =
	"Usage: annald [--config FILE] [--SETTING VALUE]...\n"
	"       annald verify DIR            check the data of a stopped node\n"
	"       annald compact DIR           shrink the database of a stopped node\n"
	"       annald restore FILE --data DIR [--join] [--SETTING VALUE]...\n"
	"                                    create a data directory from a backup\n"
	"       annald recover --data DIR [--inspect | --accept-loss] [--SETTING VALUE]...\n"
	"                                    recover from the permanent loss of a majority\n"
	"       annald accept-loss DIR       let a node that withholds its vote continue\n"
	"       annald verify|compact|restore|recover|accept-loss --help\n"
	"       annald --make-cluster-key FILE   generate a cluster key for all nodes\n"
	"       annald --make-certificate DIR HOST...\n"
	"                                    generate a certificate for tls-cert-file\n"
	"       annald --print-connection [--config FILE] [--SETTING VALUE]...\n"
	"                                    print the client URL with the bootstrap token\n"
	"       annald --print-connection=kurrentdb [--config FILE] [--SETTING VALUE]...\n"
	"                                    print the same for KurrentDB's clients\n"
	"       annald --check-ready [--config FILE] [--SETTING VALUE]...\n"
	"                                    exit with 0 if that node is ready, else with 1\n"
	"       annald --version | --help | --print-settings-markdown | --print-stats-markdown\n\n"
	"Runs a node of an annal cluster until it receives SIGTERM or SIGINT.\n"
	"SIGHUP reloads the configuration file and the certificates.\n\n";

static const char exit_codes[] =
	"\n"
	"Exit codes:\n"
	"    0  stopped on request\n"
	"    1  invalid usage or configuration\n"
	"    2  cannot listen on a port\n"
	"    3  the data directory is unreadable or in use\n"
	"    4  the data is corrupt, incomplete or missing, has diverged from the\n"
	"       majority, or requires a newer version\n"
	"    5  the data belongs to another cluster, node or program\n"
	"   70  out of memory\n"
	"   71  a fatal error while running\n"
	"  130  stopped by a second signal\n"
	"A restart does not help after 1, 4 or 5.\n";

static int print(struct buffer *text)
{
	bool written =
		fwrite(text->data, 1, text->size, stdout) == text->size && file_close_stdout();

	if (!written && errno != EPIPE)
		fprintf(stderr, "annald: cannot write to standard output: %s\n", strerror(errno));
	buffer_close(text);
	return written ? NODE_EXIT_OK : NODE_EXIT_USAGE;
}

/* Returns the exit code of a command. A closed pipe or descriptor only means that nobody wants its report. */
static int close_report(int code)
{
	if (file_close_stdout() || errno == EPIPE || errno == EBADF)
		return code;
	fprintf(stderr, "annald: cannot write to standard output: %s%s\n", strerror(errno),
		code == NODE_EXIT_OK ? "; the command has done its work" : "");
	return code == NODE_EXIT_OK ? NODE_EXIT_USAGE : code;
}

static int print_help(void)
{
	struct buffer text;

	buffer_init(&text);
	buffer_append(&text, usage, sizeof usage - 1);
	settings_print_help(&node_settings_table, &text);
	buffer_append(&text, exit_codes, sizeof exit_codes - 1);
	return print(&text);
}

/* Commands that work without running a node. */
static bool handle_command(int argc, char **argv, int *code)
{
	static const struct {
		const char *name;
		int (*run)(int argc, char **argv);
	} commands[] = {
		{"verify", verify_command},
		{"compact", compact_command},
		{"restore", restore_command},
		{"recover", recover_command},
		{"accept-loss", accept_loss_command},
		{"--make-cluster-key", make_cluster_key_command},
		{"--make-certificate", make_certificate_command},
	};

	for (size_t i = 0; argc >= 2 && i < sizeof commands / sizeof commands[0]; i++) {
		if (strcmp(argv[1], commands[i].name) != 0)
			continue;
		*code = close_report(commands[i].run(argc - 2, argv + 2));
		return true;
	}
	return false;
}

/* docs/reference/configuration.md. */
static void print_settings(struct buffer *into)
{
	struct node_settings *settings = memory_zeroed(1, sizeof *settings);

	settings_print_markdown(&node_settings_table, into);
	settings_set_defaults(&node_settings_table, settings);
	buffer_append(into, "\n", 1);
	settings->memory_bytes = MEMORY_FULL_BYTES;
	node_settings_resolve_sizes(settings);
	memory_bound_print_markdown(settings, into);
	memory_free(settings);
}

/* Arguments that only print something, or are a command. False: run a node. */
static bool handle_words(int argc, char **argv, int *code)
{
	struct buffer text;

	if (handle_command(argc, argv, code))
		return true;
	buffer_init(&text);
	for (int i = 1; i < argc; i++) {
		if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
			*code = print_help();
			return true;
		}
		if (strcmp(argv[i], "--version") == 0) {
			buffer_append_string(&text, "annald ");
			buffer_append_string(&text, version_text());
			buffer_append(&text, "\n", 1);
		} else if (strcmp(argv[i], "--print-settings-markdown") == 0) {
			print_settings(&text);
		} else if (strcmp(argv[i], "--print-stats-markdown") == 0) {
			stats_print_markdown(&text);
		} else {
			continue;
		}
		*code = print(&text);
		return true;
	}
	return false;
}

static int complain(int code, const struct error *error)
{
	log_last_words();
	fprintf(stderr, "%sannald: %s\n", log_error_prefix(), error->message);
	alarm(0);
	return code;
}

static int read_settings(int argc, char **argv, struct node_settings *settings, struct error *error)
{
	int first_operand;

	settings_set_defaults(&node_settings_table, settings);
	container_set_defaults(settings);
	settings->cluster_name[0] = '\0'; /* a restored directory has its backup's name */
	int status = settings_read_arguments(&node_settings_table, settings, argc, argv,
					     &first_operand, error);

	if (status != 0)
		return status;
	if (first_operand < argc)
		return error_set(error, -1,
				 "unknown command or setting \"%.100s\"; see `annald --help`",
				 argv[first_operand]);
	if (container_is_used() && kurrent_variables_check_addresses(error) != 0)
		return -1;
	return node_settings_prepare(settings, error);
}

/* The disk does not give a page of a mapped file, or has no room for it. */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
	static const char line[] = "annald: cannot read or write a mapped file: the disk is faulty "
				   "or full, or the file was truncated: stopping\n";

	(void)context;
	if (info->si_code != BUS_ADRERR) {
		signal(number, SIG_DFL); /* the signal comes again, and ends the process */
		return;
	}
	log_last_words();
	const char *prefix = log_error_prefix();
	ssize_t written = write(STDERR_FILENO, prefix, strlen(prefix));

	written = write(STDERR_FILENO, line, sizeof line - 1);

	(void)written;
	_exit(NODE_EXIT_FAILED);
}

/* Takes the flag out of the arguments; false: it is not among them. */
static bool take_flag(int *argc, char **argv, const char *flag)
{
	for (int i = 1; i < *argc; i++) {
		if (strcmp(argv[i], flag) != 0)
			continue;
		memmove(&argv[i], &argv[i + 1], (size_t)(*argc - i) * sizeof *argv);
		--*argc;
		return true;
	}
	return false;
}

static int print_connection(const struct node_settings *settings, bool for_kurrent)
{
	struct buffer text;
	struct error error;

	buffer_init(&text);
	if ((for_kurrent ? connection_text_for_kurrent : connection_text)(settings, &text,
									  &error) == 0)
		return print(&text);
	buffer_close(&text);
	return complain(NODE_EXIT_USAGE, &error);
}

/* Signals that would end the process without a word, and mean nothing here: docs/reference/deployment.md has a table. */
static void prepare_signals(void)
{
	static const int harmless[] = {SIGPIPE, SIGUSR1,   SIGUSR2, SIGXFSZ, SIGXCPU, SIGALRM,
				       SIGPROF, SIGVTALRM, SIGIO,   SIGPWR,  SIGTTOU};
	const struct sigaction bus = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO};

	for (size_t i = 0; i < sizeof harmless / sizeof harmless[0]; i++)
		signal(harmless[i], SIG_IGN);
	sigaction(SIGBUS, &bus, NULL);
}

/* Before libuv starts, and before any thread. */
static void prepare_process(void)
{
	struct rlimit files;

	file_fill_standard_streams();
	prepare_signals();
	memory_found_bytes = memory_limit_find("");
	memory_budgets = memory_budgets_for(memory_found_bytes); /* until settings are read */
	/* Pages and large messages go back to the system when they are freed: left alone, glibc raises
	 * the bound up to 32 MiB and keeps what was freed in one arena for each thread. */
	(void)mallopt(M_MMAP_THRESHOLD, MMAP_BYTES);
	/*
	 * A flush needs much memory for its pages. Left alone, glibc gives it back after each flush, and the next
	 * one has to touch fresh memory.
	 */
	(void)mallopt(M_TRIM_THRESHOLD, KEPT_BYTES);
	(void)mallopt(M_ARENA_MAX, ARENAS);
	libraft_prepare();
	setenv("UV_THREADPOOL_SIZE", THREAD_POOL, 0);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < files.rlim_max) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files);
	}
}

static int check_ready(const struct address *address)
{
	struct error error;

	return ready_check(address, &error) == 0 ? NODE_EXIT_OK : complain(NODE_EXIT_USAGE, &error);
}

static void fit_into_memory(const struct node_settings *settings)
{
	memory_budgets = memory_budgets_for(settings->memory_bytes);
	log_info("settings", "sized the queues and caches",
		 "memory_bytes=%" PRIu64 " tail_bytes=%" PRIu64, settings->memory_bytes,
		 settings->tail_bytes);
	if (settings->memory_bytes > memory_found_bytes)
		log_warn("settings",
			 "memory-bytes exceeds the limit of this machine or container, so the "
			 "kernel may kill the node under load; lower it, or set it to auto",
			 "memory_bytes=%" PRIu64 " limit_bytes=%" PRIu64, settings->memory_bytes,
			 memory_found_bytes);
	/* A machine's kernel takes some of its nominal memory. */
	if (settings->memory_bytes < MEMORY_TESTED_BYTES / 4 * 3)
		log_warn("settings",
			 "the node has less than the tested minimum of 512 MiB, so the kernel may "
			 "kill it under load",
			 "memory_bytes=%" PRIu64, settings->memory_bytes);
}

static int run_node(int argc, char **argv)
{
	bool wants_connection = take_flag(&argc, argv, "--print-connection");
	bool wants_kurrent = take_flag(&argc, argv, "--print-connection=kurrentdb");
	bool checks_ready = take_flag(&argc, argv, "--check-ready");
	struct node_settings settings = {0};
	struct reload_origin origin = {0};
	struct signal_source signals;
	struct node *node;
	struct error error;

	if (container_is_used())
		kurrent_variables_adopt(&argc, argv);
	if (signal_source_init(&signals, &error) != 0)
		return complain(NODE_EXIT_FAILED, &error);
	log_never_wait();
	if (read_settings(argc, argv, &settings, &error) != 0)
		return complain(NODE_EXIT_USAGE, &error);
	int status = namespace_check(&settings, &error);

	if (status != 0)
		return complain(error_may_pass(status) ? NODE_EXIT_DIRECTORY : NODE_EXIT_OTHER,
				&error);
	if (wants_connection || wants_kurrent)
		return print_connection(&settings, wants_kurrent);
	if (checks_ready)
		return check_ready(&settings.client_address);
	reload_origin_init(&origin, argc, argv, &settings);
	log_set_level(settings.level);
	log_set_json(strcmp(settings.log_format, "json") == 0);
	log_set_node(settings.node_id);
	fit_into_memory(&settings);
	if (container_check(&settings, &error) != 0)
		return complain(NODE_EXIT_USAGE, &error);
	/* Service files override a flag by repeating it, so a node must still start. */
	if (subcommand_check_repeated(argc, argv, &error) != 0)
		log_warn("settings",
			 "a command-line option was specified more than once; using the last value",
			 "reason=\"%s\"", error.message);
	do {
		enum node_exit code = node_start(&node, &settings, &error);

		if (code != NODE_EXIT_OK)
			return complain((int)code, &error);
		container_record_address(&settings);
		node_handle_signals(node, &signals, &origin);
		service_tell("READY=1");
	} while (node_run(node));
	return NODE_EXIT_OK;
}

int main(int argc, char **argv)
{
	struct address recorded;
	int code;

	prepare_process();
	if (handle_words(argc, argv, &code))
		return code;
	if (argc == 2 && strcmp(argv[1], "--check-ready") == 0 && container_address_read(&recorded))
		return check_ready(&recorded);
	char **arguments = container_add_config(&argc, argv);

	code = run_node(argc, arguments);
	memory_free(arguments);
	return code;
}
