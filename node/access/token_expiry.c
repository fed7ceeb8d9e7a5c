#include "node/access/token_expiry.h"

#include "base/container_of.h"
#include "base/log.h"
#include "node/access/access_inside.h"

#include <inttypes.h>
#include <stdlib.h>

#define HOUR_NS    INT64_C(3600000000000)
#define WARN_HOURS 336

static int by_time(const void *left, const void *right)
{
	const struct token_expiry *a = left, *b = right;

	return (a->at_ns > b->at_ns) - (a->at_ns < b->at_ns);
}

size_t token_expiry_list(struct access *access, struct buffer *tokens)
{
	if (access == NULL)
		return 0;
	access_update(access);
	const struct hash_table *entries = &access->accounts.entries;
	int64_t now_ns = cluster_clock_ns(&access->node->clock);

	for (size_t i = 0; i < entries->slots_count; i++)
		for (struct hash_table_link *at = entries->slots[i]; at != NULL; at = at->next) {
			const struct account_entry *entry =
				CONTAINER_OF(at, struct account_entry, link);

			if (entry->account.deleted || entry->account.expires <= now_ns)
				continue;
			const struct token_expiry token = {
				system_name(record_stream(entry->record.data), SYSTEM_TOKEN_PREFIX),
				entry->account.expires};

			buffer_append(tokens, &token, sizeof token);
		}
	size_t count = tokens->size / sizeof(struct token_expiry);

	if (count > 1)
		qsort(tokens->data, count, sizeof(struct token_expiry), by_time);
	return count < TOKEN_EXPIRY_LISTED ? count : TOKEN_EXPIRY_LISTED;
}

bool token_expiry_warn(struct access *access)
{
	struct buffer list = {0};
	size_t count = token_expiry_list(access, &list), soon = 0;
	const struct token_expiry *tokens = (const void *)list.data;
	int64_t now_ns = count > 0 ? cluster_clock_ns(&access->node->clock) : 0;

	while (soon < count && tokens[soon].at_ns - now_ns < WARN_HOURS * HOUR_NS)
		soon++;
	if (soon > 0)
		log_warn("access",
			 "a token expires soon; replace it with `annal token make NEW --replaces "
			 "OLD`, and then revoke it",
			 "token=\"%.*s\" hours=%" PRId64 " other_tokens=%zu",
			 (int)tokens[0].name.size, (const char *)tokens[0].name.data,
			 (tokens[0].at_ns - now_ns) / HOUR_NS, soon - 1);
	buffer_close(&list);
	return soon > 0;
}
