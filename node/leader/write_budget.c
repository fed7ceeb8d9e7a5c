#include "node/leader/write_budget.h"

#include "base/limits.h"

#define FREE_BYTES (8 * KIB) /* may always be in flight, so that cold lookups can run in parallel */
/* A scan is assumed to be as long as the limits allow, until its account has shown otherwise. */
#define SCAN_ASSUMED_NS 5e6
#define SCAN_NS_MIN     200000u
#define TRUSTED_SCANS   4
#define KEPT_SCANS      12    /* the weight of earlier bursts */
#define SHORT_SCAN      1024u /* positions */
#define PACE_MIN        (8 * KIB)
#define PACE_BURST_MS   20
/* A large write can use up seconds of the pace. Small and medium writes do not wait for that, but each get only a part of it. */
#define SMALL_BYTES  (4 * KIB)
#define MEDIUM_BYTES (128 * KIB)
#define SMALL_PART   4
/* Larger writes can be quick to apply, but slow to replicate. This much keeps the links busy, and more would delay small writes. */
#define LARGE_BYTES_MAX (LIMIT_PEER_IN_FLIGHT_BYTES / 2)
/* Cheap bytes say nothing about the cold lookups of the next records, so a window holds about 2,000 records, or a few batches. */
#define RECORD_NS     25000u
#define LOOKUP_NS_MAX 20000000u /* of one write */

static double repay(double debt, double pace, uint64_t elapsed_ms)
{
	double least = -pace * PACE_BURST_MS / 1000;

	debt -= pace * (double)elapsed_ms / 1000;
	return pace > 0 && debt > least ? debt : least;
}

void write_budget_update(struct write_budget *budget, uint64_t now_ms,
			 const struct apply_load *load)
{
	uint64_t elapsed_ms = now_ms - budget->now_ms;
	uint64_t pace = load->pace > 0 && load->pace < PACE_MIN ? PACE_MIN : load->pace;

	budget->now_ms = now_ms;
	budget->load = *load;
	budget->load.pace = pace;
	budget->debt_bytes = repay(budget->debt_bytes, (double)pace, elapsed_ms);
	budget->small_debt_bytes =
		repay(budget->small_debt_bytes, (double)pace / SMALL_PART, elapsed_ms);
	budget->medium_debt_bytes =
		repay(budget->medium_debt_bytes, (double)pace / SMALL_PART, elapsed_ms);
}

uint64_t write_budget_window_ns(const struct write_budget *budget)
{
	return (WRITE_WINDOW_MS + 2 * budget->load.commit_ms) * 1000000;
}

uint64_t write_budget_bytes_ns(const struct write_budget *budget, uint64_t bytes)
{
	double paced_ns = budget->load.pace > 0 ? 1e9 / (double)budget->load.pace : 0;

	return (uint64_t)((double)bytes *
			  (paced_ns > budget->load.byte_ns ? paced_ns : budget->load.byte_ns));
}

static bool keeps_pace(const struct write_budget *budget, size_t bytes)
{
	return budget->debt_bytes <= 0 ||
	       (bytes <= MEDIUM_BYTES && budget->small_debt_bytes <= 0 &&
		(bytes <= SMALL_BYTES || budget->medium_debt_bytes <= 0));
}

bool write_budget_admits(const struct write_budget *budget, size_t bytes)
{
	uint64_t ns = budget->condition_ns;

	if (bytes > SMALL_BYTES && budget->large_bytes > LARGE_BYTES_MAX)
		return false;
	if (budget->bytes > FREE_BYTES)
		ns += (uint64_t)((double)budget->bytes * budget->load.byte_ns);
	if (ns < budget->lookup_ns)
		ns = budget->lookup_ns;
	return ns < write_budget_window_ns(budget) && keeps_pace(budget, bytes);
}

/* A prefix has no index, and several filters are intersected. */
static bool may_scan(struct span content, uint64_t head)
{
	struct condition condition;
	struct query query = {0};
	struct error ignored;
	bool scans = false;

	if (command_parse_condition(content, &condition, &ignored) != 0 || head <= SHORT_SCAN ||
	    condition.after >= head - SHORT_SCAN)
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

static enum condition_kind classify(struct span item, uint64_t head)
{
	enum condition_kind kind = CONDITION_NONE;
	struct command_section section;
	struct span sections = {0};

	(void)command_next_item(&item, &sections);
	while (kind != CONDITION_MAY_SCAN && command_next_section(&sections, &section) &&
	       section.tag != COMMAND_RECORD)
		if (section.tag == COMMAND_CONDITION)
			kind = may_scan(section.content, head) ? CONDITION_MAY_SCAN
							       : CONDITION_LOOKS_UP;
	return kind;
}

static uint64_t lookup_ns_of(struct span item)
{
	struct command_section section;
	struct span sections = {0};
	uint64_t ns = 0;

	(void)command_next_item(&item, &sections);
	while (ns < LOOKUP_NS_MAX && command_next_section(&sections, &section))
		ns += section.tag == COMMAND_RECORD ? RECORD_NS : 0;
	return ns;
}

/* A new burst may have other queries than the last one, so it starts slowly again. */
static void begin_scan(const struct write_budget *budget, struct condition_costs *costs)
{
	struct recent_cost *cost = &costs->of[CONDITION_MAY_SCAN];
	uint64_t idle_ns = (budget->now_ms - costs->scanned_ms) * 1000000;

	if (costs->scans++ > 0 || idle_ns < write_budget_window_ns(budget) / 4 ||
	    cost->amount <= KEPT_SCANS)
		return;
	cost->ns *= KEPT_SCANS / cost->amount;
	cost->amount = KEPT_SCANS;
}

struct write_charge write_budget_charge(struct write_budget *budget, struct condition_costs *costs,
					struct span item, size_t admitted_bytes, uint64_t head)
{
	struct write_charge charge = {.bytes = item.size,
				      .proposed_ms = budget->now_ms,
				      .kind = classify(item, head),
				      .is_small = admitted_bytes <= SMALL_BYTES};
	bool scans = charge.kind == CONDITION_MAY_SCAN;

	if (scans)
		begin_scan(budget, costs);
	if (charge.kind != CONDITION_NONE)
		charge.condition_ns =
			(uint64_t)recent_cost_expect(&costs->of[charge.kind], budget->now_ms,
						     scans ? SCAN_ASSUMED_NS : 0, TRUSTED_SCANS);
	if (scans && charge.condition_ns < SCAN_NS_MIN)
		charge.condition_ns = SCAN_NS_MIN;
	charge.lookup_ns = budget->may_be_cold ? lookup_ns_of(item) : 0;
	budget->lookup_ns += charge.lookup_ns;
	budget->bytes += charge.bytes;
	budget->large_bytes += charge.is_small ? 0 : charge.bytes;
	budget->condition_ns += charge.condition_ns;
	if (budget->debt_bytes > 0 && !charge.is_small)
		budget->medium_debt_bytes += (double)charge.bytes;
	else if (budget->debt_bytes > 0)
		budget->small_debt_bytes += (double)charge.bytes;
	if (budget->load.pace > 0)
		budget->debt_bytes += (double)charge.bytes;
	return charge;
}

void write_budget_settle(struct write_budget *budget, struct condition_costs *costs,
			 const struct write_charge *charge, uint64_t condition_ns)
{
	double more_ms = (double)(budget->now_ms - charge->proposed_ms) - budget->latency_ms;

	budget->latency_ms += more_ms > 0 ? more_ms : more_ms / 256;
	budget->lookup_ns -= charge->lookup_ns;
	budget->bytes -= charge->bytes;
	budget->large_bytes -= charge->is_small ? 0 : charge->bytes;
	budget->condition_ns -= charge->condition_ns;
	if (charge->kind == CONDITION_MAY_SCAN) {
		costs->scans--;
		costs->scanned_ms = budget->now_ms;
	}
	if (charge->kind != CONDITION_NONE && condition_ns > 0)
		recent_cost_add(&costs->of[charge->kind], budget->now_ms, condition_ns, 1);
}
