/* Commands: encoded on the leader, parsed on every node where they are applied. */
#include "storage/format/command.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/format/feature_level.h"
#include "base/format/seal.h"
#include "storage/format/system_record.h"

#include <errno.h>

#define ITEM_HEADER_BYTES       4
#define SECTION_HEADER_BYTES    4
#define CONDITION_HEADER_BYTES  16
#define CHECKPOINT_HEADER_BYTES 16
#define LIFE_HEADER_BYTES       32
#define U24_MAX                 0xffffffu

static_assert(RECORD_BYTES_MAX <= U24_MAX, "a record fits into a section");
static_assert(LIMIT_ENTRY_BYTES_MAX <= UINT32_MAX, "an item's length fits into 32 bits");

/* ---- encoding ---- */

static size_t section_begin(struct buffer *buffer, enum command_section_tag tag)
{
	size_t offset = buffer->size;
	uint8_t *at = buffer_reserve(buffer, SECTION_HEADER_BYTES);

	bytes_set_le32(at, (uint32_t)tag);
	buffer->size += SECTION_HEADER_BYTES;
	return offset;
}

static void section_end(struct buffer *buffer, size_t offset)
{
	size_t content = buffer->size - offset - SECTION_HEADER_BYTES;
	uint8_t *at = buffer->data + offset;

	ASSERT(content <= U24_MAX);
	bytes_set_le32(at, (uint32_t)at[0] | (uint32_t)content << 8);
}

size_t command_item_begin(struct buffer *buffer)
{
	size_t offset = buffer->size;

	bytes_set_le32(buffer_reserve(buffer, ITEM_HEADER_BYTES), 0);
	buffer->size += ITEM_HEADER_BYTES;
	return offset;
}

void command_item_add_section(struct buffer *buffer, const struct command_section *section)
{
	size_t offset = section_begin(buffer, section->tag);

	buffer_append_span(buffer, section->content);
	section_end(buffer, offset);
}

void command_item_add_expectation(struct buffer *buffer, const struct expectation *expectation)
{
	ASSERT(expectation->stream.size >= 1);
	ASSERT(expectation->stream.size <= RECORD_STREAM_BYTES_MAX);
	size_t section = section_begin(buffer, COMMAND_EXPECTATION);
	uint8_t *at = buffer_reserve(buffer, EXPECTATION_HEADER_BYTES);

	memset(at, 0, EXPECTATION_HEADER_BYTES);
	at[0] = (uint8_t)expectation->kind;
	at[1] = expectation->written;
	bytes_set_le32(at + 4, expectation->index);
	if (expectation->kind == EXPECTATION_VERSION || expectation->kind == EXPECTATION_AT_LEAST ||
	    expectation->kind == EXPECTATION_BEHIND)
		bytes_set_le64(at + 8, expectation->version);
	buffer->size += EXPECTATION_HEADER_BYTES;
	buffer_append_span(buffer, expectation->stream);
	section_end(buffer, section);
}

void command_item_add_condition(struct buffer *buffer, uint32_t index, uint64_t after,
				const struct query *query)
{
	size_t section = section_begin(buffer, COMMAND_CONDITION);
	uint8_t *at = buffer_reserve(buffer, CONDITION_HEADER_BYTES);

	bytes_set_le32(at, index);
	bytes_set_le32(at + 4, 0);
	bytes_set_le64(at + 8, after);
	buffer->size += CONDITION_HEADER_BYTES;
	query_encode(query, buffer);
	section_end(buffer, section);
}

void command_item_add_checkpoint(struct buffer *buffer, const uint64_t *if_position,
				 const struct record_fields *fields)
{
	const struct checkpoint_section asked = {.has_if_position = if_position != NULL,
						 .if_position =
							 if_position != NULL ? *if_position : 0};

	command_item_add_checkpoint_section(buffer, &asked, fields);
}

void command_item_add_checkpoint_section(struct buffer *buffer,
					 const struct checkpoint_section *asked,
					 const struct record_fields *fields)
{
	size_t section = section_begin(buffer, COMMAND_CHECKPOINT);
	uint8_t *at = buffer_reserve(buffer, CHECKPOINT_HEADER_BYTES);

	ASSERT(!asked->claims || (!asked->has_if_position && !asked->advances));
	memset(at, 0, CHECKPOINT_HEADER_BYTES);
	at[0] = (uint8_t)((asked->has_if_position ? CHECKPOINT_IF_POSITION : 0) |
			  (asked->advances ? CHECKPOINT_ADVANCES : 0) |
			  (asked->claims ? CHECKPOINT_CLAIMS : 0));
	bytes_set_le64(at + 8, asked->if_position);
	buffer->size += CHECKPOINT_HEADER_BYTES;
	record_encode(buffer, fields);
	section_end(buffer, section);
}

void command_item_add_record(struct buffer *buffer, const struct record_fields *fields)
{
	size_t section = section_begin(buffer, COMMAND_RECORD);

	record_encode(buffer, fields);
	section_end(buffer, section);
}

void command_item_add_salted(struct buffer *buffer, const struct record_fields *fields,
			     uint64_t salt)
{
	command_item_add_dated(buffer, fields, salt, 0);
}

void command_item_add_dated(struct buffer *buffer, const struct record_fields *fields,
			    uint64_t salt, int64_t date)
{
	size_t section = section_begin(buffer, COMMAND_RECORD);

	seal_write_date(buffer, date);
	seal_write_salt(buffer, salt);
	record_encode(buffer, fields);
	section_end(buffer, section);
}

void command_item_add_created(struct buffer *buffer, const int64_t *created, uint32_t count)
{
	size_t section = section_begin(buffer, COMMAND_CREATED);
	uint8_t *at = buffer_reserve(buffer, count * sizeof *created);

	ASSERT(count >= 1);
	for (uint32_t i = 0; i < count; i++)
		bytes_set_le64(at + i * sizeof *created, (uint64_t)created[i]);
	buffer->size += count * sizeof *created;
	section_end(buffer, section);
}

void command_item_add_life(struct buffer *buffer, const struct life_section *life)
{
	size_t section = section_begin(buffer, COMMAND_LIFE);
	uint8_t *at = buffer_reserve(buffer, LIFE_HEADER_BYTES);

	memset(at, 0, LIFE_HEADER_BYTES);
	at[0] = (uint8_t)life->action;
	bytes_set_le64(at + 8, life->number);
	memcpy(at + 16, life->id, UUID_BYTES);
	buffer->size += LIFE_HEADER_BYTES;
	buffer_append_span(buffer, life->stream);
	section_end(buffer, section);
}

void command_item_add_alias(struct buffer *buffer, const uint8_t id[UUID_BYTES])
{
	size_t section = section_begin(buffer, COMMAND_ALIAS);

	buffer_append(buffer, id, UUID_BYTES);
	section_end(buffer, section);
}

void command_item_end(struct buffer *buffer, size_t item_offset)
{
	ASSERT(item_offset + ITEM_HEADER_BYTES <= buffer->size);
	size_t content = buffer->size - item_offset - ITEM_HEADER_BYTES;

	ASSERT(content <= UINT32_MAX);
	bytes_set_le32(buffer->data + item_offset, (uint32_t)content);
}

void command_header_write(uint8_t *into, enum command_kind kind, uint32_t items, int64_t created)
{
	ASSERT(kind == COMMAND_BATCH || items == 0);
	into[0] = (uint8_t)kind;
	into[1] = LEVEL_FIRST;
	bytes_set_le16(into + 2, 0);
	bytes_set_le32(into + 4, items);
	bytes_set_le64(into + 8, (uint64_t)created);
}

void command_header_set_level(uint8_t *header, uint32_t level)
{
	ASSERT(level >= LEVEL_FIRST && level <= LEVEL_HIGHEST);
	header[1] = (uint8_t)level;
}

/* ---- decoding ---- */

/*
 * Sections come in this order: expectations and conditions, then records, then one checkpoint. A lifecycle change comes
 * last, directly after expectations or records.
 */
static int check_order(uint32_t tag, uint32_t before, uint32_t item, struct error *error)
{
	if (tag < COMMAND_EXPECTATION || tag > COMMAND_ALIAS)
		return error_set(error, -EBADMSG,
				 "unsupported command in the raft log: item %u contains a section "
				 "with unknown tag %u; upgrade this node",
				 item, tag);
	if (before == COMMAND_LIFE || (tag == COMMAND_LIFE && before != 0 &&
				       before != COMMAND_EXPECTATION && before != COMMAND_RECORD))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: item %u has more than one "
				 "stream lifecycle section",
				 item);
	if (before == COMMAND_CHECKPOINT)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: item %u has an unexpected "
				 "section after its checkpoint section",
				 item);
	if (before == COMMAND_RECORD && (tag == COMMAND_EXPECTATION || tag == COMMAND_CONDITION ||
					 tag == COMMAND_CREATED || tag == COMMAND_ALIAS))
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: the sections of item %u are out "
				 "of order (expected versions and conditions must precede records)",
				 item);
	return 0;
}

static int check_sections(struct span sections, uint32_t item, struct error *error)
{
	uint32_t before = 0;

	while (sections.size > 0) {
		if (sections.size < SECTION_HEADER_BYTES)
			return error_set(error, -EBADMSG,
					 "invalid command in the raft log: item %u is truncated in "
					 "the middle of a section",
					 item);
		uint32_t tag = sections.data[0], size = bytes_le32(sections.data) >> 8;

		int rc = check_order(tag, before, item, error);
		if (rc != 0)
			return rc;
		if (size > sections.size - SECTION_HEADER_BYTES)
			return error_set(error, -EBADMSG,
					 "invalid command in the raft log: a section of item %u is "
					 "truncated (expected %u bytes, found %zu)",
					 item, size, sections.size - SECTION_HEADER_BYTES);
		before = tag;
		sections.data += SECTION_HEADER_BYTES + size;
		sections.size -= SECTION_HEADER_BYTES + size;
	}
	return 0;
}

static int check_items(struct span items, uint32_t count, struct error *error)
{
	for (uint32_t item = 0; item < count; item++) {
		if (items.size < ITEM_HEADER_BYTES)
			return error_set(error, -EBADMSG,
					 "invalid command in the raft log: the data ends before "
					 "item %u of %u",
					 item, count);
		size_t size = bytes_le32(items.data);

		if (size > items.size - ITEM_HEADER_BYTES)
			return error_set(error, -EBADMSG,
					 "invalid command in the raft log: item %u of %u is "
					 "truncated (expected %zu bytes, found %zu)",
					 item, count, size, items.size - ITEM_HEADER_BYTES);
		int rc = check_sections(span_of(items.data + ITEM_HEADER_BYTES, size), item, error);
		if (rc != 0)
			return rc;
		items.data += ITEM_HEADER_BYTES + size;
		items.size -= ITEM_HEADER_BYTES + size;
	}
	if (items.size != 0)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: there are %zu extra bytes after "
				 "the last item",
				 items.size);
	return 0;
}

bool command_is_packed(struct span body)
{
	return body.size > 0 && body.data[0] == COMMAND_PACKED;
}

int command_parse(struct span body, struct command *command, struct error *error)
{
	if (body.size < COMMAND_HEADER_BYTES)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: the data is truncated to %zu bytes",
			body.size);
	uint8_t kind = body.data[0], level = body.data[1];
	uint32_t items = bytes_le32(body.data + 4);

	if (kind != COMMAND_BATCH && kind != COMMAND_TERM)
		return error_set(
			error, -EBADMSG,
			"unsupported command in the raft log: unknown kind %u; upgrade this node",
			kind);
	if (level < LEVEL_FIRST || level > LEVEL_HIGHEST || bytes_le16(body.data + 2) != 0)
		return error_set(error, -EBADMSG,
				 "unsupported command in the raft log: unknown feature level %u; "
				 "upgrade this node",
				 level);
	if (kind == COMMAND_TERM && items != 0)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: a no-op entry must be empty, "
				 "but contains %u items",
				 items);
	struct span rest =
		span_of(body.data + COMMAND_HEADER_BYTES, body.size - COMMAND_HEADER_BYTES);
	int rc = check_items(rest, items, error);
	if (rc != 0)
		return rc;
	*command = (struct command){
		.kind = kind,
		.level = level,
		.item_count = items,
		.created = (int64_t)bytes_le64(body.data + 8),
		.items = rest,
	};
	return 0;
}

int command_parse_expectation(struct span content, struct expectation *expectation,
			      struct error *error)
{
	if (content.size <= EXPECTATION_HEADER_BYTES ||
	    content.size > EXPECTATION_HEADER_BYTES + RECORD_STREAM_BYTES_MAX)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: malformed expected-version "
				 "section (%zu bytes)",
				 content.size);
	const uint8_t *at = content.data;

	if (at[0] > EXPECTATION_BEHIND || at[1] > 1 || bytes_le16(at + 2) != 0)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: unknown type of expected "
				 "version (%u, %u)",
				 at[0], at[1]);
	*expectation = (struct expectation){
		.kind = at[0],
		.written = at[1] == 1,
		.index = bytes_le32(at + 4),
		.version = bytes_le64(at + 8),
		.stream = span_of(at + EXPECTATION_HEADER_BYTES,
				  content.size - EXPECTATION_HEADER_BYTES),
	};
	return 0;
}

int command_parse_condition(struct span content, struct condition *condition, struct error *error)
{
	if (content.size <= CONDITION_HEADER_BYTES || bytes_le32(content.data + 4) != 0)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: malformed append condition (%zu bytes)",
			content.size);
	*condition = (struct condition){
		.index = bytes_le32(content.data),
		.after = bytes_le64(content.data + 8),
		.query = span_of(content.data + CONDITION_HEADER_BYTES,
				 content.size - CONDITION_HEADER_BYTES),
	};
	return 0;
}

int command_parse_checkpoint(struct span content, struct checkpoint_section *checkpoint,
			     struct error *error)
{
	if (content.size <= CHECKPOINT_HEADER_BYTES || bytes_le64(content.data) > CHECKPOINT_CLAIMS)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: malformed checkpoint section (%zu bytes)",
			content.size);
	*checkpoint = (struct checkpoint_section){
		.has_if_position = (content.data[0] & CHECKPOINT_IF_POSITION) != 0,
		.advances = (content.data[0] & CHECKPOINT_ADVANCES) != 0,
		.claims = (content.data[0] & CHECKPOINT_CLAIMS) != 0,
		.if_position = bytes_le64(content.data + 8),
		.record = span_of(content.data + CHECKPOINT_HEADER_BYTES,
				  content.size - CHECKPOINT_HEADER_BYTES),
	};
	return 0;
}

int command_parse_created(struct span content, struct span *times, struct error *error)
{
	if (content.size == 0 || content.size % sizeof(int64_t) != 0)
		return error_set(
			error, -EBADMSG,
			"invalid command in the raft log: malformed timestamp section (%zu bytes)",
			content.size);
	*times = content;
	return 0;
}

/* Among the system streams, only the audit log and the streams of snapshots can lose records. */
static bool may_end(struct span stream)
{
	if (span_extends(stream, SYSTEM_SNAPSHOT_PREFIX))
		stream = system_name(stream, SYSTEM_SNAPSHOT_PREFIX);
	return stream.size > 0 && stream.size <= LIMIT_STREAM_NAME_BYTES &&
	       (stream.data[0] != '$' || span_equal_string(stream, SYSTEM_AUDIT_STREAM));
}

int command_parse_life(struct span content, struct life_section *life, struct error *error)
{
	if (content.size <= LIFE_HEADER_BYTES ||
	    !may_end(span_of(content.data + LIFE_HEADER_BYTES, content.size - LIFE_HEADER_BYTES)) ||
	    bytes_le64(content.data) < LIFE_TRUNCATE || bytes_le64(content.data) > LIFE_TOMBSTONE)
		return error_set(error, -EBADMSG,
				 "invalid command in the raft log: malformed stream lifecycle "
				 "section (%zu bytes)",
				 content.size);
	*life = (struct life_section){
		.action = (enum life_action)content.data[0],
		.number = bytes_le64(content.data + 8),
		.id = content.data + 16,
		.stream =
			span_of(content.data + LIFE_HEADER_BYTES, content.size - LIFE_HEADER_BYTES),
	};
	return 0;
}

int64_t command_time(struct span times, uint32_t event)
{
	size_t last = times.size / sizeof(int64_t) - 1;

	ASSERT(times.size >= sizeof(int64_t));
	return (int64_t)bytes_le64(times.data + (event < last ? event : last) * sizeof(int64_t));
}

bool command_next_item(struct span *items, struct span *sections)
{
	if (items->size == 0)
		return false;
	ASSERT(items->size >= ITEM_HEADER_BYTES);
	size_t size = bytes_le32(items->data);

	ASSERT(size <= items->size - ITEM_HEADER_BYTES);
	*sections = span_of(items->data + ITEM_HEADER_BYTES, size);
	items->data += ITEM_HEADER_BYTES + size;
	items->size -= ITEM_HEADER_BYTES + size;
	return true;
}

bool command_next_section(struct span *sections, struct command_section *section)
{
	if (sections->size == 0)
		return false;
	ASSERT(sections->size >= SECTION_HEADER_BYTES);
	size_t size = bytes_le32(sections->data) >> 8;

	ASSERT(size <= sections->size - SECTION_HEADER_BYTES);
	section->tag = sections->data[0];
	section->content = span_of(sections->data + SECTION_HEADER_BYTES, size);
	sections->data += SECTION_HEADER_BYTES + size;
	sections->size -= SECTION_HEADER_BYTES + size;
	return true;
}
