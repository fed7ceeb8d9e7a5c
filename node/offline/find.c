#include "node/offline/find.h"

#include "base/clock.h"
#include "base/memory.h"
#include "raft/format/payload.h"
#include "storage/format/frame.h"
#include "storage/format/pack.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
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

static int search_file(const FTSENT *file, struct span text, uint64_t *files, struct error *error)
{
	size_t size = (size_t)file->fts_statp->st_size;
	int fd = open(file->fts_path, O_RDONLY | O_CLOEXEC);
	void *map = fd >= 0 ? mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0) : MAP_FAILED;
	int rc = map != MAP_FAILED
			 ? 0
			 : error_set_errno(error, errno, "cannot search %s", file->fts_path);

	if (fd >= 0)
		close(fd);
	if (rc != 0)
		return rc;
	if (contains(file->fts_path, span_of(map, size), text)) {
		printf("found in %s\n", file->fts_path);
		++*files;
	}
	munmap(map, size);
	return 0;
}

static int search_tree(FTS *tree, struct span text, uint64_t *files, struct error *error)
{
	int rc = 0;

	while (rc == 0) {
		errno = 0;
		const FTSENT *entry = fts_read(tree);

		if (entry == NULL)
			return errno == 0 ? 0
					  : error_set_errno(error, errno,
							    "cannot list the data directory");
		/* At the root of a volume, only the superuser may read this directory. */
		if (entry->fts_info == FTS_DNR && strcmp(entry->fts_name, "lost+found") == 0)
			continue;
		if (entry->fts_info == FTS_DNR || entry->fts_info == FTS_ERR ||
		    entry->fts_info == FTS_NS)
			rc = error_set_errno(error, entry->fts_errno, "cannot search %s",
					     entry->fts_path);
		else if (entry->fts_info == FTS_F && entry->fts_statp->st_size > 0)
			rc = search_file(entry, text, files, error);
	}
	return rc;
}

int find_text(const char *directory, struct span text, uint64_t *files, struct error *error)
{
	char *roots[] = {memory_copy_string(directory), NULL};
	/* Symbolic links are followed, because the Raft log may be on another disk. */
	FTS *tree = fts_open(roots, FTS_LOGICAL, NULL);

	*files = 0;
	int rc = tree != NULL ? search_tree(tree, text, files, error)
			      : error_set_errno(error, errno, "cannot search %s", directory);

	if (tree != NULL)
		fts_close(tree);
	memory_free(roots[0]);
	return rc;
}
