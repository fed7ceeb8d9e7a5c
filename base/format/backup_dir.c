/* The files of a backup directory: their names, their headers, and the state file. */
#include "base/format/backup_dir.h"

#include "base/directory.h"
#include "base/file.h"
#include "base/hex.h"
#include "base/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define STATE_NAME       "state"
#define LOCK_NAME        ".lock"
#define STATE_BYTES      160
#define FULL_PREFIX      "full-"
#define INCREMENT_PREFIX "increment-"
#define SUFFIX           ".annal"
#define NAME_BYTES       64
#define ID_TEXT_BYTES    (2 * BACKUP_CLUSTER_ID_BYTES + 1)

/* ---- names ---- */

static void format_name(bool is_increment, uint64_t after, uint64_t position, char name[NAME_BYTES])
{
	if (is_increment)
		snprintf(name, NAME_BYTES, INCREMENT_PREFIX "%020" PRIu64 "-%020" PRIu64 SUFFIX,
			 after + 1, position);
	else
		snprintf(name, NAME_BYTES, FULL_PREFIX "%020" PRIu64 SUFFIX, position);
}

/* Returns true, and sets the entry's kind and positions, if the name is a standard one. */
static bool parse_name(const char *name, struct backup_entry *entry)
{
	bool is_increment = strncmp(name, INCREMENT_PREFIX, strlen(INCREMENT_PREFIX)) == 0;
	const char *first = strchr(name, '-'), *last = strrchr(name, '-');
	char standard[NAME_BYTES];

	if (first == NULL)
		return false;
	uint64_t after = is_increment ? strtoull(first + 1, NULL, 10) - 1 : 0;
	uint64_t position = strtoull(last + 1, NULL, 10);

	format_name(is_increment, after, position, standard);
	if (strcmp(name, standard) != 0 || (is_increment && after >= position))
		return false;
	*entry = (struct backup_entry){
		.is_increment = is_increment, .after = after, .position = position};
	return true;
}

static bool ends_with(const char *name, const char *suffix)
{
	return strlen(name) >= strlen(suffix) &&
	       strcmp(name + strlen(name) - strlen(suffix), suffix) == 0;
}

static bool is_ignored(const char *name)
{
	return name[0] == '.' || ends_with(name, ".partial") || strcmp(name, STATE_NAME) == 0 ||
	       strcmp(name, STATE_NAME ".new") == 0 || strcmp(name, "lost+found") == 0;
}

void backup_dir_standard_path(const char *dir, bool is_increment, uint64_t after, uint64_t position,
			      char path[PATH_MAX])
{
	char name[NAME_BYTES];

	format_name(is_increment, after, position, name);
	snprintf(path, PATH_MAX, "%s/%s", dir, name);
}

void backup_dir_path(const struct backup_dir *dir, const struct backup_entry *entry,
		     char path[PATH_MAX])
{
	if (dir->is_file)
		snprintf(path, PATH_MAX, "%s", dir->path);
	else if (entry->name != NULL)
		snprintf(path, PATH_MAX, "%s/%s", dir->path, entry->name);
	else
		backup_dir_standard_path(dir->path, entry->is_increment, entry->after,
					 entry->position, path);
}

/* ---- the state file ---- */

static void format_id(const uint8_t id[BACKUP_CLUSTER_ID_BYTES], char text[ID_TEXT_BYTES])
{
	hex_format(span_of(id, BACKUP_CLUSTER_ID_BYTES), text);
	text[ID_TEXT_BYTES - 1] = '\0';
}

static void format_state(const struct backup_dir_state *state, char text[STATE_BYTES])
{
	char id[ID_TEXT_BYTES];

	format_id(state->cluster_id, id);
	snprintf(text, STATE_BYTES,
		 "cluster_id %s\nfirst %" PRIu64 "\nlast %" PRIu64 "\nerasures %" PRIu64 "\n", id,
		 state->first, state->last, state->erasures);
}

int backup_dir_save_state(const char *dir, const struct backup_dir_state *state,
			  struct error *error)
{
	char path[PATH_MAX], text[STATE_BYTES];

	snprintf(path, sizeof path, "%s/" STATE_NAME, dir);
	format_state(state, text);
	return file_replace(path, span_of_string(text), error);
}

static uint64_t number_after(const char *text, const char *label)
{
	const char *at = strstr(text, label);

	return at != NULL ? strtoull(at + strlen(label), NULL, 10) : 0;
}

static int load_state(const char *dir, struct backup_dir_state *state, bool *exists,
		      struct error *error)
{
	char path[PATH_MAX], text[STATE_BYTES] = "", expected[STATE_BYTES];

	snprintf(path, sizeof path, "%s/" STATE_NAME, dir);
	int rc = file_read_text(path, text, sizeof text, error);

	*state = (struct backup_dir_state){0};
	*exists = rc == 0;
	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	state->first = number_after(text, "\nfirst ");
	state->last = number_after(text, "\nlast ");
	state->erasures = number_after(text, "\nerasures ");
	(void)hex_parse(text + strlen("cluster_id "), state->cluster_id, sizeof state->cluster_id);
	format_state(state, expected);
	if (strcmp(text, expected) == 0)
		return 0;
	return error_set(error, -EBADMSG,
			 "%s is truncated or corrupt; it holds no events, so you can delete it",
			 path);
}

/* ---- the lock file ---- */

int backup_dir_lock(const char *dir, struct error *error)
{
	char path[PATH_MAX];
	struct stat lock;

	snprintf(path, sizeof path, "%s/" LOCK_NAME, dir);
	int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);

	if (file < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	if (flock(file, LOCK_EX | LOCK_NB) == 0 && fstat(file, &lock) == 0) {
		/* On a full disk the file stays empty, which also marks an original. */
		if (ftruncate(file, 0) == 0)
			(void)dprintf(file, "%" PRIu64 "\n", (uint64_t)lock.st_ino);
		return file;
	}
	int failed = errno;

	close(file);
	if (failed == EWOULDBLOCK)
		return error_set(error, -EBUSY,
				 "another `annal backup --follow` is writing to %s; stop it, or "
				 "choose another directory",
				 dir);
	return error_set_errno(error, failed, "cannot lock %s", path);
}

bool backup_dir_is_locked(const char *dir, int lock_file)
{
	char path[PATH_MAX];
	struct stat named, locked;

	snprintf(path, sizeof path, "%s/" LOCK_NAME, dir);
	return stat(path, &named) == 0 && fstat(lock_file, &locked) == 0 &&
	       named.st_dev == locked.st_dev && named.st_ino == locked.st_ino;
}

/* Returns true if a follower wrote to this very directory. Earlier releases leave the lock file empty. */
static bool is_original(const char *dir)
{
	char path[PATH_MAX], text[32];
	struct stat lock;

	snprintf(path, sizeof path, "%s/" LOCK_NAME, dir);
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return errno != ENOENT;
	bool is_copy = fgets(text, sizeof text, file) != NULL && fstat(fileno(file), &lock) == 0 &&
		       strtoull(text, NULL, 10) != lock.st_ino;

	fclose(file);
	return !is_copy;
}

/* ---- headers ---- */

void backup_entry_reject(struct backup_entry *entry, enum backup_entry_state state,
			 const char *problem)
{
	memory_free(entry->problem);
	entry->state = state;
	entry->problem = memory_copy_string(problem);
}

static void check_cluster(const struct backup_dir *dir, struct backup_entry *entry)
{
	char path[PATH_MAX], found[ID_TEXT_BYTES], expected[ID_TEXT_BYTES];
	struct error error;

	if (entry->state != BACKUP_ENTRY_GOOD ||
	    memcmp(entry->cluster_id, dir->state.cluster_id, sizeof entry->cluster_id) == 0)
		return;
	backup_dir_path(dir, entry, path);
	format_id(entry->cluster_id, found);
	format_id(dir->state.cluster_id, expected);
	(void)error_set(&error, -EXDEV,
			"%s is foreign: it is a backup of cluster %s, but the directory belongs to "
			"cluster %s",
			path, found, expected);
	backup_entry_reject(entry, BACKUP_ENTRY_FOREIGN, error.message);
}

static void take_header(struct backup_entry *entry, const struct backup_header *header)
{
	if (entry->name != NULL) {
		entry->is_increment = header->is_increment;
		entry->after = header->after;
		entry->position = header->position;
	}
	/* The record's time is the leader's, whose clock may be ahead of the node that made the backup. */
	entry->time_ns =
		header->created > header->last_created ? header->created : header->last_created;
	/* Times are printed in microseconds, and a printed time must select its own restore point. */
	entry->time_ns -= entry->time_ns % 1000;
	entry->made_ns = header->created - header->created % 1000;
	entry->last_created_ns = header->last_created;
	entry->after_hash = header->after_hash;
	entry->hash = header->hash;
	entry->erasures = header->erasures;
	memcpy(entry->cluster_id, header->cluster_id, sizeof entry->cluster_id);
}

/* Returns false for a dangling link, a directory, and anything else that is known not to be a regular file. */
static bool may_be_file(const char *path)
{
	struct stat status;

	return stat(path, &status) == 0 ? S_ISREG(status.st_mode) : errno != ENOENT;
}

void backup_dir_inspect(const struct backup_dir *dir, struct backup_entry *entry)
{
	struct backup_header header = {0};
	struct error error;
	char path[PATH_MAX];

	if (entry->state != BACKUP_ENTRY_UNREAD)
		return;
	backup_dir_path(dir, entry, path);
	if (entry->name != NULL && !may_be_file(path)) {
		(void)error_set(&error, -EINVAL, "%s is foreign: it is not a file, and is ignored",
				path);
		backup_entry_reject(entry, BACKUP_ENTRY_UNRELATED, error.message);
		return;
	}
	int rc = backup_file_peek(path, &header, &error);

	take_header(entry, &header);
	entry->state = BACKUP_ENTRY_GOOD;
	if (rc != 0 && !error_may_pass(rc) && header.level == 0 && !ends_with(path, SUFFIX)) {
		(void)error_set(&error, rc,
				"%s is foreign: it is not a backup file, and is ignored", path);
		backup_entry_reject(entry, BACKUP_ENTRY_UNRELATED, error.message);
	} else if (rc != 0) {
		backup_entry_reject(entry, BACKUP_ENTRY_BAD, error.message);
	} else if (dir->has_state) {
		check_cluster(dir, entry);
	}
	if (entry->state == BACKUP_ENTRY_GOOD &&
	    (header.is_increment != entry->is_increment || header.after != entry->after ||
	     header.position != entry->position)) {
		(void)error_set(&error, -EBADMSG,
				"%s does not match its name: it holds positions %" PRIu64
				" to %" PRIu64,
				path, header.after + 1, header.position);
		backup_entry_reject(entry, BACKUP_ENTRY_BAD, error.message);
	}
}

void backup_dir_inspect_all(struct backup_dir *dir)
{
	uint64_t votes = 0;

	for (size_t i = 0; i < dir->count; i++)
		backup_dir_inspect(dir, &dir->entries[i]);
	if (dir->has_state)
		return;
	for (size_t i = 0; i < dir->count; i++) { /* Boyer and Moore's majority vote */
		const struct backup_entry *entry = &dir->entries[i];

		if (entry->state != BACKUP_ENTRY_GOOD)
			continue;
		if (votes == 0)
			memcpy(dir->state.cluster_id, entry->cluster_id, sizeof entry->cluster_id);
		if (memcmp(dir->state.cluster_id, entry->cluster_id, sizeof entry->cluster_id) == 0)
			votes++;
		else
			votes--;
	}
	for (size_t i = 0; i < dir->count; i++)
		check_cluster(dir, &dir->entries[i]);
}

/* ---- listing ---- */

int backup_dir_compare_entries(const void *a, const void *b)
{
	const struct backup_entry *left = a, *right = b;

	if (left->position != right->position)
		return left->position < right->position ? -1 : 1;
	if (left->is_increment != right->is_increment)
		return left->is_increment ? -1 : 1;
	return (left->after > right->after) - (left->after < right->after);
}

static int read_names(struct backup_dir *dir, struct error *error)
{
	struct directory listed;
	int rc = directory_list(&listed, dir->path, error);

	if (rc != 0)
		return rc;
	dir->entries = memory_zeroed(listed.count + 1, sizeof *dir->entries);
	for (size_t i = 0; i < listed.count; i++) {
		if (is_ignored(listed.names[i]))
			continue;
		struct backup_entry *entry = &dir->entries[dir->count++];

		if (!parse_name(listed.names[i], entry)) {
			entry->name = memory_copy_string(listed.names[i]);
			backup_dir_inspect(dir, entry);
		}
	}
	directory_close(&listed);
	qsort(dir->entries, dir->count, sizeof *dir->entries, backup_dir_compare_entries);
	return 0;
}

static void drop_last(struct backup_dir *dir)
{
	dir->count--;
	memory_free(dir->entries[dir->count].name);
	memory_free(dir->entries[dir->count].problem);
}

int backup_dir_list(struct backup_dir *dir, const char *path, struct error *error)
{
	struct backup_dir_state later = {0};
	bool exists;

	*dir = (struct backup_dir){.path = path};
	if (strlen(path) > BACKUP_DIR_PATH_BYTES_MAX)
		return error_set(error, -EINVAL, "the path of the backup directory is too long");
	int rc = load_state(path, &dir->state, &dir->has_state, error);

	/* The listing says better that the path is not a directory. */
	if (rc == 0 || rc == -ENOTDIR)
		rc = read_names(dir, error);
	if (rc == 0)
		rc = load_state(path, &later, &exists, error);
	if (rc != 0 || !dir->has_state)
		return rc;
	/* The listing may have skipped some of the files that a follower added meanwhile, so all of them are left out. */
	while (later.last != dir->state.last && dir->count > 0 &&
	       dir->entries[dir->count - 1].position > dir->state.last)
		drop_last(dir);
	if (!is_original(path))
		backup_dir_fit_state(dir);
	return 0;
}

int backup_dir_list_later(struct backup_dir *dir, const char *path,
			  const struct backup_header *header, struct error *error)
{
	*dir = (struct backup_dir){.path = path};
	if (strlen(path) > BACKUP_DIR_PATH_BYTES_MAX)
		return error_set(error, -EINVAL, "the path of the backup directory is too long");
	/* The directory can be any, with an unrelated file named `state`. */
	if (load_state(path, &dir->state, &dir->has_state, error) != 0 ||
	    memcmp(dir->state.cluster_id, header->cluster_id, sizeof header->cluster_id) != 0) {
		dir->has_state = false;
		dir->state = (struct backup_dir_state){0};
		memcpy(dir->state.cluster_id, header->cluster_id, sizeof header->cluster_id);
	}
	int rc = read_names(dir, error);
	size_t kept = 0;

	for (size_t i = 0; i < dir->count; i++) {
		struct backup_entry *entry = &dir->entries[i];

		backup_dir_inspect(dir, entry);
		const bool lacks_header = entry->state == BACKUP_ENTRY_BAD && entry->name != NULL &&
					  entry->position == 0 && ends_with(entry->name, SUFFIX);

		if (lacks_header || (entry->position > header->position &&
				     memcmp(entry->cluster_id, header->cluster_id,
					    sizeof header->cluster_id) == 0)) {
			dir->entries[kept++] = *entry;
		} else {
			memory_free(entry->name);
			memory_free(entry->problem);
		}
	}
	dir->count = kept;
	return rc;
}

void backup_dir_of_file(struct backup_dir *dir, const char *path,
			const struct backup_header *header)
{
	struct backup_entry *entry = memory_zeroed(1, sizeof *entry);

	*entry =
		(struct backup_entry){.name = memory_copy_string(path), .state = BACKUP_ENTRY_GOOD};
	take_header(entry, header);
	*dir = (struct backup_dir){.path = path, .entries = entry, .count = 1, .is_file = true};
}

void backup_dir_close(struct backup_dir *dir)
{
	while (dir->count > 0)
		drop_last(dir);
	memory_free(dir->entries);
	memory_free(dir->mismatch);
	dir->entries = NULL;
	dir->mismatch = NULL;
}
