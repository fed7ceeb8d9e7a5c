/*
 * The arguments `query` and `fail_if` (docs/reference/protocol.md, "Queries"): "all", or a non-empty array of maps,
 * each with any of `types`, `tags`, `categories`, `streams` and `stream_prefix`. Pure, but for query_from_request.
 */
#ifndef NODE_QUERY_DECODE_H
#define NODE_QUERY_DECODE_H

#include "base/mp_tree.h"
#include "storage/format/query.h"

struct request;

struct query_problem {
	char argument[96]; /* "query[2].tags[0]" */
	char message[256]; /* a sentence that begins with it */
};

/*
 * `raw` is one msgpack value that a scanner has passed, and `path` is how a problem names it; for `strict` see
 * arguments_keep_known. True: `query`, which must be empty, has the items, and their names point into `raw`. False:
 * *problem says what is wrong, and the query is empty again.
 */
bool query_decode(struct span raw, const char *path, bool strict, struct query *query,
		  struct query_problem *problem);
bool query_decode_tree(const msgpack_object *value, const char *path, bool strict,
		       struct query *query, struct query_problem *problem);
/* The request's argument `query`; its names point into the params. False: it is wrong, and the request has been answered. */
bool query_from_request(struct request *request, struct query *query, bool *given);
/* The argument `erased` beside it: whether erased events are left out. The same. */
bool query_skips_erased(struct request *request, bool *skip_erased);

#endif
