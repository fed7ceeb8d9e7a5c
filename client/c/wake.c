#include "client/c/wake.h"

#include "client/c/client.h"
#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

void wake_open(struct wake *wake)
{
	wake->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	atomic_init(&wake->woken, false);
	atomic_init(&wake->interrupted, false);
}

void wake_close(struct wake *wake)
{
	if (wake->fd >= 0)
		close(wake->fd);
	wake->fd = -1;
}

void wake_heard(struct wake *wake)
{
	uint64_t count;

	while (read(wake->fd, &count, sizeof count) < 0 && errno == EINTR)
		;
}

bool wake_is_due(const struct wake *wake)
{
	return atomic_load(&wake->woken) || wake_is_interrupted(wake);
}

bool wake_take(struct wake *wake)
{
	bool woken = atomic_exchange(&wake->woken, false);

	return wake_take_interrupt(wake) || woken;
}

bool wake_is_interrupted(const struct wake *wake)
{
	return !wake->defers_interrupt && atomic_load(&wake->interrupted);
}

bool wake_take_interrupt(struct wake *wake)
{
	return !wake->defers_interrupt && wake_take_deferred(wake);
}

bool wake_take_deferred(struct wake *wake)
{
	return atomic_exchange(&wake->interrupted, false);
}

/* ---- for other threads and signal handlers: nothing but atomics and write(2) ---- */

static void say(struct wake *wake, atomic_bool *word)
{
	static const uint64_t one = 1;
	int before = errno;

	static_assert(ATOMIC_BOOL_LOCK_FREE == 2, "a signal handler must not wait for a lock");
	atomic_store(word, true); /* before the thread can be awake */
	while (wake->fd >= 0 && write(wake->fd, &one, sizeof one) < 0 && errno == EINTR)
		;
	errno = before;
}

void annal_client_wake(struct annal_client *client)
{
	if (client == NULL)
		return;
	say(&client->wake, &client->wake.woken);
}

void annal_client_interrupt(struct annal_client *client)
{
	if (client == NULL)
		return;
	say(&client->wake, &client->wake.interrupted);
}
