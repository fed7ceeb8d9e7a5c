/* The values in a request. Only the main thread may use the functions that allocate. */
#ifndef TESTS_CLIENTS_C_REQUEST_H
#define TESTS_CLIENTS_C_REQUEST_H

#include <annal.h>
#include <jansson.h>

/* Takes a block from malloc(), which forget_all() frees once the request has been answered. */
void *keep(void *block);
void forget_all(void);
void keep_forever(void); /* the blocks kept so far are never freed */

/* These return NULL, 0 or false for a missing key. */
const char *text(const json_t *from, const char *name);
uint64_t number(const json_t *from, const char *name);
bool is_set(const json_t *request, const char *name);

/* These convert a JSON array, and keep() their memory. */
struct annal_strings strings(const json_t *list);
struct annal_query query(const json_t *list);
const uint64_t *numbers(json_t *list); /* NULL for NULL */

#endif
