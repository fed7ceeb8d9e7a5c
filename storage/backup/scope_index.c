#include "storage/backup/scope_index.h"

/* Both structs are map keys, so they have no padding. */
struct scope_probe {
	uint8_t salt[SCOPE_SALT_BYTES];
	uint64_t kind, length;
};

struct scope_key {
	uint8_t digest[SCOPE_DIGEST_BYTES];
	uint64_t kind, number;
};

struct scope_link {
	uint64_t next; /* 1 + index; 0: end of the chain */
	uint64_t from, until;
	uint32_t number;
};

void scope_index_init(struct scope_index *index)
{
	map_init(&index->probes);
	map_init(&index->chains);
	buffer_init(&index->links);
	snapshot_floors_init(&index->snapshots);
}

void scope_index_close(struct scope_index *index)
{
	map_close(&index->probes);
	map_close(&index->chains);
	buffer_close(&index->links);
	snapshot_floors_close(&index->snapshots);
}

static struct scope_key key_of(const struct scope_term *term)
{
	struct scope_key key = {.kind = term->kind, .number = term->number};

	memcpy(key.digest, term->digest, sizeof key.digest);
	return key;
}

static struct scope_probe probe_at(const struct scope_index *index, uint32_t at)
{
	struct scope_probe probe;

	memcpy(&probe, map_key(&index->probes, &index->probes.entries[at]).data, sizeof probe);
	return probe;
}

/* ---- building ---- */

static void add_term(struct scope_index *index, const struct erasure_scope *scope,
		     const struct scope_term *term, uint32_t number, uint64_t position)
{
	struct scope_probe probe = {.kind = term->kind,
				    .length = term->kind == SCOPE_PREFIX ? term->number : 0};

	memcpy(probe.salt, scope->salt, sizeof probe.salt);
	(void)map_put(&index->probes, span_of(&probe, sizeof probe), 0);
	if (term->kind == SCOPE_SNAPSHOTS) {
		snapshot_floors_add(&index->snapshots, span_of(term->digest, sizeof term->digest),
				    term->number, position);
		return;
	}
	const struct scope_key key = key_of(term);
	uint64_t *first = map_put(&index->chains, span_of(&key, sizeof key), 0);
	const struct scope_link link = {
		.next = *first, .from = scope->from, .until = scope->until, .number = number};

	buffer_append(&index->links, &link, sizeof link);
	*first = index->links.size / sizeof link;
}

/* Returns the most selective kind of the item that `terms` starts with. */
static enum scope_kind best_kind(struct span terms, uint16_t item)
{
	enum scope_kind best = SCOPE_SNAPSHOTS;
	struct scope_term term;

	while (scope_term_next(&terms, &term) && term.item == item)
		best = term.kind < best ? term.kind : best;
	return best;
}

void scope_index_add(struct scope_index *index, const struct erasure_scope *scope, uint32_t number,
		     uint64_t position)
{
	enum scope_kind best = SCOPE_SNAPSHOTS;
	uint32_t item = UINT32_MAX;
	struct scope_term term;

	for (struct span at = scope->terms, left = at; scope_term_next(&left, &term); at = left) {
		if (term.item != item)
			best = best_kind(at, term.item);
		item = term.item;
		if (term.kind == best || term.kind == SCOPE_SNAPSHOTS)
			add_term(index, scope, &term, number, position);
	}
}

/* ---- lookups ---- */

/* Scopes that end before the position are unlinked: a large erasure has thousands of pages with the same terms. */
static void walk_chain(struct scope_index *index, const struct scope_term *term, uint64_t position,
		       struct buffer *numbers)
{
	struct scope_link *links = (struct scope_link *)(void *)index->links.data;
	const struct scope_key key = key_of(term);
	uint64_t *next = map_get(&index->chains, span_of(&key, sizeof key));

	while (next != NULL && *next != 0 && links[*next - 1].from <= position) {
		struct scope_link *link = &links[*next - 1];

		if (link->until < position) {
			*next = link->next;
			continue;
		}
		buffer_append(numbers, &link->number, sizeof link->number);
		next = &link->next;
	}
}

void scope_index_find(struct scope_index *index, const struct record *event, struct buffer *numbers)
{
	struct scope_term terms[LIMIT_TAGS];

	for (uint32_t at = 0; at < index->probes.count; at++) {
		const struct scope_probe probe = probe_at(index, at);
		uint32_t count = scope_terms_of_event(probe.salt, (enum scope_kind)probe.kind,
						      probe.length, event, terms);

		for (uint32_t i = 0; i < count; i++)
			walk_chain(index, &terms[i], event->position, numbers);
	}
}

uint64_t scope_index_snapshots_from(const struct scope_index *index, struct span stream,
				    uint64_t position)
{
	uint64_t least = UINT64_MAX;

	for (uint32_t at = 0; at < index->probes.count; at++) {
		const struct scope_probe probe = probe_at(index, at);

		if (probe.kind != SCOPE_SNAPSHOTS)
			continue;
		const struct scope_term term =
			scope_term_of(probe.salt, SCOPE_SNAPSHOTS, stream, 0);
		uint64_t from = snapshot_floors_get(
			&index->snapshots, span_of(term.digest, sizeof term.digest), position);

		if (from < least)
			least = from;
	}
	return least;
}
