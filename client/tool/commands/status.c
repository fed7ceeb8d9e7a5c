/* `annal status`: asks every member for its state, and reports problems. */
#include "client/tool/commands/commands.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/thread.h"
#include "base/time_text.h"
#include "client/tool/commands/missing_connections.h"
#include "client/tool/commands/other_clusters.h"
#include "client/tool/shared/arguments.h"
#include "client/tool/shared/output.h"
#include <inttypes.h>
#include <poll.h>

#define MEMBERS_BYTES 512
#define LOOK_AGAIN_MS 500 /* during a change of members the nodes differ for a moment */

/* The others connect to a node that has just started within about a second. */
#define RECONNECT_LOOKS 4

/* A row of the table: what the node says itself, and what the leader knows of it. */
struct row {
	const struct tool *tool;
	char cluster_id[64]; /* of the node that listed this member; "" if unknown */
	pthread_t asking;
	bool answered, silent, resets_login, allows_plain;
	uint64_t id;
	char address[ANNAL_ADDRESS_BYTES];
	char role[32], member[32], state[160];
	uint64_t term, head, lag, last_contact_ms;
	int pulled_percent;     /* -1: it pulls nothing */
	int64_t last_backup_ms; /* since 1970; 0: it has made none, or does not say */
	int64_t disk_free_bytes, disk_size_bytes; /* 0: it does not say */
	int64_t log_ahead_ms;                     /* how far its last timestamp is in the future */
	int64_t clock_dispute_ms;
	int64_t level_hold, level_supported; /* 0: no hold, or not reported */
	/* The members as this node knows them; "": it did not say, or is still learning them. */
	char members[MEMBERS_BYTES];
	char version[48];
	char stalled[32];  /* why it makes no progress, or "" */
	char problem[400]; /* why this command cannot ask it, or "" */
	struct missing_connections missing;
	uint64_t rejected_id; /* of a replacement that this leader rejects, or 0 */
	char rejected_address[ANNAL_ADDRESS_BYTES];
};

/* Lists members by id, those that do not vote with their role: "1 2 3 4=standby". */
static void list_members(const struct annal_cluster_status *status, char text[MEMBERS_BYTES])
{
	uint64_t last = 0;
	size_t used = 0;

	for (size_t listed = 0; listed < status->nodes_count && used < MEMBERS_BYTES; listed++) {
		const struct annal_member *next = NULL;

		for (size_t i = 0; i < status->nodes_count; i++)
			if (status->nodes[i].id > last &&
			    (next == NULL || status->nodes[i].id < next->id))
				next = &status->nodes[i];
		if (next == NULL)
			break;
		last = next->id;
		bool votes = next->role.size == 5 && memcmp(next->role.data, "voter", 5) == 0;

		used += (size_t)snprintf(text + used, MEMBERS_BYTES - used, "%s%" PRIu64 "%s%.*s",
					 used > 0 ? " " : "", next->id, votes ? "" : "=",
					 votes ? 0 : (int)next->role.size,
					 (const char *)next->role.data);
	}
}

/* How much it has pulled if it catches up, when it made its last backup, and the room on its disk. */
static void ask_figures(struct annal_client *client, struct row *row)
{
	json_t *stats = tool_ask_stats(client);
	json_int_t head = json_integer_value(json_object_get(stats, "head"));
	json_int_t wanted = json_integer_value(json_object_get(stats, "catch_up_wanted"));
	bool active = json_integer_value(json_object_get(stats, "catch_up_active")) > 0;

	row->last_backup_ms = json_integer_value(json_object_get(stats, "last_backup_ms"));
	row->disk_free_bytes = json_integer_value(json_object_get(stats, "disk_free_bytes"));
	row->disk_size_bytes = json_integer_value(json_object_get(stats, "disk_size_bytes"));
	row->log_ahead_ms = json_integer_value(json_object_get(stats, "log_ahead_ms"));
	row->clock_dispute_ms = json_integer_value(json_object_get(stats, "clock_dispute_ms"));
	row->level_hold = json_integer_value(json_object_get(stats, "feature_level_hold"));
	row->level_supported =
		json_integer_value(json_object_get(stats, "feature_level_supported"));
	json_decref(stats);
	if (active && wanted > 0 && head <= wanted)
		row->pulled_percent = (int)(head * 100 / wanted);
}

static void ask_hello(struct annal_client *client, struct row *row)
{
	json_t *hello = tool_ask(client, "hello");
	const json_t *version = json_object_get(hello, "version");
	const json_t *stalled = json_object_get(hello, "stalled");

	if (json_is_string(version))
		snprintf(row->version, sizeof row->version, "%s", json_string_value(version));
	if (json_is_string(stalled))
		snprintf(row->stalled, sizeof row->stalled, "%s", json_string_value(stalled));
	row->resets_login = json_is_true(json_object_get(hello, "reset_login"));
	row->allows_plain = json_is_true(json_object_get(hello, "allow_plain"));
	json_decref(hello);
}

/* `hello` also sends clients away from a node that is only unready, so take the node's own verdict. */
static void confirm_stall(struct annal_client *client, struct row *row)
{
	json_t *status = tool_ask(client, "cluster_status"), *node;
	size_t index;

	json_array_foreach(json_object_get(status, "nodes"), index, node)
	{
		const char *stalled = json_string_value(json_object_get(node, "stalled"));

		if ((uint64_t)json_integer_value(json_object_get(node, "id")) == row->id)
			snprintf(row->stalled, sizeof row->stalled, "%s",
				 stalled != NULL ? stalled : "");
	}
	json_decref(status);
}

static void ask_rejected(struct annal_client *client, struct row *row)
{
	json_t *status = tool_ask(client, "cluster_status");
	const json_t *rejected = json_object_get(status, "rejected");
	const char *address = json_string_value(json_object_get(rejected, "client_address"));

	row->rejected_id = (uint64_t)json_integer_value(json_object_get(rejected, "id"));
	if (address != NULL)
		snprintf(row->rejected_address, sizeof row->rejected_address, "%s", address);
	json_decref(status);
}

/* Takes from a node's answer what it knows best: its own state, and which members it counts. */
static void take_own_view(struct row *row, const struct annal_cluster_status *status)
{
	row->term = status->term;
	for (size_t i = 0; i < status->nodes_count; i++)
		if (status->nodes[i].id == row->id)
			tool_copy_text(row->state, sizeof row->state, status->nodes[i].state);
	if (strcmp(row->state, "catching_up") != 0 && strcmp(row->state, "forming") != 0)
		list_members(status, row->members);
}

/* Behind a mapped port, a member's advertised address can lead to a node of another cluster. */
static bool is_other_cluster(struct annal_client *client, const struct row *row)
{
	struct annal_cluster_identity identity;

	return row->cluster_id[0] != '\0' &&
	       annal_cluster_identity(client, &identity) == ANNAL_OK && identity.id.size > 0 &&
	       !span_equal_string(span_of(identity.id.data, identity.id.size), row->cluster_id);
}

/*
 * Runs on a thread for each node. Asks the node itself; what it does not answer stays as the leader
 * said.
 */
static void *ask_node(void *arg)
{
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	struct row *row = arg;
	struct annal_pong pong;

	struct annal_client *client = tool_connect_to_any_cluster(
		row->tool, row->address,
		row->tool->timeout_ms > 0 ? TOOL_ONE_NODE : TOOL_ONE_NODE TOOL_SOON);
	bool responds = client != NULL && annal_ping(client, &pong) == ANNAL_OK;

	if (responds) /* the next call invalidates the text */
		tool_copy_text(row->role, sizeof row->role, pong.role);
	if (responds && !is_other_cluster(client, row)) {
		row->answered = true;
		row->head = pong.head;
		ask_hello(client, row);
		if (row->stalled[0] != '\0')
			confirm_stall(client, row);
		if (annal_cluster_status(client, status) == ANNAL_OK)
			take_own_view(row, status);
		if (strcmp(row->role, "leader") == 0)
			ask_rejected(client, row);
		ask_figures(client, row);
		missing_connections_ask(client, &row->missing);
	} else if (client != NULL) {
		row->silent =
			!responds && annal_client_error(client)->code != ANNAL_UNAUTHENTICATED;
		if (!responds)
			snprintf(row->problem, sizeof row->problem, "%.399s",
				 annal_client_error(client)->message);
		snprintf(row->role, sizeof row->role, "-");
		snprintf(row->state, sizeof row->state, responds ? "other-cluster" : "unreachable");
	}
	annal_client_free(client);
	memory_free(status);
	return NULL;
}

/* Asks all nodes at once, so that several silent ones cost one timeout together. */
static bool ask_nodes(struct row *rows, size_t count)
{
	bool all_well = true;

	for (size_t i = 0; i < count; i++)
		thread_start(&rows[i].asking, ask_node, &rows[i]);
	for (size_t i = 0; i < count; i++) {
		pthread_join(rows[i].asking, NULL);
		all_well = all_well && rows[i].answered && rows[i].stalled[0] == '\0' &&
			   rows[i].rejected_id == 0 && strcmp(rows[i].state, "disk-full") != 0 &&
			   strcmp(rows[i].state, "corrupt") != 0;
	}
	return all_well;
}

static void fill_row(struct row *row, const struct tool *tool, const struct annal_member *member)
{
	*row = (struct row){.tool = tool,
			    .id = member->id,
			    .pulled_percent = -1,
			    .head = member->head,
			    .lag = member->lag,
			    .last_contact_ms = member->last_contact_ms};
	tool_copy_text(row->address, sizeof row->address, member->client_address);
	tool_copy_text(row->member, sizeof row->member, member->role);
	tool_copy_text(row->state, sizeof row->state, member->state);
}

static void print_cell(uint64_t value, int width)
{
	if (value == ANNAL_ABSENT)
		printf(" %*s", width, "-");
	else
		printf(" %*" PRIu64, width, value);
}

static void print_disk(const struct row *row)
{
	if (row->disk_size_bytes > 0)
		printf(" %7.0f %%",
		       100 * (double)row->disk_free_bytes / (double)row->disk_size_bytes);
	else
		printf(" %9s", "-");
}

static void print_rows(const struct row *rows, size_t count)
{
	int id_width = 4, address_width = 22;

	for (size_t i = 0; i < count; i++) {
		int digits = snprintf(NULL, 0, "%" PRIu64, rows[i].id);
		int letters = (int)strlen(rows[i].address);

		id_width = digits > id_width ? digits : id_width;
		address_width = letters > address_width ? letters : address_width;
	}
	printf("%*s  %-*s %-10s %-8s %-12s %6s %12s %8s %8s %9s  %s\n", id_width, "NODE",
	       address_width, "ADDRESS", "ROLE", "MEMBER", "STATE", "TERM", "HEAD", "LAG",
	       "CONTACT", "DISK FREE", "VERSION");
	for (size_t i = 0; i < count; i++) {
		const struct row *row = &rows[i];

		char state[sizeof row->state];

		snprintf(state, sizeof state, "%s", row->state);
		if (row->pulled_percent >= 0)
			snprintf(state, sizeof state, "pulling %d %%", row->pulled_percent);
		printf("%*" PRIu64 "  %-*s %-10s %-8s %-12s", id_width, row->id, address_width,
		       row->address, row->role, row->member, state);
		print_cell(row->term > 0 ? row->term : ANNAL_ABSENT, 6);
		print_cell(row->head, 12);
		print_cell(row->lag, 8);
		print_cell(row->last_contact_ms, 6);
		printf("%s", row->last_contact_ms == ANNAL_ABSENT ? "  " : "ms");
		print_disk(row);
		printf("  %s\n", row->version[0] != '\0' ? row->version : "-");
	}
}

static void print_problems(const struct row *rows, size_t count)
{
	for (const struct row *row = rows; row < rows + count; row++) {
		if (row->problem[0] != '\0')
			printf("cannot ask node %" PRIu64
			       " from here at its advertised address: %s\n",
			       row->id, row->problem);
		if (row->rejected_id != 0)
			printf("node %" PRIu64 " at %s was rejected as a replacement, because it "
			       "has another history than this cluster; empty its data directory, "
			       "or restore a copy of a current member\n",
			       row->rejected_id, row->rejected_address);
		if (row->clock_dispute_ms > 0)
			printf("warning: node %" PRIu64 " reports a clock dispute of %" PRId64
			       " ms; new timers and age limits wait until the voters' clocks "
			       "agree\n",
			       row->id, row->clock_dispute_ms);
		if (row->stalled[0] != '\0')
			printf("node %" PRIu64
			       " is stalled (%s); see its log, and \"Stalled nodes\" in "
			       "docs/operations/monitoring.md\n",
			       row->id, row->stalled);
	}
}

static void warn_of_open_access(const struct row *rows, size_t count)
{
	for (const struct row *row = rows; row < rows + count; row++) {
		if (row->allows_plain)
			fprintf(stderr,
				"warning: node %" PRIu64
				" has a cluster key but runs with allow-plain, so anyone has full "
				"access without a login; once all nodes and clients use TLS, "
				"remove the setting "
				"(or ANNAL_ALLOW_PLAIN) and restart the node\n",
				row->id);
		if (row->resets_login)
			fprintf(stderr,
				"warning: node %" PRIu64 " runs with reset-login, so the bootstrap "
				"token has full access; remove the setting and restart the node\n",
				row->id);
	}
}

static void print_last_backup(const struct row *rows, size_t count)
{
	const struct row *last = &rows[0];
	char age[32];

	for (size_t i = 1; i < count; i++)
		if (rows[i].last_backup_ms > last->last_backup_ms)
			last = &rows[i];
	if (count == 0 || last->last_backup_ms == 0) {
		printf("last backup: none on these nodes\n");
		return;
	}
	int64_t seconds = (clock_realtime_ns() / 1000000 - last->last_backup_ms) / 1000;

	if (seconds < 2 * 3600)
		snprintf(age, sizeof age, "%" PRId64 " minute%s", seconds > 0 ? seconds / 60 : 0,
			 seconds / 60 == 1 ? "" : "s");
	else if (seconds < 2 * 86400)
		snprintf(age, sizeof age, "%" PRId64 " hours", seconds / 3600);
	else
		snprintf(age, sizeof age, "%" PRId64 " days", seconds / 86400);
	printf("last backup: %s ago, by node %" PRIu64 "\n", age, last->id);
}

static void print_log_ahead(const struct row *rows, size_t count)
{
	char duration[32];

	for (const struct row *row = rows; row < rows + count; row++) {
		if (row->log_ahead_ms <= 0)
			continue;
		time_text_format_duration((uint64_t)row->log_ahead_ms / 60000 * 60000, duration);
		printf("warning: the log's last timestamp is %s in the future, so a clock was "
		       "ahead or is now "
		       "behind; until then, new timers and age limits are late\n",
		       duration);
		return;
	}
}

static void print_level_holds(const struct row *rows, size_t count, uint64_t level)
{
	for (const struct row *row = rows; row < rows + count; row++)
		if (row->level_hold > 0)
			printf("level hold: node %" PRIu64 " has max-feature-level %" PRId64
			       " and supports level %" PRId64 "%s\n",
			       row->id, row->level_hold, row->level_supported,
			       (uint64_t)row->level_hold < level
				       ? "; the cluster's level is already higher and cannot be "
					 "lowered"
				       : "");
}

static json_t *number_or_null(uint64_t value)
{
	return value == ANNAL_ABSENT ? json_null() : json_integer((json_int_t)value);
}

static json_t *above_zero(int64_t value)
{
	return value > 0 ? json_integer(value) : json_null();
}

static json_t *rows_as_json(const struct row *rows, size_t count)
{
	json_t *array = json_array();

	for (size_t i = 0; i < count; i++) {
		const struct row *row = &rows[i];

		json_array_append_new(
			array,
			json_pack("{s:I, s:s, s:s, s:s, s:s, s:I, s:o, s:o, s:o, s:s*, s:o, s:o, "
				  "s:o, s:o, s:s*, s:o*}",
				  "id", (json_int_t)row->id, "address", row->address, "role",
				  row->role, "member", row->member, "state", row->state, "term",
				  (json_int_t)row->term, "head", number_or_null(row->head), "lag",
				  number_or_null(row->lag), "last_contact_ms",
				  number_or_null(row->last_contact_ms), "version",
				  row->version[0] != '\0' ? row->version : NULL, "last_backup_ms",
				  above_zero(row->last_backup_ms), "disk_free_bytes",
				  row->disk_size_bytes > 0 ? json_integer(row->disk_free_bytes)
							   : json_null(),
				  "disk_size_bytes", above_zero(row->disk_size_bytes), "level_hold",
				  above_zero(row->level_hold), "stalled",
				  row->stalled[0] != '\0' ? row->stalled : NULL, "problem",
				  row->problem[0] != '\0' ? json_string(row->problem) : NULL));
	}
	return array;
}

/*
 * The node whose view of the members the other views are compared with: the leader, or else the
 * first one that has a view.
 */
static const struct row *find_reference(const struct row *rows, size_t count)
{
	const struct row *reference = NULL;

	for (size_t i = 0; i < count; i++)
		if (rows[i].members[0] != '\0' &&
		    (reference == NULL || strcmp(rows[i].role, "leader") == 0))
			reference = &rows[i];
	return reference;
}

static bool differs(const struct row *row, const struct row *reference)
{
	return row->members[0] != '\0' && strcmp(row->members, reference->members) != 0;
}

static bool members_differ(const struct row *rows, size_t count)
{
	const struct row *reference = find_reference(rows, count);

	for (size_t i = 0; reference != NULL && i < count; i++)
		if (differs(&rows[i], reference))
			return true;
	return false;
}

static json_t *rejected_as_json(const struct row *rows, size_t count)
{
	json_t *array = json_array();

	for (const struct row *row = rows; row < rows + count; row++)
		if (row->rejected_id != 0)
			json_array_append_new(array, json_pack("{s:I, s:s}", "id",
							       (json_int_t)row->rejected_id,
							       "address", row->rejected_address));
	return array;
}

static json_t *differing_as_json(const struct row *rows, size_t count)
{
	const struct row *reference = find_reference(rows, count);
	json_t *array = json_array();

	for (size_t i = 0; members_differ(rows, count) && i < count; i++)
		if (differs(&rows[i], reference) || &rows[i] == reference)
			json_array_append_new(array,
					      json_pack("{s:I, s:s}", "id", (json_int_t)rows[i].id,
							"members", rows[i].members));
	return array;
}

static void print_differing(const struct row *rows, size_t count)
{
	const struct row *reference = find_reference(rows, count);

	if (!members_differ(rows, count))
		return;
	printf("\nThe nodes disagree about the membership, so they may elect two leaders or "
	       "none:\n");
	for (size_t i = 0; i < count; i++)
		if (differs(&rows[i], reference) || &rows[i] == reference)
			printf("  node %" PRIu64 " counts %s\n", rows[i].id, rows[i].members);
	printf("If you have demoted one of them to a spare, promote or remove it "
	       "(docs/reference/membership.md).\nOtherwise, any membership change repairs this: "
	       "add a spare and remove it (docs/reference/older-upgrades.md).\n");
}

/* Lists the missing connections between nodes that respond. `of_peers` leaves out client addresses. */
static json_t *list_missing(const struct row *rows, size_t count, bool of_peers)
{
	json_t *array = json_array();

	for (const struct row *from = rows; from < rows + count; from++)
		for (const struct row *to = rows; to < rows + count; to++) {
			const char *address = missing_connections_find(&from->missing, to->id);

			if (address == NULL || !to->answered || to->members[0] == '\0' ||
			    (of_peers && strcmp(address, to->address) == 0))
				continue;
			json_array_append_new(
				array, json_pack("{s:I, s:I, s:s}", "from", (json_int_t)from->id,
						 "to", (json_int_t)to->id, "address", address));
		}
	return array;
}

static bool lacks_peer_connection(const struct row *rows, size_t count)
{
	json_t *missing = list_missing(rows, count, true);
	bool lacks = json_array_size(missing) > 0;

	json_decref(missing);
	return lacks;
}

static json_t *find_other_clusters(const struct tool *tool, const struct row *rows, size_t count)
{
	json_t *skipped = json_object(); /* a silent member must not cost a second timeout */

	for (size_t i = 0; i < count; i++)
		if (rows[i].answered || rows[i].silent)
			json_object_set_new(skipped, rows[i].address, json_true());
	json_t *others = other_clusters_find(tool, rows[0].cluster_id, skipped);

	json_decref(skipped);
	return others;
}

static void print_status(const struct tool *tool, struct annal_client *client,
			 const struct annal_cluster_status *status, const struct row *rows,
			 json_t *others)
{
	struct annal_cluster_identity identity = {.level = 1};
	char cluster[256], id[64];

	tool_copy_text(cluster, sizeof cluster, status->cluster);
	(void)annal_cluster_identity(client, &identity);
	tool_copy_text(id, sizeof id, identity.id);
	if (tool_format(tool) != TOOL_FORMAT_TABLE) {
		tool_print_object(
			tool,
			json_pack("{s:s, s:s, s:I, s:I, s:I, s:o, s:o, s:o, s:O, s:o}", "cluster",
				  cluster, "cluster_id", id, "level", (json_int_t)identity.level,
				  "term", (json_int_t)status->term, "leader_id",
				  (json_int_t)status->leader_id, "nodes",
				  rows_as_json(rows, status->nodes_count), "members_differ",
				  differing_as_json(rows, status->nodes_count),
				  "missing_connections",
				  list_missing(rows, status->nodes_count, false), "other_clusters",
				  others, "rejected", rejected_as_json(rows, status->nodes_count)));
		return;
	}
	printf("cluster %s, level %" PRIu64 ", term %" PRIu64 ", ", cluster, identity.level,
	       status->term);
	if (status->leader_id > 0)
		printf("leader: node %" PRIu64 "\n", status->leader_id);
	else
		printf("no leader\n");
	print_rows(rows, status->nodes_count);
	print_problems(rows, status->nodes_count);
	print_last_backup(rows, status->nodes_count);
	print_log_ahead(rows, status->nodes_count);
	print_level_holds(rows, status->nodes_count, identity.level);
	print_differing(rows, status->nodes_count);
	missing_connections_print(list_missing(rows, status->nodes_count, false));
	other_clusters_print(others, id);
}

/* Gets the members from the node that `client` asks, and then asks each of them. */
static enum annal_code look_around(const struct tool *tool, struct annal_client *client,
				   struct annal_cluster_status *status, struct row *rows,
				   bool *all_well)
{
	struct annal_cluster_identity identity;
	char id[sizeof rows->cluster_id];
	enum annal_code code = annal_cluster_identity(client, &identity);

	if (code != ANNAL_OK)
		return code;
	tool_copy_text(id, sizeof id, identity.id);
	code = annal_cluster_status(client, status);
	if (code != ANNAL_OK)
		return code;
	for (size_t i = 0; i < status->nodes_count; i++) {
		fill_row(&rows[i], tool, &status->nodes[i]);
		memcpy(rows[i].cluster_id, id, sizeof id);
	}
	*all_well = ask_nodes(rows, status->nodes_count);
	return ANNAL_OK;
}

static const struct row *find_leader(const struct row *rows, size_t count)
{
	const struct row *leader = NULL;

	for (size_t i = 0; i < count; i++)
		if (strcmp(rows[i].role, "leader") == 0 &&
		    (leader == NULL || rows[i].term > leader->term))
			leader = &rows[i];
	return leader;
}

/* A node that was removed or cut off knows no leader, but one of the members may be the leader. */
static struct annal_client *connect_to_leader(const struct tool *tool, const struct row *rows,
					      size_t count)
{
	const struct row *leader = find_leader(rows, count);

	return leader != NULL ? tool_connect_to(tool, leader->address, TOOL_ONE_NODE) : NULL;
}

static enum tool_exit run_status(struct tool *tool)
{
	struct annal_cluster_status *status = memory_zeroed(1, sizeof *status);
	struct row *rows = memory_zeroed(ANNAL_NODES_MAX, sizeof *rows);
	struct annal_client *client = tool->client, *leader = NULL;
	bool all_well = false;
	enum annal_code code = look_around(tool, client, status, rows, &all_well);

	if (code == ANNAL_OK && status->leader_id == 0)
		leader = connect_to_leader(tool, rows, status->nodes_count);
	if (leader != NULL) {
		client = leader;
		code = look_around(tool, client, status, rows, &all_well);
	}
	if (code == ANNAL_OK && members_differ(rows, status->nodes_count)) {
		(void)poll(NULL, 0, LOOK_AGAIN_MS);
		code = look_around(tool, client, status, rows, &all_well);
	}
	for (int look = 0; code == ANNAL_OK && look < RECONNECT_LOOKS &&
			   lacks_peer_connection(rows, status->nodes_count);
	     look++) {
		(void)poll(NULL, 0, LOOK_AGAIN_MS);
		code = look_around(tool, client, status, rows, &all_well);
	}
	json_t *others =
		code == ANNAL_OK ? find_other_clusters(tool, rows, status->nodes_count) : NULL;
	bool good = code == ANNAL_OK && json_array_size(others) == 0 && all_well &&
		    status->leader_id > 0 && !lacks_peer_connection(rows, status->nodes_count) &&
		    !members_differ(rows, status->nodes_count);
	enum tool_exit outcome = good ? TOOL_DONE : TOOL_REFUSED;

	if (code != ANNAL_OK)
		outcome = tool_failed(client, "status");
	else
		print_status(tool, client, status, rows, others);
	if (code == ANNAL_OK)
		warn_of_open_access(rows, status->nodes_count);
	json_decref(others);
	annal_client_free(leader);
	memory_free(rows);
	memory_free(status);
	return outcome;
}

const struct tool_command tool_status = {
	.name = "status",
	.summary = "Show the status of every node in the cluster.",
	.details = "Exits with code 1 if a node does not respond, is stalled, has a full disk "
		   "or a corrupt database, or cannot "
		   "connect to another node's peer address, if there is no leader, if the nodes "
		   "disagree about the membership, if the leader rejects a replacement that has "
		   "another history, or if the URL leads to several clusters.\n\n"
		   "Example:\n"
		   "  annal status --url annal://127.0.0.1:7001",
	.timeout_ms = 2000,
	.run = run_status,
};
