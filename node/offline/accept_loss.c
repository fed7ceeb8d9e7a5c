#include "node/offline/accept_loss.h"

#include "base/file.h"
#include "node/core/data_dir.h"
#include "node/offline/subcommand.h"
#include "raft/offline.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#define WAIT_MS 60000
#define POLL_MS 20

static const char usage[] =
	"usage: annald accept-loss DIR [--yes]\n"
	"Lets the running node with the data directory DIR vote again, after it has discarded a\n"
	"torn or corrupt write and logged that it \"withholds its vote\". Shows what can be lost,\n"
	"and asks for confirmation. Use it only if a missing voter will never return.\n"
	"  --yes  do not ask";

static int check_running(const char *data_dir, struct error *error)
{
	int lock_fd = -1;

	if (data_dir_lock_to_read(data_dir, &lock_fd, error) == -EBUSY)
		return 0;
	if (lock_fd >= 0)
		close(lock_fd);
	return error_set(error, -EINVAL,
			 "no node is running on %s; start it first, because another voter may be "
			 "able to repair its log",
			 data_dir);
}

static void print_loss(uint64_t node_id, const struct offline_discarded *discarded)
{
	printf("Node %" PRIu64 " has discarded its last Raft write, of term %" PRIu64
	       " or earlier.\n"
	       "At risk: up to %" PRIu64 " log entries, with the indexes %" PRIu64 " to %" PRIu64
	       ". Each can hold several appends. Entries up to the last_index in the node's "
	       "warning about this write are safe.\n"
	       "If the write was torn, nobody was told that it succeeded. If it was corrupted "
	       "later, "
	       "its events may have been acknowledged, and only a missing voter may still have "
	       "them. The node cannot tell which is the case.\n"
	       "If you continue, a leader without these entries can be elected, and they are then "
	       "permanently lost. To avoid that, start the missing voters instead.\n",
	       node_id, discarded->term, discarded->last_index - discarded->first_index + 1,
	       discarded->first_index, discarded->last_index);
}

static int ask(struct error *error)
{
	char answer[8] = "";

	printf("Accept the loss? Type yes to continue: ");
	file_flush_stdout();
	if (fgets(answer, sizeof answer, stdin) == NULL)
		putchar('\n');
	answer[strcspn(answer, "\n")] = '\0';
	if (strcmp(answer, "yes") == 0)
		return 0;
	return error_set(
		error, -EINVAL,
		"the loss was not accepted, so nothing has changed; answer yes, or pass --yes");
}

/* Only the write that was shown is given up: the node may have restarted during the prompt. */
static int tell_node(const char *data_dir, const struct offline_discarded *shown,
		     struct error *error)
{
	struct offline_discarded now;
	char path[SETTING_TEXT_BYTES + 16];
	int status = offline_find_discarded(data_dir, &now, error);

	if (status != 0 || now.last_index == 0)
		return status;
	if (now.term != shown->term || now.last_index != shown->last_index)
		return error_set(error, -EINVAL,
				 "the node has discarded another write meanwhile, so nothing has "
				 "changed; run the command again");
	snprintf(path, sizeof path, "%s/accept-loss", data_dir);
	int file = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

	if (file < 0)
		return error_set_errno(error, errno, "cannot create %s", path);
	status = file_close_written(file, path, status, error);
	for (int waited_ms = 0; status == 0 && now.last_index != 0; waited_ms += POLL_MS) {
		usleep(POLL_MS * 1000);
		status = waited_ms < WAIT_MS
				 ? offline_find_discarded(data_dir, &now, error)
				 : error_set(error, -ETIMEDOUT,
					     "the node has not reacted within a minute; "
					     "check its log, and run the command again");
	}
	(void)unlink(path);
	return status;
}

static int run(const char *data_dir, bool is_confirmed, struct error *error)
{
	struct offline_discarded discarded;
	uint64_t node_id = 0;
	int status = offline_node_id(data_dir, &node_id, error);

	if (status == -ENOENT)
		return error_set(error, status, "%s is not a node's data directory", data_dir);
	if (status == 0)
		status = offline_find_discarded(data_dir, &discarded, error);
	if (status != 0)
		return status;
	if (discarded.last_index == 0) {
		printf("node %" PRIu64
		       " does not withhold its vote, so there is no loss to accept\n",
		       node_id);
		return 0;
	}
	print_loss(node_id, &discarded);
	status = check_running(data_dir, error);
	if (status == 0 && !is_confirmed)
		status = ask(error);
	file_flush_stdout();
	if (status == 0)
		status = tell_node(data_dir, &discarded, error);
	if (status == 0)
		printf("node %" PRIu64 " votes again\n", node_id);
	return status;
}

int accept_loss_command(int argc, char **argv)
{
	struct error error;

	if (subcommand_help(argc, argv, usage))
		return NODE_EXIT_OK;
	const bool is_confirmed = subcommand_take_flag(&argc, argv, "--yes");

	if (argc != 1 || argv[0][0] == '-' || strlen(argv[0]) >= SETTING_TEXT_BYTES)
		return subcommand_complain(NODE_EXIT_USAGE, usage);
	int status = run(argv[0], is_confirmed, &error);

	file_flush_stdout();
	return status == 0 ? NODE_EXIT_OK
			   : subcommand_complain(subcommand_exit_of(status), error.message);
}
