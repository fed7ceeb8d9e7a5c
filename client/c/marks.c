#include "client/c/marks.h"

#include "base/mp.h"

bool marks_decode(struct marks *marks, struct span array)
{
	struct mp_reader reader = mp_reader_of(array);
	uint64_t position;
	uint32_t count;

	buffer_clear(&marks->positions);
	if (array.size == 0)
		return true;
	if (!mp_read_array(&reader, &count))
		return false;
	for (uint32_t i = 0; i < count; i++) {
		if (!mp_read_u64(&reader, &position))
			return false;
		buffer_append(&marks->positions, &position, sizeof position);
	}
	return true;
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
