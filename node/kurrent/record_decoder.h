/* Decodes the records of a v2 append and converts their properties, a batch at a time. Any thread. */
#ifndef NODE_KURRENT_RECORD_DECODER_H
#define NODE_KURRENT_RECORD_DECODER_H

#include "node/kurrent/properties.h"

struct decoded_record {
	bool is_protobuf;            /* if false, ignore the other members */
	kurrent_AppendRecord fields; /* point into the request */
	const char *problem;         /* NULL, or what is wrong as the end of a sentence */
	struct buffer metadata;
};

/* Zero it, and set `remaining`. */
struct record_decoder {
	struct proto_list remaining;
	struct buffer batch; /* an array of struct decoded_record */
};

/* Replaces the batch with the next records. It has at least one if any remain. */
void record_decoder_advance(struct record_decoder *decoder);
/* Returns a record of the batch, or NULL beyond its end. */
struct decoded_record *record_decoder_at(struct record_decoder *decoder, size_t index);
/* Frees the batch. The decoder can still advance. */
void record_decoder_close(struct record_decoder *decoder);

#endif
