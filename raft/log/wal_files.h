/*
 * The files of the raft log, in a directory of their own:
 *
 *   wal-<number>      a segment: writes of wal_format.h; numbers grow by one. Made before it is needed, and full of
 *                     zeros: a write over blocks that were written before takes half as long as one into fresh
 *                     ones, which waits for the journal of the file system
 *   spare-<number>    one that is not needed any more, kept to become the next
 *   snapshot          wal_snapshot.h
 *   *.new             what a crash left of a file that was being made; the next one takes its name
 *   lost+found        of a file system of its own
 *
 * A segment is dropped once a snapshot has passed all that it holds. Numbers, not time, say what is older.
 *
 * What was erased from the store may still lie in any of these files. wal_files_renew makes all of them old: an old segment
 * is filled with zeros and removed when it is dropped, and never becomes a spare one.
 *
 * All functions block. Making and dropping is done by one thread, wal_files_take() called by another one; what they share
 * is behind a lock.
 */
#ifndef RAFT_WAL_FILES_H
#define RAFT_WAL_FILES_H

#include "base/error.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define WAL_PATH_BYTES 4096u

struct wal_segment {
	uint64_t number;
	uint64_t last_index; /* the highest that it holds; 0: nothing */
	uint64_t bytes;      /* written */
};

struct wal_files {
	char directory[WAL_PATH_BYTES - 64];
	size_t segment_bytes;
	uint64_t *spares; /* the numbers in the names of spare files */
	uint32_t spare_count;
	atomic_uint_fast64_t old; /* segments up to this number are; 0: none is */
	pthread_mutex_t lock;     /* guards all below */
	pthread_cond_t changed;
	/* Oldest first. The last one is being written, and what it holds is not known here yet. */
	struct wal_segment *segments;
	uint32_t segment_count, segment_room;
	uint64_t dropping; /* a segment that has left the list, but not yet the disk; 0: none */
	uint64_t next_number;
	int ready;  /* the next segment, open for writing; -1: not yet */
	int status; /* of making the next segment: 0, or a negative errno */
	struct error failure;
	/* The last segment that the start has found; number 0: none, or it is cut by now. */
	struct wal_segment found;
};

/* The files in the directory, in order, to be read by wal_load.h. */
struct wal_listing {
	uint64_t *segments, *spares;
	uint32_t segment_count, spare_count;
	bool has_snapshot;
};

/* -EBADMSG: there is a file that does not belong there. The message names the file, not the directory. */
int wal_list(const char *directory, struct wal_listing *listing, struct error *error);
void wal_listing_close(struct wal_listing *listing);
void wal_segment_path(const char *directory, uint64_t number, char path[WAL_PATH_BYTES]);
void wal_snapshot_path(const char *directory, char path[WAL_PATH_BYTES]);

void wal_files_open(struct wal_files *files, const char *directory, size_t segment_bytes);
void wal_files_close(struct wal_files *files);
/*
 * At the start: new segments get this number or a higher one. No number may come twice, nor that of a spare
 * file: the writes that are left in that file would count again.
 */
void wal_files_begin_at(struct wal_files *files, uint64_t number);
/* At the start: a segment that was found, with what it holds; and a spare file. */
void wal_files_add(struct wal_files *files, const struct wal_segment *segment);
void wal_files_add_spare(struct wal_files *files, uint64_t number);

/* Make the next segment, unless it is ready or could not be made. wal_files_take tells of a failure. */
void wal_files_prepare(struct wal_files *files);
/* After a failure: let the next segment be tried again. False: there was none. */
bool wal_files_forget_failure(struct wal_files *files);
bool wal_files_is_prepared(struct wal_files *files);
/* wal_files_take does not wait, and succeeds. */
bool wal_files_has_next(struct wal_files *files);
/*
 * pwrite to a segment. A disk whose blocks are larger than WAL_BLOCK_BYTES refuses writes past the page cache.
 * From then on the file is written through that cache, and is still on disk when the call returns.
 */
ssize_t wal_file_write(int file, const void *from, size_t size, uint64_t at);
/* Take the next segment for writing, and wait until it is made. Returns its number, or a negative errno. */
int64_t wal_files_take(struct wal_files *files, int *file, struct error *error);
/*
 * The last segment that the start has found is not written any more: give back the room that it does not use,
 * or each start would cost a whole segment. Call this only after something was written, because the log was
 * found to be good by then.
 */
void wal_files_cut_found(struct wal_files *files);
/* Nothing more is written to the newest segment: it holds entries up to this index, and so many bytes. */
void wal_files_note_end(struct wal_files *files, uint64_t last_index, uint64_t bytes);
/* Turn a segment that was found to hold nothing into a spare file. */
int wal_files_return(struct wal_files *files, uint64_t number, struct error *error);
/*
 * Drop the oldest segments, as long as all their entries have this index or a lower one. The newest segment
 * stays.
 */
int wal_files_drop(struct wal_files *files, uint64_t index, struct error *error);
/* All segments that there are become old, and so does the next one, which may have been a spare file. */
int wal_files_renew(struct wal_files *files, struct error *error);
static inline bool wal_files_is_old(struct wal_files *files, uint64_t number)
{
	return number <= atomic_load_explicit(&files->old, memory_order_relaxed);
}
/*
 * Returns the last index in an old segment, or 0 if no old segment is left on the disk. Returns UINT64_MAX while an old
 * segment is being written or dropped, or is the next one to be written.
 */
uint64_t wal_files_old_index(struct wal_files *files);
/* Drop all segments before this number. */
int wal_files_drop_before(struct wal_files *files, uint64_t number, struct error *error);
/* The bytes that wal_files_drop would free. */
uint64_t wal_files_bytes(struct wal_files *files, uint64_t index);

#endif
