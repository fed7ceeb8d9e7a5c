/* The rows, how they are run one after the other, and how they are shown. */
#include "client/tool/bench/bench.h"

#include "base/limits.h"
#include "base/memory.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"
#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#define CLEANUP                                                                                    \
	"To delete them, run `annal retention put --category Bench --max-age 1s`, and remove "     \
	"that policy before the next benchmark."

static const struct {
	const char *name;
	const char *what;
	bench_run *run;
	uint32_t parameter;
} rows[] = {
	/*
	 * This row is the first: later, the memory that it costs would fit into what other rows
	 * have freed.
	 */
	{"idle", "single appends with 10,000 idle subscriptions on the leader, 64 in flight",
	 bench_idle, 64},
	{"append-1", "single appends, exact version, 1 in flight", bench_append_single, 1},
	{"append-16", "the previous workload with 16 in flight", bench_append_single, 16},
	{"append-64", "the previous workload with 64 in flight", bench_append_single, 64},
	{"append-256", "the previous workload with 256 in flight", bench_append_single, 256},
	{"batch-100", "appends of 100 events, 16 in flight", bench_append_batch, 16},
	{"read-all", "read the whole store from a follower in pages of 10,000 events",
	 bench_read_all, 0},
	{"read-stream", "read streams of 100 events, 1 in flight", bench_read_stream, 1},
	{"read-stream-16", "the previous workload with 16 in flight", bench_read_stream, 16},
	{"subscribe", "latency from acknowledgment to delivery by a follower, at 1,000 appends/s",
	 bench_subscribe, 1000},
	{"import", "import a file as `annal import` does", bench_import, 0},
	{"failover", "longest pause in acknowledgments after the leader is killed", bench_failover,
	 0},
	{"restart", "time until a restarted node has caught up", bench_restart, 0},
	{"condition", "single appends with a condition on a common tag, 64 in flight",
	 bench_condition_after, 64},
	{"condition-and", "single appends with a condition on two tags that never occur together",
	 bench_condition_two_tags, 64},
	{"read-tag", "query a follower for a tag that one in ten events has", bench_read_tag, 0},
	{"read-type", "query a follower for a type that one in ten events has", bench_read_type, 0},
	{"linearizable", "linearizable reads of one event on a follower, 64 in flight",
	 bench_linearizable, 64},
	{"backup", "single appends while a follower backs up, 64 in flight", bench_backup, 64},
};
#define ROWS_COUNT (sizeof rows / sizeof rows[0])

struct arguments {
	struct bench_options bench;
	bool yes;
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	struct bench_options *into = &arguments->bench;

	if (into->backup_dir != NULL && into->backup_dir[0] != '/')
		argp_error(state, "--backup-dir: '%s' is not an absolute path", into->backup_dir);
	if (into->backup_dir == NULL && into->cluster_dir != NULL && into->cluster_dir[0] == '/')
		into->backup_dir = into->cluster_dir;
}

static const struct tool_option options[] = {
	{"rows", 0, "NAME,...", "Run only these workloads", TOOL_TEXT(bench.rows)},
	{"seconds", 's', "DURATION", "The duration of each timed workload",
	 TOOL_SECONDS(bench.seconds, TOOL_BARE_SECONDS, 1, 3600), .preset = 5},
	{"streams", 0, "N", "Number of streams for single appends",
	 TOOL_NUMBER(bench.streams, 512, 10000000), .preset = 10000},
	{"yes", 0, NULL, "Run although the store has other events", TOOL_FLAG(yes)},
	{"file", 0, "FILE", "With `import`: the file to import", TOOL_TEXT(bench.file)},
	{"cluster-dir", 0, "DIR",
	 "Measure the memory and disk writes of the local nodes in DIR/node-N",
	 TOOL_TEXT(bench.cluster_dir)},
	{"kill", 0, "COMMAND", "With `failover`: a command that kills a node; its ID is appended",
	 TOOL_TEXT(bench.kill_command)},
	{"restart", 0, "COMMAND",
	 "With `failover` and `restart`: a command that starts a node; its ID is appended",
	 TOOL_TEXT(bench.restart_command)},
	{"times", 0, "N", "Number of failovers and restarts", TOOL_NUMBER(bench.times, 1, 1000),
	 .preset = 20},
	{"tagged", 0, "N", "Number of tagged events for the condition and tag workloads",
	 TOOL_NUMBER(bench.tagged, 10000, 1000000000), .preset = 1000000},
	{"backup-dir", 0, "DIR",
	 "With `backup`: the absolute path of a local directory that the nodes can write to "
	 "(default: --cluster-dir)",
	 TOOL_TEXT(bench.backup_dir)},
	{"json", 0, "FILE", "Also write the results to FILE as JSON", TOOL_TEXT(bench.json)},
	{0},
};

/* ---- results ---- */

/* The largest difference between two slices, in percent of their mean. */
static double spread(const struct bench_row *row)
{
	double least = row->slices[0], most = row->slices[0], sum = 0;

	for (uint32_t i = 0; i < BENCH_SLICES; i++) {
		least = row->slices[i] < least ? row->slices[i] : least;
		most = row->slices[i] > most ? row->slices[i] : most;
		sum += row->slices[i];
	}
	return sum > 0 ? (most - least) * 100 * BENCH_SLICES / sum : 0;
}

static double share(uint64_t part, uint64_t all)
{
	return all > 0 ? 100.0 * (double)part / (double)all : 0;
}

static double milliseconds(const struct bench_row *row, double quantile)
{
	return (double)histogram_quantile(&row->latency, quantile) / 1e6;
}

/*
 * Bytes that a node has written for each event; 0: not known. A node that was restarted counts from
 * 0.
 */
static double written_per_event(const struct bench_row *row)
{
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < row->after.nodes && i < row->before.nodes; i++)
		if (row->after.written[i] > row->before.written[i])
			bytes += row->after.written[i] - row->before.written[i];
	return row->events > 0 && row->after.nodes > 0
		       ? (double)bytes / (double)row->events / row->after.nodes
		       : 0;
}

static uint64_t memory_max(const struct bench_row *row)
{
	uint64_t most = 0;

	for (uint32_t i = 0; i < row->after.nodes; i++)
		most = row->after.memory[i] > most ? row->after.memory[i] : most;
	return most;
}

/* The speed of the row in relation to the one that it is compared with. */
static double ratio(const struct bench_row *row)
{
	return row->base > 0 && row->seconds > 0 ? (double)row->events / row->seconds / row->base
						 : 0;
}

static json_t *row_as_json(const char *name, const struct bench_row *row)
{
	uint64_t cpu = row->after.cpu_all - row->before.cpu_all;

	json_t *object = json_pack(
		"{s:s, s:I, s:f, s:f, s:f, s:f, s:f, s:I, s:f, s:I, s:f, s:f, s:f, s:s}", "row",
		name, "events", (json_int_t)row->events, "seconds", row->seconds,
		"events_per_second", row->seconds > 0 ? (double)row->events / row->seconds : 0,
		"p50_ms", milliseconds(row, 0.5), "p99_ms", milliseconds(row, 0.99), "max_ms",
		(double)row->latency.max / 1e6, "samples", (json_int_t)row->latency.count,
		"spread_percent", spread(row), "memory_bytes_max", (json_int_t)memory_max(row),
		"written_bytes_per_event_and_node", written_per_event(row), "idle_percent",
		share(row->after.cpu_idle - row->before.cpu_idle, cpu), "steal_percent",
		share(row->after.cpu_steal - row->before.cpu_steal, cpu), "note", row->note);

	if (row->base > 0) {
		json_object_set_new(object, "base_events_per_second", json_real(row->base));
		json_object_set_new(object, "ratio_to_base", json_real(ratio(row)));
	}
	return object;
}

static void print_head(void)
{
	printf("%-13s %10s %10s %10s %10s %8s %9s %9s %6s %6s  %s\n", "ROW", "EVENTS/S", "P50 ms",
	       "P99 ms", "MAX ms", "SPREAD", "MEM MiB", "B/EVENT", "IDLE", "STEAL", "NOTE");
}

static void print_row(const char *name, const struct bench_row *row)
{
	uint64_t cpu = row->after.cpu_all - row->before.cpu_all;

	printf("%-13s %10.0f %10.3f %10.3f %10.3f %6.0f %% %9.0f %9.0f %4.0f %% %4.1f %%  %s\n",
	       name, row->seconds > 0 ? (double)row->events / row->seconds : 0,
	       milliseconds(row, 0.5), milliseconds(row, 0.99), (double)row->latency.max / 1e6,
	       spread(row), (double)memory_max(row) / (double)MIB, written_per_event(row),
	       share(row->after.cpu_idle - row->before.cpu_idle, cpu),
	       share(row->after.cpu_steal - row->before.cpu_steal, cpu), row->note);
	fflush(stdout);
}

/* ---- the run ---- */

/* The options without which a row cannot run; NULL: none. */
static const char *missing_for(const struct bench_options *wanted, size_t number)
{
	bench_run *run = rows[number].run;

	if (run == bench_import && wanted->file == NULL)
		return "--file FILE";
	if (run == bench_failover &&
	    (wanted->kill_command == NULL || wanted->restart_command == NULL))
		return "--kill and --restart";
	if (run == bench_restart && wanted->restart_command == NULL)
		return "--restart";
	if (run == bench_backup && wanted->backup_dir == NULL)
		return "--backup-dir";
	return NULL;
}

static bool is_wanted(const struct bench_options *wanted, size_t number)
{
	const char *name = rows[number].name;
	const char *at = wanted->rows;
	size_t size = strlen(name);

	if (at == NULL)
		return missing_for(wanted, number) == NULL;
	while ((at = strstr(at, name)) != NULL) {
		if ((at == wanted->rows || at[-1] == ',') && (at[size] == ',' || at[size] == '\0'))
			return true;
		at += size;
	}
	return false;
}

static bool check_rows(const struct bench_options *wanted)
{
	bool any = false;

	for (size_t i = 0; i < ROWS_COUNT; i++) {
		if (!is_wanted(wanted, i))
			continue;
		any = true;
		if (missing_for(wanted, i) == NULL)
			continue;
		tool_complain("bench: workload %s requires %s", rows[i].name,
			      missing_for(wanted, i));
		return false;
	}
	if (!any)
		tool_complain("bench: the --rows option matches no known workload; run `annal "
			      "bench --help` to list the workloads");
	return any;
}

static bool run_row(struct bench *bench, size_t number, json_t *results)
{
	struct bench_row *row = memory_zeroed(1, sizeof *row);
	bool table = tool_format(bench->tool) == TOOL_FORMAT_TABLE;

	bench->parameter = rows[number].parameter;
	snprintf(row->note, sizeof row->note, "%s", rows[number].what);
	if (!table)
		fprintf(stderr, "annal: bench: %s: %s\n", rows[number].name, rows[number].what);
	bench_usage_read(bench->options->cluster_dir, &row->before);
	bool good = rows[number].run(bench, row);

	bench_usage_read(bench->options->cluster_dir, &row->after);
	if (good && row->errors > 0)
		tool_complain("bench: %s: %" PRIu64 " appends failed", rows[number].name,
			      row->errors);
	if (good) {
		if (table)
			print_row(rows[number].name, row);
		json_array_append_new(results, row_as_json(rows[number].name, row));
	}
	memory_free(row);
	return good;
}

static bool write_json(const char *path, json_t *results)
{
	json_t *object = json_pack("{s:O}", "rows", results);
	FILE *file = fopen(path, "we");
	bool is_written = file != NULL && json_dumpf(object, file, JSON_INDENT(1)) == 0;

	if (file != NULL && fclose(file) != 0)
		is_written = false;
	if (!is_written)
		tool_complain("bench: cannot write the results to %s: %s", path, strerror(errno));
	json_decref(object);
	return is_written;
}

/* The benchmark's events stay, and consumers of all events would receive them. */
static enum tool_exit check_unused(const struct tool *tool)
{
	const struct annal_query_item item = {
		.categories = {.items = (const char *const[]){"Bench"}, .count = 1}};
	const struct annal_query query = {.items = &item, .count = 1};
	const struct annal_read first = {.limit = 1, .consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct annal_page *page = NULL;
	uint64_t all = 0, own = 0;
	enum annal_code code = annal_read(tool->client, &first, &page);
	const bool sees_all = code == ANNAL_OK && !annal_page_is_narrowed(page);

	annal_page_free(page);
	if (tool_exit_for(code) == TOOL_UNREACHABLE ||
	    (sees_all && (annal_count(tool->client, NULL, &all) != ANNAL_OK ||
			  annal_count(tool->client, &query, &own) != ANNAL_OK)))
		return tool_failed(tool->client, "bench");
	if (sees_all && all <= own)
		return TOOL_DONE;
	tool_complain("bench: this store %s events of its own, and the benchmark can add millions, "
		      "which its consumers would receive. Use a new cluster, or run: %s --yes",
		      sees_all ? "has" : "may have", tool->typed);
	return TOOL_REFUSED;
}

static enum tool_exit run(struct tool *tool)
{
	struct bench bench = {.tool = tool, .options = tool->arguments};
	bool good = true;

	if (!check_rows(bench.options))
		return TOOL_USAGE;
	const struct arguments *arguments = tool->arguments;
	enum tool_exit unused = arguments->yes ? TOOL_DONE : check_unused(tool);

	if (unused != TOOL_DONE)
		return unused;
	tool_complain("bench: note: the events in the category Bench stay. " CLEANUP);
	json_t *results = json_array();
	uint8_t *much_data = memory_alloc(BENCH_MUCH_BYTES);

	random_bytes(bench.data, sizeof bench.data);
	random_bytes(much_data, BENCH_MUCH_BYTES);
	bench.much_data = much_data;
	snprintf(bench.tag, sizeof bench.tag, "%08" PRIx64, random_u64() & 0xffffffff);
	if (tool_format(tool) == TOOL_FORMAT_TABLE)
		print_head();
	for (size_t i = 0; i < ROWS_COUNT && good; i++) {
		if (!is_wanted(bench.options, i))
			continue;
		good = run_row(&bench, i, results);
	}
	if (tool_format(tool) != TOOL_FORMAT_TABLE)
		tool_print_object(tool, json_pack("{s:O}", "rows", results));
	if (bench.options->json != NULL)
		good = write_json(bench.options->json, results) && good;
	json_decref(results);
	memory_free(much_data);
	return good ? TOOL_DONE : TOOL_REFUSED;
}

const struct tool_command tool_bench = {
	.name = "bench",
	.summary = "Benchmark a running cluster.",
	.details =
		"Use a cluster without applications. The benchmark leaves millions of events with "
		"random data in the category Bench, which can stop consumers. " CLEANUP
		" The workload `import` also leaves its file's events.\n\n"
		"Workloads: idle, append-1, append-16, append-64, append-256 (256-byte events with "
		"expected versions), batch-100, read-all, read-stream, read-stream-16, subscribe, "
		"import, failover, restart, condition, condition-and, read-tag, read-type, "
		"linearizable, backup. In the results, spread is the largest difference between "
		"five "
		"intervals of a run, as a percentage of their mean. Idle and steal refer to this "
		"machine's CPUs.\n\n"
		"Example:\n"
		"  annal bench --rows append-1,append-64 --seconds 10",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.run = run,
};
