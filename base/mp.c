/* The scanner and the in-place reader of mp.h. */
#include "base/mp.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/mp_tree.h"

/* What the first byte of a value says about the bytes behind it. */
enum form {
	FORM_PLAIN, /* `fixed` more bytes */
	FORM_BLOB,  /* a length, then `fixed` + length bytes */
	FORM_ARRAY, /* a count, then as many values */
	FORM_MAP,   /* a count, then twice as many values */
	FORM_INVALID,
};

struct shape {
	uint8_t form;
	uint8_t length_size; /* 0 (within the first byte), 1, 2 or 4 bytes */
	uint8_t fixed;
	enum mp_type type;
};

#define SHAPE(form_, length_size_, fixed_, type_)                                                  \
	{.form = FORM_##form_,                                                                     \
	 .length_size = (length_size_),                                                            \
	 .fixed = (fixed_),                                                                        \
	 .type = MP_TYPE_##type_}

static const struct shape shapes[256] = {
	[0x00 ... 0x7f] = SHAPE(PLAIN, 0, 0, INT),
	[0x80 ... 0x8f] = SHAPE(MAP, 0, 0, MAP),
	[0x90 ... 0x9f] = SHAPE(ARRAY, 0, 0, ARRAY),
	[0xa0 ... 0xbf] = SHAPE(BLOB, 0, 0, STR),
	[0xc0] = SHAPE(PLAIN, 0, 0, NIL),
	[0xc1] = SHAPE(INVALID, 0, 0, INVALID),
	[0xc2 ... 0xc3] = SHAPE(PLAIN, 0, 0, BOOL),
	[0xc4] = SHAPE(BLOB, 1, 0, BIN),
	[0xc5] = SHAPE(BLOB, 2, 0, BIN),
	[0xc6] = SHAPE(BLOB, 4, 0, BIN),
	[0xc7] = SHAPE(BLOB, 1, 1, EXT),
	[0xc8] = SHAPE(BLOB, 2, 1, EXT),
	[0xc9] = SHAPE(BLOB, 4, 1, EXT),
	[0xca] = SHAPE(PLAIN, 0, 4, FLOAT),
	[0xcb] = SHAPE(PLAIN, 0, 8, FLOAT),
	[0xcc] = SHAPE(PLAIN, 0, 1, INT),
	[0xcd] = SHAPE(PLAIN, 0, 2, INT),
	[0xce] = SHAPE(PLAIN, 0, 4, INT),
	[0xcf] = SHAPE(PLAIN, 0, 8, INT),
	[0xd0] = SHAPE(PLAIN, 0, 1, INT),
	[0xd1] = SHAPE(PLAIN, 0, 2, INT),
	[0xd2] = SHAPE(PLAIN, 0, 4, INT),
	[0xd3] = SHAPE(PLAIN, 0, 8, INT),
	[0xd4] = SHAPE(PLAIN, 0, 2, EXT),
	[0xd5] = SHAPE(PLAIN, 0, 3, EXT),
	[0xd6] = SHAPE(PLAIN, 0, 5, EXT),
	[0xd7] = SHAPE(PLAIN, 0, 9, EXT),
	[0xd8] = SHAPE(PLAIN, 0, 17, EXT),
	[0xd9] = SHAPE(BLOB, 1, 0, STR),
	[0xda] = SHAPE(BLOB, 2, 0, STR),
	[0xdb] = SHAPE(BLOB, 4, 0, STR),
	[0xdc] = SHAPE(ARRAY, 2, 0, ARRAY),
	[0xdd] = SHAPE(ARRAY, 4, 0, ARRAY),
	[0xde] = SHAPE(MAP, 2, 0, MAP),
	[0xdf] = SHAPE(MAP, 4, 0, MAP),
	[0xe0 ... 0xff] = SHAPE(PLAIN, 0, 0, INT),
};

/* The length or count that a header declares. All bytes of the header must be there. */
static inline uint32_t declared_length(struct shape shape, const uint8_t *at)
{
	switch (shape.length_size) {
	case 1:
		return at[1];
	case 2:
		return bytes_be16(at + 1);
	case 4:
		return bytes_be32(at + 1);
	default:
		return shape.form == FORM_BLOB ? at[0] & 0x1f : at[0] & 0x0f;
	}
}

/* Most values are short strings: their size is in the first byte. 0: another value. */
static inline size_t short_string(uint8_t first)
{
	return (first & 0xe0) == 0xa0 ? 1u + (first & 0x1f) : 0;
}

/* ---- scanner ---- */

#define LEVELS_PASSED     2u  /* an event, and its tags */
#define EVENT_HEAD_BYTES  46u /* as each one is kept and sent: see storage/format/record.h */
#define EVENT_HEAD_VALUES 4u
#define SMALL_VALUES      64u /* of a message that is passed at once */

void mp_scanner_init(struct mp_scanner *scanner, size_t bytes_max, uint32_t depth_max)
{
	ASSERT(depth_max <= LIMIT_DEPTH);
	scanner->bytes_max = bytes_max;
	scanner->depth_max = depth_max;
	scanner->values_max = LIMIT_MESSAGE_VALUES;
	scanner->values = 1;
	scanner->offset = 0;
	scanner->skip = 0;
	scanner->depth = 0;
	scanner->missing = 1;
	scanner->left[0] = 1;
}

/*
 * Whether the value must become longer than allowed: `known` bytes are certain, and each missing
 * value needs at least one more. The sum cannot overflow: at most 17 levels miss 2^33 values each.
 */
static bool is_too_long(const struct mp_scanner *scanner, uint64_t known)
{
	return known > scanner->bytes_max || scanner->missing > scanner->bytes_max - known;
}

/*
 * If a header has come only in part, its length is not known. The value is then reported as one
 * byte too long.
 */
uint64_t mp_scan_least(const struct mp_scanner *scanner)
{
	uint64_t known = (uint64_t)scanner->offset + scanner->skip + scanner->missing;

	return known > scanner->bytes_max ? known : (uint64_t)scanner->bytes_max + 1;
}

static void open_level(struct mp_scanner *scanner, uint64_t values)
{
	if (values == 0)
		return;
	ASSERT(scanner->depth < scanner->depth_max);
	scanner->left[++scanner->depth] = values;
	scanner->missing += values;
	scanner->values += values;
}

static void close_levels(struct mp_scanner *scanner)
{
	while (scanner->depth > 0 && scanner->left[scanner->depth] == 0)
		scanner->depth--;
}

/* Takes the value that begins at the offset. MORE means: go on with the next one. */
static enum mp_scan begin_value(struct mp_scanner *scanner, const uint8_t *at, size_t size)
{
	struct shape shape = shapes[at[0]];
	size_t header = 1u + shape.length_size;
	bool container = shape.form == FORM_ARRAY || shape.form == FORM_MAP;

	if (shape.form == FORM_INVALID)
		return MP_SCAN_INVALID;
	if (container && scanner->depth == scanner->depth_max)
		return MP_SCAN_TOO_DEEP;
	if (size < header) {
		scanner->missing--; /* the header has counted its byte */
		bool too_long = is_too_long(scanner, scanner->offset + header + shape.fixed);

		scanner->missing++;
		return too_long ? MP_SCAN_TOO_LONG : MP_SCAN_MORE;
	}
	uint32_t length = shape.form == FORM_PLAIN ? 0 : declared_length(shape, at);

	scanner->offset += header;
	scanner->skip = shape.fixed + (container ? 0 : (size_t)length);
	scanner->missing--;
	scanner->left[scanner->depth]--;
	if (container)
		open_level(scanner, shape.form == FORM_MAP ? UINT64_C(2) * length : length);
	close_levels(scanner);
	if (is_too_long(scanner, (uint64_t)scanner->offset + scanner->skip))
		return MP_SCAN_TOO_LONG;
	return scanner->values > scanner->values_max ? MP_SCAN_TOO_MANY : MP_SCAN_MORE;
}

/* The size of a value that is no container; 0: it is a container, or has not arrived as a whole. */
static inline size_t whole_scalar(const uint8_t *at, size_t there)
{
	struct shape shape = shapes[at[0]];
	size_t wanted = 1u + shape.length_size + shape.fixed;

	if (shape.form > FORM_BLOB || wanted > there)
		return 0;
	if (shape.form == FORM_BLOB)
		wanted += declared_length(shape, at);
	return wanted <= there ? wanted : 0;
}

/*
 * Whether an array begins like an event: three numbers of 8 bytes and an id, EVENT_HEAD_BYTES in
 * all.
 */
static inline bool is_event_head(const uint8_t *at, size_t there)
{
	return there >= EVENT_HEAD_BYTES && at[0] == 0x99 && at[1] == 0xcf && at[10] == 0xcf &&
	       (at[19] == 0xcf || at[19] == 0xd3) && at[28] == 0xc4 && at[29] == 16;
}

/*
 * The size of an array of up to 15 values; 0 if it has not arrived as a whole, or contains more
 * than scalars and, above the last of the levels, such arrays. Only small arrays are looked at,
 * because an incomplete one is scanned again when more has come. Adds the values inside it to *values.
 */
static size_t whole_array(const uint8_t *bytes, size_t there, uint32_t levels, uint64_t *values)
{
	uint32_t count = bytes[0] & 0x0f;
	size_t offset = 1;

	if ((bytes[0] & 0xf0) != 0x90 || levels == 0)
		return 0;
	*values += count;
	if (is_event_head(bytes, there)) {
		offset = EVENT_HEAD_BYTES;
		count -= EVENT_HEAD_VALUES;
	}
	for (; count > 0; count--) {
		if (offset == there)
			return 0;
		size_t size = whole_scalar(bytes + offset, there - offset);

		if (size == 0)
			size = whole_array(bytes + offset, there - offset, levels - 1, values);
		if (size == 0)
			return 0;
		offset += size;
	}
	return offset;
}

/*
 * Quickly passes the values of the open level that have arrived as a whole and are scalars, events
 * or the like. The last value is left, because it closes levels. Sizes need no check here as long
 * as all bytes that have come, and one for each missing value, are within the bound.
 */
static void skip_present(struct mp_scanner *scanner, const uint8_t *bytes, size_t size)
{
	uint32_t levels = scanner->depth_max - scanner->depth;
	size_t offset = scanner->offset;
	uint64_t left = scanner->left[scanner->depth];

	if (size > scanner->bytes_max || scanner->missing > scanner->bytes_max - size)
		return;
	if (levels > LEVELS_PASSED)
		levels = LEVELS_PASSED;
	while (left > 1 && offset < size) {
		size_t whole = whole_scalar(bytes + offset, size - offset);

		if (whole == 0) {
			uint64_t values = scanner->values;

			whole = whole_array(bytes + offset, size - offset, levels, &values);
			if (whole == 0 || values > scanner->values_max)
				break;
			scanner->values = values;
		}
		offset += whole;
		left--;
	}
	scanner->offset = offset;
	scanner->missing -= scanner->left[scanner->depth] - left;
	scanner->left[scanner->depth] = left;
}

/*
 * The size of a value that has arrived as a whole and consists of few values; 0: it has to be looked at level by level. No
 * value is deeper than it has arrays and maps.
 */
static size_t small_value(const uint8_t *bytes, size_t size, uint32_t depth_max)
{
	uint32_t containers = 0, passed = 0;
	uint64_t missing = 1;
	size_t offset = 0;

	for (; missing > 0; missing--) {
		if (offset >= size || ++passed > SMALL_VALUES)
			return 0;
		size_t string = short_string(bytes[offset]);

		offset += string;
		if (string > 0)
			continue;
		struct shape shape = shapes[bytes[offset]];
		size_t header = 1u + shape.length_size + shape.fixed, left = size - offset;

		if (shape.form == FORM_INVALID || header > left)
			return 0;
		uint32_t length =
			shape.form == FORM_PLAIN ? 0 : declared_length(shape, bytes + offset);

		offset += header;
		if (shape.form <= FORM_BLOB && length > left - header)
			return 0;
		if (shape.form <= FORM_BLOB)
			offset += length;
		else if (++containers > depth_max)
			return 0;
		else
			missing += shape.form == FORM_MAP ? UINT64_C(2) * length : length;
	}
	return offset <= size ? offset : 0;
}

/* Most messages come as a whole, and are small. */
static bool pass_small(struct mp_scanner *scanner, const uint8_t *bytes, size_t size)
{
	size_t whole = small_value(bytes, size, scanner->depth_max);

	if (whole == 0 || whole > scanner->bytes_max)
		return false;
	scanner->offset = whole;
	scanner->missing = scanner->left[0] = 0;
	return true;
}

enum mp_scan mp_scan(struct mp_scanner *scanner, const uint8_t *bytes, size_t size)
{
	ASSERT(scanner->offset <= size);
	if (scanner->offset == 0 && scanner->missing == 1 && pass_small(scanner, bytes, size))
		return MP_SCAN_VALUE;
	if (is_too_long(scanner, (uint64_t)scanner->offset + scanner->skip))
		return MP_SCAN_TOO_LONG;
	for (;;) {
		size_t there = size - scanner->offset;
		size_t skipped = scanner->skip < there ? scanner->skip : there;

		scanner->offset += skipped;
		scanner->skip -= skipped;
		if (scanner->skip > 0)
			return MP_SCAN_MORE;
		if (scanner->missing == 0)
			return MP_SCAN_VALUE;
		skip_present(scanner, bytes, size);
		if (scanner->offset == size)
			return MP_SCAN_MORE;
		size_t before = scanner->offset;
		enum mp_scan outcome = begin_value(scanner, bytes + before, size - before);

		if (outcome != MP_SCAN_MORE || scanner->offset == before)
			return outcome;
	}
}

/* ---- reader ---- */

static inline size_t bytes_left(const struct mp_reader *reader)
{
	return (size_t)(reader->end - reader->at);
}

enum mp_type mp_read_type(const struct mp_reader *reader)
{
	return reader->at == reader->end ? MP_TYPE_END : (enum mp_type)shapes[*reader->at].type;
}

const char *mp_type_name(enum mp_type type)
{
	static const char *const names[] = {
		[MP_TYPE_END] = "nothing",
		[MP_TYPE_NIL] = "nil",
		[MP_TYPE_BOOL] = "bool",
		[MP_TYPE_INT] = "int",
		[MP_TYPE_FLOAT] = "float",
		[MP_TYPE_STR] = "str",
		[MP_TYPE_BIN] = "bin",
		[MP_TYPE_ARRAY] = "array",
		[MP_TYPE_MAP] = "map",
		[MP_TYPE_EXT] = "ext",
		[MP_TYPE_INVALID] = "an invalid byte",
	};

	ASSERT(type <= MP_TYPE_INVALID);
	return names[type];
}

bool mp_read_bool(struct mp_reader *reader, bool *value)
{
	if (reader->at == reader->end || (*reader->at & 0xfe) != 0xc2)
		return false;
	*value = *reader->at++ == 0xc3;
	return true;
}

/* Has msgpack-c decode the next value if it is a number. Returns NULL otherwise. *size is 0 then. */
static const msgpack_object *peek_number(const struct mp_reader *reader, msgpack_object *number,
					 size_t *size)
{
	enum mp_type type = mp_read_type(reader);

	*size = 0;
	if ((type != MP_TYPE_INT && type != MP_TYPE_FLOAT) ||
	    whole_scalar(reader->at, bytes_left(reader)) == 0)
		return NULL;
	(void)msgpack_unpack((const char *)reader->at, bytes_left(reader), size, NULL, number);
	return number;
}

static bool advance_if(struct mp_reader *reader, bool is_read, const size_t *size)
{
	if (is_read)
		reader->at += *size;
	return is_read;
}

__attribute__((noinline)) static bool read_signed_form(struct mp_reader *reader, uint64_t *value)
{
	msgpack_object number;
	size_t size;

	return advance_if(reader, mp_u64(peek_number(reader, &number, &size), value), &size);
}

/* Decodes the unsigned forms itself: every request and response has several. */
bool mp_read_u64(struct mp_reader *reader, uint64_t *value)
{
	const uint8_t *at = reader->at;

	if (at == reader->end || (at[0] > 0x7f && (at[0] & 0xfc) != 0xcc))
		return read_signed_form(reader, value);
	size_t width = shapes[at[0]].fixed;

	if (width >= bytes_left(reader))
		return false;
	*value = width <= 1   ? at[width]
		 : width == 2 ? bytes_be16(at + 1)
		 : width == 4 ? bytes_be32(at + 1)
			      : bytes_be64(at + 1);
	reader->at += 1 + width;
	return true;
}

bool mp_read_i64(struct mp_reader *reader, int64_t *value)
{
	msgpack_object number;
	size_t size;

	if (bytes_left(reader) >= 9 && reader->at[0] == 0xcf && reader->at[1] < 0x80) /* a time */
		return mp_read_u64(reader, (uint64_t *)value);
	return advance_if(reader, mp_i64(peek_number(reader, &number, &size), value), &size);
}

bool mp_read_whole(struct mp_reader *reader, uint64_t *value)
{
	msgpack_object number;
	size_t size;

	return mp_read_u64(reader, value) ||
	       advance_if(reader, mp_whole(peek_number(reader, &number, &size), value), &size);
}

/* Reads a length, then `header` bytes and as many as the length says. All must be there. */
static inline bool take_blob(struct mp_reader *reader, size_t header, size_t length,
			     struct span *value)
{
	if (length > bytes_left(reader) - header)
		return false;
	*value = span_of(reader->at + header, length);
	reader->at += header + length;
	return true;
}

bool mp_read_str(struct mp_reader *reader, struct span *value)
{
	const uint8_t *at = reader->at;
	size_t left = bytes_left(reader);

	if (left == 0)
		return false;
	if ((at[0] & 0xe0) == 0xa0)
		return take_blob(reader, 1, at[0] & 0x1f, value);
	switch (at[0]) {
	case 0xd9:
		return left >= 2 && take_blob(reader, 2, at[1], value);
	case 0xda:
		return left >= 3 && take_blob(reader, 3, bytes_be16(at + 1), value);
	case 0xdb:
		return left >= 5 && take_blob(reader, 5, bytes_be32(at + 1), value);
	default:
		return false;
	}
}

bool mp_read_bin(struct mp_reader *reader, struct span *value)
{
	const uint8_t *at = reader->at;
	size_t left = bytes_left(reader);

	if (left == 0)
		return false;
	switch (at[0]) {
	case 0xc4:
		return left >= 2 && take_blob(reader, 2, at[1], value);
	case 0xc5:
		return left >= 3 && take_blob(reader, 3, bytes_be16(at + 1), value);
	case 0xc6:
		return left >= 5 && take_blob(reader, 5, bytes_be32(at + 1), value);
	default:
		return false;
	}
}

bool mp_read_long_bytes(struct mp_reader *reader, struct span *value)
{
	return mp_read_bin(reader, value) || mp_read_str(reader, value);
}

/*
 * Reads a count of things that need `bytes_each` at least. A count that is too high for the bytes
 * left is treated like a value that is cut short.
 */
static inline bool take_count(struct mp_reader *reader, enum form form, uint32_t bytes_each,
			      uint32_t *count)
{
	size_t left = bytes_left(reader);

	if (left == 0 || shapes[*reader->at].form != form)
		return false;
	struct shape shape = shapes[*reader->at];
	size_t header = 1u + shape.length_size;

	if (left < header)
		return false;
	uint32_t declared = declared_length(shape, reader->at);

	if (declared > (left - header) / bytes_each)
		return false;
	*count = declared;
	reader->at += header;
	return true;
}

bool mp_read_array(struct mp_reader *reader, uint32_t *count)
{
	return take_count(reader, FORM_ARRAY, 1, count);
}

bool mp_read_map(struct mp_reader *reader, uint32_t *pairs)
{
	return take_count(reader, FORM_MAP, 2, pairs);
}

size_t mp_measure(struct span bytes, uint64_t *values)
{
	size_t offset = 0;
	uint64_t missing = 1, count = 0;

	for (; missing > 0; missing--, count++) {
		size_t left = bytes.size - offset;

		/* `missing` is bounded by the bytes left, so it cannot overflow. */
		if (missing > left)
			return 0;
		const uint8_t *at = bytes.data + offset;
		struct shape shape = shapes[*at];
		size_t size = short_string(*at);

		if (size == 0) {
			size = 1u + shape.length_size + shape.fixed;
			if (shape.form == FORM_INVALID || size > left)
				return 0;
			if (shape.form == FORM_BLOB)
				size += declared_length(shape, at);
			else if (shape.form != FORM_PLAIN)
				missing += (uint64_t)declared_length(shape, at)
					   << (shape.form == FORM_MAP);
		}
		if (size > left)
			return 0;
		offset += size;
	}
	*values = count;
	return offset;
}

bool mp_read_skip(struct mp_reader *reader)
{
	size_t left = bytes_left(reader), size = left > 0 ? whole_scalar(reader->at, left) : 0;
	uint64_t values;

	if (size == 0)
		size = mp_measure(span_of(reader->at, left), &values);
	return advance_if(reader, size > 0, &size);
}

bool mp_read_raw(struct mp_reader *reader, struct span *value)
{
	const uint8_t *begin = reader->at;

	if (!mp_read_skip(reader))
		return false;
	*value = span_of(begin, (size_t)(reader->at - begin));
	return true;
}
