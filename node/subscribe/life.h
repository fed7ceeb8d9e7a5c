/*
 * What is done to streams, told to subscriptions that ask for it (`life: true`): in its place among the events, in history and
 * live. Such a subscription follows a query. Its history is read through the indexes (life_query.h), together with the records
 * that notifications come from (storage/read/notices.h).
 */
#ifndef NODE_SUBSCRIBE_LIFE_H
#define NODE_SUBSCRIBE_LIFE_H

#include "storage/store/store.h"

/* Whether the record is told as a notice, not as an event. */
bool life_is_notice(const uint8_t *record);
/*
 * Whether a subscription wants the record: a notice about a stream that the query may mean (NULL: all), or an event that
 * matches.
 */
bool life_wants(const struct query *query, bool with_system, struct span record);
/* Returns whether the query (NULL: all) can match events of the stream, whatever their types and tags are. */
bool life_may_mean(const struct query *query, struct span stream);
/* Append the params of the notification `life`: [subscription, {what, stream, …}, position]. */
void life_write_notice(struct buffer *into, uint64_t subscription, struct span bytes);
/* A page of what is wanted, as store_read_query gives one of events. On a worker. */
/* `expiries` receives the notifications about count limits (struct count_limit_expiry), which must precede the page. */
int life_read_page(struct store *store, const struct query *query, bool with_system,
		   bool skips_undone, const struct read_range *range, struct page *page,
		   struct buffer *expiries, struct error *error);

#endif
