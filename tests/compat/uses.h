/*
 * Shared by the programs that use a released annal.h. Each is compiled with the header of a release and linked with another
 * version of the library.
 *
 * A library that knows more fields than the header would read or write past the end of a struct. So each struct is followed
 * by marker bytes: a read past the end finds ones, and a write past the end changes the markers.
 */
#ifndef TESTS_COMPAT_USES_H
#define TESTS_COMPAT_USES_H

#include <annal.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MARK  0xff
#define MARKS 256

/* A struct, `it`, with marks behind it. */
#define MARKED(type)                                                                               \
	struct {                                                                                   \
		struct type it;                                                                    \
		unsigned char marks[MARKS];                                                        \
	}
#define MARK_BEHIND(place) memset((place).marks, MARK, MARKS)
#define MUST(condition)                                                                            \
	do {                                                                                       \
		if (!(condition))                                                                  \
			fail(__LINE__, #condition);                                                \
	} while (0)
#define OK(call) MUST((call) == ANNAL_OK)
/* The call succeeds, and writes into that struct alone. */
#define WRITES(place, call)                                                                        \
	do {                                                                                       \
		memset(&(place), MARK, sizeof(place));                                             \
		OK(call);                                                                          \
		MUST(is_marked((place).marks));                                                    \
	} while (0)

static struct annal_client *client;
static int called_back;

static inline void fail(int line, const char *condition)
{
	const struct annal_error *error = client ? annal_client_error(client) : NULL;

	fprintf(stderr, "line %d: %s: %s\n", line, condition, error ? error->message : "");
	exit(1);
}

static inline bool is_marked(const unsigned char *marks)
{
	for (size_t i = 0; i < MARKS; i++)
		if (marks[i] != MARK)
			return false;
	return true;
}

static inline bool is_text(struct annal_bytes bytes, const char *text)
{
	return bytes.size == strlen(text) && memcmp(bytes.data, text, bytes.size) == 0;
}

static inline void wait_for(int callbacks)
{
	called_back = 0;
	while (called_back < callbacks)
		annal_poll(client, 100);
	MUST(annal_in_flight(client) == 0);
}

#endif
