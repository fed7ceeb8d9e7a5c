/*
 * The retention of a stream, or of each stream of a category: how many events are kept, and for how long. What holds is the
 * last record of a system stream.
 *
 *   stream    $retention-stream-<name>, $retention-category-<name>
 *   type      $retention
 *   data      a msgpack map of 2 {max_age_s: u64, max_count: u64}; 0: not said here
 *
 * What a stream itself says comes before what its category says, value by value.
 */
#ifndef STORAGE_RETENTION_RECORD_H
#define STORAGE_RETENTION_RECORD_H

#include "storage/format/record.h"

enum retention_kind { RETENTION_STREAM, RETENTION_CATEGORY, RETENTION_KINDS };

struct retention {
	uint64_t max_age_s, max_count; /* 0: none */
};

struct retention_setting {
	struct retention retention;
	uint64_t revision; /* version of the last record; 0: there is none */
};

const char *retention_prefix(enum retention_kind kind);
/* True: records of this system stream are retentions; *name is whose. */
bool retention_is_stream(struct span stream, enum retention_kind *kind, struct span *name);
/* As system_snapshot_fields (system_record.h), but the id is the caller's. */
void retention_fields(enum retention_kind kind, struct span name, const struct retention *retention,
		      const uint8_t id[UUID_BYTES], struct buffer *text,
		      struct record_fields *fields);
/* 0, or -EBADMSG: the record is none. */
int retention_parse(const struct record *record, struct retention *retention);

#endif
