#include "node/lifecycle/tag_trial.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "base/memory.h"
#include "node/lifecycle/tag_search.h"
#include "storage/format/erasure.h"
#include "storage/store/store_tag.h"
#include "storage/tags/kurrent_tags.h"

static_assert(1 + KEPT_RULES_BYTES_MAX + LIMIT_TAG_RULES + 2 +
			      (1 + sizeof(uint64_t)) * ERASURE_POSITIONS_MAX <=
		      ERASURE_RULES_BYTES_MAX,
	      "a record has room for all kept rules, and can exempt all of its events");

/* ---- the rules ---- */

static bool is_masked(const struct tag_rule *rule, const struct mask *mask)
{
	for (uint32_t i = 0; i < mask->count; i++)
		if (rule->source == TAG_SOURCE_KURRENT
			    ? kurrent_tags_is_path(&mask->paths[i].path)
			    : json_path_overlap(&mask->paths[i].path, &rule->path))
			return true;
	return false;
}

/* A tag stays if another field still gives it, so rules with the prefix of a masked one count too. */
static bool is_concerned(const struct tag_rules *rules, const struct tag_rule *rule,
			 const struct mask *mask)
{
	if (rule->source == TAG_SOURCE_KURRENT)
		return is_masked(rule, mask);
	for (uint32_t i = 0; i < rules->count; i++)
		if (span_equal(buffer_span(&rules->all[i].prefix), buffer_span(&rule->prefix)) &&
		    is_masked(&rules->all[i], mask))
			return true;
	return false;
}

static void add_rule(struct buffer *array, const struct kept_rule *rule)
{
	buffer_append_string(array, array->size == 0 ? "[" : ",");
	buffer_append_span(array, buffer_span(&rule->json));
}

static void end_rules(struct buffer *array, struct tag_rules *rules)
{
	struct error error;

	if (array->size == 0)
		return;
	buffer_append_string(array, "]");
	const int rc = tag_rules_parse(rules, buffer_span(array), &error);

	ASSERT(rc == 0); /* they were parsed before */
}

void tag_trial_begin(struct tag_trial *trial, struct store *store, unsigned fields,
		     const struct mask *mask)
{
	const bool erases_payload = (fields & (ERASE_DATA | ERASE_METADATA)) != 0;
	struct buffer payload_rules = {0};

	trial->can_remove = store_level(store) >= LEVEL_SAFE_DEFAULTS;
	if ((fields & ERASE_TAGS) != 0)
		return;
	struct kept_rules *set = memory_zeroed(1, sizeof *set);

	(void)store_get_tag_rules(store, set);
	for (uint32_t i = 0; i < set->rules.count; i++) {
		if (is_concerned(&set->rules, &set->rules.all[i], mask))
			add_rule(&trial->rules, &set->kept[i]);
		/* The tags in `annal.tags` are the writer's own, which the request chooses to keep. */
		if (erases_payload && set->rules.all[i].source != TAG_SOURCE_KURRENT)
			add_rule(&payload_rules, &set->kept[i]);
	}
	kept_rules_close(set);
	memory_free(set);
	end_rules(&trial->rules, &trial->parsed);
	end_rules(&payload_rules, &trial->payload_rules);
	buffer_close(&payload_rules);
	for (uint32_t i = 0; i < trial->parsed.count; i++)
		trial->masked_rules |= (uint64_t)is_masked(&trial->parsed.all[i], mask) << i;
}

/* ---- events that were tagged while masked ---- */

static void note_tagging(struct tag_trial *trial, struct span bytes)
{
	struct tagging tagging;
	struct record record;

	if (record_parse(bytes, &record) != 0 || !tagging_parse(record.data, &tagging))
		return;
	for (uint64_t position = tagging.from; tagging.masked.size > 0 && position <= tagging.to;
	     position++)
		if (tagging_lists_masked(&tagging, position))
			(void)map_put(&trial->tagged_masked, span_of(&position, sizeof position),
				      0);
}

static int read_taggings(struct tag_trial *trial, struct store *store, struct error *error)
{
	struct read_range range = {.limit = 4096, .bytes_max = MIB};
	struct stream_status status;
	struct page page = {0};
	int rc = store_stream_status(store, span_of_string(TAGGING_STREAM), &status, error);

	for (; rc == 0 && status.version > 0 && !page.end; range.from = page.next) {
		buffer_clear(&page.records);
		rc = store_read_stream(store, span_of_string(TAGGING_STREAM), &range, &page,
				       &status, error);
		struct mp_reader reader = mp_reader_of(buffer_span(&page.records));

		for (struct span bytes; rc == 0 && mp_read_raw(&reader, &bytes);)
			note_tagging(trial, bytes);
	}
	buffer_close(&page.records);
	trial->has_read_taggings = true;
	return rc;
}

/*
 * A copy of the log repeats a tagging for a masked event that has as few tags as it had then (storage/tags/tagging.h). So such an
 * event cannot lose single tags: a new node would tag it again from the placeholder, and differ from the others.
 */
static int check_history(struct tag_trial *trial, struct store *store, uint64_t position,
			 bool *is_frozen, struct error *error)
{
	const bool is_erased = store_is_erased(store, position);
	const int rc =
		is_erased && !trial->has_read_taggings ? read_taggings(trial, store, error) : 0;

	*is_frozen = is_erased &&
		     map_get(&trial->tagged_masked, span_of(&position, sizeof position)) != NULL;
	return rc;
}

/* ---- one event ---- */

struct verdict {
	bool is_removed, stays;
};

static void judge_tag(struct tag_trial *trial, const struct mask_trial *masked, struct span tag,
		      struct verdict *verdict)
{
	const struct mask_value *values = (const void *)masked->values.data;

	if (derived_tags_has(&trial->derived, tag)) {
		verdict->is_removed = true;
		return;
	}
	for (size_t i = 0; !verdict->stays && i < masked->values.size / sizeof *values; i++) {
		const struct mask_path *path = &masked->mask.paths[values[i].path];

		verdict->stays = tag_search_finds(tag, values[i].json, buffer_span(&path->name),
						  &trial->text);
	}
}

/* Fills trial->listed with the tags in `annal.tags`. Returns whether there are any. */
static bool read_listed(struct tag_trial *trial, struct span metadata)
{
	struct error ignored;

	buffer_clear(&trial->listed);
	return kurrent_tags_write(metadata, &trial->listed, &ignored) > 0;
}

static struct verdict judge_mask(struct tag_trial *trial, const struct record *event,
				 const struct mask_trial *masked)
{
	const struct span metadata = buffer_span(&masked->result.metadata);
	struct verdict verdict = {0};
	struct span tag;

	if (masked->values.size == 0)
		return verdict;
	derived_tags_find(&trial->derived, &trial->parsed, event, buffer_span(&masked->result.data),
			  metadata);
	for (uint32_t i = 0; i < event->tag_count; i++)
		judge_tag(trial, masked, event->tags[i], &verdict);
	if (read_listed(trial, metadata))
		for (struct mp_reader reader = mp_reader_of(buffer_span(&trial->listed));
		     mp_read_bytes(&reader, &tag);)
			judge_tag(trial, masked, tag, &verdict);
	return verdict;
}

static bool has_tag(const struct record *event, struct span tag)
{
	for (uint32_t i = 0; i < event->tag_count; i++)
		if (span_equal(event->tags[i], tag))
			return true;
	return false;
}

/*
 * Returns whether an earlier erasure may have overwritten a masked field, and left its tag. The value is gone, so the evidence is that
 * the field gives none of the event's tags, while a tag with the rule's prefix has no source.
 */
static bool has_orphaned_tag(struct tag_trial *trial, const struct record *event)
{
	struct tagger *with_tags = &trial->derived.before;
	struct tagger *without_tags = &trial->derived.after;
	struct record untagged = *event;

	untagged.tag_count = 0;
	(void)tagger_apply(with_tags, &trial->parsed, event, false);
	(void)tagger_apply(without_tags, &trial->parsed, &untagged, false);
	for (uint32_t rule = 0; rule < trial->parsed.count; rule++) {
		const enum tag_outcome outcome = with_tags->results[rule].outcome;
		const struct span prefix = buffer_span(&trial->parsed.all[rule].prefix);

		if ((trial->masked_rules >> rule & 1) == 0 || outcome == TAG_NOT_COVERED ||
		    outcome == TAG_PRESENT)
			continue;
		for (uint32_t i = 0; i < event->tag_count; i++)
			if (event->tags[i].data[0] != '$' &&
			    span_begins_with(event->tags[i], prefix) &&
			    !has_tag(&without_tags->tagged, event->tags[i]))
				return true;
	}
	return false;
}

/* Returns whether the event has a tag that a kept rule derives from a payload that is erased completely. */
static bool has_payload_tag(struct tag_trial *trial, const struct record *event, unsigned fields,
			    struct span replacement)
{
	derived_tags_find(&trial->derived, &trial->payload_rules, event,
			  (fields & ERASE_DATA) != 0 ? replacement : event->data,
			  (fields & ERASE_METADATA) != 0 ? (struct span){0} : event->metadata);
	for (uint32_t i = 0; i < trial->derived.count; i++)
		if (has_tag(event, trial->derived.lost[i]))
			return true;
	return false;
}

int tag_trial_add(struct tag_trial *trial, struct store *store, const struct record *event,
		  unsigned fields, struct span replacement, const struct mask_trial *masked,
		  struct error *error)
{
	const bool is_mask = (fields & ERASE_MASK) != 0;
	struct verdict verdict = {0};
	bool is_frozen = false;
	int rc = 0;

	if (event->stream.data[0] == '$')
		return 0;
	if ((fields & (ERASE_TAGS | ERASE_METADATA)) == ERASE_TAGS)
		verdict.is_removed = read_listed(
			trial, is_mask ? buffer_span(&masked->result.metadata) : event->metadata);
	else if (is_mask && (fields & ERASE_TAGS) == 0)
		verdict = judge_mask(trial, event, masked);
	if (trial->masked_rules != 0 && masked->result.reached != 0 &&
	    store_is_erased(store, event->position))
		verdict.stays |= has_orphaned_tag(trial, event);
	if (trial->payload_rules.count > 0)
		verdict.stays |= has_payload_tag(trial, event, fields, replacement);
	if (verdict.is_removed && (fields & ERASE_TAGS) == 0)
		rc = check_history(trial, store, event->position, &is_frozen, error);
	trial->removes |= verdict.is_removed && trial->can_remove && !is_frozen;
	trial->needs_level |= verdict.is_removed && !trial->can_remove;
	if (is_frozen)
		mp_write_u64(&trial->frozen, event->position);
	if ((verdict.stays || is_frozen || (verdict.is_removed && !trial->can_remove)) &&
	    trial->staying++ == 0)
		trial->first_staying = event->position;
	return rc;
}

bool tag_trial_may_remove(const struct tag_trial *trial, unsigned fields)
{
	return trial->can_remove && ((fields & ERASE_TAGS) != 0 ? (fields & ERASE_METADATA) == 0
								: trial->rules.size > 0);
}

void tag_trial_close(struct tag_trial *trial)
{
	derived_tags_close(&trial->derived);
	tag_rules_close(&trial->payload_rules);
	buffer_close(&trial->rules);
	tag_rules_close(&trial->parsed);
	buffer_close(&trial->frozen);
	map_close(&trial->tagged_masked);
	buffer_close(&trial->listed);
	buffer_close(&trial->text);
}
