/*
 * The hard state (term, vote, synced index) of a node on file: the only copy of term and vote, so it is there twice, in
 * two slots with checksums. The whole one with the higher sequence counts.
 *
 *   offset 0, 512    slots:  (of even and of odd sequence) "ANHS0001"; u64 sequence; u64 term; u64 vote; u64 synced index;
 *                            u64 pulled index; u64 XXH3-64 of what is before it; then, only while the log awaits repair:
 *                            u64 term and u64 index of the discarded write, u64 XXH3-64 of what is before it; zeros up to 512
 *   offset 4096, 4160 notes: u64 sequence of the odd slot of the save it belongs to; u64 count; u64 synced index;
 *                            u64 XXH3-64 of what is before it
 *   8192 bytes, little-endian
 *
 * save() writes both slots in one piece and syncs; it is called for votes and truncations, which are rare. Wherever a crash cuts
 * that write, one slot is whole, with the state before or after it. Later on one damaged slot costs nothing. Each start saves
 * what it finds, which mends a damaged slot and syncs what was only written.
 *
 * note() stores into a shared mapping and costs no system call; the kernel writes it out in its own time. Notes have their own
 * checksums and their own 4 KiB block, so a torn note never costs a term or a vote. With larger pages, the kernel also rewrites
 * the slots, with unchanged bytes. A note counts only while the save that it names is the newest, so a save revokes earlier notes.
 */
#ifndef RAFT_HARDSTATE_H
#define RAFT_HARDSTATE_H

#include "raft/guard/guard.h"

struct hardstate_file;

/*
 * Opens the file, and creates it first if it is missing and `create` is set. -ENOENT: it is missing. -EBADMSG:
 * both slots are damaged.
 */
int hardstate_file_open(struct hardstate_file **file, const char *path, bool create,
			struct hardstate *state, struct error *error);
/* Reads the file without changing it, even while a node has it open. */
int hardstate_file_peek(const char *path, struct hardstate *state, struct error *error);
struct hardstate_keeper hardstate_file_keeper(struct hardstate_file *file);
void hardstate_file_close(struct hardstate_file *file);
/*
 * Record durably, in a file that nobody has open, that a store which is filled from a peer may be ahead of the
 * log up to this index.
 */
int hardstate_note_pulled(const char *path, uint64_t index, struct error *error);

#endif
