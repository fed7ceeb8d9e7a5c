/* `annal verify`: a backup file or directory, without a cluster. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/format/backup_file.h"
#include "base/time_text.h"
#include "base/uuid.h"
#include "client/tool/backup/verify_current.h"
#include "client/tool/backup/verify_directory.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>

struct arguments {
	bool is_current;
};

static const struct tool_option options[] = {
	{"current", 0, NULL,
	 "Also check that the directory has every write that the cluster has acknowledged, "
	 "except for audit entries",
	 TOOL_FLAG(is_current)},
	{0},
};

static void show(void *arg, uint64_t bytes, uint64_t all)
{
	int64_t *next_ms = arg;

	if (clock_monotonic_ms() < *next_ms)
		return;
	*next_ms = clock_monotonic_ms() + tool_progress_ms();
	tool_progress_show("verify", bytes, all, "byte");
}

static json_t *report_as_json(const struct tool *tool, const char *path,
			      const struct backup_report *report)
{
	const struct backup_header *header = &report->header;
	char cluster[UUID_TEXT_BYTES], created[40], last[40], hash[24];

	verify_format_cluster_id(tool, header->cluster_id, cluster);
	time_text_format(header->created, created);
	time_text_format(header->last_created, last);
	snprintf(hash, sizeof hash, "%016" PRIx64, header->hash);
	json_t *result = json_pack(
		"{s:s, s:s, s:s, s:I, s:s, s:I, s:s, s:s, s:I, s:I, s:I, s:I}", "path", path,
		"state", "good", "cluster_id", cluster, "node", (json_int_t)header->node_id,
		"created", created, "position", (json_int_t)header->position, "last_created", last,
		"hash", hash, "records", (json_int_t)report->records, "holes",
		(json_int_t)report->holes, "content_bytes", (json_int_t)report->content_bytes,
		"bytes", (json_int_t)report->file_bytes);

	if (header->is_increment)
		json_object_set_new(result, "after", json_integer((json_int_t)header->after));
	return result;
}

static enum tool_exit run_verify(struct tool *tool)
{
	int64_t next_ms = clock_monotonic_ms() + tool_progress_ms();
	struct backup_report report;
	struct error error;

	if (((const struct arguments *)tool->arguments)->is_current)
		return verify_current(tool, tool->words[0]);
	int status = file_is_directory(tool->words[0], &error);

	if (status > 0)
		return verify_directory(tool, tool->words[0]);
	if (status == 0)
		status = backup_file_verify(tool->words[0], show, &next_ms, &report, &error);
	tool_progress_clear();
	if (status != 0) {
		tool_complain("verify: %s", error.message);
		return status == -ENOENT || status == -EACCES || status == -EISDIR ? TOOL_USAGE
										   : TOOL_REFUSED;
	}
	tool_print_object(tool, report_as_json(tool, tool->words[0], &report));
	return TOOL_DONE;
}

const struct tool_command tool_verify = {
	.name = "verify",
	.operands = "FILE\nDIR",
	.summary = "Verify the integrity of a backup file or directory.",
	.details = "Checks the checksums, positions and running hash, without a cluster. For the "
		   "directory of a continuous backup, also names every missing, truncated or "
		   "foreign file, and prints the range that can be restored. To check a data"
		   " directory, use `annald verify`.\n\n"
		   "Examples:\n"
		   "  annal verify monday.backup\n"
		   "  annal verify /var/backups/orders",
	.missing_operand = "the path of a backup file or directory is required",
	.option_table = options,
	.arguments_size = sizeof(struct arguments),
	.offline = true,
	.run = run_verify,
};
