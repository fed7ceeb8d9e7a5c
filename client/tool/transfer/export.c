/* `annal export`: events as NDJSON that `annal import` takes back. */
#include "client/tool/transfer/transfer.h"

#include "client/tool/shared/place.h"
#include "client/tool/shared/replace.h"

#include "base/file.h"
#include "base/limits.h"
#include "base/memory.h"
#include "client/tool/shared/output.h"
#include "client/tool/transfer/documents.h"
#include "client/tool/transfer/states.h"
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <strings.h>
#include <unistd.h>
#include <zlib.h>
#include <zstd.h>

#define CHUNK_BYTES (1 * MIB)

struct arguments {
	const char *path; /* NULL: stdout */
	struct tool_place from;
	const char *stream;
	bool allow_stale, has_events_only;
};

static void check(struct argp_state *state, struct arguments *arguments)
{
	if (arguments->stream != NULL && !tool_query_is_empty(((struct tool *)state->input)->query))
		argp_error(state, "--stream cannot be combined with filters; use --query "
				  "'stream=NAME type=...' instead");
}

static const struct tool_option options[] = {
	{NULL, 0, "FILE", TOOL_TEXT(path)},
	{"from", 'f', "N",
	 "The first position (with --stream: version), or a TIME as for `annal at`",
	 TOOL_PLACE(from)},
	{"stream", 's', "NAME", "Export only this stream", TOOL_TEXT(stream)},
	{"allow-stale", 0, NULL,
	 "Export from a node that cannot reach a leader; acknowledged events may be missing",
	 TOOL_FLAG(allow_stale)},
	{"events-only", 0, NULL, "Omit deletions, snapshots, policies and stream metadata",
	 TOOL_FLAG(has_events_only)},
	{0},
};

struct sink {
	FILE *file;
	const char *path; /* NULL: standard output */
	struct tool_replacement replacement;
	ZSTD_CStream *zstd; /* at most one of these two is set */
	gzFile gzip;
	enum tool_payload how;
	struct buffer text, packed;
	struct tool_documents documents;
	uint64_t document_count;
	bool has_states; /* it has whole streams */
	struct tool_states states;
	uint64_t state_count;
};

static bool ends_with(const char *text, const char *end)
{
	size_t size = strlen(text), end_size = strlen(end);

	return size >= end_size && strcasecmp(text + size - end_size, end) == 0;
}

/* Writes the lines that have gathered. False with errno set. */
static bool write_out(struct sink *sink, bool last)
{
	ZSTD_inBuffer in = {sink->text.data, sink->text.size, 0};
	size_t left = 1;

	if (sink->gzip != NULL) {
		bool good = gzfwrite(in.src, 1, in.size, sink->gzip) == in.size;

		buffer_clear(&sink->text);
		return good;
	}
	if (sink->zstd == NULL) {
		bool good = sink->text.size == 0 || fwrite(sink->text.data, 1, sink->text.size,
							   sink->file) == sink->text.size;

		buffer_clear(&sink->text);
		return good;
	}
	while (in.pos < in.size || (last && left > 0)) {
		size_t room = ZSTD_CStreamOutSize();
		ZSTD_outBuffer out = {buffer_reserve(&sink->packed, room), room, 0};

		left = ZSTD_compressStream2(sink->zstd, &out, &in,
					    last ? ZSTD_e_end : ZSTD_e_continue);
		if (ZSTD_isError(left)) {
			errno = EIO;
			return false;
		}
		if (fwrite(out.dst, 1, out.pos, sink->file) != out.pos)
			return false;
	}
	buffer_clear(&sink->text);
	return true;
}

static enum annal_code write_documents(struct annal_client *client, struct sink *sink,
				       bool *written)
{
	enum annal_code code = ANNAL_OK;

	for (uint32_t i = 0;
	     i < sink->documents.streams.count && code == ANNAL_OK && *written && !tool_interrupted;
	     i += TOOL_DOCUMENT_STREAMS) {
		code = tool_documents_export(client, &sink->documents, i, sink->how, &sink->text,
					     &sink->document_count);
		*written = sink->text.size < CHUNK_BYTES || write_out(sink, false);
	}
	return code;
}

static enum annal_code write_states(struct annal_client *client, const struct annal_read *read,
				    struct sink *sink, bool *written)
{
	enum annal_code code = tool_states_find(client, read->stream, read->query, &sink->states);

	if (code == ANNAL_ACCESS_DENIED)
		tool_complain("export: to omit the states of streams, which 1.3 nodes list only "
			      "for administrators, pass --events-only");
	sink->states.documented = &sink->documents.policies;
	for (uint32_t i = 0;
	     i < sink->states.candidates.count && code == ANNAL_OK && *written && !tool_interrupted;
	     i += TOOL_STATE_STREAMS) {
		code = tool_states_export(client, &sink->states, i, sink->how, &sink->text,
					  &sink->state_count);
		*written = sink->text.size < CHUNK_BYTES || write_out(sink, false);
	}
	return code;
}

static enum annal_code write_events(struct annal_client *client, const struct annal_read *read,
				    struct sink *sink, uint64_t *count, bool *written)
{
	struct annal_iterator *iterator;
	const struct annal_event *event;
	enum annal_code code = tool_iterate(client, read, false, &iterator, &event);

	*written = true;
	for (; !tool_interrupted && code == ANNAL_OK && event != NULL;
	     code = annal_iterator_next(iterator, &event)) {
		tool_event_line(&sink->text, event, sink->how);
		if (annal_iterator_is_erased(iterator))
			tool_mark_erased(&sink->text);
		buffer_append(&sink->text, "\n", 1);
		++*count;
		tool_documents_include(&sink->documents, event->stream);
		if (sink->has_states)
			tool_states_include(&sink->states, event);
		if (sink->text.size >= CHUNK_BYTES && !write_out(sink, false)) {
			*written = false;
			break;
		}
	}
	annal_iterator_free(iterator);
	if (code == ANNAL_OK)
		code = write_documents(client, sink, written);
	if (code == ANNAL_OK && sink->has_states && *written && !tool_interrupted)
		code = write_states(client, read, sink, written);
	if (code == ANNAL_OK && *written)
		*written = write_out(sink, true) && fflush(sink->file) == 0;
	return code;
}

static bool open_sink(struct sink *sink, const char *path)
{
	sink->file = stdout;
	sink->how = path == NULL && isatty(STDOUT_FILENO) ? TOOL_PAYLOAD_SHOWN : TOOL_PAYLOAD_EXACT;
	if (path != NULL && strcmp(path, "-") != 0) {
		sink->path = path;
		sink->file = tool_replace_open(&sink->replacement, path);
	}
	if (sink->file == NULL) {
		tool_complain("export: cannot open %s: %s", path, strerror(errno));
		return false;
	}
	if (path != NULL && (ends_with(path, ".zst") || ends_with(path, ".zstd"))) {
		sink->zstd = memory_or_stop(ZSTD_createCStream());
		(void)ZSTD_CCtx_setParameter(sink->zstd, ZSTD_c_checksumFlag, 1);
	}
	if (path != NULL && (ends_with(path, ".gz") || ends_with(path, ".gzip")))
		sink->gzip = memory_or_stop(gzdopen(dup(fileno(sink->file)), "w"));
	return true;
}

static enum tool_exit close_file(struct sink *sink, enum tool_exit outcome)
{
	bool whole = (sink->gzip == NULL || gzclose(sink->gzip) == Z_OK) && outcome == TOOL_DONE;

	if (!tool_replace_close(&sink->replacement, sink->file, whole) && outcome == TOOL_DONE) {
		tool_complain("export: cannot write %s: %s", sink->path, strerror(errno));
		return TOOL_REFUSED;
	}
	return outcome;
}

static enum tool_exit close_sink(struct sink *sink, enum tool_exit outcome)
{
	if (sink->path != NULL) {
		outcome = close_file(sink, outcome);
	} else if (outcome == TOOL_DONE && fflush(stdout) == 0 &&
		   (!tool_sync_output(STDOUT_FILENO) || !file_close_stdout())) {
		tool_complain("export: cannot write to standard output: %s", strerror(errno));
		outcome = TOOL_REFUSED;
	}
	ZSTD_freeCStream(sink->zstd);
	buffer_close(&sink->text);
	buffer_close(&sink->packed);
	map_close(&sink->documents.streams);
	map_close(&sink->documents.policies);
	tool_states_close(&sink->states);
	return outcome;
}

static enum annal_code find_begin(struct annal_client *client, const struct arguments *arguments,
				  struct tool_stream_query *of_stream, struct annal_read *read)
{
	enum annal_code code = ANNAL_OK;

	if (!arguments->from.given)
		return code;
	if (arguments->stream != NULL && arguments->from.is_time) {
		code = tool_stream_query(client, arguments->stream, of_stream);
		read->stream = NULL;
		read->query = &of_stream->query;
	}
	return code == ANNAL_OK ? tool_place_find(client, &arguments->from, &read->from) : code;
}

/* The account's grants can change during an export, and a read then passes over the events that it has lost. */
static enum tool_exit check_still_complete(const struct tool *tool, const struct annal_read *read)
{
	const struct annal_read last = {.query = read->query, .backward = true, .limit = 1};
	struct annal_page *page = NULL;

	if (read->stream != NULL)
		return TOOL_DONE;
	if (annal_read(tool->client, &last, &page) != ANNAL_OK)
		return tool_failed(tool->client, "export");
	const bool is_narrowed = annal_page_is_narrowed(page);

	annal_page_free(page);
	if (is_narrowed)
		tool_complain("export: this account has lost a grant meanwhile, so the output is "
			      "incomplete");
	return is_narrowed ? TOOL_REFUSED : TOOL_DONE;
}

/* Fails if the export could lack events, because the node may lag or the account may read only some of them. */
static enum tool_exit check_complete(const struct tool *tool, struct annal_read *read)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_read first = {.query = arguments->stream == NULL ? read->query : NULL,
				   .stream = arguments->stream,
				   .limit = 1,
				   .consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct annal_page *page = NULL;
	enum annal_code code = annal_read(tool->client, &first, &page);

	if (tool_exit_for(code) == TOOL_UNREACHABLE && arguments->allow_stale) {
		tool_complain(
			"export: cannot reach the leader (%s), so recent events may be missing",
			annal_code_name(code));
		first.consistency = ANNAL_CONSISTENCY_SESSION;
		code = annal_read(tool->client, &first, &page);
	}
	const bool is_narrowed = code == ANNAL_OK && annal_page_is_narrowed(page);

	annal_page_free(page);
	read->consistency = first.consistency;
	if (is_narrowed) {
		tool_complain(
			"export: this account may read only some of the selected events, so "
			"the export would be incomplete. Select what it may read, for example with "
			"--category or --prefix, or use an account with `read:*`");
		return TOOL_REFUSED;
	}
	enum tool_exit outcome = code == ANNAL_OK ? TOOL_DONE : tool_failed(tool->client, "export");

	if (outcome == TOOL_UNREACHABLE && !arguments->allow_stale)
		tool_complain("export: nothing was written. To export what a node without a leader "
			      "has, which may lack acknowledged events, run: %s "
			      "--allow-stale" TOOL_STALE_LOGIN_HINT,
			      tool->typed);
	return outcome;
}

static enum tool_exit run(struct tool *tool)
{
	const struct arguments *arguments = tool->arguments;
	struct annal_read read = {.stream = arguments->stream,
				  .query = &tool->built_query,
				  .limit = LIMIT_READ_EVENTS};
	struct tool_stream_query of_stream;
	struct sink sink = {.has_states = !arguments->has_events_only && !arguments->from.given &&
					  tool_states_apply_to(read.query)};
	uint64_t count = 0;
	bool written = true;

	tool_catch_interruption();
	enum tool_exit outcome = check_complete(tool, &read);

	if (outcome != TOOL_DONE)
		return tool_interrupted ? TOOL_INTERRUPTED : outcome;
	if (find_begin(tool->client, arguments, &of_stream, &read) != ANNAL_OK)
		return tool_failed(tool->client, "export");
	if (!open_sink(&sink, arguments->path))
		return TOOL_USAGE;
	enum annal_code code =
		arguments->has_events_only
			? ANNAL_OK
			: tool_documents_find(tool->client, arguments->stream,
					      !tool_query_is_empty(tool->query), &sink.documents);

	if (code == ANNAL_OK)
		code = write_events(tool->client, &read, &sink, &count, &written);
	if (tool_interrupted) {
		tool_complain("export: interrupted: %s",
			      sink.replacement.part[0] != '\0' ? "the output file was not modified"
							       : "the output is incomplete");
		outcome = TOOL_INTERRUPTED;
	} else if (code != ANNAL_OK) {
		outcome = tool_failed(tool->client, "export");
	} else if (!written) {
		tool_complain("export: cannot write the output: %s", strerror(errno));
		outcome = TOOL_REFUSED;
	} else {
		outcome = check_still_complete(tool, &read);
	}
	bool to_file = sink.path != NULL;
	const char *compression = sink.zstd != NULL   ? "zstd-compressed"
				  : sink.gzip != NULL ? "gzip-compressed"
						      : "uncompressed";

	outcome = close_sink(&sink, outcome);
	if (to_file && outcome == TOOL_DONE)
		fprintf(stderr, "annal: export: %" PRIu64 " events in %s (%s NDJSON)\n", count,
			arguments->path, compression);
	if (to_file && outcome == TOOL_DONE && sink.document_count > 0)
		fprintf(stderr,
			"annal: export: the file also has %" PRIu64 " stream metadata documents\n",
			sink.document_count);
	if (to_file && outcome == TOOL_DONE && sink.state_count > 0)
		fprintf(stderr,
			"annal: export: the file also has the deletions, snapshots or retention "
			"policies of %" PRIu64 " streams and categories\n",
			sink.state_count);
	return outcome;
}

const struct tool_command tool_export = {
	.name = "export",
	.operands = "[FILE]",
	.summary = "Export events as NDJSON, compressed if FILE ends in .zst or .gz.",
	.details = "`annal import` reads the file into any cluster, and preserves the order of its "
		   "events.\n\n"
		   "Examples:\n"
		   "  annal export events.ndjson.zst\n"
		   "  annal export orders.ndjson --category Order",
	.option_table = options,
	.check = check,
	.arguments_size = sizeof(struct arguments),
	.takes_query = true,
	.run = run,
};
