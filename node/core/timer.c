/* Frees a component that contains a libuv timer. This is separate from core.c, which unit tests replace. */
#include "base/memory.h"
#include "node/core/core.h"

#include <uv.h>

static void on_closed(uv_handle_t *timer)
{
	memory_free(timer->data);
}

void node_free_with_timer(void *owner, struct uv_timer_s *timer)
{
	timer->data = owner;
	uv_close((uv_handle_t *)timer, on_closed);
}
