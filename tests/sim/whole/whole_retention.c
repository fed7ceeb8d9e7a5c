/*
 * How many events are kept (docs/guides/deletion-and-retention.md). One program sets it under faults, of a stream and
 * of a category, to numbers that no stream comes to: each is set once, however often it was sent, and each node has the
 * last one in the end. After everything was read and judged it is set to a few, all nodes start again, some events are
 * appended, and each node must show the last few of them and no others.
 */
#include "tests/sim/whole/whole.h"

#include <string.h>

#define PUTS_MAX   4096u
#define CALL_MS    20000u
#define FEW_MAX    6
#define APPENDS    3
#define TARGETS    2
#define EVENT_TYPE "Late"

static struct target {
	const char *stream, *category; /* whose it is set */
	const char *shows;             /* a stream for which it holds */
	uint64_t value;                /* acknowledged last; 0: none */
	uint64_t sets, unsure;         /* how often it was, and how often it may have been */
	uint64_t few, version;         /* in the end */
} targets[TARGETS] = {{.stream = "Order-0", .shows = "Order-0"},
		      {.category = "User", .shows = "User-1"}};

/* Each put has a number of its own, by which it is known again. */
static struct {
	const struct target *target;
	bool unsure;
} puts_sent[PUTS_MAX];
static uint32_t puts_count;

/* ---- under faults ---- */

static void set_done(struct target *target, uint32_t number, uint64_t revision)
{
	whole_saw(WHOLE_SEEN_RETENTION);
	target->value = WHOLE_EVENTS_MAX + number;
	target->sets++;
	if (revision < target->sets || revision > target->sets + target->unsure)
		os_violation("a retention was set %" PRIu64 " times, and %" PRIu64
			     " times without an answer: its revision is %" PRIu64,
			     target->sets, target->unsure, revision);
}

void client_change_retention(struct whole_client *client)
{
	struct target *target = &targets[os_between(0, TARGETS - 1)];
	uint32_t number = puts_count;
	const struct annal_retention retention = {.max_count = WHOLE_EVENTS_MAX + number};
	/* Nobody else sets it: it must be so, also when the answer to the first attempt was lost. */
	const uint64_t *if_revision = target->unsure == 0 ? &target->sets : NULL;
	uint64_t revision = 0;

	if (puts_count == PUTS_MAX)
		return;
	puts_sent[puts_count++].target = target;
	enum annal_code code =
		annal_retention_put(client->handles[0], target->stream, target->category,
				    &retention, if_revision, &revision);

	os_trace("a retention is to be %" PRIu64 ": %s", retention.max_count,
		 annal_code_name(code));
	if (code == ANNAL_OK) {
		set_done(target, number, revision);
	} else if (code == ANNAL_WRONG_EXPECTED_VERSION) {
		os_violation("a retention was set by nobody");
	} else if (annal_client_error(client->handles[0])->outcome_unknown) {
		puts_sent[number].unsure = true;
		target->unsure++;
	}
}

void whole_check_retentions(struct annal_client *client, unsigned node)
{
	for (unsigned i = 0; i < TARGETS && !os.violated; i++) {
		const struct target *target = &targets[i];
		struct annal_retention stored;

		if (annal_retention_get(client, target->stream, target->category, &stored) !=
		    ANNAL_OK) {
			os_violation("node %u does not say what is kept: %.200s", node,
				     annal_client_error(client)->message);
			return;
		}
		uint64_t number = stored.max_count - WHOLE_EVENTS_MAX;
		bool is_unsure = stored.max_count >= WHOLE_EVENTS_MAX && number < puts_count &&
				 puts_sent[number].unsure && puts_sent[number].target == target;

		if ((stored.max_count != target->value && !is_unsure) ||
		    stored.revision < target->sets ||
		    stored.revision > target->sets + target->unsure)
			os_violation("node %u keeps %" PRIu64 " events, revision %" PRIu64
				     ", where %" PRIu64 " was set last, %" PRIu64
				     " times, and %" PRIu64 " times without an answer",
				     node, stored.max_count, stored.revision, target->value,
				     target->sets, target->unsure);
	}
}

/* ---- in the end ---- */

static void *run_set_few(void *arg)
{
	struct annal_client *client = whole_connect(0, "leader");

	(void)arg;
	for (unsigned i = 0; i < TARGETS && !os.violated; i++) {
		struct target *target = &targets[i];
		const struct annal_retention retention = {.max_count = os_between(1, FEW_MAX)};

		enum annal_code code = annal_retention_put(client, target->stream, target->category,
							   &retention, NULL, NULL);

		if (code == ANNAL_UNKNOWN_METHOD) /* some node still runs an older program */
			break;
		if (code != ANNAL_OK)
			os_violation("what is kept cannot be set in the end: %.200s",
				     annal_client_error(client)->message);
		target->few = retention.max_count;
	}
	if (!os.violated)
		whole_end_streams(client);
	if (!os.violated)
		whole_erase_stream(client);
	annal_client_free(client);
	os_process_exit(0);
}

static void append_some(struct annal_client *client, struct target *target)
{
	const struct annal_new_event event = {.type = EVENT_TYPE};
	const struct annal_write write = {
		.stream = target->shows, .events = &event, .events_count = 1};
	const struct annal_append append = {
		.writes = &write, .writes_count = 1, .timeout_ms = CALL_MS};
	struct annal_append_result result = {0};

	for (uint64_t left = os_between(1, APPENDS); left > 0 && !os.violated; left--)
		if (annal_append(client, &append, &result) != ANNAL_OK)
			os_violation("nothing can be appended in the end: %.200s",
				     annal_client_error(client)->message);
	target->version = result.version;
}

/* The stream read for itself, or found among all events. */
static void check_page(struct annal_client *client, unsigned node, const struct target *target,
		       const struct annal_read *read)
{
	uint64_t first = target->version > target->few ? target->version - target->few + 1 : 1;
	uint64_t count = target->version - first + 1;
	struct annal_page *page;

	if (annal_read(client, read, &page) != ANNAL_OK) {
		os_violation("%s cannot be read from node %u in the end: %.200s", target->shows,
			     node, annal_client_error(client)->message);
		return;
	}
	if (page->count != count || page->events[0].version != first ||
	    page->events[count - 1].version != target->version)
		os_violation("node %u has %zu events of %s from version %" PRIu64
			     " on, where %" PRIu64 " are kept of %" PRIu64,
			     node, page->count, target->shows,
			     page->count > 0 ? page->events[0].version : 0, target->few,
			     target->version);
	annal_page_free(page);
}

static void check_node(unsigned node, uint64_t position)
{
	struct annal_client *client = whole_connect(node, "any");

	annal_client_observe(client, position);
	for (unsigned i = 0; i < TARGETS && !os.violated; i++) {
		const struct annal_query_item item = {
			.streams = {.items = &targets[i].shows, .count = 1}};
		const struct annal_query query = {.items = &item, .count = 1};
		const struct annal_read by_stream = {.stream = targets[i].shows,
						     .timeout_ms = CALL_MS};
		const struct annal_read by_query = {.query = &query, .timeout_ms = CALL_MS};

		check_page(client, node, &targets[i], &by_stream);
		if (!os.violated)
			check_page(client, node, &targets[i], &by_query);
	}
	if (!os.violated)
		whole_check_erased(client, node);
	if (!os.violated)
		whole_check_ended(client, node);
	annal_client_free(client);
}

static void *run_check_few(void *arg)
{
	struct annal_client *client = whole_connect(0, "leader");

	(void)arg;
	for (unsigned i = 0; i < TARGETS && !os.violated && targets[i].few > 0; i++)
		append_some(client, &targets[i]);
	for (unsigned node = 1; targets[0].few > 0 && node <= whole.nodes_count && !os.violated;
	     node++)
		if (whole_node_in_use(&whole.nodes[node - 1]))
			check_node(node, annal_client_position(client));
	annal_client_free(client);
	os_process_exit(0);
}

void whole_keeper_start(bool check)
{
	os_process_start(whole.reader, check ? run_check_few : run_set_few, NULL);
}
