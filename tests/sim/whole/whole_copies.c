/*
 * The scenario "copied and emptied disks". One program appends a few events between the steps, and the cluster is
 * otherwise idle.
 *
 * - A follower that returns on an old copy of its disk gets the entries that it has lost, without another write.
 * - A copy of a running follower on another host exits.
 * - A follower that restarts empty, as a cluster of its own, rejects requests.
 * - None of them causes an election, or keeps a client with the full URL from appending.
 */
#include "node/core/core.h"
#include "tests/kv/kv_memory.h"
#include "tests/sim/whole/whole.h"

#define LOOK_NS     (100 * OS_MS)
#define PATIENCE_NS (20 * OS_SECOND)
#define NOTICE_NS   (3 * OS_SECOND) /* until an impostor is found out */

static struct {
	struct whole_node *victim, *clone;
	struct os_disk *disk; /* the victim's, when it was copied */
	struct kv_memory_disk *tables;
} scenario;

static void wait_until_settled(const char *otherwise)
{
	uint64_t since = os.now;

	while (!os.violated && (whole.leader == 0 || !whole_nodes_agree(since + OS_SECOND))) {
		if (os.now > since + PATIENCE_NS)
			os_violation("%s", otherwise);
		os_sleep(LOOK_NS);
	}
}

/* Runs a step outside of this process, as the nemesis does. */
static void strike(void (*step)(void *unused))
{
	os_at(os.now, step, NULL);
	os_sleep(LOOK_NS);
}

static void append_some(void)
{
	struct annal_client *handle = whole_connect(0, "leader");
	struct whole_client client = {0};

	for (uint64_t left = os_between(1, 5); left > 0 && !os.violated; left--) {
		struct whole_append *append = &model.appends[client_draw_output(&client)];
		struct annal_append request = *client_make_request(append, 0);
		struct annal_append_result result;

		request.timeout_ms = (uint32_t)(PATIENCE_NS / OS_MS);
		enum annal_code code = annal_append(handle, &request, &result);

		if (code == ANNAL_OK)
			whole_saw(WHOLE_SEEN_ACKNOWLEDGED);
		if (code == ANNAL_OK ? append->copies_count != 1
				     : code != ANNAL_WRONG_EXPECTED_VERSION)
			os_violation("an append is not stored in the cluster: %s",
				     annal_code_name(code));
		left += code != ANNAL_OK;
	}
	annal_client_free(handle);
}

static void cut_power(void)
{
	os_process_power_cut(scenario.victim->process);
	whole_node_gone(scenario.victim);
}

static void copy_disk(void *)
{
	cut_power();
	scenario.disk = os_disk_copy(scenario.victim->process->disk);
	scenario.tables = kv_memory_disk_copy(scenario.victim->tables);
	whole_node_start(scenario.victim);
}

static void take_copy(struct whole_node *node)
{
	node->process->disk = os_disk_copy(scenario.disk);
	node->tables = kv_memory_disk_copy(scenario.tables);
	node->applied = node->applied_before_start = 0;
}

static void revert(void *)
{
	os_trace("%s is reverted", scenario.victim->process->name);
	cut_power();
	take_copy(scenario.victim);
	scenario.victim->was_reverted = true;
	whole_node_start(scenario.victim);
}

static void start_clone(void *)
{
	struct whole_node *clone = scenario.clone = &whole.nodes[whole_node_make() - 1];

	take_copy(clone);
	clone->clone_of = scenario.victim->process->number;
	clone->retired = clone->excused = true;
	clone->head_to_join = 0;
	whole_node_start(clone);
}

static void restart_empty(void *)
{
	cut_power();
	whole_node_wipe(scenario.victim);
	scenario.victim->applied = scenario.victim->applied_before_start = 0;
	scenario.victim->is_alone = true;
	whole_node_start(scenario.victim);
}

static void check_rejects_requests(const struct whole_node *node)
{
	struct annal_client *handle = whole_connect(node->process->number, "leader");
	const struct annal_read read = {.limit = 1, .timeout_ms = 1000};
	struct annal_page *page = NULL;

	if (annal_read(handle, &read, &page) == ANNAL_OK)
		os_violation("%s serves a second history", node->process->name);
	annal_page_free(page);
	annal_client_free(handle);
}

static void *run(void *)
{
	wait_until_settled("the cluster does not start");
	append_some();
	scenario.victim = &whole.nodes[whole.leader % whole.nodes_count];
	strike(copy_disk);
	append_some();
	wait_until_settled("a restarted follower does not catch up");
	const uint64_t term = whole.leader_term;

	strike(revert);
	wait_until_settled("an idle leader does not repair a reverted follower");
	strike(start_clone);
	os_sleep(NOTICE_NS);
	if (scenario.clone->process->runs || scenario.clone->process->exit_code != NODE_EXIT_OTHER)
		os_violation("a clone of a running member does not exit");
	whole_node_gone(scenario.clone);
	append_some();
	wait_until_settled("a clone has disturbed the cluster");
	strike(restart_empty);
	os_sleep(NOTICE_NS);
	check_rejects_requests(scenario.victim);
	append_some();
	check_rejects_requests(scenario.victim);
	if (whole.leader_term != term)
		os_violation("an impostor has caused an election");
	whole.outcome->struck[WHOLE_FAULT_COPY_ALONE]++;
	os_process_exit(0);
}

void whole_copies_start(void)
{
	os_process_start(whole.extra, run, NULL);
}
