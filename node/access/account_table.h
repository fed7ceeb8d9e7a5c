/*
 * An in-memory copy of every user and token, so that the loop can authenticate and authorize without reading the disk.
 *
 * The table is loaded from the store at startup. After that the store queues a copy of each account record before the record
 * becomes readable, and account_table_update applies the queue. After an update, the table is therefore at least as new as
 * anything that has been read from the store. Loop thread.
 */
#ifndef NODE_ACCOUNT_TABLE_H
#define NODE_ACCOUNT_TABLE_H

#include "base/hash_table.h"
#include "base/mailbox.h"
#include "node/access/accounts.h"

/* "anna", "token billing" or ACCOUNT_BOOTSTRAP_WHO: the name of an identity in logs, the audit log and `made_by`. */
#define ACCOUNT_WHO_BYTES     (LIMIT_ACCOUNT_NAME_BYTES + 16)
#define ACCOUNT_BOOTSTRAP_WHO "the first token"
#define ACCOUNT_JWT_PREFIX    "jwt " /* of an account in the providers file */

struct principal;
struct throttle;

/* Lives as long as the table, also after the account is deleted. */
struct account_entry {
	struct hash_table_link link;
	char who[ACCOUNT_WHO_BYTES];
	struct buffer record;
	struct account account;      /* points into `record`, or into the current providers */
	bool keeps_sessions;         /* they outlive their JWTs */
	bool is_admin;               /* it has the grant `users`, even if it has expired */
	struct principal *principal; /* maintained by access.c; NULL if there is none */
	struct throttle *throttle; /* one allocation; NULL if the write rate has not been limited */
	int64_t report_again_ms[ACCOUNT_LIMITS]; /* when reaching a limit is logged again */
};

struct account_table {
	struct store *store;
	struct hash_table entries;
	struct mailbox queue;
	uint64_t position; /* of the newest account record; 0 if there is none */
	uint64_t admin_count;
};

/* Loads the table. Nothing may be applied meanwhile. Returns 0 or a negative errno; close the table in both cases. */
int account_table_init(struct account_table *table, struct store *store, struct error *error);
void account_table_close(struct account_table *table);
/* Applies the queued records and calls `changed` after each. Costs one atomic load if there are none. */
void account_table_update(struct account_table *table,
			  void (*changed)(void *arg, struct account_entry *entry), void *arg);
/* Returns NULL if no account ever had that name. */
struct account_entry *account_table_find(const struct account_table *table, struct span who);
/* Returns the entry with that name, which is created empty if there is none. */
struct account_entry *account_table_add(struct account_table *table, const char *who);
/* Returns an administrator other than `entry`, or NULL. */
const struct account_entry *account_table_other_admin(const struct account_table *table,
						      const struct account_entry *entry);
/* Returns whether these grants, a MessagePack array, make an administrator. */
bool account_grants_are_admin(struct span text);
void account_write_who(enum account_kind kind, struct span name, char who[ACCOUNT_WHO_BYTES]);

#endif
