/* `annal backup`. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/text.h"
#include "client/tool/backup/backup_folder.h"
#include "client/tool/backup/backup_follow.h"
#include "client/tool/backup/backup_output.h"
#include "client/tool/shared/child.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/place.h"
#include "client/tool/shared/progress.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define DAY_MS      (UINT64_C(24) * 3600 * 1000)
#define CATCH_UP_MS 10000u

struct arguments {
	const char *path;
	const char *folder; /* instead of a path */
	uint64_t keep;      /* 0: all */
	bool allow_stale;
	struct backup_follow_options follow;
	uint64_t head; /* the backup must reach this position */
	char named[PATH_MAX];
};

static void find_program(struct argp_state *state, const char *option, const char *name,
			 char path[PATH_MAX])
{
	if (tool_child_find(name, path))
		return;
	/* A service manager does not restart after a usage error. */
	if (error_may_pass(-errno)) {
		tool_complain("backup: cannot access %s: %s", name, strerror(errno));
		exit(TOOL_REFUSED);
	}
	argp_error(state,
		   "%s: '%s' is not an executable file; no shell is used, so put a command "
		   "with arguments into a script",
		   option, name);
}

static void check_arguments(struct argp_state *state, struct arguments *arguments)
{
	const struct backup_follow_options *follow = &arguments->follow;

	if (follow->remote.upload[0] != '\0' && follow->remote.remove[0] == '\0' &&
	    arguments->keep > 0)
		argp_error(state, "--keep with --upload requires --remove, or expired and erased "
				  "events would stay in the remote copy");
	if (follow->directory != NULL &&
	    (arguments->path != NULL || arguments->folder != NULL || arguments->allow_stale))
		argp_error(state, "--follow cannot be combined with a path, --to or --allow-stale");
	if (follow->directory != NULL)
		return;
	if ((arguments->path == NULL) == (arguments->folder == NULL))
		argp_error(state,
			   "a backup destination is required; specify an absolute path on "
			   "the node's disk, --to DIR, --follow DIR, or '-' for standard output");
	if (arguments->keep > 0 && arguments->allow_stale)
		argp_error(state, "--keep cannot be combined with --allow-stale, because existing "
				  "backups could be deleted in favor of an out-of-date backup");
}

static void take_upload(struct argp_state *state, struct arguments *arguments, char *text)
{
	find_program(state, "--upload", text, arguments->follow.remote.upload);
}

static void take_remove(struct argp_state *state, struct arguments *arguments, char *text)
{
	find_program(state, "--remove", text, arguments->follow.remote.remove);
}

static void take_follow(struct argp_state *state, struct arguments *arguments, char *text)
{
	if (text[0] == '-' || text[0] == '\0')
		argp_error(state,
			   "--follow requires a directory, such as --follow /var/backups/orders");
	arguments->follow.directory = text;
}

static void take_name(struct argp_state *state, struct arguments *arguments, char *text)
{
	if (text[0] == '\0' || strlen(text) > BACKUP_NAME_BYTES ||
	    !text_is_utf8(span_of_string(text)))
		argp_error(state, "--name requires 1 to %d bytes of UTF-8", BACKUP_NAME_BYTES);
	arguments->follow.name = text;
}

static void take_path(struct argp_state *state, struct arguments *arguments, char *text)
{
	if (text[0] != '/' && strcmp(text, "-") != 0)
		argp_error(state,
			   "'%s' is not an absolute path; specify an absolute path on the node's "
			   "disk, or use `annal backup - >FILE` to save the backup on this machine",
			   text);
	arguments->path = text;
}

static const struct tool_option options[] = {
	{NULL, 0, "PATH", .take = take_path},
	{"allow-stale", 0, NULL,
	 "Back up a node that cannot reach a leader; acknowledged events may be missing",
	 TOOL_FLAG(allow_stale)},
	{"every", 0, "DURATION", "The interval between increments",
	 TOOL_MS(follow.every_ms, TOOL_BARE_SECONDS, 10, DAY_MS), .preset = 10000,
	 .needs = "follow"},
	{"follow", 0, "DIR", "Back up continuously to DIR on this machine, until interrupted",
	 .take = take_follow},
	{"full-every", 0, "DURATION", "The interval between full backups",
	 TOOL_MS(follow.full_every_ms, TOOL_BARE_SECONDS, 100, 3650 * DAY_MS),
	 .preset = 30 * DAY_MS, .needs = "follow"},
	{"keep", 'k', "N",
	 "Keep only this cluster's newest N full backups in DIR, with their increments (default: "
	 "all)",
	 TOOL_NUMBER(keep, 1, 1000000), .needs = "to follow"},
	{"name", 0, "NAME", "The backup's name in metrics and alerts", .take = take_name,
	 .needs = "follow"},
	{"remove", 0, "PROGRAM", "Run PROGRAM with the name of each file that --keep expires",
	 .take = take_remove, .needs = "upload"},
	{"to", 'T', "DIR",
	 "Write a file named after the current time to DIR, and verify it; the node must run on "
	 "this machine",
	 TOOL_TEXT(folder)},
	{"upload", 0, "PROGRAM", "Run PROGRAM with the path of each finished file",
	 .take = take_upload, .needs = "follow"},
	{"upload-timeout", 0, "DURATION", "Retry either program after this time plus 1s per MiB",
	 TOOL_MS(follow.remote.timeout_ms, TOOL_BARE_SECONDS, 100, DAY_MS), .preset = 60000,
	 .needs = "upload"},
	{0},
};

struct backing_up {
	struct tool *tool;
	bool done;
	enum tool_exit outcome;
	int64_t begin_ns;
	uint64_t position;
	json_t *result; /* NULL: it failed */
};

static void backup_done(void *arg, enum annal_code code, const struct annal_backup *backup,
			const struct annal_error *error)
{
	struct backing_up *backing_up = arg;
	double seconds = (double)(clock_monotonic_ns() - backing_up->begin_ns) / 1e9;

	backing_up->done = true;
	tool_progress_clear();
	if (code != ANNAL_OK) {
		tool_complain("backup: %s: %s", annal_code_name(code), error->message);
		tool_explain(error);
		backing_up->outcome = tool_exit_for(code);
		return;
	}
	backing_up->position = backup->position;
	backing_up->result = json_pack("{s:s%, s:I, s:I, s:f}", "path", backup->path.data,
				       backup->path.size, "position", (json_int_t)backup->position,
				       "bytes", (json_int_t)backup->bytes, "seconds", seconds);
}

/* Reads the progress from the node's gauges. Prints nothing if the node does not answer now. */
static void look(struct backing_up *backing_up)
{
	json_t *stats = tool_ask_stats(backing_up->tool->client);
	json_int_t position = json_integer_value(json_object_get(stats, "backup_position"));
	json_int_t wanted = json_integer_value(json_object_get(stats, "backup_wanted"));

	if (!backing_up->done && wanted > 0)
		tool_progress_show("backup", (uint64_t)position, (uint64_t)wanted, "position");
	json_decref(stats);
}

/*
 * Waits until the node has every event that was acknowledged before now. Only a leader can confirm that, so this fails on a
 * node that was removed, is partitioned, or has lost its quorum.
 */
static enum tool_exit wait_for_head(struct tool *tool, struct arguments *arguments)
{
	uint32_t wait_ms = tool->timeout_ms > 0 && tool->timeout_ms < CATCH_UP_MS ? tool->timeout_ms
										  : CATCH_UP_MS;
	enum annal_code code = tool_find_end(tool->client, wait_ms, &arguments->head);

	if (code == ANNAL_OK)
		return TOOL_DONE;
	if (code == ANNAL_UNREACHABLE || tool_exit_for(code) != TOOL_UNREACHABLE)
		return tool_failed(tool->client, "backup");
	if (arguments->allow_stale) {
		tool_complain("backup: warning: the node cannot confirm that it is up to date "
			      "(%s), so acknowledged events may be missing",
			      annal_code_name(code));
		return TOOL_DONE;
	}
	tool_complain("backup: no backup was written, because the node cannot confirm that it is "
		      "up to date (%s). It may have been removed from the cluster, be catching up, "
		      "or be unable to reach the leader. Use another node, or pass --allow-stale "
		      "to back up this node anyway",
		      annal_code_name(code));
	return TOOL_UNREACHABLE;
}

/* With several nodes in the URL, the backup may come from another node than the one that was waited for. */
static enum tool_exit check_position(const struct arguments *arguments, uint64_t position)
{
	if (position >= arguments->head || arguments->allow_stale)
		return TOOL_DONE;
	tool_complain("backup: the backup is stale: it contains events only up to position %" PRIu64
		      ", but the cluster had already reached position %" PRIu64
		      ". Run the command again",
		      position, arguments->head);
	return TOOL_REFUSED;
}

static enum tool_exit write_to_stdout(struct tool *tool)
{
	uint64_t position = 0;
	enum tool_exit outcome = backup_output_write(tool, &position);

	return outcome == TOOL_DONE ? check_position(tool->arguments, position) : outcome;
}

/* Nothing older goes before the new backup has been read back. */
static enum tool_exit tidy_folder(const struct arguments *arguments, json_t *result)
{
	struct error error;
	uint64_t removed = 0;
	int status = backup_folder_verify(arguments->path, &error);

	if (status == 0 && arguments->keep > 0)
		status = backup_folder_trim(arguments->folder, arguments->path, arguments->keep,
					    &removed, &error);
	if (status != 0) {
		tool_complain("backup: %s", error.message);
		return TOOL_REFUSED;
	}
	json_object_set_new(result, "verified", json_true());
	json_object_set_new(result, "removed", json_integer((json_int_t)removed));
	return TOOL_DONE;
}

static enum tool_exit finish(struct backing_up *backing_up)
{
	struct tool *tool = backing_up->tool;
	const struct arguments *arguments = tool->arguments;

	if (backing_up->result == NULL)
		return backing_up->outcome;
	backing_up->outcome = check_position(arguments, backing_up->position);
	if (backing_up->outcome == TOOL_DONE && arguments->folder != NULL)
		backing_up->outcome = tidy_folder(arguments, backing_up->result);
	tool_print_object(tool, backing_up->result);
	return backing_up->outcome;
}

static enum tool_exit run_follow(const struct tool *tool, const struct arguments *arguments)
{
	struct backup_follow_options follow = arguments->follow;

	follow.keep = arguments->keep;
	return backup_follow(tool, &follow);
}

static enum tool_exit run_backup(struct tool *tool)
{
	struct arguments *arguments = tool->arguments;
	struct annal_pong pong;
	struct error error;

	if (arguments->follow.directory != NULL)
		return run_follow(tool, arguments);
	if (tool->timeout_ms == 0 && annal_ping(tool->client, &pong) != ANNAL_OK)
		return tool_failed(tool->client, "backup");
	if (arguments->folder != NULL) {
		if (backup_folder_name(arguments->folder, clock_realtime_ns(), arguments->named,
				       &error) != 0) {
			tool_complain("backup: %s", error.message);
			return TOOL_USAGE;
		}
		arguments->path = arguments->named;
	}
	if (strcmp(arguments->path, "-") == 0 && !backup_output_is_fit())
		return TOOL_USAGE;
	enum tool_exit waited = wait_for_head(tool, arguments);

	if (waited != TOOL_DONE)
		return waited;
	if (strcmp(arguments->path, "-") == 0)
		return write_to_stdout(tool);
	struct backing_up backing_up = {.tool = tool, .begin_ns = clock_monotonic_ns()};
	int64_t look_ms = clock_monotonic_ms() + tool_progress_ms();

	if (annal_backup_async(tool->client, arguments->path,
			       tool->timeout_ms > 0 ? tool->timeout_ms : UINT32_MAX, backup_done,
			       &backing_up) != ANNAL_OK)
		return tool_failed(tool->client, "backup");
	while (!backing_up.done) {
		annal_poll(tool->client, 100);
		if (!backing_up.done && clock_monotonic_ms() >= look_ms) {
			look(&backing_up);
			look_ms = clock_monotonic_ms() + tool_progress_ms();
		}
	}
	return finish(&backing_up);
}

const struct tool_command tool_backup = {
	.name = "backup",
	.operands = "PATH\n-\n--to DIR\n--follow DIR",
	.summary = "Back up a running cluster, once or continuously.",
	.details =
		"PATH is on the machine of the first node in the URL that responds. An interrupted "
		"backup leaves no file, except that a killed node leaves PATH*.partial on a file "
		"system without O_TMPFILE. Use `annal verify` to check the file, and `annald "
		"restore` to restore it.\n\n"
		"With -, the backup is downloaded to standard output instead. It is complete only "
		"if "
		"the exit code is 0.\n\n"
		"With --follow, DIR receives a full backup and then an increment at every "
		"interval, from any node. `annald restore DIR --until TIME` restores the end of "
		"any of these files.\n\n"
		"Without --timeout, a backup runs for as long as it makes progress.\n\n"
		"Examples:\n"
		"  annal backup \"$PWD/monday.backup\"\n"
		"  annal backup --to /var/backups/annal --keep 7\n"
		"  annal backup - >monday.backup\n"
		"  annal backup --follow /var/backups/orders --keep 2",
	.option_table = options,
	.check = check_arguments,
	.arguments_size = sizeof(struct arguments),
	.client_options = TOOL_ONE_NODE,
	.run = run_backup,
};
