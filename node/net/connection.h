/*
 * One client's TCP connection over libuv, and what all of them share. A connection moves bytes between its socket and
 * its session, and is ended when it is stuck.
 *
 *   REFUSED ──it asks for what is free by HTTP──► OPEN, or CLOSING
 *   OPEN ──session ended, node stops──► CLOSING ──all written──► LINGERING ──► GONE
 *     │                                    │        (shut down; what still comes is thrown away until
 *     └──────── error, end, stuck ─────────┴──────►  the other side has ended, or for a while)   ▲
 *                                                    └───────────────────────────────────────────┘
 *
 * Stuck: it is in the middle of a message, or has more than out_queue_bytes unsent, for longer than LIMIT_HANDSHAKE_MS
 * plus the time that the bytes moved since then take at CONNECTION_SLOWEST bytes a second. While other sessions wait to be
 * read (node/net/input_budget.h), one that is read must reach CONNECTION_SLOWEST_ADMITTED. Where a login is wanted, a
 * connection without one ends after LIMIT_HANDSHAKE_MS, too. Loop thread.
 */
#ifndef NODE_CONNECTION_H
#define NODE_CONNECTION_H

#include <stdint.h>

#define CONNECTION_SLOWEST          (64u * 1024u)
#define CONNECTION_SLOWEST_ADMITTED (1024u * 1024u)
#define CONNECTION_CHECK_MS         250
#define CONNECTIONS_REFUSED         64u /* connections that are being told that they are too many */

struct node;
struct connection;
struct connections;

struct connections *connections_new(struct node *node);
/* All connections must be gone. The libuv handles close in a later turn of the loop. */
void connections_free(struct connections *connections);
/* Takes the socket. */
void connections_open(struct connections *connections, int fd, bool http_only);
/*
 * Ends the oldest connection of which nothing is expected: it closes, or a login is wanted and nobody has logged in. False:
 * there is none.
 */
bool connections_make_room(struct connections *connections);
/*
 * Tells the client that there are too many connections, once it has said something or a moment has passed, then closes; takes
 * the socket. One that speaks HTTP gets what does not need a place, such as /livez. When `at_once` clients or
 * CONNECTIONS_REFUSED are being told so already, the socket is closed without a word.
 */
void connections_refuse(struct connections *connections, int fd, uint32_t at_once, bool http_only);
/* without those that are refused */
uint32_t connections_count(const struct connections *connections);
uint32_t connections_requests_in_flight(const struct connections *connections);
/* Reads nothing more; answers still go out. */
void connections_stop_reading(struct connections *connections);
/* The node stops: requests in flight are answered, what has gathered is sent, then the connections close. */
void connections_close_all(struct connections *connections);
/* Ends every connection now, with its session. */
void connections_kill_all(struct connections *connections);

#endif
