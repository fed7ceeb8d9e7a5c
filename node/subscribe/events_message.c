#include "node/subscribe/events_message.h"

#include "base/mp.h"
#include "base/mp_packer.h"
#include "node/subscribe/history_page.h"
#include "storage/format/record.h"

MP_PACKS static void put_header(uint8_t *at, uint64_t number, uint32_t count, bool has_marks)
{
	msgpack_pack_array(MP_PACKER(at), has_marks ? 4 : 3);
	msgpack_pack_fix_uint64(MP_PACKER(at), number);
	mp_pack_wide_array(at, count);
}

static struct span records_of(const struct buffer *message)
{
	return span_of(message->data + EVENTS_HEADER_BYTES, message->size - EVENTS_HEADER_BYTES);
}

/*
 * Replaces the records at the `erased` positions with their current form, or leaves them out. The list decides instead of the
 * store, because an erasure that is applied meanwhile must not change a record that has no flag.
 */
static void rewrite_erased(const struct subscription *subscription, struct buffer *message,
			   struct span erased)
{
	struct mp_reader records = mp_reader_of(records_of(message));
	struct mp_reader positions = mp_reader_of(erased);
	struct buffer rewritten = {0};
	struct span record;
	uint64_t next = 0;

	message_begin(&rewritten);
	(void)mp_read_u64(&positions, &next);
	while (mp_read_raw(&records, &record)) {
		if (record_position(record.data) != next) {
			buffer_append_span(&rewritten, record);
			continue;
		}
		if (!subscription->skip_erased)
			store_append_current(subscription->notifier->node->store, record,
					     &rewritten);
		(void)mp_read_u64(&positions, &next);
	}
	buffer_close(message);
	*message = rewritten;
}

uint32_t events_message_finish(const struct subscription *subscription, struct buffer *message,
			       uint32_t count, uint64_t reached)
{
	struct buffer erased = {0};
	uint32_t marks = store_find_erased(subscription->notifier->node->store, records_of(message),
					   &erased);
	bool has_marks = marks > 0 && subscription->marks && !subscription->skip_erased;

	if (marks > 0)
		rewrite_erased(subscription, message, buffer_span(&erased));
	if (subscription->skip_erased)
		count -= marks;
	put_header(message->data, subscription->number, count, has_marks);
	mp_write_u64(message, reached);
	if (has_marks) {
		mp_write_array(message, marks);
		buffer_append_span(message, buffer_span(&erased));
	}
	buffer_close(&erased);
	return count;
}
