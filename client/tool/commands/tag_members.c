#include "client/tool/commands/tag_members.h"

#include "base/clock.h"
#include "base/mp_tree.h"
#include "client/tool/shared/json.h"
#include "client/tool/shared/progress.h"

#include <inttypes.h>
#include <poll.h>

#define POLL_MS            500
#define SILENT_MS          10000 /* between two attempts to reach a member that did not respond */
#define LONG_FLUSH_RECORDS 100000u
#define PAGE_POSITIONS     16384u
#define COMPARISONS        5 /* of one event, which another run may be tagging right now */

/* The comparison of one range of positions. */
struct comparison {
	uint64_t from, until;
	uint32_t checksums[PAGE_POSITIONS]; /* 0: no member has reported one yet */
	uint8_t owners[PAGE_POSITIONS];     /* the index of the member that did */
	uint64_t difference;                /* the first position that differs, or 0 */
	uint64_t ids[2];                    /* of the members that disagree there */
};

void tag_members_close(struct tag_members *members)
{
	while (members->count > 0)
		annal_client_free(members->all[--members->count].client);
}

static enum tool_exit connect_all(struct tag_members *members, const char *options)
{
	struct annal_cluster_status status = {0};
	char address[ANNAL_ADDRESS_BYTES];

	tag_members_close(members);
	if (annal_cluster_status(members->tool->client, &status) != ANNAL_OK)
		return tool_failed(members->tool->client, "tag");
	for (const struct annal_member *at = status.nodes; at < status.nodes + status.nodes_count;
	     at++) {
		if (span_equal_string(span_of(at->role.data, at->role.size), "spare"))
			continue;
		tool_copy_text(address, sizeof address, at->client_address);
		/* A single node may sit behind a port mapping, where only the URL's address works. */
		struct annal_client *client =
			status.nodes_count == 1
				? tool_connect(members->tool, members->tool->url, options)
				: tool_connect_to(members->tool, address, options);

		if (client == NULL)
			return TOOL_USAGE;
		struct tag_member *member = &members->all[members->count++];

		*member = (struct tag_member){.id = at->id, .client = client};
		memcpy(member->address, address, sizeof address);
	}
	if (members->count > 0)
		return TOOL_DONE;
	tool_complain(
		"tag: the node does not know the cluster's members yet; run the command again");
	return TOOL_UNREACHABLE;
}

enum tool_exit tag_members_find(struct tag_members *members)
{
	return connect_all(members, TOOL_ONE_NODE TOOL_SOON);
}

/* ---- before a batch ---- */

void tag_members_probe(struct tag_members *members)
{
	for (struct tag_member *at = members->all; at < members->all + members->count; at++) {
		json_t *stats = tool_ask_stats(at->client);

		if (stats == NULL)
			tool_complain("tag: warning: cannot ask node %" PRIu64
				      " from here at its advertised address %s. The tags can be "
				      "stored, but "
				      "not confirmed, so the command will exit with code 3",
				      at->id, at->address);
		json_decref(stats);
	}
}

static uint64_t number_of(const json_t *object, const char *key)
{
	return (uint64_t)json_integer_value(json_object_get(object, key));
}

/* Returns what the member is busy with, or NULL. Every batch flushes, so only the first can meet a long flush. */
static const char *find_work(struct tag_member *member, bool minds_flush)
{
	json_t *stats = tool_ask_stats(member->client);
	const char *work = NULL;

	if (number_of(stats, "backup_wanted") > 0)
		work = "backup";
	else if (minds_flush && number_of(stats, "head") >
					number_of(stats, "durable_position") + LONG_FLUSH_RECORDS)
		work = "flush";
	member->due_ms = clock_monotonic_ms() + (stats != NULL ? POLL_MS : SILENT_MS);
	json_decref(stats);
	return work;
}

void tag_members_await_idle(struct tag_members *members)
{
	int64_t shown_ms = clock_monotonic_ms();
	char text[80];

	for (struct tag_member *at = members->all; at < members->all + members->count; at++) {
		const bool is_first = at->due_ms == 0;

		if (clock_monotonic_ms() < at->due_ms)
			continue;
		for (const char *work; (work = find_work(at, is_first)) != NULL;
		     (void)poll(NULL, 0, POLL_MS)) {
			if (clock_monotonic_ms() - shown_ms < tool_progress_ms())
				continue;
			snprintf(text, sizeof text, "tag: waiting for a %s on node %" PRIu64, work,
				 at->id);
			tool_progress_show_text(text);
			shown_ms = clock_monotonic_ms();
		}
	}
}

/* ---- after the last batch ---- */

/* The read is linearizable, so the member has applied every batch when it responds. */
static enum annal_code ask_checksums(const struct tool *tool, const struct tag_member *member,
				     const struct comparison *comparison,
				     struct annal_bytes *result)
{
	const int64_t end_ms = clock_monotonic_ms() + tool_timeout_ms(tool);
	struct buffer params = {0};
	enum annal_code code;

	mp_write_map(&params, 3);
	mp_put_u64(&params, "from", comparison->from);
	mp_put_u64(&params, "until", comparison->until);
	mp_put_string(&params, "consistency", "linearizable");
	for (;; (void)poll(NULL, 0, 100)) {
		code = annal_call(member->client, ANNAL_TARGET_READ, "tag_digest",
				  (struct annal_bytes){params.data, params.size}, result);
		if (tool_exit_for(code) != TOOL_UNREACHABLE || clock_monotonic_ms() >= end_ms)
			break;
	}
	buffer_close(&params);
	return code;
}

/* Shortens the range to what the response covers, or to the first difference. Returns false if it covers nothing. */
static bool take_checksums(struct comparison *comparison, const struct tag_members *members,
			   uint8_t index, struct annal_bytes result)
{
	MP_UNPACK(response, span_of(result.data, result.size));
	const msgpack_object *list = mp_get(response, "checksums");
	uint32_t count = 0;

	for (uint64_t sum = 0;
	     count < mp_count(list) && count < PAGE_POSITIONS && mp_u64(mp_at(list, count), &sum);
	     count++) {
		if (comparison->checksums[count] == 0) {
			comparison->checksums[count] = (uint32_t)sum;
			comparison->owners[count] = index;
		} else if (sum != 0 && sum != comparison->checksums[count]) {
			comparison->until = comparison->difference = comparison->from + count;
			comparison->ids[0] = members->all[comparison->owners[count]].id;
			comparison->ids[1] = members->all[index].id;
			return true;
		}
	}
	comparison->until = comparison->from + count - 1;
	return count > 0;
}

static enum tool_exit compare_range(struct tag_members *members, struct comparison *comparison)
{
	for (size_t i = 0; i < members->count; i++) {
		const struct tag_member *member = &members->all[i];
		struct annal_bytes result;
		const enum annal_code code =
			ask_checksums(members->tool, member, comparison, &result);

		if (code == ANNAL_OK && take_checksums(comparison, members, (uint8_t)i, result))
			continue;
		tool_progress_clear();
		if (code != ANNAL_OK)
			(void)tool_failed(member->client, "tag");
		tool_complain("tag: the tags are stored, but node %" PRIu64
			      " has not confirmed them. Do not rely on them yet. If the node is "
			      "down, start or remove it, and run the command again. If it is up, "
			      "run the command where its advertised address %s can be reached, not "
			      "through a port forward",
			      member->id, member->address);
		return TOOL_UNREACHABLE;
	}
	return TOOL_DONE;
}

static enum tool_exit report_difference(const struct comparison *comparison)
{
	tool_progress_clear();
	tool_complain("tag: node %" PRIu64 " and node %" PRIu64
		      " have different tags at position %" PRIu64
		      ". Do not rely on the new tags: read that event on both nodes, replace the "
		      "node that is wrong, and run the command again",
		      comparison->ids[0], comparison->ids[1], comparison->difference);
	return TOOL_REFUSED;
}

enum tool_exit tag_members_compare(struct tag_members *members, uint64_t until)
{
	enum tool_exit code = connect_all(members, TOOL_ONE_NODE);
	int64_t shown_ms = clock_monotonic_ms();
	int failures = 0;

	for (uint64_t from = 1; code == TOOL_DONE && from <= until;) {
		struct comparison comparison = {.from = from, .until = until};

		code = compare_range(members, &comparison);
		failures = comparison.difference == from ? failures + 1 : 0;
		if (failures == COMPARISONS)
			return report_difference(&comparison);
		from = comparison.until + (comparison.difference != comparison.until);
		if (code == TOOL_DONE && clock_monotonic_ms() - shown_ms >= tool_progress_ms()) {
			tool_progress_show("tag: comparing the members", from - 1, until,
					   "positions");
			shown_ms = clock_monotonic_ms();
		}
	}
	tool_progress_clear();
	return code;
}
