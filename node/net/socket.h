/* What a connection wants of its socket, in the words of libuv. */
#ifndef NODE_SOCKET_H
#define NODE_SOCKET_H

#include <uv.h>

#define SOCKET_NAME_BYTES 80

/* "address:port" of the other side, or "unknown". */
void socket_name_peer(int fd, char name[SOCKET_NAME_BYTES]);
/* What is sent leaves at once, and a machine that has gone without a word is found out. */
void socket_prepare(uv_tcp_t *tcp);
/* Keeps the kernel from queuing megabytes ahead of later output. Data in flight does not count toward the limit. */
void socket_limit_unsent(uv_tcp_t *tcp);
/* Makes closing reset the connection, so that the kernel frees its unsent data at once. */
void socket_discard_on_close(uv_tcp_t *tcp);

#endif
