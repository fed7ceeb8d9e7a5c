/*
 * Decides what an undo changes (backup_undo.h). It applies each record of a covered stream to two sets of facts, with the
 * store's own functions: `actual` gets all records, and `undone` those that stay. Everything else follows from their difference.
 */
#include "storage/backup/backup_undo.h"

#include "base/format/seal.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"
#include "storage/tables/hidden.h"
#include "storage/tables/retentions.h"

#include <errno.h>
#include <inttypes.h>

#define PLACEHOLDER_TYPE "$streamDeleted"

/* What the mistakes have done to a stream. A deletion that stays, followed by an append, makes all of it irrelevant. */
struct harm {
	uint64_t
		first_kept; /* without the mistakes, when the two sets of facts parted; 0: they have not */
	uint64_t last_hidden; /* no later position was hidden */
	uint64_t first_appended,
		last_appended;     /* versions that were appended to a partial stream */
	uint64_t first_snapshot;   /* position of the first one since `since` */
	uint64_t partial_snapshot; /* position of the first one since `is_partial` */
	bool is_partial; /* an application can have computed a state without the hidden events */
	bool is_recreated, lacks_events, lacks_snapshots;
};

struct followed {
	struct stream_facts actual, undone;
	uint64_t last_event;             /* its position */
	uint64_t truncations, snapshots; /* the last versions of those system streams */
	struct harm harm;
	bool is_placeholder; /* its last event only makes a tombstone or truncation possible */
	bool keeps_policy, keeps_deletion; /* that came with an undone document */
};

/* The last metadata document. The records that metadata_put stores with it follow directly. */
struct document {
	struct buffer bytes;
	bool is_undone, has_kept_policy;
};

struct known_id {
	uint64_t position, version; /* position 0: a record of another stream has taken the ID */
	int64_t written;
	uint64_t stream; /* index */
};

struct undo_survey {
	struct backup_undo *undo;
	uint64_t full_position;
	int64_t last_created;  /* of the last record */
	bool has_holes;        /* after the full backup */
	struct map names;      /* name of a covered stream → index in `streams` */
	struct buffer streams; /* struct followed */
	struct retentions actual_policies, kept_policies;
	struct document document;
	struct buffer kept[BACKUP_UNDO_MISTAKES]; /* the last matching record before `since` */
	struct buffer emptied; /* the covered events that an increment has without their contents */
	struct hidden erased;  /* positions after the full backup that an erasure lists */
	/* A preview has no store to look up IDs in, so it collects those of the covered streams. */
	struct map ids;          /* ID → index in `known_ids` */
	struct buffer known_ids; /* struct known_id */
	struct error conflict;   /* its code is 0 while the mistakes can be undone */
};

/* ---- what the options select ---- */

/* System streams are never covered: the audit log, for one, expires by truncation. */
static bool covers(const struct backup_mistake *mistake, struct span name)
{
	if (name.size == 0 || name.data[0] == '$')
		return false;
	return span_equal_string(mistake->name, "*") || span_equal(mistake->name, name) ||
	       span_equal(mistake->name, text_category(name));
}

static bool any_covers(const struct backup_undo *undo, struct span stream)
{
	for (uint32_t i = 0; i < undo->count; i++)
		if (covers(&undo->mistakes[i], stream))
			return true;
	return false;
}

bool backup_undo_is_since(const struct backup_undo *undo, const struct record *record)
{
	return record->position >= undo->since_position && record->created >= undo->since_ns;
}

/* Returns whether the record is a mistake. `kinds` has a bit for each kind of mistake that includes such records. */
static bool is_mistake(struct undo_survey *survey, const struct record *record, struct span name,
		       unsigned kinds)
{
	struct backup_undo *undo = survey->undo;
	bool is_selected = false;

	for (uint32_t i = 0; i < undo->count; i++) {
		if ((kinds & 1u << undo->mistakes[i].kind) == 0 ||
		    !covers(&undo->mistakes[i], name))
			continue;
		if (backup_undo_is_since(undo, record)) {
			is_selected = undo->mistakes[i].is_found = true;
		} else {
			buffer_clear(&survey->kept[i]);
			buffer_append_span(&survey->kept[i], record->bytes);
		}
	}
	return is_selected;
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

/* ---- reporting ---- */

static struct backup_undo_line line_of(const struct record *record)
{
	static const char *const actions[] = {[LIFE_TRUNCATE] = "truncation of stream",
					      [LIFE_DELETE] = "soft delete of stream",
					      [LIFE_UNDELETE] = "undelete of stream",
					      [LIFE_TOMBSTONE] = "tombstone of stream"};
	struct backup_undo_line line = {.position = record->position, .created = record->created};
	struct life_record life;
	enum retention_kind kind;

	if (retention_is_stream(record->stream, &kind, &line.name)) {
		line.what = kind == RETENTION_CATEGORY ? "retention policy of category"
						       : "retention policy of stream";
	} else if (life_parse(record, &life) == 0) {
		line.what = actions[life.action];
		line.name = life_stream(record->stream);
		if (life.action != LIFE_UNDELETE)
			line.before = life.action == LIFE_TRUNCATE ? life.first_version
								   : life.version + 1;
	} else {
		line.what = "metadata document of stream";
		line.name = system_name(record->stream, SYSTEM_METADATA_PREFIX);
	}
	return line;
}

static void leave_out(struct undo_survey *survey, const struct record *record)
{
	const struct backup_undo_line line = line_of(record);

	(void)map_put(&survey->undo->left_out, record->stream, record->position);
	survey->undo->reporter->undone(&line);
}

static void report_versions(const struct undo_survey *survey, enum backup_undo_effect effect,
			    struct span name, uint64_t first, uint64_t last)
{
	survey->undo->effects |= 1u << effect;
	survey->undo->reporter->affected(effect, name, first, last);
}

static void report(const struct undo_survey *survey, enum backup_undo_effect effect,
		   struct span name)
{
	report_versions(survey, effect, name, 0, 0);
}

/* ---- streams ---- */

static struct followed *stream_at(const struct undo_survey *survey, uint64_t index)
{
	return &((struct followed *)(void *)survey->streams.data)[index];
}

/* Returns NULL if no mistake covers the stream. The result is valid until the next call. */
static struct followed *follow(struct undo_survey *survey, struct span name)
{
	static const struct followed unseen;
	const uint32_t count = survey->names.count;

	if (!any_covers(survey->undo, name))
		return NULL;
	const uint64_t index = *map_put(&survey->names, name, count);

	if (index == count)
		buffer_append(&survey->streams, &unseen, sizeof unseen);
	return stream_at(survey, index);
}

/* Advances the facts to `version` over events that the backup lacks. */
static void skip_to(struct stream_facts *facts, uint64_t version)
{
	if (version > facts->version)
		stream_skip_to(facts, version + 1);
}

/* Notes that the stream has reached `version`, and reports the events before it that an increment lacks. */
static void note_gap(struct undo_survey *survey, struct followed *stream, struct span name,
		     uint64_t version)
{
	if (survey->has_holes && version > stream->actual.version) {
		report_versions(survey, BACKUP_UNDO_VERSIONS_LOST, name, stream->actual.version + 1,
				version);
		stream->harm.lacks_events = true;
	}
	skip_to(&stream->actual, version);
}

static bool has_hidden_events(const struct followed *stream)
{
	return stream_first_visible(&stream->actual) > stream_first_visible(&stream->undone);
}

/* Compares the two sets of facts after a record has changed them. */
static void note_harm(struct followed *stream, const struct followed *before)
{
	struct harm *harm = &stream->harm;

	if (has_hidden_events(stream) &&
	    stream_first_visible(&stream->actual) > stream_first_visible(&before->actual))
		harm->last_hidden = stream->last_event;
	harm->is_partial |= has_hidden_events(stream) && stream->actual.state == STREAM_LIVE;
	if (!harm->is_partial && stream->actual.state == stream->undone.state)
		harm->first_kept = 0;
	else if (harm->first_kept == 0)
		harm->first_kept = stream_first_kept(&before->undone);
}

/* ---- events ---- */

static void check_id(struct undo_survey *survey, const struct backup_item *item,
		     const struct followed *stream)
{
	const struct record *record = &item->record;
	const struct span id = span_of(record->id, UUID_BYTES);
	const uint64_t *index = map_get(&survey->ids, id);
	struct known_id known = {0};

	if (stream != NULL)
		known = (struct known_id){record->position, record->version,
					  record_written(item->bytes),
					  (uint64_t)(stream - stream_at(survey, 0))};
	if (index != NULL) {
		struct known_id *owner =
			&((struct known_id *)(void *)survey->known_ids.data)[*index];

		if (owner->position == 0 || record->position <= survey->full_position ||
		    stream_has_forgotten(&stream_at(survey, owner->stream)->undone, owner->version,
					 owner->written, record->created))
			*owner = known;
		else
			survey->undo->reporter->reused(owner->position, record->position);
	} else if (stream != NULL && survey->ids.count < BACKUP_UNDO_PREVIEW_IDS) {
		(void)map_put(&survey->ids, id, survey->ids.count);
		buffer_append(&survey->known_ids, &known, sizeof known);
	} else if (stream != NULL && survey->undo->unchecked_from == 0) {
		survey->undo->unchecked_from = record->position;
	}
}

static void count_event(struct stream_facts *facts, const struct retentions *policies,
			const struct record *event)
{
	facts->max_count = retentions_max_count(policies, event->stream);
	stream_count_record(facts, event->created);
}

static void note_event(struct undo_survey *survey, const struct backup_item *item)
{
	const struct record *event = &item->record;
	struct followed *stream = follow(survey, event->stream);

	if (survey->undo->is_preview)
		check_id(survey, item, stream);
	if (stream == NULL)
		return;
	/* Garbage collection empties the last event of a deleted stream instead of removing it. */
	if (event->position > survey->full_position && seal_is_emptied(seal_size(item->bytes)) &&
	    event->data.size + event->metadata.size + event->tag_count == 0)
		buffer_append_span(&survey->emptied, event->bytes);
	if (stream->undone.state == STREAM_DELETED)
		stream->harm = (struct harm){0};
	else if (stream->actual.state == STREAM_DELETED)
		stream->harm.is_recreated = stream->harm.is_partial = true;
	note_gap(survey, stream, event->stream, event->version - 1);
	skip_to(&stream->undone, event->version - 1);
	const struct followed before = *stream;

	if (has_hidden_events(stream)) {
		if (stream->harm.first_appended == 0)
			stream->harm.first_appended = event->version;
		stream->harm.last_appended = event->version;
	}
	stream->last_event = event->position;
	stream->is_placeholder = span_equal_string(event->type, PLACEHOLDER_TYPE);
	count_event(&stream->actual, &survey->actual_policies, event);
	count_event(&stream->undone, &survey->kept_policies, event);
	note_harm(stream, &before);
}

static void note_erasure(struct undo_survey *survey, const struct record *record)
{
	struct erasure_record erasure;
	uint64_t position;

	if (erasure_parse(record, &erasure) != 0)
		return;
	while (erasure_next_position(&erasure.packed, &position))
		if (position > survey->full_position)
			hidden_set(&survey->erased, position);
}

static void note_snapshot(struct undo_survey *survey, const struct record *record)
{
	struct followed *stream =
		follow(survey, system_name(record->stream, SYSTEM_SNAPSHOT_PREFIX));
	struct system_snapshot snapshot;

	if (stream == NULL)
		return;
	struct harm *harm = &stream->harm;

	harm->lacks_snapshots |=
		record->position > survey->full_position &&
		(record->version > stream->snapshots + 1 || record->data.size == 0);
	stream->snapshots = record->version;
	if (!backup_undo_is_since(survey->undo, record) ||
	    system_snapshot_parse(record, &snapshot) != 0 || snapshot.deleted)
		return;
	if (harm->first_snapshot == 0)
		harm->first_snapshot = record->position;
	if (harm->partial_snapshot == 0 && harm->is_partial)
		harm->partial_snapshot = record->position;
}

/* ---- metadata documents ---- */

static void note_document(struct undo_survey *survey, const struct record *record)
{
	struct document *document = &survey->document;

	buffer_clear(&document->bytes);
	buffer_append_span(&document->bytes, record->bytes);
	document->has_kept_policy = false;
	document->is_undone = backup_undo_selects(survey->undo, record);
	if (document->is_undone)
		leave_out(survey, record);
}

/* Returns whether the record was stored with the last document. If so, undoing the record undoes the document too. */
static bool follows_document(struct undo_survey *survey, const struct record *record, uint8_t mask,
			     bool is_undone)
{
	struct record document;
	uint8_t id[UUID_BYTES];

	memcpy(id, record->id, UUID_BYTES);
	id[UUID_BYTES - 2] ^= mask;
	if (survey->document.bytes.size == 0 ||
	    record_parse(buffer_span(&survey->document.bytes), &document) != 0 ||
	    memcmp(id, document.id, UUID_BYTES) != 0)
		return false;
	if (is_undone && !survey->document.is_undone)
		leave_out(survey, &document);
	survey->document.is_undone |= is_undone;
	return true;
}

/* ---- retention policies ---- */

/* A limit of 0 stands for the inherited one, and an inherited limit of 0 for none. */
static bool is_looser(uint64_t limit, uint64_t other, uint64_t inherited)
{
	limit = limit > 0 ? limit : inherited;
	other = other > 0 ? other : inherited;
	return other > 0 && (limit == 0 || limit > other);
}

static struct retention kept_policy(const struct undo_survey *survey, enum retention_kind kind,
				    struct span name)
{
	return retentions_get(&survey->kept_policies, kind, name).retention;
}

static void apply_count_limit(struct stream_facts *facts, uint64_t max_count)
{
	facts->max_count = max_count;
	stream_keep_last(facts);
}

static void note_policy(struct undo_survey *survey, const struct record *record,
			enum retention_kind kind, struct span name)
{
	const bool is_undone = is_mistake(survey, record, name, 1u << BACKUP_MISTAKE_RETENTION);
	const bool has_document = follows_document(survey, record, METADATA_POLICY_MASK, is_undone);
	const struct retention kept = kept_policy(survey, kind, name);
	struct retention policy = {0}, inherited = {0};

	(void)retention_parse(record, &policy);
	if (kind == RETENTION_STREAM)
		inherited = kept_policy(survey, RETENTION_CATEGORY, text_category(name));
	retentions_note(&survey->actual_policies, record);
	if (is_undone)
		leave_out(survey, record);
	else
		retentions_note(&survey->kept_policies, record);
	if (is_undone && (is_looser(policy.max_count, kept.max_count, inherited.max_count) ||
			  is_looser(policy.max_age_s, kept.max_age_s, inherited.max_age_s)))
		report(survey, BACKUP_UNDO_POLICY_STRICTER, name);
	struct followed *stream = kind == RETENTION_STREAM ? follow(survey, name) : NULL;

	if (stream == NULL)
		return;
	const struct followed before = *stream;

	if (has_document && !is_undone &&
	    (policy.max_count != kept.max_count || policy.max_age_s != kept.max_age_s)) {
		survey->document.has_kept_policy = true;
		stream->keeps_policy |= survey->document.is_undone;
	}
	apply_count_limit(&stream->actual, policy.max_count);
	apply_count_limit(&stream->undone, is_undone ? 0 : policy.max_count);
	note_harm(stream, &before);
}

/* ---- lifecycle records ---- */

/* Returns the kinds of mistakes that include this lifecycle record, as bits. */
static unsigned kinds_of(const struct followed *stream, const struct life_record *life)
{
	if (life->action == LIFE_TRUNCATE)
		return 1u << BACKUP_MISTAKE_TRUNCATION | 1u << BACKUP_MISTAKE_RETENTION;
	/* If the soft delete stays, so do its repetitions and its undelete. */
	if (life->action != LIFE_TOMBSTONE && stream->undone.state == STREAM_DELETED &&
	    life->version == stream->undone.version)
		return 0;
	return 1u << BACKUP_MISTAKE_DELETION;
}

static void undo_placeholder(struct undo_survey *survey, struct followed *stream, struct span name)
{
	survey->undo->reporter->undone(
		&(struct backup_undo_line){.position = stream->last_event,
					   .created = stream->actual.updated,
					   .what = "placeholder event of stream",
					   .name = name});
	(void)map_put(&survey->undo->left_out, name, stream->last_event);
	stream->undone = (struct stream_facts){0};
}

/* Each truncation supersedes the previous one, which a late backup can therefore lack. It may have hidden events at any time. */
static void note_lost_truncations(struct undo_survey *survey, struct followed *stream,
				  struct span name)
{
	report(survey, BACKUP_UNDO_TRUNCATIONS_LOST, name);
	stream->harm.partial_snapshot = stream->harm.first_snapshot;
	stream->harm.is_partial = true;
	survey->undo->reused_from = survey->full_position + 1;
}

static void note_life(struct undo_survey *survey, const struct record *record,
		      const struct life_record *life)
{
	const struct span name = life_stream(record->stream);
	struct followed *stream = follow(survey, name);

	if (stream == NULL)
		return;
	note_gap(survey, stream, name, life->version);
	/* The truncation that creates an emptied stream removes only its placeholder, which must not return. */
	const bool is_creation =
		life->action == LIFE_TRUNCATE && stream->is_placeholder && record->version == 1;
	const bool is_undone =
		!is_creation && is_mistake(survey, record, name, kinds_of(stream, life));

	if (!is_undone)
		skip_to(&stream->undone, life->version);
	const struct followed before = *stream;

	if (follows_document(survey, record, METADATA_LIFE_MASK, is_undone) &&
	    survey->document.is_undone) {
		stream->keeps_policy |= survey->document.has_kept_policy;
		stream->keeps_deletion |= !is_undone;
	}
	if (life_is_truncations(record->stream)) {
		if (is_undone && record->version > stream->truncations + 1)
			note_lost_truncations(survey, stream, name);
		stream->truncations = record->version;
	}
	if (is_undone && life->action == LIFE_TOMBSTONE && stream->is_placeholder &&
	    life->version == 1 && record->version + stream->truncations + stream->snapshots == 1)
		undo_placeholder(survey, stream, name);
	if (is_undone)
		leave_out(survey, record);
	else if (!backup_undo_selects(survey->undo, record))
		life_change(life, &stream->undone);
	else if (survey->conflict.code == 0)
		(void)error_set(&survey->conflict, -EINVAL,
				"cannot keep the record at position %" PRIu64
				" without an earlier one: below feature level 8, a stream's "
				"truncations and deletions can only be undone together. Pass both "
				"--undo truncation:NAME and --undo deletion:NAME",
				record->position);
	life_change(life, &stream->actual);
	note_harm(stream, &before);
}

/* Events that return may need the snapshots that expired with them. The leader truncates those that stay unusable again. */
static void note_snapshot_expiry(struct undo_survey *survey, const struct record *record)
{
	const struct span name = system_name(life_stream(record->stream), SYSTEM_SNAPSHOT_PREFIX);

	if (backup_undo_is_since(survey->undo, record) && follow(survey, name) != NULL)
		(void)map_put(&survey->undo->left_out, record->stream, record->position);
}

void backup_undo_visit(struct backup_undo *undo, const struct backup_item *item)
{
	struct undo_survey *survey = undo->survey;
	const struct record *record = &item->record;
	struct life_record life;
	enum retention_kind kind;
	struct span name;

	survey->has_holes |= item->is_hole && item->last > survey->full_position;
	if (item->is_hole)
		return;
	survey->last_created = record->created;
	if (record->position < undo->reused_from && backup_undo_is_since(undo, record))
		undo->reused_from = record->position;
	if (record->stream.data[0] != '$')
		note_event(survey, item);
	else if (span_extends(record->stream, LIFE_TRUNCATIONS_PREFIX SYSTEM_SNAPSHOT_PREFIX))
		note_snapshot_expiry(survey, record);
	else if (life_is_stream(record->stream) && life_parse(record, &life) == 0)
		note_life(survey, record, &life);
	else if (retention_is_stream(record->stream, &kind, &name))
		note_policy(survey, record, kind, name);
	else if (span_extends(record->stream, SYSTEM_SNAPSHOT_PREFIX))
		note_snapshot(survey, record);
	else if (span_extends(record->stream, SYSTEM_METADATA_PREFIX))
		note_document(survey, record);
	else if (erasure_is_stream(record->stream))
		note_erasure(survey, record);
}

/* ---- the conclusions ---- */

static void report_emptied(struct undo_survey *survey)
{
	struct span left = buffer_span(&survey->emptied);
	struct record event;

	while (left.size > 0 && record_parse(left, &event) == 0) {
		const struct followed *stream = follow(survey, event.stream);

		if (!is_hidden(&survey->erased, event.position) && stream != NULL &&
		    stream->undone.version > 0 &&
		    event.version >= stream_first_kept(&stream->undone))
			report(survey, BACKUP_UNDO_EVENT_EMPTIED, event.stream);
		left = span_of(left.data + event.bytes.size, left.size - event.bytes.size);
	}
}

/* Returns whether the stream has lost events despite the undo, since the mistake. */
static bool is_shortened(const struct followed *stream)
{
	return stream->harm.first_kept != 0 &&
	       stream_first_kept(&stream->undone) > stream->harm.first_kept;
}

/* Returns whether a policy that stays will remove events of the stream. */
static bool will_be_shortened(const struct undo_survey *survey, const struct followed *stream,
			      struct span name)
{
	const uint64_t limit = retentions_max_count(&survey->kept_policies, name);

	return (limit > 0 &&
		stream->undone.version >= stream_first_kept(&stream->undone) + limit) ||
	       kept_policy(survey, RETENTION_STREAM, name).max_age_s > 0 ||
	       kept_policy(survey, RETENTION_CATEGORY, text_category(name)).max_age_s > 0;
}

/* A partial snapshot is emptied only if an application can compute the state again. */
static void settle_snapshots(struct undo_survey *survey, const struct followed *stream,
			     struct span name)
{
	const struct harm *harm = &stream->harm;
	const uint64_t first = stream_first_kept(&stream->undone);
	const bool lacks_state = harm->lacks_snapshots && harm->first_kept != 0 && first > 1 &&
				 first > stream->undone.begun_at;
	struct buffer snapshots = {0};

	if (lacks_state)
		report(survey, BACKUP_UNDO_SNAPSHOTS_LOST, name);
	if (harm->partial_snapshot == 0)
		return;
	if (lacks_state || harm->lacks_events || is_shortened(stream) ||
	    will_be_shortened(survey, stream, name)) {
		report(survey, BACKUP_UNDO_SNAPSHOTS_PARTIAL, name);
		return;
	}
	report(survey,
	       harm->is_recreated ? BACKUP_UNDO_SNAPSHOTS_RECREATED
				  : BACKUP_UNDO_SNAPSHOTS_TRUNCATED,
	       name);
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, name, &snapshots);
	(void)map_put(&survey->undo->emptied, buffer_span(&snapshots), harm->partial_snapshot);
	buffer_close(&snapshots);
}

static bool has_unlisted_policy(const struct undo_survey *survey, struct span name)
{
	const struct retention own = kept_policy(survey, RETENTION_STREAM, name);
	struct buffer documents = {0};

	if (own.max_count == 0 && own.max_age_s == 0)
		return false;
	system_stream_name(SYSTEM_METADATA_PREFIX, name, &documents);
	const bool lacks_documents =
		map_get(&survey->undo->left_out, buffer_span(&documents)) != NULL;

	buffer_close(&documents);
	return lacks_documents;
}

static void settle_stream(struct undo_survey *survey, const struct followed *stream,
			  struct span name)
{
	const struct harm *harm = &stream->harm;
	const uint64_t first_before = stream_first_visible(&stream->actual);
	const uint64_t first_after = stream_first_visible(&stream->undone);

	if (harm->first_appended != 0)
		report_versions(survey, BACKUP_UNDO_VERSIONS_APPENDED, name, harm->first_appended,
				harm->last_appended);
	if (first_after > first_before)
		report_versions(survey, BACKUP_UNDO_VERSIONS_REMOVED, name, first_before,
				first_after - 1);
	if (is_shortened(stream) &&
	    (harm->is_recreated || stream->actual.state != stream->undone.state))
		report(survey, BACKUP_UNDO_STAYS_TRUNCATED, name);
	if (stream->keeps_policy || has_unlisted_policy(survey, name))
		report(survey, BACKUP_UNDO_POLICY_UNLISTED, name);
	if (stream->keeps_deletion)
		report(survey, BACKUP_UNDO_DELETION_UNLISTED, name);
	settle_snapshots(survey, stream, name);
}

int backup_undo_end(struct backup_undo *undo, struct error *error)
{
	struct undo_survey *survey = undo->survey;
	struct record kept;

	if (survey->conflict.code != 0) {
		*error = survey->conflict;
		return error->code;
	}
	for (uint32_t i = 0; i < undo->count; i++) {
		if (survey->kept[i].size == 0 ||
		    record_parse(buffer_span(&survey->kept[i]), &kept) != 0)
			continue;
		const struct backup_undo_line line = line_of(&kept);

		undo->reporter->kept(&line);
	}
	report_emptied(survey);
	for (uint32_t i = 0; i < survey->names.count; i++)
		settle_stream(survey, stream_at(survey, i),
			      map_key(&survey->names, &survey->names.entries[i]));
	return 0;
}

bool backup_undo_keeps(const struct backup_undo *undo, const struct record *event)
{
	const uint64_t *index = map_get(&undo->survey->names, event->stream);

	if (index == NULL)
		return false;
	const struct stream_facts *undone = &stream_at(undo->survey, *index)->undone;

	return undone->state != STREAM_TOMBSTONED && event->version >= stream_first_kept(undone) &&
	       stream_loses_at(undone, event->version) >= undo->survey->last_created;
}

bool backup_undo_hid_after(const struct backup_undo *undo, uint64_t position,
			   bool (*selects)(const void *arg, struct span stream), const void *arg)
{
	const struct map *names = &undo->survey->names;

	for (uint32_t i = 0; i < names->count; i++)
		if (stream_at(undo->survey, i)->harm.last_hidden > position &&
		    selects(arg, map_key(names, &names->entries[i])))
			return true;
	return false;
}

void backup_undo_begin(struct backup_undo *undo, uint64_t full_position)
{
	backup_undo_close(undo);
	undo->reused_from = UINT64_MAX;
	undo->unchecked_from = 0;
	undo->survey = memory_zeroed(1, sizeof *undo->survey);
	undo->survey->undo = undo;
	undo->survey->full_position = full_position;
}

void backup_undo_close(struct backup_undo *undo)
{
	struct undo_survey *survey = undo->survey;

	if (survey == NULL)
		return;
	map_close(&undo->left_out);
	map_close(&undo->emptied);
	map_close(&survey->names);
	buffer_close(&survey->streams);
	retentions_close(&survey->actual_policies);
	retentions_close(&survey->kept_policies);
	buffer_close(&survey->document.bytes);
	for (uint32_t i = 0; i < undo->count; i++)
		buffer_close(&survey->kept[i]);
	buffer_close(&survey->emptied);
	hidden_close(&survey->erased);
	map_close(&survey->ids);
	buffer_close(&survey->known_ids);
	memory_free(survey);
	undo->survey = NULL;
}
