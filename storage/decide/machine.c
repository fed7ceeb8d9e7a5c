/* Deciding appends: read the item, ask the rules in their order, stamp the records. The rules are in the header. */
#include "storage/decide/machine_inside.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "base/memory.h"
#include "base/text.h"
#include "storage/decide/history.h"
#include "storage/format/erasure.h"

#include <errno.h>
#include <stdio.h>

struct machine *machine_new(const struct machine_view *view)
{
	struct machine *machine = memory_zeroed(1, sizeof *machine);

	machine->view = *view;
	map_init(&machine->names);
	map_init(&machine->ids);
	return machine;
}

void machine_free(struct machine *machine)
{
	buffer_close(&machine->targets);
	buffer_close(&machine->expectations);
	buffer_close(&machine->expectation_targets);
	buffer_close(&machine->writes);
	buffer_close(&machine->tags);
	buffer_close(&machine->positions);
	buffer_close(&machine->violations);
	buffer_close(&machine->streams);
	buffer_close(&machine->stored);
	buffer_close(&machine->conflict);
	buffer_close(&machine->conditions);
	buffer_close(&machine->rewritten);
	buffer_close(&machine->life_name);
	buffer_close(&machine->tagged);
	buffer_close(&machine->misses);
	tagger_close(&machine->tagger);
	for (uint32_t i = 0; i < COUNT(machine->queries, struct query); i++)
		query_close(&ARRAY(machine->queries, struct query)[i]);
	buffer_close(&machine->queries);
	map_close(&machine->names);
	map_close(&machine->ids);
	memory_free(machine);
}

static void machine_clear(struct machine *machine)
{
	buffer_clear(&machine->targets);
	buffer_clear(&machine->expectations);
	buffer_clear(&machine->expectation_targets);
	buffer_clear(&machine->writes);
	buffer_clear(&machine->tags);
	buffer_clear(&machine->positions);
	buffer_clear(&machine->violations);
	buffer_clear(&machine->streams);
	buffer_clear(&machine->conflict);
	buffer_clear(&machine->conditions);
	machine->checkpoint.present = machine->life.present = false;
	machine->rewrites = machine->erases = false;
	machine->alias = NULL;
	machine->times = span_of(NULL, 0);
	map_clear(&machine->names);
	map_clear(&machine->ids);
}

/* ---- reading the item ---- */

/* The number of the target with that name; UINT32_MAX: there is none. */
static uint32_t find_target(struct machine *machine, struct span name)
{
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	uint32_t count = COUNT(machine->targets, struct machine_target);

	if (count > FEW) {
		const uint64_t *number = map_get(&machine->names, name);

		return number != NULL ? (uint32_t)*number : UINT32_MAX;
	}
	for (uint32_t i = 0; i < count; i++)
		if (span_equal(targets[i].name, name))
			return i;
	return UINT32_MAX;
}

static void remember_target(struct machine *machine)
{
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	uint32_t count = COUNT(machine->targets, struct machine_target);

	if (count <= FEW)
		return;
	for (uint32_t i = machine->names.count; i < count; i++)
		map_put(&machine->names, targets[i].name, i);
}

static int add_target(struct machine *machine, struct span name, uint32_t *number,
		      struct error *error)
{
	struct machine_target target = {.name = name};
	int rc = machine->view.find_stream(machine->view.arg, name, &target.facts, error);

	if (rc != 0)
		return rc;
	target.version = target.facts.version;
	target.first_visible = stream_first_visible(&target.facts);
	*number = COUNT(machine->targets, struct machine_target);
	buffer_append(&machine->targets, &target, sizeof target);
	remember_target(machine);
	return 0;
}

static int find_or_add_target(struct machine *machine, struct span name, uint32_t *number,
			      struct error *error)
{
	*number = find_target(machine, name);
	return *number != UINT32_MAX ? 0 : add_target(machine, name, number, error);
}

static int add_expectation(struct machine *machine, struct span content, struct error *error)
{
	struct expectation expectation;
	uint32_t target;
	int rc = command_parse_expectation(content, &expectation, error);

	if (rc == 0)
		rc = find_or_add_target(machine, expectation.stream, &target, error);
	if (rc != 0)
		return rc;
	if (expectation.kind == EXPECTATION_BEHIND &&
	    (machine->level < LEVEL_HISTORY || !expectation.written ||
	     expectation.version >= LIMIT_FIRST_VERSION))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: the first version of an "
				 "imported stream must not be greater than %llu",
				 (unsigned long long)expectation.version);
	ARRAY(machine->targets, struct machine_target)[target].written |= expectation.written;
	buffer_append(&machine->expectations, &expectation, sizeof expectation);
	buffer_append(&machine->expectation_targets, &target, sizeof target);
	return 0;
}

static int add_condition(struct machine *machine, struct span content, struct error *error)
{
	uint32_t number = COUNT(machine->conditions, struct condition);
	struct condition condition;
	struct query query;

	if (number == LIMIT_CONDITIONS)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: an append has more than %u conditions",
			LIMIT_CONDITIONS);
	int rc = command_parse_condition(content, &condition, error);
	if (rc != 0)
		return rc;
	if (number == COUNT(machine->queries, struct query)) {
		query_init(&query);
		buffer_append(&machine->queries, &query, sizeof query);
	}
	buffer_append(&machine->conditions, &condition, sizeof condition);
	return query_parse(condition.query, &ARRAY(machine->queries, struct query)[number], error);
}

static int add_write(struct machine *machine, struct span content, uint8_t *bytes,
		     struct error *error)
{
	uint32_t seal = machine->rules.has_seals ? seal_size(content) : 0;
	struct span bare = span_of(content.data + seal, content.size - seal);
	struct record record;

	if (record_parse(bare, &record) != 0 || record.bytes.size != bare.size ||
	    seal_is_emptied(seal) || (seal_is_dated(seal) && machine->level < LEVEL_SCOPES))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: malformed record (%zu bytes)",
				 content.size);
	if (record.stream.data[0] == '$' && system_is_checkpoint_stream(record.stream))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: found a checkpoint record "
				 "outside the checkpoint section");
	if (record.stream.data[0] == '$' && erasure_is_stream(record.stream)) {
		struct erasure_record erasure;

		if (machine->level < LEVEL_ENDS || machine->writes.size > 0 ||
		    erasure_parse(&record, &erasure) != 0 ||
		    ((erasure.fields & ERASE_MASK) != 0 && machine->level < LEVEL_MASKS) ||
		    ((erasure.fields & ERASE_COPIES) != 0 &&
		     machine->level < LEVEL_SAFE_DEFAULTS) ||
		    (erasure.scope.size > 0 && machine->level < LEVEL_SCOPES))
			return error_set(
				error, -EBADMSG,
				"invalid command in the raft log: malformed erasure record");
		machine->erases = true;
	}
	if (record.stream.data[0] == '$' && kept_rules_is_stream(record.stream) &&
	    (machine->level < LEVEL_KEPT_RULES || kept_rules_validate(record.data, error) != 0))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: malformed tag rules");
	struct machine_write write = {.bytes = bytes + seal,
				      .size = (uint32_t)bare.size,
				      .seal = seal,
				      .type = record.type,
				      .first_tag = COUNT(machine->tags, struct span),
				      .tag_count = record.tag_count};
	write.target = find_target(machine, record.stream);
	if (write.target == UINT32_MAX)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: it writes to stream %.*s but "
				 "specifies no expected version for that stream",
				 (int)(record.stream.size < 100 ? record.stream.size : 100),
				 (const char *)record.stream.data);
	ARRAY(machine->targets, struct machine_target)[write.target].written = true;
	buffer_append(&machine->writes, &write, sizeof write);
	if (record.tag_count > 0)
		buffer_append(&machine->tags, record.tags,
			      record.tag_count * sizeof record.tags[0]);
	return 0;
}

static int add_checkpoint(struct machine *machine, struct span content, uint8_t *bytes,
			  struct error *error)
{
	struct pending_checkpoint *checkpoint = &machine->checkpoint;
	struct checkpoint_section section;
	struct record record;
	int rc = command_parse_checkpoint(content, &section, error);
	bool later = rc == 0 && (section.claims || section.advances);

	ASSERT(!checkpoint->present); /* command_parse accepts it as the last section only */
	if (rc != 0)
		return rc;
	if (record_parse(section.record, &record) != 0 ||
	    record.bytes.size != section.record.size ||
	    !system_is_checkpoint_stream(record.stream) ||
	    system_checkpoint_parse(&record, &checkpoint->value) != 0 ||
	    (checkpoint->value.group.size > 0) !=
		    span_extends(record.stream, SYSTEM_GROUP_PREFIX) ||
	    (checkpoint->value.group.size > 0 && (later || machine->level < LEVEL_GROUPS)) ||
	    ((checkpoint->value.has_query || checkpoint->value.hidden.size > 0) &&
	     machine->level < LEVEL_SAFE_DEFAULTS) ||
	    (later && (machine->level < LEVEL_CLAIMS ||
		       (machine->writes.size > 0 && !checkpoint->value.has_query))))
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: malformed checkpoint record (%zu bytes)",
			section.record.size);
	checkpoint->present = true;
	checkpoint->asked = section;
	checkpoint->write =
		(struct machine_write){.bytes = bytes + (record.bytes.data - content.data),
				       .size = (uint32_t)record.bytes.size};
	return find_or_add_target(machine, record.stream, &checkpoint->write.target, error);
}

static int add_life(struct machine *machine, struct span content, struct error *error)
{
	struct pending_life *life = &machine->life;

	if (machine->level < LEVEL_LIFE)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: deleting or truncating a stream "
				 "requires feature level 6");
	int rc = command_parse_life(content, &life->asked, error);
	if (rc == 0 && life->asked.stream.data[0] == '$' && machine->level < LEVEL_ENDS)
		rc = error_set(error, -EBADMSG,
			       "invalid command in the raft log: truncating or deleting the audit "
			       "log requires feature level 7");
	if (rc == 0 && span_extends(life->asked.stream, SYSTEM_SNAPSHOT_PREFIX) &&
	    (machine->level < LEVEL_SNAPSHOT_EXPIRY || life->asked.action != LIFE_TRUNCATE))
		rc = error_set(error, -EBADMSG,
			       "invalid command in the raft log: a stream of snapshots can only be "
			       "truncated, from feature level 16");
	if (rc == 0)
		rc = find_or_add_target(machine, life->asked.stream, &life->target, error);
	if (rc != 0)
		return rc;
	life->present = true;
	rc = machine_check_life_item(machine, error);
	if (rc != 0)
		return rc;
	life->write = (struct machine_write){0};
	buffer_clear(&machine->life_name);
	buffer_append_string(&machine->life_name,
			     life->asked.action == LIFE_TRUNCATE &&
					     machine->rules.separates_truncations
				     ? LIFE_TRUNCATIONS_PREFIX
				     : LIFE_PREFIX);
	buffer_append_span(&machine->life_name, life->asked.stream);
	return find_or_add_target(machine, buffer_span(&machine->life_name), &life->write.target,
				  error);
}

static int add_alias(struct machine *machine, struct span content, struct error *error)
{
	if (machine->level < LEVEL_REVISED || content.size != UUID_BYTES || machine->alias != NULL)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: malformed alias at feature level %u",
			machine->level);
	machine->alias = content.data;
	return 0;
}

static int read_section(struct machine *machine, const struct command_section *section,
			uint8_t *bytes, struct error *error)
{
	switch (section->tag) {
	case COMMAND_EXPECTATION:
		return add_expectation(machine, section->content, error);
	case COMMAND_RECORD:
		return add_write(machine, section->content, bytes, error);
	case COMMAND_CONDITION:
		return add_condition(machine, section->content, error);
	case COMMAND_CHECKPOINT:
		return add_checkpoint(machine, section->content, bytes, error);
	case COMMAND_LIFE:
		return add_life(machine, section->content, error);
	case COMMAND_ALIAS:
		return add_alias(machine, section->content, error);
	case COMMAND_CREATED:
		return command_parse_created(section->content, &machine->times, error);
	}
	ASSERT(false); /* command_parse accepts these tags only */
	return -EBADMSG;
}

static int check_times(const struct machine *machine, struct error *error)
{
	size_t count = machine->times.size / sizeof(int64_t);

	if (count == 0 || (count == 1 && machine->level >= LEVEL_CLAIMS) ||
	    (count == COUNT(machine->writes, struct machine_write) &&
	     machine->level >= LEVEL_HISTORY))
		return 0;
	return error_set(error, -EBADMSG,
			 "invalid command in the raft log: unexpected number of timestamps (%zu) "
			 "for %u events at feature level %u",
			 count, COUNT(machine->writes, struct machine_write), machine->level);
}

static int read_item(struct machine *machine, struct span sections, uint8_t *memory,
		     struct error *error)
{
	const uint8_t *start = sections.data;
	struct command_section section;
	int rc = 0;

	while (rc == 0 && command_next_section(&sections, &section))
		rc = read_section(machine, &section, memory + (section.content.data - start),
				  error);
	return rc == 0 ? check_times(machine, error) : rc;
}

/* ---- tombstones ---- */

static bool find_tombstone(struct machine *machine, struct outcome *outcome)
{
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	uint32_t count = COUNT(machine->targets, struct machine_target);

	char name[128];

	for (uint32_t i = 0; i < count; i++) {
		if (!targets[i].written || targets[i].facts.state != STREAM_TOMBSTONED)
			continue;
		text_copy_name(targets[i].name, name, sizeof name);
		outcome->code = STATUS_STREAM_TOMBSTONED;
		outcome->conflict_stream = targets[i].name;
		snprintf(outcome->message, sizeof outcome->message,
			 "the stream '%s' was permanently deleted: nothing can be appended to it",
			 name);
		return true;
	}
	return false;
}

/* ---- expectations ---- */

bool machine_expectation_holds(const struct expectation *expectation,
			       const struct stream_facts *facts)
{
	ASSERT(expectation->kind <= EXPECTATION_BEHIND);
	switch (expectation->kind) {
	case EXPECTATION_ANY:
		return true;
	case EXPECTATION_VERSION:
		return facts->version == expectation->version;
	case EXPECTATION_NO_STREAM:
		return facts->state != STREAM_LIVE;
	case EXPECTATION_STREAM_EXISTS:
		return facts->state == STREAM_LIVE && facts->version > 0;
	case EXPECTATION_AT_LEAST:
		/* What was before the stream was deleted is over, though its versions go on. */
		return facts->state == STREAM_LIVE && facts->version >= expectation->version &&
		       facts->begun_at <= expectation->version;
	case EXPECTATION_BEHIND:
		return facts->state == STREAM_NONE || facts->version == expectation->version;
	}
	return false;
}

/*
 * A tombstone keeps its stream's version but destroys the events that the client based its decision on. Lifecycle changes
 * are exempt, so that a tombstone can be repeated.
 */
static bool checks_tombstoned_version(const struct machine *machine,
				      const struct expectation *expectation,
				      const struct stream_facts *facts)
{
	return facts->state == STREAM_TOMBSTONED && expectation->kind == EXPECTATION_VERSION &&
	       machine->rules.tombstone_fails_checks && !machine->life.present;
}

static bool find_violations(struct machine *machine, struct outcome *outcome)
{
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	const struct expectation *expectations = ARRAY(machine->expectations, struct expectation);
	const uint32_t *numbers = ARRAY(machine->expectation_targets, uint32_t);
	uint32_t count = COUNT(machine->expectations, struct expectation);

	for (uint32_t i = 0; i < count; i++) {
		const struct stream_facts *facts = &targets[numbers[i]].facts;
		struct violation violation = {.expected = expectations[i],
					      .actual = facts->version,
					      .state = facts->state};

		if (!machine_expectation_holds(&expectations[i], facts) ||
		    checks_tombstoned_version(machine, &expectations[i], facts))
			buffer_append(&machine->violations, &violation, sizeof violation);
	}
	outcome->violation_count = COUNT(machine->violations, struct violation);
	outcome->violations = ARRAY(machine->violations, struct violation);
	if (outcome->violation_count == 0)
		return false;
	outcome_tell_violations(outcome, count);
	return true;
}

/* ---- conditions ---- */

/* Each step costs more, the more names the conditions have, so the number of steps is divided by the names. */
static struct match_budget make_budget(const struct machine *machine)
{
	const struct query *queries = ARRAY(machine->queries, struct query);
	uint32_t count = COUNT(machine->conditions, struct condition);
	uint64_t names = 0;

	for (uint32_t i = 0; i < count; i++)
		names += query_name_count(&queries[i]);
	return (struct match_budget){.looks = LIMIT_CONDITION_SCAN,
				     .depth = LIMIT_CONDITION_SEEKS / (names > 0 ? names : 1),
				     .counts_all = !machine->rules.conditions_skip_hidden,
				     .events_only = machine->rules.conditions_count_events};
}

/* Rule 6. */
static int decide_conditions(struct machine *machine, struct outcome *outcome, bool *decided,
			     struct error *error)
{
	const struct condition *conditions = ARRAY(machine->conditions, struct condition);
	const struct query *queries = ARRAY(machine->queries, struct query);
	uint32_t count = COUNT(machine->conditions, struct condition);
	struct match_budget budget = make_budget(machine);

	for (uint32_t i = 0; i < count; i++) {
		uint64_t after = conditions[i].after, position = 0;
		bool beyond = machine->rules.rejects_after_beyond_head && after > machine->head;
		int rc = machine->view.find_match(machine->view.arg, &queries[i], after, &budget,
						  &position, error);

		if (rc != 0 && rc != -E2BIG)
			return rc;
		if (beyond)
			outcome_tell_beyond_log(&conditions[i], machine->head, outcome);
		else if (rc == -E2BIG)
			outcome_tell_too_wide(&conditions[i], outcome);
		else if (position != 0)
			outcome_tell_condition(&conditions[i], position, outcome);
		*decided = outcome->code != STATUS_OK;
		if (*decided)
			break;
	}
	return 0;
}

/* ---- writing ---- */

static void count_record(struct machine_target *target, int64_t created)
{
	struct stream_facts *facts = &target->facts;

	target->begins = target->begins || facts->state == STREAM_NONE;
	stream_count_record(facts, created);
	target->version = facts->version;
	if (target->first_version == 0)
		target->first_version = facts->version;
}

/* Streams that are new begin where their history does. */
static void begin_streams(struct machine *machine)
{
	struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	const struct expectation *expectations = ARRAY(machine->expectations, struct expectation);
	const uint32_t *numbers = ARRAY(machine->expectation_targets, uint32_t);
	uint32_t count = COUNT(machine->expectations, struct expectation);

	for (uint32_t i = 0; i < count; i++)
		if (expectations[i].kind == EXPECTATION_BEHIND)
			targets[numbers[i]].facts.version = expectations[i].version;
}

/* `created`: of the command. Time never goes back. */
static void advance_time(const struct machine *machine, uint32_t write, int64_t created,
			 struct machine_head *head)
{
	if (machine->times.size > 0)
		created = command_time(machine->times, write);
	if (created > head->created)
		head->created = created;
}

static void stamp_all(struct machine *machine, int64_t created, struct machine_head *head,
		      struct outcome *outcome)
{
	uint32_t events = COUNT(machine->writes, struct machine_write);

	if (machine->checkpoint.present)
		buffer_append(&machine->writes, &machine->checkpoint.write,
			      sizeof machine->checkpoint.write);
	if (machine->life.present)
		buffer_append(&machine->writes, &machine->life.write, sizeof machine->life.write);
	struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	struct machine_write *writes = ARRAY(machine->writes, struct machine_write);
	uint32_t count = COUNT(machine->writes, struct machine_write);
	uint64_t before = head->position;

	advance_time(machine, 0, created, head);
	for (uint32_t i = 0; i < count; i++) {
		struct machine_target *target = &targets[writes[i].target];

		advance_time(machine, i, created, head);
		count_record(target, head->created);
		head->position++;
		record_stamp(writes[i].bytes, head->position, target->version, head->created);
		bool whole = seal_hash(span_of(writes[i].bytes, writes[i].size), writes[i].seal,
				       head->hash, &head->hash);
		ASSERT(whole);
		writes[i].hash = head->hash;
	}
	outcome->created = head->created;
	outcome->first_position = events > 0 ? before + 1 : head->position;
	outcome->position = events > 0 ? before + events : head->position;
}

static void tell_streams(struct machine *machine, struct outcome *outcome)
{
	const struct machine_target *targets = ARRAY(machine->targets, struct machine_target);
	uint32_t count = COUNT(machine->targets, struct machine_target);

	for (uint32_t i = 0; i < count; i++) {
		struct outcome_stream stream = {.stream = targets[i].name,
						.first_version = targets[i].first_version,
						.version = targets[i].version};

		if (targets[i].written)
			buffer_append(&machine->streams, &stream, sizeof stream);
	}
	outcome->stream_count = COUNT(machine->streams, struct outcome_stream);
	outcome->streams = ARRAY(machine->streams, struct outcome_stream);
}

/* Rules 1 to 7. *decided: one of them applied, and the outcome says which. */
static int decide_rules(struct machine *machine, struct outcome *outcome, bool *decided,
			struct error *error)
{
	int rc = 0;

	*decided = false;
	/* The retry of a tombstone that has a placeholder must not be rejected as an append to its own stream. */
	if (machine->life.present && machine->life.asked.action == LIFE_TOMBSTONE &&
	    machine->writes.size > 0)
		rc = machine_decide_stored_life(machine, outcome, decided, error);
	if (rc == 0 && !*decided)
		*decided =
			find_tombstone(machine, outcome) || machine_find_repeated(machine, outcome);
	if (rc == 0 && !*decided)
		rc = machine_decide_stored(machine, outcome, decided, error);
	if (rc == 0 && !*decided && machine->life.present && machine->rules.retries_life_by_id)
		rc = machine_decide_stored_life(machine, outcome, decided, error);
	if (rc == 0 && !*decided)
		*decided = find_violations(machine, outcome);
	if (rc == 0 && !*decided)
		rc = decide_conditions(machine, outcome, decided, error);
	if (rc == 0 && !*decided && machine->checkpoint.present)
		rc = machine_decide_checkpoint(machine, outcome, decided, error);
	if (rc == 0 && !*decided && machine->life.present)
		rc = machine_decide_life(machine, outcome, decided, error);
	return rc;
}

/* Some events are earlier than the record before them. */
static void keep_times(struct machine *machine, int64_t last)
{
	if (!machine->rewrites)
		buffer_clear(&machine->rewritten);
	history_keep_times(ARRAY(machine->writes, struct machine_write),
			   COUNT(machine->writes, struct machine_write), machine->times, last,
			   &machine->rewritten);
	if (machine->rewrites)
		machine->checkpoint.write.bytes = machine->rewritten.data;
	machine->rewrites = machine->rewrites || machine->rewritten.size > 0;
}

/* Rules 8 and 9. */
static void write_all(struct machine *machine, int64_t created, struct machine_decision *made)
{
	int64_t before = made->head.created;

	if (machine->times.size > 0 &&
	    history_goes_back(COUNT(machine->writes, struct machine_write), machine->times, before))
		keep_times(machine, before);
	if (machine->view.tag_rules != NULL && machine->view.tag_rules->rules.count > 0 &&
	    !machine_add_tags(machine, made))
		return;
	begin_streams(machine);
	stamp_all(machine, created, &made->head, &made->outcome);
	made->write_count = COUNT(machine->writes, struct machine_write);
	made->writes = ARRAY(machine->writes, struct machine_write);
	made->tags = ARRAY(machine->tags, struct span);
	if (machine->rewrites)
		made->rewritten = &machine->rewritten;
	if (made->write_count == 0)
		made->head.created = before;
}

static int find_no_stream(void *arg, struct span name, struct stream_facts *facts,
			  struct error *error)
{
	(void)arg, (void)name, (void)error;
	*facts = (struct stream_facts){.state = STREAM_NONE};
	return 0;
}

static void set_level(struct machine *machine, uint32_t level)
{
	machine->level = level;
	machine->rules = rules_of_level(level);
}

/* Reads no stream, because the result must be the same on a node whose tables are corrupt. */
bool machine_is_malformed(struct machine *machine, struct span sections, uint8_t *memory,
			  uint32_t level)
{
	const struct machine_view view = machine->view;
	struct error ignored;

	machine_clear(machine);
	set_level(machine, level);
	machine->view.find_stream = find_no_stream;
	int rc = read_item(machine, sections, memory, &ignored);

	machine->view = view;
	return rc == -EBADMSG;
}

int machine_decide(struct machine *machine, struct span sections, uint8_t *memory, int64_t created,
		   uint32_t level, const struct machine_head *before,
		   struct machine_decision *decision, struct error *error)
{
	struct machine_decision made = {.head = *before};
	bool decided;

	machine_clear(machine);
	set_level(machine, level);
	machine->head = before->position;
	machine->now = before->created > created ? before->created : created;
	int rc = read_item(machine, sections, memory, error);
	if (rc == 0)
		rc = decide_rules(machine, &made.outcome, &decided, error);
	if (rc == 0 && machine->checkpoint.present && made.outcome.code == STATUS_OK)
		rc = machine_tell_stored_checkpoint(machine, &made.outcome, error);
	if (rc != 0)
		return rc;
	if (!decided)
		write_all(machine, created, &made);
	if (made.outcome.code == STATUS_OK)
		tell_streams(machine, &made.outcome);
	made.erases = made.write_count > 0 && machine->erases;
	made.target_count = COUNT(machine->targets, struct machine_target);
	made.targets = ARRAY(machine->targets, struct machine_target);
	*decision = made;
	return 0;
}
