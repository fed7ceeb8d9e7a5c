#include "node/http/rendering.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "node/core/page_pool.h"
#include "node/http/event_stream.h"
#include "node/http/json_answer.h"
#include "node/net/envelope.h"

static void render_result(struct rendering *rendering)
{
	struct mp_reader reader = mp_reader_of(buffer_span(&rendering->messages));

	if (!envelope_read_success(&reader))
		return;
	json_answer_write_next(&rendering->text, &reader);
	buffer_append_string(&rendering->text, "\n");
	rendering->consumed = (size_t)(reader.at - rendering->messages.data);
}

/* The notification `error` ends the session, which is for the exchange to handle. */
static void render_notifications(struct rendering *rendering)
{
	struct mp_reader reader = mp_reader_of(buffer_span(&rendering->messages));
	struct envelope message;

	while (envelope_read(&reader, &message) && !message.is_response &&
	       !span_equal_string(message.method, "error")) {
		rendering->ends_subscription |=
			!event_stream_write(&rendering->text, message.method, message.value,
					    rendering->kind == RENDERING_BY_VERSION);
		rendering->consumed = (size_t)(reader.at - rendering->messages.data);
	}
}

static void render(struct work *work)
{
	struct rendering *rendering = CONTAINER_OF(work, struct rendering, work);

	if (rendering->kind == RENDERING_RESULT)
		render_result(rendering);
	else
		render_notifications(rendering);
	node_post(rendering->node, &rendering->post);
}

static void on_rendered(struct node_post *post)
{
	struct rendering *rendering = CONTAINER_OF(post, struct rendering, post);

	rendering->is_done = true;
	if (rendering->on_done != NULL)
		rendering->on_done(rendering->arg);
	else
		rendering_free(rendering);
}

struct rendering *rendering_start(struct node *node, struct activity *activity,
				  enum rendering_kind kind, struct buffer *messages,
				  void (*on_done)(void *arg), void *arg)
{
	struct rendering *rendering = memory_alloc(sizeof *rendering);

	*rendering = (struct rendering){.work.run = render,
					.post.run = on_rendered,
					.node = node,
					.activity = activity_hold(activity),
					.kind = kind,
					.on_done = on_done,
					.arg = arg,
					.messages = *messages};
	buffer_init(messages);
	page_pool_take(node->page_pool, rendering->messages.size > PAGE_POOL_SMALL_BYTES / 2,
		       &rendering->text);
	workers_submit(node->workers, &activity->lanes[LANE_READS], &rendering->work);
	return rendering;
}

void rendering_free(struct rendering *rendering)
{
	if (rendering == NULL)
		return;
	rendering->on_done = NULL;
	if (!rendering->is_done)
		return;
	activity_release(rendering->activity);
	page_pool_give(rendering->node->page_pool, &rendering->messages);
	page_pool_give(rendering->node->page_pool, &rendering->text);
	memory_free(rendering);
}
