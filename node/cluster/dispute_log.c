#include "node/cluster/dispute_log.h"

#include "base/container_of.h"
#include "base/log.h"
#include "node/core/core.h"
#include "node/read/system_read.h"
#include "storage/format/record.h"

#include <errno.h>

static bool load(struct dispute_log *log, uint64_t term)
{
	struct page page = {0};
	struct stream_status status;
	struct record record;
	struct error error;
	int rc = system_read_last(log->node->store, CLOCK_DISPUTES_STREAM, span_of_string(""),
				  &page, &status, &error);

	log->node->clock.disputes.count = 0;
	if (rc == 0 && page.count > 0 && record_parse(buffer_span(&page.records), &record) == 0)
		clock_disputes_parse(record.data, &log->node->clock.disputes);
	buffer_close(&page.records);
	if (rc != 0 && rc != -ENOENT) {
		log_error("clock", "cannot read the list of clock disputes", "reason=\"%s\"",
			  error.message);
		return false;
	}
	log->term = term;
	log->is_unsaved = false;
	return true;
}

static void on_decided(struct proposal *proposal, const struct outcome *outcome)
{
	(void)proposal, (void)outcome; /* the item expects nothing, so it is always stored */
}

static void on_done(struct proposal *proposal, enum proposal_result result)
{
	struct dispute_log *log = CONTAINER_OF(proposal, struct dispute_log, proposal);

	log->is_saving = false;
	log->is_unsaved |= result != PROPOSAL_DECIDED;
}

static void save(struct dispute_log *log)
{
	if (log->is_saving)
		return;
	buffer_clear(&log->item);
	clock_disputes_write_item(&log->node->clock.disputes, &log->item);
	log->proposal = (struct proposal){.item = buffer_span(&log->item),
					  .uses_reserve = true,
					  .decided = on_decided,
					  .done = on_done};
	log->is_saving = replica_propose(log->node->replica, &log->proposal) == PROPOSE_ACCEPTED;
	log->is_unsaved = !log->is_saving;
}

static void open_dispute(struct dispute_log *log, const struct cluster_time *now)
{
	int64_t from_ns =
		log->verified_ns > 0 && log->verified_ns < now->ns ? log->verified_ns : now->ns;

	clock_disputes_open(&log->node->clock.disputes, from_ns);
	log->is_unsaved = true;
	log_warn("clock",
		 "the voters' clocks disagree, and no majority shows which is right, so events get "
		 "the earlier time, and their timers and age limits wait; correct the wrong clock, "
		 "or start the missing voter",
		 "difference_ms=%lld", (long long)(now->dispute_ns / 1000000));
}

static struct clock_dispute *find_open(struct clock_disputes *disputes)
{
	bool is_open = disputes->count > 0 &&
		       disputes->list[disputes->count - 1].until_ns == CLOCK_DISPUTE_OPEN;

	return is_open ? &disputes->list[disputes->count - 1] : NULL;
}

bool dispute_log_note(struct dispute_log *log, const struct cluster_time *now)
{
	struct clock_disputes *disputes = &log->node->clock.disputes;
	uint64_t term = replica_term(log->node->replica);

	if (term != log->term && (!replica_is_ready(log->node->replica) || !load(log, term)))
		return false;
	struct clock_dispute *open = find_open(disputes);

	if (open == NULL && now->dispute_ns > 0) {
		if (log->is_saving)
			return false;
		open_dispute(log, now);
	} else if (open != NULL && now->is_confirmed) {
		open->until_ns = now->ns;
		log->is_unsaved = true;
	}
	if (log->is_unsaved)
		save(log);
	return true;
}

void dispute_log_close(struct dispute_log *log)
{
	buffer_close(&log->item);
}
