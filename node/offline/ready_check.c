#include "node/offline/ready_check.h"

#include <errno.h>
#include <netdb.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#define TIMEOUT_SECONDS 10 /* of each socket call */

/* Returns a socket, or -errno. Linux treats a wildcard address as the loopback address. */
static int connect_to_any(const struct addrinfo *found)
{
	const struct timeval timeout = {.tv_sec = TIMEOUT_SECONDS};
	int status = -EADDRNOTAVAIL;

	for (; found != NULL; found = found->ai_next) {
		int fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

		if (fd >= 0 &&
		    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) == 0 &&
		    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) == 0 &&
		    connect(fd, found->ai_addr, found->ai_addrlen) == 0)
			return fd;
		status = -errno;
		if (fd >= 0)
			close(fd);
	}
	return status;
}

/* Reads the response until the node closes the connection, or until `response` is full. */
static void request_readyz(int fd, char *response, size_t size)
{
	static const char request[] = "GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n";
	ssize_t got = 0;

	if (send(fd, request, strlen(request), MSG_NOSIGNAL) == (ssize_t)strlen(request))
		got = recv(fd, response, size - 1, MSG_WAITALL);
	response[got > 0 ? got : 0] = '\0';
}

int ready_check(const struct address *listen, struct error *error)
{
	char name[ADDRESS_TEXT_BYTES], response[2048];
	struct addrinfo *found;

	if (address_resolve_to_listen(listen, "client-listen", &found, error) != 0)
		return -1;
	int fd = connect_to_any(found);

	freeaddrinfo(found);
	address_format(listen, name);
	if (fd < 0)
		return error_set(error, -1, "cannot connect to %s: %s", name, strerror(-fd));
	request_readyz(fd, response, sizeof response);
	close(fd);

	const char *status = strchr(response, ' '), *body = strstr(response, "\r\n\r\n");

	if (strncmp(response, "HTTP/", strlen("HTTP/")) != 0 || status == NULL || body == NULL)
		return error_set(error, -1, "the node at %s does not respond", name);
	if (strncmp(status, " 200 ", strlen(" 200 ")) == 0)
		return 0;
	body += strlen("\r\n\r\n");
	return error_set(error, -1, "the node at %s is not ready: %.*s", name,
			 (int)strcspn(body, "\r\n"), body);
}
