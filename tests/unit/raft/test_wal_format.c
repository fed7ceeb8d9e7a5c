/* A write of the raft log: one form, as the header says it, and nothing else is taken for one. */
#include "tests/unit/unit.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "raft/log/wal_format.h"

#include <string.h>

#define KEY      UINT64_C(0x1122334455667788)
#define SEGMENT  7u
#define PREVIOUS UINT64_C(0xfeedface)

static struct raft_entry entry_of(uint64_t term, unsigned short type, const void *data, size_t size)
{
	return (struct raft_entry){
		.term = term,
		.type = type,
		.buf = {.base = (void *)(uintptr_t)data, .len = size},
	};
}

/* The checksum as the header describes it. */
static void put_checksum(uint8_t *write, size_t size, uint64_t key)
{
	uint64_t seed = checksum64_seeded(write, 40, key);

	bytes_set_le64(write + 40, checksum64_seeded(write + 48, size - 48, seed));
}

/* Two entries, "abc" of term 5 and a barrier of term 6; 83 bytes. */
#define SMALL_BYTES (48 + 16 + 3 + 16)

static struct span seal_small(struct wal_batch *batch, uint64_t key)
{
	struct raft_entry command = entry_of(5, RAFT_COMMAND, "abc", 3);
	struct raft_entry barrier = entry_of(6, RAFT_BARRIER, NULL, 0);
	uint64_t checksum;

	wal_batch_clear(batch, 1000);
	wal_batch_add(batch, &command);
	wal_batch_add(batch, &barrier);
	return wal_batch_seal(batch, SEGMENT, PREVIOUS, key, &checksum);
}

/* ---- one form ---- */

static void it_looks_as_the_header_says(void **state)
{
	uint8_t expected[WAL_BLOCK_BYTES] = "ANWAL001";
	struct wal_batch batch = {0};

	(void)state;
	bytes_set_le64(expected + 8, SEGMENT);
	bytes_set_le64(expected + 16, 1000);
	bytes_set_le64(expected + 24, PREVIOUS);
	bytes_set_le32(expected + 32, 2);
	bytes_set_le32(expected + 36, SMALL_BYTES);
	bytes_set_le64(expected + 48, 5);
	bytes_set_le32(expected + 56, 3);
	expected[60] = 1;
	memcpy(expected + 64, "abc", 3);
	bytes_set_le64(expected + 67, 6);
	expected[79] = 2;
	put_checksum(expected, SMALL_BYTES, KEY);
	struct span sealed = seal_small(&batch, KEY);

	assert_int_equal(sealed.size, sizeof expected);
	assert_memory_equal(sealed.data, expected, sizeof expected);
	wal_batch_close(&batch);
}

static void check_entries(struct span entries, const struct raft_entry expected[], unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		struct raft_entry entry;

		wal_next_entry(&entries, &entry);
		assert_int_equal(entry.term, expected[i].term);
		assert_int_equal(entry.type, expected[i].type);
		assert_int_equal(entry.buf.len, expected[i].buf.len);
		if (entry.buf.len > 0)
			assert_memory_equal(entry.buf.base, expected[i].buf.base, entry.buf.len);
	}
	assert_int_equal(entries.size, 0);
}

#define ENTRIES_MAX 3000u

static void what_was_written_is_read_whatever_its_size(void **state)
{
	static const struct {
		unsigned count;
		size_t bytes; /* of each */
		size_t blocks;
	} cases[] = {
		{1, 0, 1},
		{1, WAL_BLOCK_BYTES - 64, 1},
		{1, WAL_BLOCK_BYTES - 63, 2},
		{2, 2000, 1},
		{3, 2000, 2},
		{ENTRIES_MAX, 100, 85},
		{1, 3000000, 733},
		{7, 300000, 513},
		{1, 1, 1}, /* after larger ones */
	};
	static struct raft_entry entries[ENTRIES_MAX];
	uint8_t *data = memory_alloc(3000000);
	struct wal_batch batch = {0};

	(void)state;
	for (size_t i = 0; i < 3000000; i++)
		data[i] = (uint8_t)(i * 31 >> 3);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct wal_write write;
		uint64_t checksum;

		wal_batch_clear(&batch, 10 + i);
		for (unsigned j = 0; j < cases[i].count; j++) {
			entries[j] = entry_of(j + 1, (unsigned short)(RAFT_COMMAND + j % 3), data,
					      cases[i].bytes);
			wal_batch_add(&batch, &entries[j]);
		}
		struct span sealed = wal_batch_seal(&batch, SEGMENT, PREVIOUS, KEY, &checksum);

		assert_int_equal((uintptr_t)sealed.data % WAL_BLOCK_BYTES, 0);
		assert_int_equal(sealed.size, cases[i].blocks * WAL_BLOCK_BYTES);
		assert_true(wal_parse(sealed, SEGMENT, KEY, &write));
		assert_int_equal(write.bytes, sealed.size);
		assert_int_equal(write.first_index, 10 + i);
		assert_int_equal(write.previous, PREVIOUS);
		assert_true(write.checksum == checksum);
		assert_int_equal(write.count, cases[i].count);
		check_entries(write.entries, entries, write.count);
	}
	wal_batch_close(&batch);
	memory_free(data);
}

/* ---- nothing else ---- */

static void any_flipped_bit_is_refused(void **state)
{
	struct wal_batch batch = {0};
	struct span sealed = seal_small(&batch, KEY);
	struct span exact = unit_exact(sealed.data, SMALL_BYTES);
	struct wal_write write;

	(void)state;
	assert_true(wal_parse(exact, SEGMENT, KEY, &write));
	for (size_t bit = 0; bit < exact.size * 8; bit++) {
		uint8_t *byte = (uint8_t *)(uintptr_t)exact.data + bit / 8;

		*byte ^= (uint8_t)(1u << bit % 8);
		if (wal_parse(exact, SEGMENT, KEY, &write))
			fail_msg("bit %zu was flipped, and nobody saw it", bit);
		*byte ^= (uint8_t)(1u << bit % 8);
	}
	unit_free_exact(exact);
	wal_batch_close(&batch);
}

static void any_cut_is_refused(void **state)
{
	struct wal_batch batch = {0};
	struct span sealed = seal_small(&batch, KEY);
	struct wal_write write;

	(void)state;
	for (size_t size = 0; size < SMALL_BYTES; size++) {
		struct span cut = unit_exact(sealed.data, size);

		if (wal_parse(cut, SEGMENT, KEY, &write))
			fail_msg("%zu bytes were enough", size);
		unit_free_exact(cut);
	}
	wal_batch_close(&batch);
}

/* With a checksum that fits: only a defect of the writer could make them. */
static void what_says_two_things_is_refused(void **state)
{
	static const struct {
		size_t at;
		uint8_t value;
	} cases[] = {
		{16, 0},   /* with the next one: first index 0 */
		{32, 0},   /* no entries */
		{32, 1},   /* fewer than there are */
		{32, 3},   /* more */
		{36, 82},  /* shorter */
		{36, 48},  /* nothing behind the head */
		{36, 0},   /* not even that */
		{56, 2},   /* data shorter than it is */
		{56, 200}, /* longer than the write */
		{59, 255}, /* much longer */
		{60, 0},   /* types that there are not */
		{60, 4},   {63, 1},
	};
	struct wal_batch batch = {0};
	struct wal_write write;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		uint8_t *bytes = (uint8_t *)(uintptr_t)seal_small(&batch, KEY).data;

		bytes[cases[i].at] = cases[i].value;
		if (cases[i].at == 16)
			bytes[17] = 0;
		size_t size = bytes_le32(bytes + 36);

		put_checksum(bytes, size > 48 ? size : SMALL_BYTES, KEY);
		if (wal_parse(span_of(bytes, WAL_BLOCK_BYTES), SEGMENT, KEY, &write))
			fail_msg("byte %zu may be %u", cases[i].at, cases[i].value);
	}
	wal_batch_close(&batch);
}

static void a_write_of_another_segment_is_none(void **state)
{
	struct wal_batch batch = {0};
	struct span sealed = seal_small(&batch, KEY);
	struct wal_write write;

	(void)state;
	assert_int_equal(wal_claimed_bytes(sealed.data, SEGMENT), SMALL_BYTES);
	for (uint64_t segment = SEGMENT - 1; segment <= SEGMENT + 1; segment += 2) {
		assert_int_equal(wal_claimed_bytes(sealed.data, segment), 0);
		assert_false(wal_parse(sealed, segment, KEY, &write));
	}
	wal_batch_close(&batch);
}

/* An event whose data is a write of the log, whole but for the key, in each place where one could begin. */
static void what_a_client_wrote_is_never_taken_for_a_write(void **state)
{
	struct wal_batch inner = {0}, outer = {0};
	uint8_t *data = memory_zeroed(1, 4 * WAL_BLOCK_BYTES);
	struct wal_write write;
	uint64_t checksum;

	(void)state;
	for (size_t i = 0; i < 3; i++)
		memcpy(data + (i + 1) * WAL_BLOCK_BYTES - WAL_HEAD_BYTES - WAL_ENTRY_BYTES,
		       seal_small(&inner, KEY + 1 + i).data, SMALL_BYTES);
	struct raft_entry entry = entry_of(1, RAFT_COMMAND, data, 4 * WAL_BLOCK_BYTES);

	wal_batch_clear(&outer, 1);
	wal_batch_add(&outer, &entry);
	struct span sealed = wal_batch_seal(&outer, SEGMENT, 0, KEY, &checksum);

	for (size_t i = 1; i <= 3; i++) {
		struct span rest = span_of(sealed.data + i * WAL_BLOCK_BYTES,
					   sealed.size - i * WAL_BLOCK_BYTES);

		assert_int_equal(wal_claimed_bytes(rest.data, SEGMENT), SMALL_BYTES);
		assert_true(wal_parse(rest, SEGMENT, KEY + i, &write));
		assert_false(wal_parse(rest, SEGMENT, KEY, &write));
	}
	wal_batch_close(&inner);
	wal_batch_close(&outer);
	memory_free(data);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(it_looks_as_the_header_says),
		cmocka_unit_test(what_was_written_is_read_whatever_its_size),
		cmocka_unit_test(any_flipped_bit_is_refused),
		cmocka_unit_test(any_cut_is_refused),
		cmocka_unit_test(what_says_two_things_is_refused),
		cmocka_unit_test(a_write_of_another_segment_is_none),
		cmocka_unit_test(what_a_client_wrote_is_never_taken_for_a_write),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
