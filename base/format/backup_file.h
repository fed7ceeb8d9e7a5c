/*
 * The backup file: everything that a store keeps, up to one position, in one file. Little-endian.
 *
 *   header   offset bytes
 *                 0     8  "ANNALBK1"
 *                 8     4  level of the store (base/format/feature_level.h)
 *                12     4  zero
 *                16    16  cluster id
 *                32     8  id of the node that wrote it
 *                40     8  when it did: i64, ns since 1970 UTC
 *                48     8  position of the last record; 0: there is none
 *                56     8  created of that record, i64
 *                64     8  applied raft index: commands up to it are contained
 *                72     8  running hash at that position
 *                80     8  XXH3-64 of bytes 0…79
 *
 * An increment holds only the records after a given position (backup_dir.h). Its header is longer:
 *
 *                 0     8  "ANNALIN1"
 *                 8    72  as above
 *                80     8  position that its records follow; lower than that of the last record
 *                88     8  running hash at that position
 *                96     8  number of erasures in the log up to the last record
 *               104     8  XXH3-64 of bytes 0…103
 *
 *   frame         0     4  "ANBF"
 *                 4     4  its number, from 1
 *                 8     4  bytes of the zstd frame behind this
 *                12     4  bytes of its content
 *                16     8  position that its content begins at
 *                24     8  XXH3-64 of the zstd frame
 *                32     8  XXH3-64 of bytes 0…31, seeded with the last field of the frame before it (of
 *                          the header, for the first): so frames cannot change places, nor files
 *                40     …  a zstd frame: whole items, one after the other
 *
 * In the first frame of a full backup, the zstd frame may follow a skippable zstd frame (magic 0x184D2A50) with the cluster's
 * name. The size and the checksum cover both. zstd ignores it, so releases that do not know it can read the file.
 *
 *   trailer       0     4  "ANBT"
 *                 4     4  number of frames
 *                 8     8  records
 *                16     8  holes
 *                24     8  bytes of all content
 *                32     8  bytes of the file, this trailer included
 *                40     8  position of the last record, as in the header
 *                48     8  running hash at that position
 *                56     8  XXH3-64 of bytes 0…55, seeded with the last field of the last frame: the
 *                          checksum of the whole file
 *
 * An item is a stored record (a msgpack array of 9, its position at offset 2), possibly behind a seal (base/format/seal.h), or a hole where records
 * were dropped: a msgpack array of 4 numbers [first position, last position, running hash before, and
 * after]. Positions follow each other from 1 without a gap. The running hash begins with 0 and goes on as the seals say.
 * In an increment, both continue from the values in its header.
 *
 * Nothing in here is trusted before its checksum is right, and no size before it is within its bound.
 * An object belongs to one thread at a time.
 *
 * Errors: negative errno with a message that names the file. -EBADMSG: damaged, cut off, or no backup.
 */
#ifndef BASE_FORMAT_BACKUP_FILE_H
#define BASE_FORMAT_BACKUP_FILE_H

#include "base/error.h"
#include "base/limits.h"
#include "base/span.h"

#include <stdio.h>

#define BACKUP_NAME_BYTES       64 /* of a continuous backup, in the metrics */
#define BACKUP_CLUSTER_ID_BYTES 16

struct backup_header {
	uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES];
	uint64_t node_id;
	int64_t created; /* of the backup */
	uint64_t position;
	int64_t last_created; /* of the record at that position */
	uint64_t applied_index;
	uint64_t hash;
	uint64_t level; /* see base/format/feature_level.h; 0 is written as the first */
	bool is_increment;
	uint64_t after, after_hash, erasures; /* zero unless it is an increment */
};

struct backup_report {
	struct backup_header header;
	uint64_t frames, records, holes;
	uint64_t content_bytes, file_bytes;
};

/* ---- verify ---- */

/*
 * Reads the whole file and checks every checksum, every position and the running hash. 0 and the
 * report, or a message that says what is wrong and where. `progress` (may be NULL) is called now
 * and then with the bytes read, and the size of the file.
 */
int backup_file_verify(const char *path, void (*progress)(void *arg, uint64_t bytes, uint64_t all),
		       void *arg, struct backup_report *report, struct error *error);

/*
 * Reads the header, and checks that the file ends with a matching trailer. Takes constant time: it detects a truncated file,
 * but not corruption inside a frame.
 */
int backup_file_peek(const char *path, struct backup_header *header, struct error *error);

/* Reads the cluster's name from a full backup. It is empty if the backup has none that fits into `size` bytes. */
int backup_file_cluster_name(const char *path, char *name, size_t size, struct error *error);

/* ---- read ---- */

struct backup_reader;

int backup_reader_open(struct backup_reader **reader, const char *path, struct error *error);
/* Reads from a borrowed stream, which may be a pipe. `name` is for messages. */
int backup_reader_open_stream(struct backup_reader **reader, FILE *stream, const char *name,
			      struct error *error);
/*
 * Makes the reader continue with increments of the same cluster, as if they were part of its file. next() returns the path of
 * the next increment, or NULL after the last. Items that earlier files covered are skipped, but a hole may begin among them.
 * The header, the report and the byte count then describe the current file.
 */
void backup_reader_continue(struct backup_reader *reader, const char *(*next)(void *arg),
			    void *arg);
/* Skips the items up to `position`, and fails unless the running hash there is `hash`. Call this before the first frame. */
void backup_reader_skip(struct backup_reader *reader, uint64_t position, uint64_t hash);
const struct backup_header *backup_reader_header(const struct backup_reader *reader);
/*
 * Reads and checks the next frame. Its items are valid until the next call. No items: the trailer
 * was reached, and the whole file is good.
 */
int backup_reader_next(struct backup_reader *reader, struct span *items, struct error *error);
/*
 * Reports what was read so far. The report is complete after backup_reader_next() has reached the
 * end.
 */
void backup_reader_report(const struct backup_reader *reader, struct backup_report *report);
/* Bytes of the file that were read. */
uint64_t backup_reader_bytes(const struct backup_reader *reader);
void backup_reader_close(struct backup_reader *reader);

/* ---- write ---- */

struct backup_writer;

/*
 * Begins a file that only its owner may read, without a name or with a name that ends in .partial. -EEXIST: PATH exists;
 * -EINVAL: the name is too long; or an error of the file system.
 */
int backup_writer_open(struct backup_writer **writer, const char *path,
		       const struct backup_header *header, struct error *error);
/*
 * The same without a file: put() gets the bytes in their order, and what it returns other than 0 ends the
 * call that wrote them. Nobody publishes it.
 */
struct backup_sink {
	int (*put)(void *arg, struct span bytes, struct error *error);
	void *arg;
};
int backup_writer_open_sink(struct backup_writer **writer, const struct backup_sink *sink,
			    const struct backup_header *header, struct error *error);
/* Stores the cluster's name, which must outlive the writer. Call this before adding items. */
void backup_writer_name_cluster(struct backup_writer *writer, struct span name);
/*
 * Adds whole items, which must follow those before. Items behind the position in the header are
 * left out. -EBADMSG: they do not follow.
 */
int backup_writer_add(struct backup_writer *writer, struct span items, struct error *error);
uint64_t backup_writer_position(const struct backup_writer *writer); /* of the last one added */
uint64_t backup_writer_bytes(const struct backup_writer *writer);    /* in the file */
/*
 * Writes the trailer after the last item. -EBADMSG: the items are not those that the header
 * promises.
 */
int backup_writer_complete(struct backup_writer *writer, struct error *error);
/*
 * Gives the file its name, after backup_writer_complete(). When this returns, the file is durable.
 * -EEXIST: another file has taken the name.
 */
int backup_writer_publish(struct backup_writer *writer, struct error *error);
/* Frees the writer, and removes the file unless it was published. */
void backup_writer_close(struct backup_writer *writer);

#endif
