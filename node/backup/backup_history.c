#include "node/backup/backup_history.h"

#include "base/buffer.h"
#include "base/file.h"
#include "base/hex.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#define LINE_BYTES (32 + 2 * BACKUP_NAME_BYTES)

static void write_path(const char *data_dir, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/last-backup", data_dir);
}

bool backup_history_add_name(struct backup_history *history, struct span name, int64_t at_ns)
{
	struct backup_named *entry = history->named;
	bool is_same = false;

	for (struct backup_named *one = entry; !is_same && one < history->named + BACKUP_NAMES;
	     one++) {
		is_same = span_equal(name, span_of(one->name, one->size));
		if (is_same || one->at_ns < entry->at_ns)
			entry = one;
	}
	*entry = (struct backup_named){.at_ns = at_ns, .size = name.size};
	memcpy(entry->name, name.data, name.size);
	return !is_same;
}

/* Returns false if the line does not describe a named backup. */
static bool load_name(struct backup_history *history, const char *line)
{
	char digits[LINE_BYTES];
	uint8_t name[BACKUP_NAME_BYTES];
	int64_t at_ns;

	if (sscanf(line, "name %" SCNd64 " %s", &at_ns, digits) != 2)
		return false;
	size_t size = strlen(digits) / 2;

	if (size > 0 && size <= sizeof name && hex_parse(digits, name, size))
		backup_history_add_name(history, span_of(name, size), at_ns);
	return true;
}

int backup_history_load(struct backup_history *history, const char *data_dir, struct error *error)
{
	char path[PATH_MAX], line[LINE_BYTES];

	*history = (struct backup_history){0};
	write_path(data_dir, path);
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return errno == ENOENT ? 0 : error_set_errno(error, errno, "cannot open %s", path);
	while (fgets(line, sizeof line, file) != NULL) {
		if (load_name(history, line) || history->count == BACKUPS_KNOWN)
			continue;
		struct backup_made *made = &history->made[history->count];

		int fields = sscanf(line, "%" SCNd64 " %" SCNu64 " %" SCNu64, &made->at_ns,
				    &made->position, &made->first);

		if (fields < 1 || made->at_ns <= 0)
			break;
		made->is_chain = fields == 3;
		history->count++;
	}
	int status = ferror(file) ? error_set_errno(error, errno, "cannot read %s", path) : 0;

	fclose(file);
	return status;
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
	char path[PATH_MAX], digits[LINE_BYTES];
	struct buffer text;

	buffer_init(&text);
	for (uint32_t i = 0; i < history->count; i++) {
		const struct backup_made *made = &history->made[i];

		buffer_append_format(&text, "%" PRId64 " %" PRIu64, made->at_ns, made->position);
		if (made->is_chain)
			buffer_append_format(&text, " %" PRIu64, made->first);
		buffer_append(&text, "\n", 1);
	}
	for (uint32_t i = 0; i < BACKUP_NAMES && history->named[i].at_ns > 0; i++) {
		hex_format(span_of(history->named[i].name, history->named[i].size), digits);
		buffer_append_format(&text, "name %" PRId64 " %s\n", history->named[i].at_ns,
				     digits);
	}
	write_path(data_dir, path);
	int rc = file_replace(path, buffer_span(&text), error);

	buffer_close(&text);
	return rc;
}
