#include "storage/format/frame.h"

#include "base/checksum.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "storage/format/posting.h"
#include "storage/format/record.h"

#include <errno.h>
#include <pthread.h>
#include <zstd.h>

#define MAGIC          "\x28\xb5\x2f\xfd" /* of zstd */
#define MAGIC_BYTES    4
#define LEVEL          1
#define KIND_HOLE      0xff
#define SALT_BYTES     8u
#define TEXT_BYTES_MAX (RECORD_BYTES_MAX + SEAL_DATE_BYTES + SEAL_EMPTIED_BYTES)

/* ---- zstd contexts: creating one costs more than decoding a frame ---- */

struct contexts {
	ZSTD_CCtx *encoder;
	ZSTD_DCtx *decoder;
};

static pthread_key_t contexts_key;

static void free_contexts(void *arg)
{
	struct contexts *contexts = arg;

	ZSTD_freeCCtx(contexts->encoder);
	ZSTD_freeDCtx(contexts->decoder);
	memory_free(contexts);
}

static void create_key(void)
{
	if (pthread_key_create(&contexts_key, free_contexts) != 0)
		memory_or_stop(NULL);
}

static struct contexts *own_contexts(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, create_key);
	struct contexts *contexts = pthread_getspecific(contexts_key);

	if (contexts != NULL)
		return contexts;
	contexts = memory_alloc(sizeof *contexts);
	contexts->encoder = memory_or_stop(ZSTD_createCCtx());
	contexts->decoder = memory_or_stop(ZSTD_createDCtx());
	if (pthread_setspecific(contexts_key, contexts) != 0)
		memory_or_stop(NULL);
	return contexts;
}

/* ---- decoding ---- */

struct decoding {
	struct span fixed, text; /* what is left of each part */
	uint64_t last;           /* position */
	uint64_t created;        /* of the previous record */
	uint8_t *sealed;         /* room to assemble any one record */
	struct block_builder *into;
};

/* Takes `size` bytes off the front. Returns NULL if there are fewer. */
static const uint8_t *take(struct span *from, uint64_t size)
{
	const uint8_t *taken = from->data;

	if (from->size < size)
		return NULL;
	*from = span_of(taken + size, from->size - size);
	return taken;
}

static bool decode_hole(struct decoding *decoding)
{
	uint64_t first = decoding->into->next_position, count;

	if (!varint_read(&decoding->fixed, &count) || count == 0 ||
	    count - 1 > decoding->last - first)
		return false;
	const uint8_t *hash = take(&decoding->fixed, 8);

	if (hash == NULL || !block_builder_fits_hole(decoding->into, first + count - 1))
		return false;
	block_builder_add_hole(decoding->into, first + count - 1, bytes_le64(hash));
	return true;
}

static bool decode_record(struct decoding *decoding, uint32_t seal)
{
	struct block_builder *into = decoding->into;
	size_t salt_size = seal > 0 ? SALT_BYTES : 0;
	uint64_t size, version, delta, hash;

	if (seal < salt_size || !varint_read(&decoding->fixed, &size) || size <= seal - salt_size)
		return false;
	const uint8_t *text = take(&decoding->text, size);
	const uint8_t *salt = take(&decoding->fixed, salt_size);

	if (text == NULL || salt == NULL || !varint_read(&decoding->fixed, &version) ||
	    !varint_read(&decoding->fixed, &delta))
		return false;
	const uint8_t *id = take(&decoding->fixed, UUID_BYTES);
	size_t head = seal - salt_size;
	uint8_t *record = decoding->sealed + seal;
	struct span sealed = span_of(decoding->sealed, size + salt_size + RECORD_STREAM_OFFSET);

	if (id == NULL || !block_builder_fits(into, sealed.size))
		return false;
	decoding->created += delta;
	memcpy(decoding->sealed, text, head);
	memcpy(decoding->sealed + head, salt, salt_size);
	record_write_fixed(record, into->next_position, version, (int64_t)decoding->created, id);
	memcpy(record + RECORD_STREAM_OFFSET, text + head, size - head);
	if (seal_size(sealed) != seal ||
	    !seal_hash(span_of(record, sealed.size - seal), seal, into->hash, &hash))
		return false;
	block_builder_add(into, sealed, hash);
	return true;
}

static bool decode_entries(struct decoding *decoding)
{
	while (decoding->into->next_position <= decoding->last) {
		const uint8_t *kind = take(&decoding->fixed, 1);

		if (kind == NULL ||
		    !(*kind == KIND_HOLE ? decode_hole(decoding) : decode_record(decoding, *kind)))
			return false;
	}
	return decoding->fixed.size == 0 && decoding->text.size == 0;
}

int frame_decode(const struct frame *frame, struct block_builder *into)
{
	const struct span bytes = frame->bytes;

	ASSERT(frame->first <= frame->last && frame->last < UINT64_MAX);
	if (bytes.size < MAGIC_BYTES || checksum64(bytes.data, bytes.size) != frame->checksum ||
	    memcmp(bytes.data, MAGIC, MAGIC_BYTES) != 0)
		return -EBADMSG;
	size_t compressed = ZSTD_findFrameCompressedSize(bytes.data, bytes.size);
	unsigned long long size = ZSTD_getFrameContentSize(bytes.data, bytes.size);

	if (ZSTD_isError(compressed) || size > TEXT_BYTES_MAX)
		return -EBADMSG;
	uint8_t *text = memory_alloc(2 * size + SALT_BYTES + RECORD_STREAM_OFFSET);
	struct decoding decoding = {
		.fixed = span_of(bytes.data + compressed, bytes.size - compressed),
		.text = span_of(text, size),
		.last = frame->last,
		.sealed = text + size,
		.into = into};

	block_builder_start(into, frame->first, frame->hash_before);
	buffer_reserve(&into->records, size + FRAME_BYTES / 2);
	bool is_valid = ZSTD_decompressDCtx(own_contexts()->decoder, text, size, bytes.data,
					    compressed) == size &&
			decode_entries(&decoding) && into->hash == frame->hash_after;

	memory_free(text);
	return is_valid ? 0 : -EBADMSG;
}

/* ---- encoding ---- */

struct encoding {
	struct buffer fixed, text;
	uint64_t created; /* of the previous record */
	/* The frame's entries as they are in the block, to compare the decoded frame with. */
	struct block_builder source;
};

static void append_varint(struct buffer *into, uint64_t value)
{
	uint8_t *at = buffer_reserve(into, VARINT_BYTES_MAX);

	into->size += varint_write(at, value);
}

static void encode_hole(struct encoding *encoding, const struct block_entry *entry, uint64_t hash)
{
	buffer_append(&encoding->fixed, &(uint8_t){KIND_HOLE}, 1);
	append_varint(&encoding->fixed, entry->last - entry->first + 1);
	buffer_append_le64(&encoding->fixed, hash);
	block_builder_add_hole(&encoding->source, entry->last, hash);
}

static void encode_record(struct encoding *encoding, struct span sealed, struct span record,
			  uint64_t hash)
{
	size_t seal = sealed.size - record.size, salt_size = seal > 0 ? SALT_BYTES : 0;
	uint64_t created = (uint64_t)record_created(record.data);

	buffer_append(&encoding->text, sealed.data, seal - salt_size);
	buffer_append(&encoding->text, record.data + RECORD_STREAM_OFFSET,
		      record.size - RECORD_STREAM_OFFSET);
	buffer_append(&encoding->fixed, &(uint8_t){(uint8_t)seal}, 1);
	append_varint(&encoding->fixed, sealed.size - salt_size - RECORD_STREAM_OFFSET);
	buffer_append(&encoding->fixed, record.data - salt_size, salt_size);
	append_varint(&encoding->fixed, record_version(record.data));
	append_varint(&encoding->fixed, created - encoding->created);
	buffer_append(&encoding->fixed, record_id(record.data), UUID_BYTES);
	encoding->created = created;
	block_builder_add(&encoding->source, sealed, hash);
}

static int encode_entries(struct encoding *encoding, const struct block *block, uint64_t first)
{
	struct block_builder *source = &encoding->source;
	struct block_entry entry;
	struct span record;
	uint64_t hash;

	if (block_find(block, first, &entry) != 0)
		return -EBADMSG;
	block_builder_start(source, first,
			    entry.index == 0 ? block->hash_before
					     : block_hash_after(block, entry.index - 1));
	while (block_holds(block, source->next_position) &&
	       block_builder_bytes(source) < FRAME_BYTES) {
		if (block_find(block, source->next_position, &entry) != 0 ||
		    entry.first != source->next_position || !block_holds(block, entry.last))
			return -EBADMSG;
		if (entry.is_hole) {
			if (!block_builder_fits_hole(source, entry.last))
				return -EBADMSG;
			encode_hole(encoding, &entry, block_hash_after(block, entry.index));
			continue;
		}
		if (block_record(block, entry.index, &record, &hash) != 0 ||
		    record.size <= RECORD_STREAM_OFFSET)
			return -EBADMSG;
		struct span sealed = block_sealed(block, entry.index);

		if (source->count > 0 &&
		    (sealed.size > FRAME_BYTES || !block_builder_fits(source, sealed.size)))
			break;
		encode_record(encoding, sealed, record, hash);
	}
	return 0;
}

/* The frame is about to replace the only copy of its records on this node, so it must first be shown to contain them. */
static bool decodes_to(const struct frame *frame, const struct block_builder *source)
{
	struct block_builder decoded;

	block_builder_init(&decoded);
	bool is_equal = frame_decode(frame, &decoded) == 0 &&
			span_equal(buffer_span(&decoded.table), buffer_span(&source->table)) &&
			span_equal(buffer_span(&decoded.holes), buffer_span(&source->holes)) &&
			span_equal(buffer_span(&decoded.records), buffer_span(&source->records));

	block_builder_close(&decoded);
	return is_equal;
}

static int compress(const struct encoding *encoding, struct buffer *into, struct frame *frame)
{
	const struct block_builder *source = &encoding->source;
	size_t room = ZSTD_compressBound(encoding->text.size);

	buffer_clear(into);
	size_t size = ZSTD_compressCCtx(own_contexts()->encoder, buffer_reserve(into, room), room,
					encoding->text.data, encoding->text.size, LEVEL);

	if (ZSTD_isError(size))
		return -ENOTSUP;
	into->size = size;
	buffer_append_span(into, buffer_span(&encoding->fixed));
	*frame = (struct frame){.first = source->first_position,
				.last = source->next_position - 1,
				.hash_before = source->hash_before,
				.hash_after = source->hash,
				.checksum = checksum64(into->data, into->size),
				.bytes = buffer_span(into)};
	return decodes_to(frame, source) ? 0 : -ENOTSUP;
}

int frame_encode(const struct block *block, uint64_t first, struct buffer *into,
		 struct frame *frame)
{
	struct encoding encoding = {0};

	buffer_reserve(&encoding.text, 2 * FRAME_BYTES);
	buffer_reserve(&encoding.source.records, 2 * FRAME_BYTES);
	int rc = encode_entries(&encoding, block, first);

	if (rc == 0)
		rc = compress(&encoding, into, frame);
	buffer_close(&encoding.fixed);
	buffer_close(&encoding.text);
	block_builder_close(&encoding.source);
	return rc;
}

/* ---- salvaging ---- */

/* Decodes until the frame ends or an error occurs. A call that fails reports no output, so each gets one zstd block. */
static size_t decode_prefix(ZSTD_DCtx *decoder, struct span bytes, uint8_t *text)
{
	ZSTD_outBuffer out = {.dst = text, .size = TEXT_BYTES_MAX};
	ZSTD_inBuffer in = {.src = bytes.data};
	size_t wanted = MAGIC_BYTES;

	ZSTD_DCtx_reset(decoder, ZSTD_reset_session_only);
	while (wanted != 0 && !ZSTD_isError(wanted) && in.size < bytes.size && out.pos < out.size) {
		/* zstd also asks for the header of the following block, which may be the invalid part. */
		size_t more = wanted > MAGIC_BYTES ? wanted - MAGIC_BYTES : 1;

		in.size += more < bytes.size - in.size ? more : bytes.size - in.size;
		wanted = ZSTD_decompressStream(decoder, &out, &in);
	}
	return out.pos;
}

void frame_salvage(struct span bytes, size_t starts, void (*visit)(void *arg, struct span text),
		   void *arg)
{
	size_t end = starts + MAGIC_BYTES - 1 < bytes.size ? starts + MAGIC_BYTES - 1 : bytes.size;
	uint8_t *text = NULL;

	for (size_t at = 0; at < end; at++) {
		const uint8_t *found = memmem(bytes.data + at, end - at, MAGIC, MAGIC_BYTES);

		if (found == NULL)
			break;
		if (text == NULL)
			text = memory_alloc(TEXT_BYTES_MAX);
		at = (size_t)(found - bytes.data);
		visit(arg, span_of(text, decode_prefix(own_contexts()->decoder,
						       span_of(found, bytes.size - at), text)));
	}
	memory_free(text);
}
