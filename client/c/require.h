/* Turns a NULL argument of a public function into an error. */
#ifndef CLIENT_REQUIRE_H
#define CLIENT_REQUIRE_H

#include "client/c/annal.h"

/* Returns ANNAL_INVALID_ARGUMENT from the calling function if any argument is NULL. The first one is the client. */
#define REQUIRE(...)                                                                               \
	do {                                                                                       \
		__extension__ const void *required[] = {__VA_ARGS__};                              \
		if (!require_all(__func__, #__VA_ARGS__, required,                                 \
				 sizeof required / sizeof *required))                              \
			return ANNAL_INVALID_ARGUMENT;                                             \
	} while (0)

/* Names the argument with the index `missing` in the error of the client, unless that is NULL. */
void require_fail(const void *client, const char *function, const char *names, size_t missing);

/*
 * Returns false if a pointer is NULL, and names it in the client's error. `names` are separated by ", ". It is inline because some
 * callers run for every event.
 */
static inline bool require_all(const char *function, const char *names, const void *const *pointers,
			       size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (pointers[i] == NULL) {
			require_fail(pointers[0], function, names, i);
			return false;
		}
	return true;
}

#endif
