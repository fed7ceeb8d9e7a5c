/*
 * Erases or masks events by stream, category, prefix, tag, version, position and id, also those that some nodes have already removed.
 *
 * The model works out from the request what an erasure covers. The erasure's record must list everything covered that can
 * still be read or restored by an undelete, and nothing else. whole_scrub.c checks that the rest leaves the disks too.
 */
#include "storage/format/erasure.h"
#include "tests/sim/whole/whole_call.h"

#include <string.h>

#define REQUESTS_MAX 16384U
#define ATTEMPTS     3
#define NAMED_MAX    4   /* events that one request names */
#define RANGE_MAX    200 /* positions in which a shared tag or a category is erased */

enum selector { BY_QUERY, BY_VERSIONS, BY_POSITIONS, BY_IDS };

struct erase_request {
	uint8_t id[ANNAL_ID_BYTES];
	enum selector by;
	unsigned fields;
	unsigned kind;   /* of the query */
	uint32_t stream; /* or the name of the query */
	uint64_t from, until;
	uint64_t named[NAMED_MAX]; /* positions */
	uint32_t named_count;
	uint64_t floor; /* when it was first sent */
	bool keep_snapshots;
	bool rejected; /* its program was told that it did not take effect */
	/* Once it is stored. */
	uint64_t position, number;
};

static struct erase_request requests[REQUESTS_MAX];
static uint32_t requests_count;

/* ---- what a request covers ---- */

/* A query that selects whole streams covers their metadata documents, which have only data. */
static bool covers_document(const struct erase_request *request, uint64_t position)
{
	return (request->fields & ERASE_DATA) != 0 &&
	       (model.records[position].describes &
		model_whole_streams(request->kind, request->stream)) != 0;
}

/* Returns whether the request covers the record with the tags that it has at `head`. */
static bool covers(const struct erase_request *request, uint64_t position, uint64_t head)
{
	if (request->by == BY_QUERY)
		return position >= request->from && position <= request->until &&
		       (model_matches(request->kind, request->stream, position, head) ||
			covers_document(request, position));
	for (uint32_t i = 0; i < request->named_count; i++)
		if (request->named[i] == position)
			return true;
	return false;
}

/* A concurrent erasure may have taken the tag since the leader looked, and an expired id may have been used again. */
static bool may_cover(const struct erase_request *request, uint64_t position)
{
	for (uint32_t i = 0; request->by == BY_IDS && i < request->named_count; i++)
		if (model.records[request->named[i]].event == model.records[position].event)
			return true;
	return covers(request, position, request->floor) ||
	       (model.records[position].tagged_at > request->floor &&
		covers(request, position, model.records[position].tagged_at));
}

static void set_once(uint64_t *field, uint64_t value)
{
	if (*field == 0)
		*field = value;
}

/* ---- records ---- */

static void take_listed(struct whole_record *record, unsigned fields)
{
	if ((fields & (ERASE_DATA | ERASE_MASK)) != 0) {
		set_once(&record->data_erased_at, model.head);
		set_once((fields & ERASE_MASK) != 0 ? &record->masked_at : &record->emptied_at,
			 model.head);
	}
	if ((fields & ERASE_TAGS) != 0)
		set_once(&record->tags_erased_at, model.head);
}

static void take_positions(const struct erase_request *request,
			   const struct erasure_record *erasure)
{
	struct mp_reader listed = mp_reader_of(erasure->packed);
	uint64_t next = 0;

	(void)mp_read_u64(&listed, &next);
	for (uint64_t position = 1; position < model.head && !os.violated; position++) {
		struct whole_record *record = &model.records[position];
		bool is_listed = position == next;
		bool is_covered = covers(request, position, model.head);

		if (is_listed ? !may_cover(request, position)
			      : is_covered && !model_is_collectable(position, model.head))
			os_violation("erasure %" PRIu64 " %s the event at position %" PRIu64,
				     request->number, is_listed ? "wrongly takes" : "misses",
				     position);
		if (is_covered && !is_listed)
			whole_saw(WHOLE_SEEN_ERASED_REMOVED);
		if ((is_listed || is_covered) && (request->fields & (ERASE_DATA | ERASE_MASK)) != 0)
			set_once(&record->data_erasure, request->number);
		if ((is_listed || is_covered) && (request->fields & ERASE_TAGS) != 0)
			set_once(&record->tags_erasure, request->number);
		if (!is_listed)
			continue;
		take_listed(record, request->fields);
		(void)mp_read_u64(&listed, &next);
	}
}

/* The lowest versions of a stream's snapshots that an erasure must take and may take; UINT64_MAX: none. */
struct reach {
	uint64_t must, may;
};

static struct reach reach_of(const struct erase_request *request, uint32_t stream)
{
	struct reach reach = {UINT64_MAX, UINT64_MAX};
	bool names_stream = request->by == BY_VERSIONS || request->kind == WHOLE_QUERY_STREAM;
	bool in_query = request->by == BY_QUERY &&
			(request->kind != WHOLE_QUERY_STREAM || request->stream == stream);

	for (uint64_t version = model_state(stream, model.head)->version;
	     version > 0 && !request->keep_snapshots; version--) {
		uint64_t position = model_position(stream, version);
		bool removable = model_is_collectable(position, model.head);

		/* Only a request that names the stream leads from a removed event to its snapshots. */
		if (covers(request, position, model.head) && (!removable || names_stream))
			reach.must = version;
		/* Nobody can tell whether a removed event matched a query. */
		if (may_cover(request, position) || (in_query && removable))
			reach.may = version;
	}
	return reach;
}

/* Returns the lowest version of the stream's snapshots that the record takes, or UINT64_MAX. */
static uint64_t listed_version(const struct erasure_record *erasure, uint32_t stream)
{
	struct span reader = erasure->snapshots;
	struct span name;
	uint64_t version = 0;

	while (erasure_next_snapshots(&reader, &name, &version))
		if (span_equal_string(name, model.streams[stream].name))
			return version;
	return UINT64_MAX;
}

/* A snapshot_delete that follows the stream's deletion is final: an undelete leaves the snapshots hidden. */
static bool was_deleted_while_hidden(const struct whole_snapshot *snapshot)
{
	return snapshot->deleted_at != 0 &&
	       model_state(snapshot->stream, snapshot->deleted_at)->life != WHOLE_LIVE;
}

/* A snapshot that stays hidden forever is garbage, which each node removes itself. whole_scrub.c checks that it does. */
static bool is_garbage(const struct whole_snapshot *snapshot)
{
	const struct whole_state *state = model_state(snapshot->stream, model.head);

	return snapshot->has_expired || snapshot->version < state->begun_at ||
	       was_deleted_while_hidden(snapshot) ||
	       (state->life != WHOLE_LIVE &&
		state->undelete_until < model.records[model.head].created);
}

static void take_snapshot(const struct erase_request *request, const struct erasure_record *erasure,
			  struct whole_snapshot *snapshot)
{
	struct reach reach = reach_of(request, snapshot->stream);
	bool is_listed = snapshot->version >= listed_version(erasure, snapshot->stream);
	/* One that was stored during the request may have been made from events read earlier. */
	bool is_covered = snapshot->version >= reach.must && snapshot->position <= request->floor;

	if (is_listed ? snapshot->version < reach.may : is_covered && !is_garbage(snapshot))
		os_violation("erasure %" PRIu64 " %s the snapshot of %s at position %" PRIu64,
			     request->number, is_listed ? "wrongly takes" : "misses",
			     model.streams[snapshot->stream].name, snapshot->position);
	if (is_listed)
		snapshot->erased_at = model.head;
	if (is_listed || is_covered)
		set_once(&snapshot->erasure, request->number);
}

void erasure_take_record(const struct record *record)
{
	struct erase_request *request = requests;
	struct erasure_record erasure;

	while (request < requests + requests_count &&
	       memcmp(request->id, record->id, sizeof request->id) != 0)
		request++;
	if (request == requests + requests_count || request->position != 0 || request->rejected ||
	    erasure_parse(record, &erasure) != 0 ||
	    (erasure.fields & ~(unsigned)ERASE_COPIES) != request->fields) {
		os_violation("an erasure must not take effect at position %" PRIu64, model.head);
		return;
	}
	request->position = record->position;
	request->number = ++model.erasures;
	os_trace("position %" PRIu64 ": erasure %" PRIu64 " by %d, query %u/%u, %" PRIu64
		 " to %" PRIu64 ", fields %u, %u events",
		 request->position, request->number, (int)request->by, request->kind,
		 request->stream, request->from, request->until, request->fields, erasure.count);
	take_positions(request, &erasure);
	for (uint32_t i = 0; snapshot_of_number(i) != NULL; i++)
		if (snapshot_of_number(i)->position != 0 && snapshot_of_number(i)->erased_at == 0)
			take_snapshot(request, &erasure, snapshot_of_number(i));
}

uint64_t erasure_position(uint64_t number)
{
	for (uint32_t i = 0; i < requests_count; i++)
		if (requests[i].number == number)
			return requests[i].position;
	return 0;
}

/* ---- requests ---- */

static void add_events(struct call *call, const struct erase_request *request)
{
	static const char *const names[] = {
		[BY_VERSIONS] = "versions", [BY_POSITIONS] = "positions", [BY_IDS] = "ids"};

	if (request->by == BY_QUERY) {
		call_add_query(call, request->kind, request->stream);
		call_add_number(call, "from", request->from);
		call_add_number(call, "until", request->until);
		return;
	}
	if (request->by == BY_VERSIONS)
		call_add_text(call, "stream", model.streams[request->stream].name);
	struct buffer *into = call_add(call, names[request->by]);

	mp_write_array(into, request->named_count);
	for (uint32_t i = 0; i < request->named_count; i++) {
		const struct whole_record *record = &model.records[request->named[i]];

		if (request->by == BY_IDS)
			mp_write_bin(into, span_of(record->event->id, ANNAL_ID_BYTES));
		else
			mp_write_u64(into, request->by == BY_VERSIONS ? record->version
								      : request->named[i]);
	}
}

static void check_response(const struct call *call, const struct erase_request *request)
{
	if (call->code != ANNAL_OK && call->code != ANNAL_NOT_FOUND) {
		os_violation("erase fails: %.200s", call->error->message);
		return;
	}
	if (field_number(call->result, "erasure") != 0) {
		call_expect(call, "erasure", request->number);
		call_expect(call, "position", request->position);
		return;
	}
	for (uint64_t position = 1; position <= request->floor; position++)
		if (covers(request, position, model.head) &&
		    covers(request, position, request->floor))
			os_violation("erase finds nothing to erase, but covers position %" PRIu64,
				     position);
}

/* Returns false if the outcome is unknown. */
static bool send_request(struct whole_client *client, struct erase_request *request, bool is_retry)
{
	struct call call;

	call_init(&call, client, "erase");
	mp_write_bin(call_add(&call, "id"), span_of(request->id, sizeof request->id));
	add_events(&call, request);
	mp_write_bool(call_add(&call, "keep_snapshots"), request->keep_snapshots);
	/* The model predicts what an erasure covers once it proceeds. tests/model and tests/erasure check the rejections. */
	mp_write_bool(call_add(&call, "allow_absent"), true);
	mp_write_bool(call_add(&call, "allow_tag_copies"), true);
	mp_write_bool(call_add(&call, "allow_state_loss"), true);
	mp_write_bool(call_add(&call, "allow_unverified"), true);
	if (request->fields != ERASE_ALL)
		erasure_write_fields(call_add(&call, "fields"), request->fields);
	if ((request->fields & ERASE_MASK) != 0)
		call_add_text(&call, "replacement", WHOLE_MASK);
	if (call_write(&call))
		check_response(&call, request);
	request->rejected = call.code != ANNAL_OK && !call.unknown && !is_retry;
	if (request->rejected && request->position != 0)
		os_violation("erase was reported as failed and is stored at position %" PRIu64,
			     request->position);
	return !call.unknown;
}

/* ---- the workload ---- */

static void draw_named(struct erase_request *request, uint64_t last_version)
{
	request->by = (enum selector)os_between(BY_VERSIONS, BY_IDS);
	request->named_count = (uint32_t)os_between(1, NAMED_MAX);
	for (uint32_t i = 0; i < request->named_count; i++) {
		uint64_t version = os_chance(300) ? last_version : os_between(1, last_version);
		uint64_t position = model_position(request->stream, version);

		request->named[i] = position;
		if (request->by == BY_IDS &&
		    model.appends[model.records[position].event->append].connection != 0)
			request->by = BY_POSITIONS; /* only the node knows this id */
	}
}

static void draw_query(struct erase_request *request)
{
	request->kind = (unsigned)WHOLE_PICK(WHOLE_QUERY_STREAM, WHOLE_QUERY_STREAM,
					     WHOLE_QUERY_STREAM, WHOLE_QUERY_OWNER,
					     WHOLE_QUERY_OWNER, WHOLE_QUERY_OWNER, WHOLE_QUERY_TAG,
					     WHOLE_QUERY_CATEGORY, WHOLE_QUERY_LONG_PREFIX);
	request->until = os_chance(800) ? model.floor : os_between(1, model.floor);
	request->from = 1;
	if ((request->kind == WHOLE_QUERY_TAG || request->kind == WHOLE_QUERY_CATEGORY) &&
	    request->until > RANGE_MAX)
		request->from = request->until - RANGE_MAX;
}

/* Returns how many of the stream's first events a node may have removed. */
static uint64_t count_collectable(uint32_t stream)
{
	uint64_t version = model_state(stream, model.floor)->version, count = 0;

	while (count < version &&
	       model_is_collectable(model_position(stream, count + 1), model.floor))
		count++;
	return count;
}

/* Prefers a stream with events that are not erased yet, and that some nodes may have removed while others have not. */
static uint32_t draw_collected_stream(void)
{
	uint32_t first = model_draw_stream(1000);

	for (uint32_t i = 0; i < model.streams_count; i++) {
		uint32_t stream = (first + i) % model.streams_count;
		uint64_t count = count_collectable(stream);

		if (count > 0 && model.records[model_position(stream, count)].data_erasure == 0)
			return stream;
	}
	return first;
}

/* No event that the leader still has may lead it to the stream's snapshots. */
static void draw_collected(struct erase_request *request)
{
	uint64_t count = count_collectable(request->stream);

	request->kind = WHOLE_QUERY_STREAM;
	request->from = 1;
	request->until =
		count > 0 ? model_position(request->stream, os_between(1, count)) : model.floor;
}

void client_erase(struct whole_client *client)
{
	bool takes_collected = os_chance(300);
	uint32_t stream = takes_collected ? draw_collected_stream() : model_draw_stream(600);
	uint64_t version = model_state(stream, model.floor)->version;
	struct erase_request *request = &requests[requests_count];

	if (version == 0 || os.now < whole.limits.erase_from_ns)
		return;
	requests_count++;
	ASSERT(requests_count < REQUESTS_MAX);
	annal_new_id(request->id);
	request->stream = stream;
	request->floor = model.floor;
	request->fields =
		(unsigned)WHOLE_PICK(ERASE_ALL, ERASE_ALL, ERASE_ALL, ERASE_DATA, ERASE_TAGS);
	if (os_chance(300))
		request->fields = ERASE_MASK | (request->fields & ERASE_TAGS);
	request->keep_snapshots = os_chance(150);
	if (takes_collected)
		draw_collected(request);
	else if (os_chance(400))
		draw_named(request, version);
	else
		draw_query(request);
	for (unsigned i = 0; i < ATTEMPTS && !os.violated; i++)
		if (send_request(client, request, i > 0) && (request->rejected || os_chance(900)))
			return;
}
