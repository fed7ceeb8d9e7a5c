/* What the methods that change a stream's lifecycle, metadata or retention policy share. */
#ifndef NODE_STREAM_LIFECYCLE_H
#define NODE_STREAM_LIFECYCLE_H

#include "storage/format/outcome.h"

/* A record that metadata_put stores with a document has the document's ID, with the last byte but one XORed by its mask. */
#define METADATA_POLICY_MASK 0xa5u
#define METADATA_LIFE_MASK   0x5au

/* Appends the error map for an outcome other than OK. */
void lifecycle_write_rejection(struct buffer *into, const struct outcome *outcome);

#endif
