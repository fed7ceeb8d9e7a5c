#include "node/request/own_strict.h"

#include "base/mp.h"

bool request_asks_for_strict(const struct request *request)
{
	struct mp_reader reader = mp_reader_of(request->params);
	struct span key, value;
	uint32_t pairs = 0;
	bool is_strict = false;

	for ((void)mp_read_map(&reader, &pairs);
	     pairs > 0 && mp_read_bytes(&reader, &key) && !span_equal_string(key, "forward_turn") &&
	     mp_read_raw(&reader, &value);
	     pairs--) {
		struct mp_reader flag = mp_reader_of(value);

		if (span_equal_string(key, "strict") && !mp_read_bool(&flag, &is_strict))
			is_strict = false;
	}
	return is_strict;
}
