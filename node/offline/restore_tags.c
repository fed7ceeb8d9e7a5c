#include "node/offline/restore_tags.h"

#include "base/encoding.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/offline/subcommand.h"
#include "node/offline/tag_groups.h"
#include "node/offline/tagger.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define MISSES_SHOWN 10u
#define SHOWN_BYTES  260 /* of a name */

struct tally {
	uint64_t events[TAG_OUTCOMES];
	bool has_value;
	struct buffer misses; /* lines of the report */
};

/* The value of a type or category in a rule. */
enum { NAME_UNSEEN, NAME_SEEN, NAME_WITH_VALUE };

struct restore_tags {
	struct tag_rules rules;
	bool allows_missed;
	struct tagger tagger;
	struct tally tallies[LIMIT_TAG_RULES];
	struct tag_groups groups;
	struct buffer record, rewritten;
	uint64_t hash; /* the running hash after the rewritten items */
};

static int read_rules(struct tag_rules *rules, const char *path, struct error *error)
{
	struct buffer text = {0};
	int rc = encoding_read_file(path, "rules file", &text, error);

	if (rc == 0 && tag_rules_parse(rules, buffer_span(&text), error) != 0) {
		error_prefix(error, "%.200s", path);
		rc = -EINVAL;
	}
	buffer_close(&text);
	return rc;
}

int restore_tags_new(struct restore_tags **tags, int *argc, char **argv, struct error *error)
{
	const char *path = subcommand_take_value(argc, argv, "--tags");
	const bool allows_missed = subcommand_take_flag(argc, argv, "--allow-missed");

	*tags = NULL;
	if (path == NULL && (allows_missed || subcommand_take_flag(argc, argv, "--tags")))
		return error_set(error, -EINVAL, "the rules file is missing: pass --tags FILE");
	if (path == NULL)
		return 0;
	struct restore_tags *made = memory_zeroed(1, sizeof *made);
	const int rc = read_rules(&made->rules, path, error);

	made->allows_missed = allows_missed;
	if (rc == 0)
		*tags = made;
	else
		restore_tags_free(made);
	return rc;
}

void restore_tags_free(struct restore_tags *tags)
{
	if (tags == NULL)
		return;
	for (uint32_t i = 0; i < tags->rules.count; i++)
		buffer_close(&tags->tallies[i].misses);
	tag_rules_close(&tags->rules);
	tagger_close(&tags->tagger);
	tag_groups_close(&tags->groups);
	buffer_close(&tags->record);
	buffer_close(&tags->rewritten);
	memory_free(tags);
}

static bool is_event(const struct backup_item *item)
{
	return !item->is_hole && tagger_is_event(&item->record);
}

static bool add_tags(struct restore_tags *tags, const struct backup_item *item)
{
	return tagger_apply(&tags->tagger, &tags->rules, &item->record,
			    seal_is_emptied(seal_size(item->bytes)));
}

/* ---- trying the rules ---- */

void restore_tags_note_group(struct restore_tags *tags, const struct record *record)
{
	tag_groups_note(&tags->groups, record);
}

static void note_seen(struct map *names, struct span name, const struct tag_result *result)
{
	uint64_t *state = names->count > 0 ? map_get(names, name) : NULL;

	if (state != NULL && *state != NAME_WITH_VALUE)
		*state = result->has_value ? NAME_WITH_VALUE : NAME_SEEN;
}

static void count(struct tally *tally, const struct tag_result *result, const struct record *event)
{
	char type[SHOWN_BYTES];

	tally->events[result->outcome]++;
	tally->has_value |= result->has_value;
	if (result->outcome != TAG_MISSED || tally->events[TAG_MISSED] > MISSES_SHOWN)
		return;
	text_copy_name(event->type, type, sizeof type);
	buffer_append_format(&tally->misses, "  position %" PRIu64 " (%s): %s\n", event->position,
			     type, result->problem);
}

void restore_tags_try(struct restore_tags *tags, const struct backup_item *item)
{
	if (!is_event(item))
		return;
	const struct record *event = &item->record;
	const struct span category = text_category(event->stream);
	const bool has_changed = add_tags(tags, item);

	for (uint32_t i = 0; i < tags->rules.count; i++) {
		note_seen(&tags->rules.all[i].types, event->type, &tags->tagger.results[i]);
		note_seen(&tags->rules.all[i].categories, category, &tags->tagger.results[i]);
		count(&tags->tallies[i], &tags->tagger.results[i], event);
	}
	if (has_changed)
		tag_groups_try(&tags->groups, event, &tags->tagger.tagged);
}

static void print_tally(uint32_t number, const struct tag_rule *rule, const struct tally *tally)
{
	const uint64_t *events = tally->events;
	char field[SHOWN_BYTES];

	text_copy_name(buffer_span(&rule->field), field, sizeof field);
	printf("rule %" PRIu32 " (%s): %" PRIu64 " tagged, %" PRIu64 " already tagged, %" PRIu64
	       " erased, %" PRIu64 " without a value, %" PRIu64 " missed\n",
	       number, field, events[TAG_ADDED], events[TAG_PRESENT], events[TAG_ERASED],
	       events[TAG_NO_VALUE], events[TAG_MISSED]);
	if (tally->misses.size > 0)
		printf("%.*s", (int)tally->misses.size, (const char *)tally->misses.data);
}

static bool check_names(uint32_t number, const char *kind, const struct map *names)
{
	char shown[SHOWN_BYTES];
	bool is_good = true;

	for (uint32_t i = 0; i < names->count; i++) {
		if (names->entries[i].value == NAME_WITH_VALUE)
			continue;
		text_copy_name(map_key(names, &names->entries[i]), shown, sizeof shown);
		if (names->entries[i].value == NAME_UNSEEN)
			fprintf(stderr,
				"annald: rule %" PRIu32
				": no event has the %s '%s'; correct the name, or remove it\n",
				number, kind, shown);
		else
			fprintf(stderr,
				"annald: rule %" PRIu32
				" finds a usable value in no event of the %s '%s'; check its "
				"field, types and categories, or remove the name\n",
				number, kind, shown);
		is_good = false;
	}
	return is_good;
}

static bool check_rule(const struct restore_tags *tags, uint32_t index)
{
	const struct tag_rule *rule = &tags->rules.all[index];
	const struct tally *tally = &tags->tallies[index];
	const bool has_types = check_names(index + 1, "type", &rule->types);
	const char *problem = NULL;

	if (!check_names(index + 1, "category", &rule->categories) || !has_types)
		return false;
	if (!tally->has_value)
		problem = "finds a usable value in no event; correct its field, which is "
			  "case-sensitive, or remove the rule";
	else if (tally->events[TAG_MISSED] > 0 && !tags->allows_missed)
		problem = "misses events, which no condition or erasure would find by the tag. "
			  "Correct or "
			  "narrow the rule, set \"optional\": true if the field may be absent, or "
			  "pass --allow-missed";
	if (problem != NULL)
		fprintf(stderr, "annald: rule %" PRIu32 " %s\n", index + 1, problem);
	return problem == NULL;
}

int restore_tags_report(const struct restore_tags *tags, struct error *error)
{
	bool is_good = true;

	for (uint32_t i = 0; i < tags->rules.count; i++)
		print_tally(i + 1, &tags->rules.all[i], &tags->tallies[i]);
	fflush(stdout);
	for (uint32_t i = 0; i < tags->rules.count; i++)
		is_good &= check_rule(tags, i);
	is_good &= tag_groups_report(&tags->groups);
	return is_good ? 0 : error_set(error, -EINVAL, "cannot add the tags; nothing was created");
}

/* ---- rewriting ---- */

static void append_tagged(struct restore_tags *tags, const struct backup_item *item)
{
	const struct record *event = &tags->tagger.tagged;
	struct record_fields fields = {.id = event->id,
				       .stream = event->stream,
				       .type = event->type,
				       .data = event->data,
				       .metadata = event->metadata,
				       .tag_count = event->tag_count};

	memcpy(fields.tags, event->tags, event->tag_count * sizeof event->tags[0]);
	buffer_clear(&tags->record);
	record_encode(&tags->record, &fields);
	record_stamp(tags->record.data, event->position, event->version, event->created);
	backup_item_replace(item, tags->hash, buffer_span(&tags->record), &tags->rewritten);
}

struct span restore_tags_rewrite(struct restore_tags *tags, struct span items)
{
	buffer_clear(&tags->rewritten);
	for (struct backup_item item = {.hash = tags->hash}; backup_item_next(&items, &item);
	     tags->hash = item.hash)
		if (is_event(&item) && add_tags(tags, &item))
			append_tagged(tags, &item);
		else
			buffer_append_span(&tags->rewritten, item.bytes);
	return buffer_span(&tags->rewritten);
}
