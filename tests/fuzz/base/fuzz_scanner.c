/*
 * The scanner, given bytes in pieces, says what it says of the whole; with a bound it says TOO_LONG
 * only of what does not end within it; what it passes the reader can skip.
 *
 * Input: bytes_max, depth_max, piece size, then the bytes.
 */
#include "base/assert.h"
#include "base/memory.h"
#include "base/mp_tree.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum mp_scan scan_pieces(struct mp_scanner *scanner, struct span bytes, size_t piece)
{
	enum mp_scan outcome = MP_SCAN_MORE;

	for (size_t arrived = 0; outcome == MP_SCAN_MORE && arrived < bytes.size;) {
		size_t before = scanner->offset;

		arrived = bytes.size - arrived < piece ? bytes.size : arrived + piece;
		/* A copy that ends where the bytes end, for the sanitizer to watch. */
		uint8_t *copy = memory_copy(bytes.data, arrived);

		outcome = mp_scan(scanner, copy, arrived);
		ASSERT(scanner->offset >= before && scanner->offset <= arrived);
		memory_free(copy);
	}
	return outcome;
}

static void check_bound(struct span bytes, size_t bytes_max, uint32_t depth_max)
{
	struct mp_scanner bounded, free;

	mp_scanner_init(&bounded, bytes_max, depth_max);
	mp_scanner_init(&free, SIZE_MAX, depth_max);
	enum mp_scan outcome = mp_scan(&bounded, bytes.data, bytes.size);
	enum mp_scan wanted = mp_scan(&free, bytes.data, bytes.size);
	bool fits = wanted == MP_SCAN_VALUE && free.offset <= bytes_max;

	ASSERT(outcome == wanted || outcome == MP_SCAN_TOO_LONG);
	ASSERT((outcome == MP_SCAN_VALUE) == fits);
}

static uint64_t count_values(const msgpack_object *value)
{
	uint64_t count = 1;

	for (uint32_t i = 0; i < mp_count(value); i++)
		count += count_values(mp_at(value, i));
	for (uint32_t i = 0; i < mp_pairs(value); i++)
		count += count_values(&value->via.map.ptr[i].key) +
			 count_values(&value->via.map.ptr[i].val);
	return count;
}

static void check_skip(struct span bytes, uint32_t depth_max)
{
	struct mp_reader reader = mp_reader_of(bytes);
	struct mp_scanner scanner;

	mp_scanner_init(&scanner, SIZE_MAX, depth_max);
	enum mp_scan outcome = mp_scan(&scanner, bytes.data, bytes.size);
	bool skipped = mp_read_skip(&reader);

	ASSERT(outcome == MP_SCAN_TOO_DEEP || skipped == (outcome == MP_SCAN_VALUE));
	ASSERT(outcome != MP_SCAN_VALUE || reader.at == bytes.data + scanner.offset);
	if (outcome != MP_SCAN_VALUE)
		return;
	/* Whatever the scanner passes, msgpack-c unpacks, into a tree of the size that both counts predict. */
	uint64_t values;
	MP_UNPACK(value, bytes);

	ASSERT(mp_measure(bytes, &values) == scanner.offset);
	ASSERT(value != NULL && count_values(value) == values);
	mp_scanner_init(&scanner, SIZE_MAX, depth_max);
	scanner.values_max = values - 1;
	ASSERT(values <= 64 || mp_scan(&scanner, bytes.data, bytes.size) == MP_SCAN_TOO_MANY);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct mp_scanner whole, pieces;

	if (size < 4 || size > 4096)
		return 0;
	size_t bytes_max = data[0];
	uint32_t depth_max = data[1] % (LIMIT_DEPTH + 1);
	struct span bytes = span_of(data + 3, size - 3);

	mp_scanner_init(&whole, bytes_max, depth_max);
	mp_scanner_init(&pieces, bytes_max, depth_max);
	enum mp_scan wanted = mp_scan(&whole, bytes.data, bytes.size);

	ASSERT(scan_pieces(&pieces, bytes, 1u + data[2] % 16u) == wanted);
	ASSERT(wanted != MP_SCAN_VALUE || pieces.offset == whole.offset);
	check_bound(bytes, bytes_max, depth_max);
	check_skip(bytes, depth_max);
	return 0;
}
