#include "client/tool/transfer/rate_limit.h"

#include "base/clock.h"
#include "base/mp_tree.h"
#include "client/tool/shared/progress.h"
#include "client/tool/shared/tool.h"

static int64_t hit_ns;

bool tool_rate_limit_hit(const struct annal_error *error)
{
	MP_UNPACK(fields, span_of(error->fields.data, error->fields.size));

	if (!mp_equals(mp_get(fields, "reason"), "account_limit") || tool_interrupted)
		return false;
	if (hit_ns == 0) {
		tool_progress_clear();
		tool_complain("import: waiting for the rate limit: %s", error->message);
	}
	hit_ns = clock_monotonic_ns();
	return true;
}

int64_t tool_rate_limit_hit_ns(void)
{
	return hit_ns;
}
