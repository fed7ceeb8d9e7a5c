/*
 * For programs that have an event loop of their own. One descriptor stands for all sockets of the client: an epoll that the
 * program never waits for itself, but lets its loop watch. What it is to watch is told anew before each wait, so
 * nothing else in this library needs to know of it.
 */
#include "client/c/client.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/process_id.h"
#include <errno.h>
#include <limits.h>
#include <sys/epoll.h>
#include <unistd.h>

#define UNWATCHED_MS 10 /* how soon to look at a socket that could not be added */

static_assert(POLLIN == EPOLLIN && POLLOUT == EPOLLOUT, "one set of bits for both");

/* A descriptor that was closed has left the set by itself, and may stand for another socket now. */
static bool watch(int set, int fd, short events)
{
	struct epoll_event event = {.events = (uint32_t)events, .data.fd = fd};

	if (fd < 0)
		return true;
	if (events == 0) { /* the end of a connection would be told all the same */
		(void)epoll_ctl(set, EPOLL_CTL_DEL, fd, &event);
		return true;
	}
	return epoll_ctl(set, EPOLL_CTL_MOD, fd, &event) == 0 ||
	       (errno == ENOENT && epoll_ctl(set, EPOLL_CTL_ADD, fd, &event) == 0);
}

static bool watch_all(const struct annal_client *client)
{
	const struct annal_subscription *subscription;
	bool all = watch(client->loop_fd, client->wake.fd, POLLIN);

	for (uint32_t i = 0; i < client->servers_count; i++) {
		const struct link *link = &client->servers[i].link;

		all &= watch(client->loop_fd, link->fd, link_poll_events(link, true));
	}
	LIST_FOREACH (subscription, &client->subscriptions, entry) {
		const struct link *link = &subscription->link;

		all &= watch(client->loop_fd, link->fd,
			     link_poll_events(link, subscription->starving_ms != 0));
	}
	return all;
}

int annal_client_fd(struct annal_client *client)
{
	if (client == NULL)
		return -1;
	if (client->process != process_id())
		client_leave_parent(client);
	if (client->loop_fd < 0) {
		client->loop_fd = epoll_create1(EPOLL_CLOEXEC);
		if (client->loop_fd >= 0)
			(void)watch_all(client);
	}
	return client->loop_fd;
}

/* Whether there is something to do that no socket will tell of. */
static bool has_work(const struct annal_client *client)
{
	const struct annal_subscription *subscription;

	if (client->started || client->calling_back || client->process != process_id() ||
	    wake_is_due(&client->wake))
		return true;
	LIST_FOREACH (subscription, &client->subscriptions, entry)
		if (subscription->has_news)
			return true;
	return false;
}

int annal_client_wait_ms(struct annal_client *client)
{
	if (client == NULL)
		return -1;
	if (has_work(client))
		return 0;
	client->now_ms = clock_monotonic_ms();
	int64_t quiet = client_quiet_ms(client);

	if (client->loop_fd >= 0 && !watch_all(client) && quiet > UNWATCHED_MS)
		quiet = UNWATCHED_MS;
	return quiet <= INT_MAX ? (int)quiet : -1;
}
