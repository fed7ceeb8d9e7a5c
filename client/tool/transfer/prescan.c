#include "client/tool/transfer/prescan.h"

#include "base/bytes.h"
#include "base/checksum.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/map.h"
#include "base/memory.h"
#include "client/tool/shared/progress.h"
#include "client/tool/transfer/order.h"
#include "client/tool/transfer/probe.h"
#include <errno.h>
#include <inttypes.h>

/* Ids of a file that are compared: mistakes show in the first ones, and more would cost memory. */
#define IDS_KEPT 200000u

/* An event without an ID that is waiting for its probe. */
struct pending {
	uint8_t id[ANNAL_ID_BYTES];
	char stream[LIMIT_STREAM_NAME_BYTES + 1];
	uint64_t line;
};

struct looking {
	struct tool_prescan *look;
	struct tool_order order;
	struct map ids; /* id of an event -> hash of its content */
	/* Hash of a stream's name -> version of its last event that is stored, or NEW. */
	struct map found;
	struct pending pending[TOOL_PROBES_TOGETHER];
	struct tool_probe probes[TOOL_PROBES_TOGETHER];
	uint32_t probes_count;
	bool knows_ids; /* `released_ids` is decided */
	bool any_there;
	bool checks_edits_only; /* other errors are reported when the import reaches them */
	struct annal_error failure;
};

#define NEW UINT64_MAX /* the later events of the stream are not stored yet */

static int tell(struct looking *looking, uint64_t line, const char *message)
{
	tool_progress_clear();
	tool_complain("%s:%" PRIu64 ": %s", looking->look->source->name, line, message);
	looking->look->bad_events++;
	return -EINVAL;
}

/* ---- ids of 0.1.0 ---- */

static void released_id(struct span text, uint64_t line, uint8_t id[ANNAL_ID_BYTES])
{
	bytes_set_be64(id, checksum64_seeded(text.data, text.size, line));
	bytes_set_be64(id + 8, checksum64_seeded(text.data, text.size, ~line));
	id[6] = (uint8_t)((id[6] & 0x0f) | 0x80);
	id[8] = (uint8_t)((id[8] & 0x3f) | 0x80);
}

void tool_prescan_derive_id(const struct tool_prescan *look, struct tool_line *line,
			    const uint8_t *bytes, struct span text, uint64_t number)
{
	if (look->released_ids)
		released_id(text, look->source->line, line->id);
	else
		tool_line_derive_id(line, bytes, number, look->from);
}

/* ---- events without IDs ---- */

static int tell_doubt(struct looking *looking, const struct pending *event)
{
	char message[ERROR_MESSAGE_BYTES + LIMIT_STREAM_NAME_BYTES];

	snprintf(message, sizeof message,
		 "this event has no id, and stream %s already contains some of this file's "
		 "events, with other events between or after them. If this is a different file, "
		 "use --source NAME to import its events as new. If it is an edited copy of an "
		 "imported file, import only the changed lines, with --source",
		 event->stream);
	return tell(looking, event->line, message);
}

/*
 * The events of a stream may be stored up to some place and not behind it, or all, or none.
 * Anything else means that this is another file, or one that was changed.
 */
static int judge(struct looking *looking, const struct tool_probe *probe,
		 const struct pending *event)
{
	const char *stream = probe->stream;
	uint64_t hash = checksum64(stream, strlen(stream));
	uint64_t *found = map_put(&looking->found, span_of(&hash, sizeof hash), 0);

	if (probe->has_failed)
		return 0;
	if (probe->position > 0) {
		if (*found == NEW || probe->version <= *found)
			return tell_doubt(looking, event);
		looking->any_there = true;
		*found = probe->version;
		return 0;
	}
	if (*found != 0 && *found != NEW && probe->version > *found)
		return tell_doubt(looking, event);
	*found = NEW;
	return 0;
}

/* With --skip-bad, a stream that rejects appends is reported when the import reaches its events. */
static void probe_each(struct looking *looking, struct tool_probe *probes, uint32_t count)
{
	enum annal_code code =
		tool_probe_all(looking->look->tool->client, probes, count, &looking->failure);

	if (looking->look->skip_bad &&
	    (code == ANNAL_ACCESS_DENIED || code == ANNAL_STREAM_TOMBSTONED))
		looking->failure.code = ANNAL_OK;
}

static int end_probes(struct looking *looking)
{
	struct annal_client *client = looking->look->tool->client;
	int status = 0;

	if (looking->probes_count == 0)
		return 0;
	if (looking->failure.code == ANNAL_OK &&
	    (looking->any_there ||
	     !tool_probe_together(client, looking->probes, looking->probes_count) ||
	     looking->probes[0].position > 0))
		probe_each(looking, looking->probes, looking->probes_count);
	if (looking->failure.code != ANNAL_OK) {
		tool_progress_clear();
		tool_complain("import: %s: %s; nothing was stored",
			      annal_code_name(looking->failure.code), looking->failure.message);
		return -EIO;
	}
	for (uint32_t i = 0; i < looking->probes_count && status == 0; i++)
		status = judge(looking, &looking->probes[i], &looking->pending[i]);
	looking->probes_count = 0;
	return status;
}

static void add_probe(struct looking *looking, const char *stream, const uint8_t *id)
{
	struct pending *event = &looking->pending[looking->probes_count];

	memcpy(event->id, id, ANNAL_ID_BYTES);
	snprintf(event->stream, sizeof event->stream, "%s", stream);
	event->line = looking->look->source->line;
	looking->probes[looking->probes_count++] =
		(struct tool_probe){.stream = event->stream, .id = event->id};
}

/*
 * Checks whether the file was imported by release 0.1.0, which derived different IDs. The first
 * event without an ID that can be probed decides this.
 */
static void look_for_released_ids(struct looking *looking, struct span text, const char *stream)
{
	uint8_t id[ANNAL_ID_BYTES];
	struct tool_probe probe = {.stream = stream, .id = id};

	released_id(text, looking->look->source->line, id);
	probe_each(looking, &probe, 1);
	looking->knows_ids = !probe.has_failed || looking->failure.code != ANNAL_OK;
	looking->look->released_ids = probe.position > 0;
}

static int look_at_missing_id(struct looking *looking, struct tool_line *line, struct span text,
			      const uint8_t *bytes)
{
	const char *stream = (const char *)bytes + line->stream_at;
	uint64_t number = tool_order_number(&looking->order, stream);

	if (!looking->knows_ids && looking->look->from[0] == '\0')
		look_for_released_ids(looking, text, stream);
	tool_prescan_derive_id(looking->look, line, bytes, text, number);
	add_probe(looking, stream, line->id);
	return looking->probes_count == TOOL_PROBES_TOGETHER ? end_probes(looking) : 0;
}

/* ---- lines ---- */

/*
 * Looks for an earlier event of the file with the same id. 1: it has the same content; -EINVAL: it
 * differs.
 */
static int look_for_id(struct looking *looking, const struct tool_line *line, const uint8_t *bytes)
{
	struct tool_line same = *line;
	char message[ERROR_MESSAGE_BYTES], text[ANNAL_ID_TEXT_BYTES];

	same.has_id = false;
	tool_line_derive_id(&same, bytes, 0, "");
	uint64_t says = bytes_be64(same.id + 8);
	struct span id = span_of(line->id, ANNAL_ID_BYTES);
	uint64_t *before = map_get(&looking->ids, id);

	if (before == NULL) {
		if (looking->ids.count < IDS_KEPT)
			*map_put(&looking->ids, id, says) = says;
		return 0;
	}
	if (*before == says)
		return 1;
	if (looking->look->skip_bad) /* it is reported when the line is imported */
		return 0;
	annal_id_format(line->id, text);
	snprintf(message, sizeof message,
		 "an earlier event has the same id %s but different content. If \"id\" identifies "
		 "an entity and not the event, use --keep id to move it into the metadata",
		 text);
	return tell(looking, looking->look->source->line, message);
}

static int look_at(struct looking *looking, struct span text, struct buffer *bytes)
{
	const struct tool_prescan *look = looking->look;
	struct tool_line line;
	struct error error;

	buffer_clear(bytes);
	if (tool_line_parse(text, look->fields, &line, bytes, &error) != 0)
		return look->skip_bad ? 0 : tell(looking, look->source->line, error.message);
	const char *stream = (const char *)bytes->data + line.stream_at;

	if (line.has_id) {
		int status = look_for_id(looking, &line, bytes->data);

		if (status != 0)
			return status < 0 ? status : 0;
	}
	if (tool_order_check(&looking->order, &line, stream, &error) != 0 &&
	    !looking->checks_edits_only)
		return tell(looking, look->source->line, error.message);
	return line.has_id ? 0 : look_at_missing_id(looking, &line, text, bytes->data);
}

void tool_prescan_show_progress(struct tool_prescan *look)
{
	const struct tool_source *source = look->source;
	int64_t now_ms = clock_monotonic_ms();

	if (source->bytes_all == 0 || now_ms < look->progress_ms)
		return;
	look->progress_ms = now_ms + tool_progress_ms();
	tool_progress_show("import: checking", source->bytes_read, source->bytes_all, "byte");
}

static int look_at_all(struct looking *looking)
{
	struct buffer bytes;
	struct error error;
	struct span text;
	int status = 0, more = 1;

	buffer_init(&bytes);
	while (status == 0 && !tool_interrupted) {
		tool_prescan_show_progress(looking->look);
		more = tool_source_next(looking->look->source, &text, &error);
		if (more != 1 || tool_interrupted) /* an interruption can cut the last event off */
			break;
		if (text.size > 0)
			status = look_at(looking, text, &bytes);
	}
	tool_progress_clear();
	if (more < 0 && !tool_interrupted && !looking->checks_edits_only) {
		tool_complain("import: %s", error.message);
		status = more;
	}
	if (status == 0 && !tool_interrupted)
		status = end_probes(looking);
	buffer_close(&bytes);
	return status;
}

/* The input starts with stored events that have no IDs, so an edit in the rest of it could store events twice. */
static int look_at_rest(struct looking *looking)
{
	struct tool_source *source = looking->look->source;

	looking->checks_edits_only = looking->look->skip_bad;
	if (tool_source_look_to_end(source))
		return look_at_all(looking);
	tool_complain("import: warning: %s starts with events without IDs that are already stored. "
		      "It is a pipe, so an edit after line %" PRIu64 " is not detected and can "
		      "store events twice; import from a file to check all of it",
		      source->name, source->line);
	return 0;
}

enum tool_exit tool_prescan_run(struct tool_prescan *look)
{
	struct looking *looking = memory_zeroed(1, sizeof *looking);
	struct error error;

	looking->look = look;
	look->progress_ms = clock_monotonic_ms() + tool_progress_ms();
	tool_order_init(&looking->order);
	map_init(&looking->ids);
	map_init(&looking->found);
	tool_source_look(look->source);
	int status = look_at_all(looking);

	if (status == 0 && looking->any_there && !tool_interrupted &&
	    !tool_source_is_at_end(look->source))
		status = look_at_rest(looking);
	look->has_probed_all = looking->ids.count == 0 && tool_source_is_at_end(look->source);
	if (tool_source_begin_again(look->source, &error) != 0) {
		tool_complain("import: %s", error.message);
		status = -EIO;
	}
	enum tool_exit outcome = status == 0 ? TOOL_DONE
				 : looking->failure.code != ANNAL_OK
					 ? tool_exit_for(looking->failure.code)
					 : TOOL_REFUSED;

	tool_order_close(&looking->order);
	map_close(&looking->ids);
	map_close(&looking->found);
	memory_free(looking);
	return outcome;
}
