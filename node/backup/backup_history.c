#include "node/backup/backup_history.h"

#include "base/buffer.h"
#include "base/file.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#define LINE_BYTES 64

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

		made->position = 0;
		if (sscanf(line, "%" SCNd64 " %" SCNu64, &made->at_ns, &made->position) < 1 ||
		    made->at_ns <= 0)
			break;
		history->count++;
	}
	fclose(file);
}

void backup_history_add(struct backup_history *history, const struct backup_made *made)
{
	uint32_t kept = history->count < BACKUPS_KNOWN ? history->count : BACKUPS_KNOWN - 1;

	memmove(&history->made[1], &history->made[0], kept * sizeof history->made[0]);
	history->made[0] = *made;
	history->count = kept + 1;
}

int backup_history_save(const struct backup_history *history, const char *data_dir,
			struct error *error)
{
	char path[PATH_MAX], line[LINE_BYTES];
	struct buffer text;

	buffer_init(&text);
	for (uint32_t i = 0; i < history->count; i++) {
		int size = snprintf(line, sizeof line, "%" PRId64 " %" PRIu64 "\n",
				    history->made[i].at_ns, history->made[i].position);

		buffer_append(&text, line, (size_t)size);
	}
	write_path(data_dir, path);
	int rc = file_replace(path, buffer_span(&text), error);

	buffer_close(&text);
	return rc;
}
