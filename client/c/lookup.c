#include "client/c/lookup.h"

#include "base/assert.h"
#include "base/memory.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>

struct lookup {
	atomic_uint references;
	const struct addrinfo *first; /* set by lookup_rotate(); NULL: the first of `found` */
	atomic_bool done; /* everything below is set before, and does not change afterwards */
	struct address address;
	struct addrinfo *found;
	int status;        /* of getaddrinfo */
	const char *error; /* its text */
};

static void look_up(struct lookup *lookup, int flags)
{
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = flags};
	char port[8];

	snprintf(port, sizeof port, "%u", (unsigned)lookup->address.port);
	lookup->status = getaddrinfo(lookup->address.host, port, &hints, &lookup->found);
	if (lookup->status != 0) {
		lookup->error = address_resolve_error(lookup->status);
		lookup->found = NULL;
	}
}

static void *run(void *arg)
{
	struct lookup *lookup = arg;

	look_up(lookup, 0);
	atomic_store(&lookup->done, true);
	lookup_release(lookup);
	return NULL;
}

/* The thread ends by itself. It blocks all signals, which are for the threads of the program. */
static int start_thread(struct lookup *lookup)
{
	pthread_attr_t attributes;
	pthread_t thread;
	sigset_t all, before;

	pthread_attr_init(&attributes);
	pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	int status = pthread_create(&thread, &attributes, run, lookup);

	pthread_sigmask(SIG_SETMASK, &before, NULL);
	pthread_attr_destroy(&attributes);
	return status;
}

static struct lookup *begin(const struct address *address, int flags)
{
	struct lookup *lookup = memory_zeroed(1, sizeof *lookup);

	lookup->address = *address;
	atomic_init(&lookup->references, 1);
	look_up(lookup, flags);
	return lookup;
}

struct lookup *lookup_now(const struct address *address)
{
	struct lookup *lookup = begin(address, 0);

	atomic_store(&lookup->done, true);
	return lookup;
}

struct lookup *lookup_new(const struct address *address, struct error *error)
{
	struct lookup *lookup = begin(address, AI_NUMERICHOST);

	if (lookup->status != EAI_NONAME) {
		atomic_store(&lookup->done, true);
		return lookup;
	}
	lookup_hold(lookup);
	int status = start_thread(lookup);

	if (status == 0)
		return lookup;
	error_set_errno(error, status, "cannot start a thread to resolve %s", address->host);
	lookup_release(lookup);
	lookup_release(lookup);
	return NULL;
}

struct lookup *lookup_hold(struct lookup *lookup)
{
	unsigned before = atomic_fetch_add(&lookup->references, 1);

	ASSERT(before > 0);
	return lookup;
}

void lookup_release(struct lookup *lookup)
{
	if (lookup == NULL || atomic_fetch_sub(&lookup->references, 1) > 1)
		return;
	if (lookup->found != NULL)
		freeaddrinfo(lookup->found);
	memory_free(lookup);
}

bool lookup_is_done(const struct lookup *lookup)
{
	return atomic_load(&lookup->done);
}

const struct addrinfo *lookup_result(const struct lookup *lookup, struct error *error)
{
	ASSERT(lookup_is_done(lookup));
	if (lookup->found == NULL)
		error_set(error, -EHOSTUNREACH, "cannot resolve the host: %s", lookup->error);
	return lookup->first != NULL ? lookup->first : lookup->found;
}

bool lookup_rotate(struct lookup *lookup, uint32_t turn)
{
	uint32_t count = 0;

	ASSERT(lookup_is_done(lookup));
	for (const struct addrinfo *at = lookup->found; at != NULL; at = at->ai_next)
		count++;
	lookup->first = lookup->found;
	for (uint32_t i = 0; count > 0 && i < turn % count; i++)
		lookup->first = lookup->first->ai_next;
	return turn < count;
}
