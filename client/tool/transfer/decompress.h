/* What a file was packed with, told by its first bytes: zstd, gzip or nothing. */
#ifndef CLIENT_TOOL_TRANSFER_DECOMPRESS_H
#define CLIENT_TOOL_TRANSFER_DECOMPRESS_H

#include "base/buffer.h"
#include "base/error.h"

#include <zlib.h>
#include <zstd.h>

#define TOOL_DECOMPRESS_MAGIC_BYTES 4u

struct tool_decompress {
	ZSTD_DStream *zstd; /* NULL: not zstd */
	z_stream *gzip;     /* NULL: not gzip */
	bool open;          /* the packed data may not end here */
	bool more;          /* the unpacker holds more text that needs no further bytes */
};

/* `head`: the first bytes of the file, as many as there are up to TOOL_DECOMPRESS_MAGIC_BYTES at least. */
void tool_decompress_begin(struct tool_decompress *unpack, struct span head);
void tool_decompress_close(struct tool_decompress *unpack);
/*
 * Unpacks some of `raw` to the end of `into`. 0, or negative with a message that does not name the
 * file.
 */
int tool_decompress_some(struct tool_decompress *unpack, struct buffer *raw, struct buffer *into,
			 struct error *error);

#endif
