/*
 * Turns a backup into a directory with an empty full backup and one increment for each record, which a follower would need
 * weeks to write. The backup must have no holes and no erasures.
 *
 * usage: backup_split FILE DIR
 */
#include "base/format/backup_dir.h"
#include "storage/backup/backup_items.h"

#include <errno.h>
#include <stdio.h>

struct splitting {
	const char *directory;
	struct backup_header header; /* of the last file */
	int rc;
	struct error error;
};

static int put(void *arg, struct span bytes, struct error *error)
{
	if (fwrite(bytes.data, 1, bytes.size, arg) != bytes.size)
		return error_set_errno(error, errno, "cannot write a file");
	return 0;
}

static int write_file(struct splitting *splitting, struct span items)
{
	const struct backup_header *header = &splitting->header;
	struct error *error = &splitting->error;
	struct backup_writer *writer = NULL;
	char path[PATH_MAX];

	backup_dir_standard_path(splitting->directory, header->is_increment, header->after,
				 header->position, path);
	const struct backup_sink sink = {put, fopen(path, "we")};

	if (sink.arg == NULL)
		return error_set_errno(error, errno, "cannot create %s", path);
	int rc = backup_writer_open_sink(&writer, &sink, header, error);

	if (rc == 0)
		rc = backup_writer_add(writer, items, error);
	if (rc == 0)
		rc = backup_writer_complete(writer, error);
	if (writer != NULL)
		backup_writer_close(writer);
	return fclose(sink.arg) == 0 ? rc : error_set_errno(error, errno, "cannot write %s", path);
}

static void write_increment(void *arg, const struct backup_item *item)
{
	struct splitting *splitting = arg;
	struct backup_header *header = &splitting->header;

	header->is_increment = true;
	header->after = header->position;
	header->after_hash = header->hash;
	header->position = item->last;
	header->hash = item->hash;
	header->created = header->last_created = item->record.created;
	if (splitting->rc == 0)
		splitting->rc = write_file(splitting, item->bytes);
}

static int split(struct splitting *splitting, struct backup_reader *reader)
{
	struct backup_dir_state state = {.last = backup_reader_header(reader)->position};

	splitting->header = *backup_reader_header(reader);
	splitting->header.position = splitting->header.hash = 0;
	splitting->header.last_created = 0;
	memcpy(state.cluster_id, splitting->header.cluster_id, sizeof state.cluster_id);
	splitting->rc = write_file(splitting, span_of_string(""));
	int rc = backup_items_visit(reader, write_increment, splitting, &splitting->error);

	if (rc != 0 || splitting->rc != 0)
		return -EIO;
	return backup_dir_save_state(splitting->directory, &state, &splitting->error);
}

int main(int argc, char **argv)
{
	struct splitting splitting = {0};
	struct backup_reader *reader;

	if (argc != 3) {
		(void)fputs("usage: backup_split FILE DIR\n", stderr);
		return 2;
	}
	splitting.directory = argv[2];
	int rc = backup_reader_open(&reader, argv[1], &splitting.error);

	if (rc == 0) {
		rc = split(&splitting, reader);
		backup_reader_close(reader);
	}
	if (rc != 0)
		(void)fprintf(stderr, "backup_split: %s\n", splitting.error.message);
	return rc != 0;
}
