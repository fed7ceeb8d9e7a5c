#include "node/leader/write_budget.h"

#include "base/assert.h"
#include "base/limits.h"

/* The latency rises at once, but falls over about this many writes, so a few quick ones do not hide that others are slow. */
#define LATENCY_DECAY_WRITES 256

static int64_t cost_of(const struct write_budget *budget, uint64_t bytes, uint64_t condition_ns)
{
	return (int64_t)((double)bytes * budget->load.byte_ns) + (int64_t)condition_ns;
}

static double repay(double debt_ns, double repaid_ns, double least_ns)
{
	return debt_ns - repaid_ns > least_ns ? debt_ns - repaid_ns : least_ns;
}

/* A pace counts the bytes of all recent writes, however slow their conditions were. Their cost per byte converts it to time. */
void write_budget_update(struct write_budget *budget, uint64_t now_ms,
			 const struct apply_load *load)
{
	double elapsed_ms = (double)(now_ms - budget->now_ms);

	budget->now_ms = now_ms;
	budget->load = *load;
	budget->load.byte_ns = load->byte_ns > 1 ? load->byte_ns : 1;
	budget->speed =
		(double)(load->pace > 0 && load->pace < LIMIT_PACE_BYTES_MIN ? LIMIT_PACE_BYTES_MIN
									     : load->pace) /
		1e9 *
		(budget->load.byte_ns + recent_cost_expect(&budget->conditions, now_ms, 0, 1));
	double ms_ns = budget->speed * 1e6; /* what the pace repays in a millisecond */

	budget->debt_ns = load->pace > 0 ? repay(budget->debt_ns, elapsed_ms * ms_ns,
						 -ms_ns * LIMIT_WRITE_WINDOW_MS / 2)
					 : 0;
	budget->reserve_ns = load->pace > 0
				     ? repay(budget->reserve_ns,
					     elapsed_ms * ms_ns / LIMIT_PACE_RESERVE_WINDOWS, 0)
				     : 0;
}

uint64_t write_budget_window_ns(const struct write_budget *budget)
{
	return (LIMIT_WRITE_WINDOW_MS + 2 * budget->load.commit_ms) * 1000000;
}

static bool keeps_pace(const struct write_budget *budget, size_t bytes)
{
	return budget->debt_ns <= 0 ||
	       budget->reserve_ns + (double)cost_of(budget, bytes, 0) <=
		       budget->speed * 1e6 * LIMIT_WRITE_WINDOW_MS * LIMIT_PACE_RESERVE_WINDOWS;
}

bool write_budget_admits(const struct write_budget *budget, size_t bytes)
{
	/* A few light writes may always be in flight, so that their cold lookups can run in parallel. */
	uint64_t counted = budget->bytes > 2 * LIMIT_LIGHT_WRITE_BYTES ? budget->bytes : 0;
	uint64_t ns = (uint64_t)cost_of(budget, counted, budget->condition_ns);

	if (budget->is_closed || (bytes > LIMIT_LIGHT_WRITE_BYTES &&
				  budget->large_bytes > LIMIT_PEER_IN_FLIGHT_BYTES / 2))
		return false;
	return (ns > budget->lookup_ns ? ns : budget->lookup_ns) < write_budget_window_ns(budget) &&
	       keeps_pace(budget, bytes);
}

/* A prefix has no index, and several filters are intersected. */
static bool may_scan(struct span content, uint64_t head)
{
	struct condition condition;
	struct query query = {0};
	struct error ignored;
	bool scans = false;

	if (command_parse_condition(content, &condition, &ignored) != 0 ||
	    head <= LIMIT_SHORT_SCAN_POSITIONS ||
	    condition.after >= head - LIMIT_SHORT_SCAN_POSITIONS)
		return false;
	bool is_valid = query_parse(condition.query, &query, &ignored) == 0;

	for (uint32_t i = 0; is_valid && i < query_item_count(&query); i++) {
		const struct query_item *item = query_item(&query, i);

		scans |= item->prefix.size > 0 ||
			 item->count[QUERY_TAGS] + (item->count[QUERY_TYPES] > 0) +
					 (item->count[QUERY_CATEGORIES] > 0) +
					 (item->count[QUERY_STREAMS] > 0) >
				 1;
	}
	query_close(&query);
	return scans;
}

void write_budget_classify(const struct write_budget *budget, struct write_charge *charge,
			   struct span item, size_t admitted_bytes, uint64_t head)
{
	struct command_section section;
	struct span sections = {0};

	*charge = (struct write_charge){.bytes = item.size,
					.proposed_ms = budget->now_ms,
					.kind = CONDITION_NONE,
					.is_large = admitted_bytes > LIMIT_LIGHT_WRITE_BYTES};
	(void)command_next_item(&item, &sections);
	while (command_next_section(&sections, &section)) {
		if (section.tag == COMMAND_CONDITION && charge->kind != CONDITION_MAY_SCAN)
			charge->kind = may_scan(section.content, head) ? CONDITION_MAY_SCAN
								       : CONDITION_LOOKS_UP;
		if (section.tag != COMMAND_RECORD)
			continue;
		if (!budget->may_be_cold || charge->lookup_ns >= LIMIT_COLD_WRITE_NS)
			break;
		charge->lookup_ns += LIMIT_COLD_RECORD_NS;
	}
}

/* A new burst may have other queries than the last one, so it starts slowly again. */
static uint64_t expect_scan_ns(const struct write_budget *budget, struct condition_costs *costs)
{
	struct recent_cost *cost = &costs->of[CONDITION_MAY_SCAN];
	uint64_t idle_ns = (budget->now_ms - costs->scanned_ms) * 1000000;
	const double kept = 3 * LIMIT_SCANS_TRUSTED;

	if (costs->scans++ == 0 && idle_ns >= write_budget_window_ns(budget) / 4 &&
	    cost->amount > kept) {
		cost->ns *= kept / cost->amount;
		cost->amount = kept;
	}
	double ns = recent_cost_expect(cost, budget->now_ms, LIMIT_SCAN_ASSUMED_NS,
				       LIMIT_SCANS_TRUSTED);

	return ns > LIMIT_SCAN_NS_MIN ? (uint64_t)ns : LIMIT_SCAN_NS_MIN;
}

static void add_debt(struct write_budget *budget, const struct write_charge *charge, int64_t ns)
{
	budget->debt_ns += (double)ns;
	budget->reserve_ns += charge->uses_reserve ? (double)ns : 0;
}

void write_budget_charge(struct write_budget *budget, struct write_charge *charge)
{
	if (charge->kind == CONDITION_MAY_SCAN)
		charge->condition_ns = expect_scan_ns(budget, charge->costs);
	else if (charge->kind == CONDITION_LOOKS_UP)
		charge->condition_ns = (uint64_t)recent_cost_expect(
			&charge->costs->of[charge->kind], budget->now_ms, 0, LIMIT_SCANS_TRUSTED);
	charge->ns = cost_of(budget, charge->bytes, charge->condition_ns);
	charge->is_paced = budget->load.pace > 0;
	charge->uses_reserve = budget->debt_ns > 0;
	if (charge->is_paced)
		add_debt(budget, charge, charge->ns);
	budget->lookup_ns += charge->lookup_ns;
	budget->bytes += charge->bytes;
	budget->large_bytes += charge->is_large ? charge->bytes : 0;
	budget->condition_ns += charge->condition_ns;
}

int64_t write_budget_settle(struct write_budget *budget, const struct write_charge *charge,
			    uint64_t condition_ns)
{
	double more_ms = (double)(budget->now_ms - charge->proposed_ms) - budget->latency_ms;
	int64_t ns = cost_of(budget, charge->bytes, condition_ns);

	ASSERT(budget->bytes >= charge->bytes && budget->condition_ns >= charge->condition_ns);
	budget->latency_ms += more_ms > 0 ? more_ms : more_ms / LATENCY_DECAY_WRITES;
	budget->lookup_ns -= charge->lookup_ns;
	budget->bytes -= charge->bytes;
	budget->large_bytes -= charge->is_large ? charge->bytes : 0;
	budget->condition_ns -= charge->condition_ns;
	budget->conditions.ns += (double)condition_ns;
	budget->conditions.amount += (double)charge->bytes;
	if (charge->is_paced && budget->load.pace > 0)
		add_debt(budget, charge, ns - charge->ns);
	if (charge->kind == CONDITION_MAY_SCAN) {
		charge->costs->scans--;
		charge->costs->scanned_ms = budget->now_ms;
	}
	if (charge->kind != CONDITION_NONE && condition_ns > 0)
		recent_cost_add(&charge->costs->of[charge->kind], budget->now_ms, condition_ns, 1);
	return ns;
}
