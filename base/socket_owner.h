/* Finds out which user of this machine is at the other end of a TCP connection. */
#ifndef BASE_SOCKET_OWNER_H
#define BASE_SOCKET_OWNER_H

/*
 * Returns whether the peer's socket is open, and belongs to this process's user or to root. Returns false for a peer on another
 * machine, and if /proc is unreadable. It reads the kernel's table of all sockets, which takes milliseconds.
 */
bool socket_peer_is_own_user(int fd);
/* Returns false if this process has no access to that table, so that no peer can be identified. */
bool socket_table_is_readable(void);

#endif
