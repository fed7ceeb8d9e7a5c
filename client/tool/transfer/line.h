/*
 * One event of a file:
 *
 *   stream, type       text; required
 *   id                 a UUID
 *   data, metadata     any JSON, kept byte by byte
 *   data_space         white space of data that cannot stand in a line: [offset, text, …], each text before that byte
 *   data_text          instead of data: the text of a JSON string, for what is no JSON
 *   data_base64        instead of data: any bytes
 *   tags               an array of texts
 *   expected_version   what the stream must be at, as of `annal append --expect`
 *   erased             true: it was erased before it was exported, and has lost what is not here
 *
 * metadata has the same other forms as data. `annal export` adds position, version and created, which the log gives anew. They
 * are checked, and a file that has only position or created must say what becomes of them (fields.h), unless the time is kept. Any other field is
 * refused. null means that the field is absent, except for data and metadata, where it is JSON.
 */
#ifndef CLIENT_TOOL_TRANSFER_LINE_H
#define CLIENT_TOOL_TRANSFER_LINE_H

#include "base/buffer.h"
#include "base/error.h"
#include "client/c/annal.h"
#include "client/tool/transfer/fields.h"

#define TOOL_DOCUMENT_PREFIX "$$" /* of the stream that holds another stream's metadata documents */

#define TOOL_STREAM_STATE_PREFIX   "$state-" /* see states.h */
#define TOOL_CATEGORY_STATE_PREFIX "$category-"

/* What a line describes. The prefix of its stream tells. */
enum tool_line_kind {
	TOOL_LINE_EVENT,
	TOOL_LINE_DOCUMENT,
	TOOL_LINE_STREAM_STATE,
	TOOL_LINE_CATEGORY_STATE,
	TOOL_LINE_KINDS
};

/* Offsets in `bytes`, so that many lines can share one buffer that grows. */
struct tool_line {
	enum tool_line_kind kind;
	uint8_t id[ANNAL_ID_BYTES];
	bool has_id;               /* else `id` is zeroed: tool_line_derive_id() */
	size_t stream_at, type_at; /* zero-terminated */
	size_t data_at, data_size;
	size_t metadata_at, metadata_size;
	size_t tags_at; /* one after the other, each zero-terminated */
	size_t tags_count;
	bool has_expect;
	struct annal_expect expect;
	uint64_t version;  /* in its stream, as the file says; 0: it does not … */
	bool from_zero;    /* … or counts from 0, which annal does not */
	bool erased;       /* before it was exported */
	bool exported;     /* by annal, so where and when it was is known to be given anew: */
	uint64_t position; /* 0: not said */
	bool has_created;
	int64_t created_ns;
};

static inline bool tool_line_is_state(const struct tool_line *line)
{
	return line->kind == TOOL_LINE_STREAM_STATE || line->kind == TOOL_LINE_CATEGORY_STATE;
}

/* Returns the stream or category that the line is about: its `stream`, without the prefix of its kind. */
const char *tool_line_subject(const struct tool_line *line, const uint8_t *bytes);

/* 0, or -EINVAL with a message that says what is wrong and what is wanted; then `bytes` is as it was. */
int tool_line_parse(struct span text, const struct tool_fields *fields, struct tool_line *line,
		    struct buffer *bytes, struct error *error);

/*
 * Returns -EINVAL if an earlier line of the stream had the same or a higher version. `next` is the
 * stream's state, which starts at 0: the highest version so far, plus one.
 */
int tool_line_check_version(const struct tool_line *line, const char *stream, uint64_t *next,
			    struct error *error);

/* The event that a line stands for. It points into `line`, `bytes` and `tags`, which has room for the line's tags. */
void tool_line_event(const struct tool_line *line, const uint8_t *bytes,
		     struct annal_new_event *event, const char **tags);

/*
 * An id for an event that has none: it depends on what the event says, on its number among those of its stream
 * in the file, and on the name of where it comes from ("": any file). So the same file imported again makes the
 * same ids, whatever became of lines that are no events.
 */
void tool_line_derive_id(struct tool_line *line, const uint8_t *bytes, uint64_t number,
			 const char *source);

/* Whether the stream, the type or a tag begins or ends with a blank. */
bool tool_line_has_blanks(const struct tool_line *line, const uint8_t *bytes);

/* Whether two payloads say the same: the same bytes, or the same JSON with other white space. */
bool tool_compare_payload(struct span one, struct span other);

#endif
