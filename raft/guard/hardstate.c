/*
 * The hard state in its file. Opening reads both slots and both notes. Afterwards the whole file is mapped,
 * not only the notes, because a page of the system may be larger than what comes before them.
 */
#include "raft/guard/hardstate.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/file.h"
#include "base/memory.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define MAGIC              "ANHS0001"
#define MAGIC_BYTES        8
#define SLOT_BYTES         512
#define SLOT_CHECKSUM      48
#define DISCARDED_OFFSET   56
#define DISCARDED_CHECKSUM 72
#define NOTES_OFFSET       4096
#define NOTE_BYTES         64
#define NOTE_CHECKSUM      24
#define FILE_BYTES         8192

#define START_ANEW                                                                                 \
	"The node may have forgotten a vote: empty its directory, remove it from the cluster and " \
	"add it again under a new ID"

static_assert(SLOT_CHECKSUM == 40 + 8 && SLOT_CHECKSUM + 8 <= SLOT_BYTES,
	      "the checksum follows the last field");
static_assert(NOTES_OFFSET >= 2 * SLOT_BYTES, "notes are no part of a slot");
static_assert(NOTES_OFFSET + 2 * NOTE_BYTES <= FILE_BYTES, "both notes are in the file");

struct hardstate_file {
	int descriptor;
	uint8_t *mapped;   /* all of the file */
	uint8_t *notes;    /* the notes in it */
	uint64_t sequence; /* of the newest slot */
	uint64_t noted;    /* notes since that slot was saved */
	char *path;
};

static void slot_encode(const struct hardstate *state, uint64_t sequence, uint8_t into[SLOT_BYTES])
{
	memset(into, 0, SLOT_BYTES);
	memcpy(into, MAGIC, MAGIC_BYTES);
	bytes_set_le64(into + 8, sequence);
	bytes_set_le64(into + 16, state->term);
	bytes_set_le64(into + 24, state->vote);
	bytes_set_le64(into + 32, state->synced_index);
	bytes_set_le64(into + 40, state->pulled_index);
	bytes_set_le64(into + SLOT_CHECKSUM, checksum64(into, SLOT_CHECKSUM));
	if (state->discarded.index == 0)
		return;
	bytes_set_le64(into + DISCARDED_OFFSET, state->discarded.term);
	bytes_set_le64(into + DISCARDED_OFFSET + 8, state->discarded.index);
	bytes_set_le64(into + DISCARDED_CHECKSUM, checksum64(into, DISCARDED_CHECKSUM));
}

static bool slot_is_whole(const uint8_t *slot)
{
	static const uint8_t none[DISCARDED_CHECKSUM + 8 - DISCARDED_OFFSET];

	return memcmp(slot, MAGIC, MAGIC_BYTES) == 0 &&
	       bytes_le64(slot + SLOT_CHECKSUM) == checksum64(slot, SLOT_CHECKSUM) &&
	       (memcmp(slot + DISCARDED_OFFSET, none, sizeof none) == 0 ||
		bytes_le64(slot + DISCARDED_CHECKSUM) == checksum64(slot, DISCARDED_CHECKSUM));
}

/*
 * A note names the second slot of a save. When that slot is damaged, the first one stands for both. No run
 * writes a note that is newer than the slots: it would count as soon as its slot is saved.
 */
static int read_notes(const struct hardstate_file *file, struct hardstate *state,
		      struct error *error)
{
	for (int i = 0; i < 2; i++) {
		const uint8_t *note = file->notes + i * NOTE_BYTES;
		uint64_t save = bytes_le64(note) / 2, synced = bytes_le64(note + 16);

		if (bytes_le64(note + NOTE_CHECKSUM) != checksum64(note, NOTE_CHECKSUM))
			continue;
		if (save > file->sequence / 2)
			return error_set(error, -EBADMSG,
					 "raft state file %s is corrupt: its saved log index is "
					 "inconsistent with its saved term and vote. " START_ANEW,
					 file->path);
		if (save == file->sequence / 2 && synced > state->synced_index)
			state->synced_index = synced;
	}
	return 0;
}

static int read_slots(struct hardstate_file *file, struct hardstate *state, struct error *error)
{
	uint8_t bytes[2 * SLOT_BYTES];
	const uint8_t *newest = NULL;
	ssize_t size = pread(file->descriptor, bytes, sizeof bytes, 0);

	if (size < 0)
		return error_set_errno(error, errno, "cannot read %s", file->path);
	if ((size_t)size < sizeof bytes)
		return error_set(error, -EBADMSG,
				 "raft state file %s is too short and may be truncated",
				 file->path);
	for (int i = 0; i < 2; i++) {
		const uint8_t *slot = bytes + i * SLOT_BYTES;

		if (slot_is_whole(slot) && bytes_le64(slot + 8) % 2 == (uint64_t)i &&
		    (newest == NULL || bytes_le64(slot + 8) > bytes_le64(newest + 8)))
			newest = slot;
	}
	if (newest == NULL)
		return error_set(error, -EBADMSG,
				 "raft state file %s is corrupt: neither of its two records is "
				 "valid. " START_ANEW,
				 file->path);
	file->sequence = bytes_le64(newest + 8);
	state->term = bytes_le64(newest + 16);
	state->vote = bytes_le64(newest + 24);
	state->synced_index = bytes_le64(newest + 32);
	state->pulled_index = bytes_le64(newest + 40);
	state->discarded.term = bytes_le64(newest + DISCARDED_OFFSET);
	state->discarded.index = bytes_le64(newest + DISCARDED_OFFSET + 8);
	return 0;
}

static int write_slots(struct hardstate_file *file, const struct hardstate *state,
		       struct error *error)
{
	uint8_t slots[2 * SLOT_BYTES];
	uint64_t even = file->sequence / 2 * 2 + 2;

	slot_encode(state, even, slots);
	slot_encode(state, even + 1, slots + SLOT_BYTES);
	ssize_t size = pwrite(file->descriptor, slots, sizeof slots, 0);

	if (size != (ssize_t)sizeof slots)
		return error_set_errno(error, size < 0 ? errno : ENOSPC, "cannot write %s",
				       file->path);
	if (fdatasync(file->descriptor) != 0)
		return error_set_errno(error, errno, "cannot sync %s", file->path);
	file->sequence = even + 1;
	file->noted = 0;
	return 0;
}

static int open_descriptor(struct hardstate_file *file, struct error *error)
{
	file->descriptor = open(file->path, O_RDWR | O_CLOEXEC);
	return file->descriptor >= 0 ? 0
				     : error_set_errno(error, errno, "cannot open %s", file->path);
}

static int map_notes(struct hardstate_file *file, struct error *error)
{
	struct stat found;

	if (fstat(file->descriptor, &found) != 0)
		return error_set_errno(error, errno, "cannot stat %s", file->path);
	if (found.st_size != FILE_BYTES)
		return error_set(error, -EBADMSG,
				 "raft state file %s has an invalid size: %lld bytes instead of %d",
				 file->path, (long long)found.st_size, FILE_BYTES);
	void *mapped =
		mmap(NULL, FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file->descriptor, 0);

	if (mapped == MAP_FAILED)
		return error_set_errno(error, errno, "cannot map %s", file->path);
	file->mapped = mapped;
	file->notes = file->mapped + NOTES_OFFSET;
	return 0;
}

/*
 * 1: the file is missing, or empty, because its creation was cut off before anything relied on it. 0: it is
 * there. Or an error.
 */
static int is_missing(const char *path, struct error *error)
{
	struct stat found;

	if (stat(path, &found) == 0)
		return found.st_size == 0;
	return errno == ENOENT
		       ? 1
		       : error_set_errno(error, errno, "cannot check whether %s exists", path);
}

static int create(const char *path, struct error *error)
{
	const struct hardstate nothing = {0};
	uint8_t bytes[FILE_BYTES] = {0};

	slot_encode(&nothing, 0, bytes);
	slot_encode(&nothing, 1, bytes + SLOT_BYTES);
	return file_replace(path, span_of(bytes, sizeof bytes), error);
}

int hardstate_file_open(struct hardstate_file **opened, const char *path, bool create_it,
			struct hardstate *state, struct error *error)
{
	struct hardstate_file *file = memory_zeroed(1, sizeof *file);
	struct hardstate found = {0};
	int status = 0;

	file->path = memory_copy_string(path);
	file->descriptor = -1;
	if (create_it)
		status = is_missing(path, error);
	if (status > 0)
		status = create(path, error);
	if (status == 0)
		status = open_descriptor(file, error);
	if (status == 0)
		status = map_notes(file, error);
	if (status == 0)
		status = read_slots(file, &found, error);
	if (status == 0)
		status = read_notes(file, &found, error);
	/*
	 * What was found may have been written and never synced, by a process that was killed; and one slot
	 * may be damaged.
	 */
	if (status == 0)
		status = write_slots(file, &found, error);
	if (status < 0) {
		hardstate_file_close(file);
		return status;
	}
	*state = found;
	*opened = file;
	return 0;
}

int hardstate_file_peek(const char *path, struct hardstate *state, struct error *error)
{
	uint8_t notes[2 * NOTE_BYTES] = {0};
	struct hardstate_file file = {.descriptor = open(path, O_RDONLY | O_CLOEXEC),
				      .notes = notes};

	if (file.descriptor < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	file.path = memory_copy_string(path);
	/* The notes come first, so that they cannot be newer than the slots. */
	int status = pread(file.descriptor, notes, sizeof notes, NOTES_OFFSET) < 0
			     ? error_set_errno(error, errno, "cannot read %s", path)
			     : read_slots(&file, state, error);

	if (status == 0)
		status = read_notes(&file, state, error);
	close(file.descriptor);
	memory_free(file.path);
	return status;
}

static int save(void *impl, const struct hardstate *state, struct error *error)
{
	ASSERT(impl != NULL);
	return write_slots(impl, state, error);
}

static void note(void *impl, const struct hardstate *state)
{
	struct hardstate_file *file = impl;
	uint8_t *at = file->notes + file->noted % 2 * NOTE_BYTES;
	uint8_t bytes[NOTE_CHECKSUM + 8];

	bytes_set_le64(bytes, file->sequence);
	bytes_set_le64(bytes + 8, ++file->noted);
	bytes_set_le64(bytes + 16, state->synced_index);
	bytes_set_le64(bytes + NOTE_CHECKSUM, checksum64(bytes, NOTE_CHECKSUM));
	memcpy(at, bytes, sizeof bytes);
}

struct hardstate_keeper hardstate_file_keeper(struct hardstate_file *file)
{
	ASSERT(file != NULL);
	return (struct hardstate_keeper){.impl = file, .save = save, .note = note};
}

void hardstate_file_close(struct hardstate_file *file)
{
	if (file == NULL)
		return;
	if (file->mapped != NULL)
		munmap(file->mapped, FILE_BYTES);
	if (file->descriptor >= 0)
		close(file->descriptor);
	memory_free(file->path);
	memory_free(file);
}

int hardstate_note_pulled(const char *path, uint64_t index, struct error *error)
{
	struct hardstate_file *file;
	struct hardstate state;
	int status = hardstate_file_open(&file, path, false, &state, error);

	if (status < 0)
		return status;
	if (index > state.pulled_index) {
		state.pulled_index = index;
		status = save(file, &state, error);
	}
	hardstate_file_close(file);
	return status;
}
