#include "client/tool/transfer/source.h"

#include "base/bytes.h"
#include "base/json/scan.h"
#include "base/limits.h"
#include "client/tool/shared/format.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#define CHUNK_BYTES    (256 * KIB)
#define LINE_BYTES_MAX (4 * LIMIT_EVENT_BYTES) /* JSON may be longer than what it says */
#define HEAD_BYTES     (64 * KIB)              /* looked at to know what it is */

static bool is_interrupted(const struct tool_source *source)
{
	return source->interrupted != NULL && *source->interrupted;
}

/* ---- bytes ---- */

/* Reads more bytes of the file. 1; 0 at its end; negative with a message. */
static int read_more(struct tool_source *source, struct error *error)
{
	struct pollfd input = {.fd = source->fd, .events = POLLIN};
	ssize_t got;

	if (source->pause_ms > 0 && poll(&input, 1, source->pause_ms) <= 0)
		return error_set(error, -EAGAIN, "%s has paused", source->name);
	do
		got = read(source->fd, buffer_reserve(&source->raw, CHUNK_BYTES), CHUNK_BYTES);
	while (got < 0 && errno == EINTR && !is_interrupted(source));
	if (is_interrupted(source))
		got = 0;
	if (got < 0)
		return error_set_errno(error, errno, "cannot read %s", source->name);
	source->raw.size += (size_t)got;
	source->bytes_read += (uint64_t)got;
	source->end = got == 0;
	return got > 0;
}

/* Turns what was unpacked into UTF-8. */
static int decode(struct tool_source *source, struct error *error)
{
	int status = 0;

	if (source->encoding.unit_bytes > 1) {
		status = encoding_convert(source->encoding, &source->packed, &source->text, error);
		if (status != 0)
			error_prefix(error, "%s", source->name);
	}
	return status;
}

static int unpack_some(struct tool_source *source, struct error *error)
{
	struct buffer *into = source->encoding.unit_bytes > 1 ? &source->packed : &source->text;
	int status = tool_decompress_some(&source->unpack, &source->raw, into, error);

	if (status != 0) {
		error_prefix(error, "%s", source->name);
		return status;
	}
	return decode(source, error);
}

/* Appends more text. 1; 0 if nothing is left; negative with a message. */
static int more_text(struct tool_source *source, struct error *error)
{
	buffer_consume(&source->text, source->taken);
	source->taken = 0;
	if (source->raw.size == 0 && !source->end && !source->unpack.more) {
		int status = read_more(source, error);

		if (status < 0)
			return status;
	}
	if (source->raw.size > 0 || source->unpack.more) {
		int status = unpack_some(source, error);

		return status < 0 ? status : 1;
	}
	if (is_interrupted(source))
		return 0;
	if (source->unpack.open || source->packed.size > 0)
		return error_set(error, -EIO, "%s is truncated: %s", source->name,
				 source->unpack.open ? "the compressed data is incomplete"
						     : "it ends in the middle of a character");
	return 0;
}

/* ---- what it is ---- */

/* Reads until there are so many bytes or lines of text, or the file ends. */
static int want_text(struct tool_source *source, size_t bytes, size_t lines, struct error *error)
{
	int status = 1;

	while (status == 1 && source->text.size < bytes) {
		const uint8_t *at = source->text.data, *end = at + source->text.size;
		size_t found = 0;

		while (found < lines && at < end &&
		       (at = memchr(at, '\n', (size_t)(end - at))) != NULL) {
			found++;
			at++;
		}
		if (lines > 0 && found == lines)
			return 0;
		status = more_text(source, error);
	}
	return status < 0 ? status : 0;
}

static int find_encoding(struct tool_source *source, struct error *error)
{
	source->encoding.unit_bytes = 1;
	int status = want_text(source, ENCODING_HEAD_BYTES, 0, error);

	if (status != 0)
		return status;
	source->encoding = encoding_find(buffer_span(&source->text));
	buffer_consume(&source->text, source->encoding.mark_bytes);
	if (source->encoding.unit_bytes == 1)
		return 0;
	buffer_append_span(&source->packed, buffer_span(&source->text));
	buffer_clear(&source->text);
	return decode(source, error);
}

static int find_form(struct tool_source *source, struct error *error)
{
	int status = want_text(source, HEAD_BYTES, 1, error);

	if (status == 0 && tool_format_wants_more(buffer_span(&source->text)))
		status = want_text(source, HEAD_BYTES, 2, error);
	if (status != 0)
		return status;
	const char *problem = tool_format_problem(buffer_span(&source->text));

	if (problem != NULL)
		return error_set(
			error, -EINVAL, "%s %s%s", source->name, problem,
			source->encoding.unit_bytes == 2
				? "; first convert the file with iconv -f UTF-16 -t UTF-8 FILE"
				: "");
	if (tool_format_has_values(buffer_span(&source->text)))
		source->form = TOOL_SOURCE_VALUES;
	return 0;
}

/* Reads the start of the input, and detects its compression, encoding and form. */
static int read_head(struct tool_source *source, struct error *error)
{
	struct stat stat;
	int status = 1;

	buffer_reserve(&source->text, 1); /* so that text.data is never NULL */
	if (fstat(source->fd, &stat) == 0 && S_ISREG(stat.st_mode))
		source->bytes_all = (uint64_t)stat.st_size;
	while (status == 1 && source->raw.size < TOOL_DECOMPRESS_MAGIC_BYTES)
		status = read_more(source, error);
	if (status < 0)
		return status;
	tool_decompress_begin(&source->unpack, buffer_span(&source->raw));
	status = find_encoding(source, error);
	return status == 0 ? find_form(source, error) : status;
}

int tool_source_open(struct tool_source *source, const char *path, struct error *error)
{
	*source = (struct tool_source){.name = path, .fd = STDIN_FILENO};
	if (strcmp(path, "-") == 0)
		source->name = "stdin";
	else
		source->fd = open(path, O_RDONLY | O_CLOEXEC);
	if (source->fd < 0)
		return error_set_errno(error, errno, "cannot open %s", path);
	return read_head(source, error);
}

static void close_buffers(struct tool_source *source)
{
	tool_decompress_close(&source->unpack);
	buffer_close(&source->raw);
	buffer_close(&source->packed);
	buffer_close(&source->text);
}

void tool_source_close(struct tool_source *source)
{
	if (source->fd > STDERR_FILENO)
		close(source->fd);
	close_buffers(source);
}

/* The seek is relative, because stdin can be a file that was already partly read. */
int tool_source_rewind(struct tool_source *source, struct error *error)
{
	const volatile sig_atomic_t *interrupted = source->interrupted;

	if (lseek(source->fd, -(off_t)source->bytes_read, SEEK_CUR) < 0)
		return error_set_errno(error, errno, "cannot read %s again", source->name);
	close_buffers(source);
	*source = (struct tool_source){.name = source->name, .fd = source->fd};
	int status = read_head(source, error);

	source->interrupted = interrupted;
	return status;
}

static int too_long(const struct tool_source *source, uint64_t line, struct error *error)
{
	return error_set(error, -E2BIG, "%s:%llu: the event is longer than the limit of %llu bytes",
			 source->name, (unsigned long long)line,
			 (unsigned long long)LINE_BYTES_MAX);
}

/* ---- lines ---- */

/*
 * Drops white space around an event, byte order marks in the middle of joined files, and the marks
 * of RFC 7464.
 */
static struct span trim(struct span line)
{
	const uint8_t *at = scan_space(line.data, line.data + line.size);
	size_t size = line.size - (size_t)(at - line.data);

	if (size >= 3 && memcmp(at, "\xef\xbb\xbf", 3) == 0)
		return trim(span_of(at + 3, size - 3));
	if (size >= 1 && *at == 0x1e)
		return trim(span_of(at + 1, size - 1));
	while (size > 0 && (at[size - 1] == ' ' || at[size - 1] == '\t' || at[size - 1] == '\r'))
		size--;
	if (size > 1 && at[size - 1] == ',' &&
	    at[size - 2] == '}') /* a line that was cut out of an array */
		size--;
	return span_of(at, size);
}

static void hand_out(struct tool_source *source, size_t size, size_t with_end, struct span *line)
{
	*line = trim(span_of(source->text.data + source->taken, size));
	source->taken += with_end;
	source->searched = 0;
	source->line++;
}

static int next_line(struct tool_source *source, struct span *line, struct error *error)
{
	for (;;) {
		const uint8_t *begin = source->text.data + source->taken;
		size_t size = source->text.size - source->taken;
		const uint8_t *newline =
			size > source->searched
				? memchr(begin + source->searched, '\n', size - source->searched)
				: NULL;

		if (newline != NULL) {
			size_t length = (size_t)(newline - begin);

			hand_out(source, length, length + 1, line);
			return 1;
		}
		source->searched = size;
		if (size > LINE_BYTES_MAX)
			return too_long(source, source->line + 1, error);
		int status = more_text(source, error);

		if (status < 0)
			return status;
		if (status == 0 && size == 0)
			return 0;
		if (status == 0) {
			hand_out(source, size, size, line);
			return 1;
		}
	}
}

/* ---- values ---- */

static void take_bytes(struct tool_source *source, const uint8_t *up_to)
{
	const uint8_t *at = source->text.data + source->taken;

	while (at < up_to && (at = memchr(at, '\n', (size_t)(up_to - at))) != NULL) {
		source->lines_taken++;
		at++;
	}
	source->taken = (size_t)(up_to - source->text.data);
}

/* Skips everything between two values. */
static void skip_between(struct tool_source *source)
{
	const uint8_t *at = source->text.data + source->taken;
	const uint8_t *end = source->text.data + source->text.size;

	for (; (at = scan_space(at, end)) < end; at++) {
		if (source->in_array ? *at != ',' && *at != ']' : *at != '[')
			break;
		if (*at != ',')
			source->in_array = !source->in_array;
	}
	take_bytes(source, at);
}

/* The file has ended: an error if that is within an array or an object. */
static int end_values(const struct tool_source *source, bool cut, struct error *error)
{
	if (source->in_array || cut)
		return error_set(error, -EINVAL, "%s:%llu: the file is truncated: %s is not closed",
				 source->name, (unsigned long long)source->lines_taken + 1,
				 cut ? "an object" : "the array");
	return 0;
}

static int no_value(struct tool_source *source, const struct scan_problem *problem, size_t left,
		    struct error *error)
{
	take_bytes(source, problem->at);
	return error_set(error, -EINVAL, "%s:%llu: invalid JSON: %s, at '%.*s'", source->name,
			 (unsigned long long)source->lines_taken + 1, problem->what,
			 (int)(left < 20 ? left : 20), (const char *)problem->at);
}

static int next_value(struct tool_source *source, struct span *value, struct error *error)
{
	struct scan_problem problem;

	for (;;) {
		skip_between(source);
		const uint8_t *at = source->text.data + source->taken;
		const uint8_t *end = source->text.data + source->text.size;
		const uint8_t *behind = at < end ? scan_value(at, end, &problem) : NULL;
		size_t size = (size_t)(end - at);

		if (behind != NULL) {
			*value = span_of(at, (size_t)(behind - at));
			source->line = source->lines_taken + 1;
			take_bytes(source, behind);
			return 1;
		}
		if (size > 0 && problem.at < end)
			return no_value(source, &problem, (size_t)(end - problem.at), error);
		if (size > LINE_BYTES_MAX)
			return too_long(source, source->lines_taken + 1, error);
		/*
		 * Reads as much again, so that a long value is not scanned from its beginning too
		 * often.
		 */
		int status = 1;

		while (status == 1 && source->text.size - source->taken <= 2 * size)
			status = more_text(source, error);
		bool has_grown = source->text.size - source->taken > size;

		if (status < 0 && (status != -EAGAIN || !has_grown))
			return status;
		if (status == 0 && !has_grown)
			return end_values(source, size > 0, error);
	}
}

int tool_source_next(struct tool_source *source, struct span *text, struct error *error)
{
	return source->form == TOOL_SOURCE_LINES ? next_line(source, text, error)
						 : next_value(source, text, error);
}
