/* Sets and reads the retention policies of streams and categories. Each request takes effect at most once. */
#include "storage/format/record.h"
#include "tests/sim/whole/whole_call.h"

#include <string.h>

#define CHANGES_MAX 16384U
#define ATTEMPTS    3
#define ANY         UINT64_MAX

/* A target is a stream, or WHOLE_STREAMS_MAX plus a category. */
#define TARGETS (WHOLE_STREAMS_MAX + WHOLE_CATEGORIES)

struct change {
	uint8_t id[ANNAL_ID_BYTES];
	struct whole_retention retention;
	uint64_t if_revision;
	uint32_t target;
	bool rejected; /* its program was told that it did not take effect */
	/* Once it is stored. */
	uint64_t position, revision;
	const struct change *earlier; /* of the same target */
};

static struct change changes[CHANGES_MAX];
static uint32_t changes_count;
static const struct change *latest[TARGETS];

/* Returns the change that is in effect at `head`; one of zeros if there is none. */
static const struct change *policy_of(uint32_t target, uint64_t head)
{
	static const struct change none;
	const struct change *change = latest[target];

	while (change != NULL && change->position > head)
		change = change->earlier;
	return change != NULL ? change : &none;
}

static struct whole_retention retention_at(uint32_t stream, uint64_t head, uint64_t category_head)
{
	struct whole_retention own = policy_of(stream, head)->retention;
	struct whole_retention inherited =
		policy_of(WHOLE_STREAMS_MAX + stream % WHOLE_CATEGORIES, category_head)->retention;

	return (struct whole_retention){
		.max_count = own.max_count != 0 ? own.max_count : inherited.max_count,
		.max_age_s = own.max_age_s != 0 ? own.max_age_s : inherited.max_age_s};
}

struct whole_retention retention_of_stream(uint32_t stream, uint64_t head)
{
	return retention_at(stream, head, head);
}

/* ---- records ---- */

/* A stream's own count applies at once; a category's applies from each stream's next event. */
static void apply_count(uint32_t stream, uint64_t max_count)
{
	struct whole_state state = *model_state(stream, model.head);

	if (max_count == 0 || state.version <= max_count)
		return;
	whole_raise(&state.kept_from, state.version - max_count + 1);
	state.since = model.head;
	model_change_state(stream, &state);
}

void retention_take_record(const struct record *record)
{
	struct change *change = changes;

	while (change < changes + changes_count &&
	       memcmp(change->id, record->id, sizeof change->id) != 0)
		change++;
	uint64_t revision = policy_of(change->target, model.head)->revision;

	if (change == changes + changes_count || change->position != 0 || change->rejected ||
	    (change->if_revision != ANY && change->if_revision != revision)) {
		os_violation("a retention policy must not take effect at position %" PRIu64,
			     record->position);
		return;
	}
	change->position = record->position;
	change->revision = revision + 1;
	change->earlier = latest[change->target];
	latest[change->target] = change;
	if (change->target < WHOLE_STREAMS_MAX)
		apply_count(change->target, change->retention.max_count);
}

/* ---- the workload ---- */

static void add_target(struct call *call, uint32_t target)
{
	if (target < WHOLE_STREAMS_MAX)
		call_add_text(call, "stream", model.streams[target].name);
	else
		call_add_text(call, "category", model_category_name(target - WHOLE_STREAMS_MAX));
}

static bool is_rejected(const struct call *call, const void *arg, uint64_t head)
{
	const struct change *change = arg;

	/* The leader's groups are ahead of the log, so any of them may have a delay that the policy is too short for. */
	if (call->code == ANNAL_INVALID_ARGUMENT)
		return whole.limits.has_delays &&
		       (change->retention.max_count > 0 ||
			(change->retention.max_age_s > 0 &&
			 change->retention.max_age_s * 1000 <= WHOLE_DELAY_MS_MAX));
	return call->code == ANNAL_WRONG_EXPECTED_VERSION && change->if_revision != ANY &&
	       (change->position == 0 || change->position > head) &&
	       change->if_revision != policy_of(change->target, head)->revision;
}

/* Stores a metadata document without a policy. The model does not check its contents. */
static void put_metadata(struct whole_client *client)
{
	struct call call;

	call_init(&call, client, "metadata_put");
	mp_write_string(call_add(&call, "stream"), "Described-1");
	mp_write_bin(call_add(&call, "data"), span_of_string("{}"));
	(void)call_write(&call);
}

/* Returns false if the outcome is unknown. */
static bool send_change(struct whole_client *client, struct change *change, bool is_retry)
{
	struct call call;

	call_init(&call, client, "retention_put");
	add_target(&call, change->target);
	mp_write_bin(call_add(&call, "id"), span_of(change->id, sizeof change->id));
	if (change->retention.max_count != 0)
		call_add_number(&call, "max_count", change->retention.max_count);
	if (change->retention.max_age_s != 0)
		call_add_number(&call, "max_age_s", change->retention.max_age_s);
	if (change->if_revision != ANY)
		call_add_number(&call, "if_revision", change->if_revision);
	bool decided = call_write(&call);

	if (decided && call.code == ANNAL_OK) {
		call_expect(&call, "position", change->position);
		call_expect(&call, "revision", change->revision);
	} else if (decided) {
		call_check_rejection(&call, is_rejected, change);
	}
	change->rejected = call.code != ANNAL_OK && !call.unknown && !is_retry;
	if (change->rejected && change->position != 0)
		os_violation("retention_put was reported as failed and is stored at position "
			     "%" PRIu64,
			     change->position);
	return !call.unknown;
}

void client_change_retention(struct whole_client *client)
{
	struct change *change = &changes[changes_count++];

	ASSERT(changes_count < CHANGES_MAX);
	if (os_chance(100))
		put_metadata(client);
	annal_new_id(change->id);
	if (os_chance(200)) {
		change->target = WHOLE_STREAMS_MAX + (uint32_t)os_between(0, WHOLE_CATEGORIES - 1);
		change->retention.max_count = WHOLE_PICK(0, 0, 10, 100);
	} else {
		change->target = model_draw_stream(100);
		change->retention.max_count = WHOLE_PICK(0, 1, 1, 3, 30);
	}
	change->retention.max_age_s = WHOLE_PICK(0, 0, 600, 7200);
	change->if_revision =
		os_chance(500) ? ANY : policy_of(change->target, client->floor)->revision;
	for (unsigned i = 0; i < ATTEMPTS && !os.violated; i++)
		if (send_change(client, change, i > 0) && (change->rejected || os_chance(900)))
			return;
}

void client_get_retention(struct whole_client *client, uint32_t stream)
{
	struct call call;

	call_init(&call, client, "retention_get");
	add_target(&call, stream);
	if (!call_read(&call))
		return;
	if (call.code != ANNAL_OK)
		os_violation("retention_get fails: %.200s", call.error->message);
	uint64_t head = field_number(call.result, "head");
	struct whole_retention wanted = retention_at(stream, head, head);

	/* The node reads the category's policy after the stream's, so that one may be newer than the head. */
	for (uint64_t later = head + 1; later <= model.head; later++) {
		if (wanted.max_count == field_number(call.result, "max_count") &&
		    wanted.max_age_s == field_number(call.result, "max_age_s"))
			break;
		wanted = retention_at(stream, head, later);
	}
	call_expect(&call, "max_count", wanted.max_count);
	call_expect(&call, "max_age_s", wanted.max_age_s);
	call_expect(&call, "revision", policy_of(stream, head)->revision);
}
