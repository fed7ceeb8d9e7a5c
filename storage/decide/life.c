#include "storage/decide/life.h"

#include "base/assert.h"
#include "base/text.h"
#include <stdio.h>

static void refuse(const struct life_ask *ask, enum status_code code, const char *why,
		   struct outcome *outcome)
{
	char name[128];

	outcome->code = code;
	outcome->conflict_stream = ask->section->stream;
	text_copy_name(ask->section->stream, name, sizeof name);
	snprintf(outcome->message, sizeof outcome->message, "the stream '%s' %s", name, why);
}

/* The versions before `number` go, but never more than there are, and what is gone stays so. */
static bool truncate_before(const struct life_ask *ask, struct life_record *record)
{
	uint64_t next = ask->facts->version + 1;
	uint64_t first = ask->section->number < next ? ask->section->number : next;

	record->first_version = first;
	return first > stream_first_kept(ask->facts);
}

static bool delete(const struct life_ask *ask, struct life_record *record)
{
	int64_t left = INT64_MAX - (ask->created > 0 ? ask->created : 0);
	uint64_t wanted = ask->section->number;

	record->until = ask->created + (wanted < (uint64_t)left ? (int64_t)wanted : left);
	return ask->facts->state == STREAM_LIVE;
}

static bool is_brought_back(const struct life_ask *ask)
{
	return ask->facts->state == STREAM_LIVE && ask->last->action == LIFE_UNDELETE &&
	       ask->last->version == ask->facts->version;
}

static bool undelete(const struct life_ask *ask, struct outcome *outcome)
{
	const struct stream_facts *facts = ask->facts;

	if (facts->state == STREAM_DELETED && facts->undelete_until != 0 &&
	    facts->undelete_until >= ask->created)
		return true;
	if (!is_brought_back(ask))
		refuse(ask, STATUS_NOT_FOUND,
		       facts->state == STREAM_DELETED
			       ? "was deleted too long ago to be undeleted"
			       : "is not deleted, or a later append has recreated it",
		       outcome);
	return false;
}

static bool decide_on(const struct life_ask *ask, struct life_record *record,
		      struct outcome *outcome)
{
	switch (ask->section->action) {
	case LIFE_TRUNCATE:
		if (ask->facts->state == STREAM_LIVE)
			return truncate_before(ask, record);
		refuse(ask, STATUS_STREAM_DELETED, "is deleted and cannot be truncated", outcome);
		return false;
	case LIFE_DELETE:
		return delete(ask, record);
	case LIFE_UNDELETE:
		return undelete(ask, outcome);
	case LIFE_TOMBSTONE:
		return ask->facts->state != STREAM_TOMBSTONED;
	}
	return false;
}

/* Nothing is to be done now, but the same request would do something once an event has come, or a deletion. */
static bool may_do_more_later(const struct life_ask *ask)
{
	switch (ask->section->action) {
	case LIFE_TRUNCATE:
		return ask->section->number > ask->facts->version + 1;
	case LIFE_DELETE:
	case LIFE_UNDELETE:
		return true;
	case LIFE_TOMBSTONE:
		break;
	}
	return false;
}

/*
 * The first version that is left. Of a stream that is deleted some nodes have removed more than others, so from LEVEL_ENDS on
 * the record does not say what the tables have.
 */
static uint64_t first_left(const struct life_ask *ask)
{
	const struct stream_facts *facts = ask->facts;
	bool is_gone = facts->state > STREAM_LIVE && ask->section->action != LIFE_UNDELETE;

	return is_gone && ask->by_id ? facts->version + 1 : stream_first_kept(facts);
}

bool life_decide(const struct life_ask *ask, struct life_record *record, struct outcome *outcome)
{
	const struct stream_facts *facts = ask->facts;
	bool write = false;

	*record = (struct life_record){.action = ask->section->action,
				       .version = facts->version,
				       .first_version = first_left(ask)};
	if (facts->state == STREAM_NONE)
		refuse(ask, STATUS_STREAM_NOT_FOUND, "never existed", outcome);
	else if (facts->state == STREAM_TOMBSTONED && record->action != LIFE_TOMBSTONE)
		refuse(ask, STATUS_STREAM_TOMBSTONED, "was permanently deleted", outcome);
	else
		write = decide_on(ask, record, outcome);
	if (!write && record->action == LIFE_TRUNCATE)
		record->first_version = stream_first_kept(facts);
	if (!write && record->action == LIFE_DELETE)
		record->until = facts->undelete_until;
	outcome->life_version = record->version;
	outcome->life_first_version = record->first_version;
	outcome->life_until = record->until;
	return write || (ask->by_id && outcome->code == STATUS_OK && may_do_more_later(ask));
}
