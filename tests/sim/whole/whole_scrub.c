/*
 * Searches a node's database and Raft log whenever the node reports more erasures as scrubbed. It must find no marker of an
 * event, snapshot or metadata document that those erasures covered, and no tag that only such events had. The database must
 * be free of them as soon as the erasures are removed, and they must not return with a later Raft entry.
 */
#include "storage/format/packed_block.h"
#include "tests/kv/kv_memory.h"
#include "tests/sim/whole/whole.h"

#include <stdio.h>
#include <string.h>

struct search {
	const struct whole_node *node;
	uint64_t scrubbed; /* the last erasure that must be gone */
	const char *stage; /* what the node has reported of it */
	const char *place;
	bool in_raft_log;
	uint64_t erased_tags; /* the set of streams whose owner tag must be gone */
};

static bool is_scrubbed(const struct search *search, uint64_t erasure)
{
	return erasure != 0 && erasure <= search->scrubbed;
}

/* ---- markers ---- */

/* Returns the erasure after which the node must not have the event's data, or 0. */
static uint64_t erasure_of_event(const struct search *search, uint32_t number)
{
	const struct whole_append *append = &model.appends[model.events[number].append];
	uint64_t erasure = 0;

	for (uint32_t i = 0; i < append->copies_count; i++) {
		uint64_t position = append->copies[i] + number - append->writes[0].first_event;

		if (model.records[position].data_erasure == 0)
			return 0;
		whole_raise(&erasure, model.records[position].data_erasure);
	}
	/* A retry may have been in flight during the erasure, or its IDs may have expired. whole_retry.c checks the others. */
	if (search->in_raft_log && erasure != 0 &&
	    (append->result != WHOLE_OK || append->once_unknown ||
	     append->active_head >= erasure_position(erasure)))
		return 0;
	return erasure;
}

/* Returns the position of the last metadata document with this marker, or 0. */
static uint64_t find_document(uint32_t marker)
{
	uint64_t position = model.head;

	while (position > 0 && model.records[position].document != marker)
		position--;
	return position;
}

static void check_marker(const struct search *search, uint32_t marker)
{
	const struct whole_snapshot *snapshot = snapshot_of_number(marker - WHOLE_MARKER_SNAPSHOT);
	uint64_t erasure = 0;
	uint64_t position = 0;

	if (snapshot != NULL) {
		erasure = snapshot->erasure;
		position = snapshot->position;
	} else if (marker < model.events_count) {
		const struct whole_append *append = &model.appends[model.events[marker].append];

		erasure = erasure_of_event(search, marker);
		position = append->copies[0] + marker - append->writes[0].first_event;
	} else if (!search->in_raft_log) { /* a retry may have been in flight during the erasure */
		position = find_document(marker);
		erasure = model.records[position].data_erasure;
	}
	if (is_scrubbed(search, erasure))
		os_violation("%s has %s erasure %" PRIu64 ", but %s has the %s of position "
			     "%" PRIu64,
			     search->node->process->name, search->stage, erasure, search->place,
			     snapshot != NULL ? "snapshot" : "data", position);
}

static void search_markers(const struct search *search, struct span bytes)
{
	const uint8_t *at =
		bytes.size > 0 ? memchr(bytes.data, WHOLE_MARKER_FIRST, bytes.size) : NULL;

	while (at != NULL) {
		size_t left = bytes.size - (size_t)(at - bytes.data);
		uint32_t marker = 0;

		if (model_read_marker(span_of(at, left), &marker))
			check_marker(search, marker);
		at = memchr(at + 1, WHOLE_MARKER_FIRST, left - 1);
	}
}

/* ---- tags ---- */

static uint64_t find_erased_tags(const struct search *search)
{
	uint64_t used = 0;
	uint64_t kept = 0;

	for (uint64_t position = 1; position <= model.head; position++) {
		const struct whole_record *record = &model.records[position];

		if (record->event == NULL ||
		    (record->event->tag != WHOLE_TAG_OWNER && record->tagged_at == 0))
			continue;
		used |= UINT64_C(1) << record->event->stream;
		if (!is_scrubbed(search, record->tags_erasure))
			kept |= UINT64_C(1) << record->event->stream;
	}
	return used & ~kept;
}

static void search_tags(const struct search *search, struct span bytes)
{
	for (uint32_t i = 0; i < model.streams_count && bytes.size > 0; i++) {
		const char *tag = model.streams[i].owner_tag;

		if ((search->erased_tags >> i & 1) != 0 &&
		    memmem(bytes.data, bytes.size, tag, strlen(tag)) != NULL)
			os_violation("%s has %s erasure %" PRIu64 ", but %s has the erased tag %s",
				     search->node->process->name, search->stage, search->scrubbed,
				     search->place, tag);
	}
}

/* ---- where to search ---- */

static void search_frame(void *arg, struct span text)
{
	whole_saw(WHOLE_SEEN_PACKED_SEARCHED);
	search_markers(arg, text);
	search_tags(arg, text);
}

static void search_database(struct search *search)
{
	const struct kv_memory_disk *disk = search->node->tables;

	search->erased_tags = find_erased_tags(search);
	if (search->erased_tags != 0)
		whole_saw(WHOLE_SEEN_TAG_SCRUBBED);
	for (enum kv_table table = 0; table < KV_TABLE_COUNT; table++) {
		search->place = kv_table_name(table);
		for (size_t i = 0; i < kv_memory_disk_count(disk, table); i++) {
			struct kv_pair pair = kv_memory_disk_pair(disk, table, i);

			search_tags(search, pair.key);
			/* Compressed bytes are not text: the pieces of two other tags can spell an erased one. */
			if (table == KV_BLOCK && packed_block_is(pair.value)) {
				frame_salvage(pair.value, pair.value.size, search_frame, search);
				continue;
			}
			search_markers(search, pair.value);
			search_tags(search, pair.value);
		}
	}
}

static void search_raft_log(struct search *search)
{
	struct os_disk *disk = search->node->process->disk;
	char directory[64];
	char path[160];
	unsigned cursor = 0;

	snprintf(directory, sizeof directory, "/annal/%u/raft", search->node->process->number);
	search->place = path;
	search->in_raft_log = true;
	for (const char *name = os_disk_list(disk, directory, &cursor); name != NULL;
	     name = os_disk_list(disk, directory, &cursor)) {
		snprintf(path, sizeof path, "%s/%s", directory, name);
		search_markers(search, os_inode_bytes(os_disk_find(disk, path)));
	}
	search->place = NULL;
}

void whole_check_scrubbed(const struct whole_node *node, uint64_t scrubbed)
{
	struct search search = {.node = node, .scrubbed = scrubbed, .stage = "scrubbed"};

	os_trace("has scrubbed erasure %" PRIu64, scrubbed);
	whole_saw(WHOLE_SEEN_SCRUBBED);
	search_database(&search);
	search_raft_log(&search);
}

void whole_check_removed(const struct whole_node *node, uint64_t erased)
{
	struct search search = {.node = node, .scrubbed = erased, .stage = "removed"};

	os_trace("has removed erasure %" PRIu64, erased);
	search_database(&search);
}

void whole_check_logged(const struct whole_node *node, struct span entry)
{
	const struct search search = {.node = node,
				      .scrubbed = node->scrubbed,
				      .stage = "scrubbed",
				      .place = "a new entry of its Raft log",
				      .in_raft_log = true};

	if (node->scrubbed > 0)
		search_markers(&search, entry);
}
