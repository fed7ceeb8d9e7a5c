#include "node/write/large_writes.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "base/uuid.h"

#include <string.h>

struct large_write {
	struct hash_table_link link;
	struct hash_table *table;
	struct node *node;
	uint8_t id[UUID_BYTES];
	struct mail *retries, **retries_end; /* their posts, in the order of arrival */
};

static uint64_t hash_of(const uint8_t *id)
{
	return hash_table_hash(span_of(id, UUID_BYTES));
}

struct large_write *large_writes_find(const struct hash_table *table,
				      const struct pending_write *write)
{
	const uint8_t *id = erased_ids_first(buffer_span(&write->item));
	struct hash_table_link *link = id != NULL ? hash_table_first(table, hash_of(id)) : NULL;

	for (; link != NULL; link = hash_table_next(link)) {
		struct large_write *original = CONTAINER_OF(link, struct large_write, link);

		if (memcmp(original->id, id, UUID_BYTES) == 0)
			return original;
	}
	return NULL;
}

void large_write_await(struct large_write *original, struct pending_write *retry,
		       void (*then)(struct node_post *post))
{
	retry->post = (struct node_post){.run = then};
	*original->retries_end = &retry->post.mail;
	original->retries_end = &retry->post.mail.next;
}

void large_writes_add(struct hash_table *table, struct pending_write *write)
{
	const uint8_t *id = erased_ids_first(buffer_span(&write->item));

	if (id == NULL)
		return;
	struct large_write *original = memory_zeroed(1, sizeof *original);

	original->table = table;
	original->node = write->request->node;
	original->retries_end = &original->retries;
	memcpy(original->id, id, UUID_BYTES);
	hash_table_put(table, &original->link, hash_of(id));
	write->large = original;
}

void large_write_end(struct large_write *original)
{
	struct mail *next;

	hash_table_remove(original->table, &original->link);
	for (struct mail *retry = original->retries; retry != NULL; retry = next) {
		next = retry->next;
		node_post(original->node, CONTAINER_OF(retry, struct node_post, mail));
	}
	memory_free(original);
}
