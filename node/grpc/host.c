/* Runs the calls of a connection, and the calls that have no connection. */
#include "node/grpc/inside.h"

#include "base/clock.h"
#include "base/container_of.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "node/core/core.h"
#include <stdio.h>
#include <uv.h>

/* These keep one connection from delaying the others. */
#define ROUNDS  4
#define TURN_MS 10

void host_init(struct host *host, struct node *node, const char *peer_name,
	       void (*wake)(struct host *host))
{
	host->node = node;
	host->wake = wake;
	snprintf(host->peer_name, sizeof host->peer_name, "%s", peer_name);
	host->is_proxy = proxies_include(&node->settings.proxies, peer_name);
	TAILQ_INIT(&host->links);
	TAILQ_INIT(&host->queued_requests);
	TAILQ_INIT(&host->ready);
	TAILQ_INIT(&host->drained);
}

void host_wake(struct host *host)
{
	if (!host->working)
		host->wake(host);
}

bool host_is_backlogged(const struct host *host)
{
	bool pressed = host->node->unsent_bytes > memory_budgets.unsent_bytes;

	return host->output_bytes > (pressed ? GRPC_CONGESTED_BYTES : GRPC_BACKLOG_BYTES);
}

static void serve_ready(struct host *host)
{
	struct grpc_call *call;

	while ((call = TAILQ_FIRST(&host->ready)) != NULL) {
		TAILQ_UNLINK(&host->ready, call, in_ready);
		call_serve(call);
	}
}

/* A callback that registers again joins the end of the queue, and so waits for the next turn. */
static void call_drained(struct host *host)
{
	struct grpc_call *call;
	size_t due = 0;

	TAILQ_FOREACH (call, &host->drained, in_drained)
		due++;
	int64_t until_ms = due > 0 ? clock_monotonic_ms() + TURN_MS : 0;

	while (due-- > 0 && (call = TAILQ_FIRST(&host->drained)) != NULL) {
		grpc_callback *then = call->on_drained;

		TAILQ_UNLINK(&host->drained, call, in_drained);
		if (grpc_is_congested(call))
			continue; /* call_sent queues it again */
		call->on_drained = NULL;
		then(call);
		if (clock_monotonic_ms() >= until_ms)
			break;
	}
}

void host_work(struct host *host)
{
	bool busy = true;

	ASSERT(!host->working);
	host->working = true;
	host->decoded_bytes = 0;
	call_drained(host);
	for (int round = 0; round < ROUNDS && busy; round++) {
		serve_ready(host);
		bridges_work(host);
		busy = links_work(host) || !TAILQ_EMPTY(&host->ready);
	}
	host->working = false;
	if (busy || !TAILQ_EMPTY(&host->drained))
		host->wake(host);
}

void host_close(struct host *host)
{
	struct grpc_call *call;

	host->working = true;
	LIST_FOREACH (call, &host->calls, in_host)
		call_cancel(call);
	serve_ready(host);
	ASSERT(LIST_EMPTY(&host->calls) && host->input_bytes == 0 && host->output_bytes == 0);
	links_close(host);
	bridges_close(host);
}

/* ---- background calls ---- */

struct background {
	struct host host;
	uv_idle_t turn;
	bool freed;
};

static void on_closed(uv_handle_t *handle)
{
	memory_free(handle->data);
}

static void close_background(struct background *background)
{
	host_close(&background->host);
	uv_close((uv_handle_t *)&background->turn, on_closed);
}

static void on_turn(uv_idle_t *turn)
{
	struct background *background = turn->data;

	uv_idle_stop(turn);
	host_work(&background->host);
	if (background->freed)
		close_background(background);
}

static void wake_background(struct host *host)
{
	uv_idle_start(&CONTAINER_OF(host, struct background, host)->turn, on_turn);
}

struct grpc_call *grpc_background_new(const struct grpc_call *like, void *state)
{
	static const struct grpc_method no_method = {.path = ""};
	struct background *background = memory_zeroed(1, sizeof *background);

	host_init(&background->host, like->host->node, grpc_peer_name(like), wake_background);
	uv_idle_init(like->host->node->loop, &background->turn);
	background->turn.data = background;
	struct grpc_call *call = call_new(&background->host);

	call->method = &no_method;
	call->state = state;
	call->begun = true;
	call->is_background = true;
	link_attach_like(call, like);
	return call;
}

void grpc_background_free(struct grpc_call *call)
{
	struct background *background = CONTAINER_OF(call->host, struct background, host);

	background->freed = true;
	call->is_background = false;
	call_abandon(call);
	if (!background->host.working)
		close_background(background);
}
