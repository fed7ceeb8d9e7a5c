/*
 * With --tags, some commands give a range of stored events the tag "user:1", which other events have from the start. Other items
 * replace the kept rules, which give new events that tag, miss them, or reject them.
 */
#include "base/format/feature_level.h"
#include "base/mp.h"
#include "storage/tags/tagging.h"
#include "tests/sim/sim.h"

#define RULES     "[{\"field\": \"metadata\", \"prefix\": \"user:\"}]"
#define RANGE_MAX 60

/* A set of rules has a bit for each. No event has the field `metadata.absent`. */
enum { RULE_TAGS, RULE_MISSES, RULE_REJECTS, RULE_COUNT };
enum { TYPE_CHANGED = 1, TYPE_MOVED, TYPE_CLOSED };

static const char *const kept_rules[RULE_COUNT] = {
	"{\"types\":[\"Changed\",\"Moved\"],\"field\":\"metadata\",\"prefix\":\"user:\"}",
	"{\"types\":[\"Moved\"],\"field\":\"metadata.absent\",\"prefix\":\"never:\"}",
	"{\"types\":[\"Closed\"],\"field\":\"metadata.absent\",\"prefix\":\"never:\"}"};

unsigned sim_model_tags(const struct sim_stored *stored, uint64_t head)
{
	unsigned added = stored->tagged != 0 && stored->tagged <= head ? 1u << SIM_ADDED_TAG : 0;

	return stored->erased != 0 && stored->erased <= head ? 0 : stored->tags | added;
}

static bool has_rule(unsigned rules, unsigned rule)
{
	return (rules >> rule & 1) != 0;
}

unsigned sim_kept_tags(unsigned rules, const struct sim_event_asked *event)
{
	const bool gains = has_rule(rules, RULE_TAGS) &&
			   (event->type == TYPE_CHANGED || event->type == TYPE_MOVED);

	return event->tags | (gains ? 1u << SIM_ADDED_TAG : 0);
}

bool sim_kept_rejects(unsigned rules, const struct sim_append *append, struct sim_decided *decided)
{
	for (unsigned i = 0; has_rule(rules, RULE_REJECTS) && i < append->event_count; i++)
		if (append->events[i].type == TYPE_CLOSED)
			decided->code = STATUS_INVALID_ARGUMENT;
	return decided->code != STATUS_OK;
}

void sim_draw_kept_rules(struct sim_node *leader, struct sim_append *append)
{
	struct sim *sim = leader->sim;

	if (!sim->options.adds_tags || store_level(leader->store.store) < LEVEL_KEPT_RULES ||
	    !sim_chance(sim, 20))
		return;
	const unsigned rules = (unsigned)sim_between(sim, 0, (1u << RULE_COUNT) - 1);

	*append = (struct sim_append){
		.tagging = {.id = sim_new_id(sim), .keeps = true, .rules = rules}};
}

static void encode_kept_rules(unsigned rules, struct buffer *into)
{
	mp_write_array(into, 2);
	mp_write_u64(into, RULE_COUNT + 1);
	mp_write_array(into, (uint32_t)__builtin_popcount(rules));
	for (unsigned rule = 0; rule < RULE_COUNT; rule++) {
		if (!has_rule(rules, rule))
			continue;
		mp_write_array(into, 5);
		mp_write_u64(into, rule + 1);
		mp_write_u64(into, 0);
		mp_write_bool(into, rule != RULE_MISSES);
		mp_write_bool(into, false);
		mp_write_string(into, kept_rules[rule]);
	}
}

void sim_draw_tagging(struct sim_node *leader, struct sim_append *append)
{
	struct sim *sim = leader->sim;
	const uint64_t head = store_head(leader->store.store);

	if (!sim->options.adds_tags || head == 0 ||
	    store_level(leader->store.store) < LEVEL_TAGGING || !sim_chance(sim, 30))
		return;
	const uint64_t to = sim_chance(sim, 500) ? head : sim_between(sim, 1, head);
	const uint64_t from = sim_between(sim, to > RANGE_MAX ? to - RANGE_MAX : 1, to);

	*append = (struct sim_append){.tagging = {.from = from, .to = to, .id = sim_new_id(sim)}};
}

void sim_tagging_encode(struct sim *sim, const struct sim_tagging *asked, struct buffer *into)
{
	const struct tagging tagging = {.from = asked->from,
					.to = asked->to,
					.rules = span_of_string(RULES),
					.had = span_of_string("")};
	const struct expectation any = {
		.written = true,
		.stream = span_of_string(sim_stream_name(SIM_TAGGINGS + asked->keeps))};
	struct record_fields fields = {
		.id = sim_id_bytes(sim, asked->id),
		.stream = any.stream,
		.type = span_of_string(sim_type_name(SIM_TYPE_TAGGED + asked->keeps))};
	struct buffer data = {0};

	if (asked->keeps)
		encode_kept_rules(asked->rules, &data);
	else
		tagging_encode(&tagging, &data);
	fields.data = buffer_span(&data);
	command_item_add_expectation(into, &any);
	command_item_add_salted(into, &fields, asked->id);
	buffer_close(&data);
}
