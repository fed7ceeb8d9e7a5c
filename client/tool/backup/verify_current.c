#include "client/tool/backup/verify_current.h"

#include "base/format/backup_dir.h"
#include "base/format/timer.h"
#include "base/hex.h"
#include "client/tool/backup/verify_directory.h"
#include "client/tool/shared/cell.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

#define LISTED_MAX 20

/* The records that follow the end of the backup. */
struct rest {
	uint64_t position; /* the last one that was looked at */
	uint64_t missing, listed;
};

/* A cluster writes these records by itself, and even this command adds to the audit log. A restored one fires the timers again. */
static bool is_housekeeping(const struct annal_event *record)
{
	const struct span name = span_of(record->stream.data, record->stream.size);

	return span_equal_string(span_of(record->type.data, record->type.size), TIMER_DUE) ||
	       span_extends(name, "$checkpoint-$timers-") || span_equal_string(name, "$audit") ||
	       span_equal_string(name, "$truncated-$audit") || span_equal_string(name, "$clock");
}

/* A read omits records that are deleted or superseded, but the backup lacks them too. */
static void note_unreadable(struct rest *rest, uint64_t last)
{
	if (last <= rest->position)
		return;
	if (rest->listed++ < LISTED_MAX)
		tool_complain("verify: positions %" PRIu64 " to %" PRIu64
			      " are missing: records that are deleted, or that you may not read",
			      rest->position + 1, last);
	rest->missing += last - rest->position;
	rest->position = last;
}

static void note_record(struct rest *rest, const struct annal_event *record)
{
	struct buffer name = {0};

	note_unreadable(rest, record->position - 1);
	rest->position = record->position;
	if (is_housekeeping(record))
		return;
	rest->missing++;
	if (rest->listed++ >= LISTED_MAX)
		return;
	tool_cell(&name, record->stream, 0);
	tool_complain("verify: position %" PRIu64 " is missing: a record of %.*s", record->position,
		      (int)name.size, (const char *)name.data);
	buffer_close(&name);
}

/* Stops once the list is full, because a backup can be far behind. *head is that of the last page. */
static enum annal_code read_rest(struct annal_client *client, struct rest *rest, uint64_t *head)
{
	struct annal_read read = {.from = rest->position + 1,
				  .system = true,
				  .consistency = ANNAL_CONSISTENCY_LINEARIZABLE};

	for (bool is_end = false; !is_end && rest->listed <= LISTED_MAX;) {
		struct annal_page *page = NULL;
		enum annal_code code = annal_read(client, &read, &page);

		if (code != ANNAL_OK)
			return code;
		for (size_t i = 0; i < page->count; i++)
			note_record(rest, &page->events[i]);
		is_end = page->end;
		*head = page->head;
		read.from = page->next;
		annal_page_free(page);
		if (is_end)
			note_unreadable(rest, *head);
	}
	return ANNAL_OK;
}

static enum tool_exit compare(struct tool *tool, const char *path, const struct backup_entry *last)
{
	struct annal_cluster_identity identity;
	struct rest rest = {.position = last->position};
	char id[2 * BACKUP_CLUSTER_ID_BYTES + 1] = "";
	uint64_t head = 0;

	hex_format(span_of(last->cluster_id, sizeof last->cluster_id), id);
	tool->client = tool_connect(tool, tool->url, "");
	if (tool->client == NULL)
		return TOOL_USAGE;
	if (annal_cluster_identity(tool->client, &identity) != ANNAL_OK)
		return tool_failed(tool->client, "verify");
	if (!span_equal_string(span_of(identity.id.data, identity.id.size), id)) {
		tool_complain("verify: %s is a backup of another cluster than the one in the URL",
			      path);
		return TOOL_REFUSED;
	}
	if (read_rest(tool->client, &rest, &head) != ANNAL_OK)
		return tool_failed(tool->client, "verify");
	if (rest.missing > 0)
		tool_complain("verify: %s ends at position %" PRIu64 ", but the cluster at %" PRIu64
			      "; stop the writers, and let the backup catch up",
			      path, last->position, head);
	tool_print_object(tool, json_pack("{s:s, s:s, s:I, s:I}", "path", path, "state",
					  rest.missing > 0 ? "behind" : "current", "until_position",
					  (json_int_t)last->position, "head", (json_int_t)head));
	return rest.missing > 0 ? TOOL_REFUSED : TOOL_DONE;
}

enum tool_exit verify_current(struct tool *tool, const char *path)
{
	const struct backup_until end = {.position = UINT64_MAX, .time_ns = INT64_MAX};
	enum tool_exit status = TOOL_USAGE;
	struct backup_plan plan;
	struct backup_dir dir;
	struct error error;

	if (backup_dir_list(&dir, path, &error) != 0) {
		tool_complain("verify: --current requires the directory of a continuous backup: %s",
			      error.message);
	} else {
		backup_dir_inspect_all(&dir);
		verify_files(&dir);
		status = TOOL_REFUSED;
		if (backup_plan_make(&plan, &dir, &end, &error) == 0)
			status = compare(tool, path, plan.target);
		else
			tool_complain("verify: %s", error.message);
	}
	backup_dir_close(&dir);
	return status;
}
