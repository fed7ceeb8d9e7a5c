/*
 * The text is looked at twice: a scan finds whether it is JSON, then each value is written as it comes. The number of
 * elements is not known before the end, so it is filled in there, into a header of the widest form.
 */
#include "node/http/json_params.h"

#include "base/assert.h"
#include "base/base64.h"
#include "base/encoding.h"
#include "base/json/scan.h"
#include "base/mp_packer.h"
#include "base/text.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define NUMBER_BYTES 64u            /* more digits than any number needs here */
#define BOM          "\xef\xbb\xbf" /* Windows writes it at the beginning of files */
#define BOM_BYTES    3u

/* What the elements of an array are. */
enum role { ROLE_ANY, ROLE_EVENT };

struct writer {
	struct buffer *into;
	const uint8_t *at, *end; /* JSON, as a scan has found */
	uint32_t depth_left, depth_max;
	char *problem;
};

static bool refuse(struct writer *writer, const char *sentence)
{
	snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES, "%s", sentence);
	return false;
}

static uint8_t next_byte(struct writer *writer)
{
	writer->at = scan_space(writer->at, writer->end);
	ASSERT(writer->at < writer->end);
	return *writer->at;
}

/* ---- scalars ---- */

static struct span take_value(struct writer *writer)
{
	struct scan_problem problem;
	const uint8_t *begin = scan_space(writer->at, writer->end);

	writer->at = scan_value(begin, writer->end, &problem);
	ASSERT(writer->at != NULL);
	return span_of(begin, (size_t)(writer->at - begin));
}

/* The bytes between the quotes, escapes and all. */
static struct span take_string(struct writer *writer)
{
	struct scan_problem problem;
	struct span inner = {0};

	writer->at = scan_string(writer->at, writer->end, &inner, &problem);
	ASSERT(writer->at != NULL);
	return inner;
}

/* Reads a string into *text. If it has escapes, *text points into `scratch`. */
static bool take_text(struct writer *writer, struct buffer *scratch, struct span *text)
{
	*text = take_string(writer);
	if (text->size == 0 || memchr(text->data, '\\', text->size) == NULL)
		return true;
	if (!scan_unescape(*text, scratch))
		return refuse(writer, "a string contains an unpaired surrogate");
	*text = buffer_span(scratch);
	return true;
}

static bool write_string(struct writer *writer)
{
	struct buffer scratch;
	struct span text;

	buffer_init(&scratch);
	bool valid = take_text(writer, &scratch, &text);

	if (valid)
		mp_write_str(writer->into, text);
	buffer_close(&scratch);
	return valid;
}

static bool write_number(struct writer *writer, struct span number)
{
	char text[NUMBER_BYTES + 1], *behind;

	if (number.size > NUMBER_BYTES)
		return refuse(writer, "a number has too many digits");
	memcpy(text, number.data, number.size);
	text[number.size] = '\0';
	errno = 0;
	if (text[0] == '-') {
		long long value = strtoll(text, &behind, 10);

		if (*behind == '\0' && errno == 0) {
			mp_write_i64(writer->into, value);
			return true;
		}
		/* The nearest double is INT64_MIN, which is valid, so the next one below it is used. */
		if (*behind == '\0' && strtod(text, NULL) == -0x1p63) {
			mp_write_double(writer->into, -0x1.0000000000001p63);
			return true;
		}
	} else {
		unsigned long long value = strtoull(text, &behind, 10);

		if (*behind == '\0' && errno == 0) {
			mp_write_u64(writer->into, value);
			return true;
		}
	}
	mp_write_double(writer->into, strtod(text, NULL));
	return true;
}

static bool write_scalar(struct writer *writer)
{
	switch (next_byte(writer)) {
	case '"':
		return write_string(writer);
	case 'n':
		mp_write_nil(writer->into);
		break;
	case 't':
	case 'f':
		mp_write_bool(writer->into, *writer->at == 't');
		break;
	default:
		return write_number(writer, take_value(writer));
	}
	take_value(writer);
	return true;
}

/* ---- bytes ---- */

static bool write_base64(struct writer *writer, const char *name)
{
	struct buffer scratch, bytes;
	struct span text;

	buffer_init(&scratch);
	buffer_init(&bytes);
	bool valid = next_byte(writer) == '"' && take_text(writer, &scratch, &text) &&
		     base64_decode((const char *)text.data, text.size, &bytes);

	if (valid)
		mp_write_bin(writer->into, buffer_span(&bytes));
	else
		snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
			 "%s_base64 must be a string of standard base64, with padding", name);
	buffer_close(&scratch);
	buffer_close(&bytes);
	return valid;
}

enum payload { PAYLOAD_NONE = 0, PAYLOAD_DATA = 1, PAYLOAD_METADATA = 2, PAYLOAD_REPLACEMENT = 4 };

static const struct {
	enum payload payload;
	const char *name;
} payloads[] = {{PAYLOAD_DATA, "data"},
		{PAYLOAD_METADATA, "metadata"},
		{PAYLOAD_REPLACEMENT, "replacement"}};

#define PAYLOADS (sizeof payloads / sizeof payloads[0])

/* Which payload, or one of them as base64. PAYLOADS: another key. */
static size_t find_payload(struct span key, bool *base64)
{
	size_t i;

	for (i = 0; i < PAYLOADS; i++) {
		size_t size = strlen(payloads[i].name);

		if (key.size < size || memcmp(key.data, payloads[i].name, size) != 0)
			continue;
		*base64 = span_equal_string(span_of(key.data + size, key.size - size), "_base64");
		if (*base64 || key.size == size)
			break;
	}
	return i;
}

/* The state of a map that is being written. */
struct members {
	uint32_t count;
	unsigned payloads; /* those that were written */
	bool has_null_data;
};

/* Skips a null, because serializers write one for each unset field of a class. */
static bool write_payload(struct writer *writer, size_t which, bool base64, struct members *members)
{
	enum payload payload = payloads[which].payload;
	const char *name = payloads[which].name;

	if (next_byte(writer) == 'n') {
		take_value(writer);
		members->has_null_data |= payload == PAYLOAD_DATA && !base64;
		return true;
	}
	if ((members->payloads & payload) != 0) {
		snprintf(writer->problem, JSON_PARAMS_PROBLEM_BYTES,
			 "an object may contain only one `%s` or `%s_base64` key", name, name);
		return false;
	}
	members->payloads |= payload;
	members->count++;
	mp_write_string(writer->into, name);
	if (base64)
		return write_base64(writer, name);
	mp_write_bin(writer->into, take_value(writer));
	return true;
}

/* ---- arrays and maps ---- */

static bool write_value(struct writer *writer, enum role role);

/* Leaves room for a header, which is packed when the count is known. */
static size_t begin_header(struct writer *writer)
{
	(void)buffer_reserve(writer->into, MP_WIDE_HEADER_BYTES);
	writer->into->size += MP_WIDE_HEADER_BYTES;
	writer->at++;
	return writer->into->size - MP_WIDE_HEADER_BYTES;
}

/* Returns whether an element follows. Consumes the comma before it, or the closing bracket. */
static bool has_next(struct writer *writer, uint8_t bracket)
{
	uint8_t byte = next_byte(writer);

	if (byte == bracket) {
		writer->at++;
		return false;
	}
	writer->at += byte == ',';
	return true;
}

static bool write_array(struct writer *writer, enum role role)
{
	size_t header = begin_header(writer);
	uint32_t count = 0;

	while (has_next(writer, ']')) {
		if (!write_value(writer, role))
			return false;
		count++;
	}
	mp_pack_wide_array(writer->into->data + header, count);
	return true;
}

static bool write_named(struct writer *writer, struct span key, struct members *members)
{
	bool base64 = false;
	size_t payload = find_payload(key, &base64);

	if (payload < PAYLOADS)
		return write_payload(writer, payload, base64, members);
	if (writer->depth_left + 1 == writer->depth_max && span_equal_string(key, "joined"))
		return refuse(writer,
			      "'joined' is only for the MessagePack protocol; leave it out");
	members->count++;
	mp_write_str(writer->into, key);
	return write_value(writer, span_equal_string(key, "events") ? ROLE_EVENT : ROLE_ANY);
}

static bool write_member(struct writer *writer, struct members *members)
{
	struct buffer scratch;
	struct span key;

	buffer_init(&scratch);
	(void)next_byte(writer);
	bool written = take_text(writer, &scratch, &key);

	if (written) {
		(void)next_byte(writer);
		writer->at++; /* the colon */
		written = write_named(writer, key, members);
	}
	buffer_close(&scratch);
	return written;
}

static bool write_map(struct writer *writer, enum role role)
{
	size_t header = begin_header(writer);
	struct members members = {0};

	while (has_next(writer, '}'))
		if (!write_member(writer, &members))
			return false;
	if ((members.payloads & PAYLOAD_DATA) == 0 &&
	    (role == ROLE_EVENT || members.has_null_data)) {
		mp_put_bin(writer->into, "data",
			   span_of_string(members.has_null_data ? "null" : ""));
		members.count++;
	}
	mp_pack_wide_map(writer->into->data + header, members.count);
	return true;
}

static bool write_value(struct writer *writer, enum role role)
{
	uint8_t first = next_byte(writer);
	bool written;

	if (first != '{' && first != '[')
		return write_scalar(writer);
	if (writer->depth_left == 0)
		return refuse(writer, "the arguments are nested too deeply");
	writer->depth_left--;
	/* The role is that of an array's elements. */
	written = first == '[' ? write_array(writer, role) : write_map(writer, role);
	writer->depth_left++;
	return written;
}

/* ---- door ---- */

static bool refuse_text(struct span json, const struct scan_problem *problem, char *sentence)
{
	if (problem->at == json.data + json.size)
		snprintf(sentence, JSON_PARAMS_PROBLEM_BYTES,
			 "the body is not valid JSON: it ends too early (%s)", problem->what);
	else
		snprintf(sentence, JSON_PARAMS_PROBLEM_BYTES,
			 "the body is not valid JSON: at byte %zu: %s",
			 (size_t)(problem->at - json.data) + 1, problem->what);
	return false;
}

static bool refuse_bytes(struct writer *writer, struct span body)
{
	if (body.size > 2 && memcmp(body.data, "\x1f\x8b", 2) == 0)
		return refuse(writer, "the body is compressed with gzip: send uncompressed JSON");
	if (encoding_find(body).unit_bytes > 1)
		return refuse(writer, "the body is UTF-16 or UTF-32: send it as UTF-8");
	return refuse(writer, "the body is not valid JSON: it is not UTF-8");
}

bool json_params_write(struct buffer *into, struct span json, uint32_t depth_max,
		       char problem[JSON_PARAMS_PROBLEM_BYTES])
{
	if (json.size >= BOM_BYTES && memcmp(json.data, BOM, BOM_BYTES) == 0)
		json = span_of(json.data + BOM_BYTES, json.size - BOM_BYTES);
	if (json.size == 0)
		json = span_of_string("{}");
	struct writer writer = {.into = into,
				.at = json.data,
				.end = json.data + json.size,
				.depth_left = depth_max,
				.depth_max = depth_max,
				.problem = problem};
	struct scan_problem found;

	if (scan_space(writer.at, writer.end) == writer.end) {
		mp_write_map(into, 0);
		return true;
	}
	if (!text_is_utf8(json))
		return refuse_bytes(&writer, json);
	const uint8_t *behind = scan_value(json.data, writer.end, &found);

	if (behind == NULL)
		return refuse_text(json, &found, problem);
	behind = scan_space(behind, writer.end);
	if (behind < writer.end) {
		found = (struct scan_problem){behind,
					      "expected a single object with nothing after it"};
		return refuse_text(json, &found, problem);
	}
	if (next_byte(&writer) != '{')
		return refuse(&writer, "the body must be one JSON object that contains the "
				       "method's named arguments");
	return write_value(&writer, ROLE_ANY);
}
