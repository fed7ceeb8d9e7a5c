#include "client/tool/backup/direct_file.h"

#include "base/limits.h"
#include "base/memory.h"
#include "client/tool/backup/backup_output.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define BLOCK_BYTES (1 * MIB)
#define ALIGNMENT   (4 * KIB)

bool direct_file_create(struct direct_file *file, const char *path)
{
	(void)unlink(path);
	*file = (struct direct_file){
		.descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)};
	if (file->descriptor < 0)
		return false;
	file->reader = open(path, O_RDONLY | O_CLOEXEC);
	(void)fcntl(file->descriptor, F_SETFL, O_DIRECT);
	file->memory = memory_alloc(BLOCK_BYTES + ALIGNMENT);
	file->block = file->memory + (ALIGNMENT - (uintptr_t)file->memory % ALIGNMENT);
	return true;
}

/* Whatever a direct write does not take, such as the unaligned end of the file, goes through the page cache. */
static bool write_block(struct direct_file *file)
{
	size_t size = file->filled;
	ssize_t written = size == BLOCK_BYTES ? write(file->descriptor, file->block, size) : 0;

	file->filled = 0;
	if (written < 0 && errno != EINVAL && errno != EINTR)
		return false;
	size_t done = written > 0 ? (size_t)written : 0;

	if (done == size)
		return true;
	return fcntl(file->descriptor, F_SETFL, 0) == 0 &&
	       backup_output_write_all(file->descriptor,
				       (struct annal_bytes){file->block + done, size - done});
}

bool direct_file_write(struct direct_file *file, struct span bytes)
{
	while (bytes.size > 0) {
		size_t room = BLOCK_BYTES - file->filled,
		       size = bytes.size < room ? bytes.size : room;

		memcpy(file->block + file->filled, bytes.data, size);
		file->filled += size;
		bytes = span_of(bytes.data + size, bytes.size - size);
		if (file->filled == BLOCK_BYTES && !write_block(file))
			return false;
	}
	return true;
}

bool direct_file_finish(struct direct_file *file)
{
	int descriptor = file->descriptor;

	if (!write_block(file) || fsync(descriptor) != 0)
		return false;
	file->descriptor = -1;
	return close(descriptor) == 0;
}

void direct_file_close(struct direct_file *file)
{
	/* Verification may have read the file into the page cache, which a node on this machine needs more. */
	if (file->reader >= 0) {
		(void)posix_fadvise(file->reader, 0, 0, POSIX_FADV_DONTNEED);
		close(file->reader);
	}
	if (file->descriptor >= 0)
		close(file->descriptor);
	memory_free(file->memory);
}
