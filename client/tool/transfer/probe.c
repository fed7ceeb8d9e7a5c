#include "client/tool/transfer/probe.h"

#include "base/limits.h"
#include "base/map.h"
#include "base/memory.h"
#include "client/tool/shared/tool.h"
#include "client/tool/transfer/rate_limit.h"
#include <stdio.h>

#define IMPOSSIBLE_VERSION (LIMIT_POSITION - 1)

struct probe_round {
	struct annal_error *failure;
	bool is_limited, has_found;
};

struct probe_stream {
	struct probe_round *round;
	uint64_t version;
	bool is_readable;
	bool is_complete; /* it has no deleted events, whose IDs only an append finds */
};

static bool was_read_denied; /* denials are audited, so they are not repeated */

static void note_failure(struct probe_round *round, const struct annal_error *error)
{
	struct annal_error *failure = round->failure;

	round->is_limited |= tool_rate_limit_hit(error);
	if (failure->code != ANNAL_OK)
		return;
	failure->code = error->code;
	snprintf(failure->message, sizeof failure->message, "%s", error->message);
}

static void await_responses(struct annal_client *client)
{
	while (annal_in_flight(client) > 0)
		annal_poll(client, 100);
}

/* ---- reads: a probe that they cannot decide stays open ---- */

static void note_read_failure(struct probe_round *round, const struct annal_error *error)
{
	was_read_denied |= error->code == ANNAL_ACCESS_DENIED;
	if (tool_exit_for(error->code) == TOOL_UNREACHABLE)
		note_failure(round, error);
}

static void on_stream(void *arg, enum annal_code code, const struct annal_page *page,
		      const struct annal_error *error)
{
	struct probe_stream *stream = arg;

	if (code == ANNAL_OK) {
		stream->version = page->version;
		stream->is_readable =
			span_equal_string(span_of(page->state.data, page->state.size), "live");
		stream->is_complete = stream->is_readable && page->first_version == 1;
	} else if (code == ANNAL_STREAM_NOT_FOUND) {
		stream->is_complete = true;
	} else {
		note_read_failure(stream->round, error);
	}
}

static void on_event(void *arg, enum annal_code code, const struct annal_page *page,
		     const struct annal_error *error)
{
	struct tool_probe *probe = arg;

	if (code == ANNAL_OK) {
		const struct annal_event *event = &page->events[0];

		if (!span_equal_string(span_of(event->stream.data, event->stream.size),
				       probe->stream))
			return;
		probe->position = event->position;
		probe->version = event->version;
		probe->round->has_found = true;
	} else if (code == ANNAL_NOT_FOUND && probe->state->is_complete) {
		probe->version = probe->state->version;
	} else {
		note_read_failure(probe->round, error);
		return;
	}
	probe->round = NULL;
}

static void probe_by_reading(struct annal_client *client, struct tool_probe *probes, uint32_t count,
			     struct probe_round *round)
{
	struct probe_stream *streams = memory_zeroed(count, sizeof *streams);
	struct map firsts; /* name of a stream -> index of its first probe */

	map_init(&firsts);
	for (uint32_t i = 0; i < count; i++) {
		const struct annal_read read = {.stream = probes[i].stream,
						.from = IMPOSSIBLE_VERSION,
						.limit = 1,
						.consistency = ANNAL_CONSISTENCY_LINEARIZABLE};
		uint64_t first = *map_put(&firsts, span_of_string(read.stream), i);

		probes[i].state = &streams[first];
		if (first != i || read.stream[0] == '$' || was_read_denied ||
		    round->failure->code != ANNAL_OK)
			continue;
		streams[i].round = round;
		(void)annal_read_async(client, &read, on_stream, &streams[i]);
		if (i == 0) /* without the read grant, only this read is denied */
			await_responses(client);
	}
	await_responses(client);
	for (uint32_t i = 0; i < count && round->failure->code == ANNAL_OK; i++) {
		if (probes[i].state->is_readable)
			(void)annal_read_id_async(client, probes[i].id,
						  ANNAL_CONSISTENCY_LINEARIZABLE, on_event,
						  &probes[i]);
		else if (probes[i].state->is_complete)
			probes[i].round = NULL;
	}
	await_responses(client);
	map_close(&firsts);
	memory_free(streams);
}

/* ---- appends ---- */

static void on_response(void *arg, enum annal_code code, const struct annal_append_result *result,
			const struct annal_error *error)
{
	struct tool_probe *probe = arg;

	if (code == ANNAL_OK) {
		probe->position = result->position;
		probe->version = result->version;
	} else if (code == ANNAL_WRONG_EXPECTED_VERSION && error->violations_count > 0) {
		probe->version = error->violations[0].actual;
	} else if (code != ANNAL_EVENT_ID_CONFLICT) {
		note_failure(probe->round, error);
		return;
	}
	probe->round = NULL;
}

static void send_probe(struct annal_client *client, struct tool_probe *probe)
{
	const struct annal_new_event event = {.id = probe->id, .type = "probe"};
	const struct annal_write write = {.stream = probe->stream,
					  .expect = {ANNAL_EXPECT_VERSION, IMPOSSIBLE_VERSION},
					  .events = &event,
					  .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};

	if (annal_append_async(client, &append, on_response, probe) != ANNAL_OK)
		note_failure(probe->round, annal_client_error(client));
}

/* Checks all open probes with one append. Returns true if none of their IDs is stored. */
static bool are_all_new(struct annal_client *client, const struct tool_probe *probes,
			uint32_t count)
{
	struct annal_new_event *events = memory_zeroed(count, sizeof *events);
	struct annal_write *writes = memory_zeroed(count, sizeof *writes);
	struct annal_append append = {.writes = writes};
	enum annal_code code = ANNAL_WRONG_EXPECTED_VERSION;

	for (uint32_t i = 0; i < count; i++) {
		if (probes[i].round == NULL)
			continue;
		events[i] = (struct annal_new_event){.id = probes[i].id, .type = "probe"};
		writes[append.writes_count++] =
			(struct annal_write){.stream = probes[i].stream,
					     .expect = {ANNAL_EXPECT_VERSION, IMPOSSIBLE_VERSION},
					     .events = &events[i],
					     .events_count = 1};
	}
	while (append.writes_count > 0) {
		code = annal_append(client, &append, NULL);
		if (code != ANNAL_OVERLOADED || !tool_rate_limit_hit(annal_client_error(client)))
			break;
	}
	memory_free(events);
	memory_free(writes);
	return code == ANNAL_WRONG_EXPECTED_VERSION;
}

static void probe_by_appending(struct annal_client *client, struct tool_probe *probes,
			       uint32_t count, struct probe_round *round)
{
	do {
		*round->failure = (struct annal_error){0};
		round->is_limited = false;
		for (uint32_t i = 0; i < count; i++)
			if (probes[i].round != NULL)
				send_probe(client, &probes[i]);
		await_responses(client);
	} while (round->is_limited);
}

enum annal_code tool_probe_all(struct annal_client *client, struct tool_probe *probes,
			       uint32_t count, bool expects_none, struct annal_error *failure)
{
	struct probe_round round = {.failure = failure};

	*failure = (struct annal_error){0};
	for (uint32_t i = 0; i < count; i++)
		probes[i] = (struct tool_probe){
			.stream = probes[i].stream, .id = probes[i].id, .round = &round};
	probe_by_reading(client, probes, count, &round);
	if (failure->code == ANNAL_OK &&
	    (!expects_none || round.has_found || !are_all_new(client, probes, count)))
		probe_by_appending(client, probes, count, &round);
	for (uint32_t i = 0; i < count; i++)
		probes[i].round = NULL;
	return failure->code;
}
