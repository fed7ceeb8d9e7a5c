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

/* Follows symbolic links, even to a missing file. Returns false at one in /proc, which stands for an open descriptor. */
static bool follow_links(char path[PATH_MAX])
{
	struct stat proc = {0}, link;
	char text[PATH_MAX];

	(void)lstat("/proc/self", &proc);
	for (int i = 0; i < LINKS_MAX; i++) {
		ssize_t size = readlink(path, text, sizeof text);

		if (size <= 0)
			return true;
		const char *slash = strrchr(path, '/');
		size_t kept = text[0] == '/' || slash == NULL ? 0 : (size_t)(slash + 1 - path);

		if (lstat(path, &link) != 0 || link.st_dev == proc.st_dev ||
		    kept + (size_t)size >= PATH_MAX)
			return false;
		memcpy(path + kept, text, (size_t)size);
		path[kept + (size_t)size] = '\0';
	}
	return false;
}

FILE *tool_replace_open(struct tool_replacement *replacement, const char *path)
{
	struct stat old;
	bool exists = stat(path, &old) == 0;

	replacement->part[0] = '\0';
	snprintf(replacement->target, PATH_MAX, "%s", path);
	if ((exists && !S_ISREG(old.st_mode)) || !follow_links(replacement->target))
		return fopen(path, "ae");
	/* The name is unique, so that overlapping commands never publish each other's contents. */
	const char *slash = strrchr(replacement->target, '/');
	int directory_size = slash == NULL ? 0 : (int)(slash + 1 - replacement->target);

	errno = ENAMETOOLONG;
	if (snprintf(replacement->part, PATH_MAX, "%.*sannal-%016" PRIx64 ".part", directory_size,
		     replacement->target, random_u64()) >= PATH_MAX ||
	    (exists && access(path, W_OK) != 0))
		return NULL;
	int part = open(replacement->part, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC,
			exists ? 0600 : 0666);

	return part < 0 ? NULL : fdopen(part, "w");
}

/* Gives the part the old file's owner and permissions. Returns false if renaming it would still change something. */
static bool imitate(const char *target, const struct stat *old, int part)
{
	return listxattr(target, NULL, 0) <= 0 && flistxattr(part, NULL, 0) <= 0 &&
	       fchown(part, old->st_uid, old->st_gid) == 0 &&
	       fchmod(part, old->st_mode & 07777) == 0;
}

/* Gives the part as many of the old file's attributes as this user may set. */
static void copy_attributes(const char *target, const struct stat *old, int part)
{
	static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
	ssize_t size = listxattr(target, names, sizeof names);

	for (ssize_t at = 0; at < size; at += (ssize_t)strlen(names + at) + 1) {
		ssize_t value_size = getxattr(target, names + at, value, sizeof value);

		if (value_size >= 0)
			(void)fsetxattr(part, names + at, value, (size_t)value_size, 0);
	}
	bool has_group = fchown(part, old->st_uid, old->st_gid) == 0 ||
			 fchown(part, (uid_t)-1, old->st_gid) == 0;

	(void)fchmod(part, old->st_mode & (has_group ? 0777 : 0707));
}

/* The space is reserved first, so that a full disk does not destroy the old contents. */
static bool overwrite(const char *target, int part)
{
	off_t size = lseek(part, 0, SEEK_END), at = 0;
	int file = open(target, O_WRONLY | O_CLOEXEC);

	if (file < 0)
		return false;
	(void)flock(file,
		    LOCK_EX); /* overlapping commands take turns, where the file system can lock */
	bool is_written = size == 0 || fallocate(file, FALLOC_FL_KEEP_SIZE, 0, size) == 0 ||
			  errno == EOPNOTSUPP;

	while (is_written && at < size)
		is_written = sendfile(file, part, &at, (size_t)(size - at)) > 0;
	is_written = is_written && ftruncate(file, size) == 0 && fsync(file) == 0;
	return close(file) == 0 && is_written;
}

static bool publish(const struct tool_replacement *replacement, int part)
{
	struct error error;
	struct stat old;
	bool exists = stat(replacement->target, &old) == 0;
	bool has_links =
		exists && old.st_nlink > 1; /* an archived copy, which must not be overwritten */

	if (has_links)
		copy_attributes(replacement->target, &old, part);
	else if (exists && !imitate(replacement->target, &old, part))
		return overwrite(replacement->target, part);
	if (exists && !tool_sync_output(part)) /* the new attributes */
		return false;
	/* EBUSY means that the file is a mount point. */
	if (rename(replacement->part, replacement->target) != 0)
		return errno == EBUSY && !has_links && overwrite(replacement->target, part);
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

bool tool_replace_close(const struct tool_replacement *replacement, FILE *file, bool is_complete)
{
	bool has_part = replacement->part[0] != '\0';
	bool is_done = is_complete && fflush(file) == 0 && tool_sync_output(fileno(file)) &&
		       (!has_part || publish(replacement, fileno(file)));
	int problem = errno;

	(void)fclose(file);
	if (has_part)
		(void)unlink(replacement->part);
	errno = problem;
	return is_done;
}
