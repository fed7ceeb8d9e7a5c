#include "client/tool/transfer/probe.h"

#include "base/limits.h"
#include "base/memory.h"
#include "client/tool/shared/tool.h"
#include "client/tool/transfer/rate_limit.h"
#include <stdio.h>

#define IMPOSSIBLE_VERSION (LIMIT_POSITION - 1)

struct probe_round {
	struct annal_error *failure;
	bool is_limited;
};

static void note_failure(struct tool_probe *probe, const struct annal_error *error)
{
	struct probe_round *round = probe->round;
	struct annal_error *failure = round->failure;

	probe->code = error->code;
	snprintf(probe->message, sizeof probe->message, "%s", error->message);
	round->is_limited |= tool_rate_limit_hit(error);
	if (failure->code != ANNAL_OK && tool_exit_for(error->code) != TOOL_UNREACHABLE)
		return;
	failure->code = error->code;
	snprintf(failure->message, sizeof failure->message, "%s", error->message);
}

static void on_response(void *arg, enum annal_code code, const struct annal_append_result *result,
			const struct annal_error *error)
{
	struct tool_probe *probe = arg;

	if (code == ANNAL_OK) {
		probe->position = result->position;
		probe->version = result->version;
	} else if (code == ANNAL_WRONG_EXPECTED_VERSION && error->violations_count > 0) {
		probe->version = error->violations[0].actual;
	} else {
		note_failure(probe, error);
		return;
	}
	probe->code = ANNAL_OK;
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
		note_failure(probe, annal_client_error(client));
}

enum annal_code tool_probe_all(struct annal_client *client, struct tool_probe *probes,
			       uint32_t count, struct annal_error *failure)
{
	struct probe_round round = {.failure = failure};

	for (uint32_t i = 0; i < count; i++) {
		probes[i].position = probes[i].version = 0;
		probes[i].round = &round;
	}
	do {
		*failure = (struct annal_error){0};
		round.is_limited = false;
		for (uint32_t i = 0; i < count; i++)
			if (probes[i].round != NULL)
				send_probe(client, &probes[i]);
		while (annal_in_flight(client) > 0)
			annal_poll(client, 100);
	} while (round.is_limited);
	for (uint32_t i = 0; i < count; i++)
		probes[i].round = NULL;
	return failure->code;
}

bool tool_probe_together(struct annal_client *client, struct tool_probe *probes, uint32_t count)
{
	struct annal_new_event *events = memory_zeroed(count, sizeof *events);
	struct annal_write *writes = memory_zeroed(count, sizeof *writes);
	const struct annal_append append = {.writes = writes, .writes_count = count};

	for (uint32_t i = 0; i < count; i++) {
		events[i] = (struct annal_new_event){.id = probes[i].id, .type = "probe"};
		writes[i] =
			(struct annal_write){.stream = probes[i].stream,
					     .expect = {ANNAL_EXPECT_VERSION, IMPOSSIBLE_VERSION},
					     .events = &events[i],
					     .events_count = 1};
	}
	struct annal_append_result result;
	enum annal_code code;

	do
		code = annal_append(client, &append, &result);
	while (code == ANNAL_OVERLOADED && tool_rate_limit_hit(annal_client_error(client)));
	memory_free(events);
	memory_free(writes);
	for (uint32_t i = 0; i < count && code == ANNAL_OK; i++)
		probes[i].position = result.first_position + i;
	return code == ANNAL_OK || code == ANNAL_WRONG_EXPECTED_VERSION;
}
