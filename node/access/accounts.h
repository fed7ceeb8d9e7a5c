/*
 * Users and tokens as the store has them (storage/format/access_record.h). Reading may have to wait for the disk, so this
 * is for workers.
 */
#ifndef NODE_ACCOUNTS_H
#define NODE_ACCOUNTS_H

#include "base/buffer.h"
#include "storage/format/access_record.h"
#include "storage/store/store.h"

struct account_found {
	uint64_t version; /* of its stream; 0: there never was one of that name */
	int64_t updated;
	struct account account; /* deleted: there is none; points into `record` */
	struct buffer record;   /* the caller inits and closes it */
};

/* 0, or a negative errno with a message. */
int account_find(struct store *store, enum account_kind kind, struct span name,
		 struct account_found *found, struct error *error);
/* Calls `visit` with the last record of every user and token, including deleted ones. Returns 0 or a negative errno. */
int accounts_visit(struct store *store, void (*visit)(void *arg, struct span record), void *arg,
		   struct error *error);
/* Returns whether a command of the Raft log writes to a user or token. A malformed command writes to none. */
bool accounts_are_in_command(struct span body);

/* NULL when a user or token may be called so, else what is wrong with it, as the end of a sentence. */
const char *account_name_problem(struct span name);

#endif
