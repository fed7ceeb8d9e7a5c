#include "node/subscribe/count_limit.h"

#include "base/mp.h"
#include "node/subscribe/subscription.h"
#include "storage/format/retention_record.h"

/* A subscriber that never reaches the newest event of a busy stream is still notified this often. */
#define NOTICE_VERSIONS 256u

struct span count_limit_stream(const uint8_t *record)
{
	enum retention_kind kind;
	struct span name;

	if (!record_is_system(record))
		return record_stream(record);
	if (retention_is_stream(record_stream(record), &kind, &name) && kind == RETENTION_STREAM)
		return name;
	return span_of(NULL, 0);
}

int count_limit_find(struct store *store, const uint8_t *record, uint64_t *before,
		     struct error *error)
{
	struct span stream = count_limit_stream(record);
	struct stream_status status;

	*before = 0;
	if (stream.size == 0 || !store_may_have_counted(store, stream))
		return 0;
	int rc = store_stream_status(store, stream, &status, error);

	if (rc != 0 || status.state != STREAM_LIVE || status.first_version <= 1)
		return rc;
	uint64_t version = record_version(record);

	if (record_is_system(record))
		*before = status.first_version;
	else if (version == status.version || version % NOTICE_VERSIONS == 0)
		*before = status.first_version < version ? status.first_version : version;
	return 0;
}

void count_limit_notify(struct subscription *subscription, struct span stream, uint64_t before)
{
	struct buffer notice;

	buffer_init(&notice);
	mp_write_array(&notice, 3);
	mp_write_u64(&notice, subscription->number);
	mp_write_map(&notice, 4);
	mp_put_string(&notice, "what", "truncated");
	mp_put_str(&notice, "stream", stream);
	mp_put_u64(&notice, "before", before);
	mp_put_bool(&notice, "count_limit", true);
	mp_write_u64(&notice, subscription->position);
	session_notify(subscription->subscriber->session, "life", buffer_span(&notice));
	buffer_close(&notice);
}

void count_limit_notify_all(struct subscription *subscription, struct span expiries)
{
	for (size_t at = 0; at < expiries.size;) {
		struct count_limit_expiry expiry;

		memcpy(&expiry, expiries.data + at, sizeof expiry);
		at += sizeof expiry;
		count_limit_notify(subscription, span_of(expiries.data + at, expiry.stream_size),
				   expiry.before);
		at += expiry.stream_size;
	}
}
