#include "tests/bench/peers/record_batch.h"

#include "tests/bench/peers/work.h"

#include "base/assert.h"
#include "base/clock.h"

#include <string.h>
#include <zstd.h>

/* Where the fields of the head are. */
enum {
	AT_OFFSET = 0,
	AT_LENGTH = 8, /* of all behind it */
	AT_LEADER_EPOCH = 12,
	AT_MAGIC = 16,
	AT_CHECKSUM = 17, /* of all behind it */
	AT_ATTRIBUTES = 21,
	AT_LAST_NUMBER = 23,
	AT_FIRST_TIME = 27,
	AT_LAST_TIME = 35,
	AT_PRODUCER = 43,
	AT_EPOCH = 51,
	AT_SEQUENCE = 53,
	AT_COUNT = 57,
	HEAD_BYTES = 61
};
enum { MAGIC = 2, VARINT_BYTES_MAX = 10, CODEC_ZSTD = 4, ZSTD_LEVEL = 3 };
#define POLYNOMIAL 0x82f63b78u /* CRC-32C, bits reversed */

/* ---- checksum: eight bytes at a time, with a table for each ---- */

static uint32_t tables[8][256];

static void make_tables(void)
{
	for (uint32_t i = 0; i < 256; i++) {
		uint32_t value = i;

		for (int bit = 0; bit < 8; bit++)
			value = (value >> 1) ^ ((value & 1) != 0 ? POLYNOMIAL : 0);
		tables[0][i] = value;
	}
	for (uint32_t i = 0; i < 256; i++)
		for (int table = 1; table < 8; table++)
			tables[table][i] =
				(tables[table - 1][i] >> 8) ^ tables[0][tables[table - 1][i] & 255];
}

static uint32_t checksum(const uint8_t *data, size_t size)
{
	uint32_t value = UINT32_MAX;

	if (tables[0][1] == 0)
		make_tables();
	for (; size >= 8; data += 8, size -= 8) {
		uint64_t eight = bytes_le64(data) ^ value;

		value = 0;
		for (int byte = 0; byte < 8; byte++)
			value ^= tables[7 - byte][eight >> 8 * byte & 255];
	}
	for (; size > 0; data++, size--)
		value = (value >> 8) ^ tables[0][(value ^ *data) & 255];
	return ~value;
}

/* ---- numbers: signed ones are stored as 0, -1, 1, -2, 2, … ---- */

static size_t number_bytes(size_t number)
{
	size_t size = 1;

	for (number <<= 1; number > 127; number >>= 7)
		size++;
	return size;
}

static void put_number(struct buffer *out, size_t number)
{
	uint8_t *into = buffer_reserve(out, VARINT_BYTES_MAX);

	for (number <<= 1; number > 127; number >>= 7, out->size++)
		*into++ = (uint8_t)(number | 128);
	*into = (uint8_t)number;
	out->size++;
}

static size_t take_number(struct span *rest)
{
	uint64_t number = 0;

	for (uint32_t shift = 0; shift < 64 && rest->size > 0; shift += 7) {
		uint8_t byte = *rest->data;

		*rest = span_of(rest->data + 1, rest->size - 1);
		number |= (uint64_t)(byte & 127) << shift;
		if (byte < 128)
			return (size_t)(number >> 1);
	}
	work_fail("a record ends within a number");
}

/* ---- batches ---- */

void record_batch_begin(struct buffer *out)
{
	buffer_clear(out);
	memset(buffer_reserve(out, HEAD_BYTES), 0, HEAD_BYTES);
	out->size = HEAD_BYTES;
}

uint8_t *record_batch_add(struct buffer *out, uint32_t number, const char *key, size_t size)
{
	size_t key_size = strlen(key);
	/* Attributes, difference of time, and no headers are a byte each. */
	size_t record = 3 + number_bytes(number) + number_bytes(key_size) + key_size +
			number_bytes(size) + size;

	put_number(out, record);
	buffer_append(out, "\0\0", 2);
	put_number(out, number);
	put_number(out, key_size);
	buffer_append(out, key, key_size);
	put_number(out, size);
	buffer_reserve(out, size + 1);
	uint8_t *value = out->data + out->size;

	value[size] = 0;
	out->size += size + 1;
	return value;
}

void record_batch_compress(struct buffer *out)
{
	static ZSTD_CCtx *context;
	static struct buffer compressed;
	size_t size = out->size - HEAD_BYTES, bound = ZSTD_compressBound(size);

	if (context == NULL)
		context = ZSTD_createCCtx();
	size = ZSTD_compressCCtx(context, buffer_reserve(&compressed, bound), bound,
				 out->data + HEAD_BYTES, size, ZSTD_LEVEL);
	if (ZSTD_isError(size))
		work_fail("zstd: %s", ZSTD_getErrorName(size));
	out->size = HEAD_BYTES;
	buffer_append(out, compressed.data, size);
	bytes_set_be16(out->data + AT_ATTRIBUTES, CODEC_ZSTD);
}

void record_batch_end(struct buffer *out, uint32_t count, struct record_batch_writer *writer)
{
	uint8_t *head = out->data;
	uint64_t now = (uint64_t)clock_realtime_ns() / 1000000;

	ASSERT(out->size > HEAD_BYTES && count > 0);
	bytes_set_be32(head + AT_LENGTH, (uint32_t)out->size - AT_LEADER_EPOCH);
	bytes_set_be32(head + AT_LEADER_EPOCH, UINT32_MAX);
	head[AT_MAGIC] = MAGIC;
	bytes_set_be32(head + AT_LAST_NUMBER, count - 1);
	bytes_set_be64(head + AT_FIRST_TIME, now);
	bytes_set_be64(head + AT_LAST_TIME, now);
	bytes_set_be64(head + AT_PRODUCER, writer->producer);
	bytes_set_be16(head + AT_EPOCH, writer->epoch);
	bytes_set_be32(head + AT_SEQUENCE, writer->sequence);
	bytes_set_be32(head + AT_COUNT, count);
	writer->sequence = (writer->sequence + count) & INT32_MAX;
	bytes_set_be32(head + AT_CHECKSUM,
		       checksum(head + AT_ATTRIBUTES, out->size - AT_ATTRIBUTES));
}

static void skip(struct span *rest, size_t size)
{
	if (size > rest->size)
		work_fail("a record is cut");
	*rest = span_of(rest->data + size, rest->size - size);
}

static void read_record(struct span *rest, uint64_t first,
			void (*each)(const struct record_batch_record *record))
{
	size_t size = take_number(rest);
	struct span record = span_of(rest->data, size);

	skip(rest, size);
	skip(&record, 1);
	take_number(&record); /* the difference of time */
	uint64_t offset = first + take_number(&record);

	skip(&record, take_number(&record)); /* the key */
	size = take_number(&record);
	each(&(const struct record_batch_record){offset, span_of(record.data, size)});
}

bool record_batch_read(struct span *rest, void (*each)(const struct record_batch_record *record))
{
	if (rest->size < HEAD_BYTES)
		return false;
	const uint8_t *head = rest->data;
	size_t size = (size_t)bytes_be32(head + AT_LENGTH) + AT_LEADER_EPOCH;

	if (size > rest->size)
		return false; /* the store cuts its answer at a size */
	if (head[AT_MAGIC] != MAGIC || (bytes_be16(head + AT_ATTRIBUTES) & 7) != 0)
		work_fail("a batch of version %u, or compressed", head[AT_MAGIC]);
	struct span records = span_of(head + HEAD_BYTES, size - HEAD_BYTES);

	for (uint32_t count = bytes_be32(head + AT_COUNT); count > 0; count--)
		read_record(&records, bytes_be64(head + AT_OFFSET), each);
	skip(rest, size);
	return true;
}
