#include "storage/tables/retentions.h"

#include "base/assert.h"
#include "base/text.h"
#include "storage/tables/list.h"

#include <errno.h>

#define PURGE_MIN 256u

void retentions_close(struct retentions *retentions)
{
	for (unsigned kind = 0; kind < RETENTION_KINDS; kind++) {
		map_close(&retentions->names[kind]);
		map_close(&retentions->changed[kind]);
		buffer_close(&retentions->settings[kind]);
	}
	*retentions = (struct retentions){0};
}

static struct retention_setting *settings_of(const struct retentions *retentions,
					     enum retention_kind kind)
{
	return (struct retention_setting *)(void *)retentions->settings[kind].data;
}

static void set(struct retentions *retentions, enum retention_kind kind, struct span name,
		const struct retention_setting *setting)
{
	static const struct retention_setting none;
	struct map *names = &retentions->names[kind];
	uint32_t before = names->count;
	uint64_t index = *map_put(names, name, before);

	if (index == before)
		buffer_append(&retentions->settings[kind], &none, sizeof none);
	struct retention_setting *stored = &settings_of(retentions, kind)[index];

	retentions->counts +=
		(uint64_t)(setting->retention.max_count > 0) - (stored->retention.max_count > 0);
	*stored = *setting;
	retentions->noted++;
}

static void note_change(struct retentions *retentions, enum retention_kind kind, struct span name)
{
	if (retentions->changed[kind].count >= RETENTIONS_CHANGES_MAX)
		retentions->has_changes = false;
	if (retentions->has_changes)
		(void)map_put(&retentions->changed[kind], name, 0);
}

void retentions_note_undelete(struct retentions *retentions, struct span stream)
{
	note_change(retentions, RETENTION_STREAM, stream);
}

void retentions_note(struct retentions *retentions, const struct record *record)
{
	struct retention_setting setting = {.revision = record->version};
	enum retention_kind kind;
	struct span name;

	if (!retention_is_stream(record->stream, &kind, &name))
		return;
	(void)retention_parse(record, &setting.retention);
	set(retentions, kind, name, &setting);
	note_change(retentions, kind, name);
}

struct retention_setting retentions_get(const struct retentions *retentions,
					enum retention_kind kind, struct span name)
{
	const uint64_t *index = map_get(&retentions->names[kind], name);

	return index != NULL ? settings_of(retentions, kind)[*index]
			     : (struct retention_setting){0};
}

/* A map cannot remove a key, so the remaining policies are copied. */
static void purge(struct retentions *retentions)
{
	struct map *names = &retentions->names[RETENTION_STREAM], kept_names = {0};
	struct buffer kept = {0};

	for (uint32_t i = 0; i < names->count; i++) {
		const struct retention_setting *setting =
			&settings_of(retentions, RETENTION_STREAM)[names->entries[i].value];

		if (setting->revision == 0)
			continue;
		(void)map_put(&kept_names, map_key(names, &names->entries[i]), kept_names.count);
		buffer_append(&kept, setting, sizeof *setting);
	}
	map_close(names);
	buffer_close(&retentions->settings[RETENTION_STREAM]);
	*names = kept_names;
	retentions->settings[RETENTION_STREAM] = kept;
	retentions->ended = 0;
	retentions->purges++;
}

void retentions_end(struct retentions *retentions, struct span stream)
{
	if (retentions_get(retentions, RETENTION_STREAM, stream).revision == 0)
		return;
	set(retentions, RETENTION_STREAM, stream, &(struct retention_setting){0});
	if (++retentions->ended >= PURGE_MIN &&
	    retentions->ended > retentions->names[RETENTION_STREAM].count / 2)
		purge(retentions);
}

void retentions_update(struct retentions *retentions, struct retentions *copy)
{
	copy->has_changes = copy->noted > 0 && retentions->has_changes;
	for (enum retention_kind kind = 0; kind < RETENTION_KINDS; kind++) {
		const struct map *names =
			copy->has_changes ? &retentions->changed[kind] : &retentions->names[kind];

		for (uint32_t i = 0; i < names->count; i++) {
			struct span name = map_key(names, &names->entries[i]);
			const struct retention_setting setting =
				retentions_get(retentions, kind, name);

			if (setting.revision > 0)
				set(copy, kind, name, &setting);
			(void)map_put(&copy->changed[kind], name, 0);
		}
		map_clear(&retentions->changed[kind]);
	}
	retentions->has_changes = true;
	copy->purges = retentions->purges;
}

uint64_t retentions_find_count(const struct retentions *retentions, struct span stream)
{
	uint64_t own = retentions_get(retentions, RETENTION_STREAM, stream).retention.max_count;
	struct span category = text_category(stream);

	if (own > 0 || category.size == 0)
		return own;
	return retentions_get(retentions, RETENTION_CATEGORY, category).retention.max_count;
}

/* ---- from the tables ---- */

/* The last record of a stream. */
static int read_last(struct kv_txn *txn, struct span stream, struct buffer *into,
		     struct error *error)
{
	struct list_reader list;
	struct hole hole;
	uint64_t position = 0, hash;
	int rc = list_reader_open(&list, txn, TABLES_STREAMS, stream, error);

	if (rc == 0) {
		rc = list_reader_get(&list, list.row.facts.version, &position, error);
		list_reader_close(&list);
	}
	if (rc == 0)
		rc = block_read_one(txn, position, into, &hash, &hole, error);
	return rc == -ENOENT || rc == -ENODATA
		       ? tables_damage(txn->kv, error,
				       "the retention policy of a stream or category")
		       : rc;
}

/* A row that cannot be read counts as not tombstoned, because keeping a policy is always right. */
static bool is_of_tombstoned(struct kv_txn *txn, struct span policies)
{
	enum retention_kind kind;
	struct tables_key key;
	struct tables_row row;
	struct error ignored;
	struct span name;

	return retention_is_stream(policies, &kind, &name) && kind == RETENTION_STREAM &&
	       tables_get_row(txn, TABLES_STREAMS, name, &key, &row, &ignored) == 0 &&
	       row.facts.state == STREAM_TOMBSTONED;
}

static int read_one(struct kv_txn *txn, const struct kv_pair *pair, struct retentions *retentions,
		    struct error *error)
{
	struct tables_row row;
	struct record record;
	struct buffer bytes;

	if (tables_row_decode(pair->key, pair->value, &row) != 0)
		return tables_damage(txn->kv, error, "a row in the 'stream' table");
	const struct span policies = row.name.size > 0 ? row.name : pair->key;

	if (is_of_tombstoned(txn, policies))
		return 0;
	buffer_init(&bytes);
	int rc = read_last(txn, policies, &bytes, error);

	if (rc == 0 && record_parse(buffer_span(&bytes), &record) != 0)
		rc = tables_damage(txn->kv, error, "the retention policy of a stream or category");
	if (rc == 0)
		retentions_note(retentions, &record);
	buffer_close(&bytes);
	return rc;
}

/* Reads all policies of one kind. A corrupt key would hide policies from the scan, so the rows at both of its ends are checked. */
static int read_kind(struct kv_txn *txn, enum retention_kind kind, struct retentions *retentions,
		     struct error *error)
{
	struct span prefix = span_of_string(retention_prefix(kind));
	struct tables_key key;
	struct tables_row row;
	struct kv_scan scan;
	int rc = tables_get_row(txn, TABLES_STREAMS, prefix, &key, &row, error);

	if (rc != 0 && rc != -ENOENT)
		return rc;
	rc = kv_scan_open(&scan, txn, KV_STREAM, prefix, error);
	while (rc == 0 && span_extends(scan.pair.key, retention_prefix(kind))) {
		rc = read_one(txn, &scan.pair, retentions, error);
		if (rc == 0)
			rc = kv_scan_next(&scan);
	}
	if (rc == 0 && tables_row_decode(scan.pair.key, scan.pair.value, &row) != 0)
		rc = tables_damage(txn->kv, error, "a row in the 'stream' table");
	return kv_scan_close(&scan, rc);
}

int retentions_read(struct kv_txn *txn, struct retentions *retentions, struct error *error)
{
	int rc = 0;

	for (unsigned kind = 0; rc == 0 && kind < RETENTION_KINDS; kind++)
		rc = read_kind(txn, (enum retention_kind)kind, retentions, error);
	return rc;
}
