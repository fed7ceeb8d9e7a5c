/*
 * Checks what a subscription delivers, whichever program receives it: the matching events in order and once each, and true
 * statements about its place. It may skip an event only if that event has been deleted or has lost its tag, and it must skip
 * one that was gone before the subscription began.
 */
#include "tests/sim/whole/whole.h"

#define END_MS 40000 /* from the end of all writing until everything is delivered */

void whole_heads_note(struct whole_heads *heads)
{
	for (unsigned i = 0; i < WHOLE_NODES_MAX; i++) {
		const struct whole_node *node = &whole.nodes[i];

		heads->head[i] = whole_node_head(node);
		heads->starts[i] = node->process == NULL ? 0 : node->process->starts;
	}
}

void whole_feed_init(struct whole_feed *feed, const char *name, unsigned kind, bool of_stream)
{
	*feed = (struct whole_feed){.name = name, .kind = kind, .of_stream = of_stream};
	if (of_stream)
		feed->kind = WHOLE_QUERY_STREAM;
	feed->query_name = model_draw_query_name(feed->kind);
	feed->stream = model.streams[feed->query_name].name;
}

void whole_feed_begin(struct whole_feed *feed, unsigned node)
{
	feed->node = node;
	feed->caught_up = false;
	whole_heads_note(&feed->heads);
}

/* Returns the head that the serving node had before it was asked, or 0 if that is unknown. */
static uint64_t floor_of(const struct whole_feed *feed)
{
	unsigned node = feed->node;

	if (node == 0 || whole.nodes[node - 1].process->starts != feed->heads.starts[node - 1])
		return 0;
	return feed->heads.head[node - 1];
}

/* Returns the first position up to `last` that is still to be delivered, or 0. */
static uint64_t first_owed(struct whole_feed *feed, uint64_t last)
{
	for (; feed->checked < last && feed->checked < model.head; feed->checked++) {
		uint64_t position = feed->checked + 1;

		/* A subscription does not go back for an event that gains a tag. */
		if (model.records[position].hidden_at == 0 &&
		    model_matches(feed->kind, feed->query_name, position, position) &&
		    model_matches(feed->kind, feed->query_name, position, model.head))
			return position;
	}
	return 0;
}

/* The subscription has said that everything up to `position` was delivered. */
static void check_delivered(struct whole_feed *feed, uint64_t position, const char *how)
{
	uint64_t owed = first_owed(feed, position);

	if (owed != 0)
		os_violation("%s, of query %u/%u, never got position %" PRIu64 ", but %s %" PRIu64,
			     feed->name, feed->kind, feed->query_name, owed, how, position);
}

void whole_feed_event(struct whole_feed *feed, const struct annal_event *event)
{
	uint64_t floor = floor_of(feed);

	if (model_check_event(feed->name, event, floor) == NULL)
		return;
	if (!model_may_match(feed->kind, feed->query_name, event->position, floor))
		os_violation("%s got position %" PRIu64 ", which it did not ask for", feed->name,
			     event->position);
	if (event->position <= floor && !model_was_visible(event->position, floor))
		os_violation("%s got position %" PRIu64 ", which was gone before it subscribed",
			     feed->name, event->position);
	if (event->position <= feed->position)
		os_violation("%s got position %" PRIu64 " after %" PRIu64, feed->name,
			     event->position, feed->position);
	check_delivered(feed, event->position - 1, "got the one after");
	feed->place = feed->of_stream ? event->version : event->position;
	feed->position = event->position;
	whole_raise(&feed->checked, event->position);
	feed->count++;
	os_record(event->position);
	whole_saw(WHOLE_SEEN_DELIVERED);
}

void whole_feed_caught_up(struct whole_feed *feed, uint64_t position)
{
	if (feed->caught_up)
		os_violation("%s is told twice that it has caught up", feed->name);
	feed->caught_up = true;
	whole_saw(WHOLE_SEEN_CAUGHT_UP);
	if (!feed->of_stream) /* a stream's subscription reports the stream's last event */
		model_check_atomic(feed->name, position);
	check_delivered(feed, position, "has caught up at");
	check_delivered(feed, floor_of(feed), "has caught up with a node that had");
}

void whole_feed_fell_behind(struct whole_feed *feed, uint64_t position)
{
	if (!feed->caught_up)
		os_violation("%s is told that it fell behind, but never that it had caught up",
			     feed->name);
	feed->caught_up = false;
	check_delivered(feed, position, "fell behind at");
	whole_saw(WHOLE_SEEN_FELL_BEHIND);
}

void whole_feed_checkpoint(struct whole_feed *feed, uint64_t position)
{
	check_delivered(feed, position, "got a checkpoint at");
}

bool whole_feed_is_done(struct whole_feed *feed)
{
	if (whole.end_head == 0)
		return false;
	if (feed->end_seen == 0)
		feed->end_seen = os.now;
	uint64_t owed = first_owed(feed, whole.end_head);

	if (owed != 0 && os.now > feed->end_seen + END_MS * OS_MS)
		os_violation("%s lacks position %" PRIu64 ", %d ms after everything was written",
			     feed->name, owed, END_MS);
	/* It stays a little longer, in case something is delivered twice. */
	return owed == 0 && os.now > feed->end_seen + OS_SECOND / 2;
}
