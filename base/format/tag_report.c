#include "base/format/tag_report.h"

#include "base/file.h"
#include "base/mp.h"
#include "base/mp_tree.h"
#include "base/text.h"

#include <inttypes.h>
#include <stdio.h>

#define MISSES_SHOWN 10u
#define REASONS_MAX  64u /* more than the tagger has */
#define SHOWN_BYTES  260 /* of a name */

struct miss {
	uint64_t position;
	uint64_t count; /* of the misses with this reason; only in `reasons` */
	char type[SHOWN_BYTES], reason[SHOWN_BYTES];
};

static const char *const outcome_keys[TAG_OUTCOMES] = {[TAG_ERASED] = "erased",
						       [TAG_NO_VALUE] = "without_value",
						       [TAG_PRESENT] = "already_tagged",
						       [TAG_ADDED] = "tagged",
						       [TAG_MISSED] = "missed"};
static const char *const name_states[] = {[TAG_NAME_UNSEEN] = "unseen",
					  [TAG_NAME_SEEN] = "seen",
					  [TAG_NAME_WITH_VALUE] = "has_value"};

static uint32_t count_of(const struct buffer *misses)
{
	return (uint32_t)(misses->size / sizeof(struct miss));
}

void tag_report_close(struct tag_report *report)
{
	while (report->count > 0) {
		struct tag_tally *tally = &report->rules[--report->count];

		buffer_close(&tally->field);
		buffer_close(&tally->prefix);
		map_close(&tally->types);
		map_close(&tally->categories);
		buffer_close(&tally->misses);
		buffer_close(&tally->reasons);
	}
}

static void add_example(struct buffer *misses, uint32_t most, uint64_t position, struct span type,
			struct span reason, uint64_t count)
{
	if (count_of(misses) == most)
		return;
	struct miss miss = {.position = position, .count = count};

	text_copy_name(type, miss.type, sizeof miss.type);
	text_copy_name(reason, miss.reason, sizeof miss.reason);
	buffer_append(misses, &miss, sizeof miss);
}

static void add_reason(struct tag_tally *tally, uint64_t position, struct span type,
		       struct span reason, uint64_t count)
{
	struct miss *reasons = (void *)tally->reasons.data;

	for (uint32_t i = 0; i < count_of(&tally->reasons); i++)
		if (span_equal_string(reason, reasons[i].reason)) {
			reasons[i].count += count;
			return;
		}
	add_example(&tally->reasons, REASONS_MAX, position, type, reason, count);
}

void tag_tally_add_miss(struct tag_tally *tally, uint64_t position, struct span type,
			struct span reason)
{
	add_example(&tally->misses, MISSES_SHOWN, position, type, reason, 0);
	add_reason(tally, position, type, reason, 1);
}

uint64_t tag_report_total(const struct tag_report *report, enum tag_outcome outcome)
{
	uint64_t total = 0;

	for (uint32_t i = 0; i < report->count; i++)
		total += report->rules[i].events[outcome];
	return total;
}

/* ---- on the wire ---- */

static void put_names(struct buffer *into, const char *key, const struct map *names)
{
	mp_put_array(into, key, names->count);
	for (uint32_t i = 0; i < names->count; i++) {
		mp_write_map(into, 2);
		mp_put_str(into, "name", map_key(names, &names->entries[i]));
		mp_put_string(into, "state", name_states[names->entries[i].value]);
	}
}

static void put_misses(struct buffer *into, const char *key, const struct buffer *list)
{
	const struct miss *misses = (const void *)list->data;

	mp_put_array(into, key, count_of(list));
	for (uint32_t i = 0; i < count_of(list); i++) {
		mp_write_map(into, 3U + (misses[i].count > 0));
		mp_put_u64(into, "position", misses[i].position);
		mp_put_string(into, "type", misses[i].type);
		mp_put_string(into, "reason", misses[i].reason);
		if (misses[i].count > 0)
			mp_put_u64(into, "count", misses[i].count);
	}
}

void tag_report_encode(const struct tag_report *report, struct buffer *into)
{
	mp_write_array(into, report->count);
	for (uint32_t i = 0; i < report->count; i++) {
		const struct tag_tally *tally = &report->rules[i];

		mp_write_map(into, 9 + TAG_OUTCOMES - TAG_ERASED);
		mp_put_str(into, "field", buffer_span(&tally->field));
		mp_put_str(into, "prefix", buffer_span(&tally->prefix));
		for (int outcome = TAG_ERASED; outcome < TAG_OUTCOMES; outcome++)
			mp_put_u64(into, outcome_keys[outcome], tally->events[outcome]);
		mp_put_bool(into, "has_value", tally->has_value);
		put_names(into, "types", &tally->types);
		put_names(into, "categories", &tally->categories);
		put_misses(into, "misses", &tally->misses);
		put_misses(into, "reasons", &tally->reasons);
		mp_put_u64(into, "masked", tally->masked);
		mp_put_u64(into, "placeholders", tally->placeholders);
	}
}

static struct span text_of(const msgpack_object *map, const char *key)
{
	struct span text;

	return mp_str(mp_get(map, key), &text) ? text : span_of_string("");
}

static uint64_t number_of(const msgpack_object *map, const char *key)
{
	uint64_t number;

	return mp_u64(mp_get(map, key), &number) ? number : 0;
}

static void merge_names(struct map *names, const msgpack_object *list)
{
	for (uint32_t i = 0; i < mp_count(list); i++) {
		uint64_t *known = map_put(names, text_of(mp_at(list, i), "name"), TAG_NAME_UNSEEN);

		for (uint64_t state = *known + 1; state <= TAG_NAME_WITH_VALUE; state++)
			if (span_equal_string(text_of(mp_at(list, i), "state"), name_states[state]))
				*known = state;
	}
}

static void merge_rule(struct tag_tally *tally, const msgpack_object *rule)
{
	const msgpack_object *misses = mp_get(rule, "misses");
	const msgpack_object *reasons = mp_get(rule, "reasons");
	bool has_value;

	if (tally->field.size == 0) {
		buffer_append_span(&tally->field, text_of(rule, "field"));
		buffer_append_span(&tally->prefix, text_of(rule, "prefix"));
	}
	for (int outcome = TAG_ERASED; outcome < TAG_OUTCOMES; outcome++)
		tally->events[outcome] += number_of(rule, outcome_keys[outcome]);
	tally->has_value |= mp_bool(mp_get(rule, "has_value"), &has_value) && has_value;
	merge_names(&tally->types, mp_get(rule, "types"));
	merge_names(&tally->categories, mp_get(rule, "categories"));
	for (uint32_t i = 0; i < mp_count(misses); i++) {
		const msgpack_object *miss = mp_at(misses, i);

		add_example(&tally->misses, MISSES_SHOWN, number_of(miss, "position"),
			    text_of(miss, "type"), text_of(miss, "reason"), 0);
	}
	for (uint32_t i = 0; i < mp_count(reasons); i++) {
		const msgpack_object *miss = mp_at(reasons, i);

		add_reason(tally, number_of(miss, "position"), text_of(miss, "type"),
			   text_of(miss, "reason"), number_of(miss, "count"));
	}
	tally->masked += number_of(rule, "masked");
	tally->placeholders += number_of(rule, "placeholders");
}

bool tag_report_merge(struct tag_report *report, struct span response)
{
	MP_UNPACK(map, response);
	const msgpack_object *rules = mp_get(map, "rules");
	const uint32_t count = mp_count(rules);

	if (count == 0 || count > LIMIT_TAG_RULES || (report->count > 0 && report->count != count))
		return false;
	report->count = count;
	for (uint32_t i = 0; i < count; i++)
		merge_rule(&report->rules[i], mp_at(rules, i));
	return true;
}

/* ---- for people ---- */

void tag_report_print(const struct tag_report *report)
{
	char field[SHOWN_BYTES];

	for (uint32_t i = 0; i < report->count; i++) {
		const struct tag_tally *tally = &report->rules[i];
		const struct miss *misses = (const void *)tally->misses.data;
		const struct miss *reasons = (const void *)tally->reasons.data;
		const uint64_t *events = tally->events;

		text_copy_name(buffer_span(&tally->field), field, sizeof field);
		printf("rule %" PRIu32 " (%s): %" PRIu64 " tagged, %" PRIu64
		       " already tagged, %" PRIu64 " erased, %" PRIu64 " without a value, %" PRIu64
		       " missed\n",
		       i + 1, field, events[TAG_ADDED], events[TAG_PRESENT], events[TAG_ERASED],
		       events[TAG_NO_VALUE], events[TAG_MISSED]);
		for (uint32_t k = 0; k < count_of(&tally->misses); k++)
			printf("  position %" PRIu64 " (%s): %s\n", misses[k].position,
			       misses[k].type, misses[k].reason);
		for (uint32_t k = 0; k < count_of(&tally->reasons); k++)
			printf("  in total, %" PRIu64 " like position %" PRIu64 " (%s): %s\n",
			       reasons[k].count, reasons[k].position, reasons[k].type,
			       reasons[k].reason);
	}
	file_flush_stdout();
}

static bool check_names(const char *program, uint32_t number, const char *kind,
			const struct map *names)
{
	char shown[SHOWN_BYTES];
	bool is_good = true;

	for (uint32_t i = 0; i < names->count; i++) {
		if (names->entries[i].value == TAG_NAME_WITH_VALUE)
			continue;
		text_copy_name(map_key(names, &names->entries[i]), shown, sizeof shown);
		if (names->entries[i].value == TAG_NAME_UNSEEN)
			fprintf(stderr,
				"%s: rule %" PRIu32
				": no event has the %s '%s'; correct the name, or remove it\n",
				program, number, kind, shown);
		else
			fprintf(stderr,
				"%s: rule %" PRIu32
				" finds a usable value in no event of the %s '%s'; check its "
				"field, types and categories, or remove the name\n",
				program, number, kind, shown);
		is_good = false;
	}
	return is_good;
}

static bool check_misses(const struct tag_tally *tally, const char *program, uint32_t number,
			 bool allows_missed)
{
	if (tally->events[TAG_MISSED] > 0 && !allows_missed) {
		fprintf(stderr,
			"%s: rule %" PRIu32
			" misses events, which no condition or erasure would find by the tag. "
			"Correct or narrow the rule, set \"optional\": true if the field may be "
			"absent, or pass --allow-missed\n",
			program, number);
		return false;
	}
	return true;
}

static bool check_rule(const struct tag_tally *tally, const char *program, uint32_t number,
		       bool allows_missed)
{
	const bool has_types = check_names(program, number, "type", &tally->types);

	if (!check_names(program, number, "category", &tally->categories) || !has_types)
		return false;
	if (!tally->has_value)
		fprintf(stderr,
			"%s: rule %" PRIu32
			" finds a usable value in no event; correct its field, which is "
			"case-sensitive, or remove the rule\n",
			program, number);
	return tally->has_value && check_misses(tally, program, number, allows_missed);
}

bool tag_report_check_misses(const struct tag_report *report, const char *program,
			     bool allows_missed)
{
	bool is_good = true;

	for (uint32_t i = 0; i < report->count; i++)
		is_good &= check_misses(&report->rules[i], program, i + 1, allows_missed);
	return is_good;
}

bool tag_report_check(const struct tag_report *report, const char *program, bool allows_missed)
{
	bool is_good = true;

	for (uint32_t i = 0; i < report->count; i++)
		is_good &= check_rule(&report->rules[i], program, i + 1, allows_missed);
	return is_good;
}
