#include "base/address_book.h"

#include "base/limits.h"

#include <netdb.h>
#include <string.h>

/* Each member has two names. When the book is full, a new name replaces the oldest. */
#define NAMES ((size_t)4 * LIMIT_MEMBERS)

static _Thread_local struct address_walk book[NAMES];
static _Thread_local size_t names_added;

static struct address_walk *find(const struct address *name)
{
	for (size_t i = 0; i < NAMES; i++)
		if (book[i].name.port == name->port && strcmp(book[i].name.host, name->host) == 0)
			return &book[i];
	return NULL;
}

/* Returns the address's index, or the count if it is absent. Unused bytes are always zero. */
static uint32_t index_of(const struct address_walk *list, const void *address)
{
	uint32_t at = 0;

	while (at < list->count &&
	       memcmp((const uint8_t *)&list->items[at], address, sizeof *list->items) != 0)
		at++;
	return at;
}

static void add_once(struct address_walk *list, const union socket_address *address)
{
	if (list->count < ADDRESS_BOOK_PER_NAME && index_of(list, address) == list->count)
		list->items[list->count++] = *address;
}

void address_book_update(const struct address *name, const struct addrinfo *found)
{
	struct address_walk *known = find(name), fresh = {0}, merged = {.name = *name};

	for (; found != NULL; found = found->ai_next) {
		union socket_address address = {.v6 = {0}};

		if (found->ai_addrlen <= sizeof address)
			add_once(&fresh, memcpy(&address, found->ai_addr, found->ai_addrlen));
	}
	for (uint32_t i = 0; known != NULL && i < known->count; i++)
		if (index_of(&fresh, &known->items[i]) < fresh.count)
			add_once(&merged, &known->items[i]);
	for (uint32_t i = 0; i < fresh.count; i++)
		add_once(&merged, &fresh.items[i]);
	if (known == NULL)
		known = &book[names_added++ % NAMES];
	*known = merged;
}

bool address_walk_init(struct address_walk *walk, const struct address *name)
{
	const struct address_walk *known = find(name);

	*walk = known != NULL ? *known : (struct address_walk){0};
	return walk->count > 0;
}

const struct sockaddr *address_walk_next(struct address_walk *walk)
{
	return walk->taken < walk->count ? &walk->items[walk->taken++].any : NULL;
}

bool address_walk_is_hurried(const struct address_walk *walk)
{
	return walk->taken > 0 && walk->taken < walk->count - walk->postponed &&
	       walk->count < ADDRESS_BOOK_PER_NAME;
}

void address_walk_postpone(struct address_walk *walk)
{
	if (!address_walk_is_hurried(walk))
		return;
	walk->items[walk->count++] = walk->items[walk->taken - 1];
	walk->postponed++;
}

void address_walk_demote(const struct address_walk *walk)
{
	struct address_walk *known = walk->taken > 0 ? find(&walk->name) : NULL;

	if (known == NULL)
		return;
	const union socket_address *failed = &walk->items[walk->taken - 1];

	for (uint32_t i = index_of(known, failed); i + 1 < known->count; i++) {
		known->items[i] = known->items[i + 1];
		known->items[i + 1] = *failed;
	}
}
