#include "storage/search/lost_tags.h"

#include "base/compare.h"
#include "base/memory.h"

#include <stdlib.h>

static struct lost_tag *entry_of(uint64_t value)
{
	return (struct lost_tag *)(uintptr_t)value;
}

static size_t count_of(const struct lost_tag *lost)
{
	return lost->positions.size / sizeof(uint64_t);
}

void lost_tags_clear(struct lost_tags *cache)
{
	for (uint32_t i = 0; i < cache->tags.count; i++) {
		struct lost_tag *lost = entry_of(cache->tags.entries[i].value);

		buffer_close(&lost->positions);
		memory_free(lost);
	}
	map_close(&cache->tags);
	*cache = (struct lost_tags){0};
}

struct lost_tag *lost_tags_open(struct lost_tags *cache, struct span tag, bool may_create)
{
	const uint64_t *value = map_get(&cache->tags, tag);

	if (value == NULL && (!may_create || cache->tags.count >= LOST_TAGS_MAX))
		return NULL;
	if (value == NULL)
		value = map_put(&cache->tags, tag,
				(uintptr_t)memory_zeroed(1, sizeof(struct lost_tag)));
	struct lost_tag *lost = entry_of(*value);

	if (lost->sorted < count_of(lost))
		qsort(lost->positions.data, count_of(lost), sizeof(uint64_t), compare_u64);
	lost->sorted = count_of(lost);
	return lost;
}

bool lost_tag_has(struct lost_tag *lost, uint64_t position)
{
	const uint64_t *positions = (const void *)lost->positions.data;

	if (lost->sorted == 0)
		return false;
	const uint64_t *found =
		lost->next < lost->sorted && positions[lost->next] == position
			? &positions[lost->next]
			: bsearch(&position, positions, lost->sorted, sizeof position, compare_u64);

	if (found != NULL)
		lost->next = (size_t)(found - positions) + 1;
	return found != NULL;
}

void lost_tag_add(struct lost_tag *lost, uint64_t position)
{
	const uint64_t *positions = (const void *)lost->positions.data;
	const size_t count = count_of(lost);

	lost->sorted += lost->sorted == count && (count == 0 || positions[count - 1] < position);
	buffer_append(&lost->positions, &position, sizeof position);
}

void lost_tag_copy(struct lost_tag *into, const struct lost_tag *from)
{
	buffer_clear(&into->positions);
	buffer_append_span(&into->positions, buffer_span(&from->positions));
	into->sorted = from->sorted;
	into->complete_at = from->complete_at;
}
