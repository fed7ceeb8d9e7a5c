/*
 * What a record of a stream's life (format/life.h), or its retention, does to the other records, while it is applied or
 * ingested: the facts of its stream change, and positions are hidden or come back.
 *
 *   store_life_begin   finds the positions and changes their bits (tables/hidden.h)
 *   store_life_take    with the record itself, under the tail's lock
 *   store_life_end
 *
 * contents.sight is held from the first to the last, so that no read opens a snapshot of bits that are ahead of the head.
 */
#include "base/assert.h"
#include "storage/store/store_inside.h"
#include "storage/tables/list.h"

#include <errno.h>

struct versions {
	struct span stream;
	uint64_t next, last;
	bool hide;
};

/* The positions that the reader has unpacked, from the next version on. */
static void change_unpacked(struct store *store, struct versions *versions,
			    const struct list_reader *list)
{
	uint64_t from = versions->next - list->first_ordinal,
		 left = versions->last - versions->next;
	uint32_t count = list->count - (uint32_t)from;

	if (count > left)
		count = (uint32_t)left + 1;
	hidden_change(&store->contents.hidden, list->positions + from, count, versions->hide);
	versions->next += count;
}

static int change_listed(struct store *store, struct versions *versions, struct error *error)
{
	struct list_reader list;
	struct kv_txn *txn;
	uint64_t position;
	int rc = store_lookup_txn(store, &txn, error);

	if (rc == 0)
		rc = list_reader_open(&list, txn, TABLES_STREAMS, versions->stream, error);
	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	rc = store_change_prepared(store, &list, &versions->next, versions->last, versions->hide,
				   error);
	while (rc == 0 && versions->next <= versions->last &&
	       versions->next <= list.row.facts.version) {
		rc = list_reader_get(&list, versions->next, &position, error);
		if (rc != 0)
			break;
		change_unpacked(store, versions, &list);
	}
	list_reader_close(&list);
	return rc;
}

static int change_all(struct store *store, struct versions *versions, struct error *error)
{
	struct tail_versions tail;
	int rc = 0;

	tail_open_versions(&store->contents.tail, versions->stream, &tail);
	if (versions->next <= versions->last && tail_version(&tail, versions->next) == NULL)
		rc = change_listed(store, versions, error);
	for (; rc == 0 && versions->next <= versions->last; versions->next++) {
		const struct tail_record *record = tail_version(&tail, versions->next);

		if (record == NULL)
			return tables_damage(
				store->contents.kv, error,
				"version %llu of stream %.*s is missing from the 'stream' table",
				(unsigned long long)versions->next,
				(int)(versions->stream.size < 100 ? versions->stream.size : 100),
				(const char *)versions->stream.data);
		const uint64_t position = record_position(record->bytes);

		hidden_change(&store->contents.hidden, &position, 1, versions->hide);
	}
	return rc;
}

int store_change_versions(struct store *store, struct span stream, uint64_t first, uint64_t last,
			  bool hide, struct error *error)
{
	struct versions versions = {.stream = stream, .next = first, .last = last, .hide = hide};

	return change_all(store, &versions, error);
}

/* Hide or show the versions that can be seen before or after, but not both. */
static int change_sight(struct store *store, struct span stream, const struct stream_facts *before,
			const struct stream_facts *after, struct error *error)
{
	uint64_t first_before = stream_first_visible(before);
	uint64_t first_after = stream_first_visible(after);
	bool hide = first_after > first_before;
	struct versions versions = {.stream = stream,
				    .next = hide ? first_before : first_after,
				    .last = (hide ? first_after : first_before) - 1,
				    .hide = hide};

	if (versions.last > before->version) /* `after` knows of versions that are not here */
		versions.last = before->version;
	return first_before == first_after || before->state == STREAM_NONE
		       ? 0
		       : change_all(store, &versions, error);
}

bool store_has_holes(const struct store *store)
{
	return store->horizon > 0 || store->durable.horizon > 0;
}

int store_skip_versions(struct store *store, struct span stream, uint64_t next,
			struct stream_facts *facts, struct error *error)
{
	const struct stream_facts before = *facts;
	uint64_t hidden = hidden_count(&store->contents.hidden);

	stream_skip_to(facts, next);
	int rc = change_sight(store, stream, &before, facts, error);

	if (rc != 0)
		store->failed = true; /* some of its positions may have changed already */
	else
		stream_cache_put(&store->cache, stream, facts);
	if (stream.data[0] == '$')
		return rc;
	pthread_rwlock_wrlock(&store->contents.tail.lock);
	store->contents.event_count -= hidden_count(&store->contents.hidden) - hidden;
	pthread_rwlock_unlock(&store->contents.tail.lock);
	return rc;
}

/* What is done to a stream does not count the events of other streams. */
static bool counts_events(const struct life_target *target)
{
	return target->name.data[0] != '$';
}

/* A stream that is there keeps no more events than its retention says from now on. */
static int find_retention(struct store *store, const struct record *record, struct span name,
			  struct life_effect *effect, struct error *error)
{
	struct life_target *stream = &effect->targets[0];
	struct retention retention = {0};

	(void)retention_parse(record, &retention);
	stream->name = name;
	int rc = store_find_stream(store, name, &stream->before, error);

	if (rc != 0)
		return rc;
	stream->after = stream->before;
	if (retention.max_count > 0 && stream->before.state != STREAM_NONE) {
		stream->after.max_count = retention.max_count;
		stream_keep_last(&stream->after);
	}
	return 0;
}

static int find_life(struct store *store, const struct life_record *life,
		     const struct record *prior, struct life_effect *effect, struct error *error)
{
	struct life_target *stream = &effect->targets[0], *snapshots = &effect->targets[1];
	int rc = store_find_stream(store, stream->name, &stream->before, error);

	if (rc == 0)
		rc = store_find_stream(store, snapshots->name, &snapshots->before, error);
	if (rc != 0)
		return rc;
	/* Where the record comes from, what it is about may be removed. */
	struct stream_facts known = stream->before;
	bool has_holes = store->ingesting && store_has_holes(store);

	if (prior != NULL)
		life_note_prior(prior, stream->name, &known);
	if (has_holes && known.version < life->version && life->version < LIMIT_POSITION)
		stream_skip_to(&known, life->version + 1);
	if (known.state == STREAM_NONE || known.version != life->version ||
	    life->first_version > life->version + 1 ||
	    (life->first_version < stream_first_kept(&known) && !has_holes))
		return error_set(error, -EBADMSG,
				 "cannot apply a stream deletion or truncation: the stream is at "
				 "version %llu, but the record specifies version %llu",
				 (unsigned long long)known.version,
				 (unsigned long long)life->version);
	stream->after = known;
	life_change(life, &stream->after);
	snapshots->after = snapshots->before;
	if (snapshots->before.state != STREAM_NONE)
		life_change_snapshots(life, &known, &snapshots->after);
	return 0;
}

static int find_effect(struct store *store, const struct record *record, const struct record *prior,
		       struct life_effect *effect, struct error *error)
{
	enum retention_kind kind;
	struct life_record life;
	struct span name;

	if (retention_is_stream(record->stream, &kind, &name))
		return find_retention(store, record, name, effect, error);
	if (life_parse(record, &life) != 0)
		return error_set(error, -EBADMSG,
				 "a stored record of a stream deletion or truncation is corrupt");
	system_stream_name(SYSTEM_SNAPSHOT_PREFIX, life_stream(record->stream),
			   &effect->snapshots_name);
	effect->targets[0].name = life_stream(record->stream);
	effect->targets[1].name = buffer_span(&effect->snapshots_name);
	return find_life(store, &life, prior, effect, error);
}

/* A truncation takes the place of the one before it. */
static int hide_superseded(struct store *store, struct span truncations, struct error *error)
{
	struct stream_facts facts;
	int rc = store_find_stream(store, truncations, &facts, error);

	if (rc != 0 || facts.state == STREAM_NONE)
		return rc;
	return store_change_versions(store, truncations, stream_first_visible(&facts),
				     facts.version, true, error);
}

bool store_changes_life(struct span stream)
{
	enum retention_kind kind;
	struct span name;

	return stream.data[0] == '$' &&
	       (life_is_stream(stream) ||
		(retention_is_stream(stream, &kind, &name) && kind == RETENTION_STREAM));
}

int store_life_begin(struct store *store, const struct record *record, const struct record *prior,
		     struct life_effect *effect, struct error *error)
{
	*effect = (struct life_effect){0};
	buffer_init(&effect->snapshots_name);
	int rc = find_effect(store, record, prior, effect, error);

	effect->is_valid = rc == 0;
	pthread_rwlock_wrlock(&store->contents.sight);
	for (int i = 0; rc == 0 && i < 2; i++) {
		const struct life_target *target = &effect->targets[i];
		uint64_t hidden = hidden_count(&store->contents.hidden);

		if (target->before.state == STREAM_NONE)
			continue;
		rc = change_sight(store, target->name, &target->before, &target->after, error);
		if (counts_events(target))
			effect->events_hidden += hidden_count(&store->contents.hidden) - hidden;
	}
	if (rc == 0 && prior != NULL && span_equal(prior->stream, effect->targets[0].name)) {
		/* The stream's only event arrives with its tombstone or truncation. */
		hidden_set(&store->contents.hidden, prior->position);
		effect->events_hidden++;
		effect->targets[0].before.state = STREAM_LIVE;
	}
	if (rc == 0 && life_is_stream(record->stream))
		counted_end_stream(&store->contents.counted, effect->targets[0].name,
				   &store->contents.hidden);
	if (rc == 0 && life_is_truncations(record->stream))
		rc = hide_superseded(store, record->stream, error);
	return rc;
}

void store_life_take(struct store *store, const struct life_effect *effect)
{
	for (int i = 0; i < 2; i++) {
		const struct life_target *target = &effect->targets[i];

		if (target->after.state == STREAM_NONE)
			continue;
		tail_change_stream(&store->contents.tail, target->name, &target->after);
		store->stream_count +=
			target->before.state == STREAM_NONE; /* its records were removed */
	}
	store->contents.event_count -= effect->events_hidden; /* modulo 2^64: it may be negative */
}

void store_life_end(struct store *store, struct life_effect *effect)
{
	for (int i = 0; i < 2; i++)
		if (effect->targets[i].name.size > 0)
			stream_cache_put(&store->cache, effect->targets[i].name,
					 &effect->targets[i].after);
	pthread_rwlock_unlock(&store->contents.sight);
	buffer_close(&effect->snapshots_name);
}
