#include "client/tool/commands/tag_calls.h"

#include "base/clock.h"
#include "base/mp_tree.h"
#include "client/tool/shared/progress.h"

#include <poll.h>

enum tool_exit tag_call(struct tool *tool, const char *method, struct buffer *params,
			struct span *result)
{
	const int64_t since_ms = clock_monotonic_ms();
	struct annal_bytes bytes = {0};
	enum annal_code code;

	for (int64_t shown_ms = since_ms;; (void)poll(NULL, 0, 100)) {
		code = annal_call(tool->client, ANNAL_TARGET_LEADER, method,
				  (struct annal_bytes){params->data, params->size}, &bytes);
		if (tool_exit_for(code) != TOOL_UNREACHABLE ||
		    clock_monotonic_ms() - since_ms >= tool_timeout_ms(tool))
			break;
		if (clock_monotonic_ms() - shown_ms >= tool_progress_ms()) {
			tool_progress_show_text(annal_client_error(tool->client)->message);
			shown_ms = clock_monotonic_ms();
		}
	}
	buffer_close(params);
	*result = span_of(bytes.data, bytes.size);
	if (code == ANNAL_OK)
		return TOOL_DONE;
	tool_progress_clear();
	return tool_failed(tool->client, "tag");
}

uint64_t tag_number_of(struct span result, const char *key)
{
	MP_UNPACK(map, result);
	uint64_t number;

	return mp_u64(mp_get(map, key), &number) ? number : 0;
}
