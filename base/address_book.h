/*
 * Remembers the socket addresses of each member's HOST:PORT, in the order in which to try them. A node need not listen at every
 * address of its name, so an address that fails moves to the end, and the one that works stays first. The book also lets a node
 * connect while the name servers are slow or down. Each thread has its own book.
 */
#ifndef BASE_ADDRESS_BOOK_H
#define BASE_ADDRESS_BOOK_H

#include "base/address.h"

#include <netinet/in.h>

#define ADDRESS_BOOK_PER_NAME 16u /* further addresses are ignored */
#define ADDRESS_WALK_HURRY_MS 400 /* see address_walk_is_hurried() */

union socket_address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

/* One pass over a name's addresses. A zeroed walk is empty. */
struct address_walk {
	struct address name;
	union socket_address items[ADDRESS_BOOK_PER_NAME];
	uint32_t count, taken;
	uint32_t postponed; /* the last items, which repeat earlier ones */
};

/* Stores the result of a lookup. Known addresses keep their order, and new ones follow. NULL forgets all of them. */
void address_book_update(const struct address *name, const struct addrinfo *found);

/* Copies the name's addresses from the book. Returns false if there are none. */
bool address_walk_init(struct address_walk *walk, const struct address *name);
/* Returns the next address, which belongs to the walk, or NULL after the last. */
const struct sockaddr *address_walk_next(struct address_walk *walk);
/* Returns whether untried addresses remain, so that the current one gets only ADDRESS_WALK_HURRY_MS to connect. */
bool address_walk_is_hurried(const struct address_walk *walk);
/* Call this after a timeout. A hurried address gets a second, unhurried turn at the end, because it may only be distant. */
void address_walk_postpone(struct address_walk *walk);
/* Makes later walks try the current address last. Does nothing before the first address. */
void address_walk_demote(const struct address_walk *walk);

#endif
