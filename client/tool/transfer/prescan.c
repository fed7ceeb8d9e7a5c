#include "client/tool/transfer/prescan.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/limits.h"
#include "base/map.h"
#include "base/memory.h"
#include "client/tool/transfer/order.h"
#include <errno.h>
#include <inttypes.h>

#define PROBES 1000u
/* Ids of a file that are compared: mistakes show in the first ones, and more would cost memory. */
#define IDS_KEPT 200000u

/*
 * No stream has this version. So an append that expects it stores nothing, but tells which event
 * ids are known.
 */
#define NEVER (LIMIT_POSITION - 1)

struct probe {
	struct looking *looking;
	uint8_t id[ANNAL_ID_BYTES];
	size_t stream_at; /* where its name begins in looking->names */
	uint64_t line;
	uint64_t there;  /* its version, 0: it is not there */
	uint64_t actual; /* version of the stream, when it is not */
};

struct looking {
	struct tool_prescan *look;
	struct tool_order order;
	struct map ids; /* id of an event -> hash of its content */
	/* Hash of a stream's name -> version of its last event that is stored, or NEW. */
	struct map found;
	struct buffer names;
	struct probe *probes;
	uint32_t probes_count;
	bool any_without_id, any_there;
	enum annal_code failed;
	char message[512];
};

#define NEW UINT64_MAX /* the later events of the stream are not stored yet */

static int tell(struct looking *looking, uint64_t line, const char *message)
{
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

/* ---- what is there ---- */

static struct annal_new_event event_of(const struct probe *probe)
{
	return (struct annal_new_event){.id = probe->id, .type = "probe"};
}

static const char *stream_of(const struct probe *probe)
{
	return (const char *)probe->looking->names.data + probe->stream_at;
}

static void probe_done(void *arg, enum annal_code code, const struct annal_append_result *result,
		       const struct annal_error *error)
{
	struct probe *probe = arg;
	struct looking *looking = probe->looking;

	if (code == ANNAL_OK) {
		ASSERT(result->duplicate);
		probe->there = result->version;
	} else if (code == ANNAL_WRONG_EXPECTED_VERSION && error->violations_count > 0) {
		probe->actual = error->violations[0].actual;
	} else if (code != ANNAL_EVENT_ID_CONFLICT && looking->failed == ANNAL_OK) {
		looking->failed = code;
		snprintf(looking->message, sizeof looking->message, "%s", error->message);
	}
}

/* Asks for each event by itself. */
static void ask_for_each(struct looking *looking)
{
	struct annal_client *client = looking->look->tool->client;

	for (uint32_t i = 0; i < looking->probes_count; i++) {
		struct probe *probe = &looking->probes[i];
		const struct annal_new_event event = event_of(probe);
		const struct annal_write write = {.stream = stream_of(probe),
						  .expect = {ANNAL_EXPECT_VERSION, NEVER},
						  .events = &event,
						  .events_count = 1};
		const struct annal_append append = {.writes = &write, .writes_count = 1};

		if (annal_append_async(client, &append, probe_done, probe) != ANNAL_OK)
			looking->failed = ANNAL_MISUSE;
	}
	while (annal_in_flight(client) > 0)
		annal_poll(client, 100);
}

/* Asks for all events in one append. True: none is stored, as for a new file. */
static bool are_all_new(struct looking *looking)
{
	struct annal_new_event *events = memory_zeroed(looking->probes_count, sizeof *events);
	struct annal_write *writes = memory_zeroed(looking->probes_count, sizeof *writes);
	const struct annal_append append = {.writes = writes,
					    .writes_count = looking->probes_count};

	for (uint32_t i = 0; i < looking->probes_count; i++) {
		events[i] = event_of(&looking->probes[i]);
		writes[i] = (struct annal_write){.stream = stream_of(&looking->probes[i]),
						 .expect = {ANNAL_EXPECT_VERSION, NEVER},
						 .events = &events[i],
						 .events_count = 1};
	}
	enum annal_code code = annal_append(looking->look->tool->client, &append, NULL);

	memory_free(events);
	memory_free(writes);
	return code == ANNAL_WRONG_EXPECTED_VERSION;
}

/* ---- what that means ---- */

static int tell_doubt(struct looking *looking, const struct probe *probe)
{
	char message[ERROR_MESSAGE_BYTES];

	snprintf(message, sizeof message,
		 "this event has no id, and stream %.60s already has some of this file's events, "
		 "with other events between or after them. If this is a different file, use "
		 "--source NAME to import its events as new. If it is an edited copy of an "
		 "imported file, import only the changed lines, with --source",
		 stream_of(probe));
	return tell(looking, probe->line, message);
}

/*
 * The events of a stream may be stored up to some place and not behind it, or all, or none.
 * Anything else means that this is another file, or one that was changed.
 */
static int judge(struct looking *looking, const struct probe *probe)
{
	const char *stream = stream_of(probe);
	uint64_t hash = checksum64(stream, strlen(stream));
	uint64_t *found = map_put(&looking->found, span_of(&hash, sizeof hash), 0);

	if (probe->there > 0) {
		if (*found == NEW || probe->there <= *found)
			return tell_doubt(looking, probe);
		looking->any_there = true;
		*found = probe->there;
		return 0;
	}
	if (*found != 0 && *found != NEW && probe->actual > *found)
		return tell_doubt(looking, probe);
	*found = NEW;
	return 0;
}

static int end_probes(struct looking *looking)
{
	int status = 0;

	if (looking->probes_count == 0)
		return 0;
	if (!are_all_new(looking) || looking->any_there)
		ask_for_each(looking);
	if (looking->failed != ANNAL_OK) {
		tool_complain("import: %s: %s; nothing was stored",
			      annal_code_name(looking->failed), looking->message);
		return -EIO;
	}
	for (uint32_t i = 0; i < looking->probes_count && status == 0; i++)
		status = judge(looking, &looking->probes[i]);
	looking->probes_count = 0;
	buffer_clear(&looking->names);
	return status;
}

static struct probe *add_probe(struct looking *looking, const char *stream)
{
	struct probe *probe = &looking->probes[looking->probes_count++];

	*probe = (struct probe){.looking = looking,
				.stream_at = looking->names.size,
				.line = looking->look->source->line};
	buffer_append(&looking->names, stream, strlen(stream) + 1);
	return probe;
}

/*
 * Looks whether the file was imported by release 0.1.0, which made other ids. The first event
 * without an id tells.
 */
static void look_for_released_ids(struct looking *looking, struct span text, const char *stream)
{
	struct probe *probe = add_probe(looking, stream);

	released_id(text, probe->line, probe->id);
	ask_for_each(looking);
	looking->look->released_ids = probe->there > 0;
	looking->probes_count = 0;
	buffer_clear(&looking->names);
}

static int look_at_missing_id(struct looking *looking, struct tool_line *line, struct span text,
			      const uint8_t *bytes)
{
	const char *stream = (const char *)bytes + line->stream_at;
	uint64_t number = tool_order_number(&looking->order, stream);

	if (!looking->any_without_id && looking->look->from[0] == '\0')
		look_for_released_ids(looking, text, stream);
	looking->any_without_id = true;
	tool_prescan_derive_id(looking->look, line, bytes, text, number);
	memcpy(add_probe(looking, stream)->id, line->id, ANNAL_ID_BYTES);
	return looking->probes_count == PROBES ? end_probes(looking) : 0;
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
	if (tool_order_check(&looking->order, &line, stream, &error) != 0)
		return tell(looking, look->source->line, error.message);
	return line.has_id ? 0 : look_at_missing_id(looking, &line, text, bytes->data);
}

static int look_at_all(struct looking *looking)
{
	struct buffer bytes;
	struct error error;
	struct span text;
	int status = 0, more = 1;

	buffer_init(&bytes);
	while (status == 0 && !tool_interrupted &&
	       (more = tool_source_next(looking->look->source, &text, &error)) == 1)
		if (text.size > 0)
			status = look_at(looking, text, &bytes);
	if (more < 0) {
		tool_complain("import: %s", error.message);
		status = more;
	}
	if (status == 0 && !tool_interrupted)
		status = end_probes(looking);
	buffer_close(&bytes);
	return status;
}

enum tool_exit tool_prescan_run(struct tool_prescan *look)
{
	struct looking *looking = memory_zeroed(1, sizeof *looking);

	looking->look = look;
	tool_order_init(&looking->order);
	map_init(&looking->ids);
	map_init(&looking->found);
	buffer_init(&looking->names);
	looking->probes = memory_zeroed(PROBES, sizeof looking->probes[0]);
	tool_source_look(look->source);
	int status = look_at_all(looking);

	(void)tool_source_begin_again(look->source);
	enum tool_exit outcome = status == 0                   ? TOOL_DONE
				 : looking->failed != ANNAL_OK ? tool_exit_for(looking->failed)
							       : TOOL_REFUSED;

	tool_order_close(&looking->order);
	map_close(&looking->ids);
	map_close(&looking->found);
	buffer_close(&looking->names);
	memory_free(looking->probes);
	memory_free(looking);
	return outcome;
}
