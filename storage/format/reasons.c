#include "storage/format/reasons.h"

#include "base/mp_tree.h"
#include "storage/format/group_record.h"
#include "storage/format/system_record.h"

#define DEFINITION_BINS 3 /* a group's definition ends with its third binary value */

static const uint8_t no_id[UUID_BYTES];

static const struct {
	bool has_position; /* it comes first */
	uint8_t others;    /* without the reason of a failure */
} operands[] = {
	[OP_ENTRY] = {true, 1},  [OP_FAILURE] = {false, 2},  [OP_REMOVAL] = {true, 0},
	[OP_LEASE] = {false, 3}, [OP_BOOKMARK] = {false, 2}, [OP_UNORDERED] = {false, 0},
	[OP_ANCHOR] = {true, 1}, [OP_STOPPED] = {false, 1},  [OP_SKIP] = {false, 3},
	[OP_PASS] = {false, 3},  [OP_UNREAD] = {false, 2},   [OP_CARRIED] = {false, 1},
};

static_assert(sizeof operands / sizeof operands[0] == OPERATIONS, "every operation has a row");

/* Returns the operations of a journal's record, or an empty span if it has none. */
static struct span operations_of(struct span rest)
{
	uint64_t kind, cursor;

	if (!mp_next_u64(&rest, &kind) || (kind != KIND_SNAPSHOT && kind != KIND_DELTA))
		return span_of(NULL, 0);
	for (int bins = 0; kind == KIND_SNAPSHOT && bins < DEFINITION_BINS;) {
		struct span value = mp_next(&rest), bin;

		if (value.size == 0)
			return value;
		bins += mp_next_bin(&value, &bin);
	}
	return mp_next_u64(&rest, &cursor) ? rest : span_of(NULL, 0);
}

/* Takes the next operation up to its reason, if it has one. Returns false at the end, or if the operation is malformed. */
static bool take_operation(struct span *rest, uint64_t *operation, uint64_t *position)
{
	int64_t difference = 0;

	if (rest->size == 0 || !mp_next_u64(rest, operation) || *operation >= OPERATIONS ||
	    (operands[*operation].has_position && !mp_next_i64(rest, &difference)))
		return false;
	*position += (uint64_t)difference;
	for (unsigned i = 0; i < operands[*operation].others; i++)
		(void)mp_next(rest);
	return true;
}

/* Leaves `into` empty if no reason is selected. */
static void erase_in_journal(struct span journal, reasons_select *select, void *arg,
			     struct buffer *into)
{
	struct span rest = operations_of(journal), reason;
	const uint8_t *uncopied = journal.data;
	uint64_t operation, position = 0;

	while (take_operation(&rest, &operation, &position)) {
		const uint8_t *encoded = rest.data;

		if (operation != OP_FAILURE)
			continue;
		if (!mp_next_bin(&rest, &reason))
			break;
		if (!group_reason_is_workers(reason) || !select(arg, position))
			continue;
		buffer_append(into, uncopied, (size_t)(encoded - uncopied));
		mp_write_bin(into, span_of(NULL, 0));
		uncopied = reason.data + reason.size;
	}
	if (into->size > 0)
		buffer_append(into, uncopied, (size_t)(journal.data + journal.size - uncopied));
}

bool reasons_erase(const struct record *record, reasons_select *select, void *arg,
		   struct buffer *into)
{
	const size_t start = into->size;
	struct system_checkpoint checkpoint;
	struct buffer journal = {0};

	if (system_checkpoint_parse(record, &checkpoint) != 0)
		return false;
	bool erases_failure = checkpoint.failed_at > 0 &&
			      !span_equal_string(checkpoint.failure, CLAIM_ERASED_REASON) &&
			      select(arg, checkpoint.failed_at);

	if (checkpoint.group.size > 0)
		erase_in_journal(checkpoint.group, select, arg, &journal);
	if (erases_failure)
		checkpoint.failure = span_of_string(CLAIM_ERASED_REASON);
	else if (journal.size > 0)
		checkpoint.group = buffer_span(&journal);
	else
		return false;
	system_checkpoint_encode_again(record, &checkpoint, into);
	record_write_fixed(into->data + start, record->position, record->version, record->created,
			   no_id);
	buffer_close(&journal);
	return true;
}

bool reasons_were_erased(const struct record *record)
{
	return memcmp(record->id, no_id, UUID_BYTES) == 0;
}

static bool note_reason(void *found, uint64_t position)
{
	(void)position;
	*(bool *)found = true;
	return false;
}

bool reasons_were_stored(const struct record *record)
{
	struct buffer unused = {0};
	bool found = reasons_were_erased(record);

	(void)reasons_erase(record, note_reason, &found, &unused);
	return found;
}
