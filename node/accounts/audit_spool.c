#include "node/accounts/audit_spool.h"

#include "base/checksum.h"
#include "base/container_of.h"
#include "base/file.h"
#include "base/log.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>

#define SUM_BYTES  8u
#define READ_BYTES 65536u

static void write_path(const struct node *node, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/audit", node->settings.data_dir);
}

static void write_file(const struct audit_spool *kept)
{
	char path[PATH_MAX];
	struct error error;

	write_path(kept->node, path);
	if (file_replace(path, buffer_span(&kept->file), &error) != 0)
		log_warn("audit", "cannot save pending audit entries to disk", "reason=\"%s\"",
			 error.message);
}

static void save(struct work *work)
{
	struct audit_spool *kept = CONTAINER_OF(work, struct audit_spool, work);

	write_file(kept);
	node_post(kept->node, &kept->post);
}

static void on_saved(struct node_post *post)
{
	struct audit_spool *kept = CONTAINER_OF(post, struct audit_spool, post);

	kept->working = false;
	buffer_close(&kept->file);
	if (kept->done != NULL)
		kept->done(kept);
}

static void set_contents(struct audit_spool *kept, struct span entries)
{
	ASSERT(!kept->working);
	kept->is_empty = entries.size == 0;
	if (entries.size > 0) {
		buffer_append_le64(&kept->file, checksum64(entries.data, entries.size));
		buffer_append_span(&kept->file, entries);
	}
}

void audit_spool_save(struct audit_spool *kept, struct span entries)
{
	set_contents(kept, entries);
	kept->working = true;
	workers_submit_shared(kept->worker, &kept->work);
}

static int read_file(const char *path, struct buffer *into, struct error *error)
{
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return errno == ENOENT ? 0 : error_set_errno(error, errno, "cannot open %s", path);
	while (!feof(file) && !ferror(file))
		into->size += fread(buffer_reserve(into, READ_BYTES), 1, READ_BYTES, file);
	int status = ferror(file) ? error_set_errno(error, errno, "cannot read %s", path) : 0;

	fclose(file);
	return status;
}

void audit_spool_load(struct audit_spool *kept, struct node *node, struct buffer *into)
{
	char path[PATH_MAX];
	struct buffer read = {0};
	struct error error;

	*kept = (struct audit_spool){
		.node = node, .work.run = save, .post.run = on_saved, .is_empty = true};
	kept->worker = workers_new(1, "annal-audit");
	write_path(node, path);
	int status = read_file(path, &read, &error);

	/* The next save would replace entries that another start may be able to read. */
	if (error_may_pass(status)) {
		error_prefix(&error, "if this persists, delete the file, which holds only pending "
				     "audit entries");
		node_fail(node, &error);
	}
	if (status != 0)
		log_warn("audit", "cannot load the pending audit entries", "reason=\"%s\"",
			 error.message);
	kept->is_empty = read.size == 0;
	if (read.size > SUM_BYTES &&
	    bytes_le64(read.data) == checksum64(read.data + SUM_BYTES, read.size - SUM_BYTES))
		buffer_append(into, read.data + SUM_BYTES, read.size - SUM_BYTES);
	else if (read.size > 0)
		log_warn("audit",
			 "audit entries were lost: the file that holds pending audit entries is "
			 "corrupt",
			 "file=%s", path);
	buffer_close(&read);
}

void audit_spool_stop(struct audit_spool *kept)
{
	kept->done = NULL;
	workers_free(kept->worker);
}

void audit_spool_close(struct audit_spool *kept, struct span entries)
{
	bool was_empty = kept->is_empty;

	set_contents(kept, entries);
	if (!was_empty || !kept->is_empty)
		write_file(kept);
	buffer_close(&kept->file);
}
