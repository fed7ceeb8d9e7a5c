/* What all writes share: their memory, what becomes of a proposal, and the way to a worker and back. */
#include "node/write/pending_write.h"

#include "base/assert.h"
#include "base/container_of.h"
#include "base/limits.h"
#include "base/memory.h"
#include "node/leader/route.h"
#include "node/request/methods.h"
#include "node/write/append_answer.h"
#include "node/write/large_writes.h"
#include "node/write/write_line.h"
#include <inttypes.h>
#include <stdio.h>

/* Small writes are kept for the next ones, with buffers that are no larger than most need. */
#define SMALL_KEPT   1024u
#define BUFFER_BYTES 2048u

/* ---- memory ---- */

/* Its buffers are empty, and may have memory. */
static struct pending_write *take_small(struct node *node, const struct write_kind *kind)
{
	struct pending_write *write = free_list_take(&node->free_writes, PENDING_WRITE_KEPT_BYTES);
	struct buffer item = write->item, answer = write->answer;

	memset(write, 0, kind->bytes > 0 ? kind->bytes - kind->unset : sizeof *write);
	write->item = item;
	write->answer = answer;
	return write;
}

static struct pending_write *write_new(struct request *request, const struct write_kind *kind)
{
	struct pending_write *write = kind->bytes <= PENDING_WRITE_KEPT_BYTES
					      ? take_small(request->node, kind)
					      : memory_zeroed(1, kind->bytes);

	ASSERT(kind->bytes == 0 || kind->bytes >= sizeof *write);
	ASSERT(write->item.size == 0 && write->answer.size == 0);
	write->kind = kind;
	write->request = request;
	request->node->writes_in_flight++;
	return write;
}

static void write_check(const struct pending_write *write)
{
	ASSERT(write->kind != NULL && write->request->references > 0);
	ASSERT(write->request->node->writes_in_flight > 0);
}

static void close_write(struct pending_write *write)
{
	buffer_close(&write->item);
	buffer_close(&write->answer);
	memory_free(write);
}

static void clear_buffer(struct buffer *buffer)
{
	if (buffer->capacity > BUFFER_BYTES)
		buffer_close(buffer);
	buffer_clear(buffer);
}

/* Hands the reference to the request back. */
static struct request *free_write(struct pending_write *write)
{
	struct request *request = write->request;

	write_check(write);
	if (write->is_holding)
		write_line_leave(write);
	if (write->large != NULL)
		large_write_end(write->large);
	if (write->kind->close != NULL)
		write->kind->close(write);
	request->node->writes_in_flight--;
	clear_buffer(&write->item);
	clear_buffer(&write->answer);
	if (write->kind->bytes > PENDING_WRITE_KEPT_BYTES ||
	    !free_list_give(&request->node->free_writes, write, SMALL_KEPT))
		close_write(write);
	return request;
}

void pending_writes_free_kept(struct node *node)
{
	struct pending_write *kept;

	while ((kept = free_list_take_kept(&node->free_writes)) != NULL)
		close_write(kept);
}

/* ---- proposing ---- */

static void begin_here(struct request *request)
{
	const struct write_kind *kind = request->write_kind;
	struct pending_write *write = write_new(request, kind);

	if (kind->begin != NULL && kind->subject == NULL)
		kind->begin(write);
	else
		write_line_enter(write);
}

void write_route(struct request *request, const struct write_kind *kind)
{
	request->write_kind = kind;
	route_to_leader(request, begin_here);
}

void write_route_again(struct pending_write *write)
{
	route_again(free_write(write), begin_here);
}

static void refuse_overload(struct request *request, const char *reason, const char *message)
{
	request->node->counters->append_overloads++;
	if (!request_answer_if_unsure(request))
		request_answer_retry(request, STATUS_OVERLOADED, reason, message);
}

static void refuse_full_disk(struct request *request)
{
	char message[200];

	snprintf(message, sizeof message,
		 "too little free space on the leader or on a majority of the voters: less than "
		 "disk-free-bytes (%" PRIu64
		 " MiB) remains, or too few inodes; free disk space or add nodes",
		 (request->node->settings.disk_free_bytes + MIB - 1) / MIB);
	refuse_overload(request, "disk", message);
}

void write_answer_refusal(struct request *request, enum propose_refusal refusal)
{
	switch (refusal) {
	case PROPOSE_NOT_LEADER:
		route_answer_no_leader(request);
		break;
	case PROPOSE_OVERLOADED_QUEUE:
		refuse_overload(request, "queue", "too many appends are waiting to be proposed");
		break;
	case PROPOSE_OVERLOADED_STORE:
		refuse_overload(request, "store",
				"the database cannot keep up with the rate of appends");
		break;
	case PROPOSE_OVERLOADED_DISK:
		refuse_full_disk(request);
		break;
	case PROPOSE_STOPPING:
	case PROPOSE_ACCEPTED:
		if (!request_answer_if_unsure(request))
			request_answer_error(request, STATUS_SHUTTING_DOWN,
					     "this node is stopping; the request was not executed");
		break;
	}
}

bool write_is_abandoned(struct pending_write *write)
{
	struct request *request = write->request;

	return request->session == NULL || (request->answered && request->kept_until_ms == 0) ||
	       request_answer_if_stale(request);
}

/* Returns true after responding with an error. */
static bool is_too_large(struct pending_write *write)
{
	const uint64_t limit = LIMIT_ENTRY_BYTES_MAX - COMMAND_HEADER_BYTES;

	if (write->item.size <= limit)
		return false;
	if (write->kind->refused != NULL)
		write->kind->refused(write);
	request_answer_too_large(write->request, limit, write->item.size,
				 "the request does not fit into one log entry; split it");
	return true;
}

/* A stripped item reaches its expectations only if its IDs were forgotten meanwhile, and one of them never holds. */
static void decided_stripped(struct proposal *proposal, const struct outcome *outcome)
{
	static const struct outcome expired = {
		.code = STATUS_OVERLOADED,
		.message = "the IDs of this retry expired while it was processed; send it again"};

	((struct pending_write *)proposal)
		->kind->decided(proposal, outcome->code == STATUS_WRONG_EXPECTED_VERSION ? &expired
											 : outcome);
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct pending_write *write = (struct pending_write *)proposal;

	intake_settle(router_intake(write->request->node->router), &write->ticket, write->request,
		      proposal->condition_ns);
	(write->kind->done != NULL ? write->kind->done : write_done)(proposal, result);
}

void write_propose(struct pending_write *write)
{
	const struct write_kind *kind = write->kind;

	write_check(write);
	bool is_stripped = write->retry.is_stored;

	if (is_stripped)
		erased_ids_strip(&write->item);
	if (is_too_large(write)) {
		write_end(write);
		return;
	}
	ASSERT(write->item.size > 0 && write->answer.size == 0);
	write->proposal.item = buffer_span(&write->item);
	write->proposal.uses_reserve =
		(write->request->method->flags & (METHOD_AUDITED | METHOD_USES_RESERVE)) != 0;
	write->proposal.decided = is_stripped ? decided_stripped : kind->decided;
	write->proposal.done = on_done;
	enum propose_refusal refusal =
		replica_propose(write->request->node->replica, &write->proposal);

	if (refusal == PROPOSE_ACCEPTED) {
		write->request->maybe_proposed = true;
		intake_charge(router_intake(write->request->node->router), &write->ticket,
			      write->request, write->proposal.item);
		return;
	}
	if (kind->refused != NULL)
		kind->refused(write);
	if (refusal == PROPOSE_NOT_LEADER) {
		write_route_again(write);
	} else {
		write_answer_refusal(write->request, refusal);
		write_end(write);
	}
}

/* ---- the end ---- */

void write_end(struct pending_write *write)
{
	request_release(free_write(write));
}

void write_answer(struct pending_write *write)
{
	ASSERT(write->answer.size > 0);
	write->request->decided_here = true;
	if (write->code == STATUS_OK)
		request_answer_result(write->request, buffer_span(&write->answer));
	else
		request_answer_error_map(write->request, buffer_span(&write->answer));
	request_release(free_write(write));
}

void write_lost(struct pending_write *write, enum proposal_result result)
{
	struct request *request = free_write(write);

	ASSERT(result != PROPOSAL_DECIDED);
	if (result == PROPOSAL_UNKNOWN)
		request_answer_unknown(request);
	else
		route_answer_no_leader(request);
	request_release(request);
}

void write_done(struct proposal *proposal, enum proposal_result result)
{
	struct pending_write *write = (struct pending_write *)proposal;

	if (result == PROPOSAL_DECIDED)
		write_answer(write);
	else
		write_lost(write, result);
}

void write_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code == STATUS_OK)
		write_result_position(write, outcome);
	else
		append_answer_error(&write->answer, outcome, 0);
}

void write_result_position(struct pending_write *write, const struct outcome *outcome)
{
	ASSERT(outcome->code == STATUS_OK);
	mp_write_map(&write->answer, 1);
	mp_put_u64(&write->answer, "log_position", outcome->position);
}

/* ---- on a worker ---- */

void write_on_worker(struct pending_write *write, void (*run)(struct work *work))
{
	write_check(write);
	write->work.run = run;
	workers_submit(write->request->node->workers, &write->request->activity->lanes[LANE_WRITES],
		       &write->work);
}

struct pending_write *write_of_work(struct work *work)
{
	return CONTAINER_OF(work, struct pending_write, work);
}

void write_come_back(struct pending_write *write, void (*then)(struct node_post *post))
{
	write->post.run = then;
	node_post(write->request->node, &write->post);
}

struct pending_write *write_of_post(struct node_post *post)
{
	return CONTAINER_OF(post, struct pending_write, post);
}
