#include "node/cluster/self_report.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "base/text.h"
#include "base/version.h"
#include "node/backup/backup.h"
#include "node/cluster/inquiry.h"
#include "node/core/core.h"

#include <stdio.h>

enum { ASKED_HELLO, ASKED_STATS };

struct reporting {
	struct inquiry inquiry;
	struct self_reports reports;
	void (*done)(struct request *request, const struct self_reports *reports);
};

static void take_version(struct self_report *report, struct span result)
{
	struct arguments answer;
	struct span raw, version;

	if (!arguments_index(&answer, result) || !arguments_find(&answer, "version", &raw))
		return;
	struct mp_reader reader = mp_reader_of(raw);

	if (mp_read_str(&reader, &version))
		text_copy_printable(version, report->version, sizeof report->version);
}

/* `stats` may have more pairs than arguments do. */
static void take_figures(struct self_report *report, struct span result)
{
	const struct {
		const char *name;
		uint64_t *value;
	} wanted[] = {{"disk_free_bytes", &report->disk_free_bytes},
		      {"disk_size_bytes", &report->disk_size_bytes},
		      {"last_backup_ms", &report->last_backup_ms}};
	struct mp_reader reader = mp_reader_of(result);
	struct span name, raw;
	uint32_t pairs;

	if (!mp_read_map(&reader, &pairs))
		return;
	for (; pairs > 0 && mp_read_str(&reader, &name) && mp_read_raw(&reader, &raw); pairs--)
		for (size_t i = 0; i < sizeof wanted / sizeof wanted[0]; i++) {
			struct mp_reader value = mp_reader_of(raw);

			if (span_equal_string(name, wanted[i].name))
				(void)mp_read_u64(&value, wanted[i].value);
		}
}

static void on_answer(struct inquiry *inquiry, uint32_t member, uint32_t method, struct span result)
{
	struct reporting *reporting = CONTAINER_OF(inquiry, struct reporting, inquiry);
	struct self_report *report = &reporting->reports.of[member];

	if (method == ASKED_HELLO)
		take_version(report, result);
	else
		take_figures(report, result);
}

static void look_at_self(struct node *node, struct self_report *report)
{
	const struct replica_status *status = node_replica_status(node);
	struct backup_status backup;

	backup_service_get_status(node->backup, &backup);
	snprintf(report->version, sizeof report->version, "%s", version_text());
	report->disk_free_bytes = status->disk_free_bytes;
	report->disk_size_bytes = status->disk_size_bytes;
	report->last_backup_ms = (uint64_t)(backup.last_ns / 1000000);
}

static void on_done(struct inquiry *inquiry)
{
	struct reporting *reporting = CONTAINER_OF(inquiry, struct reporting, inquiry);
	struct request *request = inquiry->request;
	struct self_reports *reports = &reporting->reports;

	reports->count = inquiry->count;
	for (uint32_t i = 0; i < reports->count; i++) {
		reports->of[i].id = inquiry->members[i];
		if (reports->of[i].id == request->node->settings.node_id)
			look_at_self(request->node, &reports->of[i]);
	}
	reporting->done(request, reports);
	memory_free(reporting);
}

void self_reports_get(struct request *request,
		      void (*done)(struct request *request, const struct self_reports *reports))
{
	static const struct inquiry_kind kind = {
		.methods = {[ASKED_HELLO] = "hello", [ASKED_STATS] = "stats"},
		.answered = on_answer,
		.done = on_done};
	struct reporting *reporting = memory_zeroed(1, sizeof *reporting);

	for (uint32_t i = 0; i < LIMIT_MEMBERS; i++)
		reporting->reports.of[i] = (struct self_report){.disk_free_bytes = REPORT_UNKNOWN,
								.disk_size_bytes = REPORT_UNKNOWN,
								.last_backup_ms = REPORT_UNKNOWN};
	reporting->done = done;
	inquiry_begin(&reporting->inquiry, &kind, request);
}
