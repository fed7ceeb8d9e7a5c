/* The command line of `annald restore`. */
#include "node/offline/restore.h"

#include "base/clock.h"
#include "base/file.h"
#include "node/cluster/auto_join.h"
#include "node/offline/restore_inside.h"
#include "node/offline/restore_undo.h"
#include "node/offline/subcommand.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static const char usage[] =
	"usage: annald restore BACKUP --data DIR [OPTION]... [--config FILE] [--SETTING VALUE]...\n"
	"Creates the data directory DIR from a backup file, or from the directory of a continuous\n"
	"backup. Pass the settings that the node will run with (node-id, peer-advertise,\n"
	"client-advertise). By default, the node forms a new single-node cluster, to which you "
	"can\n"
	"add empty nodes.\n"
	"  --until TIME|POSITION  restore a directory to its last file that ends at or before "
	"this\n"
	"                    point, such as 2026-01-31T12:00:00Z, -15m or 120000; later erasures "
	"and\n"
	"                    revocations are still applied\n"
	"  --undo KIND:NAME  restore a directory without a mistaken deletion, truncation or "
	"retention\n"
	"                    (the KIND) of a stream or category; can be repeated\n"
	"  --since TIME|POSITION  with --undo: undo only what was done at or after this point\n"
	"  --erasures NEWER  omit data that was erased after the backup; NEWER is a later backup "
	"of\n"
	"                    the cluster (a file or a directory), or the output of\n"
	"                    `annal erasures --export`\n"
	"  --trust-erasures  accept NEWER although it cannot prove that it has the backup's "
	"history\n"
	"  --allow-unverified  restore although an erasure may miss snapshots or untagged events\n"
	"  --allow-state-loss  restore although an erasure takes a truncated stream's only state\n"
	"  --tags FILE       add tags to the events of a backup file, by the rules in FILE;\n"
	"                    with --dry-run and without BACKUP, only check the syntax of FILE\n"
	"  --allow-missed    with --tags: continue although a rule cannot tag some of its events\n"
	"  --accept-warnings  restore although something needs a repair afterward\n"
	"  --dry-run         print what would be restored, and create nothing\n"
	"  --join            prepare a new node to be added to the existing cluster. BACKUP can\n"
	"                    also be a member's data directory or data.mdb, from a stopped node\n"
	"                    or a volume snapshot; if it is DIR itself, it is converted in place\n"
	"  --replace         with --join and auto-join: give the node a random ID, so that it\n"
	"                    replaces the member at its peer address by itself when it starts";

/* `text` is the value of --until, or NULL. */
static int take_until(struct restore *restore, const char *text, struct error *error)
{
	const bool is_file = access(restore->file, F_OK) == 0 && !restore->is_directory;

	restore->until = (struct backup_until){
		.position = UINT64_MAX, .time_ns = INT64_MAX, .now_ns = clock_realtime_ns()};
	if (restore->undo.count > 0 && (restore->join || is_file))
		return error_set(
			error, -EINVAL,
			"--undo requires the directory of a continuous backup, and cannot be "
			"combined with --join");
	if (text == NULL)
		return 0;
	if (is_file)
		return error_set(error, -EINVAL,
				 "--until requires the directory of a continuous backup, but %s is "
				 "a single file",
				 restore->file);
	if (restore->join)
		return error_set(error, -EINVAL,
				 "--until is only for a new cluster: a joining node receives all "
				 "later records from the other members");
	return restore_parse_point("--until", text, &restore->until.position,
				   &restore->until.time_ns, error);
}

/* Later history can erase a value that a rule has already copied into a tag. */
static int check_tag_options(const struct restore *restore, bool has_until, struct error *error)
{
	if (restore->join)
		return error_set(error, -EINVAL,
				 "--tags is only for a new cluster: with --join, the node's events "
				 "would differ from those of the other members");
	if (has_until || restore->undo.count > 0 || restore->survey.newer.path != NULL ||
	    restore->is_directory)
		return error_set(
			error, -EINVAL,
			"--tags requires one file from `annal backup`, without --until, "
			"--undo or --erasures. To use those or a directory, restore without "
			"--tags first, start the node, and take a new backup");
	return 0;
}

static int take_options(struct restore *restore, int *argc, char **argv, struct error *error)
{
	restore->join = subcommand_take_flag(argc, argv, "--join");
	restore->accepts_warnings = subcommand_take_flag(argc, argv, "--accept-warnings");
	restore->joins_itself = subcommand_take_flag(argc, argv, "--replace");
	restore->is_dry_run = subcommand_take_flag(argc, argv, "--dry-run");
	restore->allows_unverified = subcommand_take_flag(argc, argv, "--allow-unverified");
	restore->allows_state_loss = subcommand_take_flag(argc, argv, "--allow-state-loss");
	restore->undo.is_preview = restore->is_dry_run;
	restore->survey.undo = restore->undo.count > 0 ? &restore->undo : NULL;
	restore->survey.newer.is_trusted = subcommand_take_flag(argc, argv, "--trust-erasures");
	restore->survey.newer.path = subcommand_take_value(argc, argv, "--erasures");
	const char *until = subcommand_take_value(argc, argv, "--until");
	int status = restore->tags != NULL ? check_tag_options(restore, until != NULL, error) : 0;

	if (status == 0 && restore->file != NULL)
		status = take_until(restore, until, error);
	if (status == 0 && restore->join && restore->survey.newer.path != NULL)
		return error_set(
			error, -EINVAL,
			"--erasures is only for a new cluster: a joining node receives the "
			"erasures from the other members");
	return status;
}

static int take_settings(struct restore *restore, int argc, char **argv, struct error *error)
{
	struct node_settings *settings = &restore->settings;
	const char *data_dir = subcommand_take_folder(&argc, argv);
	const bool missing = data_dir == NULL || data_dir[0] == '\0';

	settings_set_defaults(&node_settings_table, settings);
	snprintf(settings->cluster_name, sizeof settings->cluster_name, UNNAMED);
	/* Only an ID that the operator has set can conflict with the source's. */
	if (restore->join && restore->is_dry_run)
		settings->node_id = auto_join_draw_id();
	/* The directory may be missing because its flag is misspelled, which the settings report. */
	int status =
		subcommand_read_settings(argc, argv, missing ? "." : data_dir, settings, error);

	if (status == 0 && missing && !restore->is_dry_run)
		return error_set(error, -EINVAL,
				 "--data is missing: pass --data DIR with the directory to create, "
				 "even if the configuration sets data-dir");
	if (status == 0 && restore->joins_itself && !(restore->join && settings->auto_join))
		return error_set(error, -EINVAL,
				 "--replace requires --join and the setting auto-join; otherwise, "
				 "give the node an unused node-id, and add it after the restore");
	if (restore->joins_itself)
		settings->node_id = auto_join_draw_id();
	return status;
}

static int parse_and_run(struct restore *restore, int argc, char **argv)
{
	struct error error;

	if (restore_undo_take_options(&restore->undo, &argc, argv, &error) != 0 ||
	    restore_tags_new(&restore->tags, &argc, argv, &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (argc > 0 && argv[0][0] != '-') {
		restore->file = *argv++;
		argc--;
	}
	int status = restore->file != NULL ? file_is_directory(restore->file, &error) : 0;

	if (status < 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	restore->is_directory = status > 0;
	if (take_options(restore, &argc, argv, &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (restore->file == NULL && (restore->tags == NULL || !restore->is_dry_run))
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	if (take_settings(restore, argc, argv, &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	status = restore->file != NULL ? restore_is_copy(restore->file, &error) : 0;
	if (status < 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	if (restore->file != NULL)
		return status > 0 ? restore_copy_run(restore) : restore_run(restore);
	printf("the syntax of the rules is valid; pass a backup to try them on its events\n");
	return NODE_EXIT_OK;
}

int restore_command(int argc, char **argv)
{
	struct restore restore = {.survey = {.plan = &restore.plan, .arg = &restore}};

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	int code = parse_and_run(&restore, argc, argv);

	backup_survey_close(&restore.survey);
	backup_undo_close(&restore.undo);
	restore_consumers_close(&restore.consumers);
	restore_tags_free(restore.tags);
	backup_dir_close(&restore.dir);
	backup_dir_close(&restore.later);
	return code;
}
