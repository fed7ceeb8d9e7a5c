#include "client/tool/commands/backup_output.h"

#include "base/clock.h"
#include "client/tool/shared/progress.h"
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#define PIECE_MS 90000u /* the first piece waits for a flush, which may take a minute */

bool backup_output_is_fit(void)
{
	if (!isatty(STDOUT_FILENO))
		return true;
	tool_complain("backup: cannot write the backup because standard output is a terminal; "
		      "redirect the output to a file (`annal backup - >FILE`) or a pipe");
	return false;
}

/* False with errno set. */
static bool write_all(struct annal_bytes bytes)
{
	const char *from = (const char *)bytes.data;
	size_t left = bytes.size;

	while (left > 0) {
		ssize_t written = write(STDOUT_FILENO, from, left);

		if (written < 0 && errno == EINTR)
			continue;
		if (written < 0)
			return false;
		from += written;
		left -= (size_t)written;
	}
	return true;
}

/* Of a file, the end of a backup is its being on the disk. Pipes and devices have no such thing. */
static bool sync_output(void)
{
	return fsync(STDOUT_FILENO) == 0 || errno == EINVAL || errno == EROFS || errno == ENOTSUP;
}

static enum tool_exit output_failed(void)
{
	int failed = errno;

	tool_progress_clear();
	tool_complain("backup: cannot write to standard output: %s. The backup is incomplete",
		      strerror(failed));
	return TOOL_REFUSED;
}

static enum tool_exit read_failed(struct tool *tool, uint64_t offset)
{
	tool_progress_clear();
	enum tool_exit outcome = tool_failed(tool->client, "backup");

	if (offset > 0)
		tool_complain("backup: interrupted after %" PRIu64
			      " bytes: the backup is incomplete",
			      offset);
	return outcome;
}

enum tool_exit backup_output_write(struct tool *tool, uint64_t *position)
{
	uint32_t timeout_ms = tool->timeout_ms > 0 ? tool->timeout_ms : PIECE_MS;
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	struct annal_backup_piece piece;
	uint64_t offset = 0;

	signal(SIGPIPE, SIG_IGN); /* a reader that has gone is told as an error */
	for (;;) {
		if (annal_backup_read(tool->client, offset, timeout_ms, &piece) != ANNAL_OK)
			return read_failed(tool, offset);
		if (piece.bytes.size == 0)
			break;
		if (!write_all(piece.bytes))
			return output_failed();
		offset += piece.bytes.size;
		if (clock_monotonic_ms() >= show_ms) {
			tool_progress_show("backup", piece.reached, piece.position, "position");
			show_ms = clock_monotonic_ms() + tool_progress_ms();
		}
	}
	if (!sync_output())
		return output_failed();
	tool_progress_clear();
	tool_complain("backup: complete; wrote %" PRIu64
		      " bytes, covering the log up to position %" PRIu64,
		      offset, piece.position);
	*position = piece.position;
	return TOOL_DONE;
}
