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
	if (member_file_write(node->settings.data_dir, span_of(text, size), &error) == 0)
		node->member_file_hash = XXH3_64bits(text, size);
	else /* the replica's next change repeats it */
		log_warn("cluster", "--print-connection may list outdated members", "error=\"%s\"",
			 error.message);
}

int member_file_read(const char *data_dir, struct buffer *into, struct error *error)
{
	char text[TEXT_BYTES + 1], path[PATH_MAX];

	snprintf(path, sizeof path, NAME, data_dir);
	int status = file_read_text(path, text, sizeof text, error);

	buffer_append_string(into, text);
	return error_may_pass(status) ? status : text[0] != '\0';
}
