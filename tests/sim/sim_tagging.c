/* With --tags, some commands give a range of stored events the tag "user:1", which other events have from the start. */
#include "base/format/feature_level.h"
#include "storage/tags/tagging.h"
#include "tests/sim/sim.h"

#define RULES     "[{\"field\": \"metadata\", \"prefix\": \"user:\"}]"
#define RANGE_MAX 60

void sim_draw_tagging(struct sim_node *leader, struct sim_append *append)
{
	struct sim *sim = leader->sim;
	const uint64_t head = store_head(leader->store.store);

	if (!sim->options.adds_tags || head == 0 ||
	    store_level(leader->store.store) < LEVEL_TAGGING || !sim_chance(sim, 30))
		return;
	const uint64_t to = sim_chance(sim, 500) ? head : sim_between(sim, 1, head);
	const uint64_t from = sim_between(sim, to > RANGE_MAX ? to - RANGE_MAX : 1, to);

	*append = (struct sim_append){.tagging = {from, to, sim_new_id(sim)}};
}

void sim_tagging_encode(struct sim *sim, const struct sim_tagging *asked, struct buffer *into)
{
	const struct tagging tagging = {.from = asked->from,
					.to = asked->to,
					.rules = span_of_string(RULES),
					.had = span_of_string("")};
	const struct expectation any = {.written = true, .stream = span_of_string(TAGGING_STREAM)};
	struct record_fields fields = {.id = sim_id_bytes(sim, asked->id),
				       .stream = any.stream,
				       .type = span_of_string(TAGGING_TYPE)};
	struct buffer data = {0};

	tagging_encode(&tagging, &data);
	fields.data = buffer_span(&data);
	command_item_add_expectation(into, &any);
	command_item_add_salted(into, &fields, asked->id);
	buffer_close(&data);
}
