#include "node/backup/backup_history.h"

#include "base/buffer.h"
#include "base/file.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#define LINE_BYTES 80

static void write_path(const char *data_dir, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/last-backup", data_dir);
}

void backup_history_load(struct backup_history *history, const char *data_dir)
{
	char path[PATH_MAX], line[LINE_BYTES];

	*history = (struct backup_history){0};
	write_path(data_dir, path);
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return;
	while (history->count < BACKUPS_KNOWN && fgets(line, sizeof line, file) != NULL) {
		struct backup_made *made = &history->made[history->count];

		int fields = sscanf(line, "%" SCNd64 " %" SCNu64 " %" SCNu64, &made->at_ns,
				    &made->position, &made->first);

		if (fields < 1 || made->at_ns <= 0)
			break;
		made->is_chain = fields == 3;
		history->count++;
	}
	fclose(file);
}

const struct backup_made *backup_history_chain(const struct backup_history *history)
{
	for (uint32_t i = 0; i < history->count; i++)
		if (history->made[i].is_chain)
			return &history->made[i];
	return NULL;
}

void backup_history_add(struct backup_history *history, const struct backup_made *made)
{
	const struct backup_made *chain = made->is_chain ? backup_history_chain(history) : NULL;
	uint32_t kept = history->count < BACKUPS_KNOWN ? history->count : BACKUPS_KNOWN - 1;
	uint64_t first = chain != NULL ? chain->first : made->first;

	if (chain != NULL)
		kept = (uint32_t)(chain - history->made);
	else
		history->count = kept + 1;
	memmove(&history->made[1], &history->made[0], kept * sizeof history->made[0]);
	history->made[0] = *made;
	history->made[0].first = first;
}

int backup_history_save(const struct backup_history *history, const char *data_dir,
			struct error *error)
{
	char path[PATH_MAX], line[LINE_BYTES];
	struct buffer text;

	buffer_init(&text);
	for (uint32_t i = 0; i < history->count; i++) {
		int size = snprintf(line, sizeof line, "%" PRId64 " %" PRIu64,
				    history->made[i].at_ns, history->made[i].position);

		buffer_append(&text, line, (size_t)size);
		if (history->made[i].is_chain) {
			size = snprintf(line, sizeof line, " %" PRIu64, history->made[i].first);
			buffer_append(&text, line, (size_t)size);
		}
		buffer_append(&text, "\n", 1);
	}
	write_path(data_dir, path);
	int rc = file_replace(path, buffer_span(&text), error);

	buffer_close(&text);
	return rc;
}
