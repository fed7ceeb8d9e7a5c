/*
 * Checks that a running node responds to every request within the request's timeout, by the node's own clock.
 *
 * Clients cannot check this, because they do not know whether the network or the node was slow. So this file observes each
 * request from the moment the node has read it until the node responds or the connection ends. A deadline does not pass while
 * the process is paused or its disk is slow, because the loop itself syncs the term and vote.
 */
#include "node/core/core.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include "node/request/request.h"
#include "tests/sim/whole/whole_call.h"

#define LOOK_NS (20 * OS_MS)
/* The loop can stall for up to 25 ms at each lock and system call. */
#define SLACK_NS (200 * OS_MS)

struct open_request {
	const struct request *request;
	const struct session *session;
	uint32_t msgid;
	const struct os_process *process;
	uint32_t starts; /* of that process */
	uint64_t timeout_ms;
	int64_t due_ns; /* on the process's monotonic clock */
};

static struct buffer open_requests; /* struct open_request */
static bool is_looking;
static uint64_t slow_until[OS_PROCESSES]; /* when the last slow write of a process has ended */

static size_t open_count(void)
{
	return WHOLE_COUNT(open_requests, struct open_request);
}

static struct open_request *open_at(size_t index)
{
	return &WHOLE_ITEMS(open_requests, struct open_request)[index];
}

static void forget(size_t index)
{
	*open_at(index) = *open_at(open_count() - 1);
	open_requests.size -= sizeof(struct open_request);
}

static bool is_alive(const struct open_request *open)
{
	return open->process->runs && open->process->starts == open->starts;
}

static bool is_held_up(const struct os_process *process)
{
	return process->paused || os.now < slow_until[process->number];
}

static void look(void *unused)
{
	for (size_t i = open_count(); i > 0; i--) {
		struct open_request *open = open_at(i - 1);
		int64_t now_ns = os_monotonic_ns(open->process);

		if (!is_alive(open))
			forget(i - 1);
		else if (is_held_up(open->process) && open->due_ns < now_ns)
			open->due_ns = now_ns;
		else if (now_ns > open->due_ns + (int64_t)SLACK_NS)
			os_violation(
				"%s has not responded to %s within its timeout of %" PRIu64 " ms",
				open->process->name, open->request->method->name, open->timeout_ms);
	}
	is_looking = open_count() > 0;
	if (is_looking)
		os_at(os.now + LOOK_NS, look, unused);
}

WHOLE_WRAP(os_disk_slow);

void wrap_os_disk_slow(struct os_disk *disk, uint64_t ns)
{
	static uint64_t slow_ns;

	whole_raise(&slow_ns, ns);
	for (unsigned i = 0; i < OS_PROCESSES; i++)
		if (os.processes[i].disk == disk)
			slow_until[i] = ns > 0 ? OS_NEVER : os.now + slow_ns;
	real_os_disk_slow(disk, ns);
}

WHOLE_WRAP(request_new);

struct request *wrap_request_new(struct node *node, struct session *session, uint32_t msgid,
				 struct span params)
{
	uint64_t given_ms = field_number(params, "timeout_ms");
	struct request *request = real_request_new(node, session, msgid, params);
	struct open_request open = {.request = request,
				    .session = session,
				    .msgid = msgid,
				    .process = os_current(),
				    .starts = os_current()->starts,
				    .timeout_ms =
					    given_ms > 0 ? given_ms : node->settings.timeout_ms};

	open.due_ns = os_monotonic_ns(open.process) + (int64_t)(open.timeout_ms * OS_MS);
	buffer_append(&open_requests, &open, sizeof open);
	if (!is_looking)
		os_at(os.now + LOOK_NS, look, NULL);
	is_looking = true;
	return request;
}

/* Forgets one request of the session, or all of them if `msgid` is NULL. */
static void close_requests(const struct session *session, const uint32_t *msgid)
{
	for (size_t i = open_count(); i > 0; i--)
		if (open_at(i - 1)->session == session &&
		    (msgid == NULL || open_at(i - 1)->msgid == *msgid))
			forget(i - 1);
}

WHOLE_WRAP(session_answer_result);

void wrap_session_answer_result(struct session *session, uint32_t msgid, struct span result)
{
	close_requests(session, &msgid);
	clock_check_response(result);
	real_session_answer_result(session, msgid, result);
}

WHOLE_WRAP(session_answer_page);

void wrap_session_answer_page(struct session *session, uint32_t msgid, struct buffer *page)
{
	close_requests(session, &msgid);
	real_session_answer_page(session, msgid, page);
}

WHOLE_WRAP(session_answer_error);

void wrap_session_answer_error(struct session *session, uint32_t msgid, struct span error)
{
	close_requests(session, &msgid);
	clock_check_response(error);
	real_session_answer_error(session, msgid, error);
}

WHOLE_WRAP(requests_abandon);

void wrap_requests_abandon(struct session *session)
{
	close_requests(session, NULL);
	real_requests_abandon(session);
}
