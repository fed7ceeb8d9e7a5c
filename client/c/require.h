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

/* Returns false if a pointer is NULL, and names it in the client's error. `names` are separated by ", ". */
bool require_all(const char *function, const char *names, const void *const *pointers,
		 size_t count);

#endif
