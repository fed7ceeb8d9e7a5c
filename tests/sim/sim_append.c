/* What clients ask for: drawn from the seed, and encoded as a node would propose it. */
#include "base/bytes.h"
#include "base/format/feature_level.h"
#include "base/hash.h"
#include "storage/format/erasure.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"
#include "tests/sim/sim.h"

#include <string.h>

#define AWHILE_US (400 * SIM_MS) /* then another stream comes into use, and one goes out of it */
#define IN_USE    8

const char *sim_seen_name(enum sim_seen seen)
{
	static const char *const names[SEEN_COUNT] = {
#define X(name, text) text,
		SIM_SEEN(X)
#undef X
	};

	ASSERT(seen < SEEN_COUNT);
	return names[seen];
}

/* ---- names ---- */

static void name_stream(unsigned stream, char *text, size_t size)
{
	static const char *const before[8] = {"order-", "order-", "order-", "order-",
					      "cart-",  "cart-",  "stock",  "-odd"};

	if (stream < SIM_STREAMS)
		snprintf(text, size, "%s%u%s", before[stream % 8], stream,
			 stream % 8 == 3 ? "-a" : "");
	else if (stream == SIM_TAGGINGS)
		snprintf(text, size, "$taggings");
	else if (stream == SIM_TAG_RULES)
		snprintf(text, size, "$tag-rules");
	else if (stream >= SIM_DOCUMENTS)
		snprintf(text, size, "$$%s", sim_stream_name(stream - SIM_DOCUMENTS));
	else if (stream > SIM_ERASURES)
		snprintf(text, size, "$truncated-%s", sim_stream_name(stream - SIM_ERASURES - 1));
	else if (stream == SIM_ERASURES)
		snprintf(text, size, ERASURE_STREAM);
	else if (stream >= 4 * SIM_STREAMS + SIM_CONSUMERS)
		snprintf(text, size, "$retention-category-%s",
			 sim_category_name(stream - 4 * SIM_STREAMS - SIM_CONSUMERS));
	else if (stream >= 3 * SIM_STREAMS + SIM_CONSUMERS)
		snprintf(text, size, "$retention-stream-%s",
			 sim_stream_name(stream - 3 * SIM_STREAMS - SIM_CONSUMERS));
	else if (stream >= 2 * SIM_STREAMS + SIM_CONSUMERS)
		snprintf(text, size, "$stream-%s",
			 sim_stream_name(stream - 2 * SIM_STREAMS - SIM_CONSUMERS));
	else if (stream >= 2 * SIM_STREAMS)
		snprintf(text, size, "$checkpoint-consumer%u", stream - 2 * SIM_STREAMS);
	else
		snprintf(text, size, "$snapshot-%s", sim_stream_name(stream - SIM_STREAMS));
}

const char *sim_stream_name(unsigned stream)
{
	static char names[SIM_NAMES][40];

	ASSERT(stream < SIM_NAMES);
	if (names[stream][0] == '\0')
		name_stream(stream, names[stream], sizeof names[stream]);
	return names[stream];
}

const char *sim_type_name(unsigned type)
{
	static const char *const names[SIM_TYPE_COUNT] = {
		"Opened",     "Changed",           "Moved",       "Closed",
		"$snapshot",  "$snapshot-deleted", "$checkpoint", "$checkpoint-deleted",
		"$truncated", "$deleted",          "$undeleted",  "$tombstoned",
		"$retention", ERASURE_TYPE,        "$metadata",   "$tagged",
		"$tag-rules"};

	ASSERT(type < SIM_TYPE_COUNT);
	return names[type];
}

const char *sim_tag_name(unsigned tag)
{
	static const char *const names[SIM_TAGS] = {"red", "green", "blue", "user:1", "user:12"};

	ASSERT(tag < SIM_TAGS);
	return names[tag];
}

const char *sim_category_name(unsigned category)
{
	static const char *const names[SIM_CATEGORIES] = {"order", "cart", "stock6", "ord"};

	ASSERT(category < SIM_CATEGORIES);
	return names[category];
}

static const char *draw_prefix(struct sim *sim)
{
	static const char *const prefixes[] = {"order-", "order-1", "ca", "cart-5", "s", "-", "$s"};

	return prefixes[sim_between(sim, 0, sizeof prefixes / sizeof prefixes[0] - 1)];
}

unsigned sim_snapshot_stream(unsigned stream)
{
	ASSERT(stream < SIM_STREAMS);
	return SIM_STREAMS + stream;
}

unsigned sim_checkpoint_stream(unsigned consumer)
{
	ASSERT(consumer < SIM_CONSUMERS);
	return 2 * SIM_STREAMS + consumer;
}

unsigned sim_life_stream(unsigned stream)
{
	ASSERT(stream < SIM_STREAMS);
	return 2 * SIM_STREAMS + SIM_CONSUMERS + stream;
}

unsigned sim_truncations_stream(unsigned stream)
{
	ASSERT(stream < SIM_STREAMS);
	return SIM_ERASURES + 1 + stream;
}

unsigned sim_retention_stream(const struct sim_life *life)
{
	ASSERT(life->stream < SIM_STREAMS && life->category < SIM_CATEGORIES);
	return life->of_category ? 4 * SIM_STREAMS + SIM_CONSUMERS + life->category
				 : 3 * SIM_STREAMS + SIM_CONSUMERS + life->stream;
}

/* ---- ids: most of version 7, as clients draw them; some of version 4 ---- */

uint64_t sim_new_id(struct sim *sim)
{
	uint8_t id[UUID_BYTES];

	bytes_set_le64(id, sim_random(sim));
	bytes_set_le64(id + 8, sim_random(sim));
	id[6] = (uint8_t)((id[6] & 0x0f) | 0x40);
	id[8] = (uint8_t)((id[8] & 0x3f) | 0x80);
	if (sim_chance(sim, 900)) {
		/* Clients' clocks are not the same. */
		uint64_t ms = UINT64_C(1700000000000) + sim->now / SIM_MS +
			      sim_between(sim, 0, sim_chance(sim, 100) ? 3000 : 5);

		for (unsigned i = 0; i < 6; i++)
			id[i] = (uint8_t)(ms >> (8 * (5 - i)));
		id[6] = (uint8_t)((id[6] & 0x0f) | 0x70);
	}
	buffer_append(&sim->ids, id, sizeof id);
	return sim->ids.size / UUID_BYTES;
}

const uint8_t *sim_id_bytes(const struct sim *sim, uint64_t id)
{
	ASSERT(id >= 1 && id * UUID_BYTES <= sim->ids.size);
	return sim->ids.data + (id - 1) * UUID_BYTES;
}

/* ---- drawing ---- */

static unsigned draw_stream(struct sim *sim)
{
	uint64_t first = sim->now / AWHILE_US;

	if (first > SIM_STREAMS - IN_USE)
		first = SIM_STREAMS - IN_USE;
	return (unsigned)(first + sim_between(sim, 0, IN_USE - 1));
}

static uint64_t draw_version(struct sim *sim, unsigned stream)
{
	uint64_t version = sim->model.streams[stream].version;

	if (sim_chance(sim, 800))
		return version;
	return sim_chance(sim, 500) || version == 0 ? version + 1 : version - 1;
}

static void add_expectation(struct sim_append *append, struct sim_expectation expectation)
{
	for (unsigned i = 0; i < append->expectation_count; i++)
		if (append->expectations[i].stream == expectation.stream)
			return;
	if (append->expectation_count < SIM_EXPECTED)
		append->expectations[append->expectation_count++] = expectation;
}

static struct sim_expectation draw_expectation(struct sim *sim, unsigned stream, unsigned index,
					       bool written)
{
	struct sim_expectation expectation = {.stream = stream, .index = index, .written = written};
	uint64_t drawn = sim_between(sim, written ? 0 : 50, 99);

	if (drawn < 50)
		expectation.kind = EXPECTATION_ANY;
	else if (drawn < 80)
		expectation.kind = EXPECTATION_VERSION;
	else if (drawn < 88)
		expectation.kind = EXPECTATION_NO_STREAM;
	else
		expectation.kind = EXPECTATION_STREAM_EXISTS;
	if (expectation.kind == EXPECTATION_VERSION)
		expectation.version = draw_version(sim, stream);
	return expectation;
}

static struct sim_event_asked draw_event(struct sim *sim, unsigned stream)
{
	unsigned longest = sim_chance(sim, 100) ? sim->profile.payload_max : 32;

	return (struct sim_event_asked){
		.stream = stream,
		.type = (unsigned)sim_between(sim, 0, SIM_TYPES - 1),
		.tags = (unsigned)(sim_random(sim) & sim_random(sim)) & ((1u << SIM_TAGS) - 1),
		.id = sim_new_id(sim),
		.data_bytes = sim_between(sim, 0, longest),
	};
}

/* A number that follows from an id: it takes no draw of the seed, whose faults stay where they are. */
static uint64_t number_of(uint64_t id, uint64_t below)
{
	return (id * UINT64_C(0x9e3779b97f4a7c15) >> 32) % below;
}

/* Some events are moved in: half of the streams begin with such ones, where their history does. */
static void choose_first_version(const struct sim *sim, uint64_t id,
				 struct sim_expectation *expectation)
{
	uint64_t version = sim->model.streams[expectation->stream].version;

	if (number_of(id, 100) >= (version == 0 ? 50 : 5))
		return;
	expectation->kind = EXPECTATION_BEHIND;
	expectation->version =
		version == 0 ? number_of(id + 1, 1000) : version + (number_of(id + 1, 4) == 0);
}

static void draw_events(struct sim *sim, struct sim_append *append)
{
	unsigned streams[3], stream_count = sim_chance(sim, 600) ? 1 : 3;

	for (unsigned i = 0; i < stream_count; i++)
		streams[i] = draw_stream(sim);
	append->event_count =
		sim_chance(sim, 600) ? 1 : (unsigned)sim_between(sim, 2, SIM_EVENTS - 1);
	for (unsigned i = 0; i < append->event_count; i++) {
		unsigned stream = streams[sim_between(sim, 0, stream_count - 1)];

		append->events[i] = draw_event(sim, stream);
		struct sim_expectation expectation = draw_expectation(sim, stream, i, true);
		choose_first_version(sim, append->events[i].id, &expectation);
		add_expectation(append, expectation);
	}
	if (append->event_count > 1 && sim_chance(sim, 10))
		append->events[1].id = append->events[0].id;
}

static void draw_checks(struct sim *sim, struct sim_append *append)
{
	unsigned count = (unsigned)sim_between(sim, 1, 2);

	for (unsigned i = 0; i < count; i++)
		add_expectation(append, draw_expectation(sim, draw_stream(sim), i, false));
}

static struct sim_query_item draw_item(struct sim *sim)
{
	struct sim_query_item item = {0};

	while (item.types == 0 && item.tags == 0 && item.categories == 0 && item.streams == 0 &&
	       item.prefix == NULL) {
		if (sim_chance(sim, 350))
			item.types = (unsigned)sim_between(sim, 1, (1u << SIM_TYPES) - 1);
		if (sim_chance(sim, 500))
			item.tags = 1u << sim_between(sim, 0, SIM_TAGS - 1);
		if (item.tags != 0 && sim_chance(sim, 300))
			item.tags |= 1u << sim_between(sim, 0, SIM_TAGS - 1);
		if (sim_chance(sim, 150))
			item.categories = (unsigned)sim_between(sim, 1, (1u << SIM_CATEGORIES) - 1);
		if (sim_chance(sim, 150))
			item.streams =
				UINT64_C(1) << draw_stream(sim) | UINT64_C(1) << draw_stream(sim);
		if (sim_chance(sim, 150))
			item.prefix = draw_prefix(sim);
	}
	return item;
}

void sim_draw_query(struct sim *sim, struct sim_query *query)
{
	query->count = sim_chance(sim, 750) ? 1 : 2;
	for (unsigned i = 0; i < query->count; i++)
		query->items[i] = draw_item(sim);
}

static void draw_conditions(struct sim *sim, struct sim_append *append)
{
	append->condition_count = sim_chance(sim, 800) ? 1 : 2;
	for (unsigned i = 0; i < append->condition_count; i++) {
		struct sim_condition *condition = &append->conditions[i];
		uint64_t head = sim->model.head, back = sim_between(sim, 0, 4);

		sim_draw_query(sim, &condition->query);
		if (sim_chance(sim, 30)) /* all */
			condition->query.count = 0;
		if (sim_chance(sim, 100))
			condition->after = sim_between(sim, 0, head);
		else
			condition->after = sim_chance(sim, 50) ? head + back
					   : head > back       ? head - back
							       : 0;
	}
}

static void draw_checkpoint(struct sim *sim, struct sim_append *append)
{
	struct sim_checkpoint *checkpoint = &append->checkpoint;
	unsigned consumer = (unsigned)sim_between(sim, 0, SIM_CONSUMERS - 1);
	const struct sim_consumer_model *known = &sim->model.consumers[consumer];

	*checkpoint = (struct sim_checkpoint){
		.present = true,
		.consumer = consumer,
		.deleted = sim_chance(sim, 60),
		.has_if_position = sim_chance(sim, 500),
		.if_position = known->position,
		.position = sim_between(sim, 0, sim->model.head),
		.epoch = known->epoch,
		.id = sim_new_id(sim),
	};
	if (sim_chance(sim, 150))
		checkpoint->if_position++;
	if (sim_chance(sim, 80))
		checkpoint->epoch++;
	else if (sim_chance(sim, 80) && known->epoch > 0)
		checkpoint->epoch--;
}

/* Of those that come alone some claim their consumer, or only go forwards. */
static void choose_claim(struct sim_checkpoint *checkpoint)
{
	uint64_t drawn = number_of(checkpoint->id, 10);

	if (checkpoint->deleted || drawn >= 5)
		return;
	checkpoint->claims = drawn < 3;
	checkpoint->advances = !checkpoint->claims;
	if (!checkpoint->claims)
		return;
	checkpoint->has_if_position = false;
	checkpoint->holder = (unsigned)number_of(checkpoint->id + 1, SIM_HOLDERS + 1);
}

/* Events that are there, in the order of their positions. */
static void choose_erased(struct sim *sim, struct sim_life *life)
{
	const struct sim_model *model = &sim->model;
	uint64_t at = model->head > 0 ? number_of(life->id + 11, model->head) : 0;

	while (++at <= model->head && life->erased_count < SIM_ERASED)
		if (model->stored[at].stream < SIM_STREAMS && number_of(life->id + at, 3) == 0)
			life->erased[life->erased_count++] = at;
}

/* Some checkpoints that come alone make way for a change of a stream's life, from its level on. */
static void choose_life(struct sim *sim, struct sim_append *append)
{
	static const enum life_action actions[] = {LIFE_TRUNCATE, LIFE_TRUNCATE, LIFE_TRUNCATE,
						   LIFE_DELETE,   LIFE_DELETE,   LIFE_DELETE,
						   LIFE_DELETE,   LIFE_UNDELETE, LIFE_UNDELETE,
						   LIFE_UNDELETE, LIFE_UNDELETE, LIFE_TOMBSTONE};
	uint64_t id = append->checkpoint.id, first = sim->now / AWHILE_US;
	struct sim_life *life = &append->life;

	if (number_of(id + 2, 10) >= 6)
		return;
	if (first > SIM_STREAMS - IN_USE)
		first = SIM_STREAMS - IN_USE;
	life->present = true;
	life->id = id;
	life->stream = (unsigned)(first + number_of(id + 3, IN_USE / 2));
	life->action = actions[number_of(id + 4, sizeof actions / sizeof actions[0])];
	uint64_t version = sim->model.streams[life->stream].version;

	if (life->action == LIFE_TRUNCATE)
		life->number = version + 2 - number_of(id + 5, version + 2);
	if (life->action == LIFE_DELETE)
		life->number = number_of(id + 5, 3000) * 1000000 * SIM_LOG_HASTE; /* ns */
	life->retains = number_of(id + 6, 3) == 0;
	life->of_category = number_of(id + 7, 3) == 0;
	life->category = (unsigned)number_of(id + 8, SIM_CATEGORIES);
	life->max_count = number_of(id + 9, 4) == 0 ? 0 : 1 + number_of(id + 10, 12);
	if (life->retains && number_of(id + 12, 3) == 0)
		choose_erased(sim, life);
	life->keeps_snapshots = number_of(id + 13, 4) == 0;
	if (life->action == LIFE_UNDELETE || life->retains || number_of(id + 14, 3) != 0)
		return;
	life->prior_id = sim_new_id(sim);
	life->of_category = false;
	if (life->action != LIFE_TOMBSTONE && number_of(id + 15, 2) == 0)
		life->policy_id = sim_new_id(sim);
}

/* Snapshots must be of a version that the stream has. */
static void draw_snapshot(struct sim *sim, struct sim_append *append)
{
	unsigned stream = draw_stream(sim);
	bool deleted = sim_chance(sim, 200);
	struct sim_expectation any = {.kind = EXPECTATION_ANY, .written = true};

	any.stream = sim_snapshot_stream(stream);
	append->event_count = 1;
	append->events[0] = draw_event(sim, any.stream);
	append->events[0].type = deleted ? SIM_TYPE_SNAPSHOT_DELETED : SIM_TYPE_SNAPSHOT;
	append->events[0].tags = 0;
	if (!deleted) {
		struct sim_expectation reached = {.kind = EXPECTATION_AT_LEAST, .stream = stream};

		reached.version = draw_version(sim, stream);
		if (reached.version == 0)
			reached.version = 1;
		append->events[0].snapshot_of = reached.version;
		add_expectation(append, reached);
	}
	add_expectation(append, any);
}

void sim_draw_append(struct sim *sim, struct sim_append *append)
{
	uint64_t drawn = sim_between(sim, 0, 99);

	*append = (struct sim_append){0};
	if (drawn < 12) {
		draw_checkpoint(sim, append);
		choose_claim(&append->checkpoint);
		choose_life(sim, append);
		return;
	}
	if (drawn < 20) {
		draw_snapshot(sim, append);
		return;
	}
	if (drawn >= 25)
		draw_events(sim, append);
	if (drawn >= 25 && number_of(append->events[0].id + 2, 20) == 0)
		append->alias = 1 + number_of(append->events[0].id + 3, append->events[0].id);
	if (drawn >= 97) { /* around the last one */
		append->created =
			sim->model.created - 1000 + (int64_t)number_of(append->events[0].id, 2000);
		append->created_step = (int64_t)number_of(append->events[0].id + 1, 800) - 400;
	}
	if (drawn < 25 || sim_chance(sim, 200))
		draw_checks(sim, append);
	if (sim_chance(sim, 350))
		draw_conditions(sim, append);
	if (sim_chance(sim, 100))
		draw_checkpoint(sim, append);
}

/* ---- again ---- */

static void expect_anything(struct sim_append *append)
{
	append->expectation_count = 0;
	for (unsigned i = 0; i < append->event_count; i++)
		add_expectation(append, (struct sim_expectation){.kind = EXPECTATION_ANY,
								 .written = true,
								 .stream = append->events[i].stream,
								 .index = i});
}

void sim_draw_retry(struct sim *sim, const struct sim_append *before, struct sim_append *append)
{
	unsigned last = before->event_count - 1;
	uint64_t drawn = sim_between(sim, 0, 99);

	ASSERT(before->event_count > 0);
	*append = *before;
	append->is_part = false;
	if (append->checkpoint.present) /* its record has a new id each time */
		append->checkpoint.id = sim_new_id(sim);
	if (drawn < 70)
		return;
	if (drawn < 80 && last > 0) { /* a part of it */
		append->event_count = (unsigned)sim_between(sim, 1, last);
		append->is_part = true;
	} else if (drawn < 86 && last > 0) { /* in another order */
		append->events[0] = before->events[last];
		append->events[last] = before->events[0];
	} else if (drawn < 92 && before->events[0].stream < SIM_STREAMS) { /* elsewhere */
		append->events[0].stream = draw_stream(sim);
	} else if (append->event_count < SIM_EVENTS) { /* and something new */
		append->events[append->event_count++] = draw_event(sim, draw_stream(sim));
	}
	expect_anything(append);
}

/* ---- encoding ---- */

static void add_names(struct query *into, enum query_part part, uint64_t names,
		      const char *(*name_of)(unsigned name))
{
	for (unsigned i = 0; names >> i != 0; i++) {
		if ((names >> i & 1) != 0)
			query_add_name(into, part, span_of_string(name_of(i)));
		if (i == 63)
			break;
	}
}

void sim_query_build(const struct sim_query *query, struct query *into)
{
	query_clear(into);
	for (unsigned i = 0; i < query->count; i++) {
		const struct sim_query_item *item = &query->items[i];

		query_add_item(into);
		add_names(into, QUERY_TYPES, item->types, sim_type_name);
		add_names(into, QUERY_TAGS, item->tags, sim_tag_name);
		add_names(into, QUERY_CATEGORIES, item->categories, sim_category_name);
		add_names(into, QUERY_STREAMS, item->streams, sim_stream_name);
		if (item->prefix != NULL)
			query_set_prefix(into, span_of_string(item->prefix));
	}
}

static void add_record(struct buffer *into, const struct record_fields *fields, uint32_t level)
{
	if (level >= LEVEL_ENDS)
		command_item_add_salted(into, fields, hash64(fields->id, UUID_BYTES));
	else
		command_item_add_record(into, fields);
}

static void encode_snapshot(struct sim *sim, const struct sim_event_asked *event, struct span data,
			    uint32_t level, struct buffer *into)
{
	struct system_snapshot snapshot = {.deleted = event->type == SIM_TYPE_SNAPSHOT_DELETED,
					   .version = event->snapshot_of,
					   .type = span_of_string("State"),
					   .data = data};
	const char *of = sim_stream_name(event->stream - SIM_STREAMS);
	struct record_fields fields;
	uint8_t drawn[UUID_BYTES];
	struct buffer text;

	buffer_init(&text);
	system_snapshot_fields(span_of_string(of), &snapshot, drawn, &text, &fields);
	fields.id = sim_id_bytes(sim, event->id);
	add_record(into, &fields, level);
	buffer_close(&text);
}

static void encode_event(struct sim *sim, const struct sim_event_asked *event, uint32_t level,
			 struct buffer *into)
{
	static uint8_t zeros[8192];
	struct record_fields fields = {
		.id = sim_id_bytes(sim, event->id),
		.stream = span_of_string(sim_stream_name(event->stream)),
		.type = span_of_string(sim_type_name(event->type)),
		.data = span_of(zeros, event->data_bytes),
		.metadata = span_of_string(sim->options.adds_tags ? "1" : ""),
	};

	ASSERT(event->data_bytes <= sizeof zeros);
	if (event->stream >= SIM_STREAMS) {
		encode_snapshot(sim, event, fields.data, level, into);
		return;
	}
	for (unsigned i = 0; i < SIM_TAGS; i++)
		if ((event->tags >> i & 1) != 0)
			fields.tags[fields.tag_count++] = span_of_string(sim_tag_name(i));
	add_record(into, &fields, level);
}

const char *sim_holder_name(unsigned holder)
{
	static const char *const names[SIM_HOLDERS + 1] = {"", "one", "another", "a third"};

	ASSERT(holder <= SIM_HOLDERS);
	return names[holder];
}

static void encode_checkpoint(struct sim *sim, const struct sim_checkpoint *asked, uint32_t level,
			      struct buffer *into)
{
	bool claims = asked->claims && level >= 3;
	const struct checkpoint_section section = {.has_if_position = asked->has_if_position,
						   .advances = asked->advances && level >= 3,
						   .claims = claims,
						   .if_position = claims ? asked->epoch
								  : asked->has_if_position
									  ? asked->if_position
									  : 0};
	struct system_checkpoint checkpoint = {
		.deleted = asked->deleted, .position = asked->position, .epoch = asked->epoch};
	const char *stream = sim_stream_name(sim_checkpoint_stream(asked->consumer));
	struct record_fields fields;
	uint8_t drawn[UUID_BYTES];
	struct buffer text;

	if (claims && asked->holder > 0) {
		checkpoint.holder = span_of_string(sim_holder_name(asked->holder));
		checkpoint.ttl_ms = 1000;
	}
	buffer_init(&text);
	system_checkpoint_fields(span_of_string(stream + strlen(SYSTEM_CHECKPOINT_PREFIX)),
				 &checkpoint, drawn, &text, &fields);
	fields.id = sim_id_bytes(sim, asked->id);
	command_item_add_checkpoint_section(into, &section, &fields);
	buffer_close(&text);
}

static void encode_retention(struct sim *sim, const struct sim_life *life, struct buffer *into)
{
	const struct retention retention = {.max_count = life->max_count};
	const char *name = life->of_category ? sim_category_name(life->category)
					     : sim_stream_name(life->stream);
	struct expectation any = {.kind = EXPECTATION_ANY, .written = true};
	struct record_fields fields;
	struct buffer text;

	buffer_init(&text);
	retention_fields(life->of_category ? RETENTION_CATEGORY : RETENTION_STREAM,
			 span_of_string(name), &retention, sim_id_bytes(sim, life->id), &text,
			 &fields);
	any.stream = fields.stream;
	command_item_add_expectation(into, &any);
	command_item_add_record(into, &fields);
	buffer_close(&text);
}

static bool is_first_of_stream(const struct sim *sim, const struct sim_life *life, unsigned event)
{
	const struct sim_stored *stored = sim->model.stored;

	for (unsigned i = 0; i < event; i++)
		if (stored[life->erased[i]].stream == stored[life->erased[event]].stream)
			return false;
	return true;
}

static void encode_erasure(struct sim *sim, const struct sim_life *life, struct buffer *into)
{
	struct erasure_record erasure = {
		.count = life->erased_count, .positions = life->erased, .fields = ERASE_ALL};
	const struct expectation any = {.written = true, .stream = span_of_string(ERASURE_STREAM)};
	struct record_fields fields = {.id = sim_id_bytes(sim, life->id),
				       .stream = any.stream,
				       .type = span_of_string(ERASURE_TYPE)};
	struct buffer data, snapshots;

	buffer_init(&data);
	buffer_init(&snapshots);
	for (unsigned i = 0; !life->keeps_snapshots && i < life->erased_count; i++) {
		const struct sim_stored *event = &sim->model.stored[life->erased[i]];

		if (!is_first_of_stream(sim, life, i))
			continue;
		erasure_add_snapshots(&snapshots, span_of_string(sim_stream_name(event->stream)),
				      event->version);
		erasure.snapshot_count++;
	}
	erasure.snapshots = buffer_span(&snapshots);
	erasure_encode(&erasure, &data);
	buffer_close(&snapshots);
	fields.data = buffer_span(&data);
	command_item_add_expectation(into, &any);
	add_record(into, &fields, LEVEL_ENDS);
	buffer_close(&data);
}

static void encode_prior_records(struct sim *sim, const struct sim_life *life, struct buffer *into)
{
	bool is_event = life->action == LIFE_TOMBSTONE;
	const struct record_fields prior = {
		.id = sim_id_bytes(sim, life->prior_id),
		.stream = span_of_string(
			sim_stream_name(life->stream + (is_event ? 0 : SIM_DOCUMENTS))),
		.type = span_of_string(sim_type_name(is_event ? 0 : SIM_TYPE_METADATA))};
	struct record_fields policy;
	struct buffer text = {0};

	command_item_add_expectation(
		into,
		&(struct expectation){.kind = is_event ? EXPECTATION_VERSION : EXPECTATION_ANY,
				      .written = true,
				      .stream = prior.stream});
	if (life->policy_id != 0) {
		retention_fields(RETENTION_STREAM, span_of_string(sim_stream_name(life->stream)),
				 &(struct retention){.max_count = life->max_count},
				 sim_id_bytes(sim, life->policy_id), &text, &policy);
		command_item_add_expectation(
			into, &(struct expectation){.written = true, .stream = policy.stream});
	}
	add_record(into, &prior, LEVEL_ENDS);
	if (life->policy_id != 0)
		command_item_add_record(into, &policy);
	buffer_close(&text);
}

static void encode_life(struct sim *sim, const struct sim_life *life, uint32_t level,
			struct buffer *into)
{
	const struct life_section section = {.action = life->action,
					     .number = life->number,
					     .id = sim_id_bytes(sim, life->id),
					     .stream =
						     span_of_string(sim_stream_name(life->stream))};

	if (life->prior_id != 0 && level >= 14)
		encode_prior_records(sim, life, into);
	command_item_add_life(into, &section);
}

void sim_append_encode(struct sim *sim, const struct sim_append *append, uint32_t level,
		       struct buffer *into)
{
	size_t item = command_item_begin(into);
	int64_t created[SIM_EVENTS];
	struct query query;

	if (append->life.present && level >= 6) {
		if (append->life.erased_count > 0 && level >= 7)
			encode_erasure(sim, &append->life, into);
		else if (append->life.retains && level >= 7)
			encode_retention(sim, &append->life, into);
		else
			encode_life(sim, &append->life, level, into);
		command_item_end(into, item);
		return;
	}
	if (append->tagging.id != 0)
		sim_tagging_encode(sim, &append->tagging, into);
	query_init(&query);
	for (unsigned i = 0; i < append->expectation_count; i++) {
		const struct sim_expectation *asked = &append->expectations[i];
		struct expectation expectation = {
			.kind = asked->kind == EXPECTATION_BEHIND && level < 4 ? EXPECTATION_ANY
									       : asked->kind,
			.written = asked->written,
			.version = asked->version,
			.index = asked->index,
			.stream = span_of_string(sim_stream_name(asked->stream)),
		};

		command_item_add_expectation(into, &expectation);
	}
	for (unsigned i = 0; i < append->condition_count; i++) {
		sim_query_build(&append->conditions[i].query, &query);
		command_item_add_condition(into, i, append->conditions[i].after, &query);
	}
	if (append->alias != 0 && level >= 14)
		command_item_add_alias(into, sim_id_bytes(sim, append->alias));
	for (unsigned i = 0; i < append->event_count; i++)
		created[i] = append->created + (int64_t)i * append->created_step;
	if (append->created > 0 && level >= 3)
		command_item_add_created(into, created, level >= 4 ? append->event_count : 1);
	for (unsigned i = 0; i < append->event_count; i++)
		encode_event(sim, &append->events[i], level, into);
	if (append->checkpoint.present)
		encode_checkpoint(sim, &append->checkpoint, level, into);
	command_item_end(into, item);
	query_close(&query);
}
