/* The `about` object of an audit entry: what a request concerned, without any secret. Pure functions. */
#ifndef NODE_AUDIT_ABOUT_H
#define NODE_AUDIT_ABOUT_H

#include "node/request/request.h"

/* `about` is smaller than this, so that an entry fits into a message of the smallest max-message. */
#define AUDIT_ABOUT_BYTES (32 * KIB)

/* Appends `"about": {…}, `, or nothing if there is nothing to record. `result` is empty unless the request succeeded. */
void audit_about_write(struct buffer *json, const struct request *request, struct span result);

#endif
