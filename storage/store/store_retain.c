/*
 * What a max_count hides (format/retention_record.h): with each event of such a stream, its oldest one that can be seen.
 *
 *   event 108 of a stream that keeps 100 ─► 8 is hidden ─► where does it lie?
 *                                                           known (tail/oldest.h), or in the tail: at once
 *                                                           else in the tables: a look brings the next ones, too
 *
 * Which versions go follows from the facts of the stream (stream_keep_last), on every node and however the event has come.
 */
#include "base/assert.h"
#include "storage/store/store_inside.h"
#include "storage/tables/list.h"

#include <errno.h>

/* Get the positions of this version and the next ones from the tables. */
static int look_up(struct store *store, struct oldest_stream *oldest, struct span stream,
		   uint64_t version, struct error *error)
{
	struct list_reader list;
	struct kv_txn *txn;
	int rc = store_lookup_txn(store, &txn, error);

	if (rc == 0)
		rc = list_reader_open(&list, txn, TABLES_STREAMS, stream, error);
	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	oldest->version = version;
	oldest->count = 0;
	while (rc == 0 && oldest->count < OLDEST_POSITIONS && version <= list.row.facts.version) {
		uint64_t position;

		rc = list_reader_get(&list, version, &position, error);
		if (rc == 0)
			oldest_add(oldest, version++, position);
	}
	list_reader_close(&list);
	return rc;
}

static uint64_t known_position(const struct store *store, const struct oldest_stream *oldest,
			       struct span stream, uint64_t version)
{
	uint64_t position = oldest_position(oldest, version);
	const struct tail_record *record;

	if (position != 0)
		return position;
	record = tail_find_version(&store->contents.tail, stream, version);
	return record != NULL ? record_position(record->bytes) : 0;
}

static int hide_few(struct store *store, struct oldest_stream *oldest, struct span stream,
		    uint64_t first, uint64_t last, struct error *error)
{
	for (uint64_t version = first; version <= last; version++) {
		uint64_t position = known_position(store, oldest, stream, version);
		int rc = position == 0 ? look_up(store, oldest, stream, version, error) : 0;

		if (rc == 0 && position == 0)
			position = oldest_position(oldest, version);
		if (rc != 0 || position == 0)
			return rc != 0 ? rc
				       : tables_damage(
						 store->contents.kv, error,
						 "version %llu is missing from the 'stream' table",
						 (unsigned long long)version);
		hidden_set(&store->contents.hidden, position);
	}
	return 0;
}

int store_retain(struct store *store, struct span stream, uint64_t first_visible,
		 const struct stream_facts *after, uint64_t first_new, struct error *error)
{
	uint64_t first =
		first_visible > after->first_version ? first_visible : after->first_version;
	uint64_t end = after->kept_from < first_new ? after->kept_from : first_new;

	if (after->max_count == 0 || first >= end)
		return 0;
	struct oldest_stream *oldest = oldest_of(&store->oldest, stream);
	int rc = end - first <= OLDEST_POSITIONS
			 ? hide_few(store, oldest, stream, first, end - 1, error)
			 : store_change_versions(store, stream, first, end - 1, true, error);

	oldest_pass(oldest, end);
	return rc;
}

/* The events of this append itself: some are past the count already, the others are known now. */
static void take_new(struct store *store, const struct machine_decision *decision)
{
	struct oldest_stream *oldest = NULL;
	uint32_t of = UINT32_MAX;

	for (uint32_t i = 0; i < decision->write_count; i++) {
		const uint8_t *record = decision->writes[i].bytes;
		const struct machine_target *target =
			&decision->targets[decision->writes[i].target];
		uint64_t version = record_version(record);

		if (target->facts.max_count == 0)
			continue;
		if (!record_is_system(record))
			counted_add(&store->contents.counted, record);
		if (of != decision->writes[i].target)
			oldest = oldest_of(&store->oldest, target->name);
		of = decision->writes[i].target;
		if (version < target->facts.kept_from)
			hidden_set(&store->contents.hidden, record_position(record));
		else if (version == stream_first_kept(&target->facts))
			oldest_pass(oldest, version);
		if (version >= target->facts.kept_from)
			oldest_add(oldest, version, record_position(record));
	}
}

int store_retain_all(struct store *store, const struct machine_decision *decision, uint64_t *hidden,
		     struct error *error)
{
	uint64_t before = hidden_count(&store->contents.hidden);
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < decision->target_count; i++) {
		const struct machine_target *target = &decision->targets[i];

		if (target->first_version > 0)
			rc = store_retain(store, target->name, target->first_visible,
					  &target->facts, target->first_version, error);
	}
	if (rc == 0)
		take_new(store, decision);
	*hidden = hidden_count(&store->contents.hidden) - before;
	return rc;
}

/* The first version, from `first` to before `end`, whose position is not known; `end`: all are. */
static uint64_t first_unknown(const struct store *store, const struct oldest_stream *oldest,
			      struct span stream, uint64_t first, uint64_t end)
{
	if (oldest_position(oldest, first) != 0)
		first = oldest->version + oldest->count;
	/* The versions in the tail are the last ones, so if it has one it has those behind it. */
	return first >= end || tail_find_version(&store->contents.tail, stream, first) != NULL
		       ? end
		       : first;
}

bool store_can_retain(struct store *store, uint64_t index, struct span stream, uint64_t records)
{
	struct stream_facts facts;
	struct error error;

	/* This looks into memory alone: is_in_memory() has made sure that the facts are there. */
	if (!stream_cache_get(&store->cache, stream, &facts) &&
	    !tail_find_stream(&store->contents.tail, stream, &facts))
		return false;
	store_know_count(store, stream, &facts);
	if (facts.max_count == 0)
		return true;
	struct oldest_stream *oldest = oldest_of(&store->oldest, stream);

	if (oldest->command != index)
		oldest->records = 0;
	oldest->command = index;
	oldest->records += records;
	uint64_t first = stream_first_visible(&facts), version = facts.version;

	facts.version += oldest->records;
	stream_keep_last(&facts);
	uint64_t end = facts.kept_from <= version ? facts.kept_from : version + 1;

	if (version == 0 || first >= end)
		return true;
	uint64_t unknown = first_unknown(store, oldest, stream, first, end);

	if (unknown == end)
		return true;
	return store_can_look_up(store) && look_up(store, oldest, stream, first, &error) == 0 &&
	       first_unknown(store, oldest, stream, first, end) == end;
}
