#include "raft/engine/io.h"

#include "base/assert.h"
#include "base/memory.h"
#include "base/random.h"

#include <errno.h>

/* ---- the end ---- */

static void less_busy(struct io *io)
{
	ASSERT(io->busy > 0);
	if (--io->busy == 0 && io->closed != NULL)
		io->closed(&io->raft_io);
}

static void on_part_closed(void *arg)
{
	less_busy(arg);
}

static void on_ticker_closed(uv_handle_t *handle)
{
	less_busy(handle->data);
}

/* libraft frees its log when `closed` is called, and until then sends may still read from it. */
static void io_close(struct raft_io *raft_io, raft_io_close_cb closed)
{
	struct io *io = raft_io->impl;

	ASSERT(io->closed == NULL);
	io->closed = closed;
	io->receive = NULL;
	io->busy++;
	uv_close((uv_handle_t *)&io->ticker, on_ticker_closed);
	if (io->options.transport != NULL) {
		io->busy++;
		transport_disconnect(io->options.transport, on_part_closed, io);
	}
	if (io->wal != NULL) {
		io->busy++;
		wal_close(io->wal, on_part_closed, io);
	}
}

/* ---- the log ---- */

static void set_message(struct io *io, const struct error *error)
{
	size_t size = strnlen(error->message, sizeof io->raft_io.errmsg - 1);

	memcpy(io->raft_io.errmsg, error->message, size);
	io->raft_io.errmsg[size] = '\0';
}

static int io_fail(struct io *io, int status)
{
	set_message(io, &io->failure);
	return status == -EBADMSG ? RAFT_CORRUPT : RAFT_IOERR;
}

static int io_bootstrap(struct raft_io *raft_io, const struct raft_configuration *first)
{
	struct io *io = raft_io->impl;
	int status = wal_begin(&io->options.wal, first, &io->failure);

	return status < 0 ? io_fail(io, status) : 0;
}

static int io_load(struct raft_io *raft_io, raft_term *term, raft_id *vote,
		   struct raft_snapshot **snapshot, raft_index *start, struct raft_entry *entries[],
		   size_t *count)
{
	struct io *io = raft_io->impl;
	struct wal_loaded loaded;
	int status = wal_open(&io->wal, &io->options.wal, &loaded, &io->failure);

	if (status < 0)
		return io_fail(io, status);
	io->discarded = loaded.discarded;
	*term = *vote = 0;
	*snapshot = loaded.snapshot;
	*start = loaded.start;
	*entries = loaded.entries;
	*count = loaded.count;
	return 0;
}

static int io_append(struct raft_io *raft_io, struct raft_io_append *request,
		     const struct raft_entry entries[], unsigned count, raft_io_append_cb appended)
{
	const struct io *io = raft_io->impl;

	request->cb = appended;
	wal_append(io->wal, request, entries, count);
	return 0;
}

static int io_truncate(struct raft_io *raft_io, raft_index index)
{
	const struct io *io = raft_io->impl;

	wal_truncate(io->wal, index);
	return 0;
}

static int io_snapshot_put(struct raft_io *raft_io, unsigned trailing,
			   struct raft_io_snapshot_put *request,
			   const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb saved)
{
	struct io *io = raft_io->impl;

	/* libraft may have been taking this snapshot when it was closed. */
	if (io->closed != NULL)
		return RAFT_CANCELED;
	request->cb = saved;
	wal_put_snapshot(io->wal, request, snapshot, trailing);
	return 0;
}

static int io_snapshot_get(struct raft_io *raft_io, struct raft_io_snapshot_get *request,
			   raft_io_snapshot_get_cb got)
{
	const struct io *io = raft_io->impl;

	request->cb = got;
	wal_get_snapshot(io->wal, request);
	return 0;
}

/* ---- the network ---- */

/*
 * libraft 0.15 frees the entries of an AppendEntries twice when its answer is refused. So no answer is
 * refused: one that cannot be sent is lost.
 */
static bool is_answer(const struct raft_message *message)
{
	return message->type == RAFT_IO_APPEND_ENTRIES_RESULT ||
	       message->type == RAFT_IO_REQUEST_VOTE_RESULT;
}

static int io_send(struct raft_io *raft_io, struct raft_io_send *request,
		   const struct raft_message *message, raft_io_send_cb done)
{
	struct io *io = raft_io->impl;
	const struct io_options *options = &io->options;
	struct raft_message trimmed = *message;
	const char *endpoint = NULL;

	if (!io->muted && io->closed == NULL)
		endpoint = options->endpoint_of(options->arg, message->server_id);
	if (!io->muted && io->closed == NULL && endpoint == NULL)
		endpoint = message->server_address;
	if (is_answer(message)) {
		transport_send_or_lose(options->transport, endpoint, request, message, done);
		return 0;
	}
	if (endpoint == NULL)
		return RAFT_NOCONNECTION;
	if (message->type == RAFT_IO_APPEND_ENTRIES)
		trimmed.append_entries.n_entries = wire_entries_that_fit(&message->append_entries);
	return transport_send(options->transport, endpoint, request, &trimmed, done);
}

void io_receive(struct io *io, struct raft_message *message)
{
	if (io->receive == NULL || io->muted)
		wire_release(message);
	else
		io->receive(&io->raft_io, message);
}

/* ---- time, chance, threads ---- */

static void on_tick(uv_timer_t *ticker)
{
	struct io *io = ticker->data;

	io->tick(&io->raft_io);
}

static int io_start(struct raft_io *raft_io, unsigned tick_ms, raft_io_tick_cb tick,
		    raft_io_recv_cb receive)
{
	struct io *io = raft_io->impl;

	io->tick = tick;
	io->receive = receive;
	return uv_timer_start(&io->ticker, on_tick, tick_ms, tick_ms) == 0 ? 0 : RAFT_IOERR;
}

static raft_time io_time(struct raft_io *raft_io)
{
	const struct io *io = raft_io->impl;

	return uv_now(io->options.wal.loop);
}

static int io_random(struct raft_io *raft_io, int low, int high)
{
	(void)raft_io;
	ASSERT(low < high);
	return low + (int)(random_u64() % (uint64_t)(high - low));
}

struct async_work {
	uv_work_t work;
	struct io *io;
	struct raft_io_async_work *request;
	int status;
};

static void run_async_work(uv_work_t *work)
{
	struct async_work *async = work->data;

	async->status = async->request->work(async->request);
}

static void on_async_work_done(uv_work_t *work, int status)
{
	struct async_work *async = work->data;
	struct io *io = async->io;

	(void)status;
	async->request->cb(async->request, async->status);
	memory_free(async);
	less_busy(io);
}

static int io_async_work(struct raft_io *raft_io, struct raft_io_async_work *request,
			 raft_io_async_work_cb done)
{
	struct io *io = raft_io->impl;
	struct async_work *async = memory_zeroed(1, sizeof *async);

	async->work.data = async;
	async->io = io;
	async->request = request;
	request->cb = done;
	io->busy++;
	int status = uv_queue_work(io->options.wal.loop, &async->work, run_async_work,
				   on_async_work_done);

	ASSERT(status == 0);
	return 0;
}

/* ---- as a whole ---- */

static int io_ready(struct raft_io *raft_io, raft_id id, const char *address)
{
	(void)raft_io, (void)id, (void)address;
	return 0;
}

/* The callbacks of libraft get a status, and read the message from errmsg. */
static void on_wal_failed(void *arg, const struct error *failure)
{
	set_message(arg, failure);
}

void io_init(struct io *io, const struct io_options *options)
{
	memset(io, 0, sizeof *io);
	io->options = *options;
	io->options.wal.segment_bytes -= options->wal.segment_bytes % WAL_BLOCK_BYTES;
	io->options.wal.failed = on_wal_failed;
	io->options.wal.arg = io;
	io->ticker.data = io;
	uv_timer_init(options->wal.loop, &io->ticker);
	io->raft_io = (struct raft_io){
		.version = 2, /* has async_work */
		.impl = io,
		.init = io_ready,
		.close = io_close,
		.load = io_load,
		.start = io_start,
		.bootstrap = io_bootstrap,
		.send = io_send,
		.append = io_append,
		.truncate = io_truncate,
		.snapshot_put = io_snapshot_put,
		.snapshot_get = io_snapshot_get,
		.time = io_time,
		.random = io_random,
		.async_work = io_async_work,
	};
}

const struct error *io_failure(const struct io *io)
{
	return &io->failure;
}
