/*
 * What a raft log must give back, in memory: the term and the size of each entry tell its data. And a directory for the
 * log, with snapshots to put into it.
 */
#ifndef TESTS_RAFT_WAL_MODEL_H
#define TESTS_RAFT_WAL_MODEL_H

#include "tests/unit/unit.h"

#include "raft/log/wal_load.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MODEL_ENTRIES 65536u
#define MODEL_KEY     UINT64_C(0x1122334455667788)

struct model {
	uint64_t next; /* what is appended gets this index */
	uint64_t end;  /* behind the last entry; `next` may be less, until something is appended */
	uint64_t covered; /* by the snapshot */
	uint64_t terms[MODEL_ENTRIES];
	size_t bytes[MODEL_ENTRIES];
};

static inline void model_init(struct model *model)
{
	*model = (struct model){.next = 1, .end = 1};
}

static inline void model_append(struct model *model, uint64_t count, uint64_t term, size_t bytes)
{
	for (uint64_t i = 0; i < count; i++) {
		assert_true(model->next < MODEL_ENTRIES);
		model->terms[model->next] = term;
		model->bytes[model->next++] = bytes;
	}
	model->end = model->next;
}

/* A snapshot that replaces the log. */
static inline void model_install(struct model *model, uint64_t index)
{
	model->covered = index;
	model->next = model->end = index + 1;
}

/* A macro, because unit tests are not optimized and this is computed for every byte. */
#define MODEL_BYTE(index, term, at) ((uint8_t)((index) * 7 + (term) * 13 + (at) * 31 + ((at) >> 8)))

/* With memory of its own, of raft_malloc. */
static inline struct raft_entry model_entry(uint64_t index, uint64_t term, size_t bytes)
{
	struct raft_entry entry = {.term = term, .type = RAFT_COMMAND, .buf = {.len = bytes}};
	uint8_t *data = entry.buf.base = raft_malloc(bytes);

	for (size_t i = 0; i < bytes; i++)
		data[i] = MODEL_BYTE(index, term, i);
	return entry;
}

static inline void model_check_entry(const struct raft_entry *entry, uint64_t index, uint64_t term,
				     size_t bytes)
{
	const uint8_t *data = entry->buf.base;

	if (entry->term != term || entry->buf.len != bytes || entry->type != RAFT_COMMAND)
		fail_msg("index %llu: term %llu, %zu bytes; not term %llu, %zu bytes",
			 (unsigned long long)index, entry->term, entry->buf.len,
			 (unsigned long long)term, bytes);
	for (size_t i = 0; i < bytes; i++)
		if (data[i] != MODEL_BYTE(index, term, i))
			fail_msg("index %llu has another byte at %zu", (unsigned long long)index,
				 i);
}

/* Everything behind the snapshot is there, and whatever there is before it is true. */
static inline void model_check(const struct model *model, const struct wal_loaded *loaded)
{
	assert_int_equal(loaded->snapshot == NULL ? 0 : loaded->snapshot->index, model->covered);
	assert_true(loaded->start >= 1 && loaded->start <= model->covered + 1);
	assert_int_equal(loaded->start + loaded->count, model->end);
	for (size_t i = 0; i < loaded->count; i++)
		model_check_entry(&loaded->entries[i], loaded->start + i,
				  model->terms[loaded->start + i], model->bytes[loaded->start + i]);
}

/* ---- a directory ---- */

static inline void model_make_directory(char directory[64])
{
	snprintf(directory, 64, "/tmp/annal-wal-XXXXXX");
	assert_non_null(mkdtemp(directory));
}

static inline void model_empty_directory(const char *directory)
{
	DIR *opened = opendir(directory);
	struct dirent *entry;

	assert_non_null(opened);
	while ((entry = readdir(opened)) != NULL)
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			assert_int_equal(unlinkat(dirfd(opened), entry->d_name, 0), 0);
	closedir(opened);
}

static inline void model_remove_directory(const char *directory)
{
	model_empty_directory(directory);
	assert_int_equal(rmdir(directory), 0);
}

/* ---- snapshots ---- */

/* One member, and data that the index tells; wal_snapshot_free it. */
static inline struct raft_snapshot *model_snapshot(uint64_t index, uint64_t term)
{
	struct raft_snapshot *snapshot = raft_calloc(1, sizeof *snapshot);

	snapshot->index = index;
	snapshot->term = term;
	snapshot->configuration_index = 1;
	raft_configuration_init(&snapshot->configuration);
	assert_int_equal(raft_configuration_add(&snapshot->configuration, 1,
						"127.0.0.1:1/127.0.0.1:2#3", RAFT_VOTER),
			 0);
	snapshot->bufs = raft_calloc(1, sizeof *snapshot->bufs);
	snapshot->n_bufs = 1;
	snapshot->bufs[0] = model_entry(index, term, 100).buf;
	return snapshot;
}

static inline void model_check_snapshot(const struct raft_snapshot *snapshot, uint64_t index,
					uint64_t term)
{
	const struct raft_entry data = {
		.term = term, .type = RAFT_COMMAND, .buf = snapshot->bufs[0]};

	assert_int_equal(snapshot->index, index);
	assert_int_equal(snapshot->term, term);
	assert_int_equal(snapshot->configuration_index, 1);
	assert_int_equal(snapshot->configuration.n, 1);
	assert_int_equal(snapshot->configuration.servers[0].id, 1);
	assert_int_equal(snapshot->n_bufs, 1);
	model_check_entry(&data, index, term, 100);
}

#endif
