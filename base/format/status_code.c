#include "base/format/status_code.h"

#include "base/assert.h"

const char *status_name(enum status_code code)
{
	static const char *const names[STATUS_COUNT] = {[STATUS_OK] = "OK",
#define X(name, meaning) [STATUS_##name] = #name,
							STATUS_TABLE(X)
#undef X
	};

	ASSERT(code >= 0 && code < STATUS_COUNT);
	return names[code];
}

const char *status_meaning(enum status_code code)
{
	static const char *const meanings[STATUS_COUNT] = {[STATUS_OK] = "the request succeeded",
#define X(name, meaning) [STATUS_##name] = meaning,
							   STATUS_TABLE(X)
#undef X
	};

	ASSERT(code >= 0 && code < STATUS_COUNT);
	return meanings[code];
}
