#include "storage/read/notices.h"

#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"
#include "storage/tables/list.h"

#include <errno.h>

#define PREFIXES 4

static const char *prefix_of(unsigned number)
{
	const char *const prefixes[PREFIXES] = {ERASURE_STREAM, LIFE_PREFIX,
						LIFE_TRUNCATIONS_PREFIX,
						retention_prefix(RETENTION_STREAM)};

	return prefixes[number];
}

void notices_init(struct notices *notices)
{
	memset(notices, 0, sizeof *notices);
	pthread_mutex_init(&notices->change_lock, NULL);
	pthread_mutex_init(&notices->load_lock, NULL);
}

void notices_close(struct notices *notices)
{
	hidden_close(&notices->positions);
	pthread_mutex_destroy(&notices->change_lock);
	pthread_mutex_destroy(&notices->load_lock);
}

static void add(struct notices *notices, uint64_t position)
{
	pthread_mutex_lock(&notices->change_lock);
	hidden_set(&notices->positions, position);
	pthread_mutex_unlock(&notices->change_lock);
}

void notices_note(struct notices *notices, const uint8_t *record)
{
	for (unsigned i = 0; i < PREFIXES; i++)
		if (span_begins_with(record_stream(record), span_of_string(prefix_of(i))))
			add(notices, record_position(record));
}

/* A full page takes no memory, so the index does not grow with truncations that were superseded long ago. */
void notices_release(struct notices *notices, struct span changes)
{
	const struct hidden_change *all = (const struct hidden_change *)(const void *)changes.data;

	pthread_mutex_lock(&notices->change_lock);
	for (size_t i = 0; i < changes.size / sizeof all[0]; i++)
		if (all[i].is_full && hidden_has_bits(&notices->positions, all[i].number))
			hidden_fill(&notices->positions, all[i].number);
	hidden_take_changes(&notices->positions, NULL);
	pthread_mutex_unlock(&notices->change_lock);
}

static int load_stream(struct notices *notices, struct kv_txn *txn, const struct kv_pair *pair,
		       struct error *error)
{
	struct list_reader list;
	struct tables_row row;
	int rc = -ENOENT;

	if (tables_row_decode(pair->key, pair->value, &row) == 0 && row.facts.first_version > 0)
		rc = list_reader_open(&list, txn, TABLES_STREAMS,
				      row.name.size > 0 ? row.name : pair->key, error);
	if (rc != 0)
		return rc == -ENOENT ? tables_damage(txn->kv, error, "a row in the 'stream' table")
				     : rc;
	for (uint64_t version = stream_first_visible(&list.row.facts);
	     rc == 0 && version <= list.row.facts.version; version++) {
		uint64_t position;

		rc = list_reader_get(&list, version, &position, error);
		if (rc == 0)
			add(notices, position);
	}
	list_reader_close(&list);
	return rc;
}

static int load_prefix(struct notices *notices, struct kv *kv, struct span prefix,
		       struct error *error)
{
	struct kv_scan scan;
	struct kv_txn *txn;
	int rc = kv_begin(kv, KV_READ, &txn, error);

	if (rc != 0)
		return rc;
	rc = kv_scan_open(&scan, txn, KV_STREAM, prefix, error);
	while (rc == 0 && span_begins_with(scan.pair.key, prefix)) {
		rc = load_stream(notices, txn, &scan.pair, error);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	rc = kv_scan_close(&scan, rc);
	kv_abort(txn);
	return rc;
}

int notices_load(struct notices *notices, struct kv *kv, struct error *error)
{
	int rc = 0;

	pthread_mutex_lock(&notices->load_lock);
	for (unsigned i = 0; rc == 0 && !notices->is_loaded && i < PREFIXES; i++)
		rc = load_prefix(notices, kv, span_of_string(prefix_of(i)), error);
	notices->is_loaded = rc == 0;
	pthread_mutex_unlock(&notices->load_lock);
	return rc;
}
