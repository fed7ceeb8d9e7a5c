#include "client/tool/transfer/decompress.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/limits.h"
#include "base/memory.h"
#include <errno.h>

#define ROOM_BYTES (256 * KIB)

static bool is_gzip(struct span head)
{
	return head.size >= 2 && head.data[0] == 0x1f && head.data[1] == 0x8b;
}

/* A zstd file may start with a skippable frame; pzstd, for example, writes one. */
static bool is_zstd(struct span head)
{
	return head.size >= TOOL_DECOMPRESS_MAGIC_BYTES &&
	       (bytes_le32(head.data) == ZSTD_MAGICNUMBER ||
		(bytes_le32(head.data) & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START);
}

static voidpf zlib_alloc(voidpf unused, uInt count, uInt size)
{
	(void)unused;
	return memory_zeroed(count, size);
}

static void zlib_free(voidpf unused, voidpf block)
{
	(void)unused;
	memory_free(block);
}

void tool_decompress_begin(struct tool_decompress *unpack, struct span head)
{
	*unpack = (struct tool_decompress){0};
	if (is_zstd(head))
		unpack->zstd = memory_or_stop(ZSTD_createDStream());
	if (!is_gzip(head))
		return;
	unpack->gzip = memory_zeroed(1, sizeof *unpack->gzip);
	unpack->gzip->zalloc = zlib_alloc;
	unpack->gzip->zfree = zlib_free;
	int status = inflateInit2(unpack->gzip, 16 + MAX_WBITS); /* 16: gzip and nothing else */

	ASSERT(status == Z_OK);
}

void tool_decompress_close(struct tool_decompress *unpack)
{
	ZSTD_freeDStream(unpack->zstd);
	if (unpack->gzip != NULL)
		inflateEnd(unpack->gzip);
	memory_free(unpack->gzip);
	*unpack = (struct tool_decompress){0};
}

static int unpack_zstd(struct tool_decompress *unpack, struct buffer *raw, struct buffer *into,
		       struct error *error)
{
	size_t room = ZSTD_DStreamOutSize();
	ZSTD_inBuffer in = {raw->data, raw->size, 0};
	ZSTD_outBuffer out = {buffer_reserve(into, room), room, 0};
	size_t hint = ZSTD_decompressStream(unpack->zstd, &out, &in);

	if (ZSTD_isError(hint))
		return error_set(error, -EIO, "corrupt zstd data: %s", ZSTD_getErrorName(hint));
	unpack->open = hint != 0;
	into->size += out.pos;
	buffer_consume(raw, in.pos);
	return 0;
}

/*
 * Unpacks gzip. Another packed part may follow the end of the first, as in files joined with `cat`.
 */
static int unpack_gzip(struct tool_decompress *unpack, struct buffer *raw, struct buffer *into,
		       struct error *error)
{
	z_stream *gzip = unpack->gzip;

	gzip->next_in = raw->data;
	gzip->avail_in = (uInt)(raw->size < GIB ? raw->size : GIB);
	gzip->next_out = buffer_reserve(into, ROOM_BYTES);
	gzip->avail_out = (uInt)ROOM_BYTES;
	int status = inflate(gzip, Z_NO_FLUSH);

	if (status != Z_OK && status != Z_STREAM_END && status != Z_BUF_ERROR)
		return error_set(error, -EIO, "corrupt gzip data: %s",
				 gzip->msg != NULL ? gzip->msg : "it is not gzip");
	unpack->open = status != Z_STREAM_END;
	unpack->more = status == Z_OK && gzip->avail_out == 0;
	into->size += ROOM_BYTES - gzip->avail_out;
	buffer_consume(raw, (size_t)(gzip->next_in - raw->data));
	if (status == Z_STREAM_END)
		inflateReset(gzip);
	return 0;
}

int tool_decompress_some(struct tool_decompress *unpack, struct buffer *raw, struct buffer *into,
			 struct error *error)
{
	if (unpack->zstd != NULL)
		return unpack_zstd(unpack, raw, into, error);
	if (unpack->gzip != NULL)
		return unpack_gzip(unpack, raw, into, error);
	buffer_append_span(into, buffer_span(raw));
	buffer_clear(raw);
	return 0;
}
