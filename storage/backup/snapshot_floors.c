#include "storage/backup/snapshot_floors.h"

struct floor_link {
	uint64_t next; /* 1 + index; 0: end of the chain */
	uint64_t version, position;
};

static const struct floor_link *link_at(const struct snapshot_floors *floors, uint64_t number)
{
	return &((const struct floor_link *)(void *)floors->links.data)[number - 1];
}

void snapshot_floors_init(struct snapshot_floors *floors)
{
	map_init(&floors->chains);
	buffer_init(&floors->links);
}

void snapshot_floors_close(struct snapshot_floors *floors)
{
	map_close(&floors->chains);
	buffer_close(&floors->links);
}

void snapshot_floors_add(struct snapshot_floors *floors, struct span key, uint64_t version,
			 uint64_t position)
{
	uint64_t *first = map_put(&floors->chains, key, 0);
	const struct floor_link link = {.next = *first, .version = version, .position = position};

	for (uint64_t at = *first; at != 0; at = link_at(floors, at)->next)
		if (link_at(floors, at)->version <= version &&
		    link_at(floors, at)->position >= position)
			return;
	buffer_append(&floors->links, &link, sizeof link);
	*first = floors->links.size / sizeof link;
}

uint64_t snapshot_floors_get(const struct snapshot_floors *floors, struct span key,
			     uint64_t position)
{
	const uint64_t *first = map_get(&floors->chains, key);
	uint64_t least = UINT64_MAX;

	for (uint64_t at = first != NULL ? *first : 0; at != 0; at = link_at(floors, at)->next)
		if (link_at(floors, at)->position > position &&
		    link_at(floors, at)->version < least)
			least = link_at(floors, at)->version;
	return least;
}
