/* Events that are moved in, with the versions and times that they had: the arguments `first_version` and `created`. */
#include "node/write/append_decoding.h"

#include "base/clock.h"
#include "node/core/core.h"

bool decode_first_version(struct decode *decode, struct span raw, struct expectation *expectation)
{
	struct mp_reader reader = mp_reader_of(raw);
	uint64_t version;

	if (!mp_read_whole(&reader, &version) || version == 0 || version > LIMIT_FIRST_VERSION)
		return decode_refuse(decode, "first_version", "must be from 1 to 2^52");
	expectation->kind = EXPECTATION_BEHIND;
	expectation->version = version - 1;
	return true;
}

static bool read_time(struct decode *decode, struct mp_reader *reader, int64_t now,
		      int64_t *created)
{
	if (!mp_read_i64(reader, created) || *created < 0)
		return decode_refuse(decode, "created",
				     "must be a timestamp in nanoseconds since 1970, or an array "
				     "with one per event");
	if (clock_is_of_larger_unit(*created))
		return decode_refuse(decode, "created",
				     "must be in nanoseconds since 1970 UTC: this value is in "
				     "early 1970, so it probably uses a larger unit");
	return *created <= now ||
	       decode_refuse(
		       decode, "created",
		       "must not be in the future: all later events would receive that timestamp");
}

bool decode_created(struct decode *decode, struct span raw)
{
	struct mp_reader reader = mp_reader_of(raw);
	struct buffer *times = &decode->decoder->text;
	static const struct cluster_clock own;
	const struct cluster_clock *clock = decode->decoder->clock;
	int64_t now = cluster_clock_now(clock != NULL ? clock : &own).latest_ns, created;
	uint32_t count = 1;

	if (mp_read_type(&reader) == MP_TYPE_ARRAY) {
		if (!mp_read_array(&reader, &count) || count == 0)
			return decode_refuse(decode, "created", "must not be an empty array");
		if (count > LIMIT_APPEND_EVENTS)
			return decode_too_large(decode, count, LIMIT_APPEND_EVENTS,
						"the append has too many timestamps");
		decode->times = count;
	}
	decode->date = now;
	buffer_clear(times);
	for (uint32_t i = 0; i < count; i++) {
		if (!read_time(decode, &reader, now, &created))
			return false;
		buffer_append(times, &created, sizeof created);
	}
	command_item_add_created(decode->item, (const int64_t *)(const void *)times->data, count);
	return true;
}

bool decode_check_times(struct decode *decode)
{
	return decode->times == decode->form->event_count ||
	       decode_refuse(decode, "created", "has %u timestamps for %u events", decode->times,
			     decode->form->event_count);
}
