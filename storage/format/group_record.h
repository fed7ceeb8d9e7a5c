/* The codes in the records of a consumer group's journal. node/group/journal.h describes the format. */
#ifndef STORAGE_FORMAT_GROUP_RECORD_H
#define STORAGE_FORMAT_GROUP_RECORD_H

#include "base/span.h"

enum journal_kind { KIND_SNAPSHOT, KIND_DELTA, KIND_RECEIPT, KIND_DELETED, KINDS };

/* An erasure rewrites these records, so reasons.c must know the operands of every operation. */
enum journal_operation {
	OP_ENTRY,
	OP_FAILURE,
	OP_REMOVAL,
	OP_LEASE,
	OP_BOOKMARK,
	OP_UNORDERED,
	OP_ANCHOR,
	OP_STOPPED,
	OP_SKIP,
	OP_PASS,
	OP_UNREAD,
	OP_CARRIED,
	OPERATIONS
};

#endif
