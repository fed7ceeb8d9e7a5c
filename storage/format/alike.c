/*
 * An LZ4 block is a run of sequences: a byte with two lengths, bytes as they are, and how far back the bytes that follow
 * stand already. The last sequence has no such match; the last match begins 12 bytes before the end or earlier, and the
 * last 5 bytes are in none.
 */
#include "storage/format/alike.h"

#include "base/bytes.h"
#include "base/format/seal.h"
#include "base/mp.h"
#include "storage/format/command.h"

#define SHORTEST       4u /* match that the format knows */
#define WORTH_IT       6u /* a match takes three bytes or more itself */
#define DISTANCE_MAX   65535u
#define BYTES_UNSHARED 5u
#define BYTES_LAST     12u
#define IN_A_NIBBLE    15u

struct packer {
	const uint8_t *next, *end; /* of the items: what is not written yet */
	uint8_t *into, *limit;
	bool full;
};

/* Where the parts of the items before were found; NULL: there was none. */
struct places {
	const uint8_t *expectation, *name, *record, *type, *end;
};

/* ---- sequences ---- */

static void put_rest(struct packer *packer, size_t length)
{
	if (length < IN_A_NIBBLE)
		return;
	for (length -= IN_A_NIBBLE; length >= 255; length -= 255)
		*packer->into++ = 255;
	*packer->into++ = (uint8_t)length;
}

/* Writes what comes before `match`, and that `size` bytes from there on stand so far back. Size 0: this is the end. */
static void put_sequence(struct packer *packer, const uint8_t *match, size_t distance, size_t size)
{
	size_t plain = (size_t)(match - packer->next), more = size > 0 ? size - SHORTEST : 0;

	if (plain + plain / 255 + more / 255 + 8 > (size_t)(packer->limit - packer->into)) {
		packer->full = true;
		return;
	}
	*packer->into++ = (uint8_t)((plain < IN_A_NIBBLE ? plain : IN_A_NIBBLE) << 4 |
				    (more < IN_A_NIBBLE ? more : IN_A_NIBBLE));
	put_rest(packer, plain);
	memcpy(packer->into, packer->next, plain);
	packer->into += plain;
	packer->next = match + size;
	if (size == 0)
		return;
	bytes_set_le16(packer->into, (uint16_t)distance);
	packer->into += 2;
	put_rest(packer, more);
}

static size_t count_equal(const uint8_t *a, const uint8_t *b, size_t max)
{
	size_t equal = 0;

	for (; equal + 8 <= max; equal += 8) {
		uint64_t differs = bytes_le64(a + equal) ^ bytes_le64(b + equal);

		if (differs != 0)
			return equal + (size_t)__builtin_ctzll(differs) / 8;
	}
	while (equal < max && a[equal] == b[equal])
		equal++;
	return equal;
}

/* What stands here is probably as it was there. The match before this one may have reached further than here. */
static void compare(struct packer *packer, const uint8_t *here, const uint8_t *there)
{
	if (there == NULL || packer->full)
		return;
	size_t distance = (size_t)(here - there);

	if (here < packer->next)
		here = packer->next;
	if (distance > DISTANCE_MAX || (size_t)(packer->end - here) < BYTES_LAST)
		return;
	size_t left = (size_t)(packer->end - here) - BYTES_UNSHARED;
	size_t equal = count_equal(here, here - distance, left);

	if (equal >= WORTH_IT)
		put_sequence(packer, here, distance, equal);
}

/* ---- items ---- */

static void look_at_expectation(struct packer *packer, struct places *before, struct span content)
{
	if (content.size <= EXPECTATION_HEADER_BYTES)
		return;
	compare(packer, content.data, before->expectation);
	before->expectation = content.data;
	before->name = content.data + EXPECTATION_HEADER_BYTES;
}

static void look_at_record(struct packer *packer, struct places *before, struct span record)
{
	struct span name, type, data;

	if (record.size <= RECORD_STREAM_OFFSET)
		return;
	struct mp_reader reader = mp_reader_of(
		span_of(record.data + RECORD_STREAM_OFFSET, record.size - RECORD_STREAM_OFFSET));

	if (!mp_read_str(&reader, &name))
		return;
	const uint8_t *type_at = reader.at;

	if (!mp_read_str(&reader, &type) || !mp_read_bin(&reader, &data))
		return;
	compare(packer, record.data, before->record);
	compare(packer, name.data, before->name);
	compare(packer, type_at, before->type);
	compare(packer, reader.at, before->end);
	*before = (struct places){.expectation = before->expectation,
				  .name = name.data,
				  .record = record.data,
				  .type = type_at,
				  .end = reader.at};
}

/* Cuts off the next part, whose size stands in a header of 4 bytes. False: there is none. */
static bool next_part(struct span *from, uint32_t shift, struct span *part)
{
	if (from->size < 4 || bytes_le32(from->data) >> shift > from->size - 4)
		return false;
	size_t size = bytes_le32(from->data) >> shift;

	*part = span_of(from->data + 4, size);
	*from = span_of(part->data + size, from->size - 4 - size);
	return true;
}

size_t alike_pack(struct span items, uint8_t *into, size_t room)
{
	struct packer packer = {.next = items.data,
				.end = items.data + items.size,
				.into = into,
				.limit = into + room};
	struct places before = {0};
	struct span sections, content;

	while (!packer.full && next_part(&items, 0, &sections))
		while (sections.size > 0) {
			uint8_t tag = sections.data[0];

			if (!next_part(&sections, 8, &content))
				break;
			if (tag == COMMAND_EXPECTATION)
				look_at_expectation(&packer, &before, content);
			else if (tag == COMMAND_RECORD)
				look_at_record(&packer, &before, seal_open(content));
		}
	if (!packer.full)
		put_sequence(&packer, packer.end, 0, 0);
	return packer.full ? 0 : (size_t)(packer.into - into);
}
