#include "storage/backup/backup_taggings.h"

#include "base/assert.h"
#include "base/format/seal.h"
#include "base/memory.h"

#include <stdlib.h>
#include <sys/param.h>

struct noted {
	uint64_t position;
	struct buffer data;
	struct tagging tagging;  /* points into `data` */
	struct tag_rules *rules; /* only while it is current */
};

static struct noted *noted_at(const struct backup_taggings *taggings, size_t index)
{
	return (struct noted *)(void *)taggings->all.data + index;
}

static size_t noted_count(const struct backup_taggings *taggings)
{
	return taggings->all.size / sizeof(struct noted);
}

void backup_taggings_add(struct backup_taggings *taggings, const struct record *record)
{
	struct noted noted = {.position = record->position};

	if (record->position <= taggings->last_added)
		backup_taggings_close(taggings);
	taggings->last_added = record->position;
	buffer_append_span(&noted.data, record->data);
	if (tagging_parse(buffer_span(&noted.data), &noted.tagging))
		buffer_append(&taggings->all, &noted, sizeof noted);
	else /* the store rejects it */
		buffer_close(&noted.data);
}

static void drop_rules(struct noted *noted)
{
	tag_rules_close(noted->rules);
	memory_free(noted->rules);
	noted->rules = NULL;
}

static void drop_ended(struct backup_taggings *taggings, uint64_t position)
{
	size_t *current = (void *)taggings->current.data, kept = 0;

	for (size_t i = 0; i < taggings->current.size / sizeof *current; i++)
		if (noted_at(taggings, current[i])->tagging.to < position)
			drop_rules(noted_at(taggings, current[i]));
		else
			current[kept++] = current[i];
	taggings->current.size = kept * sizeof *current;
}

static void make_current(struct backup_taggings *taggings, size_t index)
{
	struct noted *noted = noted_at(taggings, index);
	size_t at = taggings->current.size / sizeof index;
	struct error ignored; /* the store rejects such a record */

	noted->rules = memory_zeroed(1, sizeof *noted->rules);
	if (tag_rules_parse(noted->rules, noted->tagging.rules, &ignored) != 0) {
		drop_rules(noted);
		return;
	}
	buffer_append(&taggings->current, &index, sizeof index);
	size_t *current = (void *)taggings->current.data;

	for (; at > 0 && noted_at(taggings, current[at - 1])->position > noted->position; at--)
		current[at] = current[at - 1];
	current[at] = index;
}

static int compare_starts(const void *left, const void *right)
{
	const struct noted *a = left, *b = right;

	return (a->tagging.from > b->tagging.from) - (a->tagging.from < b->tagging.from);
}

static void move_to(struct backup_taggings *taggings, uint64_t position)
{
	const size_t count = noted_count(taggings);

	if (count > 0 && (taggings->position == 0 || position < taggings->position)) {
		drop_ended(taggings, UINT64_MAX);
		qsort(taggings->all.data, count, sizeof(struct noted), compare_starts);
		taggings->next = 0;
	}
	taggings->position = position;
	drop_ended(taggings, position);
	for (;
	     taggings->next < count && noted_at(taggings, taggings->next)->tagging.from <= position;
	     taggings->next++)
		if (noted_at(taggings, taggings->next)->tagging.to >= position)
			make_current(taggings, taggings->next);
}

static bool apply_current(struct backup_taggings *taggings, struct record *event, uint64_t end,
			  bool is_masked)
{
	const size_t *current = (const void *)taggings->current.data;
	size_t step = 0;

	for (size_t i = 0; i < taggings->current.size / sizeof *current; i++) {
		const struct noted *noted = noted_at(taggings, current[i]);

		if (noted->position >= end ||
		    (is_masked && !tagging_takes_masked(&noted->tagging, event)) ||
		    !tagging_apply(&noted->tagging, noted->rules, &taggings->tagger, event))
			continue;
		struct buffer *next = &taggings->steps[step++ % 2];

		tagging_write_event(&taggings->tagger, next);
		int rc = record_parse(buffer_span(next), event);

		ASSERT(rc == 0);
	}
	return step > 0;
}

struct record backup_taggings_apply(struct backup_taggings *taggings,
				    const struct backup_item *item, uint64_t end)
{
	struct record event = item->record;

	move_to(taggings, event.position);
	if (!seal_is_emptied(seal_size(item->bytes)) && tagger_is_event(&event))
		(void)apply_current(taggings, &event, end, false);
	return event;
}

bool backup_taggings_apply_masked(struct backup_taggings *taggings, struct record *event,
				  uint64_t end)
{
	return apply_current(taggings, event, end, true);
}

struct record backup_taggings_undo(const struct backup_taggings *taggings, struct record event,
				   uint64_t end)
{
	const size_t *current = (const void *)taggings->current.data;

	for (size_t i = 0; i < taggings->current.size / sizeof *current; i++) {
		const struct noted *noted = noted_at(taggings, current[i]);
		const uint32_t had = tagging_find_had(&noted->tagging, event.position);

		if (noted->position > end)
			event.tag_count = MIN(event.tag_count, had);
	}
	return event;
}

void backup_taggings_close(struct backup_taggings *taggings)
{
	drop_ended(taggings, UINT64_MAX);
	for (size_t i = 0; i < noted_count(taggings); i++)
		buffer_close(&noted_at(taggings, i)->data);
	buffer_close(&taggings->all);
	buffer_close(&taggings->current);
	buffer_close(&taggings->steps[0]);
	buffer_close(&taggings->steps[1]);
	tagger_close(&taggings->tagger);
	*taggings = (struct backup_taggings){0};
}
