/* Reading events with the marks of those that were erased, from nodes that know them and from earlier ones. */
#ifndef CLIENT_TOOL_MARKED_H
#define CLIENT_TOOL_MARKED_H

#include "client/c/annal.h"

/*
 * Begin, and get the first event (NULL: there is none), as annal_iterator_next gives it. Free the iterator in any case.
 * Earlier nodes never erase anything, so what they give needs no marks.
 */
enum annal_code tool_iterate_marked(struct annal_client *client, const struct annal_read *read,
				    bool skip_erased, struct annal_iterator **iterator,
				    const struct annal_event **event);
/* The same of annal_load. */
enum annal_code tool_load_marked(struct annal_client *client, const char *stream,
				 struct annal_aggregate **aggregate);

#endif
