/* Salts for the records that clients write (base/format/seal.h), drawn many at a time. Loop thread. */
#ifndef NODE_SALTS_H
#define NODE_SALTS_H

#include "storage/format/command.h"

#define SALTS_DRAWN 128u

struct salts {
	uint32_t left;
	uint64_t drawn[SALTS_DRAWN];
};

/* Adds a record to an item, with a salt (append_event.c). */
void salts_add_record(struct salts *salts, struct buffer *item, const struct record_fields *fields);

#endif
