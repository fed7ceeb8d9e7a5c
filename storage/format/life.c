/* Records of the life of streams, and what they change. */
#include "storage/format/life.h"

#include "base/assert.h"
#include "base/mp_tree.h"
#include "storage/format/retention_record.h"
#include "storage/format/system_record.h"

#include <errno.h>

static const char *const types[] = {
	[LIFE_TRUNCATE] = "$truncated",
	[LIFE_DELETE] = "$deleted",
	[LIFE_UNDELETE] = "$undeleted",
	[LIFE_TOMBSTONE] = "$tombstoned",
};

void life_encode(const struct life_record *life, const uint8_t id[UUID_BYTES], struct span stream,
		 struct buffer *into)
{
	struct record_fields fields = {.id = id, .stream = stream};
	struct buffer data;

	ASSERT(life->action >= LIFE_TRUNCATE && life->action <= LIFE_TOMBSTONE);
	ASSERT(life_is_stream(stream));
	buffer_init(&data);
	mp_write_map(&data, 3);
	mp_put_u64(&data, "version", life->version);
	mp_put_u64(&data, "first_version", life->first_version);
	mp_put_i64(&data, "until", life->until);
	fields.type = span_of_string(types[life->action]);
	fields.data = buffer_span(&data);
	record_encode(into, &fields);
	buffer_close(&data);
}

int life_parse(const struct record *record, struct life_record *life)
{
	MP_UNPACK(map, record->data);

	*life = (struct life_record){0};
	for (unsigned action = LIFE_TRUNCATE; action <= LIFE_TOMBSTONE; action++)
		if (span_equal_string(record->type, types[action]))
			life->action = (enum life_action)action;
	if (life->action == 0 || !life_is_stream(record->stream) ||
	    (life_is_truncations(record->stream) && life->action != LIFE_TRUNCATE) ||
	    mp_pairs(map) != 3 || !mp_u64(mp_get(map, "version"), &life->version) ||
	    !mp_u64(mp_get(map, "first_version"), &life->first_version) ||
	    !mp_signed(mp_get(map, "until"), &life->until))
		return -EBADMSG;
	return 0;
}

static bool has_action(struct span bytes, enum life_action action)
{
	struct life_record life;
	struct record record;

	return span_extends(record_stream(bytes.data), LIFE_PREFIX) &&
	       record_parse(bytes, &record) == 0 && life_parse(&record, &life) == 0 &&
	       life.action == action;
}

bool life_is_undelete(struct span bytes)
{
	return has_action(bytes, LIFE_UNDELETE);
}

bool life_is_tombstone(struct span bytes)
{
	return has_action(bytes, LIFE_TOMBSTONE);
}

void life_note_prior(const struct record *prior, struct span stream, struct stream_facts *facts)
{
	struct retention retention;

	if (span_equal(prior->stream, stream)) {
		if (prior->version > 0) /* it has been stamped, and may begin an imported stream */
			facts->version = prior->version - 1;
		stream_count_record(facts, prior->created);
	} else if (!span_extends(prior->stream, SYSTEM_METADATA_PREFIX) &&
		   retention_parse(prior, &retention) == 0 && facts->state != STREAM_NONE) {
		facts->max_count = retention.max_count;
		stream_keep_last(facts);
	}
}

void life_change(const struct life_record *life, struct stream_facts *facts)
{
	switch (life->action) {
	case LIFE_TRUNCATE:
		if (life->first_version > facts->kept_from)
			facts->kept_from = life->first_version;
		break;
	case LIFE_DELETE:
		facts->state = STREAM_DELETED;
		break;
	case LIFE_UNDELETE:
		facts->state = STREAM_LIVE;
		break;
	case LIFE_TOMBSTONE:
		facts->state = STREAM_TOMBSTONED;
		break;
	}
	facts->undelete_until = life->until;
}

void life_change_snapshots(const struct life_record *life, const struct stream_facts *before,
			   struct stream_facts *snapshots)
{
	bool ends = life->action == LIFE_DELETE || life->action == LIFE_TOMBSTONE;

	if (life->action == LIFE_DELETE && before->state != STREAM_LIVE)
		return; /* it was deleted already, and the record only keeps an id */
	if (ends && snapshots->state == STREAM_LIVE) {
		snapshots->state = STREAM_DELETED;
		snapshots->undelete_until = life->until;
	} else if (ends && before->state == STREAM_LIVE) {
		snapshots->undelete_until = 0;
	} else if (life->action == LIFE_UNDELETE && snapshots->state == STREAM_DELETED &&
		   snapshots->undelete_until != 0 &&
		   snapshots->undelete_until == before->undelete_until) {
		snapshots->state = STREAM_LIVE;
		snapshots->undelete_until = 0;
	}
}
