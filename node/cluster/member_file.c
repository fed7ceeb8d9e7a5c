#include "node/cluster/member_file.h"

#include "base/file.h"
#include "base/log.h"
#include "node/core/core.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>
#include <xxhash.h>

#define NAME       "%.4000s/members"
#define TEXT_BYTES (LIMIT_MEMBERS * (sizeof((struct member *)NULL)->client_address))

int member_file_write(const char *data_dir, struct span text, struct error *error)
{
	char path[PATH_MAX];

	snprintf(path, sizeof path, NAME, data_dir);
	return file_replace(path, text, error);
}

void member_file_update(struct node *node)
{
	const struct replica_status *status = node_replica_status(node);
	char text[TEXT_BYTES + 1];
	struct error error;
	size_t size = 0;

	for (uint32_t i = 0; i < status->member_count; i++)
		if (status->members[i].role != MEMBER_SPARE)
			size += (size_t)snprintf(text + size, sizeof text - size, "%s%s",
						 size > 0 ? "," : "",
						 status->members[i].client_address);
	if (size == 0 || node->member_file_hash == XXH3_64bits(text, size))
		return;
	node->member_file_hash = XXH3_64bits(text, size);
	if (member_file_write(node->settings.data_dir, span_of(text, size), &error) != 0)
		log_warn("cluster", "--print-connection may list outdated members", "error=\"%s\"",
			 error.message);
}

bool member_file_read(const char *data_dir, struct buffer *into)
{
	char text[TEXT_BYTES], path[PATH_MAX];

	snprintf(path, sizeof path, NAME, data_dir);
	int file = open(path, O_RDONLY | O_CLOEXEC);

	if (file < 0)
		return false;
	ssize_t size = read(file, text, sizeof text);

	close(file);
	if (size > 0)
		buffer_append(into, text, (size_t)size);
	return size > 0;
}
