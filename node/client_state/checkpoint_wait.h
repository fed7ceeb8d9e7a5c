/*
 * checkpoint_wait: waits until a consumer has processed the log up to a position, as far as this node has applied it. That is so
 * when no record after its checkpoint and up to the position is work for a consumer.
 *
 * The requests for one consumer share a look, in which a worker reads the checkpoint and the records after it. It is repeated only
 * for a new request, a new record of the checkpoint, or when the log reaches a position that it had not reached before. A stalled
 * consumer therefore costs nothing per append. Loop thread, except for the looks.
 */
#ifndef NODE_CHECKPOINT_WAIT_H
#define NODE_CHECKPOINT_WAIT_H

#include "node/request/request.h"
#include "storage/format/erasure.h"
#include "storage/format/life.h"
#include "storage/format/retention_record.h"

struct checkpoint_waits;

struct checkpoint_waits *checkpoint_waits_new(struct node *node);
/* The sessions must be gone, the workers joined, and what they posted must have run. */
void checkpoint_waits_free(struct checkpoint_waits *waits);
/* Call when these records have been applied, if node->awaited_by.checkpoints is set. */
void checkpoint_waits_applied(struct checkpoint_waits *waits, uint64_t first, uint64_t last);
/* Returns the number of looks since the start. Accepts NULL. */
uint64_t checkpoint_waits_looks(const struct checkpoint_waits *waits);
/* Returns whether a consumer may have to act on the record: an event, or the source of a lifecycle notification. */
static inline bool checkpoint_is_work(const uint8_t *record)
{
	struct span stream = record_stream(record), name;
	enum retention_kind kind;

	return !record_is_system(record) || erasure_is_stream(stream) ||
	       (life_is_stream(stream) && life_stream(stream).data[0] != '$') ||
	       (retention_is_stream(stream, &kind, &name) && kind == RETENTION_STREAM);
}

void method_checkpoint_wait(struct request *request);

#endif
