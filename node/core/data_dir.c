/* Checks, makes, locks and marks the data folder. */
#include "node/core/data_dir.h"

#include "base/assert.h"
#include "base/directory.h"
#include "base/file.h"
#include "base/log.h"
#include "base/settings/settings.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define PATH_BYTES (SETTING_TEXT_BYTES + 16)

static void path_in(const char *dir, const char *name, char path[PATH_BYTES])
{
	int size = snprintf(path, PATH_BYTES, "%s/%s", dir, name);

	ASSERT(size > 0 && size < PATH_BYTES);
}

/* A new volume may have hidden entries that cannot be deleted, such as .snapshot or .zfs. */
static bool is_of_volume(const char *name)
{
	return name[0] == '.' || strcmp(name, "lost+found") == 0;
}

/* Gets the name of an entry that a new volume would not have, or "", and whether the directory has a node's data. */
static int scan_entries(const char *dir, char other[NAME_MAX + 1], bool *is_ours,
			struct error *error)
{
	struct directory listed;
	int status = directory_list(&listed, dir, error);

	other[0] = '\0';
	*is_ours = false;
	for (size_t i = 0; i < listed.count; i++) {
		const char *name = listed.names[i];

		if (!is_of_volume(name))
			snprintf(other, NAME_MAX + 1, "%s", name);
		*is_ours |= strcmp(name, "lock") == 0 || strcmp(name, "store") == 0;
	}
	directory_close(&listed);
	return status == 0
		       ? 0
		       : error_set_errno(error, -status, "cannot read the data directory %s", dir);
}

/* Returns 0 if the directory is empty or holds the data of a node. */
static int check_entries(const char *dir, struct error *error)
{
	char other[NAME_MAX + 1];
	bool is_ours;
	int status = scan_entries(dir, other, &is_ours, error);

	if (status != 0 || is_ours || other[0] == '\0')
		return status;
	return error_set(error, -EEXIST,
			 "%s is not empty and is not an annald data directory: it contains '%s'; "
			 "use an empty directory",
			 dir, other);
}

static int lock_file(const char *path, int flags, int *lock_fd, struct error *error)
{
	char pid[32] = "";
	int fd = open(path, O_RDWR | O_CLOEXEC | flags, 0600);

	if (fd < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	if (flock(fd, LOCK_EX | LOCK_NB) == 0) {
		*lock_fd = fd;
		return 0;
	}
	int problem = errno;
	ssize_t size = pread(fd, pid, sizeof pid - 1, 0);

	close(fd);
	if (problem != EWOULDBLOCK)
		return error_set_errno(error, problem, "cannot lock %s", path);
	pid[size > 0 ? strcspn(pid, "\n") : 0] = '\0';
	return error_set(error, -EBUSY,
			 "%s: the data directory is in use by another annald process (PID %s)",
			 path, pid[0] != '\0' ? pid : "unknown");
}

/* The first line of a file; empty when there is no file. */
static int read_line(const char *path, char *line, size_t room, struct error *error)
{
	int status = file_read_text(path, line, room, error);

	line[strcspn(line, "\n")] = '\0';
	return status == -ENOENT ? 0 : status;
}

int data_dir_cluster(const char *path, char *name, size_t size, struct error *error)
{
	char name_path[PATH_BYTES];

	path_in(path, "cluster", name_path);
	return read_line(name_path, name, size, error);
}

/* 0 also when the folder has no cluster name yet. */
static int check_name(const char *path, const char *cluster_name, struct error *error)
{
	char name[SETTING_TEXT_BYTES + 1];
	int status = data_dir_cluster(path, name, sizeof name, error);

	if (status != 0 || name[0] == '\0' || strcmp(name, cluster_name) == 0)
		return status;
	return error_set(error, -EXDEV,
			 "data directory %s belongs to cluster \"%.100s\", but cluster-name is set "
			 "to \"%.100s\"",
			 path, name, cluster_name);
}

/*
 * Refuses a folder that was left in the middle of a restore or a recovery, unless `mark` says that the same is to
 * go on.
 */
static int check_mark(const char *path, const char *mark, struct error *error)
{
	char mark_path[PATH_BYTES], found[32];

	path_in(path, "unfinished", mark_path);
	int status = read_line(mark_path, found, sizeof found, error);

	/* The mark is empty when it was cut off before anything was done to the folder. */
	if (status != 0 || found[0] == '\0' || (mark != NULL && strcmp(found, mark) == 0))
		return status;
	if (strcmp(found, DATA_DIR_RECOVER) == 0)
		return error_set(error, -EUCLEAN,
				 "%s: a previous recovery of this directory was not finished; run "
				 "the same annald recover command again",
				 path);
	return error_set(error, -EUCLEAN,
			 "%s: a restore into this directory was not finished, so its data is "
			 "incomplete; remove the directory and restore again",
			 path);
}

int data_dir_check_finished(const char *path, struct error *error)
{
	return check_mark(path, NULL, error);
}

int data_dir_check_marked(const char *path, const char *cluster_name, const char *mark,
			  int *lock_fd, struct error *error)
{
	char lock_path[PATH_BYTES];
	int status = check_entries(path, error);

	*lock_fd = -1;
	if (status != 0)
		return status == -ENOENT ? 0 : status;
	status = check_name(path, cluster_name, error);
	if (status == 0)
		status = check_mark(path, mark, error);
	if (status != 0)
		return status;
	if (access(path, W_OK | X_OK) != 0)
		return error_set_errno(error, errno,
				       "user ID %u cannot write to the data directory %s",
				       (unsigned)getuid(), path);
	path_in(path, "lock", lock_path);
	status = lock_file(lock_path, 0, lock_fd, error);
	return status == -ENOENT ? 0 : status;
}

static int check_not_diverged(const char *path, struct error *error)
{
	char mark_path[PATH_BYTES], evidence[160];

	path_in(path, "diverged", mark_path);
	int status = file_exists(mark_path, error);

	if (status <= 0)
		return status;
	status = read_line(mark_path, evidence, sizeof evidence, error);
	if (status != 0)
		return status;
	return error_set(error, -EUCLEAN, "%s: " DATA_DIR_DIVERGED_FORMAT, mark_path, evidence);
}

int data_dir_check(const char *path, const char *cluster_name, int *lock_fd, struct error *error)
{
	int status = check_not_diverged(path, error);

	*lock_fd = -1;
	if (status == -EACCES) /* the directory itself may be the cause */
		error_prefix(error, "cannot read the data directory %s", path);
	return status != 0 ? status
			   : data_dir_check_marked(path, cluster_name, NULL, lock_fd, error);
}

int data_dir_mark_diverged(const char *path, const char *evidence, struct error *error)
{
	char mark_path[PATH_BYTES];

	path_in(path, "diverged", mark_path);
	return file_replace(mark_path, span_of_string(evidence), error);
}

int data_dir_is_corrupt(const char *path, struct error *error)
{
	char mark_path[PATH_BYTES];

	path_in(path, "corrupt", mark_path);
	int status = file_exists(mark_path, error);

	/* The marker's name would suggest that corruption was found. */
	return status >= 0 ? status
			   : error_set_errno(error, -status, "cannot check the marker files in %s",
					     path);
}

int data_dir_mark_corrupt(const char *path, struct error *error)
{
	char mark_path[PATH_BYTES];

	path_in(path, "corrupt", mark_path);
	return data_dir_is_corrupt(path, error) > 0
		       ? 0
		       : file_replace(mark_path, span_of_string(""), error);
}

int data_dir_lock_to_read(const char *path, int *lock_fd, struct error *error)
{
	char lock_path[PATH_BYTES];

	*lock_fd = -1;
	path_in(path, "lock", lock_path);
	int status = lock_file(lock_path, 0, lock_fd, error);

	return status == -EBUSY || (error_may_pass(status) && status != -ENOLCK) ? status : 0;
}

int data_dir_check_empty(const char *path, struct error *error)
{
	char other[NAME_MAX + 1];
	bool is_ours;
	int status = scan_entries(path, other, &is_ours, error);

	if (other[0] == '\0')
		return status == -ENOENT ? 0 : status;
	return error_set(error, -ENOTEMPTY,
			 "%s is not empty: it contains '%s'; use a directory that is empty or does "
			 "not exist yet",
			 path, other);
}

/* The new folder's name is on disk when this returns: without it a power cut would take all that is in the folder. */
static int make_directory(const char *path, mode_t mode, struct error *error)
{
	if (mkdir(path, mode) == 0)
		return file_sync_parent(path, error);
	return errno == EEXIST ? 0 : error_set_errno(error, errno, "cannot create %s", path);
}

/* Makes the folder, and those above it that are missing. */
static int make_directories(const char *path, struct error *error)
{
	char part[PATH_BYTES];

	snprintf(part, sizeof part, "%s", path);
	for (char *slash = strchr(part + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		int status = make_directory(part, 0755, error);

		if (status < 0)
			return status;
		*slash = '/';
	}
	return make_directory(path, 0700, error);
}

/*
 * btrfs writes each change elsewhere, so that a full disk also refuses to change what is there: a page that is
 * mapped would end the process, and the log, which is made in advance, would be no use. What is made in the folder
 * from now on is changed in place.
 */
static void change_in_place(const char *path)
{
	struct statfs found;
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), flags;

	if (fd < 0)
		return;
	if (fstatfs(fd, &found) == 0 && found.f_type == BTRFS_SUPER_MAGIC &&
	    ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) == 0) {
		flags |= FS_NOCOW_FL;
		if (ioctl(fd, FS_IOC_SETFLAGS, &flags) != 0)
			log_warn("node", "cannot disable copy-on-write for the data directory",
				 "path=%s reason=\"%s\"", path, strerror(errno));
	}
	close(fd);
}

/* A crash may cut the line short. That does no harm: an empty mark counts as none. */
static int write_line(int fd, const char *path, const char *line, struct error *error)
{
	if (ftruncate(fd, 0) != 0 || dprintf(fd, "%s\n", line) < 0)
		return error_set_errno(error, errno, "cannot write %s", path);
	return 0;
}

static int write_name(const char *path, const char *cluster_name, struct error *error)
{
	char name_path[PATH_BYTES], line[SETTING_TEXT_BYTES + 1];

	path_in(path, "cluster", name_path);
	int status = file_exists(name_path, error);

	if (status != 0)
		return status < 0 ? status : 0;
	/* The lock file identifies a data directory, so it must be durable before any other file. */
	status = file_sync_directory(path, error);
	snprintf(line, sizeof line, "%s\n", cluster_name);
	return status != 0 ? status : file_replace(name_path, span_of_string(line), error);
}

/* The process ID only serves error messages, so a full disk must not prevent the start. Overwriting needs no new block. */
static int write_process_id(int fd, const char *path, struct error *error)
{
	char line[32];
	int size = snprintf(line, sizeof line, "%ld\n", (long)getpid());

	if ((pwrite(fd, line, (size_t)size, 0) >= 0 && ftruncate(fd, size) == 0) ||
	    errno == ENOSPC || errno == EDQUOT)
		return 0;
	return error_set_errno(error, errno, "cannot write %s", path);
}

int data_dir_make(const char *path, const char *cluster_name, int *lock_fd, struct error *error)
{
	char lock_path[PATH_BYTES];
	int status = make_directories(path, error);

	if (status != 0)
		return status;
	change_in_place(path);
	path_in(path, "lock", lock_path);
	if (*lock_fd < 0)
		status = lock_file(lock_path, O_CREAT, lock_fd, error);
	if (status != 0)
		return status;
	status = write_process_id(*lock_fd, lock_path, error);
	if (status != 0)
		return status;
	return write_name(path, cluster_name, error);
}

/* ---- the mark ---- */

int data_dir_mark(const char *path, const char *mark, struct error *error)
{
	char mark_path[PATH_BYTES];

	path_in(path, "unfinished", mark_path);
	int fd = open(mark_path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd < 0)
		return error_set_errno(error, errno, "cannot create %s", mark_path);
	int status = write_line(fd, mark_path, mark, error);

	/* The descriptor that wrote syncs: another one might not learn that the write failed. */
	if (status == 0 && fsync(fd) != 0)
		status = error_set_errno(error, errno, "cannot sync %s", mark_path);
	status = file_close_written(fd, mark_path, status, error);
	return status != 0 ? status : file_sync_directory(path, error);
}

int data_dir_unmark(const char *path, struct error *error)
{
	char mark_path[PATH_BYTES];
	int status = file_sync_directory(path, error);

	path_in(path, "unfinished", mark_path);
	if (status == 0 && unlink(mark_path) != 0)
		status = error_set_errno(error, errno, "cannot remove %s", mark_path);
	return status != 0 ? status : file_sync_directory(path, error);
}

/* ---- whose it is ---- */

void data_dir_find_owner(const char *path, struct data_dir_owner *owner)
{
	char above[PATH_BYTES];
	struct stat found;

	*owner = (struct data_dir_owner){0};
	snprintf(above, sizeof above, "%s", path);
	while (stat(above, &found) != 0) {
		char *slash = strrchr(above, '/');

		if (errno != ENOENT)
			owner->problem = errno;
		if (errno != ENOENT || strcmp(above, ".") == 0 || slash == above)
			return;
		if (slash != NULL)
			*slash = '\0';
		else
			snprintf(above, sizeof above, ".");
	}
	*owner = (struct data_dir_owner){.user = found.st_uid, .group = found.st_gid};
}

static int give_one(void *arg, const char *path, const struct stat *found, struct error *error)
{
	const struct data_dir_owner *owner = arg;

	if (found->st_uid != 0 || lchown(path, owner->user, owner->group) == 0)
		return 0;
	int status = error_set_errno(error, errno, "cannot change the owner of %s from root", path);

	if (status != -EPERM && status != -EINVAL && status != -EROFS)
		return status;
	fprintf(stderr, "annald: %s\n", error->message);
	return 0;
}

int data_dir_give_to_owner(const char *path, const struct data_dir_owner *owner,
			   struct error *error)
{
	struct data_dir_owner wanted = *owner;

	if (geteuid() != 0)
		return 0;
	if (owner->problem != 0)
		return error_set_errno(error, owner->problem, "cannot find the owner of %s", path);
	int status = owner->user == 0
			     ? 0
			     : directory_walk(path, DIRECTORY_ONE_DEVICE, give_one, &wanted, error);

	return status == -ENOENT ? 0 : status;
}
