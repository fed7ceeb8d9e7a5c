/*
 * System records: what annal keeps about streams and consumers, as records of the same log. The
 * latest checkpoint or snapshot is the last record of its system stream: there are no further tables.
 *
 *   stream                   type                   data (msgpack map)
 *   $checkpoint-<consumer>   $checkpoint            {position: u64, epoch: u64}, and while the epoch is that of a
 *                                                   claim {…, holder: str, ttl_ms: u64}. From feature level 14 on, the
 *                                                   release of a failed holder has {…, failure: str, failed_at: u64}. From level
 *                                                   22 on, any of them can have {…, until: u64} and {…, hidden: bin} (storage/decide/checkpoint.h)
 *                            $checkpoint-deleted    {}
 *   $checkpoint-$group-<name> $checkpoint           {position: u64, epoch: u64, keep: u64, group: bin}
 *   $selects-<consumer>      $query                 see node/client_state/claim_query.h; from feature level 22 on
 *   $checkpoint-$timers-<cluster> $checkpoint       {position: u64, epoch: u64}: the cursor of storage/timers.h; from level 22 on
 *   $snapshot-<stream>       $snapshot              {version: u64, type: str, data: bin}
 *                            $snapshot-deleted      {}: all snapshots before it
 *   $$<stream>               $metadata              not a map: the bytes that the client gave; from feature level 12 on
 *   $user-<name>             $user                  see access_record.h, also for tokens
 *   $token-<name>            $token
 *   $clock                   $clock                 none: advances the time of an idle log; from feature level 14 on
 *   $audit                   login, refused, or the method that was called; JSON (node/access/audit.h)
 *
 * A checkpoint is superseded when another one follows it in its stream. The store may drop it then (store_gc), which
 * leaves a hole in the positions. A snapshot stays while a client can ask for it (gc/snapshot_expiry.h).
 *
 * The journal of a consumer group is a checkpoint stream (node/group/journal.h), from feature level 11 on. `position` is the record's
 * sequence number. Its records are superseded only before the log position `keep` of its last record.
 */
#ifndef STORAGE_SYSTEM_H
#define STORAGE_SYSTEM_H

#include "storage/format/record.h"

#define SYSTEM_CHECKPOINT_PREFIX "$checkpoint-"
#define SYSTEM_GROUP_PREFIX      SYSTEM_CHECKPOINT_PREFIX "$group-"
#define SYSTEM_QUERY_PREFIX      "$selects-"
#define SYSTEM_TIMERS_PREFIX     SYSTEM_CHECKPOINT_PREFIX "$timers-"
#define SYSTEM_SNAPSHOT_PREFIX   "$snapshot-"
#define SYSTEM_METADATA_PREFIX   "$$"
#define SYSTEM_USER_PREFIX       "$user-"
#define SYSTEM_TOKEN_PREFIX      "$token-"
#define SYSTEM_CLOCK_STREAM      "$clock"
#define SYSTEM_AUDIT_STREAM      "$audit"

/* A record that metadata_put stores with a document has the document's ID, with the last byte but one XORed by its mask. */
#define METADATA_POLICY_MASK 0xa5u
#define METADATA_LIFE_MASK   0x5au

struct system_checkpoint {
	bool deleted;
	uint64_t position;
	uint64_t epoch;     /* 0: without fencing */
	struct span holder; /* of the claim that the epoch belongs to; empty: there is none */
	uint64_t ttl_ms;    /* of that claim */
	struct span group;  /* a record of a group's journal; empty: an ordinary checkpoint */
	uint64_t keep;
	struct span failure; /* the reason that the last holder has reported; empty: none */
	uint64_t failed_at;  /* the position of the event that failed; 0: none */
	struct span hidden;  /* the MessagePack array that checkpoint_put was given; empty: none */
	bool has_query;      /* the consumer has a stored query, and the record has `until` */
	uint64_t until;      /* the former queries' events can be done up to this position */
};

struct system_snapshot {
	bool deleted;
	uint64_t version;
	struct span type, data;
};

/* True: a stream of that name keeps a user or a token. */
bool system_is_access_stream(struct span stream);
/* True: a stream of that name keeps checkpoints. */
bool system_is_checkpoint_stream(struct span stream);
/* Returns whether an erasure can name records of this stream: it holds events or metadata documents. */
bool system_is_erasable_stream(struct span stream);
bool system_is_checkpoint_record(const uint8_t *record);
/* The name of a system stream without its prefix: a consumer, or for snapshots a stream. */
struct span system_name(struct span stream, const char *prefix);
/* Append the name of a system stream to `into`: the prefix and the name. */
void system_stream_name(const char *prefix, struct span name, struct buffer *into);

/*
 * Make the fields of a record. Its stream and data are written into `text`, and a new id into `id`;
 * both must stay as long as the fields are used.
 */
void system_checkpoint_fields(struct span consumer, const struct system_checkpoint *checkpoint,
			      uint8_t id[UUID_BYTES], struct buffer *text,
			      struct record_fields *fields);
void system_snapshot_fields(struct span stream, const struct system_snapshot *snapshot,
			    uint8_t id[UUID_BYTES], struct buffer *text,
			    struct record_fields *fields);

/*
 * The same for any system record: `text` holds the name of its stream, in so many bytes, and then its data.
 */
void system_record_fields(uint8_t id[UUID_BYTES], const char *type, const struct buffer *text,
			  size_t name_bytes, struct record_fields *fields);

/* The record of a checkpoint once more, with the same id and another content, and its blanks zero. */
void system_checkpoint_encode_again(const struct record *record,
				    const struct system_checkpoint *checkpoint,
				    struct buffer *into);

/* 0, or -EBADMSG: the record is no checkpoint, or no snapshot. Spans point into the record. */
int system_checkpoint_parse(const struct record *record, struct system_checkpoint *checkpoint);
int system_snapshot_parse(const struct record *record, struct system_snapshot *snapshot);

#endif
