#include "client/c/marks.h"

#include "base/mp_tree.h"

bool marks_decode(struct marks *marks, struct span array)
{
	MP_UNPACK(list, array);
	uint64_t position;

	buffer_clear(&marks->positions);
	for (uint32_t i = 0; i < mp_count(list); i++) {
		if (!mp_u64(mp_at(list, i), &position))
			return false;
		buffer_append(&marks->positions, &position, sizeof position);
	}
	return array.size == 0 || mp_is(list, MSGPACK_OBJECT_ARRAY);
}

/* A page may go backward. */
bool marks_has(const struct marks *marks, uint64_t position)
{
	const uint64_t *all = (const uint64_t *)(const void *)marks->positions.data;
	size_t low = 0, high = marks->positions.size / sizeof all[0], count = high;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		bool is_before =
			all[0] > all[count - 1] ? all[middle] > position : all[middle] < position;

		if (is_before)
			low = middle + 1;
		else
			high = middle;
	}
	return low < count && all[low] == position;
}

void marks_close(struct marks *marks)
{
	buffer_close(&marks->positions);
}
