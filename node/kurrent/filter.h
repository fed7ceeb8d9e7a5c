/*
 * A filter on $all: stream names or event types that have one of several prefixes or match a regular expression. The work and the
 * memory of a match are bounded. Loop thread.
 */
#ifndef NODE_KURRENT_FILTER_H
#define NODE_KURRENT_FILTER_H

#include "base/error.h"
#include "node/grpc/proto.h"
#include "storage/format/record.h"

#include <kurrent.pb.h>

enum kurrent_verdict {
	KURRENT_REJECTED,
	KURRENT_ACCEPTED,
	KURRENT_TOO_COSTLY, /* finish the call with INVALID_ARGUMENT and KURRENT_TOO_COSTLY_TEXT */
};

#define KURRENT_TOO_COSTLY_TEXT                                                                    \
	"the filter's regular expression needs too much time or memory; simplify it, or use "      \
	"prefixes"

struct kurrent_filter;

/*
 * Copies what it needs. Returns NULL, with a message for the client, if the filter is invalid (-EINVAL) or the node has
 * too many (-ENOSPC). A stored filter may have PCRE2's own syntax, which earlier releases accepted.
 */
struct kurrent_filter *kurrent_filter_new(const kurrent_Filter *options, bool is_stored,
					  struct error *error);
void kurrent_filter_free(struct kurrent_filter *filter); /* NULL is allowed */
/* Returns the prefixes of a filter by stream name, or an empty list. */
struct proto_list kurrent_filter_stream_prefixes(const struct kurrent_filter *filter);
/* Returns prefixes, one of which begins every stream name that the filter's regular expression matches, or an empty list. */
struct proto_list kurrent_filter_pattern_prefixes(const struct kurrent_filter *filter);
bool kurrent_filter_is_by_type(const struct kurrent_filter *filter);
enum kurrent_verdict kurrent_filter_test(struct kurrent_filter *filter,
					 const struct record *record);
/* Returns true, once, when the filter has done enough work for one turn of the loop. NULL is allowed. */
bool kurrent_filter_should_yield(struct kurrent_filter *filter);

#endif
