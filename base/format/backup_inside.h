/* What the reader and the writer of a backup file share. No other file includes this. */
#ifndef BASE_FORMAT_BACKUP_INSIDE_H
#define BASE_FORMAT_BACKUP_INSIDE_H

#include "base/format/backup_file.h"

#define BACKUP_HEADER_BYTES       88
#define BACKUP_HEADER_BYTES_MAX   112 /* that of an increment */
#define BACKUP_FRAME_HEADER_BYTES 40
#define BACKUP_TRAILER_BYTES      64
#define BACKUP_MAGIC_BYTES        4                    /* of a frame and of the trailer */
#define BACKUP_NAME_MAGIC         UINT32_C(0x184D2A50) /* of a skippable zstd frame */
#define BACKUP_NAME_HEADER_BYTES  8u
#define BACKUP_FRAME_MAGIC        "ANBF"
#define BACKUP_TRAILER_MAGIC      "ANBT"

/* A frame is closed when its content reaches the first size. It is never larger than the second. */
#define BACKUP_CONTENT_BYTES     (4 * MIB)
#define BACKUP_CONTENT_BYTES_MAX (16 * MIB)

static_assert(BACKUP_CONTENT_BYTES + LIMIT_EVENT_BYTES + 16 * KIB <= BACKUP_CONTENT_BYTES_MAX,
	      "the largest record fits behind what does not close a frame");

struct backup_frame {
	uint32_t number, packed_bytes, content_bytes;
	uint64_t position; /* that the content begins at */
	uint64_t packed_checksum;
};

struct backup_trailer {
	uint32_t frames;
	uint64_t records, holes, content_bytes, file_bytes, position, hash;
};

/*
 * Each returns the checksum that it has written into the last field. `seed` is the checksum of the
 * part before.
 */
uint64_t backup_header_encode(const struct backup_header *header, uint8_t *into);
uint64_t backup_frame_encode(const struct backup_frame *frame, uint64_t seed,
			     uint8_t into[BACKUP_FRAME_HEADER_BYTES]);
uint64_t backup_trailer_encode(const struct backup_trailer *trailer, uint64_t seed,
			       uint8_t into[BACKUP_TRAILER_BYTES]);
/* Returns the size of the header that begins with these bytes. */
size_t backup_header_bytes(const uint8_t from[BACKUP_HEADER_BYTES]);
/* Decodes backup_header_bytes() bytes. Returns -EBADMSG with what is wrong with the header. */
int backup_header_decode(const uint8_t *from, struct backup_header *header, uint64_t *checksum,
			 struct error *error);
/* false: the checksum is wrong. */
bool backup_frame_decode(const uint8_t from[BACKUP_FRAME_HEADER_BYTES], uint64_t seed,
			 struct backup_frame *frame, uint64_t *checksum);
bool backup_trailer_decode(const uint8_t from[BACKUP_TRAILER_BYTES], uint64_t seed,
			   struct backup_trailer *trailer);

/* The end of the items so far. */
struct backup_chain {
	uint64_t position, hash;
	uint64_t records, holes;
};

/*
 * Checks that the first item of `bytes` follows the chain, and moves the chain behind it. *size:
 * the size of the item. -EBADMSG with a message leaves the chain as it was.
 */
int backup_chain_add(struct backup_chain *chain, struct span bytes, size_t *size,
		     struct error *error);

#endif
