/*
 * In KurrentDB an event ID counts only within its stream, and can even repeat there. In annal it is unique in the store. An event
 * whose ID is in use is therefore stored under a derived ID. Each event has these candidates, so a retry finds the same ones:
 *
 *   0  the given ID
 *   1  SHA-256 of that ID and the stream
 *   2  SHA-256 of those, the expectation, the event's index and the first ID of the append
 *
 * Stored events depend on these rules. All candidates of each event are looked up, because an earlier one becomes free when its
 * event is garbage-collected. For the same reason, an append names its first event's candidate 1 as an alias. If every event is
 * found where the client expects it, the append is a retry and succeeds. If only the first ones are, it has the wrong expected
 * version. Otherwise it is submitted with the first free candidates.
 *
 * A lookup is an append of the ID that expects an impossible version, so it writes nothing. Unlike `read_event`, it also finds
 * truncated and deleted events, transfers no data, and needs no grant to read.
 */
#include "node/kurrent/append.h"

#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/kurrent/metadata.h"
#include "node/net/error_answer.h"

#include <sha2.h>

#define CANDIDATES        3u
#define LOOKUPS_IN_FLIGHT 256u

struct search {
	struct kurrent_append *append;
	uint8_t candidate; /* being looked up */
	uint8_t free;      /* the first free candidate, or CANDIDATES */
	struct place {
		uint64_t version, position; /* 0 unless the candidate is in the event's stream */
	} places[CANDIDATES];
};

struct append_lookup {
	uint32_t next, in_flight;
	struct search searches[];
};

static struct append_stream *stream_of(const struct kurrent_append *append, uint32_t event)
{
	return &append_streams(append)[append_events(append)[event].stream];
}

void append_derive_id(const struct kurrent_append *append, uint32_t event, uint8_t derivation,
		      uint8_t id[UUID_BYTES])
{
	const struct append_event *events = append_events(append);
	const struct append_stream *stream = stream_of(append, event);
	uint8_t hash[SHA256_DIGEST_LENGTH], numbers[13] = {0};
	SHA2_CTX sha;

	memcpy(id, events[event].id, UUID_BYTES);
	if (derivation == 0)
		return;
	SHA256Init(&sha);
	SHA256Update(&sha, id, UUID_BYTES);
	SHA256Update(&sha, append_name(append, stream).data, stream->name_size);
	if (derivation > 1) {
		/* The first byte stays zero, which no name contains. */
		bytes_set_be64(numbers + 1, (uint64_t)stream->expected);
		bytes_set_be32(numbers + 9, event);
		SHA256Update(&sha, numbers, sizeof numbers);
		SHA256Update(&sha, events[0].id, UUID_BYTES);
	}
	SHA256Final(hash, &sha);
	memcpy(id, hash, UUID_BYTES);
}

/* Returns the event's first candidate that no earlier event of the append can take. */
static uint8_t first_candidate(struct map *seen, const struct append_event *event)
{
	uint8_t key[UUID_BYTES + sizeof event->stream];

	memcpy(key, event->id, UUID_BYTES);
	memcpy(key + UUID_BYTES, &event->stream, sizeof event->stream);
	bool in_append = ++*map_put(seen, span_of(key, UUID_BYTES), 0) > 1;
	bool in_stream = ++*map_put(seen, span_of(key, sizeof key), 0) > 1;

	return (uint8_t)(in_append + in_stream);
}

bool append_repeats_id(const struct kurrent_append *append)
{
	struct map seen;
	bool repeats = false;

	map_init(&seen);
	for (uint32_t i = 0; i < append->event_count && !repeats; i++)
		repeats = first_candidate(&seen, &append_events(append)[i]) > 0;
	map_close(&seen);
	return repeats;
}

size_t append_lookup_bytes(const struct kurrent_append *append)
{
	return sizeof(struct append_lookup) + append->event_count * sizeof(struct search);
}

void append_lookup_free(struct append_lookup *lookup)
{
	memory_free(lookup);
}

/* ---- the decision ---- */

static bool is_expected_at(const struct append_stream *stream, uint32_t index, uint64_t version)
{
	if (stream->expected >= 0)
		return version == (uint64_t)stream->expected + 2 + index;
	if (stream->expected == KURRENT_NO_STREAM)
		return version == stream->begins_at + index;
	return version > 0;
}

/* Returns where an earlier attempt has stored the event, or NULL. Prefers a place after that of the preceding event. */
static const struct place *find_place(const struct kurrent_append *append, uint32_t event,
				      uint64_t after)
{
	const struct place *places = append->lookup->searches[event].places, *found = NULL;

	for (uint32_t i = 0; i < CANDIDATES; i++) {
		/* Only this very append derives the last candidate. */
		bool matches =
			is_expected_at(stream_of(append, event), append_events(append)[event].index,
				       places[i].version) ||
			(i == CANDIDATES - 1 && places[i].version > 0);

		if (matches && (found == NULL || found->position <= after))
			found = &places[i];
	}
	return found;
}

static void submit_with_free_ids(struct grpc_call *call, struct kurrent_append *append)
{
	for (uint32_t i = 0; i < append->event_count; i++) {
		uint8_t candidate = append->lookup->searches[i].free;

		if (candidate == CANDIDATES) {
			append_fail(
				append, STATUS_INVALID_ARGUMENT,
				"the ID of event %u has been reused too often; give it a new ID",
				i);
			append->finished(call, append);
			return;
		}
		append_events(append)[i].derivation = candidate;
	}
	append->ids_are_resolved = true;
	append_submit(call, append);
}

static void decide(struct grpc_call *call, struct kurrent_append *append)
{
	uint64_t position = 0;
	uint32_t stored = 0;

	for (const struct place *place;
	     stored < append->event_count && (place = find_place(append, stored, position)) != NULL;
	     stored++)
		position = place->position;
	if (stored == 0) {
		submit_with_free_ids(call, append);
		return;
	}
	if (stored < append->event_count) {
		stream_of(append, stored)->is_violated = true;
		append->code = STATUS_WRONG_EXPECTED_VERSION;
		append->finished(call, append);
		return;
	}
	append->position = 0;
	for (uint32_t i = 0; i < append->event_count; i++) {
		const struct place *place = find_place(append, i, append->position);

		stream_of(append, i)->version = place->version;
		append->position = place->position;
	}
	append->finished(call, append);
}

/* ---- streams that were deleted and written again do not begin at version 1 ---- */

static bool needs_beginning(const struct kurrent_append *append, uint32_t event)
{
	const struct place *places = append->lookup->searches[event].places;

	return stream_of(append, event)->expected == KURRENT_NO_STREAM &&
	       append_events(append)[event].index == 0 && places[0].version != 1 &&
	       places[1].version != 1 && (places[0].version > 1 || places[1].version > 1);
}

static void find_beginnings(struct grpc_call *call, struct kurrent_append *append);

static void on_beginning(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct kurrent_append *append = arg;
	struct append_stream *stream = stream_of(append, append->lookup->next++);
	MP_UNPACK(info, answer);

	/* Without the grant to read, the append cannot be recognized as a retry, and so conflicts with the stream. */
	if (!failed)
		(void)mp_u64(mp_get(info, "recreated_version"), &stream->begins_at);
	else if (error_answer_code(answer) != STATUS_ACCESS_DENIED)
		append_fail_with(append, answer);
	find_beginnings(call, append);
}

static void find_beginnings(struct grpc_call *call, struct kurrent_append *append)
{
	struct append_lookup *lookup = append->lookup;

	while (lookup->next < append->event_count && !needs_beginning(append, lookup->next))
		lookup->next++;
	if (append->code != STATUS_OK)
		append->finished(call, append);
	else if (lookup->next == append->event_count)
		decide(call, append);
	else
		append_inspect(call, append, append_name(append, stream_of(append, lookup->next)),
			       on_beginning, append);
}

/* ---- lookups ---- */

static grpc_answered on_looked_up;

static void look_up(struct grpc_call *call, struct search *search)
{
	struct kurrent_append *append = search->append;
	uint32_t event = (uint32_t)(search - append->lookup->searches);
	struct buffer params = {0};
	uint8_t id[UUID_BYTES];

	append_derive_id(append, event, search->candidate, id);
	append_begin_params(append, &params, 3);
	mp_put_str(&params, "stream", append_name(append, stream_of(append, event)));
	kurrent_put_expected(&params, APPEND_IMPOSSIBLE);
	mp_put_array(&params, "events", 1);
	mp_write_map(&params, 3);
	mp_put_bin(&params, "id", span_of(id, UUID_BYTES));
	mp_put_string(&params, "type", "lookup");
	mp_put_string(&params, "data", "");
	append->lookup->in_flight++;
	grpc_invoke(call, "append", buffer_span(&params), on_looked_up, search);
	buffer_close(&params);
}

/*
 * While the session is overloaded, each append continues with a single lookup. After a failure, the append still waits for the
 * lookups in flight, because they point to it.
 */
static void continue_lookups(struct grpc_call *call, struct kurrent_append *append)
{
	struct append_lookup *lookup = append->lookup;

	while (append->code == STATUS_OK && lookup->next < append->event_count &&
	       lookup->in_flight < (grpc_is_overloaded(call) ? 1 : LOOKUPS_IN_FLIGHT))
		look_up(call, &lookup->searches[lookup->next++]);
	if (lookup->in_flight > 0)
		return;
	lookup->next = 0;
	find_beginnings(call, append);
}

static void on_looked_up(struct grpc_call *call, void *arg, bool failed, struct span answer)
{
	struct search *search = arg;
	struct kurrent_append *append = search->append;
	struct place *place = &search->places[search->candidate];
	enum status_code code = failed ? error_answer_code(answer) : STATUS_OK;
	MP_UNPACK(map, answer);

	append->lookup->in_flight--;
	if (code == STATUS_OK) {
		(void)mp_u64(mp_get(map, "version"), &place->version);
		(void)mp_u64(mp_get(map, "position"), &place->position);
	}
	if (code == STATUS_WRONG_EXPECTED_VERSION) {
		append_take_state(stream_of(append, (uint32_t)(search - append->lookup->searches)),
				  mp_at(mp_get(map, "violations"), 0));
		if (search->free == CANDIDATES)
			search->free = search->candidate;
	} else if (code != STATUS_OK && code != STATUS_EVENT_ID_CONFLICT) {
		append_fail_with(append, answer);
	}
	if (++search->candidate < CANDIDATES && append->code == STATUS_OK)
		look_up(call, search);
	continue_lookups(call, append);
}

void append_resolve_ids(struct grpc_call *call, struct kurrent_append *append)
{
	struct map seen;

	append_lookup_free(append->lookup);
	append->lookup = memory_zeroed(1, append_lookup_bytes(append));
	map_init(&seen);
	for (uint32_t i = 0; i < append->event_count; i++) {
		append->lookup->searches[i].append = append;
		append->lookup->searches[i].free = CANDIDATES;
		append->lookup->searches[i].candidate =
			first_candidate(&seen, &append_events(append)[i]);
	}
	map_close(&seen);
	continue_lookups(call, append);
}
