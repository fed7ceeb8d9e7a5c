#include "node/net/socket.h"

#include "base/memory_limit.h"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* A client whose machine has gone stays silent for ever. The kernel finds that out within some minutes. */
#define KEEPALIVE_SECONDS 60

#define UNSENT_BYTES (128 * 1024)

void socket_name_peer(int fd, char name[SOCKET_NAME_BYTES])
{
	struct sockaddr_storage address;
	socklen_t size = sizeof address;
	char host[64], port[8];

	if (getpeername(fd, (struct sockaddr *)&address, &size) == 0 &&
	    getnameinfo((struct sockaddr *)&address, size, host, sizeof host, port, sizeof port,
			NI_NUMERICHOST | NI_NUMERICSERV) == 0)
		snprintf(name, SOCKET_NAME_BYTES, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s",
			 host, port);
	else
		snprintf(name, SOCKET_NAME_BYTES, "unknown");
}

void socket_prepare(uv_tcp_t *tcp)
{
	(void)uv_tcp_nodelay(tcp, 1);
	(void)uv_tcp_keepalive(tcp, 1, KEEPALIVE_SECONDS);
	/* The kernel queues up to 4 MiB for a slow reader, and charges them to the control group. */
	if (memory_budgets.is_small)
		socket_limit_unsent(tcp);
}

void socket_discard_on_close(uv_tcp_t *tcp)
{
	const struct linger linger = {.l_onoff = 1};
	uv_os_fd_t fd;

	if (uv_fileno((uv_handle_t *)tcp, &fd) == 0)
		(void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
}

void socket_limit_unsent(uv_tcp_t *tcp)
{
	const int bytes = UNSENT_BYTES;
	uv_os_fd_t fd;

	if (uv_fileno((const uv_handle_t *)tcp, &fd) == 0)
		(void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
}
