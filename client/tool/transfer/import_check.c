/*
 * The validator of `annal import`. It sees every line before the line is stored: all of a file, or
 * one part of a pipe at a time. Probes tell it which IDs are stored, and it keeps one state per
 * stream. It rejects a line that is no event, that the cluster rejects, that reuses an ID, or that
 * would leave its stream in another order than the input has. It also stops before a line would lose
 * its timestamp or its erasure flag, or apply a retention policy to events that are not the file's.
 *
 * The ID of an event without one is derived from its content and its number in its stream, so an
 * unchanged or extended file finds its events again. If a stream has only some of these events, and
 * others between or after them, the file was edited or is a different one. Only the user knows
 * which, so the import stops even with --skip-bad.
 */
#include "client/tool/transfer/import_inside.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/clock.h"
#include "base/format/feature_level.h"
#include "base/format/timer.h"
#include "base/mp.h"
#include "base/uuid.h"
#include "client/tool/shared/progress.h"
#include <errno.h>
#include <inttypes.h>
#include <sys/param.h>

/* A reused ID shows among the first events, and remembering all IDs would take too much memory. */
#define IDS_KEPT 200000u
/* The import waits for a timestamp that is this close, because it knows the cluster's time only roughly. */
#define AHEAD_NS_MAX 1000000000

#define TIME_ADVICE "; correct it, or set it to 1970-01-01T00:00:00Z if it is unknown"

struct stream {
	uint64_t without_id[IMPORT_PASSES]; /* events without an ID that each pass has read */
	uint64_t next_version;              /* see tool_line_check_version() */
	uint64_t position;                  /* of the last line that is stored */
	uint64_t version;                   /* likewise, while `must_continue` is set */
	uint64_t new_line; /* the first line after that one that is not stored, or 0 */
	uint64_t successor_index, successor_line; /* the last stored line that follows a new one */
	uint32_t new_part;                        /* the part of the input that has `new_line` */
	bool must_continue; /* events without IDs are stored, and no new line has followed yet */
	bool has_new_without_id;
	bool existed;                     /* the store had it when its state was checked */
	uint64_t stored_lines, new_lines; /* the latter are those of `new_part` */
};

/* The result is valid until the next call. Names are hashed, because there may be many long ones. */
static struct stream *find_stream(struct import_check *check, struct span name)
{
	uint64_t hash = checksum64(name.data, name.size);
	uint64_t offset =
		*map_put(&check->stream_offsets, span_of(&hash, sizeof hash), check->streams.size);

	if (offset == check->streams.size)
		buffer_append(&check->streams, &(struct stream){0}, sizeof(struct stream));
	return (void *)(check->streams.data + offset);
}

/* A set of numbers is a map from number / 64 to a word of bits. */
static bool set_has(const struct map *set, uint64_t number)
{
	const uint64_t *word = map_get(set, span_of(&(uint64_t){number / 64}, sizeof number));

	return word != NULL && (*word >> number % 64 & 1) != 0;
}

static void set_add(struct map *set, uint64_t number)
{
	*map_put(set, span_of(&(uint64_t){number / 64}, sizeof number), 0) |= UINT64_C(1)
									      << number % 64;
}

void import_check_begin(struct import *import)
{
	const struct annal_read read = {.from = LIMIT_POSITION - 1,
					.consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
	struct import_check *check = &import->check;
	struct annal_page *page = NULL;

	check->is_store_empty =
		annal_read(import->tool->client, &read, &page) == ANNAL_OK && page->head == 0;
	annal_page_free(page);
	if (check->is_store_empty || import->arguments->from[0] != '\0')
		check->derivation = DERIVE_FROM_CONTENT;
	import->times.log_ns = import->latest_ns;
	check->progress_ms = clock_monotonic_ms() + tool_progress_ms();
}

void import_check_close(struct import_check *check)
{
	map_close(&check->stream_offsets);
	buffer_close(&check->streams);
	map_close(&check->ids);
	map_close(&check->positions);
	map_close(&check->skipped);
	map_close(&check->held);
}

static void derive_line_id(struct span text, uint64_t line, uint8_t id[ANNAL_ID_BYTES])
{
	bytes_set_be64(id, checksum64_seeded(text.data, text.size, line));
	bytes_set_be64(id + 8, checksum64_seeded(text.data, text.size, ~line));
	id[6] = (uint8_t)((id[6] & 0x0f) | 0x80);
	id[8] = (uint8_t)((id[8] & 0x3f) | 0x80);
}

/* Parses a line into the next place of `filling`, but does not count it there. Returns NULL if it is invalid. */
static struct batch_event *parse(struct import *import, enum import_pass pass, struct span text,
				 uint64_t number, struct error *error)
{
	struct import_check *check = &import->check;
	struct batch *batch = import->filling;
	struct batch_event *event = &batch->events[batch->count];

	*event = (struct batch_event){.number = number, .index = ++import->lines[pass]};
	if (tool_line_parse(text, &import->fields, &event->line, &batch->bytes, error) != 0)
		return NULL;
	if (tool_line_is_state(&event->line) && !event->line.has_id) {
		uuid7_generate(event->line.id);
		event->line.has_id = true;
	}
	if (event->line.has_id)
		return event;
	if (check->derivation == DERIVE_FROM_LINE) {
		derive_line_id(text, number, event->line.id);
		return event;
	}
	if (check->derivation == DERIVE_UNDECIDED)
		derive_line_id(text, number, event->line_id);
	struct stream *stream =
		find_stream(check, span_of_string(batch_stream(batch, batch->count)));

	tool_line_derive_id(&event->line, batch->bytes.data, ++stream->without_id[pass],
			    import->arguments->from);
	return event;
}

/* ---- what is stored ---- */

/* Fills in the first `count` probes. `try_together` allows a result without versions. */
static void probe(struct import *import, uint32_t count, bool try_together)
{
	struct annal_client *client = import->tool->client;
	struct annal_error failure = {0};

	if (try_together && tool_probe_together(client, import->probes, count))
		return;
	import->waiting_since_ns = clock_monotonic_ns();
	do
		tool_probe_all(client, import->probes, count, &failure);
	while (!import_has_responded(import, &failure) && !import->stop && !tool_interrupted);
	if (tool_interrupted)
		import_stop(import, TOOL_INTERRUPTED);
	else if (failure.code == ANNAL_UNAUTHENTICATED)
		import_fail(import, failure.message);
}

/*
 * Finds out whether release 0.1 imported this file, by probing up to `most` events without IDs. The
 * first one that can be probed decides.
 */
static void choose_derivation(struct import *import, uint32_t most)
{
	struct import_check *check = &import->check;
	struct batch *batch = import->filling;
	uint32_t count = 0;

	if (check->derivation != DERIVE_UNDECIDED || import->stop)
		return;
	for (uint32_t i = 0; i < batch->count && count < most; i++)
		if (!batch->events[i].line.has_id)
			import->probes[count++] = (struct tool_probe){
				.stream = batch_stream(batch, i), .id = batch->events[i].line_id};
	probe(import, count, false);
	for (uint32_t i = 0; i < count && check->derivation == DERIVE_UNDECIDED; i++)
		if (import->probes[i].code == ANNAL_OK)
			check->derivation = import->probes[i].position > 0 ? DERIVE_FROM_LINE
									   : DERIVE_FROM_CONTENT;
	for (uint32_t i = 0; i < batch->count && check->derivation == DERIVE_FROM_LINE; i++)
		if (!batch->events[i].line.has_id)
			memcpy(batch->events[i].line.id, batch->events[i].line_id, ANNAL_ID_BYTES);
}

/* Versions are needed only for stored events without IDs, and for the streams that get a policy or a state. */
static void probe_batch(struct import *import)
{
	const struct batch *batch = import->filling;
	bool needs_versions = import->check.found_without_id, lacks_ids = false;

	choose_derivation(import, 1);
	choose_derivation(import, BATCH_EVENTS);
	for (uint32_t i = 0; i < batch->count; i++) {
		const struct tool_line *line = &batch->events[i].line;

		import->probes[i] = (struct tool_probe){
			.stream = tool_line_subject(line, batch->bytes.data), .id = line->id};
		needs_versions |= line->kind != TOOL_LINE_EVENT;
		lacks_ids |= !batch->events[i].line.has_id;
	}
	if (import->stop)
		return;
	probe(import, batch->count, !needs_versions);
	if (lacks_ids && import->probes[0].position > 0 && import->probes[0].version == 0)
		probe(import, batch->count, false);
}

/* ---- the rules ---- */

/* If the level is not known, the node decides later. */
static bool lacks_level(struct import *import)
{
	struct annal_cluster_identity identity;

	if (import->level == 0)
		import->level = annal_cluster_identity(import->tool->client, &identity) == ANNAL_OK
					? identity.level
					: UINT64_MAX;
	return import->level < LEVEL_SAFE_DEFAULTS;
}

/* Returns -EINVAL if the node would reject the line, whatever the store contains. */
static int check_limits(struct import *import, const struct tool_line *line, struct error *error)
{
	if (line->kind != TOOL_LINE_EVENT) {
		const uint8_t *bytes = import->filling->bytes.data;
		const char *problem = tool_line_is_state(line)
					      ? import_state_problem(line, bytes)
					      : import_document_problem(line, bytes);

		if (problem == NULL && tool_line_is_state(line) &&
		    import_state_creates_stream(line, bytes) && lacks_level(import))
			problem = "a stream without events needs feature level 22; finish the "
				  "cluster's upgrade, or export with --events-only";
		return problem == NULL ? 0 : error_set(error, -EINVAL, "%s", problem);
	}
	if (line->data_size + line->metadata_size > import->max_event)
		return error_set(error, -EINVAL,
				 "TOO_LARGE: the event is larger than the node's max-event setting "
				 "of %" PRIu64 " bytes",
				 import->max_event);
	if (!import_timers_are_valid(line, import->filling->bytes.data))
		return error_set(
			error, -EINVAL,
			"an " TIMER_SET
			" must have exactly one tag like " TIMER_TAG_PREFIX TIMER_TIME_FORM);
	if (!line->has_created)
		return 0;
	if (line->created_ns < 0)
		return error_set(error, -EINVAL, "\"created\" is before 1970" TIME_ADVICE);
	if (clock_is_of_larger_unit(line->created_ns))
		return error_set(error, -EINVAL,
				 "\"created\" is in early 1970, so it was probably converted with "
				 "the wrong unit" TIME_ADVICE);
	if (line->exported)
		return 0;
	if (import_ahead_ns(import, line->created_ns) > AHEAD_NS_MAX)
		return error_set(error, -EINVAL, "\"created\" is in the future" TIME_ADVICE);
	import->check.latest_ns = MAX(import->check.latest_ns, line->created_ns);
	return 0;
}

/* Returns whether an earlier line has this event's ID, and sets `differs` if it has other content. */
static bool repeats_id(struct import_check *check, const struct tool_line *line,
		       const uint8_t *bytes, bool *differs)
{
	struct span id = span_of(line->id, ANNAL_ID_BYTES);
	const uint64_t *earlier = map_get(&check->ids, id);
	struct tool_line digest = *line;

	if (earlier == NULL && check->ids.count == IDS_KEPT)
		return false;
	digest.has_id = false;
	tool_line_derive_id(&digest, bytes, 0, "");
	*differs =
		*map_put(&check->ids, id, bytes_be64(digest.id + 8)) != bytes_be64(digest.id + 8);
	return earlier != NULL;
}

static void reject_reused_id(struct import *import, const struct batch_event *event)
{
	char id[ANNAL_ID_TEXT_BYTES];

	annal_id_format(event->line.id, id);
	import_tell_bad(import, event->number,
			"an earlier event has the same id %s but different content. If \"id\" "
			"identifies an entity and not the event, use --keep id to move it into the "
			"metadata",
			id);
}

static void reject_edited(struct import *import, uint64_t number, const char *name)
{
	import_tell_bad(
		import, number,
		"this event has no id, and stream %s already contains some of this file's "
		"events, with other events between or after them. If this is a different file, "
		"use --source NAME to import its events as new. If it is an edited copy of an "
		"imported file, import only the changed lines, with --source",
		name);
	import_stop(import, TOOL_REFUSED);
}

static void reject_other_file(struct import *import, uint64_t number)
{
	import_tell_bad(
		import, number,
		"this event has no id and equals a stored one, but line %" PRIu64
		" is new. If an earlier run has skipped that line, remove it. If this is a "
		"different file, "
		"store all of its events with: %s --source NAME. If it is an edited copy of an "
		"imported file, import only the new lines, with --source",
		import->check.first_new_line, import->tool->typed);
	import_stop(import, TOOL_REFUSED);
}

void import_check_reject_held(struct import *import, uint64_t number, const char *name)
{
	uint64_t successor = find_stream(&import->check, span_of_string(name))->successor_line;
	char advice[128] = "Sort the file by version";

	if (successor >= number)
		snprintf(advice, sizeof advice,
			 "The ID on line %" PRIu64
			 " is already stored. Move this event after that line without its version",
			 successor);
	import_tell_bad(import, number,
			"out of order: this event would be stored after a later event of its "
			"stream. %s, or import the file into a store that contains none of these "
			"events (stream %s)",
			advice, name);
}

/* Returns false if the line is rejected. */
static bool check_stored(struct import *import, struct stream *stream,
			 const struct batch_event *event, const struct tool_probe *probe)
{
	import->check.found_without_id |= !event->line.has_id;
	if (!event->line.has_id && (stream->has_new_without_id ||
				    (stream->must_continue && probe->version <= stream->version))) {
		reject_edited(import, event->number, probe->stream);
		return false;
	}
	if (!event->line.has_id && import->check.first_new_line != 0 && stream->new_line == 0) {
		reject_other_file(import, event->number);
		return false;
	}
	if (stream->new_line != 0) {
		stream->successor_index = event->index;
		stream->successor_line = event->number;
		if (!import->arguments->skip_bad)
			import_check_reject_held(import, stream->new_line, probe->stream);
		stream->new_line = 0;
	}
	if (probe->position < stream->position && !import->stop) {
		import_tell_bad(
			import, event->number,
			"out of order: this event is already stored, ahead of an event that "
			"precedes it in the file. Import the file into a store that "
			"contains none of these events (stream %s)",
			probe->stream);
		return false;
	}
	import_times_check(import, event, true);
	stream->stored_lines++;
	stream->position = probe->position;
	stream->version = probe->version;
	stream->must_continue |= !event->line.has_id;
	return !import->stop;
}

static void check_erased(struct import *import, const struct batch_event *event)
{
	if (!event->line.erased || import->arguments->marks_erased || import->stop)
		return;
	import_tell_bad(import, event->number,
			"this %s is erased, but would be stored as an ordinary one. To mark such "
			"records, which requires the grants `read` and `erase`, run: %s "
			"--mark-erased",
			event->line.kind == TOOL_LINE_DOCUMENT ? "metadata document" : "event",
			import->tool->typed);
	import_stop(import, TOOL_REFUSED);
}

static void check_new(struct import *import, struct stream *stream, const struct batch_event *event,
		      const struct tool_probe *probe)
{
	if (!event->line.has_id && stream->must_continue && probe->version > stream->version)
		reject_edited(import, event->number, probe->stream);
	check_erased(import, event);
	if (!import->stop)
		import_times_check(import, event, false);
	/* The stream has events that no earlier line explains, and that may be this input's later lines. */
	if (import->check.undecided_line == 0 && !event->line.has_id && !stream->must_continue &&
	    !stream->has_new_without_id &&
	    probe->version > stream->stored_lines + stream->new_lines)
		import->check.undecided_line = event->number;
	/* An earlier run may have skipped a line whose expected version failed. */
	if (import->check.first_new_line == 0 &&
	    !(import->arguments->skip_bad && event->line.has_expect))
		import->check.first_new_line = event->number;
	stream->must_continue = false;
	stream->has_new_without_id |= !event->line.has_id;
	if (stream->new_line == 0)
		stream->new_line = event->number;
	if (stream->new_part < import->check.part) {
		stream->stored_lines += stream->new_lines;
		stream->new_lines = 0;
	}
	stream->new_lines++;
	stream->new_part = import->check.part;
}

struct own_events {
	const struct import *import;
	bool has_others;
};

static void on_stream_page(struct tool_call *call, const struct annal_page *page)
{
	struct own_events *events = call->arg;
	const struct import *import = events->import;

	for (size_t i = 0; i < page->count; i++) {
		const uint64_t position = page->events[i].position;

		events->has_others |=
			!set_has(&import->check.positions, position) &&
			(import->first_appended == 0 || position < import->first_appended);
	}
}

/* Returns whether the input lists every readable event of the stream that was stored before this run. */
static bool lists_readable_events(struct import *import, struct span name)
{
	struct tool_call *call = &import->calls[0];
	struct own_events events = {.import = import};
	char stream[LIMIT_STREAM_NAME_BYTES + 1];
	struct annal_read read = {.stream = stream, .consistency = ANNAL_CONSISTENCY_LINEARIZABLE};

	snprintf(stream, sizeof stream, "%.*s", (int)name.size, (const char *)name.data);
	do {
		tool_call_read(call, &read);
		call->on_page = on_stream_page;
		call->arg = &events;
		import_call_all(import, 1);
		if (call->is_due || call->error.code != ANNAL_OK || events.has_others)
			return false;
		read.from = call->page.next;
	} while (!call->page.end);
	return true;
}

bool import_check_is_imported(struct import *import, struct span name, uint64_t version)
{
	const struct stream *stream = find_stream(&import->check, name);
	const uint64_t lines = stream->stored_lines +
			       (stream->new_part < import->check.part ? stream->new_lines : 0);

	if (version <= lines)
		return true;
	struct tool_call *call = &import->calls[0];
	struct buffer *params = tool_call_leader(call, "stream_info");

	mp_write_map(params, 1);
	mp_put_str(params, "stream", name);
	import_call_all(import, 1);
	if (call->is_due || call->error.code != ANNAL_OK)
		return false;
	const uint64_t count = tool_call_number(call, "count");

	/* A count does not suffice, because the store may have deleted the events of those lines. */
	return count == 0 || (count <= lines && lists_readable_events(import, name));
}

bool import_check_had_stream(struct import *import, const char *name)
{
	return find_stream(&import->check, span_of_string(name))->existed;
}

static bool check_state(struct import *import, const struct batch_event *event,
			const struct tool_probe *probe)
{
	if (import->check.is_store_empty)
		return true;
	if (!import_state_check(import, event, probe))
		return false;
	if (event->line.kind == TOOL_LINE_STREAM_STATE)
		find_stream(&import->check, span_of_string(probe->stream))->existed =
			probe->version > 0;
	return true;
}

/* Returns false if the document's retention policy could delete events that are not the file's. */
static bool check_policy(struct import *import, const struct batch_event *document,
			 const struct tool_probe *probe)
{
	if (import_check_is_imported(import, span_of_string(probe->stream), probe->version))
		return true;
	import_tell_bad(
		import, document->number,
		"this line's retention policy could delete the other events that the store has in "
		"the stream %s. Use --skip-bad to import the rest, and set the policy with `annal "
		"retention put` if you want it",
		probe->stream);
	return false;
}

/* Returns false if the line is rejected. */
static bool check_event(struct import *import, const struct batch_event *event,
			const struct tool_probe *probe)
{
	struct import_check *check = &import->check;
	const struct tool_line *line = &event->line;
	struct stream *stream = find_stream(check, span_of_string(probe->stream));
	bool differs = false, is_stored = probe->position > 0;
	bool repeats =
		line->has_id && repeats_id(check, line, import->filling->bytes.data, &differs);
	struct error error;

	/* With --skip-bad, the earlier line may be skipped, so the stored content decides. */
	if (differs && !import->arguments->skip_bad) {
		reject_reused_id(import, event);
		return false;
	}
	if (probe->code != ANNAL_OK) {
		import_tell_rejected(import, event->number, probe->code, probe->message,
				     probe->stream);
		return false;
	}
	/* The new lines of earlier parts have been appended by now. */
	if (stream->new_line != 0 && stream->new_part < check->part) {
		stream->position = MAX(stream->position, import->first_appended);
		stream->new_line = 0;
	}
	if (is_stored) {
		repeats =
			set_has(&check->positions, probe->position) ||
			(import->first_appended != 0 && probe->position >= import->first_appended);
		set_add(&check->positions, probe->position);
	}
	if (is_stored && !repeats && !check_stored(import, stream, event, probe))
		return false;
	if (tool_line_check_version(line, probe->stream, &stream->next_version, &error) == 0) {
		if (!is_stored && !repeats)
			check_new(import, stream, event, probe);
	} else if (repeats || (line->has_id && check->ids.count == IDS_KEPT)) {
		set_add(&check->held, event->index);
	} else {
		import_tell_bad(import, event->number, "%s", error.message);
		return false;
	}
	return true;
}

/* ---- the two passes ---- */

void import_check_flush(struct import *import)
{
	struct import_check *check = &import->check;
	const struct tool_source *source = &import->source;
	struct batch *batch = import->filling;
	struct tool_probe unprobed = {0};

	if (!check->is_store_empty && batch->count > 0)
		probe_batch(import);
	for (uint32_t i = 0; i < batch->count && !import->stop; i++) {
		const struct batch_event *event = &batch->events[i];
		auto check_line = tool_line_is_state(&event->line)         ? check_state
				  : event->line.kind == TOOL_LINE_DOCUMENT ? check_policy
									   : check_event;

		unprobed.stream = batch_stream(batch, i);
		if (!check_line(import, event,
				check->is_store_empty ? &unprobed : &import->probes[i]))
			set_add(&check->skipped, event->index);
	}
	batch->count = 0;
	buffer_clear(&batch->bytes);
	if (source->bytes_all > 0 && clock_monotonic_ms() >= check->progress_ms) {
		check->progress_ms = clock_monotonic_ms() + tool_progress_ms();
		tool_progress_show("import: checking", source->bytes_read, source->bytes_all,
				   "byte");
	}
}

void import_check_part_suffices(struct import *import)
{
	if (!import->check.found_without_id || import->check.undecided_line == 0)
		return;
	import_tell_bad(
		import, import->check.undecided_line,
		"this event has no id, and its stream has other events. Earlier lines are "
		"already stored, so this may be an edited copy, whose events would be stored "
		"twice. Only the rest of the pipe can tell; save it to a file, and import that");
	import_stop(import, TOOL_REFUSED);
}

void import_check_line(struct import *import, struct span text, uint64_t number)
{
	struct batch *batch = import->filling;
	struct error error;
	const struct batch_event *event = parse(import, IMPORT_CHECKING, text, number, &error);

	if (event != NULL && check_limits(import, &event->line, &error) != 0)
		event = NULL;
	if (event != NULL && event->line.kind == TOOL_LINE_DOCUMENT)
		check_erased(import, event);
	/* The node checks the order of metadata documents, so only their policies are checked here. */
	batch->count +=
		event != NULL && (event->line.kind != TOOL_LINE_DOCUMENT ||
				  import_document_has_limit(&event->line, batch->bytes.data));
	if (batch_is_full(batch) || (event == NULL && !import->arguments->skip_bad))
		import_check_flush(import);
	if (event == NULL && !import->stop) {
		import_tell_bad(import, number, "%s", error.message);
		set_add(&import->check.skipped, import->lines[IMPORT_CHECKING]);
	}
}

struct batch_event *import_check_admit(struct import *import, struct span text, uint64_t number)
{
	struct import_check *check = &import->check;
	struct error error;
	struct batch_event *event = parse(import, IMPORT_STORING, text, number, &error);

	if (set_has(&check->skipped, import->lines[IMPORT_STORING]))
		return NULL;
	if (event == NULL) {
		import_fail(import, IMPORT_CHANGED);
		return NULL;
	}
	const char *name = batch_stream(import->filling, import->filling->count);

	event->is_held = set_has(&check->held, event->index) ||
			 event->index < find_stream(check, span_of_string(name))->successor_index;
	return event;
}
