#include "node/request/own_strict.h"

#include "base/mp.h"

bool request_get_own_strict(const struct request *request, bool *is_strict)
{
	struct mp_reader reader = mp_reader_of(request->params);
	struct span key, value, last = {0};
	uint32_t pairs = 0;

	for ((void)mp_read_map(&reader, &pairs);
	     pairs > 0 && mp_read_bytes(&reader, &key) && !span_equal_string(key, "forward_turn") &&
	     mp_read_raw(&reader, &value);
	     pairs--)
		if (span_equal_string(key, "strict"))
			last = value;
	*is_strict = false;
	reader = mp_reader_of(last);
	return last.size == 0 || mp_read_nil(&reader) || mp_read_bool(&reader, is_strict);
}
