/*
 * Keeps `annal import` from replacing timestamps, unless --shift-times is set. Timestamps in the log
 * never decrease, so an event gets the log's last timestamp if that is later than its own:
 *
 *   by a minute or less             Accepted, because concurrent writers are rarely in exact order.
 *   because of an earlier line      The event is late. Most histories have a few such events, which are
 *                                   accepted if their metadata can hold the original time.
 *   because of the cluster's log    The import stops: before its first append, or, if another writer
 *                                   appends meanwhile, after the first append that was shifted.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/time_text.h"
#include "client/c/client.h"
#include <inttypes.h>
#include <sys/param.h>

#define SHIFT_NS_MAX    INT64_C(60000000000)
#define EVENTS_PER_LATE 100u

/* A timestamp of 0 stands for an unknown time, which no order can preserve. */
static bool has_time(const struct import *import, const struct tool_line *line)
{
	return import_keeps_time(import, line) && line->created_ns != 0;
}

static bool is_moved(const struct tool_line *line, int64_t latest_ns)
{
	return line->created_ns < latest_ns - SHIFT_NS_MAX;
}

static struct span key_of(const struct batch_event *event)
{
	return span_of(&event->index, sizeof event->index);
}

/* The node adds `original_created` only to empty metadata or a JSON object. */
static bool can_save_time(const struct import *import, const struct tool_line *line)
{
	return line->metadata_size == 0 || import->filling->bytes.data[line->metadata_at] == '{';
}

static void reject(struct import *import, const char *remedy)
{
	tool_complain("import: to keep the timestamps, %s", remedy);
	tool_complain("import: to accept later timestamps, run: %s --shift-times",
		      import->tool->typed);
	import_stop(import, TOOL_REFUSED);
}

static void reject_unsorted(struct import *import)
{
	reject(import, "sort the file by \"created\", for example with ORDER BY created, version");
}

static void reject_later_log(struct import *import)
{
	reject(import,
	       import->tool->client->trust == NULL
		       ? "import the file into an empty cluster, before any application writes to "
			 "it"
		       : "create a new cluster from the file: annal preload --data DIR --config "
			 "annald.conf -- annal import FILE, with this command's options except "
			 "--url");
}

static void tell_moved(struct import *import, uint64_t number, const char *verb, int64_t time_ns,
		       const char *cause)
{
	char time[40];

	time_text_format(time_ns, time);
	import_tell_bad(import, number,
			"this event %s the timestamp %s, because timestamps never decrease, and %s",
			verb, time, cause);
}

static void check_late(struct import *import, const struct batch_event *event)
{
	struct import_times *times = &import->times;

	(void)map_put(&times->late, key_of(event), 0);
	if (times->first_late_line == 0)
		times->first_late_line = event->number;
	if (can_save_time(import, &event->line))
		return;
	tell_moved(import, event->number, "would get", times->file_ns,
		   "an earlier line has that time. Its metadata is not a JSON object, so its own "
		   "time would be lost");
	reject_unsorted(import);
}

static bool has_too_many_late(const struct import_times *times)
{
	return times->late_count > MAX(1, times->timed / EVENTS_PER_LATE);
}

void import_times_check(struct import *import, const struct batch_event *event, bool is_stored)
{
	struct import_times *times = &import->times;
	const struct tool_line *line = &event->line;

	if (import->arguments->shifts_times)
		return;
	if (has_time(import, line)) {
		const bool is_late = is_moved(line, times->file_ns);

		times->timed++;
		times->late_count += is_late;
		if (!is_stored && is_late) {
			check_late(import, event);
		} else if (!is_stored && is_moved(line, times->log_ns)) {
			tell_moved(import, event->number, "would get", times->log_ns,
				   "the cluster's log has reached that time");
			reject_later_log(import);
		}
	}
	if (import_keeps_time(import, line))
		times->file_ns = MAX(times->file_ns, line->created_ns);
	else if (!is_stored)
		times->file_ns = MAX(times->file_ns, import_now_ns(import));
}

void import_times_check_part(struct import *import)
{
	struct import_times *times = &import->times;

	if (!import->stop && times->first_late_line != 0 && has_too_many_late(times)) {
		import_tell_bad(
			import, times->first_late_line,
			"%" PRIu64 " of %" PRIu64 " events, starting with this one, would get "
			"the later timestamp of an earlier line, because timestamps never decrease",
			times->late_count, times->timed);
		reject_unsorted(import);
	}
	times->first_late_line = 0;
}

void import_times_check_appended(struct import *import, const struct batch_event *event)
{
	if (import->stop || import->arguments->shifts_times || !has_time(import, &event->line) ||
	    !is_moved(&event->line, import->latest_ns) ||
	    map_get(&import->times.late, key_of(event)) != NULL)
		return;
	tell_moved(import, event->number, "and the rest of its append have received",
		   import->latest_ns, "the cluster's log reached that time during the import");
	reject_later_log(import);
}
