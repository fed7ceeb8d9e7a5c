/*
 * The pass over an append's arguments. Events, conditions and the checkpoint have files of their own. See
 * append_decode.h.
 */
#include "node/write/append_decoding.h"

#include "base/assert.h"
#include "base/text.h"
#include "node/request/methods.h"

/* The keys of one of `writes` or `checks`, and the arguments of an append: in the order of enum append_argument. */
static const char *const write_keys[] = {"stream", "expected_version", "first_version", "events",
					 NULL};
static const char *const append_keys[] = {APPEND_ARGUMENT_NAMES, NULL};
static_assert(sizeof append_keys / sizeof append_keys[0] == APPEND_ARGUMENTS + 1,
	      "each argument has its name");

/* One of `writes`, or the one stream of the other form. Spans point into the arguments. */
struct append_write {
	struct span stream;
	struct span expected, first; /* raw; no data when absent */
	struct span events;          /* raw */
};

void append_decoder_init(struct append_decoder *decoder, uint64_t max_append, uint64_t max_event)
{
	ASSERT(max_append <= LIMIT_APPEND_BYTES && max_event <= LIMIT_EVENT_BYTES);
	*decoder = (struct append_decoder){.max_append = max_append, .max_event = max_event};
	map_init(&decoder->streams);
	map_init(&decoder->ids);
	buffer_init(&decoder->writes);
	query_init(&decoder->query);
	buffer_init(&decoder->text);
}

void append_decoder_close(struct append_decoder *decoder)
{
	map_close(&decoder->streams);
	map_close(&decoder->ids);
	buffer_close(&decoder->writes);
	query_close(&decoder->query);
	buffer_close(&decoder->text);
}

/* ---- values ---- */

static bool read_stream_name(struct decode *decode, struct span raw, struct span *name)
{
	struct mp_reader reader = mp_reader_of(raw);

	if (raw.data == NULL)
		return decode_refuse(decode, "stream", "is missing");
	if (!mp_read_bytes(&reader, name))
		return decode_refuse_type(decode, "stream", "a string", raw);
	const char *wrong = text_stream_name_problem(*name);

	if (wrong != NULL)
		return decode_refuse(decode, "stream", "%s", wrong);
	return true;
}

bool append_read_expected(struct span raw, struct expectation *expectation)
{
	static const struct {
		const char *name;
		enum expectation_kind kind;
	} names[] = {{"any", EXPECTATION_ANY},
		     {"no_stream", EXPECTATION_NO_STREAM},
		     {"stream_exists", EXPECTATION_STREAM_EXISTS}};
	struct mp_reader reader = mp_reader_of(raw);
	struct span text;

	expectation->kind = EXPECTATION_ANY;
	expectation->version = 0;
	if (raw.data == NULL)
		return true;
	if (mp_read_whole(&reader, &expectation->version)) {
		expectation->kind = EXPECTATION_VERSION;
		return true;
	}
	if (mp_read_bytes(&reader, &text))
		for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
			if (span_equal_string(text, names[i].name)) {
				expectation->kind = names[i].kind;
				return true;
			}
	return false;
}

static bool read_expectation(struct decode *decode, struct span raw,
			     struct expectation *expectation)
{
	if (append_read_expected(raw, expectation))
		return true;
	return decode_refuse(decode, "expected_version", APPEND_EXPECTED_WORDS);
}

/* ---- expectations ---- */

/* What a write says of its stream, in either way. */
static bool read_write_expectation(struct decode *decode, const struct append_write *write,
				   struct expectation *expectation)
{
	if (write->first.data == NULL)
		return read_expectation(decode, write->expected, expectation);
	if (write->expected.data != NULL)
		return decode_refuse(decode, "expected_version",
				     "cannot be combined with first_version");
	return decode_first_version(decode, write->first, expectation);
}

/*
 * What is known of a stream that this append mentions. 0: it is mentioned for the first time. Else its first place,
 * counted from 1, and above MENTION_EVENTS_SHIFT how many events it gets so far. Most appends have one stream, and
 * need no map.
 */
#define MENTION_EVENTS_SHIFT 32

static uint64_t *mention(struct decode *decode, struct span stream)
{
	struct append_decoder *decoder = decode->decoder;

	if (decode->streams++ == 0) {
		decode->first_stream = stream;
		return &decode->first_mention;
	}
	if (decode->streams == 2) {
		map_clear(&decoder->streams);
		map_put(&decoder->streams, decode->first_stream, decode->first_mention);
	}
	return map_put(&decoder->streams, stream, 0);
}

/* Whether a later expectation of a stream repeats the first one, or says what the stream has come to by then. */
static bool follows(const struct expectation *first, const struct expectation *later,
		    uint64_t events)
{
	bool is_exact = first->kind == EXPECTATION_VERSION || first->kind == EXPECTATION_BEHIND;
	bool from_nothing =
		first->kind == EXPECTATION_NO_STREAM || (is_exact && first->version == 0);

	if (later->kind == EXPECTATION_NO_STREAM)
		return from_nothing;
	if (later->kind == EXPECTATION_ANY ||
	    later->kind == EXPECTATION_STREAM_EXISTS) /* by then it does */
		return true;
	return (from_nothing || is_exact) &&
	       (later->version == first->version || later->version == first->version + events);
}

/*
 * Only the expectation at a stream's first place is decided. A later one that does not follow from it would guard
 * nothing, so it is refused. That happens before anything is proposed, so nodes need no level to agree on it.
 */
static bool check_later(struct decode *decode, uint64_t mentioned, const struct expectation *later)
{
	uint32_t place = (uint32_t)mentioned - 1;
	struct expectation first;
	struct append_write write;

	memcpy(&write, decode->decoder->writes.data + place * sizeof write, sizeof write);
	if (!read_write_expectation(decode, &write, &first))
		return false;
	if (follows(&first, later, mentioned >> MENTION_EVENTS_SHIFT))
		return true;
	return decode_refuse(
		decode, later->kind == EXPECTATION_BEHIND ? "first_version" : "expected_version",
		"must match either writes[%u], where the stream first appears, or the stream's "
		"version after the preceding writes",
		place);
}

static uint64_t count_events(const struct append_write *write)
{
	struct mp_reader reader = mp_reader_of(write->events);
	uint32_t count;

	return write->events.data != NULL && mp_read_array(&reader, &count) ? count : 0;
}

/* The stream's expectation, unless it was mentioned before. */
static bool add_expectation(struct decode *decode, const struct append_write *write, uint32_t index)
{
	struct expectation expectation = {.written = true, .index = index, .stream = write->stream};

	if (!read_write_expectation(decode, write, &expectation))
		return false;
	uint64_t *mentioned = mention(decode, write->stream);

	if (*mentioned != 0 && !check_later(decode, *mentioned, &expectation))
		return false;
	if (*mentioned == 0) {
		*mentioned = index + UINT64_C(1);
		command_item_add_expectation(decode->item, &expectation);
	}
	*mentioned += count_events(write) << MENTION_EVENTS_SHIFT;
	return decode_check_item_size(decode);
}

/* `values` are those of the keys of a write. */
static bool read_write(struct decode *decode, const struct span *values, struct append_write *write)
{
	write->expected = values[APPEND_EXPECTED_VERSION];
	write->first = values[APPEND_FIRST_VERSION];
	write->events = values[APPEND_EVENTS];
	return read_stream_name(decode, values[APPEND_STREAM], &write->stream);
}

/* The next one of `writes` or `checks`. */
static bool split_write(struct decode *decode, struct mp_reader *reader, struct append_write *write)
{
	struct span map, values[APPEND_EVENTS + 1];
	struct arguments arguments;

	if (mp_read_type(reader) != MP_TYPE_MAP || !mp_read_raw(reader, &map))
		return decode_refuse(decode, "", "must be a map");
	bool whole = arguments_index(&arguments, map);

	if (arguments.pairs > LIMIT_MAP_PAIRS)
		return decode_refuse_pairs(decode, arguments.pairs);
	if (!whole)
		return decode_refuse(decode, "", "must be a map");
	if (!decode_keep_known(decode, "", &arguments, write_keys))
		return false;
	arguments_values(&arguments, 0, APPEND_EVENTS + 1, values);
	return read_write(decode, values, write);
}

static bool split_writes(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	struct buffer *writes = &decode->decoder->writes;
	struct append_write write;
	uint32_t count;

	if (!mp_read_array(&reader, &count))
		return decode_refuse_type(decode, "writes", "an array of maps", raw);
	if (count > LIMIT_APPEND_EVENTS)
		return decode_too_large(decode, count, LIMIT_APPEND_EVENTS,
					"the append has too many writes");
	decode->list = "writes";
	for (uint32_t i = 0; i < count; i++) {
		decode->list_index = i;
		if (!split_write(decode, &reader, &write) || !add_expectation(decode, &write, i))
			return false;
		buffer_append(writes, &write, sizeof write);
	}
	decode->list = NULL;
	return true;
}

/* The one write of the form that has `stream`. */
static bool split_single(struct decode *decode)
{
	struct append_write write;

	if (!read_write(decode, decode->given, &write) || !add_expectation(decode, &write, 0))
		return false;
	buffer_append(&decode->decoder->writes, &write, sizeof write);
	return true;
}

static bool decode_check(struct decode *decode, struct mp_reader *reader, uint32_t index)
{
	struct expectation expectation = {.written = false, .index = index};
	struct append_write check;

	if (!split_write(decode, reader, &check))
		return false;
	if (check.first.data != NULL)
		return decode_refuse(
			decode, "first_version",
			"applies only to events, and this append writes none to the stream");
	if (check.expected.data == NULL)
		return decode_refuse(decode, "expected_version", "is missing");
	if (!read_expectation(decode, check.expected, &expectation))
		return false;
	if (expectation.kind == EXPECTATION_ANY)
		return decode_refuse(decode, "expected_version",
				     "must not be \"any\": nothing would be checked");
	uint64_t *mentioned = mention(decode, check.stream);

	/* A deletion keeps the version, so a stream's state can be checked in addition. */
	if (*mentioned != 0 && expectation.kind == EXPECTATION_VERSION)
		return decode_refuse(decode, "stream",
				     "is already written or checked by this append: specify the "
				     "expected version in that write or check");
	*mentioned = index + UINT64_C(1);
	expectation.stream = check.stream;
	command_item_add_expectation(decode->item, &expectation);
	return decode_check_item_size(decode);
}

static bool decode_checks(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	uint32_t count;

	if (!mp_read_array(&reader, &count))
		return decode_refuse_type(decode, "checks", "an array of maps", raw);
	if (count > LIMIT_APPEND_EVENTS)
		return decode_too_large(decode, count, LIMIT_APPEND_EVENTS,
					"the append has too many checks");
	decode->list = "checks";
	for (uint32_t i = 0; i < count; i++) {
		decode->list_index = i;
		if (!decode_check(decode, &reader, i))
			return false;
	}
	decode->list = NULL;
	return true;
}

/* ---- the whole ---- */

/* The second pass over the writes: expectations and conditions stand before the records. */
static bool decode_records(struct decode *decode)
{
	const struct buffer *writes = &decode->decoder->writes;
	uint32_t count = (uint32_t)(writes->size / sizeof(struct append_write));

	for (uint32_t i = 0; i < count; i++) {
		struct append_write write;

		memcpy(&write, writes->data + i * sizeof write, sizeof write);
		decode->list = decode->form->one_stream ? NULL : "writes";
		decode->list_index = i;
		if (!decode_events(decode, write.stream, write.events))
			return false;
	}
	decode->list = NULL;
	return true;
}

static bool read_on_conflict(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	struct span text;

	decode->form->with_events =
		mp_read_bytes(&reader, &text) && span_equal_string(text, "events");
	return decode->form->with_events ||
	       decode_refuse(decode, "on_conflict", "must be \"events\", or be omitted");
}

static bool read_on_duplicate(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	struct span text;

	decode->form->refuses_duplicate =
		mp_read_bytes(&reader, &text) && span_equal_string(text, "refuse");
	return decode->form->refuses_duplicate ||
	       decode_refuse(decode, "on_duplicate", "must be \"refuse\", or be omitted");
}

static bool decode_alias(struct decode *decode, struct span raw)
{
	uint8_t id[UUID_BYTES];

	if (!arguments_read_id(raw, id))
		return decode_refuse(decode, "alias",
				     "must be 16 bytes of binary data or a UUID string");
	size_t before = decode->item->size;

	command_item_add_alias(decode->item, id);
	decode->alias_bytes = decode->item->size - before;
	return true;
}

/* The form is told by what is there: `stream` and what goes with it, or `writes`, or neither. */
static bool choose_form(struct decode *decode)
{
	const struct span *given = decode->given;
	bool has_writes = given[APPEND_WRITES].data != NULL;
	bool has_others = given[APPEND_CHECKS].data != NULL ||
			  given[APPEND_CONDITION].data != NULL ||
			  given[APPEND_CHECKPOINT].data != NULL;
	size_t first = APPEND_STREAM;

	while (first <= APPEND_EVENTS && given[first].data == NULL)
		first++;
	bool has_one = first <= APPEND_EVENTS;

	if (has_writes && has_one)
		return decode_refuse(decode, append_keys[first],
				     "must be inside `writes` when `writes` is used");
	decode->form->one_stream = !has_writes && (has_one || !has_others);
	return true;
}

/* An append that asks for nothing is a mistake. */
static bool refuse_nothing(struct decode *decode)
{
	return decode_refuse(decode,
			     decode->given[APPEND_WRITES].data != NULL ? "writes" : "checks",
			     "must not be empty unless the append has events, checks, conditions "
			     "or a checkpoint");
}

/* Expectations and conditions stand before the records, and the checkpoint behind them. */
static bool decode_all(struct decode *decode)
{
	const struct span *given = decode->given;

	buffer_clear(&decode->decoder->writes);
	if (given[APPEND_ON_CONFLICT].data != NULL &&
	    !read_on_conflict(decode, given[APPEND_ON_CONFLICT]))
		return false;
	if (given[APPEND_ON_DUPLICATE].data != NULL &&
	    !read_on_duplicate(decode, given[APPEND_ON_DUPLICATE]))
		return false;
	if (given[APPEND_ALIAS].data != NULL && !decode_alias(decode, given[APPEND_ALIAS]))
		return false;
	if (given[APPEND_CREATED].data != NULL && !decode_created(decode, given[APPEND_CREATED]))
		return false;
	if (!choose_form(decode) || (decode->form->one_stream && !split_single(decode)))
		return false;
	if (given[APPEND_WRITES].data != NULL && !split_writes(decode, given[APPEND_WRITES]))
		return false;
	if (given[APPEND_CHECKS].data != NULL && !decode_checks(decode, given[APPEND_CHECKS]))
		return false;
	if (given[APPEND_CONDITION].data != NULL &&
	    !decode_conditions(decode, given[APPEND_CONDITION]))
		return false;
	if (!decode_records(decode) || (decode->times > 0 && !decode_check_times(decode)))
		return false;
	if (given[APPEND_CHECKPOINT].data != NULL &&
	    !decode_checkpoint(decode, given[APPEND_CHECKPOINT]))
		return false;
	decode->form->ack = given[APPEND_ACK];
	if (given[APPEND_ACK].data != NULL && given[APPEND_CHECKPOINT].data != NULL)
		return decode_refuse(decode, "ack", "cannot be combined with checkpoint");
	if (given[APPEND_ACK].data != NULL && decode->form->event_count == 0)
		return decode_refuse(decode, "ack",
				     "requires at least one event: use group_ack instead");
	return decode->streams > 0 || decode->form->has_others || refuse_nothing(decode);
}

bool append_decode(struct append_decoder *decoder, const struct arguments *arguments,
		   struct buffer *item, struct append_form *form, struct append_problem *problem)
{
	struct decode decode = {.decoder = decoder,
				.strict = arguments->strict,
				.problem = problem,
				.item = item,
				.form = form};

	ASSERT(item->size == 0); /* its size is compared with its bound */
	arguments_values(arguments, ARGUMENTS_COMMON, APPEND_ARGUMENTS, decode.given);
	*form = (struct append_form){0};
	size_t offset = command_item_begin(item);

	if (!decode_all(&decode)) {
		item->size = 0;
		return false;
	}
	command_item_end(item, offset);
	return true;
}
