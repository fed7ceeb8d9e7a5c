/* Accepts connections as long as the settings, and the files that the process may open, allow it. */
#include "node/net/listener.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/socket_owner.h"
#include "node/core/core.h"
#include "node/net/account_report.h"
#include "node/net/connection.h"
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#define BACKLOG        1024
#define ACCEPT_AT_ONCE 64 /* then the loop handles what else there is */
#define PAUSE_MS       100
#define RESERVED 64u /* connections beyond max-connections; they use the files that are kept back */

struct listener {
	struct node *node;
	struct connections *connections;
	struct listener_sockets sockets; /* none once it has stopped */
	uv_poll_t polls[2 * LISTENER_SOCKETS];
	uint32_t poll_count;
	uv_timer_t pause; /* active while the process has no file descriptors left */
	unsigned handles;
	bool out_of_files; /* the log has said so */
};

static int bind_socket(const struct addrinfo *info)
{
	int on = 1;
	int fd = socket(info->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

	if (fd < 0)
		return -errno;
	/*
	 * Two sockets may bind the same address; only listening keeps the second one out. So this one listens from
	 * the start, though nobody is accepted yet.
	 */
	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
	    bind(fd, info->ai_addr, info->ai_addrlen) == 0 && listen(fd, BACKLOG) == 0)
		return fd;
	int problem = errno;

	close(fd);
	return -problem;
}

/* An address of the name that this machine does not have (IPv6 is off, say) is left out, if another one is left. */
static int bind_all(const struct addrinfo *found, struct listener_sockets *sockets)
{
	int problem = 0;

	for (const struct addrinfo *at = found; at != NULL && sockets->count < LISTENER_SOCKETS;
	     at = at->ai_next) {
		if (address_is_repeated(found, at))
			continue;
		int fd = bind_socket(at);

		if (fd >= 0)
			sockets->fds[sockets->count++] = fd;
		else if (fd != -EADDRNOTAVAIL && fd != -EAFNOSUPPORT)
			return fd;
		else
			problem = fd;
	}
	return sockets->count > 0 ? 0 : problem;
}

static int refuse_address(const struct address *address, const char *setting, int status,
			  struct error *error)
{
	char text[ADDRESS_TEXT_BYTES];

	address_format(address, text);
	if (status == -EADDRINUSE)
		return error_set(error, status,
				 "cannot listen on %s: address already in use; stop the process "
				 "that uses it, or change the setting %s",
				 text, setting);
	if (status == -EADDRNOTAVAIL)
		return error_set(error, status,
				 "cannot listen on %s: this machine has no such address; check the "
				 "setting %s",
				 text, setting);
	return error_set_errno(error, -status, "cannot listen on %s (%s)", text, setting);
}

int listener_bind(const struct address *address, const char *setting,
		  struct listener_sockets *sockets, struct error *error)
{
	struct addrinfo *found;
	int status = address_resolve_to_listen(address, setting, &found, error);

	*sockets = (struct listener_sockets){0};
	if (status != 0)
		return status;
	if (address_is_only_here(address, found))
		log_warn("listener",
			 "the listen address resolves to a loopback address, so other machines "
			 "cannot connect; specify this machine's network IP address, or 0.0.0.0 "
			 "for all interfaces",
			 "%s=%s", setting, address->host);
	if (strcmp(address->host, "0.0.0.0") == 0 && address_machine_is_ipv6_only())
		log_warn("listener",
			 "this machine has only IPv6 addresses, so other machines cannot connect; "
			 "replace 0.0.0.0 with [::] in each listen address",
			 "%s=%s", setting, address->host);
	status = bind_all(found, sockets);
	freeaddrinfo(found);
	if (status == 0)
		return 0;
	listener_close_sockets(sockets);
	return refuse_address(address, setting, status, error);
}

void listener_add_http(struct listener_sockets *sockets, struct listener_sockets *http)
{
	ASSERT(sockets->count <= LISTENER_SOCKETS && http->count <= LISTENER_SOCKETS);
	for (uint32_t i = 0; i < http->count; i++)
		sockets->fds[sockets->count++] = http->fds[i];
	sockets->http_count = http->count;
	http->count = 0;
}

void listener_close_sockets(struct listener_sockets *sockets)
{
	while (sockets->count > 0)
		close(sockets->fds[--sockets->count]);
}

/* ---- the limit of open files ---- */

/* Asked each time, because the limit of a running process can be changed. */
static uint32_t files_limit(void)
{
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur > INT32_MAX)
		return INT32_MAX;
	return (uint32_t)files.rlim_cur;
}

static uint32_t files_kept(uint32_t limit)
{
	return limit / 2 < LIMIT_FILES_KEPT ? limit / 2 : LIMIT_FILES_KEPT;
}

void listener_warn_of_few_files(const struct node_settings *settings)
{
	uint32_t limit = files_limit();
	uint32_t connections = limit - files_kept(limit);

	if (connections < settings->max_connections)
		log_warn("listener",
			 "the open file limit is too low for the configured max-connections; raise "
			 "the limit (ulimit -n)",
			 "connections=%u max-connections=%llu open-files=%u", connections,
			 (unsigned long long)settings->max_connections, limit);
}

struct listener_limits listener_limits_of(const struct node *node)
{
	uint32_t limit = files_limit(), kept = files_kept(limit);
	uint64_t wanted = node->settings.max_connections;

	return (struct listener_limits){.clients = wanted < limit - kept ? (uint32_t)wanted
									 : limit - kept,
					.reserved = kept / 4 < RESERVED ? kept / 4 : RESERVED};
}

/* ---- accepting ---- */

static void on_acceptable(uv_poll_t *poll, int status, int events);

static void start_accepting(struct listener *listener)
{
	for (uint32_t i = 0; i < listener->sockets.count; i++)
		uv_poll_start(&listener->polls[i], UV_READABLE, on_acceptable);
}

static void stop_accepting(struct listener *listener)
{
	for (uint32_t i = 0; i < listener->poll_count; i++)
		uv_poll_stop(&listener->polls[i]);
}

static void on_pause_over(uv_timer_t *timer)
{
	start_accepting(timer->data);
}

static void pause_accepting(struct listener *listener, int problem)
{
	if (!listener->out_of_files)
		log_error("listener", "cannot accept connections; raise the open file limit",
			  "reason=\"%s\" connections=%u", strerror(problem),
			  connections_count(listener->connections));
	listener->out_of_files = true;
	listener->node->counters->connections_refused++;
	stop_accepting(listener);
	uv_timer_start(&listener->pause, on_pause_over, PAUSE_MS, 0);
}

/*
 * Returns true if there are too many connections, after taking the socket to say so. Where clients must authenticate, the reserve
 * is open to everyone until `hello` shows who they are (node/access/login.c), and unauthenticated connections give way.
 */
static bool refuse_beyond_limits(struct listener *listener, int fd, bool http_only)
{
	struct node *node = listener->node;
	struct listener_limits limits = listener_limits_of(node);
	uint32_t count = connections_count(listener->connections), limit = files_limit();
	bool authenticates = node->access != NULL && !node->settings.allow_plain;

	if (count < limits.clients + (authenticates ? limits.reserved : 0) ||
	    connections_make_room(listener->connections))
		return false;
	if (count >= node->settings.max_connections) {
		account_report_rejection(node);
	} else {
		log_warn("listener", "rejecting connections: the open file limit has been reached",
			 "connections=%u open-files=%u", count, limit);
		node->counters->connections_refused++;
	}
	/*
	 * A refusal holds a file until the client has read it, so refusals get a part of the files that are kept
	 * back.
	 */
	connections_refuse(listener->connections, fd, files_kept(limit) / 4, http_only);
	return true;
}

/* True: others may wait to be accepted. */
static bool accept_one(struct listener *listener, uint32_t index)
{
	const struct listener_sockets *sockets = &listener->sockets;
	bool http_only = index >= sockets->count - sockets->http_count;
	int socket = sockets->fds[index];
	struct node *node = listener->node;
	int fd = accept4(socket, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

	if (fd < 0) {
		if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
			pause_accepting(listener, errno);
			return false;
		}
		return errno != EAGAIN && errno != EWOULDBLOCK;
	}
	if (node->settings.same_user_only && !socket_peer_is_own_user(fd)) {
		node->counters->connections_refused++;
		close(fd);
		return true;
	}
	if (refuse_beyond_limits(listener, fd, http_only))
		return true;
	listener->out_of_files = false;
	node->counters->connections_accepted++;
	connections_open(listener->connections, fd, http_only);
	return true;
}

static void on_acceptable(uv_poll_t *poll, int status, int events)
{
	struct listener *listener = poll->data;

	if (status < 0 || (events & UV_READABLE) == 0)
		return;
	uint32_t index = (uint32_t)(poll - listener->polls);

	for (int i = 0; i < ACCEPT_AT_ONCE && accept_one(listener, index); i++)
		;
}

/* ---- doors ---- */

int listener_new(struct listener **listener, struct node *node, struct listener_sockets *sockets,
		 struct error *error)
{
	struct listener *made = memory_zeroed(1, sizeof *made);
	int status = 0;

	ASSERT(sockets->count > 0);
	made->node = node;
	made->sockets = *sockets;
	for (uint32_t i = 0; i < sockets->count && status == 0; i++) {
		status = uv_poll_init(node->loop, &made->polls[i], sockets->fds[i]);
		made->polls[i].data = made;
		made->poll_count += status == 0;
	}
	if (status < 0) {
		/* The process ends after this failure, so `made` stays for the loop, which knows it. */
		listener_close_sockets(sockets);
		return error_set(error, -EIO, "cannot poll the client port for connections: %s",
				 uv_strerror(status));
	}
	made->connections = connections_new(node);
	uv_timer_init(node->loop, &made->pause);
	made->pause.data = made;
	made->handles = made->poll_count + 1;
	start_accepting(made);
	*listener = made;
	return 0;
}

struct connections *listener_connections(struct listener *listener)
{
	return listener->connections;
}

void listener_stop(struct listener *listener)
{
	stop_accepting(listener);
	uv_timer_stop(&listener->pause);
	listener_close_sockets(&listener->sockets);
}

static void on_listener_closed(uv_handle_t *handle)
{
	struct listener *listener = handle->data;

	ASSERT(listener->handles > 0);
	if (--listener->handles == 0)
		memory_free(listener);
}

void listener_free(struct listener *listener)
{
	listener_stop(listener);
	connections_free(listener->connections);
	for (uint32_t i = 0; i < listener->poll_count; i++)
		uv_close((uv_handle_t *)&listener->polls[i], on_listener_closed);
	uv_close((uv_handle_t *)&listener->pause, on_listener_closed);
}
