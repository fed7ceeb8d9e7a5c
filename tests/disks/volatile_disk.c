/*
 * Disks with a volatile write cache, for loop devices. Usage: volatile_disk IMAGE-DIRECTORY MOUNT-POINT
 *
 * MOUNT-POINT/0 to 7 stand for the files with those names in IMAGE-DIRECTORY. A write is safe only after the next flush. A line
 * written to MOUNT-POINT/control acts on the disks in a bit mask:
 *
 *   cut MASK N   cuts the power instead of the Nth flush from now, or at once if N is 0. Every request then fails
 *   on MASK      restores the power
 *   bad MASK     makes these disks, and no others, fail all reads
 *
 * Reading that file returns the mask of the disks without power. One thread serves all requests.
 */
#define FUSE_USE_VERSION  31
#define _FILE_OFFSET_BITS 64 /* NOLINT: libfuse requires this reserved name */

#include <errno.h>
#include <fcntl.h>
#include <fuse3/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

enum { DISKS = 8, CONTROL = DISKS, SECTOR_BYTES = 512, PAGE_BYTES = 4096 };

/* Which unflushed writes survive a cut. */
enum survivors { NONE, ALL, SOME_WRITES, SOME_PAGES, SOME_SECTORS, SURVIVOR_KINDS };

struct unflushed {
	struct unflushed *older, *newer;
	off_t offset;
	size_t size;
	char bytes[]; /* the previous contents, followed by the new ones */
};

static struct disk {
	int file;
	struct unflushed *newest;
} disks[DISKS];

static unsigned long off_mask, armed_mask, bad_mask, flushes_left;
static int images;

static bool is_in(unsigned long mask, uint64_t number)
{
	return (mask >> number & 1) != 0;
}

static void store(const struct disk *disk, const char *bytes, size_t size, off_t offset)
{
	if (pwrite(disk->file, bytes, size, offset) != (ssize_t)size) {
		perror("volatile_disk: cannot write an image");
		_exit(1);
	}
}

static void empty_cache(struct disk *disk)
{
	while (disk->newest != NULL) {
		struct unflushed *write = disk->newest;

		disk->newest = write->older;
		free(write);
	}
}

static void redo_part(const struct disk *disk, const struct unflushed *write, enum survivors kind)
{
	/* ext4 cannot be mounted if the two sectors of its superblock, in the first page, are torn apart. */
	size_t step = kind == SOME_SECTORS && write->offset > 0 ? SECTOR_BYTES : PAGE_BYTES;

	if (kind == SOME_WRITES)
		step = write->size;
	for (size_t at = 0; at < write->size; at += step)
		if (kind == ALL || arc4random_uniform(2) == 0)
			store(disk, write->bytes + write->size + at, MIN(step, write->size - at),
			      write->offset + (off_t)at);
}

/* Undoes the unflushed writes, and then redoes a random part of them in their order. */
static void lose_writes(struct disk *disk)
{
	enum survivors kind = arc4random_uniform(SURVIVOR_KINDS);
	struct unflushed *oldest = NULL;

	for (struct unflushed *write = disk->newest; write != NULL; write = write->older) {
		store(disk, write->bytes, write->size, write->offset);
		write->newer = oldest;
		oldest = write;
	}
	for (const struct unflushed *write = oldest; write != NULL && kind != NONE;
	     write = write->newer)
		redo_part(disk, write, kind);
	empty_cache(disk);
}

static void cut_power(void)
{
	for (unsigned number = 0; number < DISKS; number++)
		if (is_in(armed_mask, number))
			lose_writes(&disks[number]);
	off_mask |= armed_mask;
	armed_mask = 0;
}

static int run_command(const char *text, size_t size)
{
	char line[64] = "", *rest = line;

	memcpy(line, text, MIN(size, sizeof line - 1));
	const char *word = strsep(&rest, " ");

	if (rest == NULL)
		return -EINVAL;
	unsigned long mask = strtoul(rest, &rest, 10);

	if (strcmp(word, "cut") == 0) {
		armed_mask = mask;
		flushes_left = strtoul(rest, NULL, 10);
		if (flushes_left == 0)
			cut_power();
	} else if (strcmp(word, "on") == 0) {
		off_mask &= ~mask;
	} else if (strcmp(word, "bad") == 0) {
		bad_mask = mask;
	} else {
		return -EINVAL;
	}
	return (int)size;
}

static int on_getattr(const char *path, struct stat *found, struct fuse_file_info *info)
{
	bool is_root = path[1] == '\0';

	(void)info;
	*found = (struct stat){.st_mode = is_root ? S_IFDIR | 0700 : S_IFREG | 0600, .st_nlink = 1};
	return is_root || strcmp(path, "/control") == 0 || fstatat(images, path + 1, found, 0) == 0
		       ? 0
		       : -ENOENT;
}

static int on_open(const char *path, struct fuse_file_info *info)
{
	info->direct_io = 1;
	info->fh = CONTROL;
	if (strcmp(path, "/control") == 0)
		return 0;
	info->fh = strtoul(path + 1, NULL, 10);
	if (info->fh >= DISKS)
		return -ENOENT;
	struct disk *disk = &disks[info->fh];

	if (disk->file <= 0)
		disk->file = openat(images, path + 1, O_RDWR | O_CLOEXEC);
	return disk->file < 0 ? -errno : 0;
}

static int on_read(const char *path, char *into, size_t size, off_t offset,
		   struct fuse_file_info *info)
{
	(void)path;
	if (info->fh == CONTROL)
		return offset > 0 ? 0 : snprintf(into, size, "%lu\n", off_mask);
	if (is_in(off_mask | bad_mask, info->fh))
		return -EIO;
	return (int)pread(disks[info->fh].file, into, size, offset);
}

static int on_write(const char *path, const char *from, size_t size, off_t offset,
		    struct fuse_file_info *info)
{
	(void)path;
	if (info->fh == CONTROL)
		return run_command(from, size);
	if (is_in(off_mask, info->fh))
		return -EIO;
	struct disk *disk = &disks[info->fh];
	struct unflushed *write = malloc(sizeof *write + 2 * size);

	if (write == NULL)
		return -ENOMEM;
	*write = (struct unflushed){.older = disk->newest, .offset = offset, .size = size};
	if (pread(disk->file, write->bytes, size, offset) != (ssize_t)size) {
		free(write);
		return -EIO;
	}
	memcpy(write->bytes + size, from, size);
	disk->newest = write;
	store(disk, from, size, offset);
	return (int)size;
}

static int on_fsync(const char *path, int only_data, struct fuse_file_info *info)
{
	(void)path, (void)only_data;
	if (is_in(armed_mask, info->fh) && --flushes_left == 0)
		cut_power();
	if (info->fh == CONTROL || is_in(off_mask, info->fh))
		return -EIO;
	empty_cache(&disks[info->fh]);
	return 0;
}

int main(int argc, char **argv)
{
	static const struct fuse_operations operations = {.getattr = on_getattr,
							  .open = on_open,
							  .read = on_read,
							  .write = on_write,
							  .fsync = on_fsync};
	char foreground[] = "-f", one_thread[] = "-s";

	images = argc == 3 ? open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	if (images < 0) {
		(void)fputs("usage: volatile_disk IMAGE-DIRECTORY MOUNT-POINT\n", stderr);
		return 2;
	}
	char *arguments[] = {argv[0], foreground, one_thread, argv[2], NULL};

	return fuse_main(4, arguments, &operations, NULL);
}
