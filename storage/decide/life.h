/*
 * What becomes of a stream that is to be truncated, deleted, brought back or tombstoned: pure, the same on every node.
 *
 * Asking twice is safe, since a client that got no answer asks again: the record has the id of the request, and whoever
 * comes with a stored id gets the answer of then (machine_decide_stored_life). What is so already is answered as done. It
 * writes nothing, unless the same request could find more to do later, when others have gone on with the stream: then a
 * record that changes nothing keeps the id. `created`, the time that the leader gave the command, says whether a deletion can
 * still be undone. No clock of any node does.
 *
 *                 live               deleted                       tombstoned          never existed
 *   truncate      OK                 STREAM_DELETED                STREAM_TOMBSTONED   STREAM_NOT_FOUND
 *   delete        OK                 OK, nothing changes           STREAM_TOMBSTONED   STREAM_NOT_FOUND
 *   undelete      NOT_FOUND, but OK  OK; NOT_FOUND when the time   STREAM_TOMBSTONED   STREAM_NOT_FOUND
 *                 right after one    is over
 *   tombstone     OK                 OK                            OK, nothing changes STREAM_NOT_FOUND
 *
 * From LEVEL_REVISED on, records can precede the change in its item. The change sees their effect, and all are stored or none:
 *
 *   a metadata document, and optionally a retention policy, before a truncation or deletion. If the stream is deleted or never
 *   existed, a truncation stores only these records.
 *   the first event of a stream that never existed, before its tombstone, or from LEVEL_SAFE_DEFAULTS on before its truncation.
 *   Nobody ever sees that event.
 */
#ifndef STORAGE_DECIDE_LIFE_H
#define STORAGE_DECIDE_LIFE_H

#include "storage/format/life.h"
#include "storage/format/outcome.h"

struct life_ask {
	const struct life_section *section;
	const struct stream_facts *facts;
	const struct life_record
		*last;   /* of an undelete: the last record of `$stream-…`; action 0: none */
	int64_t created; /* of the record, if one is written */
	bool by_id;      /* ids are kept: from LEVEL_ENDS on */
};

/* True: the record is to be written. Else the outcome says why not; OK: it is so already. */
bool life_decide(const struct life_ask *ask, struct life_record *record, struct outcome *outcome);

#endif
