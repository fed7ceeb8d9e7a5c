/* The filter of erased IDs, and the stripping of retried writes. The header explains both. */
#include "node/write/erased_ids.h"

#include "base/container_of.h"
#include "base/format/seal.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/workers.h"
#include "node/core/core.h"
#include "storage/format/command.h"
#include "storage/format/erasure.h"
#include "storage/format/system_record.h"
#include "storage/store/store.h"

#include <errno.h>
#include <stdatomic.h>

/* 2 MiB. With a million erased events, about one new ID in 200 is looked up in vain. */
#define FILTER_WORDS (1u << 18)

struct erased_ids {
	struct node *node;
	struct work work;
	uint32_t proposed; /* erasures that this node has not applied yet */
	atomic_bool is_loading;
	_Atomic uint64_t loaded; /* the filter has all erasures up to this number */
	_Atomic uint64_t *words; /* NULL until the first erasure */
};

/* ---- the filter ---- */

/* Returns the word of an ID, and its four bits in that word. */
static _Atomic uint64_t *word_of(const struct erased_ids *ids, const uint8_t *id, uint64_t *bits)
{
	uint64_t hash = hash64(id, UUID_BYTES);

	*bits = 0;
	for (int i = 0; i < 4; i++, hash >>= 6)
		*bits |= UINT64_C(1) << (hash & 63);
	return &ids->words[hash % FILTER_WORDS];
}

static int add_erasure(struct erased_ids *ids, struct span positions, struct error *error)
{
	struct record_place place = {0};
	struct buffer record = {0};
	uint64_t bits;
	int rc = 0;

	while ((rc == 0 || rc == -EIDRM) && erasure_next_position(&positions, &place.position)) {
		buffer_clear(&record);
		rc = store_read_kept(ids->node->store, &place, &record, error);
		if (rc == 0) {
			_Atomic uint64_t *word = word_of(ids, record_id(record.data), &bits);

			atomic_fetch_or(word, bits);
		}
	}
	buffer_close(&record);
	return rc == -EIDRM ? 0 : rc;
}

/* Adds the next erasures to the filter, until it has read about as many records as one erasure can list. */
static void load_step(struct work *work)
{
	struct erased_ids *ids = CONTAINER_OF(work, struct erased_ids, work);
	struct erasure_record erasure = {0};
	struct buffer bytes = {0};
	struct record record;
	struct error error;
	int rc = 0;

	for (uint32_t read = 0; rc == 0 && read < ERASURE_POSITIONS_MAX;
	     read += erasure.count + 1) {
		buffer_clear(&bytes);
		rc = store_read_version(ids->node->store, span_of_string(ERASURE_STREAM),
					ids->loaded + 1, &bytes, &error);
		if (rc == 0 && (record_parse(buffer_span(&bytes), &record) != 0 ||
				erasure_parse(&record, &erasure) != 0))
			rc = error_set(&error, -EBADMSG, "a stored erasure record is corrupt");
		if (rc == 0)
			rc = add_erasure(ids, erasure.packed, &error);
		if (rc == 0)
			ids->loaded++;
	}
	if (rc != 0 && rc != -ENOENT)
		log_warn("append", "cannot read the IDs of erased events", "reason=\"%s\"",
			 error.message);
	buffer_close(&bytes);
	ids->is_loading = false;
}

static bool may_be_erased(struct erased_ids *ids, const uint8_t *id)
{
	uint64_t bits;

	if (ids->proposed > 0)
		return true;
	if (ids->loaded >= store_last_erasure(ids->node->store)) {
		const _Atomic uint64_t *word = word_of(ids, id, &bits);

		return (*word & bits) == bits;
	}
	if (ids->words == NULL)
		ids->words = memory_zeroed(FILTER_WORDS, sizeof *ids->words);
	if (!atomic_exchange(&ids->is_loading, true))
		workers_submit_shared(ids->node->workers, &ids->work);
	return true;
}

void erased_ids_begin_erasure(struct erased_ids *ids)
{
	ids->proposed++;
}

void erased_ids_end_erasure(struct erased_ids *ids)
{
	ids->proposed--;
}

/* ---- items ---- */

/* Returns the section's record if it is an event or a metadata document, and otherwise NULL. */
static const uint8_t *erasable_record(const struct command_section *section)
{
	if (section->tag != COMMAND_RECORD)
		return NULL;
	const uint8_t *record = seal_open(section->content).data;

	return system_is_erasable_stream(record_stream(record)) ? record : NULL;
}

static bool look_up(struct store *store, struct erased_retry *retry, bool may_decompress)
{
	struct error error;
	int rc = store_check_id(store, retry->id, may_decompress, &error);

	retry->is_stored = rc == 0 || rc == -EIDRM;
	return rc != -EAGAIN;
}

void erased_ids_resolve(struct store *store, struct erased_retry *retry)
{
	(void)look_up(store, retry, true);
	retry->is_resolved = true;
}

const uint8_t *erased_ids_first(struct span item)
{
	struct command_section section;
	struct span sections = {0};
	const uint8_t *record = NULL;

	(void)command_next_item(&item, &sections);
	while (record == NULL && command_next_section(&sections, &section))
		record = erasable_record(&section);
	return record != NULL ? record_id(record) : NULL;
}

/* All IDs of a retry are stored, so one lookup is enough. */
bool erased_ids_check(struct erased_ids *ids, struct span item, struct erased_retry *retry)
{
	struct command_section section;
	struct span sections;

	if (retry->is_resolved)
		return true;
	if (item.size >= LARGE_WRITE_BYTES) {
		retry->id = erased_ids_first(item);
		if (retry->id != NULL && !look_up(ids->node->store, retry, false))
			return false;
		if (retry->is_stored)
			return true;
	}
	if ((ids->proposed == 0 && store_last_erasure(ids->node->store) == 0) ||
	    !command_next_item(&item, &sections))
		return true;
	while (command_next_section(&sections, &section)) {
		const uint8_t *record = erasable_record(&section);

		if (record != NULL && may_be_erased(ids, record_id(record))) {
			retry->id = record_id(record);
			return look_up(ids->node->store, retry, false);
		}
	}
	return true;
}

void erased_ids_strip(struct buffer *item)
{
	const struct expectation never = {.kind = EXPECTATION_VERSION,
					  .version = INT64_MAX,
					  .stream = span_of_string(ERASURE_STREAM)};
	struct span items = buffer_span(item), sections = {0};
	struct command_section section;
	struct buffer stripped = {0};
	struct record record;
	size_t offset = command_item_begin(&stripped);

	(void)command_next_item(&items, &sections);
	command_item_add_expectation(&stripped, &never);
	while (command_next_section(&sections, &section)) {
		if (erasable_record(&section) != NULL &&
		    record_parse(seal_open(section.content), &record) == 0)
			command_item_add_record(&stripped,
						&(struct record_fields){.id = record.id,
									.stream = record.stream,
									.type = record.type});
		else if (section.tag != COMMAND_CONDITION)
			command_item_add_section(&stripped, &section);
	}
	command_item_end(&stripped, offset);
	buffer_close(item);
	*item = stripped;
}

struct erased_ids *erased_ids_new(struct node *node)
{
	struct erased_ids *ids = memory_zeroed(1, sizeof *ids);

	ids->node = node;
	ids->work.run = load_step;
	return ids;
}

void erased_ids_free(struct erased_ids *ids)
{
	memory_free(ids->words);
	memory_free(ids);
}
