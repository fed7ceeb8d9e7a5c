/* Kafka's record batches, version 2: a head, a checksum, and records with numbers of variable length. */
#ifndef TESTS_BENCH_PEERS_RECORD_BATCH_H
#define TESTS_BENCH_PEERS_RECORD_BATCH_H

#include "base/buffer.h"

#include <stdint.h>

/* Who writes, and how many records he has written: so that the store knows what is sent again. */
struct record_batch_writer {
	uint64_t producer;
	uint16_t epoch;
	uint32_t sequence;
};

/* A batch goes into a buffer that holds nothing else. */
void record_batch_begin(struct buffer *out);
/* Room for a value of that size. */
uint8_t *record_batch_add(struct buffer *out, uint32_t number, const char *key, size_t size);
/* Compresses the records with zstd, at the default level of Kafka's producer. Call it before record_batch_end(). */
void record_batch_compress(struct buffer *out);
void record_batch_end(struct buffer *out, uint32_t count, struct record_batch_writer *writer);

struct record_batch_record {
	uint64_t offset;
	struct span value;
};

/* Take the first whole batch of `rest`, calling `each` for its records; false when there is none. */
bool record_batch_read(struct span *rest, void (*each)(const struct record_batch_record *record));

#endif
