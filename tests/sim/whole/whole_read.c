/* Reads pages of the log and of streams with each consistency. A page must be exactly what the model has at its head. */
#include "tests/sim/whole/whole.h"

#define FINAL_PAGE 500
#define FINAL_MS   20000

/* What a page must not be behind. */
struct floors {
	uint64_t head, version;
};

static enum annal_consistency draw_consistency(const struct whole_client *client)
{
	static const enum annal_consistency kinds[] = {
		ANNAL_CONSISTENCY_SESSION, ANNAL_CONSISTENCY_SESSION,
		ANNAL_CONSISTENCY_LINEARIZABLE, ANNAL_CONSISTENCY_LOCAL};

	return kinds[os_between(client->reads_only ? 1 : 0, client->reads_only ? 2 : 3)];
}

/* Clients that only read do so often, so none of their calls may wait for long. */
static uint32_t draw_timeout(const struct whole_client *client)
{
	return client->reads_only ? (uint32_t)os_between(30, 300) : client_draw_timeout(client);
}

static uint32_t draw_limit(const struct whole_client *client)
{
	return (uint32_t)os_between(1, os_chance(client->reads_only ? 950 : 500) ? 8 : 700);
}

static const char *name_of(enum annal_consistency consistency)
{
	return consistency == ANNAL_CONSISTENCY_SESSION        ? "a read in a session"
	       : consistency == ANNAL_CONSISTENCY_LINEARIZABLE ? "a linearizable read"
							       : "a local read";
}

static struct floors floors_of(const struct whole_client *client,
			       enum annal_consistency consistency, uint32_t stream)
{
	if (consistency == ANNAL_CONSISTENCY_SESSION)
		return (struct floors){client->floor, client->stream_floor[stream]};
	if (consistency == ANNAL_CONSISTENCY_LINEARIZABLE)
		return (struct floors){model.floor, model.stream_floor[stream]};
	return (struct floors){0};
}

static void learn(struct whole_client *client, enum annal_consistency consistency, uint64_t head)
{
	static const enum whole_seen seen[] = {
		[ANNAL_CONSISTENCY_SESSION] = WHOLE_SEEN_SESSION,
		[ANNAL_CONSISTENCY_LOCAL] = WHOLE_SEEN_LOCAL,
		[ANNAL_CONSISTENCY_LINEARIZABLE] = WHOLE_SEEN_LINEARIZABLE,
	};

	whole_saw(seen[consistency]);
	if (consistency != ANNAL_CONSISTENCY_LOCAL)
		whole_raise(&client->floor, head);
	if (consistency == ANNAL_CONSISTENCY_LINEARIZABLE)
		whole_raise(&model.floor, head);
}

static void read_failed(const struct whole_client *client, const struct annal_error *error)
{
	if (whole_is_transient(error->code) && !client->final)
		whole_saw(WHOLE_SEEN_READ_FAILED);
	else
		os_violation("a read failed with %s: %.200s", annal_code_name(error->code),
			     error->message);
}

static bool check_head(const char *who, uint64_t head, const struct floors *floors)
{
	if (head < floors->head || head > model.head)
		os_violation("%s is of position %" PRIu64 ", but %" PRIu64
			     " had been seen before it was sent and the log ends at %" PRIu64,
			     who, head, floors->head, model.head);
	model_check_atomic(who, head);
	return !os.violated;
}

/* ---- the whole log, or a query ---- */

static void check_log_page(const struct annal_read *read, unsigned kind, uint32_t name,
			   const struct annal_page *page, const char *who)
{
	uint64_t head = page->head;
	uint64_t low = read->from;
	uint64_t high = page->end ? head : page->next - 1;
	size_t taken = 0;

	if (read->backward) {
		low = page->end ? 1 : page->next + 1;
		high = read->from == 0 || read->from > head ? head : read->from;
	}
	for (uint64_t i = low; i <= high && i <= head && !os.violated; i++) {
		uint64_t position = read->backward ? high - (i - low) : i;
		bool is_next = taken < page->count && page->events[taken].position == position;
		bool is_readable = model_matches(kind, name, position, head) &&
				   model_is_visible(position, head);

		if (is_next && model_may_match(kind, name, position, head) &&
		    model_is_visible(position, head))
			model_check_event(who, &page->events[taken++], head);
		else if (is_next)
			break;
		/* An erasure after the head may already have taken the tag. */
		else if (is_readable && model_matches(kind, name, position, model.head))
			os_violation("%s of query %u/%u at head %" PRIu64
				     " lacks position %" PRIu64,
				     who, kind, name, head, position);
	}
	if (taken < page->count)
		os_violation("%s of query %u/%u at head %" PRIu64 " has position %" PRIu64
			     ", which does not belong there",
			     who, kind, name, head, page->events[taken].position);
}

/* Returns where the next page begins, or 0 if there is none. */
static uint64_t read_log(struct whole_client *client, const struct annal_read *read, unsigned kind,
			 uint32_t name)
{
	struct annal_client *handle = client_handle(client);
	struct floors floors = floors_of(client, read->consistency, 0);
	const char *who = name_of(read->consistency);
	uint64_t began = os.now;
	struct annal_page *page = NULL;
	enum annal_code code = annal_read(handle, read, &page);

	whole_check_time(who, began, read->timeout_ms);
	os_record(code == ANNAL_OK ? page->head : (uint64_t)code << 32);
	if (code != ANNAL_OK) {
		read_failed(client, annal_client_error(handle));
		return 0;
	}
	if (check_head(who, page->head, &floors))
		check_log_page(read, kind, name, page, who);
	learn(client, read->consistency, page->head);
	uint64_t next = page->end ? 0 : page->next;

	annal_page_free(page);
	return next;
}

/* ---- a stream ---- */

static void check_stream_page(const struct annal_read *read, uint32_t stream,
			      const struct annal_page *page, const char *who)
{
	const struct whole_state *state = model_state(stream, page->head);
	uint64_t first = model_first_visible(state);
	uint64_t low = !read->backward && read->from > first ? read->from : first;
	uint64_t high = read->backward && read->from != 0 && read->from < state->version
				? read->from
				: state->version;
	uint64_t count = high >= low ? high - low + 1 : 0;

	if (page->version != state->version || page->first_version != first ||
	    !span_equal_string(span_of(page->state.data, page->state.size),
			       model_life_name(state->life)))
		os_violation("%s of %s at head %" PRIu64 " has versions %" PRIu64 " to %" PRIu64
			     ", the model %" PRIu64 " to %" PRIu64 " of a stream that is %s",
			     who, read->stream, page->head, page->first_version, page->version,
			     first, state->version, model_life_name(state->life));
	if (page->count > count || (page->end && page->count < count))
		os_violation("%s of %s at head %" PRIu64 " has %zu events, the model %" PRIu64, who,
			     read->stream, page->head, page->count, count);
	for (size_t i = 0; i < page->count && !os.violated; i++) {
		uint64_t version = read->backward ? high - i : low + i;

		if (page->events[i].position != model_position(stream, version))
			os_violation("%s of %s has version %" PRIu64 " in the place of %" PRIu64,
				     who, read->stream, page->events[i].version, version);
		model_check_event(who, &page->events[i], page->head);
	}
}

static void read_stream(struct whole_client *client, const struct annal_read *read, uint32_t stream)
{
	struct annal_client *handle = client_handle(client);
	struct floors floors = floors_of(client, read->consistency, stream);
	const char *who = name_of(read->consistency);
	uint64_t began = os.now;
	struct annal_page *page = NULL;
	enum annal_code code = annal_read(handle, read, &page);
	uint64_t version = code == ANNAL_OK ? page->version : 0;

	whole_check_time(who, began, read->timeout_ms);
	os_record(code == ANNAL_OK ? version : (uint64_t)code << 32);
	if (code != ANNAL_OK && code != ANNAL_STREAM_NOT_FOUND) {
		read_failed(client, annal_client_error(handle));
		return;
	}
	whole_raise(&floors.version, model_state(stream, floors.head)->version);
	if (version < floors.version)
		os_violation("%s of %s sees version %" PRIu64 ", but %" PRIu64
			     " had been seen before it was sent",
			     who, read->stream, version, floors.version);
	if (code != ANNAL_OK)
		return;
	if (check_head(who, page->head, &floors))
		check_stream_page(read, stream, page, who);
	learn(client, read->consistency, page->head);
	client->guess[stream] = version;
	annal_page_free(page);
}

/* ---- the workload ---- */

void client_read(struct whole_client *client)
{
	struct annal_read read = {0};

	read.backward = os_chance(500);
	read.limit = draw_limit(client);
	read.consistency = draw_consistency(client);
	read.timeout_ms = draw_timeout(client);
	if (os_chance(500)) {
		unsigned kind = os_chance(300) ? 0 : (unsigned)os_between(1, WHOLE_QUERIES - 1);
		uint32_t name = model_draw_query_name(kind);

		read.query = model_query(kind, name);
		if (!read.backward || os_chance(500))
			read.from = os_between(1, client->floor + 1);
		(void)read_log(client, &read, kind, name);
		return;
	}
	uint32_t stream = model_draw_stream(250);

	read.stream = model.streams[stream].name;
	if (os_chance(500))
		read.from = os_between(1, model_state(stream, client->floor)->version + 1);
	read_stream(client, &read, stream);
}

void client_read_all(struct whole_client *client)
{
	struct annal_read read = {.from = 1, .limit = FINAL_PAGE, .timeout_ms = FINAL_MS};

	while (read.from != 0 && !os.violated)
		read.from = read_log(client, &read, WHOLE_QUERY_ALL, 0);
	read.limit = 1;
	for (uint32_t i = 0; i < model.streams_count && !os.violated; i++) {
		read.stream = model.streams[i].name;
		read_stream(client, &read, i);
	}
}
