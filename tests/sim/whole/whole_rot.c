/*
 * A bit flips in the last write of a Raft log during a power cut, so that the node cannot tell corruption from a torn write.
 *
 *   LAGGING    a minority is cut off, so the victim is needed for every commit
 *   DARK       the victim has restarted with a flipped bit and can reach the minority; the intact copies are usually off
 *   REPAIRING  all nodes run, and the victim must be repaired before another copy may be lost
 *
 * whole_raft.c reports a leader that lacks a committed entry. A victim that knows that it had synced the write refuses to
 * start; the bit then flips back.
 */
#include "base/bytes.h"
#include "raft/log/wal_format.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PATH_BYTES   64
#define NOTES_OFFSET 4096 /* raft/guard/hardstate.h */
#define NOTES_BYTES  128

static struct {
	enum { ROT_NONE, ROT_LAGGING, ROT_DARK, ROT_REPAIRING } phase;
	uint64_t until, restart_at;
	struct whole_node *victim;
	unsigned minority, dark; /* a bit for each node */
	char path[PATH_BYTES];
	size_t at;
	uint8_t bit;
} rot;

/* ---- the bit ---- */

static void toggle(void)
{
	struct os_inode *inode = os_disk_find(rot.victim->process->disk, rot.path);
	uint8_t byte = os_inode_bytes(inode).data[rot.at] ^ rot.bit;

	os_inode_write(inode, rot.at, &byte, 1);
	os_inode_sync(inode);
}

/* Chooses a bit of the last write, often in its head. Returns false if the log has only its first segment. */
static bool choose_bit(struct os_disk *disk, unsigned node)
{
	char directory[PATH_BYTES / 2], path[PATH_BYTES];
	uint64_t newest = 1;
	unsigned cursor = 0;
	size_t claimed = 0;

	snprintf(directory, sizeof directory, "/annal/%u/raft", node);
	for (const char *name; (name = os_disk_list(disk, directory, &cursor)) != NULL;) {
		uint64_t number = strncmp(name, "wal-", 4) == 0 ? strtoull(name + 4, NULL, 10) : 0;

		if (number <= newest)
			continue;
		snprintf(path, sizeof path, "%s/%s", directory, name);
		struct span bytes = os_inode_bytes(os_disk_find(disk, path));

		for (size_t at = 0; at + WAL_HEAD_BYTES <= bytes.size; at += WAL_BLOCK_BYTES) {
			size_t size = wal_claimed_bytes(bytes.data + at, number);

			if (size == 0 || size > bytes.size - at)
				continue;
			newest = number;
			claimed = size;
			rot.at = at;
			memcpy(rot.path, path, sizeof path);
		}
	}
	if (claimed == 0)
		return false;
	rot.at += os_between(0, (os_chance(500) ? WAL_HEAD_BYTES : claimed) - 1);
	rot.bit = (uint8_t)(1u << os_between(0, 7));
	return true;
}

/* The notes are never synced, so a power cut may always take them. */
static void lose_notes(struct os_disk *disk, unsigned node)
{
	static const uint8_t zeros[NOTES_BYTES];
	char path[PATH_BYTES];

	snprintf(path, sizeof path, "/annal/%u/hardstate", node);
	struct os_inode *inode = os_disk_find(disk, path);

	os_inode_write(inode, NOTES_OFFSET, zeros, sizeof zeros);
	os_inode_sync(inode);
}

bool whole_rot_undo(struct whole_node *node)
{
	if (!node->rotten || rot.bit == 0)
		return false;
	os_trace("the bit flips back");
	toggle();
	rot.bit = 0;
	return true;
}

/* ---- phases ---- */

static void cut_minority(bool is_cut)
{
	for (unsigned a = 1; a <= whole.nodes_count; a++)
		for (unsigned b = 1; b <= whole.nodes_count; b++)
			if ((rot.minority >> a & 1) != (rot.minority >> b & 1))
				os_link_cut(a, b, is_cut);
}

static void power_cut(struct whole_node *node)
{
	if (node->process->runs)
		os_process_power_cut(node->process);
	whole_node_gone(node);
}

static void start(struct whole_node *node)
{
	if (whole_node_in_use(node) && !node->process->runs)
		whole_node_start(node);
}

void whole_rot_begin(struct whole_node *victim)
{
	unsigned others = (whole.options.nodes - 1) / 2;

	if (rot.phase != ROT_NONE || !whole_members_settled() || whole.leader == 0)
		return;
	rot.victim = victim;
	rot.minority = rot.dark = 0;
	while (others > 0) {
		unsigned node = whole_pick_node();

		if (node == whole.leader || node == victim->process->number ||
		    (rot.minority >> node & 1))
			continue;
		rot.minority |= 1u << node;
		others--;
	}
	cut_minority(true);
	rot.phase = ROT_LAGGING;
	rot.until = os.now + os_between(20, 200) * OS_MS;
}

static void darken(void)
{
	struct os_process *victim = rot.victim->process;
	uint64_t election_ns = whole.limits.election_ms * OS_MS;
	bool is_alone = os_chance(250);

	cut_minority(false);
	rot.phase = ROT_NONE;
	if (!whole_node_in_use(rot.victim) || !whole_members_settled())
		return;
	for (unsigned node = 1; node <= whole.nodes_count; node++) {
		if (is_alone ? node != victim->number : (rot.minority >> node & 1))
			continue;
		rot.dark |= 1u << node;
		power_cut(&whole.nodes[node - 1]);
	}
	if (choose_bit(victim->disk, victim->number)) {
		os_trace("%s: bit %#x at %zu of %s flips", victim->name, rot.bit, rot.at, rot.path);
		toggle();
		lose_notes(victim->disk, victim->number);
		rot.victim->rotten = rot.victim->awaits_repair = true;
		whole.outcome->struck[WHOLE_FAULT_ROT]++;
	}
	rot.phase = ROT_DARK;
	rot.until = os.now + os_between(2 * election_ns, 4 * election_ns);
	rot.restart_at = os_chance(500) ? os.now + os_between(0, election_ns) : OS_NEVER;
}

void whole_rot_step(bool ends)
{
	if (rot.phase == ROT_LAGGING && (ends || os.now >= rot.until))
		darken();
	if (rot.phase == ROT_NONE || rot.phase == ROT_LAGGING)
		return;
	if (rot.phase == ROT_DARK && os.now >= rot.restart_at) {
		rot.restart_at = OS_NEVER;
		power_cut(rot.victim);
	}
	if (rot.phase == ROT_DARK ? !rot.victim->excused : rot.victim->rotten)
		start(rot.victim);
	if (rot.phase == ROT_DARK && (ends || os.now >= rot.until)) {
		for (unsigned node = 1; node <= whole.nodes_count; node++)
			if (rot.dark >> node & 1)
				start(&whole.nodes[node - 1]);
		rot.phase = ROT_REPAIRING;
	}
	if (rot.phase == ROT_REPAIRING && (rot.victim->retired || !rot.victim->awaits_repair))
		rot.phase = ROT_NONE;
}

bool whole_rot_is_over(void)
{
	return rot.phase == ROT_NONE;
}

/* ---- the operator ---- */

/* A node with a torn write may wait for a voter whose disk is lost. No bit has flipped then, so nothing is at risk. */
void whole_rot_look(struct whole_node *node, bool awaits_repair)
{
	char path[PATH_BYTES];

	if (awaits_repair && !node->awaits_repair)
		whole_saw(WHOLE_SEEN_TORN);
	node->awaits_repair = awaits_repair;
	snprintf(path, sizeof path, "/annal/%u/accept-loss", node->process->number);
	if (awaits_repair && !node->damaged && whole_members_lack_a_disk() &&
	    os_disk_find(node->process->disk, path) == NULL)
		os_disk_make(node->process->disk, path, false);
}
