/*
 * Rule 8: adds the tags of the kept rules to an append's events, or rejects the append.
 *
 * An event that gains a tag is encoded again, with its seal, into machine->tagged. That buffer is separate from `rewritten`,
 * because growing the latter would move records that other writes point to.
 */
#include "storage/decide/machine_inside.h"

#include "base/format/timer.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/tags/tagging.h"

#include <inttypes.h>
#include <stdio.h>

static_assert(LIMIT_ENTRY_BYTES_MAX == 9 * MIB, "the message says so");

static void reject_too_large(struct outcome *outcome, uint32_t limit, uint64_t size,
			     const char *message)
{
	*outcome =
		(struct outcome){.code = STATUS_TOO_LARGE, .limit = limit, .size = (uint32_t)size};
	snprintf(outcome->message, sizeof outcome->message, "%s", message);
}

static void reject_missed(const struct machine *machine, uint32_t event, uint32_t rule,
			  struct outcome *outcome)
{
	const struct kept_rules *set = machine->view.tag_rules;
	const struct tag_result *result = &machine->tagger.results[rule];
	char type[48], field[64];

	text_copy_name(machine->tagger.tagged.type, type, sizeof type);
	text_copy_name(buffer_span(&set->rules.all[rule].field), field, sizeof field);
	*outcome = (struct outcome){.code = STATUS_INVALID_ARGUMENT,
				    .is_about_events = true,
				    .tag_rule = set->kept[rule].id,
				    .event_index = event};
	if (result->unfit != NULL)
		snprintf(outcome->message, sizeof outcome->message,
			 "event %u (%s) cannot get a tag from %s (rule %" PRIu64
			 "): %s; split or correct the event",
			 event, type, field, set->kept[rule].id, result->unfit);
	else
		snprintf(outcome->message, sizeof outcome->message,
			 "event %u (%s) gets no tag from %s, which strict tag rule %" PRIu64
			 " requires: %s; set it, or keep an optional rule and `annal tag stop` "
			 "this one",
			 event, type, field, set->kept[rule].id, result->problem);
}

/* Returns whether the writer, or another rule in place of this one, has given the event a tag with the rule's prefix. */
static bool has_prefix(const struct machine *machine, const struct record *sent, uint32_t rule)
{
	const struct span prefix = buffer_span(&machine->view.tag_rules->rules.all[rule].prefix);
	const struct tagger *tagger = &machine->tagger;
	const struct record *event = tagger->results[rule].has_value ? sent : &tagger->tagged;

	for (uint32_t i = 0; prefix.size > 0 && i < event->tag_count; i++)
		if (span_begins_with(event->tags[i], prefix))
			return true;
	return false;
}

static void add_miss(struct machine *machine, const struct machine_miss *miss)
{
	struct machine_miss *misses = ARRAY(machine->misses, struct machine_miss);

	for (uint32_t i = 0; i < COUNT(machine->misses, struct machine_miss); i++)
		if (misses[i].index == miss->index && misses[i].has_prefix == miss->has_prefix) {
			misses[i].count++;
			return;
		}
	buffer_append(&machine->misses, miss, sizeof *miss);
}

/*
 * A strict rule without types must not stop timers and links, whose payloads the application does not choose. A firing
 * that any rule rejected would hold up all later timers.
 */
static bool rejects_miss(const struct machine *machine, const struct record *sent, uint32_t rule)
{
	const struct kept_rules *set = machine->view.tag_rules;
	const bool is_exempt =
		set->rules.all[rule].types.count == 0 &&
		(span_extends(sent->type, "annal.") || span_equal_string(sent->type, "$>"));

	if (machine->rules.exempts_firings && span_equal_string(sent->type, TIMER_DUE))
		return false;
	return (set->kept[rule].is_strict && !is_exempt) ||
	       (machine->rules.rejects_unfit_tags && machine->tagger.results[rule].unfit != NULL);
}

/* Counts the event that the tagger has just processed if a rule missed it. Returns false if that rejects the append. */
static bool note_misses(struct machine *machine, const struct record *sent, uint32_t event,
			struct machine_decision *made)
{
	const struct kept_rules *set = machine->view.tag_rules;
	bool is_missed = false;

	for (uint32_t i = 0; i < set->rules.count; i++) {
		if (machine->tagger.results[i].outcome != TAG_MISSED)
			continue;
		if (rejects_miss(machine, sent, i)) {
			reject_missed(machine, event, i, &made->outcome);
			return false;
		}
		add_miss(machine,
			 &(struct machine_miss){.index = i,
						.count = 1,
						.has_prefix = has_prefix(machine, sent, i),
						.position = machine->head + 1 + event,
						.problem = machine->tagger.results[i].problem});
		is_missed = true;
	}
	made->misses.count += is_missed;
	return true;
}

/* Leaves write->bytes NULL until the buffer has stopped growing. */
static void encode_tagged(struct machine *machine, struct machine_write *write)
{
	buffer_append(&machine->tagged, write->bytes - write->seal, write->seal);
	const size_t begin = machine->tagged.size;

	tagging_append_event(&machine->tagger, &machine->tagged);
	write->size = (uint32_t)(machine->tagged.size - begin);
	write->bytes = NULL;
}

/* Returns false if the append is rejected. */
static bool tag_events(struct machine *machine, struct machine_decision *made)
{
	struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	const struct kept_rules *set = machine->view.tag_rules;
	struct tagger *tagger = &machine->tagger;
	uint64_t bytes = 0;

	tagger->has_priorities = machine->rules.tag_rules_have_priorities;
	tagger->strict_rules = 0;
	for (uint32_t i = 0; i < set->rules.count; i++)
		tagger->strict_rules |= (uint64_t)set->kept[i].is_strict << i;
	tagger->work = 0;
	tagger->work_max = LIMIT_TAG_WORK_BYTES;
	for (uint32_t i = 0; i < COUNT(machine->writes, struct machine_write); i++) {
		struct record event;
		const int rc = record_parse(span_of(writes[i].bytes, writes[i].size), &event);

		ASSERT(rc == 0);
		if (!tagger_is_event(&event))
			continue;
		const bool gains = tagger_apply(tagger, &set->rules, &event, false);

		if (tagger->work > tagger->work_max) {
			reject_too_large(&made->outcome, LIMIT_TAG_WORK_BYTES, tagger->work,
					 "the kept tag rules would take too long for this append; "
					 "send fewer events, or shorter arrays");
			return false;
		}
		if (!note_misses(machine, &event, i, made))
			return false;
		if (gains)
			encode_tagged(machine, &writes[i]);
		bytes += writes[i].seal + writes[i].size;
		if (bytes > LIMIT_ENTRY_BYTES_MAX && machine->tagged.size > 0) {
			reject_too_large(
				&made->outcome, LIMIT_ENTRY_BYTES_MAX, bytes,
				"with the tags of the kept rules, the append exceeds 9 MiB; "
				"split it");
			return false;
		}
	}
	return true;
}

/* Points the tagged writes to their new records, and lists their tags for the indexes. */
static void place_events(struct machine *machine)
{
	struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	struct buffer *tagged = &machine->tagged;

	/* The tail counts the size, so no spare capacity may go with it. */
	tagged->data = memory_resize(tagged->data, tagged->size);
	tagged->capacity = tagged->size;
	uint8_t *at = tagged->data;

	for (uint32_t i = 0; i < COUNT(machine->writes, struct machine_write); i++) {
		struct machine_write *write = &writes[i];
		struct record event;

		if (write->bytes != NULL)
			continue;
		write->bytes = at + write->seal;
		at = write->bytes + write->size;
		const int rc = record_parse(span_of(write->bytes, write->size), &event);

		ASSERT(rc == 0);
		write->first_tag = COUNT(machine->tags, struct span);
		write->tag_count = event.tag_count;
		buffer_append(&machine->tags, event.tags, event.tag_count * sizeof event.tags[0]);
	}
}

bool machine_add_tags(struct machine *machine, struct machine_decision *made)
{
	buffer_clear(&machine->tagged);
	buffer_clear(&machine->misses);
	if (!tag_events(machine, made)) {
		buffer_close(&machine->tagged);
		made->misses.count = 0;
		return false;
	}
	made->misses.by_rule = ARRAY(machine->misses, struct machine_miss);
	made->misses.by_rule_count = COUNT(machine->misses, struct machine_miss);
	if (machine->tagged.size > 0) {
		place_events(machine);
		made->tagged = &machine->tagged;
	}
	return true;
}
