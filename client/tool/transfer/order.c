#include "client/tool/transfer/order.h"

#include "base/assert.h"
#include "base/checksum.h"
#include <errno.h>
#include <inttypes.h>

void tool_order_init(struct tool_order *order)
{
	*order = (struct tool_order){0};
	map_init(&order->positions);
	map_init(&order->found);
	map_init(&order->numbers);
	map_init(&order->versions);
}

void tool_order_close(struct tool_order *order)
{
	map_close(&order->positions);
	map_close(&order->found);
	map_close(&order->numbers);
	map_close(&order->versions);
}

/* The maps have a hash of each name instead of the name, because there may be many long names. */
static uint64_t *find(struct map *map, struct span stream)
{
	uint64_t hash = checksum64(stream.data, stream.size);

	ASSERT(stream.size > 0);
	return map_put(map, span_of(&hash, sizeof hash), 0);
}

uint64_t tool_order_number(struct tool_order *order, const char *stream)
{
	return ++*find(&order->numbers, span_of_string(stream));
}

int tool_order_check(struct tool_order *order, const struct tool_line *line, const char *stream,
		     struct error *error)
{
	if (line->version == 0 && !line->from_zero)
		return 0;
	uint64_t *last = find(&order->versions, span_of_string(stream));

	if (line->version + 1 == *last)
		return error_set(
			error, -EINVAL,
			"version %" PRIu64
			" of stream %.60s occurs twice in the input. If the \"version\" field is "
			"not the stream version, use --keep version to move it into the metadata",
			line->version, stream);
	if (line->version < *last)
		return error_set(
			error, -EINVAL,
			"events are out of order: version %" PRIu64
			" of stream %.60s comes after version %" PRIu64
			". If the file lists the newest events first, reverse it with tac; "
			"otherwise sort it: jq -s -c 'sort_by(.version)[]' FILE | annal import -",
			line->version, stream, *last - 1);
	*last = line->version + 1;
	return 0;
}

void tool_order_appended(struct tool_order *order, struct span stream, uint64_t position)
{
	if (order->first_appended == 0)
		order->first_appended = position;
	*find(&order->positions, stream) = position;
}

bool tool_order_repeats(struct tool_order *order, uint64_t position)
{
	uint64_t index = position / 64, bit = UINT64_C(1) << position % 64;
	uint64_t *word = map_put(&order->found, span_of(&index, sizeof index), 0);
	bool repeats = (*word & bit) != 0 ||
		       (order->first_appended != 0 && position >= order->first_appended);

	*word |= bit;
	return repeats;
}

bool tool_order_found(struct tool_order *order, const char *stream, uint64_t position)
{
	uint64_t *highest = find(&order->positions, span_of_string(stream));
	bool repeats = tool_order_repeats(order, position);

	if (position < *highest)
		return repeats;
	*highest = position;
	return true;
}
