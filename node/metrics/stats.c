/* Takes all figures at one moment, and writes them under the names of their tables. */
#include "node/metrics/stats.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/memory_limit.h"
#include "node/accounts/certificates.h"
#include "node/backup/backup.h"
#include "node/catch_up/catch_up.h"
#include "node/client_state/checkpoint_wait.h"
#include "node/cluster/divergence.h"
#include "node/cluster/stall.h"
#include "node/core/core.h"
#include "node/leader/intake.h"
#include "node/leader/route.h"
#include "node/metrics/memory_bound.h"
#include "node/metrics/sampler.h"
#include "node/net/connection.h"
#include "node/net/input_budget.h"
#include "node/net/listener.h"
#include "node/read/read_queue.h"
#include "node/request/methods.h"
#include "node/subscribe/notify.h"
#include "node/timer/scheduler.h"
#include <stdio.h>
#include <sys/resource.h>

/* What the gauges are taken from. */
struct stats_now {
	int64_t log_ahead_ms, clock_dispute_ms;
	uint64_t uptime_ms, connections, requests_in_flight, unsent_bytes;
	uint64_t rss_max_bytes, cpu_ms, memory_limit, memory_bound, diverged_members, store_corrupt,
		level;
	uint64_t checkpoint_wait_reads, stalled, major_faults, timers_late_ms;
	const struct intake_stats *intake;
	const struct node_settings *settings;
	struct store_status store;
	const struct replica_status *replica;
	const struct input_budget *input;
	struct read_queue_status reads;
	struct notifier_status notifier;
	struct catch_up_status catch_up;
	struct backup_status backup;
	struct certificates_status certificates;
	const struct sample *sampler;
};

static uint64_t milliseconds(const struct timeval *time)
{
	return (uint64_t)time->tv_sec * 1000 + (uint64_t)time->tv_usec / 1000;
}

static uint64_t memory_limit_of(const struct node_settings *settings, const struct sample *sample)
{
	uint64_t found = sample->known ? sample->memory_limit_bytes : memory_found_bytes;

	return found < settings->memory_bytes ? found : settings->memory_bytes;
}

static void take_usage(struct stats_now *now)
{
	struct rusage usage;

	if (getrusage(RUSAGE_SELF, &usage) != 0)
		return;
	now->rss_max_bytes = (uint64_t)usage.ru_maxrss * 1024; /* of the kernel, in KiB */
	now->major_faults = (uint64_t)usage.ru_majflt;
	now->cpu_ms = milliseconds(&usage.ru_utime) + milliseconds(&usage.ru_stime);
}

static void take_now(struct node *node, struct stats_now *now)
{
	*now = (struct stats_now){0};
	now->uptime_ms = (uint64_t)(clock_monotonic_ms() - node->started_ms);
	if (node->listener != NULL) {
		struct connections *connections = listener_connections(node->listener);

		now->connections = connections_count(connections);
		now->requests_in_flight = connections_requests_in_flight(connections);
	}
	now->unsent_bytes = node->unsent_bytes;
	now->intake = intake_stats(router_intake(node->router));
	now->timers_late_ms = scheduler_late_ms(node->scheduler);
	now->input = node->input;
	now->settings = &node->settings;
	now->level = store_level(node->store);
	now->store_corrupt = store_is_corrupt(node->store);
	now->stalled = stall_of(node) != STALL_NONE;
	now->diverged_members = divergence_member_count(node->divergence);
	take_usage(now);
	now->memory_bound = memory_bound(&node->settings);
	store_get_status(node->store, &now->store);
	now->log_ahead_ms = cluster_clock_log_ahead_ns(&node->clock, now->store.created) / 1000000;
	now->clock_dispute_ms = cluster_clock_now(&node->clock).dispute_ns / 1000000;
	now->replica = node_replica_status(node);
	read_queue_get_status(node->read_queue, &now->reads);
	notifier_get_status(node->notifier, &now->notifier);
	now->checkpoint_wait_reads = checkpoint_waits_looks(node->checkpoint_waits);
	catch_up_get_status(node->catch_up, &now->catch_up);
	backup_service_get_status(node->backup, &now->backup);
	now->sampler = sampler_get(node->sampler);
	now->memory_limit = memory_limit_of(&node->settings, now->sampler);
	if (node->certificates != NULL)
		certificates_get_status(node->certificates, &now->certificates);
}

/* These are taken together with what is now, but only grow. */
static bool only_grows(const char *name)
{
	static const char *const names[] = {"reads",
					    "read_events",
					    "read_bytes",
					    "subscription_events",
					    "subscription_bytes",
					    "subscriptions_fell_behind",
					    "subscription_checks",
					    "checkpoint_wait_reads",
					    "writes_delayed",
					    "writes_expired",
					    "major_faults",
					    "flushes",
					    "flushed_records",
					    "flush_ms",
					    "removed_records",
					    "tag_misses",
					    "cpu_ms",
					    "log_lines_dropped",
					    "certificates_refused"};

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return false;
}

static void name_figures(struct stats_figure figures[STATS_FIGURES])
{
	uint32_t count = 0;

#define X(name, meaning) figures[count++] = (struct stats_figure){#name, meaning, true, 0};
	NODE_COUNTERS(X)
#undef X
#define X(name, value, meaning)                                                                    \
	figures[count++] = (struct stats_figure){#name, meaning, only_grows(#name), 0};
	NODE_GAUGES(X)
#undef X
	ASSERT(count == STATS_FIGURES);
}

void stats_take(struct node *node, struct stats_figure figures[STATS_FIGURES])
{
	const struct node_counters *counters = node->counters;
	struct stats_now taken;
	const struct stats_now *now = &taken;
	uint32_t count = 0;

	take_now(node, &taken);
	name_figures(figures);
#define X(name, meaning) figures[count++].value = counters->name;
	NODE_COUNTERS(X)
#undef X
#define X(name, number, meaning) figures[count++].value = number;
	NODE_GAUGES(X)
#undef X
}

bool stats_metric_name(const struct stats_figure *figure, char name[STATS_METRIC_BYTES],
		       double *scale)
{
	/* NULL: with labels, or not what Prometheus wants to know. */
	static const struct {
		const char *name, *metric;
	} others[] = {
		{"requests", NULL},
		{"errors", NULL},
		{"appends", "annal_append_total"},
		{"head", "annal_head_position"},
		{"term", "annal_raft_term"},
		{"uptime_ms", NULL},
		{"cpu_ms", "process_cpu_seconds_total"},
		{"log_bytes", NULL},
		{"certificate_days", NULL},
		{"last_backup_ms", NULL},
		{"tables_bytes", NULL},
		{"tables_free_bytes", NULL},
		{"oldest_hidden_ms", "annal_oldest_hidden_timestamp_seconds"},
	};
	size_t size = strlen(figure->name);
	bool in_ms = size > 3 && strcmp(figure->name + size - 3, "_ms") == 0;

	*scale = in_ms ? 0.001 : 1;
	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
		if (strcmp(figure->name, others[i].name) != 0)
			continue;
		snprintf(name, STATS_METRIC_BYTES, "%s",
			 others[i].metric != NULL ? others[i].metric : "");
		return others[i].metric != NULL;
	}
	snprintf(name, STATS_METRIC_BYTES, "annal_%.*s%s%s", (int)(in_ms ? size - 3 : size),
		 figure->name, in_ms ? "_seconds" : "", figure->grows ? "_total" : "");
	return true;
}

static void respond_with_stats(struct request *request)
{
	struct stats_figure figures[STATS_FIGURES];
	struct buffer result;

	stats_take(request->node, figures);
	buffer_init(&result);
	mp_write_map(&result, STATS_FIGURES);
	for (uint32_t i = 0; i < STATS_FIGURES; i++) {
		mp_write_string(&result, figures[i].name);
		mp_write_u64(&result, figures[i].value);
	}
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
}

void method_stats(struct request *request)
{
	bool fresh = false;

	if (!request_arg_bool(request, "fresh", &fresh))
		request_release(request);
	else if (fresh)
		sampler_await(request->node->sampler, request, respond_with_stats);
	else
		respond_with_stats(request);
}

void stats_print_markdown(struct buffer *into)
{
	static const char head[] = "| name | kind | what | in `/metrics` |\n|---|---|---|---|\n";
	struct stats_figure figures[STATS_FIGURES];
	char line[512], metric[STATS_METRIC_BYTES];
	double scale;

	name_figures(figures);
	buffer_append(into, head, sizeof head - 1);
	for (uint32_t i = 0; i < STATS_FIGURES; i++) {
		const struct stats_figure *figure = &figures[i];
		const char *tick = stats_metric_name(figure, metric, &scale) ? "`" : "";
		int size = snprintf(line, sizeof line, "| `%s` | %s | %s | %s%s%s |\n",
				    figure->name, figure->grows ? "counter" : "gauge",
				    figure->meaning, tick, metric, tick);

		buffer_append(into, line, (size_t)size);
	}
}
