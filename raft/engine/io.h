/*
 * The raft_io under the guard. raft/log is its disk, raft/peer its network; the clock and the pool of threads are those of
 * libuv. The guard keeps term and vote itself (raft/guard/hardstate.h), and never asks for them here.
 *
 * Closing waits until everything that was begun has ended.
 *
 * Loop thread only.
 */
#ifndef RAFT_IO_H
#define RAFT_IO_H

#include "raft/log/wal.h"
#include "raft/peer/transport.h"

#include <uv.h>

struct io_options {
	struct wal_options wal;
	struct transport *transport; /* NULL: nothing is sent */
	/*
	 * The endpoint of a peer as the configuration has it. NULL: that peer is no member, so the address in
	 * the message is used.
	 */
	const char *(*endpoint_of)(void *arg, uint64_t peer);
	void *arg;
};

struct io {
	struct raft_io raft_io; /* first: libraft's callbacks get a pointer to it */
	struct io_options options;
	bool muted;           /* nothing is sent or delivered any more */
	struct wal *wal;      /* NULL until the log is loaded */
	struct error failure; /* why the log could not be loaded */
	uint64_t discarded;   /* wal_loaded.discarded, once the log is loaded */
	uv_timer_t ticker;
	raft_io_tick_cb tick;
	raft_io_recv_cb receive; /* NULL until started */
	raft_io_close_cb closed;
	uint32_t busy; /* parts and jobs that have to end before `closed` is called */
};

/*
 * Initializes the io in place and opens nothing yet. The text that options.wal.directory points to must
 * outlive it.
 */
void io_init(struct io *io, const struct io_options *options);
/* Takes over the message. It goes to libraft, or is freed while the io is muted or not started. */
void io_receive(struct io *io, struct raft_message *message);
/* Why the log could not be loaded, uncut; "": it was loaded. */
const struct error *io_failure(const struct io *io);

#endif
