/* Checks the tables of a data folder, and says in words what is damaged. */
#include "node/offline/verify.h"

#include "base/memory.h"
#include "base/settings/settings.h"
#include "node/core/core.h"
#include "node/core/data_dir.h"
#include "node/offline/find.h"
#include "node/offline/subcommand.h"
#include "storage/tables/verify.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void print_report(const char *path, const struct verify_report *report)
{
	uint64_t described = report->problem_count < VERIFY_PROBLEMS_MAX ? report->problem_count
									 : VERIFY_PROBLEMS_MAX;

	printf("%s: %" PRIu64 " records (%" PRIu64 " bytes), %" PRIu64 " events in %" PRIu64
	       " streams, %" PRIu64 " blocks\n",
	       path, report->records, report->record_bytes, report->events, report->streams,
	       report->blocks);
	printf("position %" PRIu64 ", applied index %" PRIu64 ", hash %016" PRIx64 "%s\n",
	       report->position, report->applied_index, report->hash,
	       report->ingesting ? ", in the middle of catching up" : "");
	if (report->packed_blocks > 0)
		printf("%" PRIu64 " of the blocks are compressed\n", report->packed_blocks);
	if (report->holes > 0)
		printf("%" PRIu64 " records were removed, in %" PRIu64
		       " holes (superseded checkpoints, and truncated or deleted events)\n",
		       report->dropped, report->holes);
	for (uint64_t i = 0; i < described; i++)
		printf("damaged: %s\n", report->problems[i]);
	if (report->problem_count > described)
		printf("and %" PRIu64 " more\n", report->problem_count - described);
	printf(report->problem_count == 0
		       ? "whole\n"
		       : "NOT whole: empty the directory and add the node again under a new ID; it "
			 "catches up from the other members\n");
}

/* Names what is easily taken for a data folder, and says what to do with it. */
static int check_folder(const char *path, const char *store)
{
	char message[SETTING_TEXT_BYTES + 160];
	struct stat status;

	if (stat(path, &status) != 0)
		snprintf(message, sizeof message, "%s: %s", path, strerror(errno));
	else if (!S_ISDIR(status.st_mode))
		snprintf(message, sizeof message,
			 "%s is not a directory: to check a backup, run `annal verify FILE`", path);
	else if (stat(store, &status) != 0 && errno == ENOENT)
		snprintf(message, sizeof message,
			 "%s is not a node's data directory: `store` is missing; to check a backup "
			 "directory, run `annal verify DIR`",
			 path);
	else
		return NODE_EXIT_OK;
	return subcommand_complain(NODE_EXIT_DIRECTORY, message);
}

static const char usage[] =
	"usage: annald verify DIR [--find TEXT]\n"
	"Checks every record, index and hash in the data directory DIR of a stopped node.\n"
	"--find also searches all of its files for TEXT, including compressed data and free\n"
	"space, and exits with code 6 if a file contains it.";

static int verify_tables(const char *data_dir, const char *store)
{
	const struct kv_lmdb_options options = {.path = store, .read_only = true};
	const struct verify_options verify = {0};
	struct error error;
	struct kv *kv;
	int status = kv_lmdb_open(&kv, &options, &error);

	if (status != 0)
		return subcommand_complain(node_exit_of_data(status), error.message);
	struct verify_report *report = memory_zeroed(1, sizeof *report);

	status = verify_store(kv, &verify, report, &error);
	kv_close(kv);
	bool whole = status == 0 && report->problem_count == 0;

	if (status == 0)
		print_report(data_dir, report);
	memory_free(report);
	if (status != 0)
		return subcommand_complain(node_exit_of_data(status), error.message);
	return whole ? NODE_EXIT_OK : NODE_EXIT_DAMAGE;
}

static int verify_directory(const char *data_dir, const char *store)
{
	struct error error;
	int status = data_dir_check_finished(data_dir, &error);

	if (status != 0)
		return subcommand_complain(
			status == -EUCLEAN ? NODE_EXIT_DAMAGE : NODE_EXIT_DIRECTORY, error.message);
	int code = verify_tables(data_dir, store);

	status = code == NODE_EXIT_OK ? data_dir_is_corrupt(data_dir, &error) : 0;
	if (status > 0)
		printf("the node found corruption earlier, and is not ready until you delete "
		       "%s/corrupt\n",
		       data_dir);
	return status < 0 ? subcommand_complain(NODE_EXIT_DIRECTORY, error.message) : code;
}

static int search(const char *data_dir, const char *text)
{
	struct error error;
	uint64_t files;

	if (find_text(data_dir, span_of_string(text), &files, &error) != 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	if (files == 0)
		printf("no file contains the text\n");
	return files == 0 ? NODE_EXIT_OK : NODE_EXIT_FOUND;
}

int verify_command(int argc, char **argv)
{
	char path[SETTING_TEXT_BYTES];
	struct data_dir_owner owner;
	struct error error;
	int lock_fd;
	const char *text = subcommand_take_value(&argc, argv, "--find");

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	if (argc != 1 || argv[0][0] == '-')
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	if (text != NULL && text[0] == '\0')
		return subcommand_complain(NODE_EXIT_USAGE,
					   "--find requires a text that is not empty");
	if (snprintf(path, sizeof path, "%s/store", argv[0]) >= (int)sizeof path)
		return subcommand_complain(NODE_EXIT_USAGE, "the directory path is too long");
	if (check_folder(argv[0], path) != NODE_EXIT_OK)
		return NODE_EXIT_DIRECTORY;
	/* As long as somebody reads the tables, a node that writes them reuses no page of theirs. */
	if (data_dir_lock_to_read(argv[0], &lock_fd, &error) != 0)
		return subcommand_complain(NODE_EXIT_DIRECTORY, error.message);
	data_dir_find_owner(argv[0], &owner);
	int code = verify_directory(argv[0], path);
	int searched = text != NULL ? search(argv[0], text) : NODE_EXIT_OK;

	code = subcommand_give_to_owner(argv[0], &owner, code != NODE_EXIT_OK ? code : searched);
	if (lock_fd >= 0)
		close(lock_fd);
	return code;
}
