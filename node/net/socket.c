#include "node/net/socket.h"

#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* A client whose machine has gone stays silent for ever. The kernel finds that out within some minutes. */
#define KEEPALIVE_SECONDS 60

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
}
