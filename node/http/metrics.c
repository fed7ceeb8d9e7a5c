#include "node/http/metrics.h"

#include "base/clock.h"
#include "base/tls/identity.h"
#include "base/version.h"
#include "node/access/access.h"
#include "node/access/token_expiry.h"
#include "node/backup/backup.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include "node/group/groups.h"
#include "node/metrics/account_stats.h"
#include "node/metrics/sampler.h"
#include "node/metrics/stats.h"
#include "node/timer/scheduler.h"
#include <inttypes.h>
#include <stdio.h>
#include <sys/resource.h>

static void begin(struct buffer *into, const char *name, const char *kind, const char *help)
{
	buffer_append_format(into, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind);
}

static void gauge(struct buffer *into, const char *name, const char *help, double value)
{
	begin(into, name, "gauge", help);
	buffer_append_format(into, "%s %.15g\n", name, value);
}

/* Any name, between quotes. */
static void write_label(struct buffer *into, const char *label, struct span value)
{
	buffer_append_format(into, "{%s=\"", label);
	for (size_t i = 0; i < value.size; i++) {
		char byte = (char)value.data[i];

		if (byte == '"' || byte == '\\')
			buffer_append(into, "\\", 1);
		buffer_append(into, byte == '\n' ? "\\n" : &byte, byte == '\n' ? 2 : 1);
	}
	buffer_append(into, "\"}", 2);
}

/* ---- durations ---- */

/* `labels` with a comma behind them, or empty. */
static void write_durations(struct buffer *into, const char *name, const char *labels,
			    const struct durations *durations)
{
	char bare[96] = "";
	uint64_t count = 0;

	for (uint32_t i = 0; i < DURATIONS_BOUNDS; i++) {
		count += durations_count(durations, i);
		buffer_append_format(into, "%s_bucket{%sle=\"%g\"} %" PRIu64 "\n", name, labels,
				     durations_bounds_us[i] / 1e6, count);
	}
	count += durations_count(durations, DURATIONS_BOUNDS);
	if (labels[0] != '\0')
		snprintf(bare, sizeof bare, "{%.*s}", (int)strlen(labels) - 1, labels);
	buffer_append_format(into, "%s_bucket{%sle=\"+Inf\"} %" PRIu64 "\n", name, labels, count);
	buffer_append_format(into, "%s_sum%s %.9f\n", name, bare, durations_sum_s(durations));
	buffer_append_format(into, "%s_count%s %" PRIu64 "\n", name, bare, count);
}

static uint64_t answered(const struct method_counters *method)
{
	uint64_t count = 0;

	for (uint32_t i = 0; i <= DURATIONS_BOUNDS; i++)
		count += durations_count(&method->times, i);
	return count;
}

/* Defects are told from the start: Prometheus sees a counter grow, but not appear. */
static void write_errors(struct buffer *into, const struct method_counters *method)
{
	for (int code = STATUS_OK + 1; code < STATUS_COUNT; code++)
		if (method->errors[code] > 0 || code == STATUS_INTERNAL)
			buffer_append_format(
				into, "annal_errors_total{method=\"%s\",code=\"%s\"} %" PRIu64 "\n",
				method->name, status_name((enum status_code)code),
				method->errors[code]);
}

static void write_methods(struct buffer *into, const struct node_counters *counters)
{
	const struct method_counters *methods = counters->methods;
	uint32_t count = 0;
	char labels[96];

	while (count < COUNTED_METHODS && methods[count].name != NULL)
		count++;
	begin(into, "annal_requests_total", "counter", "Requests completed");
	for (uint32_t i = 0; i < count; i++)
		buffer_append_format(into, "annal_requests_total{method=\"%s\"} %" PRIu64 "\n",
				     methods[i].name, answered(&methods[i]));
	begin(into, "annal_errors_total", "counter", "Requests that returned an error");
	for (uint32_t i = 0; i < count; i++)
		write_errors(into, &methods[i]);
	begin(into, "annal_request_duration_seconds", "histogram",
	      "Time from a request to its response");
	for (uint32_t i = 0; i < count; i++) {
		snprintf(labels, sizeof labels, "method=\"%s\",", methods[i].name);
		write_durations(into, "annal_request_duration_seconds", labels, &methods[i].times);
	}
	begin(into, "annal_append_commit_duration_seconds", "histogram",
	      "Time from a write request until it is committed and applied, for writes decided on "
	      "this node");
	write_durations(into, "annal_append_commit_duration_seconds", "", &counters->commits);
	begin(into, "annal_disk_sync_duration_seconds", "histogram",
	      "Time until a write to the Raft log is durable");
	write_durations(into, "annal_disk_sync_duration_seconds", "", &counters->syncs);
}

static void write_jwt_rejections(struct buffer *into, const struct access *access)
{
	begin(into, "annal_jwt_rejections_total", "counter", "JWTs rejected at authentication");
	for (enum jwt_verdict verdict = 0; verdict < JWT_ACCEPTED; verdict++)
		buffer_append_format(into,
				     "annal_jwt_rejections_total{reason=\"%s\"} %" PRIu64 "\n",
				     jwt_reason(verdict), access_jwt_rejections(access, verdict));
}

/* ---- what `stats` has, too ---- */

static void write_stats(struct buffer *into, struct node *node)
{
	struct stats_figure figures[STATS_FIGURES];
	char name[STATS_METRIC_BYTES];
	double scale;

	stats_take(node, figures);
	for (uint32_t i = 0; i < STATS_FIGURES; i++) {
		if (!stats_metric_name(&figures[i], name, &scale))
			continue;
		begin(into, name, figures[i].grows ? "counter" : "gauge", figures[i].meaning);
		if (scale < 1)
			buffer_append_format(into, "%s %.3f\n", name,
					     (double)figures[i].value * scale);
		else
			buffer_append_format(into, "%s %" PRIu64 "\n", name, figures[i].value);
	}
}

/* ---- the cluster ---- */

static void write_members(struct buffer *into, struct node *node)
{
	const struct replica_status *status = node_replica_status(node);
	uint64_t own = store_head(node->store);

	gauge(into, "annal_has_leader", "1 while a leader is known, otherwise 0",
	      status->leader_id != 0 ? 1 : 0);
	begin(into, "annal_applied_lag_positions", "gauge",
	      "How far this node lags behind the most advanced member; absent while it is cut off");
	if (replica_knows_lag(status))
		buffer_append_format(into, "annal_applied_lag_positions %" PRIu64 "\n",
				     stall_furthest_head(node, own) - own);
	begin(into, "annal_peer_last_contact_seconds", "gauge",
	      "Time since the last message from a member; only on the leader");
	for (uint32_t i = 0; i < status->member_count; i++) {
		const struct member *member = &status->members[i];

		if (member->id != node->settings.node_id && member->known &&
		    member->last_contact_ms >= 0)
			buffer_append_format(into,
					     "annal_peer_last_contact_seconds{peer=\"%" PRIu64
					     "\"} %.3f\n",
					     member->id, (double)member->last_contact_ms / 1000);
	}
	begin(into, "annal_peer_connected", "gauge", "1 while there is a connection to the member");
	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].id != node->settings.node_id)
			buffer_append_format(
				into, "annal_peer_connected{peer=\"%" PRIu64 "\"} %d\n",
				status->members[i].id, status->members[i].reached ? 1 : 0);
}

/* ---- what was looked up a moment ago ---- */

static void write_consumers(struct buffer *into, const struct sample *found)
{
	const struct sample_consumer *consumers = (const void *)found->consumers.data;

	begin(into, "annal_consumer_lag_positions", "gauge",
	      "Distance from a consumer's checkpoint to the last event; only on the leader");
	for (uint32_t i = 0; i < found->count; i++) {
		buffer_append_format(into, "annal_consumer_lag_positions");
		write_label(into, "consumer",
			    span_of(found->names.data + consumers[i].offset, consumers[i].size));
		buffer_append_format(into, " %" PRIu64 "\n", consumers[i].positions);
	}
	begin(into, "annal_consumer_lag_seconds", "gauge",
	      "Age of the first event after a consumer's checkpoint; 0 if there is none");
	for (uint32_t i = 0; i < found->count; i++) {
		buffer_append_format(into, "annal_consumer_lag_seconds");
		write_label(into, "consumer",
			    span_of(found->names.data + consumers[i].offset, consumers[i].size));
		buffer_append_format(into, " %.3f\n", (double)consumers[i].lag_ns / 1e9);
	}
	gauge(into, "annal_consumers_left_out",
	      "Consumers whose lag is not reported because there are too many", found->left_out);
}

static void collect_group(void *groups, const struct group_metrics *metrics)
{
	buffer_append(groups, metrics, sizeof *metrics);
}

static void write_groups(struct buffer *into, struct node *node)
{
	static const struct {
		const char *name, *kind, *state, *help;
	} series[] = {
		{"annal_group_lag_seconds", "gauge", NULL,
		 "Age of a consumer group's oldest unacknowledged event, not counting parked keys; "
		 "only on the leader"},
		{"annal_group_events", "gauge", "waiting",
		 "Unacknowledged events of a consumer group that the leader has in memory"},
		{"annal_group_events", "gauge", "leased", NULL},
		{"annal_group_events", "gauge", "parked", NULL},
		{"annal_group_halted", "gauge", NULL,
		 "1 if a consumer group has reached max_parked, otherwise 0"},
		{"annal_group_delivered_total", "counter", NULL, "Events leased to workers"},
		{"annal_group_acked_total", "counter", NULL, "Events acknowledged by workers"},
		{"annal_group_failed_total", "counter", NULL, "Failures reported by workers"},
		{"annal_group_expired_total", "counter", NULL, "Failures caused by expired leases"},
	};
	struct buffer collected = {0};

	groups_visit(node->groups, collect_group, &collected);
	const struct group_metrics *groups = (const void *)collected.data;

	for (size_t at = 0; at < sizeof series / sizeof series[0]; at++) {
		if (series[at].help != NULL)
			begin(into, series[at].name, series[at].kind, series[at].help);
		for (size_t i = 0; i < collected.size / sizeof *groups; i++) {
			const struct group_metrics *group = &groups[i];
			const double values[] = {(double)group->lag_ms / 1000,
						 group->waiting,
						 group->leased,
						 group->parked,
						 group->is_halted,
						 (double)group->counters.delivered,
						 (double)group->counters.acked,
						 (double)group->counters.failed,
						 (double)group->counters.expired};

			buffer_append_format(into, "%s", series[at].name);
			write_label(into, "group", group->name);
			if (series[at].state != NULL) {
				into->size--; /* reopens the list of labels */
				buffer_append_format(into, ",state=\"%s\"}", series[at].state);
			}
			buffer_append_format(into, " %.15g\n", values[at]);
		}
	}
	buffer_close(&collected);
}

struct timer_report {
	struct buffer *into;
	struct groups *groups;
};

static void write_timer_category(void *arg, struct span category)
{
	const struct timer_report *report = arg;

	buffer_append_string(report->into, "annal_timers_unhandled");
	write_label(report->into, "category", category);
	buffer_append_format(report->into, " %d\n",
			     !groups_handle_timers(report->groups, category));
}

static void write_timers(struct buffer *into, struct node *node)
{
	begin(into, "annal_timers_unhandled", "gauge",
	      "1 if no consumer group takes the timers of a category that this leader has fired in "
	      "the last day, otherwise 0");
	scheduler_visit_fired(node->scheduler, write_timer_category,
			      &(struct timer_report){into, node->groups});
}

static void write_sample(struct buffer *into, struct node *node)
{
	const struct sample *found = sampler_get(node->sampler);
	bool is_current = found->known && clock_monotonic_ms() - found->begun_ms < SAMPLER_MS;
	int64_t unscrubbed_ns = cluster_clock_ns(&node->clock) - found->unscrubbed_ns;

	gauge(into, "annal_metrics_incomplete",
	      "1 if a measurement has failed or is late, so that metrics are missing or outdated",
	      !is_current || found->has_failed ? 1 : 0);
	if (!found->known)
		return;
	gauge(into, "annal_erasure_unscrubbed_seconds",
	      "Age of the oldest erasure that this node has not scrubbed; 0 if there is none",
	      found->unscrubbed_ns != 0 && unscrubbed_ns > 0 ? (double)unscrubbed_ns / 1e9 : 0);
	begin(into, "annal_disk_used_bytes", "gauge", "Size of this node's files");
	buffer_append_format(into, "annal_disk_used_bytes{what=\"tables\"} %" PRIu64 "\n",
			     found->table_bytes);
	buffer_append_format(into, "annal_disk_used_bytes{what=\"log\"} %" PRIu64 "\n",
			     found->log_bytes);
	gauge(into, "annal_disk_reclaimable_bytes",
	      "Free space inside the database files, available for reuse",
	      (double)found->reclaimable_bytes);
	gauge(into, "process_resident_memory_bytes",
	      "Resident memory, including file pages that the kernel can reclaim",
	      (double)found->memory_bytes);
	gauge(into, "annal_memory_used_bytes", "Resident memory that the kernel cannot reclaim",
	      (double)found->private_bytes);
	gauge(into, "process_virtual_memory_bytes", "Virtual memory, mostly the mapped database",
	      (double)found->address_bytes);
	gauge(into, "process_open_fds", "Open files and connections", (double)found->open_files);
	/* An outdated lag could raise or hide an alert, so it is left out. */
	if (is_current)
		write_consumers(into, found);
}

static void write_tokens(struct buffer *into, struct node *node)
{
	static const char name[] = "annal_token_expiry_timestamp_seconds";
	struct buffer list = {0};
	size_t count = token_expiry_list(node->access, &list);
	const struct token_expiry *tokens = (const void *)list.data;

	begin(into, name, "gauge", "Unix time at which a token expires");
	for (size_t i = 0; i < count; i++) {
		buffer_append_string(into, name);
		write_label(into, "token", tokens[i].name);
		buffer_append_format(into, " %" PRId64 "\n", tokens[i].at_ns / 1000000000);
	}
	buffer_close(&list);
}

static void write_accounts(struct buffer *into, const struct node *node,
			   const struct session *session)
{
	static const struct {
		const char *name, *kind, *help;
		double units;
	} series[] = {
#define X(key, field, name, kind, units, help) {name, kind, help, units},
		ACCOUNT_STATS(X)
#undef X
	};
	struct account_report report;

	account_stats_take(&report, node, session, ACCOUNT_STATS_LABELS);
	for (size_t at = 0; at < sizeof series / sizeof series[0]; at++) {
		begin(into, series[at].name, series[at].kind, series[at].help);
		for (const struct account_row *row = report.rows; row < report.rows + report.count;
		     row++) {
#define X(key, field, ...) row->field,
			const uint64_t values[] = {ACCOUNT_STATS(X)};
#undef X

			if (row->name == NULL)
				continue;
			buffer_append_string(into, series[at].name);
			write_label(into, "account", span_of_string(row->name));
			buffer_append_format(into, " %.15g\n",
					     (double)values[at] / series[at].units);
		}
	}
	account_report_close(&report);
}

/* ---- this process ---- */

static void write_process(struct buffer *into, struct node *node)
{
	int64_t up_ms = clock_monotonic_ms() - node->started_ms;
	struct rlimit files;

	begin(into, "annal_build_info", "gauge", "Always 1");
	buffer_append_format(into, "annal_build_info{version=\"%s\"} 1\n", version_text());
	gauge(into, "process_start_time_seconds", "Unix time at which the process started",
	      (double)(cluster_clock_own_ns() / 1000000 - up_ms) / 1000);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		gauge(into, "process_max_fds", "Limit on open files and connections",
		      (double)files.rlim_cur);
	gauge(into, "annal_clock_seconds", "This node's clock, as Unix time",
	      (double)cluster_clock_own_ns() / 1e9);
	if (node->identity != NULL)
		gauge(into, "annal_tls_certificate_expiry_timestamp_seconds",
		      "Unix time at which the first certificate in use expires",
		      (double)tls_identity_ends_s(node->identity));
}

void metrics_write(struct buffer *into, struct node *node, const struct session *session)
{
	struct backup_status backup;

	write_process(into, node);
	write_members(into, node);
	write_methods(into, node->counters);
	write_jwt_rejections(into, node->access);
	write_stats(into, node);
	write_sample(into, node);
	write_groups(into, node);
	write_timers(into, node);
	write_tokens(into, node);
	write_accounts(into, node, session);
	backup_service_get_status(node->backup, &backup);
	if (backup.last_ns > 0)
		gauge(into, "annal_backup_last_success_timestamp_seconds",
		      "Unix time at which this node's last backup finished",
		      (double)backup.last_ns / 1e9);
	const struct backup_made *chain = backup_history_chain(backup.history);
	const struct backup_named *named = backup.history->named;

	if (chain == NULL)
		return;
	gauge(into, "annal_backup_follow_timestamp_seconds",
	      "Unix time at which a continuous backup last confirmed to this node that it was up "
	      "to date",
	      (double)chain->at_ns / 1e9);
	for (uint32_t i = 0; i < BACKUP_NAMES && named[i].at_ns > 0; i++) {
		buffer_append_string(into, "annal_backup_follow_timestamp_seconds");
		write_label(into, "name", span_of(named[i].name, named[i].size));
		buffer_append_format(into, " %.15g\n", (double)named[i].at_ns / 1e9);
	}
}
