/*
 * KurrentDB's filters are regular expressions of .NET. These functions restate a pattern and a name so that PCRE2 decides as .NET
 * would. A construct that cannot be restated is rejected.
 */
#ifndef NODE_KURRENT_PATTERN_H
#define NODE_KURRENT_PATTERN_H

#include "base/buffer.h"

/*
 * The first PATTERN_WILDCARDS of the `.*` and `.+` outside all groups get numbered callouts, starting at 1, unless the pattern has
 * a backreference. If a match returns to one of them, everything that could follow its earlier visit has failed.
 */
#define PATTERN_WILDCARDS 16u

/*
 * Appends the pattern for PCRE2_UTF, PCRE2_UCP and PCRE2_EXTRA_ALLOW_SURROGATE_ESCAPES. Returns NULL, or what the pattern uses
 * that is not supported.
 */
const char *pattern_translate(struct span pattern, struct buffer *into);
/* Appends a name for PCRE2_NO_UTF_CHECK. .NET matches UTF-16 code units, so each surrogate becomes a character of its own. */
void pattern_subject(struct span name, struct buffer *into);
/*
 * Fills an empty buffer with the elements of a proto_list: prefixes, one of which begins every name that the pattern matches. Leaves
 * it empty if it finds none. The pattern must be valid.
 */
void pattern_prefixes(struct span pattern, struct buffer *into);

#endif
