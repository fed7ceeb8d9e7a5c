/* An LD_PRELOAD library that reports no free space for a directory while the file DIRECTORY.full exists. */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

__attribute__((visibility("default"))) int statvfs(const char *restrict file,
						   struct statvfs *restrict buf)
{
	char flag[PATH_MAX];
	int fd = open(file, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return -1;
	int status = fstatvfs(fd, buf);

	close(fd);
	snprintf(flag, sizeof flag, "%s.full", file);
	if (status == 0 && access(flag, F_OK) == 0)
		buf->f_bavail = 0;
	return status;
}
