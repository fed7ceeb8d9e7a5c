#include "client/tool/backup/backup_output.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/limits.h"
#include "client/tool/shared/progress.h"
#include "client/tool/shared/replace.h"
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#define FIRST_PIECE_MS 90000u /* then the request is repeated */

bool backup_output_is_fit(void)
{
	if (!isatty(STDOUT_FILENO))
		return true;
	tool_complain("backup: cannot write the backup because standard output is a terminal; "
		      "redirect the output to a file (`annal backup - >FILE`) or a pipe");
	return false;
}

bool backup_output_write_all(int file, struct annal_bytes bytes)
{
	const char *from = (const char *)bytes.data;
	size_t left = bytes.size;

	while (left > 0) {
		ssize_t written = write(file, from, left);

		if (written < 0 && errno == EINTR)
			continue;
		if (written < 0)
			return false;
		from += written;
		left -= (size_t)written;
	}
	return true;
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

enum annal_code backup_output_read(struct annal_client *client, uint64_t offset,
				   uint32_t timeout_ms, bool is_patient,
				   struct annal_backup_piece *piece)
{
	enum annal_code code;

	/* A node that has stopped responding fails the call as ANNAL_UNREACHABLE. */
	do
		code = annal_backup_read(client, offset, timeout_ms, piece);
	while (code == ANNAL_TIMEOUT && offset == 0 && is_patient && !tool_interrupted);
	return code;
}

enum tool_exit backup_output_write(struct tool *tool, uint64_t *position)
{
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	struct annal_backup_piece piece;
	uint64_t offset = 0;

	signal(SIGPIPE, SIG_IGN); /* a reader that has gone is told as an error */
	for (;;) {
		uint32_t timeout_ms = offset == 0 ? FIRST_PIECE_MS : LIMIT_TIMEOUT_MS_MAX;

		if (backup_output_read(tool->client, offset,
				       tool->timeout_ms > 0 ? tool->timeout_ms : timeout_ms,
				       tool->timeout_ms == 0, &piece) != ANNAL_OK)
			return read_failed(tool, offset);
		if (piece.bytes.size == 0)
			break;
		if (!backup_output_write_all(STDOUT_FILENO, piece.bytes))
			return output_failed();
		offset += piece.bytes.size;
		if (clock_monotonic_ms() >= show_ms) {
			tool_progress_show("backup", piece.reached, piece.position, "position");
			show_ms = clock_monotonic_ms() + tool_progress_ms();
		}
	}
	if (!tool_sync_output(STDOUT_FILENO) || !file_close_stdout())
		return output_failed();
	tool_progress_clear();
	tool_complain("backup: complete; wrote %" PRIu64
		      " bytes, covering the log up to position %" PRIu64,
		      offset, piece.position);
	*position = piece.position;
	return TOOL_DONE;
}
