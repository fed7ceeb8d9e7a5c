/*
 * MessagePack (github.com/msgpack/msgpack/blob/master/spec.md). msgpack-c writes all of it, and reads it as a tree
 * (mp_tree.h). This header declares the writer, and two parts of our own (docs/internals/decisions/0010-msgpack-reader.md):
 *
 *   scanner  finds the end of a value whose bytes are still arriving, and checks its size, depth and number of values. It
 *            allocates nothing and does not trust a declared length. All input passes it first.
 *   reader   decodes in place, without a tree. It is only for the hot paths: the message envelope and parameter index,
 *            appends and their results, stored records and event pages. Each function returns false, and does not advance, if the
 *            next value has another type or is incomplete.
 *
 * An object belongs to one thread at a time.
 */
#ifndef BASE_MP_H
#define BASE_MP_H

#include "base/buffer.h"
#include "base/limits.h"

/* ---- scanner ---- */

enum mp_scan {
	MP_SCAN_MORE,     /* a well-formed beginning: bytes are missing */
	MP_SCAN_VALUE,    /* one whole value: scanner->offset bytes long */
	MP_SCAN_INVALID,  /* a byte that no value begins with (0xc1) */
	MP_SCAN_TOO_DEEP, /* nested deeper than depth_max */
	MP_SCAN_TOO_LONG, /* cannot end within bytes_max, whatever follows */
	MP_SCAN_TOO_MANY, /* consists of more than values_max values */
};

struct mp_scanner {
	size_t bytes_max;
	uint32_t depth_max; /* a scalar has depth 0, [1] depth 1; at most LIMIT_DEPTH */
	uint64_t
		values_max; /* LIMIT_MESSAGE_VALUES, unless set after mp_scanner_init; at least 64 */
	uint64_t values;    /* declared so far */
	size_t offset;      /* scanned so far, from the first byte of the value */
	size_t skip;        /* bytes of a string or blob that have not arrived yet */
	uint32_t depth;
	uint64_t missing;               /* values, at all open levels together */
	uint64_t left[LIMIT_DEPTH + 1]; /* values missing, at each open level */
};

void mp_scanner_init(struct mp_scanner *scanner, size_t bytes_max, uint32_t depth_max);
/*
 * Goes on where the last call stopped. `bytes` is the value from its first byte, as far as it has
 * arrived. Each byte is looked at once over all calls, except for a header of 1 to 6 bytes that
 * arrives in pieces. After VALUE call mp_scanner_init() for the next value. After any
 * error the rest of the stream cannot be read. TOO_LONG is returned as soon as it
 * is certain, as each missing value needs at least a byte.
 */
enum mp_scan mp_scan(struct mp_scanner *scanner, const uint8_t *bytes, size_t size);
/* After TOO_LONG: how many bytes the value has at least, more than bytes_max. */
uint64_t mp_scan_least(const struct mp_scanner *scanner);
/* Returns the size of the first value and counts the values that it consists of. Returns 0 if it is invalid or incomplete. */
size_t mp_measure(struct span bytes, uint64_t *values);

/* ---- reader ---- */

enum mp_type : uint8_t {
	MP_TYPE_END, /* no bytes left */
	MP_TYPE_NIL,
	MP_TYPE_BOOL,
	MP_TYPE_INT, /* signed or unsigned, any width */
	MP_TYPE_FLOAT,
	MP_TYPE_STR,
	MP_TYPE_BIN,
	MP_TYPE_ARRAY,
	MP_TYPE_MAP,
	MP_TYPE_EXT,
	MP_TYPE_INVALID,
};

struct mp_reader {
	const uint8_t *at;
	const uint8_t *end;
};

static inline struct mp_reader mp_reader_of(struct span bytes)
{
	const uint8_t *end = bytes.size > 0 ? bytes.data + bytes.size : bytes.data;

	return (struct mp_reader){.at = bytes.data, .end = end};
}

enum mp_type mp_read_type(const struct mp_reader *reader); /* of the next value */
const char *mp_type_name(enum mp_type type);               /* "nil", "map", … */
static inline bool mp_read_nil(struct mp_reader *reader)
{
	if (reader->at == reader->end || *reader->at != 0xc0)
		return false;
	reader->at++;
	return true;
}
bool mp_read_bool(struct mp_reader *reader, bool *value);
bool mp_read_u64(struct mp_reader *reader, uint64_t *value); /* not for negative values */
bool mp_read_i64(struct mp_reader *reader, int64_t *value);  /* not above INT64_MAX */
/* Also accepts a float without a fraction, like mp_whole. */
bool mp_read_whole(struct mp_reader *reader, uint64_t *value);
bool mp_read_str(struct mp_reader *reader, struct span *value);
bool mp_read_bin(struct mp_reader *reader, struct span *value);
bool mp_read_long_bytes(struct mp_reader *reader, struct span *value);
bool mp_read_array(struct mp_reader *reader, uint32_t *count);
bool mp_read_map(struct mp_reader *reader, uint32_t *pairs);
/* Bin or str. Most are names of up to 31 bytes. */
static inline bool mp_read_bytes(struct mp_reader *reader, struct span *value)
{
	const uint8_t *at = reader->at;

	if (at == reader->end || (*at & 0xe0) != 0xa0)
		return mp_read_long_bytes(reader, value);
	size_t size = *at & 0x1f;

	if (size >= (size_t)(reader->end - at))
		return false;
	*value = span_of(at + 1, size);
	reader->at = at + 1 + size;
	return true;
}
bool mp_read_skip(struct mp_reader *reader);                    /* one value of any kind */
bool mp_read_raw(struct mp_reader *reader, struct span *value); /* one value, as its bytes */

/* ---- writer: appends each value in its shortest form ---- */

#define MP_EMPTY_MAP span_of("\x80", 1)

void mp_write_nil(struct buffer *buffer);
void mp_write_bool(struct buffer *buffer, bool value);
void mp_write_u64(struct buffer *buffer, uint64_t value);
void mp_write_i64(struct buffer *buffer, int64_t value);
/* These always use the full width, so that the number can be replaced or found at a fixed offset. */
void mp_write_wide_u32(struct buffer *buffer, uint32_t value);
void mp_write_wide_u64(struct buffer *buffer, uint64_t value);
void mp_write_wide_i64(struct buffer *buffer, int64_t value);
void mp_write_double(struct buffer *buffer, double value);
void mp_write_str(struct buffer *buffer, struct span value);
/* Mostly a name whose length the compiler knows. */
static inline void mp_write_string(struct buffer *buffer, const char *text)
{
	mp_write_str(buffer, span_of_string(text));
}
void mp_write_bin(struct buffer *buffer, struct span value);
void mp_write_array(struct buffer *buffer, uint32_t count);
void mp_write_map(struct buffer *buffer, uint32_t pairs);

/* mp_put_u64(buffer, key, value) and so on append one pair of a map. mp_put_array and mp_put_map only begin the value. */
#define MP_DEFINE_PUT(kind, type)                                                                  \
	static inline void mp_put_##kind(struct buffer *buffer, const char *key, type value)       \
	{                                                                                          \
		mp_write_string(buffer, key);                                                      \
		mp_write_##kind(buffer, value);                                                    \
	}
MP_DEFINE_PUT(bool, bool)
MP_DEFINE_PUT(u64, uint64_t)
MP_DEFINE_PUT(i64, int64_t)
MP_DEFINE_PUT(str, struct span)
MP_DEFINE_PUT(string, const char *)
MP_DEFINE_PUT(bin, struct span)
MP_DEFINE_PUT(array, uint32_t)
MP_DEFINE_PUT(map, uint32_t)

#endif
