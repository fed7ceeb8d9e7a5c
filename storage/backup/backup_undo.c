#include "storage/backup/backup_undo.h"

#include "base/format/seal.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/format/erasure.h"
#include "storage/format/hole.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"
#include "storage/tables/erasures.h"
#include "storage/tables/hidden.h"
#include "storage/tables/retentions.h"

#include <errno.h>

/* System streams are never covered: the audit log, for one, expires by truncation. */
static bool covers(const struct backup_mistake *mistake, struct span name)
{
	if (name.size == 0 || name.data[0] == '$')
		return false;
	return span_equal_string(mistake->name, "*") || span_equal(mistake->name, name) ||
	       span_equal(mistake->name, text_category(name));
}

static bool is_covered(const struct backup_undo *undo, struct span stream)
{
	for (uint32_t i = 0; i < undo->count; i++)
		if (covers(&undo->mistakes[i], stream))
			return true;
	return false;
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

static bool is_affected(const struct map *firsts, const struct record *record, const char *prefix)
{
	if (!span_extends(record->stream, prefix))
		return false;
	const uint64_t *first = map_get(firsts, system_name(record->stream, prefix));

	return first != NULL && *first != 0 && record->position >= *first;
}

bool backup_undo_selects(const struct backup_undo *undo, const struct record *record)
{
	bool is_undone = is_affected(&undo->documents, record, SYSTEM_METADATA_PREFIX);

	for (uint32_t i = 0; !is_undone && i < undo->count && is_candidate(undo, record); i++)
		is_undone = selects(&undo->mistakes[i], record->stream);
	return is_undone;
}

/* Appends the item, or what replaces it. */
static void rewrite(const struct backup_undo *undo, const struct backup_item *item,
		    struct buffer *into)
{
	const struct record *record = &item->record;
	struct buffer emptied = {0};

	if (!item->is_hole && backup_undo_selects(undo, record)) {
		hole_encode(&(struct hole){item->last, item->last, undo->hash, item->hash},
			    buffer_reserve(into, HOLE_BYTES));
		into->size += HOLE_BYTES;
	} else if (!item->is_hole &&
		   is_affected(&undo->snapshots, record, SYSTEM_SNAPSHOT_PREFIX) &&
		   erasure_takes(&(struct erased_place){item->last, 1}, record->bytes)) {
		erasure_empty(record, ERASE_ALL, span_of(NULL, 0), &emptied);
		seal_write_emptied(into, buffer_span(&emptied), item->hash, seal_date(item->bytes));
	} else {
		buffer_append_span(into, item->bytes);
	}
	buffer_close(&emptied);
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
	struct backup_item item = {.hash = undo->hash};
	struct buffer pending = {0};
	int rc = 0;

	for (; rc == 0 && backup_item_next(&items, &item); undo->hash = item.hash) {
		if (!item.is_hole && item.record.stream.data[0] != '$' &&
		    is_since(undo, &item.record)) {
			rc = store_ingest(store, buffer_span(&pending), error);
			buffer_clear(&pending);
			if (rc == 0)
				rc = note_reused(undo, store, &item.record, error);
		}
		rewrite(undo, &item, &pending);
	}
	if (rc == 0)
		rc = store_ingest(store, buffer_span(&pending), error);
	buffer_close(&pending);
	return rc;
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
	bool has_holes;       /* after the full backup */
	struct map versions;  /* name of a covered stream → its last version so far */
	struct map deleted;   /* name of a stream → its undone soft deletes, minus undeletes */
	struct map shortened; /* those of them that lose events despite the undo */
	struct map firsts;    /* name of a covered stream → its first remaining version */
	struct retentions policies; /* those that stay */
	struct buffer document;     /* the last metadata document, unless it is left out */
	struct buffer kept[BACKUP_UNDO_MISTAKES]; /* the last matching record before `since` */
	struct buffer emptied; /* the covered events that an increment has without their contents */
	struct hidden erased;  /* positions after the full backup that an erasure lists */
};

/* The stream had reached `before` just ahead of the record, and has reached `after` with it. */
static void follow_version(struct survey *survey, struct span stream, uint64_t before,
			   uint64_t after)
{
	if (!is_covered(survey->undo, stream))
		return;
	uint64_t *version = map_put(&survey->versions, stream, 0);

	(void)map_put(&survey->firsts, stream, survey->has_holes ? 1 : before + 1);
	if (survey->has_holes && before > *version)
		survey->visitor->lost(survey->visitor->arg, stream, *version + 1, before);
	*version = after;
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

	if (span_extends(record->stream, SYSTEM_METADATA_PREFIX))
		callback(survey->visitor->arg, record, "metadata document of stream",
			 system_name(record->stream, SYSTEM_METADATA_PREFIX));
	else if (retention_is_stream(record->stream, &kind, &name))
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

	if (survey->undo->first == 0)
		survey->undo->first = record->position;
	report(survey, record, survey->visitor->undone);
	if (!life_is_stream(record->stream) || life_parse(record, &life) != 0)
		return;
	uint64_t *deletions = map_put(&survey->deleted, life_stream(record->stream), 0);

	*deletions += life.action == LIFE_DELETE;
	*deletions -= life.action == LIFE_UNDELETE && *deletions > 0;
}

static bool is_deleted(const struct survey *survey, struct span stream)
{
	const uint64_t *deletions = map_get(&survey->deleted, stream);

	return deletions != NULL && *deletions > 0;
}

static void note_snapshot(struct survey *survey, const struct record *record)
{
	struct span stream = system_name(record->stream, SYSTEM_SNAPSHOT_PREFIX);

	if (is_deleted(survey, stream))
		(void)map_put(&survey->undo->snapshots, stream, record->position);
}

/* Notes that the versions before `first` are removed. That matters only if one of them was still there. */
static void note_shortened(struct survey *survey, struct span stream, uint64_t first)
{
	uint64_t *known = map_get(&survey->firsts, stream);

	if (known == NULL || first <= *known)
		return;
	*known = first;
	if (is_deleted(survey, stream))
		(void)map_put(&survey->shortened, stream, 0);
}

/* A count limit removes events without a truncation record. */
static void apply_count_limit(struct survey *survey, struct span stream)
{
	const uint64_t *version = map_get(&survey->versions, stream);
	uint64_t limit = version != NULL ? retentions_max_count(&survey->policies, stream) : 0;

	if (limit > 0 && *version > limit)
		note_shortened(survey, stream, *version - limit + 1);
}

static void note_kept_life(struct survey *survey, struct span stream,
			   const struct life_record *life)
{
	if (life->action == LIFE_TRUNCATE)
		note_shortened(survey, stream, life->first_version);
	else if (is_covered(survey->undo, stream))
		*map_put(&survey->firsts, stream, 0) =
			life->action == LIFE_UNDELETE ? life->first_version : life->version + 1;
}

/* A limit of 0 stands for the inherited one, and an inherited limit of 0 for none. */
static bool is_looser(uint64_t limit, uint64_t other, uint64_t inherited)
{
	limit = limit > 0 ? limit : inherited;
	other = other > 0 ? other : inherited;
	return other > 0 && (limit == 0 || limit > other);
}

static bool relaxes_policy(const struct survey *survey, const struct record *record,
			   enum retention_kind kind, struct span name)
{
	struct retention kept = retentions_get(&survey->policies, kind, name).retention;
	struct retention undone, category = {0};

	if (kind == RETENTION_STREAM)
		category =
			retentions_get(&survey->policies, RETENTION_CATEGORY, text_category(name))
				.retention;
	return retention_parse(record, &undone) == 0 &&
	       (is_looser(undone.max_count, kept.max_count, category.max_count) ||
		is_looser(undone.max_age_s, kept.max_age_s, category.max_age_s));
}

static void note_policy(struct survey *survey, const struct record *record, bool is_undone)
{
	const struct backup_undo_visitor *visitor = survey->visitor;
	enum retention_kind kind;
	struct span name;

	if (!retention_is_stream(record->stream, &kind, &name))
		return;
	if (is_undone) {
		if (relaxes_policy(survey, record, kind, name))
			visitor->affected(visitor->arg, BACKUP_UNDO_POLICY_STRICTER, name);
		return;
	}
	retentions_note(&survey->policies, record);
	if (kind == RETENTION_STREAM)
		apply_count_limit(survey, name);
}

/* Garbage collection empties the last event of a deleted stream instead of removing it, which leaves no gap in the versions. */
static void note_emptied(struct survey *survey, const struct backup_item *item)
{
	const struct record *event = &item->record;

	if (event->position > survey->full_position && seal_is_emptied(seal_size(item->bytes)) &&
	    event->data.size + event->metadata.size + event->tag_count == 0 &&
	    is_covered(survey->undo, event->stream))
		buffer_append_span(&survey->emptied, event->bytes);
}

static void note_erasure(struct survey *survey, const struct record *record)
{
	struct erasure_record erasure;
	uint64_t position;

	if (erasure_parse(record, &erasure) != 0)
		return;
	while (erasure_next_position(&erasure.packed, &position))
		if (position > survey->full_position)
			hidden_set(&survey->erased, position);
}

static void report_emptied(const struct survey *survey)
{
	const struct backup_undo_visitor *visitor = survey->visitor;
	struct span left = buffer_span(&survey->emptied);
	struct record event;

	while (left.size > 0 && record_parse(left, &event) == 0) {
		if (!is_hidden(&survey->erased, event.position))
			visitor->affected(visitor->arg, BACKUP_UNDO_EVENT_EMPTIED, event.stream);
		left = span_of(left.data + event.bytes.size, left.size - event.bytes.size);
	}
}

/* Returns whether a policy that stays will remove events of the stream, which can leave its snapshots as its only state. */
static bool will_be_shortened(const struct survey *survey, struct span stream)
{
	const struct retentions *policies = &survey->policies;
	const uint64_t *version = map_get(&survey->versions, stream);
	const uint64_t *first = map_get(&survey->firsts, stream);
	uint64_t limit = retentions_max_count(policies, stream);

	if (limit > 0 && version != NULL && first != NULL && *version >= *first + limit)
		return true;
	return retentions_get(policies, RETENTION_STREAM, stream).retention.max_age_s > 0 ||
	       retentions_get(policies, RETENTION_CATEGORY, text_category(stream))
			       .retention.max_age_s > 0;
}

static void settle_effects(struct survey *survey)
{
	const struct backup_undo_visitor *visitor = survey->visitor;
	struct map *snapshots = &survey->undo->snapshots, *documents = &survey->undo->documents;
	const struct map *shortened = &survey->shortened;

	report_emptied(survey);
	for (uint32_t i = 0; i < shortened->count; i++)
		visitor->affected(visitor->arg, BACKUP_UNDO_STAYS_TRUNCATED,
				  map_key(shortened, &shortened->entries[i]));
	for (uint32_t i = 0; i < snapshots->count; i++) {
		struct span stream = map_key(snapshots, &snapshots->entries[i]);
		bool is_kept =
			map_get(shortened, stream) != NULL || will_be_shortened(survey, stream);

		if (is_kept)
			snapshots->entries[i].value = 0;
		visitor->affected(visitor->arg,
				  is_kept ? BACKUP_UNDO_SNAPSHOTS_PARTIAL
					  : BACKUP_UNDO_SNAPSHOTS_EMPTIED,
				  stream);
	}
	for (uint32_t i = 0; i < documents->count; i++) {
		struct span stream = map_key(documents, &documents->entries[i]);
		struct retention own =
			retentions_get(&survey->policies, RETENTION_STREAM, stream).retention;

		if (own.max_count > 0 || own.max_age_s > 0)
			visitor->affected(visitor->arg, BACKUP_UNDO_POLICY_UNLISTED, stream);
	}
}

static void note_document(struct survey *survey, const struct record *record)
{
	buffer_clear(&survey->document);
	if (is_affected(&survey->undo->documents, record, SYSTEM_METADATA_PREFIX))
		report(survey, record, survey->visitor->undone);
	else
		buffer_append_span(&survey->document, record->bytes);
}

/* Leaves out the last document if metadata_put has stored the undone record with it. */
static void undo_document(struct survey *survey, const struct record *undone)
{
	struct record document;
	uint8_t id[UUID_BYTES];

	memcpy(id, undone->id, UUID_BYTES);
	id[UUID_BYTES - 2] ^=
		life_is_stream(undone->stream) ? METADATA_LIFE_MASK : METADATA_POLICY_MASK;
	if (survey->document.size == 0 ||
	    record_parse(buffer_span(&survey->document), &document) != 0 ||
	    memcmp(id, document.id, UUID_BYTES) != 0)
		return;
	(void)map_put(&survey->undo->documents,
		      system_name(document.stream, SYSTEM_METADATA_PREFIX), document.position);
	report(survey, &document, survey->visitor->undone);
	buffer_clear(&survey->document);
}

static void note_id(struct backup_undo *undo, const struct record *record)
{
	const struct span id = span_of(record->id, UUID_BYTES);
	const uint64_t *earlier = map_get(&undo->ids, id);

	if (earlier != NULL && is_since(undo, record))
		buffer_append(&undo->reused, &(struct backup_reused_id){*earlier, record->position},
			      sizeof(struct backup_reused_id));
	if (!undo->is_preview || !is_covered(undo, record->stream))
		return;
	if (undo->ids.count < BACKUP_UNDO_PREVIEW_IDS)
		*map_put(&undo->ids, id, 0) = record->position;
	else if (undo->unchecked_from == 0)
		undo->unchecked_from = record->position;
}

void backup_undo_visit(struct backup_undo *undo, const struct backup_item *item)
{
	struct survey *survey = undo->survey;
	const struct record *record = &item->record;
	struct life_record life;
	bool is_undone = false;

	survey->has_holes |= item->is_hole && item->last > survey->full_position;
	if (item->is_hole)
		return;
	if (record->stream.data[0] != '$') {
		note_id(survey->undo, record);
		note_emptied(survey, item);
		follow_version(survey, record->stream, record->version - 1, record->version);
		apply_count_limit(survey, record->stream);
		return;
	}
	if (life_is_stream(record->stream) && life_parse(record, &life) == 0)
		follow_version(survey, life_stream(record->stream), life.version, life.version);
	else if (span_extends(record->stream, SYSTEM_SNAPSHOT_PREFIX))
		note_snapshot(survey, record);
	else if (span_extends(record->stream, SYSTEM_METADATA_PREFIX))
		note_document(survey, record);
	else if (erasure_is_stream(record->stream))
		note_erasure(survey, record);
	for (uint32_t i = 0; i < survey->undo->count; i++) {
		if (!selects(&survey->undo->mistakes[i], record->stream))
			continue;
		if (is_since(survey->undo, record)) {
			is_undone = survey->undo->mistakes[i].is_found = true;
		} else {
			buffer_clear(&survey->kept[i]);
			buffer_append_span(&survey->kept[i], record->bytes);
		}
	}
	if (is_undone) {
		undo_document(survey, record);
		report_undone(survey, record);
	} else if (life_is_stream(record->stream) && life_parse(record, &life) == 0) {
		note_kept_life(survey, life_stream(record->stream), &life);
	}
	note_policy(survey, record, is_undone);
}

void backup_undo_begin(struct backup_undo *undo, uint64_t full_position)
{
	backup_undo_close(undo);
	undo->survey = memory_zeroed(1, sizeof *undo->survey);
	*undo->survey = (struct survey){
		.undo = undo, .visitor = undo->visitor, .full_position = full_position};
}

void backup_undo_end(struct backup_undo *undo)
{
	struct survey *survey = undo->survey;
	struct record kept;

	for (uint32_t i = 0; i < undo->count; i++)
		if (survey->kept[i].size > 0 &&
		    record_parse(buffer_span(&survey->kept[i]), &kept) == 0)
			report(survey, &kept, undo->visitor->kept);
	settle_effects(survey);
}

void backup_undo_close(struct backup_undo *undo)
{
	struct survey *survey = undo->survey;

	if (survey == NULL)
		return;
	buffer_close(&undo->reused);
	map_close(&undo->documents);
	map_close(&undo->snapshots);
	map_close(&undo->ids);
	for (uint32_t i = 0; i < undo->count; i++)
		buffer_close(&survey->kept[i]);
	retentions_close(&survey->policies);
	map_close(&survey->shortened);
	map_close(&survey->firsts);
	buffer_close(&survey->document);
	buffer_close(&survey->emptied);
	hidden_close(&survey->erased);
	map_close(&survey->versions);
	map_close(&survey->deleted);
	memory_free(survey);
	undo->survey = NULL;
}
