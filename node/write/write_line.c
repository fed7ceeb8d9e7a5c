#include "node/write/write_line.h"

#include "base/memory.h"
#include "node/net/session.h"
#include "node/write/append.h"
#include "node/write/large_writes.h"
#include "storage/format/command.h"

#define WORKING_MAX 16u /* deletions of one connection */

struct write_lines {
	struct erased_ids *erased_ids;
	struct erased_streams erased_streams;
	struct overlong *overlong;
	struct hash_table large_writes;
};

/* Exists while it has a write, and may outlive its session. */
struct write_line {
	struct request *first; /* one reference; tells whether the session still exists */
	TAILQ_HEAD(, pending_write) waiting, working, holding;
	uint32_t working_count;
	bool is_advancing;
};

struct write_lines *write_lines_new(struct node *node)
{
	struct write_lines *lines = memory_zeroed(1, sizeof *lines);

	lines->erased_ids = erased_ids_new(node);
	lines->overlong = overlong_new(node);
	hash_table_init(&lines->large_writes);
	return lines;
}

void write_lines_free(struct write_lines *lines)
{
	erased_ids_free(lines->erased_ids);
	erased_streams_close(&lines->erased_streams);
	overlong_free(lines->overlong);
	hash_table_close(&lines->large_writes);
	memory_free(lines);
}

struct erased_ids *write_lines_erased_ids(struct node *node)
{
	return append_lines(node)->erased_ids;
}

struct erased_streams *write_lines_erased_streams(struct node *node)
{
	return &append_lines(node)->erased_streams;
}

struct overlong *write_lines_overlong(struct node *node)
{
	return append_lines(node)->overlong;
}

/* ---- the streams of an item ---- */

static struct span sections_of(const struct pending_write *write)
{
	struct span items = buffer_span(&write->item), sections = {0};

	(void)command_next_item(&items, &sections);
	return sections;
}

/* Finds the next expectation. A condition, which can match any stream, counts as one without a name. */
static bool next_expectation(struct span *sections, struct expectation *expectation)
{
	struct command_section section;
	struct error ignored;

	*expectation = (struct expectation){0};
	while (command_next_section(sections, &section))
		if (section.tag == COMMAND_CONDITION ||
		    (section.tag == COMMAND_EXPECTATION &&
		     command_parse_expectation(section.content, expectation, &ignored) == 0))
			return true;
	return false;
}

/* The names of a stream's system streams end with its own name. */
static bool may_depend_on(const struct pending_write *write, const struct write_deletion *deletion)
{
	struct span sections = sections_of(write), name = deletion->name;
	struct expectation expectation;

	while (next_expectation(&sections, &expectation)) {
		struct span stream = expectation.stream;

		if (stream.size == 0)
			return true;
		if (stream.data[0] == '$' && stream.size > name.size)
			stream = span_of(stream.data + stream.size - name.size, name.size);
		if (span_equal(stream, name))
			return true;
	}
	return false;
}

static void find_overlong(struct pending_write *write, const struct overlong *overlong)
{
	struct span sections = sections_of(write);
	struct expectation expectation;

	while (next_expectation(&sections, &expectation)) {
		uint64_t keep =
			expectation.written ? overlong_limit(overlong, expectation.stream) : 0;

		if (keep > 0)
			write->deletion = (struct write_deletion){
				DELETION_BY_APPEND, expectation.stream, UINT64_MAX, keep};
	}
}

/* ---- the conditions of an item ---- */

static bool next_condition(struct span *sections, struct condition *condition)
{
	struct command_section section;
	struct error ignored;

	while (command_next_section(sections, &section))
		if (section.tag == COMMAND_CONDITION &&
		    command_parse_condition(section.content, condition, &ignored) == 0)
			return true;
	return false;
}

static bool has_costly_condition(const struct pending_write *write, struct store *store)
{
	struct condition condition;

	for (struct span sections = sections_of(write); next_condition(&sections, &condition);)
		if (store_must_prepare_condition(store, &condition))
			return true;
	return false;
}

static void prepare_conditions(struct pending_write *write, struct store *store)
{
	struct condition condition;

	for (struct span sections = sections_of(write); next_condition(&sections, &condition);)
		store_prepare_condition(store, &condition);
	write->conditions = CONDITIONS_PREPARED;
}

/* ---- the work ---- */

static void on_worked(struct node_post *post);

static void work(struct work *work)
{
	struct pending_write *write = write_of_work(work);
	const struct write_deletion *deletion = &write->deletion;
	struct store *store = write->request->node->store;

	if (write->conditions == CONDITIONS_COSTLY)
		prepare_conditions(write, store);
	else if (deletion->kind == DELETION_NONE)
		erased_ids_resolve(store, &write->retry);
	else
		write->is_large_deletion = store_prepare_deletion(store, deletion->name,
								  deletion->before, deletion->keep);
	write_come_back(write, on_worked);
}

static void finish_work(struct pending_write *write)
{
	struct write_deletion *deletion = &write->deletion;

	if (deletion->kind == DELETION_BY_APPEND)
		overlong_note_prepared(write_lines_overlong(write->request->node), deletion->name,
				       deletion->keep, write->is_large_deletion);
	deletion->kind = DELETION_NONE;
}

static struct large_write *find_original(const struct pending_write *write)
{
	if (write->item.size < LARGE_WRITE_BYTES || write->deletion.kind != DELETION_NONE)
		return NULL;
	return large_writes_find(&append_lines(write->request->node)->large_writes, write);
}

static void begin_work(struct pending_write *write)
{
	struct large_write *original = find_original(write);

	if (original == NULL) {
		write_on_worker(write, work);
		return;
	}
	write->retry = (struct erased_retry){0};
	write->request->maybe_proposed = true; /* the original may store the same events */
	large_write_await(original, write, on_worked);
}

static bool needs_work(struct pending_write *write)
{
	struct node *node = write->request->node;
	struct write_lines *lines = append_lines(node);

	if (write->deletion.kind == DELETION_NONE && overlong_may_exist(lines->overlong))
		find_overlong(write, lines->overlong);
	if (write->deletion.kind != DELETION_NONE && store_head(node->store) >= STORE_LARGE_CHANGE)
		return true;
	write->deletion.kind = DELETION_NONE;
	if (find_original(write) != NULL ||
	    !erased_ids_check(lines->erased_ids, buffer_span(&write->item), &write->retry))
		return true;
	if (write->conditions == CONDITIONS_PREPARED || write->retry.is_stored ||
	    !store_has_lost_tags(node->store) || !has_costly_condition(write, node->store))
		return false;
	write->conditions = CONDITIONS_COSTLY;
	return true;
}

/* ---- the line ---- */

/* An append's receipt is valid only for the group's journal as it is now, so a held write gives it up, and is made again. */
static void undo_make(struct pending_write *write)
{
	if (write->kind->refused != NULL)
		write->kind->refused(write);
}

static bool make(struct pending_write *write)
{
	buffer_clear(&write->item);
	if (write->kind->make(write))
		return true;
	write_end(write);
	return false;
}

static void propose(struct pending_write *write)
{
	if (write->item.size >= LARGE_WRITE_BYTES && !write->retry.is_stored)
		large_writes_add(&append_lines(write->request->node)->large_writes, write);
	write_propose(write);
}

/* `line` is NULL if the write's session has none yet. */
static void join(struct write_line *line, struct pending_write *write)
{
	if (line == NULL) {
		line = memory_zeroed(1, sizeof *line);
		line->first = request_hold(write->request);
		TAILQ_INIT(&line->waiting);
		TAILQ_INIT(&line->working);
		TAILQ_INIT(&line->holding);
		session_requests(write->request->session)->line = line;
	}
	write->line = line;
	write->term = node_replica_status(write->request->node)->term;
}

/* Returns true after ending a held write that must no longer be proposed. */
static bool is_rejected(struct pending_write *write)
{
	struct request *request = write->request;

	if (write_is_abandoned(write)) {
		write_end(write);
		return true;
	}
	if (request->node->stopping && !request->maybe_proposed) {
		write_answer_refusal(request, PROPOSE_STOPPING);
		write_end(write);
		return true;
	}
	const struct replica_status *status = node_replica_status(request->node);

	if (status->role == REPLICA_LEADER && status->term == write->term &&
	    !request->node->stopping)
		return false;
	write_lost(write, request->maybe_proposed ? PROPOSAL_UNKNOWN : PROPOSAL_NOT_PROPOSED);
	return true;
}

/* Returns whether a write must wait for a working one. With NULL, returns whether every write must. */
static bool is_blocked(const struct write_line *line, const struct pending_write *write)
{
	const struct pending_write *other;

	TAILQ_FOREACH (other, &line->working, in_line)
		if (other->deletion.kind == DELETION_NONE ||
		    other->deletion.kind == DELETION_BY_APPEND ||
		    (write != NULL && may_depend_on(write, &other->deletion)))
			return true;
	return write != NULL && write->deletion.kind != DELETION_NONE &&
	       line->working_count == WORKING_MAX;
}

static bool is_subject_held(const struct write_line *line, const struct pending_write *write)
{
	const struct pending_write *other;

	if (line == NULL || write->kind->subject == NULL)
		return false;
	struct span subject = write->kind->subject(write->request);

	TAILQ_FOREACH (other, &line->holding, in_line)
		if (span_equal(other->kind->subject(other->request), subject))
			return true;
	return false;
}

/* Takes the write unless it must wait. No earlier write of its connection waits. `line` may be NULL. */
static bool start(struct write_line *line, struct pending_write *write)
{
	if ((line != NULL && is_blocked(line, NULL)) || is_subject_held(line, write))
		return false;
	if (write->kind->begin != NULL) {
		join(line, write);
		TAILQ_INSERT_TAIL(&write->line->holding, write, in_line);
		write->is_holding = true;
		write->kind->begin(write);
		return true;
	}
	if (!make(write))
		return true;
	if (line != NULL && is_blocked(line, write)) {
		undo_make(write);
		return false;
	}
	if (!needs_work(write)) {
		propose(write);
		return true;
	}
	join(line, write);
	TAILQ_INSERT_TAIL(&write->line->working, write, in_line);
	write->line->working_count++;
	undo_make(write);
	begin_work(write);
	return true;
}

static void advance(struct write_line *line)
{
	struct pending_write *write;

	if (line->is_advancing)
		return;
	line->is_advancing = true;
	while ((write = TAILQ_FIRST(&line->waiting)) != NULL) {
		TAILQ_REMOVE(&line->waiting, write, in_line);
		if (!is_rejected(write) && !start(line, write)) {
			TAILQ_INSERT_HEAD(&line->waiting, write, in_line);
			break;
		}
		if (line->first->session != NULL)
			session_requests(line->first->session)->held--;
	}
	line->is_advancing = false;
	if (line->working_count > 0 || !TAILQ_EMPTY(&line->holding))
		return;
	if (line->first->session != NULL)
		session_requests(line->first->session)->line = NULL;
	request_release(line->first);
	memory_free(line);
}

static void on_worked(struct node_post *post)
{
	struct pending_write *write = write_of_post(post);
	struct write_line *line = write->line;

	finish_work(write);
	if (!write_is_abandoned(write) && !write->request->node->stopping && needs_work(write)) {
		begin_work(write);
		return;
	}
	TAILQ_REMOVE(&line->working, write, in_line);
	line->working_count--;
	if (!is_rejected(write) && (write->kind->refused == NULL || make(write)))
		propose(write);
	advance(line);
}

void write_line_leave(struct pending_write *write)
{
	TAILQ_REMOVE(&write->line->holding, write, in_line);
	advance(write->line);
}

void write_line_enter(struct pending_write *write)
{
	struct session *session = write->request->session;

	if (session == NULL) {
		write_end(write);
		return;
	}
	struct write_line *line = session_requests(session)->line;

	if ((line == NULL || TAILQ_EMPTY(&line->waiting)) && start(line, write))
		return;
	join(line, write);
	TAILQ_INSERT_TAIL(&line->waiting, write, in_line);
	session_requests(session)->held++;
}
