#include "storage/backup/backup_undo.h"

#include "base/map.h"
#include "base/text.h"
#include "storage/backup/backup_items.h"
#include "storage/format/hole.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

#include <errno.h>

/* System streams are never covered: the audit log, for one, expires by truncation. */
static bool covers(const struct backup_mistake *mistake, struct span name)
{
	if (name.size == 0 || name.data[0] == '$')
		return false;
	return span_equal_string(mistake->name, "*") || span_equal(mistake->name, name) ||
	       span_equal(mistake->name, text_category(name));
}

static bool selects(const struct backup_mistake *mistake, struct span stream)
{
	enum retention_kind kind;
	struct span name;

	if (retention_is_stream(stream, &kind, &name))
		return mistake->kind == BACKUP_MISTAKE_RETENTION && covers(mistake, name);
	if (!life_is_stream(stream))
		return false;
	return covers(mistake, life_stream(stream)) &&
	       life_is_truncations(stream) == (mistake->kind != BACKUP_MISTAKE_DELETION);
}

static bool is_since(const struct backup_undo *undo, const struct record *record)
{
	return record->position >= undo->since_position && record->created >= undo->since_ns;
}

static bool is_candidate(const struct backup_undo *undo, const struct record *record)
{
	return record->stream.data[0] == '$' && is_since(undo, record);
}

bool backup_undo_leave_out(const struct backup_undo *undo, const struct record *record,
			   uint64_t hash_before, uint64_t hash_after, struct buffer *into)
{
	for (uint32_t i = 0; i < undo->count && is_candidate(undo, record); i++) {
		if (!selects(&undo->mistakes[i], record->stream))
			continue;
		hole_encode(
			&(struct hole){record->position, record->position, hash_before, hash_after},
			buffer_reserve(into, HOLE_BYTES));
		into->size += HOLE_BYTES;
		return true;
	}
	return false;
}

static int note_reused(struct backup_undo *undo, struct store *store, const struct record *event,
		       struct error *error)
{
	struct buffer stored = {0};
	int rc = store_read_id(store, event->id, &stored, error);

	if (rc == 0) {
		const struct backup_reused_id reused = {record_position(stored.data),
							event->position};

		buffer_append(&undo->reused, &reused, sizeof reused);
	}
	buffer_close(&stored);
	return rc == -ENOENT || rc == -EIDRM ? 0 : rc;
}

int backup_undo_ingest(struct backup_undo *undo, struct store *store, struct span items,
		       struct error *error)
{
	const uint8_t *pending = items.data;
	struct backup_item item = {0};
	int rc = 0;

	while (rc == 0 && backup_item_next(&items, &item)) {
		if (item.is_hole || item.record.stream.data[0] == '$' ||
		    !is_since(undo, &item.record))
			continue;
		rc = store_ingest(store, span_of(pending, (size_t)(item.bytes.data - pending)),
				  error);
		pending = item.bytes.data;
		if (rc == 0)
			rc = note_reused(undo, store, &item.record, error);
	}
	return rc != 0 ? rc
		       : store_ingest(store, span_of(pending, (size_t)(items.data - pending)),
				      error);
}

void backup_undo_choose_files(const struct backup_undo *undo, struct backup_dir *dir)
{
	for (size_t i = 0; i < dir->count; i++) {
		struct backup_entry *entry = &dir->entries[i];

		if (!entry->is_increment && entry->state == BACKUP_ENTRY_GOOD &&
		    entry->position >= undo->since_position && entry->time_ns >= undo->since_ns)
			backup_entry_reject(
				entry, BACKUP_ENTRY_BAD,
				"undoing requires a full backup from before --since, and "
				"all increments after it");
	}
}

/* ---- the survey ---- */

struct survey {
	struct backup_undo *undo;
	const struct backup_undo_visitor *visitor;
	uint64_t full_position;
	bool has_holes;      /* after the full backup */
	struct map versions; /* name of a covered stream → its last version so far */
	struct map deleted;  /* name of a stream → its undone soft deletes, minus undeletes */
	struct buffer kept[BACKUP_UNDO_MISTAKES]; /* the last matching record before `since` */
};

/* The stream had reached `before` just ahead of the record, and has reached `after` with it. */
static void follow_version(struct survey *survey, struct span stream, uint64_t before,
			   uint64_t after)
{
	for (uint32_t i = 0; i < survey->undo->count; i++) {
		if (!covers(&survey->undo->mistakes[i], stream))
			continue;
		uint64_t *version = map_put(&survey->versions, stream, 0);

		if (survey->has_holes && before > *version)
			survey->visitor->lost(survey->visitor->arg, stream, *version + 1, before);
		*version = after;
		return;
	}
}

static void report(const struct survey *survey, const struct record *record,
		   backup_undo_report *callback)
{
	static const char *const actions[] = {[LIFE_TRUNCATE] = "truncation of stream",
					      [LIFE_DELETE] = "soft delete of stream",
					      [LIFE_UNDELETE] = "undelete of stream",
					      [LIFE_TOMBSTONE] = "tombstone of stream"};
	struct life_record life;
	enum retention_kind kind;
	struct span name;

	if (retention_is_stream(record->stream, &kind, &name))
		callback(survey->visitor->arg, record,
			 kind == RETENTION_CATEGORY ? "retention policy of category"
						    : "retention policy of stream",
			 name);
	else if (life_parse(record, &life) == 0)
		callback(survey->visitor->arg, record, actions[life.action],
			 life_stream(record->stream));
}

static void report_undone(struct survey *survey, const struct record *record)
{
	struct life_record life;

	report(survey, record, survey->visitor->undone);
	if (!life_is_stream(record->stream) || life_parse(record, &life) != 0)
		return;
	uint64_t *deletions = map_put(&survey->deleted, life_stream(record->stream), 0);

	*deletions += life.action == LIFE_DELETE;
	*deletions -= life.action == LIFE_UNDELETE && *deletions > 0;
}

/* The snapshots of a recreated stream were computed without the deleted events. */
static void check_snapshot(struct survey *survey, struct span stream)
{
	uint64_t *deletions = map_get(&survey->deleted, stream);

	if (deletions == NULL || *deletions == 0)
		return;
	*deletions = 0;
	survey->visitor->partial_snapshot(survey->visitor->arg, stream);
}

static void visit_item(void *arg, const struct backup_item *item)
{
	struct survey *survey = arg;
	const struct record *record = &item->record;
	struct life_record life;
	bool is_undone = false;

	survey->has_holes |= item->is_hole && item->last > survey->full_position;
	if (item->is_hole)
		return;
	if (record->stream.data[0] != '$')
		follow_version(survey, record->stream, record->version - 1, record->version);
	else if (life_is_stream(record->stream) && life_parse(record, &life) == 0)
		follow_version(survey, life_stream(record->stream), life.version, life.version);
	else if (span_extends(record->stream, SYSTEM_SNAPSHOT_PREFIX))
		check_snapshot(survey, system_name(record->stream, SYSTEM_SNAPSHOT_PREFIX));
	for (uint32_t i = 0; i < survey->undo->count && record->stream.data[0] == '$'; i++) {
		if (!selects(&survey->undo->mistakes[i], record->stream))
			continue;
		if (is_since(survey->undo, record)) {
			is_undone = survey->undo->mistakes[i].is_found = true;
		} else {
			buffer_clear(&survey->kept[i]);
			buffer_append_span(&survey->kept[i], record->bytes);
		}
	}
	if (is_undone)
		report_undone(survey, record);
}

int backup_undo_survey(struct backup_undo *undo, const struct backup_plan *plan,
		       const struct backup_undo_visitor *visitor, struct error *error)
{
	struct survey survey = {
		.undo = undo, .visitor = visitor, .full_position = plan->full->position};
	struct backup_plan again = *plan;
	struct backup_reader *reader;
	int rc = backup_plan_open(&again, &reader, error);

	if (rc != 0)
		return rc;
	rc = backup_items_visit(reader, visit_item, &survey, error);
	backup_reader_close(reader);
	for (uint32_t i = 0; i < undo->count; i++) {
		struct record kept;

		if (rc == 0 && survey.kept[i].size > 0 &&
		    record_parse(buffer_span(&survey.kept[i]), &kept) == 0)
			report(&survey, &kept, visitor->kept);
		buffer_close(&survey.kept[i]);
	}
	map_close(&survey.versions);
	map_close(&survey.deleted);
	return rc;
}
