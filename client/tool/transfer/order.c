#include "client/tool/transfer/order.h"

#include "base/assert.h"
#include "base/checksum.h"
#include <errno.h>
#include <inttypes.h>

void tool_order_init(struct tool_order *order)
{
	map_init(&order->numbers);
	map_init(&order->versions);
}

void tool_order_close(struct tool_order *order)
{
	map_close(&order->numbers);
	map_close(&order->versions);
}

/* The maps have a hash of each name instead of the name, because there may be many long names. */
static uint64_t *find(struct map *map, const char *stream)
{
	uint64_t hash = checksum64(stream, strlen(stream));

	ASSERT(stream[0] != '\0');
	return map_put(map, span_of(&hash, sizeof hash), 0);
}

uint64_t tool_order_number(struct tool_order *order, const char *stream)
{
	return ++*find(&order->numbers, stream);
}

int tool_order_check(struct tool_order *order, const struct tool_line *line, const char *stream,
		     struct error *error)
{
	if (line->version == 0 && !line->from_zero)
		return 0;
	uint64_t *last = find(&order->versions, stream);

	if (line->version < *last)
		return error_set(error, -EINVAL,
				 "version %" PRIu64 " of stream %.60s comes after version %" PRIu64
				 ". Reverse a newest-first file with tac, or sort it: jq -s "
				 "-c 'sort_by(.version)[]' FILE | annal import -",
				 line->version, stream, *last - 1);
	*last = line->version + 1;
	return 0;
}
