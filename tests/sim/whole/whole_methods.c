/*
 * Counts how often each method that changes state succeeds while faults are injected. The list comes from the node's own
 * table, so a new method fails the simulator until the workload calls it.
 */
#include "node/leader/forward.h"
#include "node/request/methods.h"
#include "tests/sim/whole/whole.h"

#include <string.h>

static const struct {
	const char *name;
	unsigned flags;
} methods[] = {
#define X(name, handler, needs, flags, ...) {name, flags},
	METHOD_TABLE(X)
#undef X
};

#define METHODS_COUNT (sizeof methods / sizeof methods[0])
static_assert(METHODS_COUNT <= WHOLE_METHODS_MAX, "an outcome has a counter for each method");

/* These begin something that outlasts the request, but change no state. */
static bool only_waits(const char *name)
{
	return strcmp(name, "subscribe") == 0 || strcmp(name, "checkpoint_wait") == 0;
}

const char *whole_changing_method(unsigned index)
{
	if (index >= METHODS_COUNT ||
	    (methods[index].flags & (METHOD_BEGINS | METHOD_AUDITED)) == 0)
		return NULL;
	return only_waits(methods[index].name) ? NULL : methods[index].name;
}

WHOLE_WRAP(request_answer_result);

void wrap_request_answer_result(struct request *request, struct span result)
{
	for (unsigned i = 0; whole.under_faults && request->method != NULL && i < METHODS_COUNT;
	     i++)
		if (strcmp(methods[i].name, request->method->name) == 0) {
			whole.outcome->succeeded[i]++;
			break;
		}
	if (request->method != NULL && forward_term_of(request) != 0 &&
	    arguments_given(&request->arguments, "on_duplicate"))
		whole_moment(WHOLE_MOMENT_RESPONDING, os_current()->number);
	real_request_answer_result(request, result);
}
