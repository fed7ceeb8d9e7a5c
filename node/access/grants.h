/*
 * What an account may do: a list of grants, each a word and mostly a scope behind a colon.
 *
 *   read:Order-*       a verb: read append delete erase snapshot checkpoint
 *   writer:Order-*     a ready-made role: reader (read), writer (read append checkpoint snapshot)
 *   operate  users     verbs without a scope: the cluster, its figures and backups; users, tokens and the audit
 *   operator  admin    roles without a scope: operate; everything
 *
 * A scope is an exact name, or a beginning with `*`. `Order-*` stands for the category Order, so the stream `Order` is in
 * it, too. The names are those of streams, for checkpoints those of consumers. Names that begin with `$` are in no scope:
 * who has `users` may read them. There is no way to take away by one grant what another one gives.
 *
 * Pure functions, but for memory. A struct grants belongs to one thread at a time.
 */
#ifndef NODE_GRANTS_H
#define NODE_GRANTS_H

#include "base/error.h"
#include "node/request/methods.h"
#include "storage/format/query.h"

struct grant {
	uint32_t verbs;    /* 1 << enum method_needs */
	struct span scope; /* without its `*`; empty for those without a scope */
	bool is_beginning;
};

struct grants {
	struct buffer text; /* the msgpack array that they were made of; scopes point into it */
	uint32_t count;
	struct grant list[LIMIT_GRANTS];
};

/* `raw` is one msgpack value that a scanner has passed, and is copied. -EINVAL with a sentence that names the grant. */
int grants_parse(struct grants *grants, struct span raw, struct error *error);
void grants_close(struct grants *grants);

/* Whether some grant has this verb, in whatever scope. */
bool grants_have(const struct grants *grants, enum method_needs verb);
/* Whether this verb is granted for the name. */
bool grants_allow(const struct grants *grants, enum method_needs verb, struct span name);
/* Whether it is granted for every name that begins so. An empty beginning: for all. */
bool grants_allow_beginning(const struct grants *grants, enum method_needs verb,
			    struct span prefix);
/* Whether it is granted for every stream of that category. */
bool grants_allow_category(const struct grants *grants, enum method_needs verb,
			   struct span category);

enum narrowing {
	NARROWING_NONE,     /* all that the query can match may be read */
	NARROWING_NARROWED, /* *into is what is left of it */
	NARROWING_NOTHING,  /* nothing of it may be read */
	NARROWING_TOO_WIDE, /* what is left has more items or names than a query may have */
};
/*
 * What of a query may be read. `into` is empty, and gets names that point into the query's and into the grants' memory.
 */
enum narrowing grants_narrow(const struct grants *grants, const struct query *query,
			     struct query *into);
/* Returns whether grants_narrow would leave the query as it is. */
bool grants_allow_query(const struct grants *grants, const struct query *query);

#endif
