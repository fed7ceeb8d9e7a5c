/*
 * Applies erasures to a backup that was made before them, while it is restored.
 *
 *   1. Load the missed erasures from a list (erased_list.h) or from a newer backup. A restore from a directory also loads
 *      them from the files that follow its full backup. Later backup files supply account changes too (later_accounts.h).
 *   2. Filter the records in position order. An event is erased if an erasure lists its position or its scope matches.
 *      A list's running hashes must first prove that it has the backup's history, up to the last event that it would erase.
 *   3. Append the erasures to the restored log, so that the new cluster reports and exports them. Erasures that are
 *      in the restored increments are part of that log already.
 */
#include "storage/backup/backup.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/map.h"
#include "base/memory.h"
#include "base/uuid.h"
#include "storage/backup/backup_erased.h"
#include "storage/backup/backup_items.h"
#include "storage/backup/erased_list.h"
#include "storage/backup/later_accounts.h"
#include "storage/backup/scope_index.h"
#include "storage/backup/snapshot_floors.h"
#include "storage/format/anchor.h"
#include "storage/format/system_record.h"
#include "storage/store/store.h"
#include "storage/tables/erasures.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define COUNT_UNKNOWN UINT64_MAX

/* An erasure that came after the full backup. */
struct missed {
	uint64_t position; /* of its record */
	int64_t created;
	struct erasure_record erasure; /* its spans point into `bytes` */
	struct erasure_scope scope;    /* without terms if the erasure has no scope */
	struct buffer bytes;
	bool is_foreign;         /* another cluster made it */
	struct buffer snapshot;  /* its first [stream, version] pair, if a list named none */
	struct buffer positions; /* u64: those in the backup that it lists or matches */
};

/* A position, and the index of a missed erasure. */
struct placed {
	uint64_t position;
	uint32_t missed;
};

struct backup_erased {
	uint64_t end; /* last position of the backup that is restored */
	/* While loading: the erasures up to this position are known, and so many exist up to there. */
	uint64_t known_position, known_count;
	struct backup_erased_summary summary;
	struct buffer missed; /* struct missed, oldest first */
	struct buffer listed; /* struct placed, ascending: the positions that they list */
	size_t next_listed;
	struct scope_index scopes;
	struct snapshot_floors snapshots; /* by stream name */
	struct buffer candidates; /* uint32_t: indexes of the erasures that may cover an event */
	struct buffer emptied, scratch;
	struct buffer anchors; /* of the list or newer backup */
	struct later_accounts accounts;
	struct backup_undo *undo; /* or NULL */
	int64_t last_created;     /* of the last record that was not left out */
};

static struct missed *missed_at(const struct backup_erased *erased, size_t index)
{
	return &((struct missed *)(void *)erased->missed.data)[index];
}

static uint32_t missed_count(const struct backup_erased *erased)
{
	return (uint32_t)(erased->missed.size / sizeof(struct missed));
}

static int compare_u32(const void *a, const void *b)
{
	uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;

	return (left > right) - (left < right);
}

/* Also orders struct placed, which starts with its position. */
static int compare_positions(const void *a, const void *b)
{
	uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

	return (left > right) - (left < right);
}

static void sort(struct buffer *buffer, size_t each, int (*compare)(const void *, const void *))
{
	if (buffer->size > each)
		qsort(buffer->data, buffer->size / each, each, compare);
}

/* ---- 1. loading ---- */

static void copy_spans(struct missed *missed)
{
	struct erasure_record *erasure = &missed->erasure;
	struct span *spans[] = {&erasure->replacement, &erasure->reason, &erasure->snapshots,
				&erasure->scope};
	size_t offset = 0;

	for (size_t i = 0; i < sizeof spans / sizeof spans[0]; i++)
		buffer_append_span(&missed->bytes, *spans[i]);
	for (size_t i = 0; i < sizeof spans / sizeof spans[0]; i++) {
		spans[i]->data = spans[i]->size > 0 ? missed->bytes.data + offset : NULL;
		offset += spans[i]->size;
	}
	erasure->packed = (struct span){0};
}

static void add_erasure(void *arg, const struct record *record,
			const struct erasure_record *erasure)
{
	struct backup_erased *erased = arg;
	struct span positions = erasure->packed;
	struct span streams = erasure->snapshots;
	struct missed missed = {
		.position = record->position, .created = record->created, .erasure = *erasure};
	struct placed placed = {.missed = missed_count(erased)};
	struct span stream;
	uint64_t version;

	if (record->position <= erased->known_position) /* loaded, or applied to the full backup */
		return;
	erased->summary.missed += record->position > erased->end;
	copy_spans(&missed);
	/* A list does not name the streams of the snapshots, so they are found through the events. */
	if (!erasure_scope_parse(missed.erasure.scope, &missed.scope))
		missed.scope.with_snapshots = erasure->snapshot_count > 0;
	if (erasure->snapshots.size == 0)
		missed.erasure.snapshot_count = 0;
	if (missed.scope.until > erased->end)
		missed.scope.until = erased->end;
	if (missed.scope.until > record->position)
		missed.scope.until = record->position;
	while (erasure_next_position(&positions, &placed.position) &&
	       placed.position <= erased->end) {
		buffer_append(&erased->listed, &placed, sizeof placed);
		buffer_append(&missed.positions, &placed.position, sizeof placed.position);
	}
	while (erasure_next_snapshots(&streams, &stream, &version))
		snapshot_floors_add(&erased->snapshots, stream, version, record->position);
	buffer_append(&erased->missed, &missed, sizeof missed);
}

/* Prepares one pass over the records. Lookups consume the indexes, so each pass needs its own call. */
static void build_indexes(struct backup_erased *erased)
{
	uint32_t count = missed_count(erased);
	struct placed *starts = memory_zeroed((size_t)count + 1, sizeof *starts);

	scope_index_close(&erased->scopes);
	scope_index_init(&erased->scopes);
	erased->next_listed = 0;
	sort(&erased->listed, sizeof(struct placed), compare_positions);
	for (uint32_t i = 0; i < count; i++)
		starts[i] = (struct placed){missed_at(erased, i)->scope.from, i};
	qsort(starts, count, sizeof *starts, compare_positions);
	for (uint32_t i = count; i > 0; i--) {
		const struct missed *missed = missed_at(erased, starts[i - 1].missed);

		scope_index_add(&erased->scopes, &missed->scope, starts[i - 1].missed,
				missed->position);
	}
	memory_free(starts);
}

/* The file or directory that --erasures names. */
struct source {
	const char *path;
	struct backup_erased *erased;
	const uint8_t *restored_id; /* the cluster that is restored */
	const uint8_t *cluster_id;  /* the cluster that wrote the file */
	bool is_foreign;            /* the two differ */
	uint64_t position, count;   /* the end of its log, and the erasures up to there */
	/* Of a backup: its last item that the older backup can have, and the next position to anchor. */
	uint64_t common_last, common_hash, next_anchor;
};

/* Another cluster shares the history only up to the restored position, so all its later erasures are new. */
static void add_from_source(void *arg, const struct record *record,
			    const struct erasure_record *erasure)
{
	struct source *source = arg;
	struct backup_erased *erased = source->erased;
	const uint64_t known = erased->known_position;
	const bool is_foreign =
		memcmp(source->cluster_id, source->restored_id, CLUSTER_ID_BYTES) != 0;
	const uint32_t index = missed_count(erased);

	if (is_foreign)
		erased->known_position = erased->end;
	add_erasure(erased, record, erasure);
	if (missed_count(erased) > index)
		missed_at(erased, index)->is_foreign = is_foreign;
	erased->known_position = known;
	source->count = record->version;
}

static int read_list(struct source *source, struct error *error)
{
	struct backup_erased *erased = source->erased;
	struct erased_list list = {
		.anchors = &erased->anchors, .take = add_from_source, .arg = source};

	source->cluster_id = list.cluster_id;
	int rc = erased_list_read(source->path, &list, error);

	source->cluster_id = NULL;
	source->is_foreign = memcmp(list.cluster_id, source->restored_id, CLUSTER_ID_BYTES) != 0;
	source->position = list.position;
	erased->summary.is_older = list.position < erased->end;
	erased->summary.lacks_count = !list.has_count;
	return rc;
}

static void visit_newer(void *arg, const struct backup_item *item)
{
	struct source *source = arg;
	struct erasure_record erasure;

	if (!item->is_hole && erasure_parse(&item->record, &erasure) == 0)
		add_from_source(source, &item->record, &erasure);
	if (!item->is_hole)
		later_accounts_note(&source->erased->accounts, &item->record);
	if (item->last > source->erased->end)
		return;
	source->common_last = item->last;
	source->common_hash = item->hash;
	if (item->last >= source->next_anchor) {
		anchor_encode(item->last, item->hash, &source->erased->anchors);
		source->next_anchor = item->last + item->last / 64 + 1;
	}
}

/* `plan` is NULL for a single file. */
static int read_newer_backup(struct source *source, struct backup_plan *plan, struct error *error)
{
	struct backup_reader *reader;
	int rc = plan != NULL ? backup_plan_open(plan, &reader, error)
			      : backup_reader_open(&reader, source->path, error);

	if (rc == -EBADMSG)
		error_prefix(error,
			     "expected a list from `annal erasures --export`, or a newer backup");
	if (rc != 0)
		return rc;
	const struct backup_header *header = backup_reader_header(reader);

	source->cluster_id = header->cluster_id;
	source->is_foreign = memcmp(header->cluster_id, source->restored_id, CLUSTER_ID_BYTES) != 0;
	source->position = plan != NULL ? plan->target->position : header->position;
	if (header->is_increment)
		rc = error_set(
			error, -EINVAL,
			"%s is an increment, which does not contain all erasures; pass its "
			"directory, a newer full backup, or a list from `annal erasures --export`",
			source->path);
	else if (source->position < source->erased->end)
		rc = error_set(error, -EINVAL,
			       "%s is not newer than the backup to restore, so it cannot contain "
			       "the erasures made after that backup; pass a newer backup, or a "
			       "list from `annal erasures --export`",
			       source->path);
	else
		rc = backup_items_visit(reader, visit_newer, source, error);
	anchor_encode(source->common_last, source->common_hash, &source->erased->anchors);
	if (source->position > source->erased->known_position)
		source->erased->summary.lacks_accounts = false;
	source->cluster_id = NULL;
	backup_reader_close(reader);
	return rc;
}

static void find_candidates(struct backup_erased *erased, const struct record *event);

static bool is_erased_by_foreign(void *arg, const struct record *record)
{
	struct backup_erased *erased = arg;

	if (!erased->summary.is_foreign || !system_is_erasable_stream(record->stream))
		return false;
	find_candidates(erased, record);
	const uint32_t *candidates = (const uint32_t *)(void *)erased->candidates.data;

	for (size_t i = 0; i < erased->candidates.size / sizeof *candidates; i++) {
		const struct missed *missed = missed_at(erased, candidates[i] / 2);

		if (missed->is_foreign &&
		    (candidates[i] % 2 == 0 || erasure_scope_matches(&missed->scope, record)))
			return true;
	}
	return false;
}

/*
 * Erasures from another history would erase the wrong events. Equal cluster IDs are proof enough unless a running hash differs,
 * as it can after a copy of a data directory was started. `restored` reads what is being restored.
 */
static int check_history(struct backup_erased *erased, const struct backup_newer *newer,
			 struct backup_reader *restored, struct error *error)
{
	struct backup_comparison comparison = {0};
	int rc = erased->anchors.size == 0
			 ? 0
			 : backup_compare_history(restored, buffer_span(&erased->anchors),
						  is_erased_by_foreign, erased, &comparison, error);

	build_indexes(erased);
	erased->summary.proven = comparison.agreed;
	if (rc == 0 && comparison.differed != 0)
		return error_set(error, -EINVAL,
				 "%s lists the erasures of another cluster: its log differs from "
				 "the backup at position %" PRIu64
				 "; use an erasure list from the cluster that made the backup, or "
				 "restore an earlier backup",
				 newer->path, comparison.differed);
	if (rc != 0 || !erased->summary.is_foreign || newer->is_trusted ||
	    (comparison.agreed > 0 && comparison.marked <= comparison.agreed))
		return rc;
	return error_set(error, -EINVAL,
			 "%s lists the erasures of another cluster, and cannot prove that its log "
			 "equals the backup after position %" PRIu64
			 ", so the wrong events might be erased. If that cluster was restored from "
			 "this backup or a later one, pass --trust-erasures",
			 newer->path, comparison.agreed);
}

/* Loads the erasures of a list or a newer backup. */
static int read_source(struct backup_erased *erased, const struct backup_newer *newer,
		       const uint8_t *restored_id, struct error *error)
{
	struct source source = {.path = newer->path, .erased = erased, .restored_id = restored_id};
	int rc = newer->plan == NULL && erased_list_is_one(newer->path)
			 ? read_list(&source, error)
			 : read_newer_backup(&source, newer->plan, error);

	erased->summary.is_foreign = source.is_foreign;
	if (!source.is_foreign && source.position > erased->known_position) {
		erased->known_position = source.position;
		erased->known_count = source.count;
	}
	return rc;
}

static struct backup_erased *new_erased(uint64_t full_position, uint64_t end)
{
	struct backup_erased *erased = memory_zeroed(1, sizeof *erased);

	scope_index_init(&erased->scopes);
	snapshot_floors_init(&erased->snapshots);
	erased->known_position = full_position;
	erased->known_count = COUNT_UNKNOWN;
	erased->end = erased->accounts.end = end;
	erased->summary.lacks_accounts = true;
	return erased;
}

int backup_erased_read(const struct backup_newer *newer, const char *backup,
		       const struct backup_header *header, struct backup_erased **result,
		       struct error *error)
{
	struct backup_reader *restored;

	*result = new_erased(header->position, header->position);
	int rc = read_source(*result, newer, header->cluster_id, error);

	if (rc == 0)
		rc = backup_reader_open(&restored, backup, error);
	if (rc != 0)
		return rc;
	build_indexes(*result);
	rc = check_history(*result, newer, restored, error);
	backup_reader_close(restored);
	return rc;
}

static void visit_entry(void *arg, const struct backup_item *item)
{
	struct backup_erased *erased = arg;
	struct erasure_record erasure;

	if (item->is_hole || erasure_parse(&item->record, &erasure) != 0)
		return;
	add_erasure(erased, &item->record, &erasure);
	erased->known_count = item->record.version;
}

/* Loads the erasures of a file that continues the known positions. */
static int read_entry(struct backup_erased *erased, const struct backup_dir *dir,
		      const struct backup_entry *entry, struct error *error)
{
	struct backup_reader *reader;
	char path[PATH_MAX];

	backup_dir_path(dir, entry, path);
	int rc = backup_reader_open(&reader, path, error);

	if (rc != 0)
		return rc;
	erased->known_count = entry->erasures;
	rc = backup_items_visit(reader, visit_entry, erased, error);
	erased->known_position = entry->position;
	backup_reader_close(reader);
	return rc;
}

/* Reads only the increments whose headers count more erasures than are known. Equal counts also bridge missing files. */
static int read_increments(struct backup_erased *erased, const struct backup_dir *dir,
			   struct error *error)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!entry->is_increment || entry->state != BACKUP_ENTRY_GOOD ||
		    entry->position <= erased->known_position)
			continue;
		if (entry->erasures == erased->known_count)
			erased->known_position = entry->position;
		else if (entry->after <= erased->known_position)
			rc = read_entry(erased, dir, entry, error);
	}
	return rc;
}

/* Where increments are missing, the newest full backup helps: it has every erasure up to its position. */
static int read_directory(struct backup_erased *erased, const struct backup_plan *plan,
			  struct error *error)
{
	const struct backup_entry *newest = backup_dir_newest(plan->dir, false);
	int rc = read_increments(erased, plan->dir, error);

	if (rc != 0 || backup_dir_last_position(plan->dir) <= erased->known_position)
		return rc;
	if (newest->position > erased->known_position || erased->known_count == COUNT_UNKNOWN)
		rc = read_entry(erased, plan->dir, newest, error);
	return rc != 0 ? rc : read_increments(erased, plan->dir, error);
}

static int check_complete(const struct backup_erased *erased, const struct backup_dir *dir,
			  struct error *error)
{
	uint64_t count = dir->state.erasures;

	/* The header of a truncated file counts too: a copy that was interrupted has an older state file, or none. */
	for (size_t i = 0; i < dir->count; i++)
		if (dir->entries[i].erasures > count &&
		    memcmp(dir->entries[i].cluster_id, dir->state.cluster_id, CLUSTER_ID_BYTES) ==
			    0)
			count = dir->entries[i].erasures;
	if (erased->known_count == COUNT_UNKNOWN || count <= erased->known_count)
		return 0;
	(void)backup_dir_check_continues(dir, erased->known_position, error);
	error_prefix(error,
		     "cannot apply erasure %" PRIu64 "; put the file back, or pass a list from "
		     "`annal erasures --export` with --erasures",
		     erased->known_count + 1);
	return -ENODATA;
}

int backup_erased_gather(const struct backup_plan *plan, const struct backup_newer *newer,
			 struct backup_erased **result, struct error *error)
{
	struct backup_erased *erased = new_erased(plan->full->position, plan->target->position);
	struct backup_plan again = *plan;
	struct backup_reader *restored;
	int rc = read_directory(erased, plan, error);

	*result = erased;
	erased->summary.lacks_accounts = !later_accounts_read(&erased->accounts, plan->dir);
	if (rc == 0 && newer->path != NULL) {
		rc = read_source(erased, newer, plan->full->cluster_id, error);
		if (rc == 0)
			rc = read_increments(erased, plan->dir, error);
	}
	if (rc == 0)
		rc = check_complete(erased, plan->dir, error);
	if (rc == 0)
		build_indexes(erased);
	if (rc != 0 || newer->path == NULL)
		return rc;
	rc = backup_plan_open(&again, &restored, error);
	if (rc != 0)
		return rc;
	rc = check_history(erased, newer, restored, error);
	backup_reader_close(restored);
	return rc;
}

void backup_erased_add_undo(struct backup_erased *erased, struct backup_undo *undo)
{
	erased->undo = undo;
}

const struct backup_erased_summary *backup_erased_summary(const struct backup_erased *erased)
{
	return &erased->summary;
}

struct backup_undo *backup_erased_undo(const struct backup_erased *erased)
{
	return erased->undo;
}

bool backup_erased_is_empty(const struct backup_erased *erased)
{
	return missed_count(erased) == 0 && erased->undo == NULL;
}

void backup_erased_free(struct backup_erased *erased)
{
	if (erased == NULL)
		return;
	for (uint32_t i = 0; i < missed_count(erased); i++) {
		buffer_close(&missed_at(erased, i)->bytes);
		buffer_close(&missed_at(erased, i)->positions);
		buffer_close(&missed_at(erased, i)->snapshot);
	}
	buffer_close(&erased->missed);
	buffer_close(&erased->listed);
	scope_index_close(&erased->scopes);
	snapshot_floors_close(&erased->snapshots);
	buffer_close(&erased->candidates);
	buffer_close(&erased->emptied);
	buffer_close(&erased->scratch);
	buffer_close(&erased->anchors);
	buffer_close(&erased->summary.accounts);
	later_accounts_close(&erased->accounts);
	memory_free(erased);
}

/* ---- 2. filtering ---- */

/* Fill erased->candidates, oldest first. An index is doubled, and is even if the erasure lists the event. */
static void find_candidates(struct backup_erased *erased, const struct record *event)
{
	const struct placed *listed = (const struct placed *)(void *)erased->listed.data;
	size_t listed_count = erased->listed.size / sizeof *listed;

	buffer_clear(&erased->candidates);
	scope_index_find(&erased->scopes, event, &erased->candidates);
	uint32_t *by_scope = (uint32_t *)(void *)erased->candidates.data;

	for (size_t i = 0; i < erased->candidates.size / sizeof *by_scope; i++)
		by_scope[i] = 2 * by_scope[i] + 1;
	for (; erased->next_listed < listed_count &&
	       listed[erased->next_listed].position <= event->position;
	     erased->next_listed++) {
		const uint32_t candidate = 2 * listed[erased->next_listed].missed;

		if (listed[erased->next_listed].position == event->position)
			buffer_append(&erased->candidates, &candidate, sizeof candidate);
	}
	sort(&erased->candidates, sizeof(uint32_t), compare_u32);
}

/* Apply one erasure. *event then points into erased->emptied. */
static void empty_event(struct backup_erased *erased, struct missed *missed, struct record *event)
{
	if (missed->scope.with_snapshots)
		snapshot_floors_add(&erased->snapshots, event->stream, event->version,
				    missed->position);
	if (missed->scope.with_snapshots && missed->snapshot.size == 0)
		erasure_add_snapshots(&missed->snapshot, event->stream, event->version);
	buffer_clear(&erased->scratch);
	if (event->stream.data[0] == '$')
		erasure_empty(event, ERASE_ALL, span_of(NULL, 0), &erased->scratch);
	else
		erasure_empty(event, missed->erasure.fields, missed->erasure.replacement,
			      &erased->scratch);
	buffer_clear(&erased->emptied);
	buffer_append_span(&erased->emptied, buffer_span(&erased->scratch));
	int rc = record_parse(buffer_span(&erased->emptied), event);

	ASSERT(rc == 0);
}

/* Each scope sees the event as the earlier erasures left it, as the leader did: an erased tag no longer matches. */
static void filter_event(struct backup_erased *erased, struct record event)
{
	find_candidates(erased, &event);
	const uint32_t *candidates = (const uint32_t *)(void *)erased->candidates.data;

	for (size_t i = 0; i < erased->candidates.size / sizeof *candidates; i++) {
		struct missed *missed = missed_at(erased, candidates[i] / 2);
		bool is_listed = candidates[i] % 2 == 0;

		if ((i > 0 && candidates[i] / 2 == candidates[i - 1] / 2) ||
		    (!is_listed && !erasure_scope_matches(&missed->scope, &event)))
			continue;
		if (!is_listed)
			buffer_append(&missed->positions, &event.position, sizeof event.position);
		empty_event(erased, missed, &event);
	}
}

/* A snapshot is stored after the events that it includes, so those were filtered already. */
static void filter_snapshot(struct backup_erased *erased, const struct record *record)
{
	struct span stream = system_name(record->stream, SYSTEM_SNAPSHOT_PREFIX);
	uint64_t by_event = snapshot_floors_get(&erased->snapshots, stream, record->position);
	struct erased_place place = {
		record->position,
		scope_index_snapshots_from(&erased->scopes, stream, record->position)};

	if (by_event < place.snapshot_from)
		place.snapshot_from = by_event;
	if (erased->undo != NULL && backup_undo_takes_snapshot(erased->undo, record))
		place.snapshot_from = 1;
	if (place.snapshot_from != UINT64_MAX && erasure_takes(&place, record->bytes))
		erasure_empty(record, ERASE_ALL, span_of(NULL, 0), &erased->emptied);
}

void backup_leave_out(struct span items, struct backup_erased *erased, uint64_t *hash,
		      struct buffer *into)
{
	struct backup_item item = {.hash = *hash};

	for (; backup_item_next(&items, &item); *hash = item.hash) {
		if (!item.is_hole && erased->undo != NULL &&
		    backup_undo_leave_out(erased->undo, &item.record, *hash, item.hash, into))
			continue;
		if (!item.is_hole)
			erased->last_created = item.record.created;
		buffer_clear(&erased->emptied);
		if (!item.is_hole && system_is_erasable_stream(item.record.stream))
			filter_event(erased, item.record);
		else if (!item.is_hole && span_extends(item.record.stream, SYSTEM_SNAPSHOT_PREFIX))
			filter_snapshot(erased, &item.record);
		if (erased->emptied.size > 0)
			seal_write_emptied(into, buffer_span(&erased->emptied), item.hash,
					   seal_date(item.bytes));
		else
			buffer_append_span(into, item.bytes);
	}
}

/* ---- 3. appending the erasures ---- */

/* Append the sealed record of an erasure after the manifest's last one, and advance the manifest. */
static void seal_erasure(const struct erasure_record *erasure, int64_t created, uint64_t version,
			 struct manifest *manifest, struct buffer *into)
{
	uint8_t id[UUID_BYTES];
	struct buffer data;

	buffer_init(&data);
	erasure_encode(erasure, &data);
	uuid7_generate(id);
	const struct record_fields fields = {.id = id,
					     .stream = span_of_string(ERASURE_STREAM),
					     .type = span_of_string(ERASURE_TYPE),
					     .data = buffer_span(&data)};

	if (created > manifest->created)
		manifest->created = created;
	if (manifest->level < LEVEL_ENDS) /* restore.c has checked that no hold forbids this */
		manifest->level = LEVEL_ENDS;
	backup_item_append(&fields, version, manifest, into);
	buffer_close(&data);
}

/* Append the records of one erasure: none if it covers nothing, several if its scope matched many events. */
static void seal_missed(struct missed *missed, uint64_t *version, struct manifest *manifest,
			struct buffer *into)
{
	struct erasure_record erasure = missed->erasure;
	size_t left = missed->positions.size / sizeof(uint64_t);
	/* A restore does not raise the level, which an operator may be holding back. */
	const bool may_have_scope = manifest->level >= LEVEL_SCOPES;
	const bool lacks_snapshots = missed->scope.with_snapshots && erasure.snapshot_count == 0;
	struct buffer scope;

	if (left == 0 && (missed->scope.terms.size == 0 || !may_have_scope))
		return;
	sort(&missed->positions, sizeof(uint64_t), compare_positions);
	buffer_init(&scope);
	if (may_have_scope && (erasure.scope.size > 0 || lacks_snapshots)) {
		erasure_scope_encode(&missed->scope, &scope);
	} else if (lacks_snapshots && missed->snapshot.size > 0) {
		/* All of them are erased already. One pair tells a later restore to erase them too. */
		erasure.snapshots = buffer_span(&missed->snapshot);
		erasure.snapshot_count = 1;
	}
	erasure.scope = buffer_span(&scope);
	erasure.positions = (const uint64_t *)(void *)missed->positions.data;
	for (;; erasure.positions += erasure.count) {
		erasure.count =
			left < ERASURE_POSITIONS_MAX ? (uint32_t)left : ERASURE_POSITIONS_MAX;
		seal_erasure(&erasure, missed->created, ++*version, manifest, into);
		left -= erasure.count;
		if (left == 0)
			break;
	}
	buffer_close(&scope);
}

int backup_add_later(struct store *store, struct backup_erased *erased, struct manifest *manifest,
		     struct error *error)
{
	struct stream_status status;
	struct buffer sealed;
	int rc = store_stream_status(store, span_of_string(ERASURE_STREAM), &status, error);

	if (erased->undo != NULL) /* the backup's last record may have been left out */
		manifest->created = erased->last_created;
	buffer_init(&sealed);
	for (uint32_t i = 0; rc == 0 && i < missed_count(erased); i++) {
		if (missed_at(erased, i)->position <= erased->end)
			continue;
		buffer_clear(&sealed);
		seal_missed(missed_at(erased, i), &status.version, manifest, &sealed);
		rc = store_ingest(store, buffer_span(&sealed), error);
	}
	buffer_close(&sealed);
	return rc != 0 ? rc
		       : later_accounts_apply(&erased->accounts, store, manifest,
					      &erased->summary.accounts, error);
}
