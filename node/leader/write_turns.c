#include "node/leader/write_turns.h"

#include "base/memory.h"
#include "node/core/activity.h"
#include "node/leader/forward.h"
#include "node/net/session.h"
#include "node/request/methods.h"

#define SHARE_KEPT_MS 5000u
/* The search for a write that may start covers this many shares, and this many lines of each. */
#define SHARES_SEARCHED 64u
#define LINES_SEARCHED  64u
/* Writes that wait for a deletion are not charged yet, and enter the log together. */
#define HELD_MAX 32u

static bool is_key(const struct write_source *source, struct write_key key)
{
	return source->key.account == key.account && source->key.session == key.session &&
	       source->key.origin == key.origin;
}

static uint64_t hash_of(struct write_key key)
{
	return hash_table_hash_number(key.account << 48 ^ key.origin << 24 ^ key.session);
}

static void *find(const struct hash_table *table, struct write_key key)
{
	struct hash_table_link *link = hash_table_first(table, hash_of(key));

	while (link != NULL && !is_key((struct write_source *)link, key))
		link = hash_table_next(link);
	return link;
}

static void *add(struct hash_table *table, struct write_key key, size_t bytes)
{
	struct write_source *source = memory_zeroed(1, bytes);

	source->key = key;
	hash_table_put(table, &source->link, hash_of(key));
	return source;
}

static struct write_key connection_of(const struct request *request)
{
	struct write_key key = {0};

	if (request->session == NULL)
		return key;
	key.session = session_requests(request->session)->number;
	if (arguments_has(&request->arguments, ARGUMENT_FORWARD_BY) &&
	    session_serves_node(request->session)) {
		key.origin = forward_origin_of(request);
		/* Nodes before release 1.1 name only the account. */
		key.account = key.origin == 0 ? request->activity->number : 0;
	}
	return key;
}

static void forget_shares(struct write_turns *turns, uint64_t now_ms)
{
	for (struct write_share *share = TAILQ_FIRST(&turns->all), *next;
	     share != NULL && share->used_ms + SHARE_KEPT_MS < now_ms; share = next) {
		next = TAILQ_NEXT(share, in_all);
		if (share->waiting > 0 || share->in_flight > 0)
			continue;
		TAILQ_REMOVE(&turns->all, share, in_all);
		hash_table_remove(&turns->shares, &share->source.link);
		memory_free(share);
	}
}

struct write_share *write_turns_share(struct write_turns *turns, const struct request *request,
				      uint64_t now_ms)
{
	uint64_t account = request->activity->number;
	struct write_key key =
		account != 0 ? (struct write_key){.account = account} : connection_of(request);
	struct write_share *share = TAILQ_LAST(&turns->all, share_list);

	if (share == NULL || !is_key(&share->source, key)) {
		share = find(&turns->shares, key);
		if (share != NULL) {
			TAILQ_REMOVE(&turns->all, share, in_all);
		} else {
			forget_shares(turns, now_ms);
			share = add(&turns->shares, key, sizeof *share);
			TAILQ_INIT(&share->lines);
		}
		TAILQ_INSERT_TAIL(&turns->all, share, in_all);
	}
	share->used_ms = now_ms;
	return share;
}

/* Makes the share due `ns` later, and moves it to its place among those that wait. An idle share saves up no time. */
static void reschedule(struct write_turns *turns, struct write_share *share, uint64_t ns)
{
	if (TAILQ_IS_LINKED(share, in_due)) {
		TAILQ_UNLINK(&turns->due, share, in_due);
		turns->due_count--;
	} else if (share->due_ns < turns->virtual_ns) {
		share->due_ns = turns->virtual_ns;
	}
	share->due_ns += ns;
	if (share->waiting == 0)
		return;
	struct write_share *before = TAILQ_LAST(&turns->due, share_list);

	while (before != NULL && before->due_ns > share->due_ns)
		before = TAILQ_PREV(before, share_list, in_due);
	if (before == NULL)
		TAILQ_INSERT_HEAD(&turns->due, share, in_due);
	else
		TAILQ_INSERT_AFTER(&turns->due, before, share, in_due);
	turns->due_count++;
}

bool write_turns_has_line(const struct write_turns *turns, const struct request *request)
{
	return find(&turns->lines, connection_of(request)) != NULL;
}

void write_turns_add(struct write_turns *turns, struct write_turn *turn, struct write_turn *before,
		     uint64_t now_ms)
{
	struct write_key key = connection_of(turn->request);
	struct turn_line *line = before != NULL ? before->line : find(&turns->lines, key);

	if (line == NULL) {
		line = add(&turns->lines, key, sizeof *line);
		line->share = write_turns_share(turns, turn->request, now_ms);
		TAILQ_INIT(&line->turns);
		TAILQ_INSERT_TAIL(&line->share->lines, line, in_share);
	}
	turn->line = line;
	if (before != NULL)
		TAILQ_INSERT_BEFORE(before, turn, in_line);
	else
		TAILQ_INSERT_TAIL(&line->turns, turn, in_line);
	if (line->share->waiting++ == 0)
		reschedule(turns, line->share, 0);
}

void write_turns_remove(struct write_turns *turns, struct write_turn *turn)
{
	struct turn_line *line = turn->line;
	struct write_share *share = line->share;

	turn->line = NULL;
	TAILQ_REMOVE(&line->turns, turn, in_line);
	if (TAILQ_EMPTY(&line->turns)) {
		TAILQ_REMOVE(&share->lines, line, in_share);
		hash_table_remove(&turns->lines, &line->source.link);
		memory_free(line);
	}
	if (--share->waiting == 0)
		reschedule(turns, share, 0);
}

static void move_to_end(struct turn_line *line)
{
	TAILQ_REMOVE(&line->share->lines, line, in_share);
	TAILQ_INSERT_TAIL(&line->share->lines, line, in_share);
}

bool write_turns_may_start(const struct write_budget *budget, const struct request *request)
{
	return write_budget_admits(budget, request->params.size) &&
	       (request->session == NULL || session_requests(request->session)->held < HELD_MAX);
}

static struct write_turn *next_of(struct write_share *share, const struct write_budget *budget)
{
	struct turn_line *line = TAILQ_FIRST(&share->lines);

	for (uint32_t i = 0; line != NULL && i < LINES_SEARCHED; i++) {
		struct write_turn *turn = TAILQ_FIRST(&line->turns);

		if (budget == NULL || write_turns_may_start(budget, turn->request))
			return turn;
		line = TAILQ_NEXT(line, in_share);
	}
	/* The next search reaches one more line. */
	if (line != NULL)
		move_to_end(TAILQ_FIRST(&share->lines));
	return NULL;
}

struct write_turn *write_turns_next(struct write_turns *turns, const struct write_budget *budget)
{
	struct write_share *share = TAILQ_FIRST(&turns->due);
	struct write_turn *turn = NULL;

	if (share == NULL || (budget != NULL && !write_budget_admits(budget, 0)))
		return NULL;
	for (uint32_t i = 0; turn == NULL && share != NULL && i < SHARES_SEARCHED; i++) {
		turn = next_of(share, budget);
		share = TAILQ_NEXT(share, in_due);
	}
	return turn;
}

void write_turns_take(struct write_turns *turns, struct write_turn *turn)
{
	struct write_share *share = turn->line->share;

	move_to_end(turn->line);
	if (turns->virtual_ns < share->due_ns && share == TAILQ_FIRST(&turns->due))
		turns->virtual_ns = share->due_ns;
	write_turns_remove(turns, turn);
	reschedule(turns, share, WRITE_TURN_NS_MIN);
}

void write_turns_charge(struct write_turns *turns, struct write_share *share, uint64_t ns)
{
	reschedule(turns, share, ns);
	/* Otherwise, a stream of new connections would always come before those that wait. */
	if (share->waiting == 0)
		turns->virtual_ns += ns / (turns->due_count + 1) / 2;
}

void write_turns_init(struct write_turns *turns)
{
	*turns = (struct write_turns){0};
	TAILQ_INIT(&turns->due);
	TAILQ_INIT(&turns->all);
}

void write_turns_close(struct write_turns *turns)
{
	forget_shares(turns, UINT64_MAX);
	hash_table_close(&turns->shares);
	hash_table_close(&turns->lines);
}
