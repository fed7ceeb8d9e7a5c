#include "node/offline/find.h"

#include "base/clock.h"
#include "base/directory.h"
#include "raft/format/payload.h"
#include "storage/format/frame.h"
#include "storage/format/pack.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP_BYTES  (16 * MIB) /* all three searches cover this much while it is cached */
#define PROGRESS_MS 5000

struct search {
	struct span text;
	bool found;
};

static void search_bytes(void *arg, struct span bytes)
{
	struct search *search = arg;

	if (memmem(bytes.data, bytes.size, search->text.data, search->text.size) != NULL)
		search->found = true;
}

static struct span front_of(struct span bytes, size_t size)
{
	return span_of(bytes.data, size < bytes.size ? size : bytes.size);
}

/* Searches the compressed Raft entries that begin in the first STEP_BYTES. */
static void search_entries(struct search *search, struct span bytes)
{
	const size_t magic = strlen(PAYLOAD_MAGIC), end = front_of(bytes, STEP_BYTES + magic).size;

	for (size_t at = 0; at < end;) {
		const uint8_t *found = memmem(bytes.data + at, end - at, PAYLOAD_MAGIC, magic);

		if (found == NULL)
			return;
		at = (size_t)(found - bytes.data);
		if (bytes.size - at <= PAYLOAD_HEADER_BYTES)
			return;
		struct span rest = span_of(found + PAYLOAD_HEADER_BYTES,
					   bytes.size - at - PAYLOAD_HEADER_BYTES);

		pack_salvage(front_of(rest, bytes_le32(found + magic)), search_bytes, search);
		at += magic;
	}
}

static bool contains(const char *path, struct span content, struct span text)
{
	struct search search = {.text = text};
	int64_t printed_ms = clock_monotonic_ms();

	for (size_t at = 0; at < content.size && !search.found; at += STEP_BYTES) {
		struct span rest = span_of(content.data + at, content.size - at);

		search_bytes(&search, front_of(rest, STEP_BYTES + text.size));
		frame_salvage(rest, STEP_BYTES, search_bytes, &search);
		search_entries(&search, rest);
		if (clock_monotonic_ms() - printed_ms < PROGRESS_MS)
			continue;
		printed_ms = clock_monotonic_ms();
		fprintf(stderr, "searching %s: %zu %%\n", path, at * 100 / content.size);
	}
	return search.found;
}

struct tree_search {
	struct span text;
	uint64_t files; /* the number of files that contain the text */
};

static int search_file(void *arg, const char *path, const struct stat *found, struct error *error)
{
	struct tree_search *search = arg;
	size_t size = (size_t)found->st_size;

	if (!S_ISREG(found->st_mode) || size == 0)
		return 0;
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	void *map = fd >= 0 ? mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0) : MAP_FAILED;
	int rc = map != MAP_FAILED ? 0 : error_set_errno(error, errno, "cannot search %s", path);

	if (fd >= 0)
		close(fd);
	if (rc != 0)
		return rc;
	if (contains(path, span_of(map, size), search->text)) {
		printf("found in %s\n", path);
		search->files++;
	}
	munmap(map, size);
	return 0;
}

int find_text(const char *directory, struct span text, uint64_t *files, struct error *error)
{
	struct tree_search search = {.text = text};
	/* Symbolic links are followed, because the Raft log may be on another disk. */
	int rc = directory_walk(directory, DIRECTORY_FOLLOW_LINKS, search_file, &search, error);

	*files = search.files;
	return rc;
}
