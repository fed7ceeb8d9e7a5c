#include "node/kurrent/record_decoder.h"

#include "base/limits.h"

#define BATCH_BYTES (256 * KIB) /* a batch ends once it uses this much memory */

void record_decoder_advance(struct record_decoder *decoder)
{
	struct span bytes;
	size_t used = 0;

	record_decoder_close(decoder);
	while (used < BATCH_BYTES && proto_next(&decoder->remaining, &bytes)) {
		struct decoded_record record = {0};

		record.is_protobuf = PROTO_DECODE(kurrent_AppendRecord, bytes, &record.fields);
		if (record.is_protobuf)
			record.problem = kurrent_write_properties(&record.fields, &record.metadata);
		buffer_append(&decoder->batch, &record, sizeof record);
		used += sizeof record + record.metadata.capacity;
	}
}

struct decoded_record *record_decoder_at(struct record_decoder *decoder, size_t index)
{
	struct decoded_record *records = (void *)decoder->batch.data;

	return index < decoder->batch.size / sizeof *records ? &records[index] : NULL;
}

void record_decoder_close(struct record_decoder *decoder)
{
	struct decoded_record *record;

	for (size_t i = 0; (record = record_decoder_at(decoder, i)) != NULL; i++)
		buffer_close(&record->metadata);
	buffer_close(&decoder->batch);
}
