#include "client/tool/shared/replace.h"

#include "base/file.h"
#include "base/random.h"
#include "client/tool/shared/tool.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define LINKS_MAX 40

/*
 * Follows symbolic links, even to a missing file. Returns 1 at the end of the chain, 0 at a link in /proc, which stands for an open
 * descriptor, and -1 with errno set.
 */
static int follow_links(char path[PATH_MAX])
{
	struct stat proc = {0}, link;
	char text[PATH_MAX];

	if (lstat("/proc/self", &proc) != 0 && error_may_pass(-errno))
		return -1;
	for (int i = 0; i < LINKS_MAX; i++) {
		ssize_t size = readlink(path, text, sizeof text);

		if (size <= 0)
			return errno == EINVAL || errno == ENOENT ? 1 : -1;
		const char *slash = strrchr(path, '/');
		size_t kept = text[0] == '/' || slash == NULL ? 0 : (size_t)(slash + 1 - path);

		if (lstat(path, &link) != 0)
			return -1;
		if (link.st_dev == proc.st_dev)
			return 0;
		errno = ENAMETOOLONG;
		if (kept + (size_t)size >= PATH_MAX)
			return -1;
		memcpy(path + kept, text, (size_t)size);
		path[kept + (size_t)size] = '\0';
	}
	errno = ELOOP;
	return -1;
}

FILE *tool_replace_open(struct tool_replacement *replacement, const char *path)
{
	struct stat old;
	bool exists = stat(path, &old) == 0;

	replacement->part[0] = '\0';
	if (!exists && errno != ENOENT)
		return NULL;
	snprintf(replacement->target, PATH_MAX, "%s", path);
	int is_named = exists && !S_ISREG(old.st_mode) ? 0 : follow_links(replacement->target);

	if (is_named <= 0)
		return is_named == 0 ? fopen(path, "ae") : NULL;
	/* The name is unique, so that overlapping commands never publish each other's contents. */
	const char *slash = strrchr(replacement->target, '/');
	int directory_size = slash == NULL ? 0 : (int)(slash + 1 - replacement->target);

	errno = ENAMETOOLONG;
	if (snprintf(replacement->part, PATH_MAX, "%.*sannal-%016" PRIx64 ".part", directory_size,
		     replacement->target, random_u64()) >= PATH_MAX ||
	    (exists && access(path, W_OK) != 0))
		return NULL;
	int part = open(replacement->part, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	return part < 0 ? NULL : fdopen(part, "w");
}

/* Treats a file system without extended attributes like a file without them. */
static ssize_t size_or_none(ssize_t size)
{
	return size < 0 && errno == ENOTSUP ? 0 : size;
}

/* Setting an attribute can be forbidden even if it has that value already, as for an SELinux label. */
static bool copy_attribute(const char *target, const char *name, int part)
{
	static char value[XATTR_SIZE_MAX], own[XATTR_SIZE_MAX];
	ssize_t size = getxattr(target, name, value, sizeof value);

	return size >= 0 && ((fgetxattr(part, name, own, sizeof own) == size &&
			      memcmp(own, value, (size_t)size) == 0) ||
			     fsetxattr(part, name, value, (size_t)size, 0) == 0);
}

/* Keeps the reason of a failed step in *problem. A failure that may pass takes precedence over a lasting one. */
static void note_step(bool has_succeeded, int *problem)
{
	if (!has_succeeded && !error_may_pass(-*problem))
		*problem = errno;
}

/* Gives the part as many of the old file's attributes as this user may set. Returns 0 if it has all of them, or else an errno. */
static int imitate(const char *target, const struct stat *old, int part)
{
	static char names[XATTR_LIST_MAX];
	ssize_t size = size_or_none(flistxattr(part, names, sizeof names));
	int problem = size < 0 ? errno : 0;

	/* The part may have inherited an ACL from its directory. */
	for (ssize_t at = 0; at < size; at += (ssize_t)strlen(names + at) + 1)
		note_step(getxattr(target, names + at, NULL, 0) >= 0 ||
				  (errno == ENODATA && fremovexattr(part, names + at) == 0),
			  &problem);
	size = size_or_none(listxattr(target, names, sizeof names));
	note_step(size >= 0, &problem);
	for (ssize_t at = 0; at < size; at += (ssize_t)strlen(names + at) + 1)
		note_step(copy_attribute(target, names + at, part), &problem);
	bool has_owner = fchown(part, old->st_uid, old->st_gid) == 0;

	note_step(has_owner, &problem);
	bool has_group = has_owner || fchown(part, (uid_t)-1, old->st_gid) == 0;

	note_step(fchmod(part, old->st_mode & (has_owner   ? 07777
					       : has_group ? 0777
							   : 0707)) == 0,
		  &problem);
	return problem;
}

/* The space is reserved first, so that a full disk does not destroy the old contents. Sets *is_touched before it changes them. */
static bool overwrite(const char *target, int part, bool *is_touched)
{
	off_t size = lseek(part, 0, SEEK_END), at = 0;
	int file = size >= 0 ? open(target, O_WRONLY | O_CLOEXEC) : -1;

	if (file < 0)
		return false;
	(void)flock(file,
		    LOCK_EX); /* overlapping commands take turns, where the file system can lock */
	bool is_written = size == 0 || fallocate(file, FALLOC_FL_KEEP_SIZE, 0, size) == 0 ||
			  errno == EOPNOTSUPP;

	*is_touched = is_written;
	while (is_written && at < size)
		is_written = sendfile(file, part, &at, (size_t)(size - at)) > 0;
	is_written = is_written && ftruncate(file, size) == 0 && fsync(file) == 0;
	return close(file) == 0 && is_written;
}

static bool publish(const struct tool_replacement *replacement, int part, bool *is_touched)
{
	struct error error;
	struct stat old;
	bool exists = stat(replacement->target, &old) == 0;

	if (!exists && errno != ENOENT)
		return false;
	bool has_links =
		exists && old.st_nlink > 1; /* an archived copy, which must not be overwritten */
	int problem = exists ? imitate(replacement->target, &old, part) : 0;

	errno = problem;
	if (error_may_pass(-problem))
		return false;
	if (problem != 0 && !has_links)
		return overwrite(replacement->target, part, is_touched);
	if (exists && !tool_sync_output(part)) /* the new attributes */
		return false;
	/* EBUSY means that the file is a mount point. */
	if (rename(replacement->part, replacement->target) != 0)
		return errno == EBUSY && !has_links &&
		       overwrite(replacement->target, part, is_touched);
	if (has_links)
		tool_complain("export: warning: the other hard links to %s keep its old contents; "
			      "use a symbolic link for a name that must follow this file",
			      replacement->target);
	errno = -file_sync_name(replacement->target, part, &error);
	return errno == 0;
}

bool tool_sync_output(int file)
{
	/* EROFS is an error: ext4 reports it after a disk failure. */
	return fsync(file) == 0 || errno == EINVAL || errno == ENOTSUP;
}

/* `problem` is an errno, or 0 if the part is complete and closed. Returns the same for the whole replacement. */
static int finish_part(const struct tool_replacement *replacement, int part, int problem)
{
	bool is_touched = false;

	if (problem == 0 && !publish(replacement, part, &is_touched))
		problem = errno;
	if (problem != 0 && is_touched)
		tool_complain("%s may be partly overwritten; the complete new contents are in %s",
			      replacement->target, replacement->part);
	else if (unlink(replacement->part) != 0 && errno != ENOENT)
		tool_complain("warning: cannot remove %s: %s", replacement->part, strerror(errno));
	if (part >= 0 && close(part) != 0 && problem == 0)
		problem = errno;
	return problem;
}

bool tool_replace_close(const struct tool_replacement *replacement, FILE *file, bool is_complete)
{
	bool has_part = replacement->part[0] != '\0';
	bool is_written = is_complete && fflush(file) == 0 && tool_sync_output(fileno(file));
	/* The stream is closed before it is published, because some file systems report a failed write only then. */
	int part = is_written && has_part ? fcntl(fileno(file), F_DUPFD_CLOEXEC, 0) : -1;
	int problem = 0;

	if (!is_written || (has_part && part < 0))
		problem = errno != 0 ? errno : EIO;
	if (fclose(file) != 0 && problem == 0)
		problem = errno;
	errno = has_part ? finish_part(replacement, part, problem) : problem;
	return errno == 0;
}
