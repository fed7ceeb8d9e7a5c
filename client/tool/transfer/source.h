/*
 * Reads events from a file or stdin and hands out the text of each. Events may be lines, elements of an array, or objects over
 * several lines; the file may be packed with zstd or gzip, and be UTF-8 or UTF-16. The content tells which.
 *
 *   file --> raw --unpack--> packed text --encoding--> text --> lines or values
 */
#ifndef CLIENT_TOOL_TRANSFER_SOURCE_H
#define CLIENT_TOOL_TRANSFER_SOURCE_H

#include "base/buffer.h"
#include "base/encoding.h"
#include "base/error.h"
#include "client/tool/transfer/decompress.h"

#include <signal.h>

enum tool_source_form {
	TOOL_SOURCE_LINES,
	TOOL_SOURCE_VALUES, /* objects one after the other, or an array of them */
};

struct tool_source {
	const char *name; /* for messages */
	int fd;
	const volatile sig_atomic_t *interrupted; /* set: the file ends here; NULL: never */
	int pause_ms; /* if set, how long tool_source_next() waits for a pipe before it returns -EAGAIN */
	bool end;            /* of the file */
	uint64_t line;       /* where the event begins that was handed out last */
	uint64_t bytes_read; /* of the file */
	uint64_t bytes_all;  /* 0: not known */
	struct tool_decompress unpack;
	struct encoding encoding;
	struct buffer raw;    /* bytes of the file not yet looked at */
	struct buffer packed; /* text that is no UTF-8 yet */
	struct buffer text;
	size_t taken;    /* of text */
	size_t searched; /* of text: no newline before */
	enum tool_source_form form;
	bool in_array;
	uint64_t lines_taken; /* newlines in the text that was taken; of values */
};

/* "-" is stdin. 0, or negative with a message; -EINVAL: it is a file of another kind, which the message names. */
int tool_source_open(struct tool_source *source, const char *path, struct error *error);
void tool_source_close(struct tool_source *source);
/* 1 and the next text, without white space around it and valid until the next call; 0 at the end; negative with a
 * message that names the file, and the line. */
int tool_source_next(struct tool_source *source, struct span *text, struct error *error);

/* Returns to the first event of a file whose `bytes_all` is known. Returns 0, or a negative code with a message. */
int tool_source_rewind(struct tool_source *source, struct error *error);

#endif
