#include "base/file.h"

#include "base/checksum.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

void file_fill_standard_streams(void)
{
	for (int stream = STDIN_FILENO; stream <= STDERR_FILENO; stream++)
		if (fcntl(stream, F_GETFD) < 0 && errno == EBADF)
			/* open() takes the lowest free number, which is this one. */
			(void)open("/dev/null", stream == STDIN_FILENO ? O_WRONLY : O_RDONLY);
}

static int stdout_problem; /* the first errno, or 0 */
static bool stdout_is_closed;

void file_flush_stdout(void)
{
	if (fflush(stdout) != 0 && stdout_problem == 0)
		stdout_problem = errno;
}

bool file_close_stdout(void)
{
	const int earlier = errno != 0 ? errno : EIO;

	file_flush_stdout();
	if (ferror(stdout) && stdout_problem == 0)
		stdout_problem = earlier;
	if (!stdout_is_closed && close(STDOUT_FILENO) != 0 && stdout_problem == 0)
		stdout_problem = errno;
	stdout_is_closed = true;
	file_fill_standard_streams();
	clearerr(stdout);
	errno = stdout_problem;
	stdout_problem = 0;
	return errno == 0;
}

int file_sync_directory(const char *directory, struct error *error)
{
	int file = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int status = 0;

	if (file < 0)
		return error_set_errno(error, errno, "cannot open the directory %s", directory);
	if (fsync(file) != 0)
		status = error_set_errno(error, errno, "cannot sync the directory %s", directory);
	close(file);
	return status;
}

int file_sync_parent(const char *path, struct error *error)
{
	char directory[PATH_MAX];
	const char *slash = strrchr(path, '/');

	if (slash == NULL)
		return file_sync_directory(".", error);
	if ((size_t)(slash - path) + 1 >= sizeof directory)
		return error_set(error, -ENAMETOOLONG,
				 "the path '%.100s…' is too long; use a shorter path", path);
	memcpy(directory, path, (size_t)(slash - path) + 1);
	directory[slash - path + 1] = '\0';
	return file_sync_directory(directory, error);
}

int file_sync_name(const char *path, int file, struct error *error)
{
	int status = file_sync_parent(path, error);

	if (status != -EACCES && status != -EPERM && status != -EINVAL && status != -ENOTSUP)
		return status;
	return syncfs(file) == 0 ? 0 : error_set_errno(error, errno, "cannot sync %s", path);
}

int file_make_directory(const char *path, unsigned mode, struct error *error)
{
	char sibling[PATH_MAX];

	/* The text of a path such as "." or "backups/" does not name its parent. */
	if ((size_t)snprintf(sibling, sizeof sibling, "%s/../.", path) >= sizeof sibling)
		return error_set(error, -ENAMETOOLONG,
				 "the path '%.100s…' is too long; use a shorter path", path);
	if (mkdir(path, mode) != 0 && errno != EEXIST)
		return error_set_errno(error, errno, "cannot create %s", path);
	int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (directory < 0)
		return error_set_errno(error, errno, "cannot open the directory %s", path);
	int status = file_sync_name(sibling, directory, error);

	close(directory);
	return status;
}

uint64_t file_system_id(const char *path)
{
	char boot_id[36];
	struct stat found;
	int file = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);

	if (file < 0)
		return 0;
	bool is_known =
		read(file, boot_id, sizeof boot_id) == sizeof boot_id && stat(path, &found) == 0;

	close(file);
	/* JSON numbers hold 53 bits exactly. */
	return is_known ? checksum64_seeded(boot_id, sizeof boot_id, found.st_dev) >> 11 : 0;
}

int file_exists(const char *path, struct error *error)
{
	if (access(path, F_OK) == 0)
		return 1;
	return errno == ENOENT || errno == ENOTDIR
		       ? 0
		       : error_set_errno(error, errno, "cannot check whether %s exists", path);
}

int file_is_directory(const char *path, struct error *error)
{
	struct stat found;

	if (stat(path, &found) == 0)
		return S_ISDIR(found.st_mode);
	return error_may_pass(-errno) ? error_set_errno(error, errno, "cannot access %s", path) : 0;
}

int file_read_text(const char *path, char *text, size_t size, struct error *error)
{
	FILE *file = fopen(path, "re");

	text[0] = '\0';
	if (file == NULL)
		return error_set_errno(error, errno, "cannot open %s", path);
	size_t used = fread(text, 1, size - 1, file);
	int status = ferror(file) ? error_set_errno(error, errno, "cannot read %s", path) : 0;

	fclose(file);
	text[status == 0 ? used : 0] = '\0';
	return status;
}

int file_close_written(int file, const char *path, int status, struct error *error)
{
	if (close(file) != 0 && status == 0)
		return error_set_errno(error, errno, "cannot write %s", path);
	return status;
}

int file_write_and_close(int file, const char *path, struct span bytes, struct error *error)
{
	int status = 0;
	ssize_t written = write(file, bytes.data, bytes.size);

	if (written != (ssize_t)bytes.size)
		status = error_set_errno(error, written < 0 ? errno : ENOSPC, "cannot write %s",
					 path);
	else if (fsync(file) != 0)
		status = error_set_errno(error, errno, "cannot sync %s", path);
	return file_close_written(file, path, status, error);
}

int file_replace(const char *path, struct span bytes, struct error *error)
{
	char aside[PATH_MAX];
	int size = snprintf(aside, sizeof aside, "%s.new", path);

	if ((size_t)size >= sizeof aside)
		return error_set(error, -ENAMETOOLONG,
				 "the path '%.100s…' is too long; use a shorter path", path);
	int file = open(aside, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	if (file < 0)
		return error_set_errno(error, errno, "cannot create %s", aside);
	int status = file_write_and_close(file, aside, bytes, error);

	if (status == 0 && rename(aside, path) != 0)
		status = error_set_errno(error, errno, "cannot rename %s", aside);
	return status == 0 ? file_sync_parent(path, error) : status;
}
