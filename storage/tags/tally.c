#include "storage/tags/tally.h"

#include "base/text.h"

static void copy_names(struct map *into, const struct map *names)
{
	for (uint32_t i = 0; i < names->count; i++)
		(void)map_put(into, map_key(names, &names->entries[i]), TAG_NAME_UNSEEN);
}

void tally_begin(struct tag_report *report, const struct tag_rules *rules)
{
	report->count = rules->count;
	for (uint32_t i = 0; i < rules->count; i++) {
		struct tag_tally *tally = &report->rules[i];

		buffer_append_span(&tally->field, buffer_span(&rules->all[i].field));
		buffer_append_span(&tally->prefix, buffer_span(&rules->all[i].prefix));
		copy_names(&tally->types, &rules->all[i].types);
		copy_names(&tally->categories, &rules->all[i].categories);
	}
}

static void note_seen(struct map *names, struct span name, const struct tag_result *result)
{
	uint64_t *state = names->count > 0 ? map_get(names, name) : NULL;

	if (state != NULL && *state != TAG_NAME_WITH_VALUE)
		*state = result->has_value ? TAG_NAME_WITH_VALUE : TAG_NAME_SEEN;
}

void tally_event(struct tag_report *report, const struct tagger *tagger)
{
	const struct record *event = &tagger->tagged;
	const struct span category = text_category(event->stream);

	for (uint32_t i = 0; i < report->count; i++) {
		const struct tag_result *result = &tagger->results[i];
		struct tag_tally *tally = &report->rules[i];

		note_seen(&tally->types, event->type, result);
		note_seen(&tally->categories, category, result);
		tally->events[result->outcome]++;
		tally->has_value |= result->has_value;
		if (result->outcome == TAG_MISSED)
			tag_tally_add_miss(tally, event->position, event->type,
					   span_of_string(result->problem));
	}
}
