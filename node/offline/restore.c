/* Makes a data folder from a backup: the raft part, the store, and a mark until both are whole. */
#include "node/offline/restore.h"

#include "base/clock.h"
#include "node/core/data_dir.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"
#include "storage/backup/backup.h"
#include "storage/tables/kv.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define PROGRESS_MS 1000

static const char usage[] =
	"usage: annald restore FILE --data DIR [--erasures NEWER | --join] [--config FILE]\n"
	"                           [--SETTING VALUE]...\n"
	"Creates the data directory DIR from a backup. Pass the settings that the node will run "
	"with\n"
	"(node-id, cluster-name, peer-advertise, client-advertise). By default, the node forms a "
	"new\n"
	"single-node cluster, to which you can add empty nodes.\n"
	"  --erasures NEWER  omit data that was erased after the backup; NEWER is a later backup "
	"of\n"
	"                    the cluster, or the output of `annal erasures --export`\n"
	"  --join            prepare a new node to be added to the existing cluster";

struct restore {
	const char *file;
	bool join;
	const char *newer; /* backup, or list of erasures; NULL: none */
	struct backup_erased *erased;
	struct node_settings settings;
	struct backup_reader *reader;
	struct backup_header header;
	struct store *store;
	struct offline *offline; /* NULL: joining */
	struct manifest manifest;
	int64_t began_ms, printed_ms;
};

static void print_header(const struct restore *restore)
{
	const struct backup_header *header = &restore->header;
	char cluster[CLUSTER_ID_TEXT_BYTES], made[32];
	time_t seconds = (time_t)(header->created / 1000000000);
	struct tm utc;

	cluster_id_format(header->cluster_id, cluster);
	strftime(made, sizeof made, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &utc));
	printf("%s: made %s by node %" PRIu64 " of cluster %s, position %" PRIu64
	       ", hash %016" PRIx64 "\n",
	       restore->file, made, header->node_id, cluster, header->position, header->hash);
	fflush(stdout);
}

static void print_erasures(const struct restore *restore)
{
	const struct backup_erased_summary *summary = backup_erased_summary(restore->erased);

	printf("%s: erasures made after the backup: %" PRIu32 "\n", restore->newer,
	       summary->missed);
	fflush(stdout);
	if (summary->is_older)
		fprintf(stderr,
			"annald: warning: %s is older than the backup. If anything was erased "
			"after "
			"the backup, restore again with a newer list\n",
			restore->newer);
	if (summary->lacks_count)
		fprintf(stderr,
			"annald: warning: %s was written by an earlier version and does not state "
			"its "
			"length, so missing lines at its end cannot be detected\n",
			restore->newer);
}

static void print_progress(void *arg, const struct backup_progress *progress)
{
	struct restore *restore = arg;
	int64_t now = clock_monotonic_ms();

	if (now - restore->printed_ms < PROGRESS_MS)
		return;
	restore->printed_ms = now;
	printf("position %" PRIu64 " of %" PRIu64 " (%" PRIu64 " %%)\n", progress->position,
	       progress->wanted,
	       progress->wanted == 0 ? 100 : progress->position * 100 / progress->wanted);
	fflush(stdout);
}

static void offline_options_of(const struct restore *restore, struct offline_options *options)
{
	const struct node_settings *settings = &restore->settings;

	*options = (struct offline_options){.data_dir = settings->data_dir,
					    .cluster_name = settings->cluster_name,
					    .node_id = settings->node_id,
					    .segment_bytes = settings->segment_bytes,
					    .store_applied_index = restore->manifest.applied_index};
}

static int open_store(struct restore *restore, struct error *error)
{
	char path[SETTING_TEXT_BYTES + 16];
	const struct kv_lmdb_options kv = {.path = path, .create = true};
	struct store_options options = {.tail_bytes_max = restore->settings.tail_bytes};
	struct store_identity identity = {.node_id = restore->settings.node_id};

	snprintf(path, sizeof path, "%s/store", restore->settings.data_dir);
	memcpy(identity.cluster_id, restore->manifest.cluster_id, CLUSTER_ID_BYTES);
	int status = kv_lmdb_open(&options.kv, &kv, error);

	if (status == 0)
		status = store_open(&restore->store, &options, error);
	return status != 0 ? status : store_set_identity(restore->store, &identity, error);
}

/* The raft part of a new cluster is opened before the store: it draws the cluster's id. */
static int begin_cluster(struct restore *restore, struct error *error)
{
	struct offline_options options;

	/* A snapshot has an index; so has the state that it stands for. */
	if (restore->manifest.applied_index == 0)
		restore->manifest.applied_index = 1;
	offline_options_of(restore, &options);
	options.store_applied_index = 0; /* the store is empty as yet */
	int status = offline_open(&restore->offline, &options, error);

	return status != 0 ? status
			   : offline_new_cluster(restore->offline, restore->settings.peer_advertise,
						 restore->settings.client_advertise,
						 restore->manifest.cluster_id, error);
}

static int finish(struct restore *restore, struct error *error)
{
	struct offline_options options;

	if (restore->offline != NULL)
		return offline_begin(restore->offline, &restore->manifest,
				     restore->manifest.applied_index, error);
	offline_options_of(restore, &options);
	return offline_make_joining(&options, restore->manifest.cluster_id, error);
}

static int fill(struct restore *restore, struct error *error)
{
	int status = 0;

	backup_manifest(&restore->header, &restore->manifest);
	if (!restore->join)
		status = begin_cluster(restore, error);
	if (status == 0)
		status = open_store(restore, error);
	if (status == 0)
		status = backup_restore(restore->store, restore->reader, &restore->manifest,
					restore->erased, print_progress, restore, error);
	if (status == 0)
		status = finish(restore, error);
	if (restore->store != NULL)
		store_close(restore->store);
	if (restore->offline != NULL)
		offline_close(restore->offline);
	return status;
}

/* Everything that can be checked without touching the folder was checked before. */
static int make(struct restore *restore, struct error *error)
{
	const char *data_dir = restore->settings.data_dir;
	struct data_dir_owner owner;
	int lock_fd = -1;

	data_dir_find_owner(data_dir, &owner);
	int status = data_dir_make(data_dir, restore->settings.cluster_name, &lock_fd, error);

	if (status == 0)
		status = data_dir_mark(data_dir, DATA_DIR_RESTORE, error);
	if (status == 0)
		status = fill(restore, error);
	if (status == 0)
		status = data_dir_unmark(data_dir, error);
	data_dir_give_to_owner(data_dir, &owner);
	if (lock_fd >= 0)
		close(lock_fd);
	return status;
}

static void print_done(const struct restore *restore)
{
	const struct node_settings *settings = &restore->settings;
	char cluster[CLUSTER_ID_TEXT_BYTES];

	cluster_id_format(restore->manifest.cluster_id, cluster);
	printf("%s contains all records up to position %" PRIu64 " (%.1f s)\n", settings->data_dir,
	       restore->manifest.position,
	       (double)(clock_monotonic_ms() - restore->began_ms) / 1000);
	if (restore->join)
		printf("start node %" PRIu64
		       " with this directory, then run: annal cluster add %" PRIu64 " %s %s\n",
		       settings->node_id, settings->node_id, settings->peer_advertise,
		       settings->client_advertise);
	else
		printf("start node %" PRIu64 " with this directory: it is the only member of "
		       "cluster %s, at %s (peers: %s)\n",
		       settings->node_id, cluster, settings->client_advertise,
		       settings->peer_advertise);
}

static int check_header(const struct restore *restore, struct error *error)
{
	if (restore->join && restore->header.node_id == restore->settings.node_id)
		return error_set(error, -EINVAL,
				 "node-id %" PRIu64
				 " belongs to the node that made the backup; to join the cluster, "
				 "choose a node ID that has never been used in it",
				 restore->settings.node_id);
	return 0;
}

static int run(struct restore *restore)
{
	struct error error;
	int status = data_dir_check_empty(restore->settings.data_dir, &error);

	if (status == 0)
		status = backup_reader_open(&restore->reader, restore->file, &error);
	if (status != 0)
		return subcommand_complain(subcommand_exit_of(status), error.message);
	restore->header = *backup_reader_header(restore->reader);
	restore->began_ms = restore->printed_ms = clock_monotonic_ms();
	status = check_header(restore, &error);
	if (status == 0 && restore->newer != NULL)
		status = backup_erased_read(restore->newer, restore->file, &restore->header,
					    &restore->erased, &error);
	if (status != 0) {
		backup_erased_free(restore->erased);
		backup_reader_close(restore->reader);
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	}
	print_header(restore);
	if (restore->erased != NULL)
		print_erasures(restore);
	status = make(restore, &error);
	backup_erased_free(restore->erased);
	backup_reader_close(restore->reader);
	if (status != 0) {
		error_prefix(&error, "%s is unusable: remove it", restore->settings.data_dir);
		return subcommand_complain(subcommand_exit_of(status), error.message);
	}
	print_done(restore);
	return NODE_EXIT_OK;
}

int restore_command(int argc, char **argv)
{
	struct restore restore = {0};
	struct error error;

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	if (subcommand_check_repeated(argc, argv, &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (argc < 1 || argv[0][0] == '-')
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	restore.file = argv[0];
	argc--;
	argv++;
	restore.join = subcommand_take_flag(&argc, argv, "--join");
	restore.newer = subcommand_take_value(&argc, argv, "--erasures");
	if (restore.join && restore.newer != NULL)
		return subcommand_complain(NODE_EXIT_USAGE,
					   "--erasures is only for a new cluster: a joining node "
					   "receives the erasures from the other members");
	const char *data_dir = subcommand_take_folder(&argc, argv);

	bool missing = data_dir == NULL || data_dir[0] == '\0';

	/* The folder may be missing because its flag is misspelt, which the settings notice. */
	settings_set_defaults(&node_settings_table, &restore.settings);
	if (subcommand_read_settings(argc, argv, missing ? "." : data_dir, &restore.settings,
				     &error) != 0)
		return subcommand_complain(NODE_EXIT_USAGE, error.message);
	if (missing)
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	return run(&restore);
}
