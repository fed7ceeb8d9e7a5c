/*
 * The model: what appends must do, written from the rules of storage/decide/machine.h, without lists, indexes,
 * tail, flush or trim. It decides each command once, when the first node applies it; every node must come
 * to the same.
 */
#include "base/format/feature_level.h"
#include "base/limits.h"
#include "tests/sim/sim.h"

#include <string.h>

uint64_t sim_model_id(const struct sim_model *model, uint64_t id)
{
	return id < model->ids ? model->positions[id] : 0;
}

/* ---- what can be seen ---- */

bool sim_model_hides(const struct sim_stored *stored, uint64_t head)
{
	bool hidden = false;

	for (unsigned i = 0; i < stored->turn_count && stored->turns[i] <= head; i++)
		hidden = !hidden;
	return hidden;
}

/* All records of a stream once more: which of them can be seen from the next position on? */
static void see_stream(struct sim_model *model, unsigned stream)
{
	const struct sim_stream_model *facts = &model->streams[stream];

	for (uint64_t at = facts->last_position; at != 0; at = model->stored[at].previous) {
		struct sim_stored *stored = &model->stored[at];
		bool hide = facts->state != STREAM_LIVE || stored->version < facts->first_version;

		if (hide == (stored->turn_count % 2 == 1))
			continue;
		stored->turns = memory_resize(stored->turns,
					      (stored->turn_count + 1) * sizeof *stored->turns);
		stored->turns[stored->turn_count++] = model->head;
	}
}

/* ---- queries ---- */

/* What comes before the first '-'; all of it when there is none. */
static bool is_in_category(const char *stream, const char *category)
{
	size_t size = strcspn(stream, "-");

	return strlen(category) == size && strncmp(stream, category, size) == 0;
}

static bool item_matches(const struct sim_query_item *item, const struct sim_stored *stored,
			 uint64_t head)
{
	const char *stream = sim_stream_name(stored->stream);
	bool in_category = item->categories == 0;

	for (unsigned i = 0; i < SIM_CATEGORIES; i++)
		if ((item->categories >> i & 1) != 0)
			in_category = in_category || is_in_category(stream, sim_category_name(i));
	return in_category && (item->types == 0 || (item->types >> stored->type & 1) != 0) &&
	       (item->tags & sim_model_tags(stored, head)) == item->tags &&
	       (item->streams == 0 || (item->streams >> stored->stream & 1) != 0) &&
	       (item->prefix == NULL || strncmp(stream, item->prefix, strlen(item->prefix)) == 0);
}

bool sim_model_matches(const struct sim_query *query, const struct sim_stored *stored,
		       uint64_t head)
{
	if (stored->stream >= SIM_STREAMS || /* system records match nothing */
	    sim_model_hides(stored, head))
		return false;
	if (query->count == 0) /* all */
		return true;
	for (unsigned i = 0; i < query->count; i++)
		if (item_matches(&query->items[i], stored, head))
			return true;
	return false;
}

/* ---- rules 2 to 4: ids ---- */

static bool has_repeated_id(const struct sim_append *append, struct sim_decided *decided)
{
	for (unsigned i = 1; i < append->event_count; i++)
		for (unsigned j = 0; j < i; j++)
			if (append->events[i].id == append->events[j].id) {
				decided->code = STATUS_EVENT_ID_CONFLICT;
				decided->conflict_id = append->events[i].id;
				decided->conflict_stream = append->events[i].stream;
				return true;
			}
	return false;
}

bool sim_model_forgets(const struct sim_model *model, uint64_t position, int64_t now)
{
	const struct sim_stored *stored = &model->stored[position];
	const struct sim_stream_model *stream = &model->streams[stored->stream];
	bool is_lost = stored->version < stream->first_version ||
		       (stream->state != STREAM_LIVE && stream->until < now);

	return sim_model_hides(stored, model->head) && is_lost &&
	       stored->created < now - LIMIT_ID_MEMORY_NS;
}

/* By what an append is decided. */
struct when {
	uint32_t level;
	int64_t now;
};

/* Where the event with this id is, for an append of this level at this time. */
static uint64_t find_id(const struct sim_model *model, uint64_t id, struct when when)
{
	uint64_t position = sim_model_id(model, id);

	return position != 0 && when.level >= LEVEL_ENDS &&
			       sim_model_forgets(model, position, when.now)
		       ? 0
		       : position;
}

static bool was_stored_as_asked(const struct sim_model *model, const struct sim_append *append,
				struct when when)
{
	uint64_t first = find_id(model, append->events[0].id, when);

	for (unsigned i = 0; i < append->event_count; i++) {
		uint64_t position = find_id(model, append->events[i].id, when);

		if (position == 0 || position != first + i ||
		    model->stored[position].stream != append->events[i].stream)
			return false;
	}
	return true;
}

static void tell_streams(const struct sim_model *model, const struct sim_append *append,
			 struct sim_decided *decided)
{
	for (unsigned i = 0; i < append->expectation_count; i++) {
		unsigned at = decided->stream_count;

		if (!append->expectations[i].written)
			continue;
		decided->stream_count++;
		decided->streams[at].stream = append->expectations[i].stream;
		for (unsigned j = 0; j < append->event_count; j++) {
			if (append->events[j].stream != append->expectations[i].stream)
				continue;
			decided->streams[at].version =
				model->stored[decided->first_position + j].version;
			if (decided->streams[at].first_version == 0)
				decided->streams[at].first_version = decided->streams[at].version;
		}
	}
}

static bool is_stored(const struct sim_model *model, const struct sim_append *append,
		      struct when when, struct sim_decided *decided)
{
	uint64_t found = 0;

	for (unsigned i = 0; i < append->event_count && found == 0; i++)
		found = find_id(model, append->events[i].id, when);
	if (found == 0 && append->alias != 0 && when.level >= 14)
		found = find_id(model, append->alias, when);
	if (found == 0)
		return false;
	if (was_stored_as_asked(model, append, when)) {
		decided->duplicate = true;
		decided->first_position = found;
		decided->position = found + append->event_count - 1;
		decided->created = model->stored[decided->position].created;
		tell_streams(model, append, decided);
		return true;
	}
	decided->code = STATUS_EVENT_ID_CONFLICT;
	decided->conflict_id = model->stored[found].id;
	decided->conflict_stream = model->stored[found].stream;
	decided->conflict_version = model->stored[found].version;
	return true;
}

/* ---- rules 5 to 7 ---- */

static bool holds(const struct sim_expectation *expectation, const struct sim_stream_model *stream,
		  uint32_t level)
{
	uint64_t version = stream->version;
	bool live = stream->state == STREAM_LIVE;

	switch (expectation->kind) {
	case EXPECTATION_ANY:
		return true;
	case EXPECTATION_VERSION:
		return version == expectation->version &&
		       (stream->state != STREAM_TOMBSTONED || level < 10);
	case EXPECTATION_NO_STREAM:
		return !live;
	case EXPECTATION_STREAM_EXISTS:
		return live;
	case EXPECTATION_AT_LEAST:
		return live && version >= expectation->version &&
		       stream->begun_at <= expectation->version;
	case EXPECTATION_BEHIND:
		return level < 4 || version == 0 || version == expectation->version;
	}
	return false;
}

static bool is_unexpected(const struct sim_model *model, const struct sim_append *append,
			  uint32_t level, struct sim_decided *decided)
{
	for (unsigned i = 0; i < append->expectation_count; i++) {
		const struct sim_expectation *expectation = &append->expectations[i];
		const struct sim_stream_model *stream = &model->streams[expectation->stream];
		unsigned at = decided->violation_count;

		if (holds(expectation, stream, level))
			continue;
		decided->violations[at].index = expectation->index;
		decided->violations[at].actual = stream->version;
		decided->violations[at].exists = stream->state == STREAM_LIVE;
		decided->violation_count++;
	}
	if (decided->violation_count > 0)
		decided->code = STATUS_WRONG_EXPECTED_VERSION;
	return decided->violation_count > 0;
}

static bool is_ruled_out(const struct sim_model *model, const struct sim_append *append,
			 uint32_t level, struct sim_decided *decided)
{
	for (unsigned i = 0; i < append->condition_count; i++) {
		const struct sim_condition *condition = &append->conditions[i];

		if (level >= 2 && condition->after > model->head) {
			decided->code = STATUS_INVALID_ARGUMENT;
			decided->condition_index = i;
			return true;
		}
		for (uint64_t at = condition->after + 1; at <= model->head; at++) {
			if (!sim_model_matches(&condition->query, &model->stored[at], model->head))
				continue;
			decided->code = STATUS_CONDITION_FAILED;
			decided->condition_index = i;
			decided->condition_position = at;
			return true;
		}
	}
	return false;
}

/* What is stored, if it is: from level 3 on not always what was asked for. */
static struct sim_consumer_model settle(const struct sim_model *model,
					const struct sim_append *append, uint32_t level)
{
	const struct sim_checkpoint *asked = &append->checkpoint;
	const struct sim_consumer_model *stored = &model->consumers[asked->consumer];
	struct sim_consumer_model made = {
		.exists = true, .position = asked->position, .epoch = asked->epoch};

	if (asked->deleted)
		return (struct sim_consumer_model){0};
	if (asked->claims && level >= 3) {
		made.position = stored->exists || level < 14 ? stored->position : asked->position;
		made.epoch = asked->holder > 0 ? model->head + 1 : stored->epoch;
		made.holder = asked->holder;
		return made;
	}
	if (asked->advances && level >= 3 && stored->exists && asked->position < stored->position)
		made.position = stored->position;
	if (made.epoch == stored->epoch)
		made.holder = stored->holder;
	return made;
}

static bool is_fenced(const struct sim_model *model, const struct sim_append *append,
		      uint32_t level, struct sim_decided *decided)
{
	const struct sim_checkpoint *asked = &append->checkpoint;
	const struct sim_consumer_model *stored = &model->consumers[asked->consumer];
	struct sim_consumer_model made = settle(model, append, level);
	bool late = asked->claims && level >= 3 &&
		    (asked->epoch != stored->epoch ||
		     (asked->holder > 0 && made.epoch == stored->epoch));

	if (!asked->present)
		return false;
	if (asked->deleted && !stored->exists) {
		decided->code = STATUS_NOT_FOUND;
		return true;
	}
	if (!late && (asked->deleted || made.epoch >= stored->epoch) &&
	    (!asked->has_if_position || asked->if_position == stored->position))
		return false;
	decided->code = STATUS_CHECKPOINT_CONFLICT;
	decided->checkpoint_position = stored->position;
	decided->checkpoint_epoch = stored->epoch;
	return true;
}

/* It may only go forwards, and is there already: nothing is written. */
static bool is_no_further(const struct sim_model *model, const struct sim_append *append,
			  uint32_t level, struct sim_decided *decided)
{
	const struct sim_checkpoint *asked = &append->checkpoint;
	const struct sim_consumer_model *stored = &model->consumers[asked->consumer];

	if (!asked->present || !asked->advances || level < 3 || !stored->exists ||
	    asked->position > stored->position || asked->epoch != stored->epoch)
		return false;
	decided->first_position = decided->position = model->head;
	return true;
}

/* ---- rule 8 ---- */

static void remember_id(struct sim_model *model, uint64_t id, uint64_t position)
{
	if (id >= model->ids) {
		size_t before = model->ids;

		model->ids = 2 * id + 1024;
		model->positions =
			memory_resize(model->positions, model->ids * sizeof *model->positions);
		memset(model->positions + before, 0, (model->ids - before) * sizeof(uint64_t));
	}
	model->positions[id] = position;
}

/* How many events of a stream are kept: what it says itself, else what its category says. 0: all. */
static uint64_t max_count_of(const struct sim_model *model, unsigned stream)
{
	if (stream >= SIM_STREAMS || model->streams[stream].max_count > 0)
		return stream < SIM_STREAMS ? model->streams[stream].max_count : 0;
	for (unsigned i = 0; i < SIM_CATEGORIES; i++)
		if (is_in_category(sim_stream_name(stream), sim_category_name(i)))
			return model->max_counts[i];
	return 0;
}

/* Events before the last `count` go. True: some did. */
static bool keep_last(struct sim_model *model, unsigned stream, uint64_t count)
{
	struct sim_stream_model *facts = &model->streams[stream];

	if (count == 0 || facts->version < facts->first_version + count)
		return false;
	facts->first_version = facts->version - count + 1;
	see_stream(model, stream);
	return true;
}

static void store(struct sim_model *model, struct sim_stored stored)
{
	struct sim_stream_model *stream = &model->streams[stored.stream];

	if (model->head + 2 > model->capacity) {
		model->capacity = 2 * model->capacity + 4096;
		model->stored =
			memory_resize(model->stored, model->capacity * sizeof *model->stored);
	}
	stored.version = ++stream->version;
	if (stream->state == STREAM_NONE || stream->state == STREAM_DELETED)
		stream->first_version = stored.version;
	if (stream->state == STREAM_DELETED)
		stream->begun_at = stored.version;
	stream->state = STREAM_LIVE;
	stored.created = model->created;
	stored.previous = stream->last_position;
	model->stored[++model->head] = stored;
	if (sim_keeps_checkpoints(stored.stream) && stream->last_position != 0)
		model->stored[stream->last_position].superseded = model->head;
	stream->last_position = model->head;
	/* The ids of checkpoints' records are not kept. */
	if (!sim_keeps_checkpoints(stored.stream))
		remember_id(model, stored.id, model->head);
}

/* Streams that are new begin where their history does. */
static void begin_streams(struct sim_model *model, const struct sim_append *append)
{
	for (unsigned i = 0; i < append->expectation_count; i++) {
		const struct sim_expectation *expectation = &append->expectations[i];

		if (expectation->kind == EXPECTATION_BEHIND)
			model->streams[expectation->stream].version = expectation->version;
	}
}

/* `created`: of the batch. */
static int64_t time_of(const struct sim_append *append, unsigned event, int64_t created,
		       uint32_t level)
{
	if (append->created <= 0 || level < 3)
		return created;
	return append->created + (level >= 4 ? (int64_t)event * append->created_step : 0);
}

static void pass_time(struct sim_model *model, int64_t created)
{
	if (created > model->created)
		model->created = created;
}

/* True: events went, since others came. */
static bool store_all(struct sim_model *model, const struct sim_append *append, int64_t created,
		      uint32_t level, struct sim_decided *decided)
{
	bool gone = false;
	const struct sim_checkpoint *asked = &append->checkpoint;
	struct sim_consumer_model made = settle(model, append, level);

	if (level >= 4)
		begin_streams(model, append);
	decided->first_position = model->head + 1;
	for (unsigned i = 0; i < append->event_count; i++) {
		pass_time(model, time_of(append, i, created, level));
		store(model, (struct sim_stored){
				     .stream = append->events[i].stream,
				     .type = append->events[i].type,
				     .tags = sim_kept_tags(model->kept_rules, &append->events[i]),
				     .is_taggable = append->events[i].stream < SIM_STREAMS,
				     .id = append->events[i].id,
				     .snapshot_of = append->events[i].snapshot_of});
		gone = keep_last(model, append->events[i].stream,
				 max_count_of(model, append->events[i].stream)) ||
		       gone;
	}
	if (asked->present && append->event_count == 0)
		pass_time(model, created);
	decided->created =
		created > model->created && append->event_count == 0 ? created : model->created;
	decided->position = model->head;
	if (asked->present) {
		store(model,
		      (struct sim_stored){.stream = sim_checkpoint_stream(asked->consumer),
					  .type = asked->deleted ? SIM_TYPE_CHECKPOINT_DELETED
								 : SIM_TYPE_CHECKPOINT,
					  .id = asked->id});
		model->consumers[asked->consumer] = made;
	}
	if (append->event_count == 0)
		decided->first_position = decided->position = model->head;
	else
		tell_streams(model, append, decided);
	return gone;
}

/* ---- the life of streams ---- */

/* What comes of it when the stream is as it is; *writes: a record is to be written. */
static enum status_code judge_life(const struct sim_life *life,
				   const struct sim_stream_model *stream, int64_t now, bool *writes)
{
	bool deleted = stream->state == STREAM_DELETED;

	*writes = false;
	if (stream->state == STREAM_NONE)
		return STATUS_STREAM_NOT_FOUND;
	if (stream->state == STREAM_TOMBSTONED && life->action != LIFE_TOMBSTONE)
		return STATUS_STREAM_TOMBSTONED;
	switch (life->action) {
	case LIFE_TRUNCATE:
		*writes = life->number > stream->first_version &&
			  stream->first_version <= stream->version && !deleted;
		return deleted ? STATUS_STREAM_DELETED : STATUS_OK;
	case LIFE_DELETE:
		*writes = !deleted;
		return STATUS_OK;
	case LIFE_UNDELETE:
		*writes = deleted && stream->until != 0 && now <= stream->until;
		return *writes || (!deleted && stream->last == LIFE_UNDELETE &&
				   stream->last_version == stream->version)
			       ? STATUS_OK
			       : STATUS_NOT_FOUND;
	case LIFE_TOMBSTONE:
		*writes = stream->state != STREAM_TOMBSTONED;
		return STATUS_OK;
	}
	return STATUS_INTERNAL;
}

/* Snapshots go with their stream, and come back with it if they went with this deletion. */
static void change_snapshots(struct sim_stream_model *snapshots, enum life_action action,
			     const struct sim_stream_model *stream, int64_t until)
{
	if (snapshots->state == STREAM_NONE)
		return;
	if (action == LIFE_UNDELETE && snapshots->state == STREAM_DELETED &&
	    snapshots->until == stream->until) {
		snapshots->state = STREAM_LIVE;
	} else if (action == LIFE_DELETE || action == LIFE_TOMBSTONE) {
		if (snapshots->state == STREAM_LIVE)
			snapshots->until = until;
		else if (stream->state == STREAM_LIVE)
			snapshots->until = 0;
		snapshots->state = STREAM_DELETED;
	}
}

static void change_life(struct sim_model *model, const struct sim_life *life, int64_t now)
{
	struct sim_stream_model *stream = &model->streams[life->stream];
	unsigned snapshots = sim_snapshot_stream(life->stream);
	int64_t until = life->action == LIFE_DELETE ? now + (int64_t)life->number : 0;

	change_snapshots(&model->streams[snapshots], life->action, stream, until);
	if (life->action == LIFE_TRUNCATE)
		stream->first_version =
			life->number <= stream->version ? life->number : stream->version + 1;
	else
		stream->state = life->action == LIFE_DELETE     ? STREAM_DELETED
				: life->action == LIFE_UNDELETE ? STREAM_LIVE
								: STREAM_TOMBSTONED;
	stream->until = until;
	see_stream(model, life->stream);
	see_stream(model, snapshots);
}

static void retain(struct sim *sim, const struct sim_life *life, int64_t created,
		   struct sim_decided *decided)
{
	struct sim_model *model = &sim->model;
	unsigned stream = sim_retention_stream(life);

	pass_time(model, created);
	decided->created = model->created;
	store(model,
	      (struct sim_stored){.stream = stream, .type = SIM_TYPE_RETENTION, .id = life->id});
	decided->first_position = decided->position = model->head;
	decided->stream_count = 1;
	decided->streams[0].stream = stream;
	decided->streams[0].version = decided->streams[0].first_version =
		model->streams[stream].version;
	sim_see(sim, life->of_category ? SEEN_RETAINED_CATEGORY : SEEN_RETAINED);
	if (life->of_category) {
		model->max_counts[life->category] = life->max_count;
		return;
	}
	model->streams[life->stream].max_count = life->max_count;
	if (model->streams[life->stream].state != STREAM_NONE)
		keep_last(model, life->stream, life->max_count);
}

/* Those of the event's version and of later ones. */
static void erase_snapshots(struct sim *sim, const struct sim_stored *event)
{
	struct sim_model *model = &sim->model;

	for (uint64_t at = 1; at < model->head; at++) {
		struct sim_stored *stored = &model->stored[at];

		if (stored->type != SIM_TYPE_SNAPSHOT || stored->erased != 0 ||
		    stored->stream != sim_snapshot_stream(event->stream))
			continue;
		if (stored->snapshot_of >= event->version)
			stored->erased = model->head;
		sim_see(sim, stored->erased != 0 ? SEEN_ERASED_SNAPSHOT : SEEN_KEPT_SNAPSHOT);
	}
}

static void erase(struct sim *sim, const struct sim_life *life, int64_t created,
		  struct sim_decided *decided)
{
	struct sim_model *model = &sim->model;

	pass_time(model, created);
	decided->created = model->created;
	store(model,
	      (struct sim_stored){.stream = SIM_ERASURES, .type = SIM_TYPE_ERASED, .id = life->id});
	decided->first_position = decided->position = model->head;
	decided->stream_count = 1;
	decided->streams[0].stream = SIM_ERASURES;
	decided->streams[0].version = decided->streams[0].first_version =
		model->streams[SIM_ERASURES].version;
	for (unsigned i = 0; i < life->erased_count; i++)
		if (model->stored[life->erased[i]].erased == 0)
			model->stored[life->erased[i]].erased = model->head;
	for (unsigned i = 0; !life->keeps_snapshots && i < life->erased_count; i++)
		erase_snapshots(sim, &model->stored[life->erased[i]]);
	sim_see(sim, SEEN_ERASED);
}

/* Nothing changes, but the same request might change something later: its id is kept, from level 7 on. */
static bool keeps_id(const struct sim_life *life, const struct sim_stream_model *stream,
		     uint32_t level)
{
	return level >= 7 && life->action != LIFE_TOMBSTONE &&
	       (life->action != LIFE_TRUNCATE || life->number > stream->version + 1);
}

/* From level 8 on truncations have a stream of their own, which keeps the last one. */
static void store_life(struct sim_model *model, const struct sim_life *life, uint32_t level)
{
	struct sim_stream_model *stream = &model->streams[life->stream];
	bool is_apart = life->action == LIFE_TRUNCATE && level >= 8;
	unsigned into =
		is_apart ? sim_truncations_stream(life->stream) : sim_life_stream(life->stream);

	store(model, (struct sim_stored){.stream = into,
					 .type = SIM_TYPE_TRUNCATED + (unsigned)life->action -
						 LIFE_TRUNCATE,
					 .id = life->id});
	if (is_apart) {
		keep_last(model, into, 1);
		return;
	}
	stream->last = life->action;
	stream->last_version = stream->version;
}

static void live(struct sim *sim, const struct sim_life *life, int64_t created, uint32_t level,
		 struct sim_decided *decided)
{
	static const enum sim_seen seen[] = {[LIFE_TRUNCATE] = SEEN_TRUNCATED,
					     [LIFE_DELETE] = SEEN_DELETED,
					     [LIFE_UNDELETE] = SEEN_UNDELETED,
					     [LIFE_TOMBSTONE] = SEEN_TOMBSTONED};
	struct sim_model *model = &sim->model;
	int64_t now = created > model->created ? created : model->created;
	struct sim_stream_model *stream = &model->streams[life->stream];
	bool writes;

	decided->code = judge_life(life, stream, now, &writes);
	if (writes || (decided->code == STATUS_OK && keeps_id(life, stream, level))) {
		model->created = decided->created = now;
		store_life(model, life, level);
	}
	if (writes)
		change_life(model, life, now);
	decided->first_position = decided->position = model->head;
	sim_see(sim, writes                       ? seen[life->action]
		     : decided->code == STATUS_OK ? SEEN_LIFE_SAME
						  : SEEN_LIFE_REFUSED);
}

static void store_prior(struct sim_model *model, unsigned stream, unsigned type, uint64_t id,
			struct sim_decided *decided)
{
	unsigned at = decided->stream_count++;

	store(model, (struct sim_stored){.stream = stream, .type = type, .id = id});
	decided->streams[at].stream = stream;
	decided->streams[at].first_version = model->streams[stream].version;
	decided->streams[at].version = model->streams[stream].version;
	decided->position = model->head;
}

/* A change that follows a document or a placeholder is stored with it, or neither is stored. */
static void live_with_records(struct sim *sim, const struct sim_life *life, int64_t created,
			      uint32_t level, struct sim_decided *decided)
{
	struct sim_model *model = &sim->model;
	struct sim_stream_model *stream = &model->streams[life->stream];
	bool is_event = life->action == LIFE_TOMBSTONE;

	if (stream->state == STREAM_TOMBSTONED) {
		decided->code = STATUS_STREAM_TOMBSTONED;
	} else if (life->action == LIFE_DELETE && stream->state == STREAM_NONE) {
		decided->code = STATUS_STREAM_NOT_FOUND;
	} else if (is_event && stream->state != STREAM_NONE) {
		decided->code = STATUS_WRONG_EXPECTED_VERSION;
		decided->violation_count = 1;
		decided->violations[0].actual = stream->version;
		decided->violations[0].exists = stream->state == STREAM_LIVE;
	}
	if (decided->code != STATUS_OK)
		return;
	pass_time(model, created);
	decided->created = model->created;
	decided->first_position = model->head + 1;
	store_prior(model, life->stream + (is_event ? 0 : SIM_DOCUMENTS),
		    is_event ? 0 : SIM_TYPE_METADATA, life->prior_id, decided);
	if (life->policy_id != 0) {
		store_prior(model, sim_retention_stream(life), SIM_TYPE_RETENTION, life->policy_id,
			    decided);
		stream->max_count = life->max_count;
		if (stream->state != STREAM_NONE)
			keep_last(model, life->stream, life->max_count);
	}
	live(sim, life, created, level, &(struct sim_decided){0});
	sim_see(sim, SEEN_LIFE_WITH_RECORDS);
}

static void add_tags(struct sim_model *model, const struct sim_tagging *tagging, int64_t created,
		     struct sim_decided *decided)
{
	pass_time(model, created);
	decided->created = model->created;
	decided->first_position = model->head + 1;
	store_prior(model, SIM_TAGGINGS + tagging->keeps, SIM_TYPE_TAGGED + tagging->keeps,
		    tagging->id, decided);
	model->kept_rules = tagging->keeps ? tagging->rules : model->kept_rules;
	for (uint64_t at = tagging->from; !tagging->keeps && at <= tagging->to; at++)
		if (model->stored[at].is_taggable && model->stored[at].tagged == 0)
			model->stored[at].tagged = model->head;
}

static bool is_tombstoned(const struct sim_model *model, const struct sim_append *append,
			  struct sim_decided *decided)
{
	for (unsigned i = 0; i < append->expectation_count; i++)
		if (append->expectations[i].written &&
		    model->streams[append->expectations[i].stream].state == STREAM_TOMBSTONED)
			decided->code = STATUS_STREAM_TOMBSTONED;
	return decided->code != STATUS_OK;
}

/* ---- what has been seen ---- */

static void see_unexpected(struct sim *sim, const struct sim_append *append, uint32_t level)
{
	static const int kinds[] = {[EXPECTATION_ANY] = -1,
				    [EXPECTATION_VERSION] = SEEN_WRONG_VERSION,
				    [EXPECTATION_NO_STREAM] = SEEN_WRONG_NO_STREAM,
				    [EXPECTATION_STREAM_EXISTS] = SEEN_WRONG_EXISTS,
				    [EXPECTATION_AT_LEAST] = SEEN_WRONG_AT_LEAST,
				    [EXPECTATION_BEHIND] = SEEN_WRONG_BEHIND};
	unsigned count = 0;

	for (unsigned i = 0; i < append->expectation_count; i++) {
		const struct sim_expectation *expectation = &append->expectations[i];

		if (holds(expectation, &sim->model.streams[expectation->stream], level))
			continue;
		count++;
		sim_see(sim, (enum sim_seen)kinds[expectation->kind]);
		if (!expectation->written && expectation->kind != EXPECTATION_AT_LEAST)
			sim_see(sim, SEEN_WRONG_CHECK);
	}
	if (count > 1)
		sim_see(sim, SEEN_WRONG_SEVERAL);
}

void sim_model_append(struct sim *sim, const struct sim_append *append, int64_t created,
		      uint32_t level, struct sim_decided *decided)
{
	struct sim_model *model = &sim->model;
	uint64_t epoch = model->consumers[append->checkpoint.consumer].epoch;
	const struct when when = {.level = level, .now = model->created};

	*decided = (struct sim_decided){0};
	if (append->tagging.id != 0) {
		add_tags(model, &append->tagging, created, decided);
		return;
	}
	if (append->life.present && level >= 6) {
		if (append->life.erased_count > 0 && level >= 7)
			erase(sim, &append->life, created, decided);
		else if (append->life.retains && level >= 7)
			retain(sim, &append->life, created, decided);
		else if (append->life.prior_id != 0 && level >= 14)
			live_with_records(sim, &append->life, created, level, decided);
		else
			live(sim, &append->life, created, level, decided);
		return;
	}
	sim_see_asked(sim, append);
	if (is_tombstoned(model, append, decided)) {
		sim_see(sim, SEEN_WRONG_TOMBSTONED);
		return;
	}
	if (has_repeated_id(append, decided) || is_stored(model, append, when, decided) ||
	    is_unexpected(model, append, level, decided) ||
	    is_ruled_out(model, append, level, decided) ||
	    is_fenced(model, append, level, decided)) {
		if (decided->duplicate)
			sim_see(sim, append->is_part ? SEEN_DUPLICATE_PART : SEEN_DUPLICATE);
		else if (decided->code == STATUS_WRONG_EXPECTED_VERSION)
			see_unexpected(sim, append, level);
		else
			sim_see_refused(sim, append, decided);
		return;
	}
	if (is_no_further(model, append, level, decided)) {
		sim_see(sim, SEEN_NO_FURTHER);
		return;
	}
	if (sim_kept_rejects(model->kept_rules, append, decided))
		return;
	for (unsigned i = 0; i < append->event_count; i++)
		if (model->streams[append->events[i].stream].state == STREAM_DELETED)
			sim_see(sim, SEEN_BEGUN_ANEW);
	sim_see_begun(sim, append, level);
	if (store_all(model, append, created, level, decided))
		sim_see(sim, SEEN_PAST_COUNT);
	sim_see_stored(sim, append, epoch);
}
