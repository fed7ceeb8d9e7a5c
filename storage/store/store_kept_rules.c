/* The kept tag rules as of the head (storage/tags/kept_rules.h): loaded at the start, and replaced by each of their records. */
#include "storage/store/store_inside.h"

#include "base/log.h"
#include "storage/store/store_tag.h"

#include <errno.h>
#include <inttypes.h>

static int take_record(struct store *store, struct span bytes, struct error *error)
{
	struct record record;

	if (record_parse(bytes, &record) != 0)
		return error_set(error, -EBADMSG, "the record of the kept tag rules is corrupt");
	return kept_rules_parse(&store->tag_rules, record.data, record.version, record.position,
				error);
}

static int load_last(struct store *store, struct list_reader *list, struct error *error)
{
	struct block_reader blocks;
	uint64_t position, hash;
	struct span bytes;
	int rc = list_reader_get(list, list->row.facts.version, &position, error);

	if (rc == 0)
		rc = block_reader_open(&blocks, list->txn, error);
	if (rc != 0)
		return rc;
	rc = block_reader_get(&blocks, position, &bytes, &hash, error);
	if (rc == -ENOENT || rc == -ENODATA)
		rc = tables_damage(store->contents.kv, error, "the kept tag rules");
	else if (rc == 0)
		rc = take_record(store, bytes, error);
	block_reader_close(&blocks);
	return rc;
}

int store_load_tag_rules(struct store *store, struct kv_txn *txn, struct error *error)
{
	struct list_reader list;
	int rc = list_reader_open(&list, txn, TABLES_STREAMS, span_of_string(KEPT_RULES_STREAM),
				  error);

	if (rc != 0)
		return rc == -ENOENT ? 0 : rc;
	rc = load_last(store, &list, error);
	list_reader_close(&list);
	return rc;
}

void store_note_tag_rules(struct store *store, struct span record)
{
	struct error error;
	const int rc = take_record(store, record, &error);

	ASSERT(rc == 0); /* the machine or the ingest has validated it */
}

void store_note_misses(struct store *store, const struct machine_misses *misses)
{
	/* Each rule has its own rate limit, so that frequent misses cannot hide rare ones. */
	static struct log_place places[LIMIT_TAG_RULES][2];

	atomic_fetch_add(&store->tag_misses, misses->count);
	for (uint32_t i = 0; i < misses->by_rule_count && log_enabled(LOG_LEVEL_WARN); i++) {
		const struct machine_miss *miss = &misses->by_rule[i];

		log_write(
			&places[miss->index][miss->has_prefix], LOG_LEVEL_WARN, "tags",
			miss->has_prefix
				? "a kept rule missed an event that has another tag with its prefix"
				: "a kept rule missed an event, which no condition will find by "
				  "that tag",
			" position=%" PRIu64 " rule=%" PRIu64 " events=%u reason=\"%s\"",
			miss->position, store->tag_rules.kept[miss->index].id, miss->count,
			miss->problem);
	}
}

uint64_t store_get_tag_rules(struct store *store, struct kept_rules *set)
{
	struct buffer data = {0};
	struct error error;

	pthread_rwlock_rdlock(&store->contents.tail.lock);
	const uint64_t version = store->tag_rules.version, position = store->tag_rules.position;
	const uint64_t head = store->contents.head.position;

	kept_rules_encode(&store->tag_rules, &data);
	pthread_rwlock_unlock(&store->contents.tail.lock);
	const int rc = kept_rules_parse(set, buffer_span(&data), version, position, &error);

	ASSERT(rc == 0);
	buffer_close(&data);
	return head;
}
