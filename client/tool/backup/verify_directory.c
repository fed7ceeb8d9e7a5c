#include "client/tool/backup/verify_directory.h"

#include "base/clock.h"
#include "base/format/backup_dir.h"
#include "base/hex.h"
#include "base/time_text.h"
#include "base/uuid.h"
#include "client/tool/shared/output.h"
#include "client/tool/shared/progress.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

struct verification {
	struct backup_dir dir;
	uint64_t problems, full_backups, increments, records, bytes;
	size_t file; /* index of the one that is being read */
	int64_t show_ms;
};

static void show_progress(struct verification *verification)
{
	if (clock_monotonic_ms() < verification->show_ms)
		return;
	verification->show_ms = clock_monotonic_ms() + tool_progress_ms();
	tool_progress_show("verify", verification->file + 1, verification->dir.count, "file");
}

/* Reads a whole file. An increment must agree with the running hash of `previous`, which may be NULL. */
static int read_file(struct verification *verification, const struct backup_entry *entry,
		     const struct backup_entry *previous, struct error *error)
{
	bool follows =
		entry->is_increment && previous != NULL && previous->position >= entry->after;
	struct backup_reader *reader;
	struct backup_report report;
	struct span items;
	char path[PATH_MAX];

	backup_dir_path(&verification->dir, entry, path);
	if (follows && previous->position == entry->after && previous->hash != entry->after_hash)
		return error_set(error, -EBADMSG,
				 "%s is from another history: its running hash at position %" PRIu64
				 " differs from that of the preceding file",
				 path, entry->after);
	int rc = backup_reader_open(&reader, path, error);

	if (rc != 0)
		return rc;
	if (follows)
		backup_reader_skip(reader, previous->position, previous->hash);
	do {
		rc = backup_reader_next(reader, &items, error);
		show_progress(verification);
	} while (rc == 0 && items.size > 0);
	backup_reader_report(reader, &report);
	backup_reader_close(reader);
	if (rc != 0)
		return rc;
	verification->increments += entry->is_increment;
	verification->full_backups += !entry->is_increment;
	verification->records += report.records;
	verification->bytes += report.file_bytes;
	return 0;
}

static void read_files(struct verification *verification)
{
	const struct backup_entry *previous = NULL;
	struct error error;

	for (; verification->file < verification->dir.count; verification->file++) {
		struct backup_entry *entry = &verification->dir.entries[verification->file];

		if (entry->state == BACKUP_ENTRY_GOOD &&
		    read_file(verification, entry, previous, &error) != 0)
			backup_entry_reject(entry, BACKUP_ENTRY_BAD, error.message);
		if (entry->state == BACKUP_ENTRY_GOOD) {
			previous = entry;
			continue;
		}
		tool_progress_clear();
		tool_complain("verify: %s%s",
			      entry->state == BACKUP_ENTRY_UNRELATED ? "warning: " : "",
			      entry->problem);
		verification->problems += entry->state != BACKUP_ENTRY_UNRELATED;
	}
	tool_progress_clear();
}

void verify_files(struct backup_dir *dir)
{
	struct verification verification = {.dir = *dir,
					    .show_ms = clock_monotonic_ms() + tool_progress_ms()};

	read_files(&verification);
}

static void report_missing(void *arg, uint64_t after, uint64_t last, const char *problem)
{
	struct verification *verification = arg;

	(void)after;
	(void)last;
	tool_complain("verify: %s", problem);
	verification->problems++;
}

static json_t *range_as_json(const struct backup_entry *first, const struct backup_entry *last)
{
	char from[40], until[40];

	time_text_format(first->time_ns, from);
	time_text_format(last->time_ns, until);
	return json_pack("{s:s, s:I, s:s, s:I}", "from", from, "from_position",
			 (json_int_t)first->position, "until", until, "until_position",
			 (json_int_t)last->position);
}

/* A range ends where the next restore point is a full backup that the increments do not lead to. */
static json_t *find_ranges(const struct backup_dir *dir)
{
	const struct backup_entry *first = backup_dir_next_point(dir, NULL), *next;
	json_t *ranges = json_array();
	struct error error;

	for (const struct backup_entry *point = first; point != NULL; point = next) {
		next = backup_dir_next_point(dir, point);
		if (next != NULL && (next->is_increment || next->position == point->position ||
				     backup_dir_check_continues(dir, point->position, &error) == 0))
			continue;
		json_array_append_new(ranges, range_as_json(first, point));
		first = next;
	}
	return ranges;
}

void verify_format_cluster_id(const struct tool *tool, const uint8_t id[UUID_BYTES],
			      char text[UUID_TEXT_BYTES])
{
	if (tool_format(tool) == TOOL_FORMAT_TABLE)
		hex_format(span_of(id, UUID_BYTES), text);
	else
		uuid_format(id, text);
}

static void print_result(const struct tool *tool, struct verification *verification)
{
	json_t *ranges = find_ranges(&verification->dir);
	size_t count = json_array_size(ranges);
	char cluster[UUID_TEXT_BYTES];

	if (count == 0) {
		tool_complain("verify: nothing can be restored: %s contains no usable full backup",
			      verification->dir.path);
		verification->problems++;
	}
	verify_format_cluster_id(tool, verification->dir.state.cluster_id, cluster);
	json_t *result =
		json_pack("{s:s, s:s, s:s}", "path", verification->dir.path, "state",
			  verification->problems == 0 ? "good" : "damaged", "cluster_id", cluster);

	if (count > 0) { /* the newest range comes first, and is the only one in a good directory */
		json_object_update(result, json_array_get(ranges, count - 1));
		json_array_remove(ranges, count - 1);
	}
	if (count > 1)
		json_object_set(result, "earlier_ranges", ranges);
	json_decref(ranges);
	json_object_update_new(result, json_pack("{s:I, s:I, s:I, s:I, s:I}", "full_backups",
						 (json_int_t)verification->full_backups,
						 "increments", (json_int_t)verification->increments,
						 "records", (json_int_t)verification->records,
						 "bytes", (json_int_t)verification->bytes,
						 "problems", (json_int_t)verification->problems));
	tool_print_object(tool, result);
}

static bool is_data_directory(const char *path)
{
	char database[PATH_MAX];

	snprintf(database, sizeof database, "%s/store/data.mdb", path);
	return access(database, F_OK) == 0;
}

enum tool_exit verify_directory(const struct tool *tool, const char *path)
{
	if (is_data_directory(path)) {
		tool_complain("verify: %s is a node's data directory, not a backup: stop the node "
			      "and run `annald verify DIR`",
			      path);
		return TOOL_USAGE;
	}
	struct verification verification = {.show_ms = clock_monotonic_ms() + tool_progress_ms()};
	struct error error;
	int rc = backup_dir_list(&verification.dir, path, &error);

	if (rc == 0) {
		if (verification.dir.mismatch != NULL)
			tool_complain("verify: warning: %s", verification.dir.mismatch);
		backup_dir_inspect_all(&verification.dir);
		read_files(&verification);
		backup_dir_find_missing(&verification.dir, report_missing, &verification);
		print_result(tool, &verification);
	} else {
		tool_complain("verify: %s", error.message);
	}
	backup_dir_close(&verification.dir);
	if (rc == -EACCES)
		return TOOL_USAGE;
	return rc == 0 && verification.problems == 0 ? TOOL_DONE : TOOL_REFUSED;
}
