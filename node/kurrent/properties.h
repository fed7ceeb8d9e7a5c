/* The properties of a v2 record, which are stored as the event's metadata: a JSON object, as KurrentDB shows them. */
#ifndef NODE_KURRENT_PROPERTIES_H
#define NODE_KURRENT_PROPERTIES_H

#include "node/grpc/proto.h"

#include <kurrent.pb.h>

enum kurrent_format {
	KURRENT_FORMAT_JSON = 1,
	KURRENT_FORMAT_PROTOBUF,
	KURRENT_FORMAT_AVRO,
	KURRENT_FORMAT_BYTES,
};

/*
 * Appends the properties and the record's schema. Returns NULL, or what is wrong as the end of a sentence. Stops early, without an
 * error, once the result is too large for an event.
 */
const char *kurrent_write_properties(const kurrent_AppendRecord *record, struct buffer *into);

#endif
