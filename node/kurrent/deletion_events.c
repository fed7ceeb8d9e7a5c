/*
 * The events with which KurrentDB tells subscribers of a deletion. They are not stored, but made from lifecycle notifications:
 *
 *                 in $all and in the stream                  in $ce-CATEGORY
 *   soft delete   `$metadata` in $$STREAM, with `$tb`        a link to that event, with `$deleted` in its metadata
 *   tombstone     `$streamDeleted` at the last revision      the same, but the link cannot be resolved
 */
#include "node/kurrent/reader.h"

#include "base/json/write.h"
#include "node/core/core.h"
#include "node/kurrent/metadata.h"

#include <inttypes.h>

bool reader_hears_deletions(const struct reader *reader)
{
	const struct kurrent_source *source = &reader->source;

	return reader->subscribes &&
	       (source->kind == KURRENT_SOURCE_CATEGORY || source->selects == KURRENT_SOURCE_ALL);
}

static struct kurrent_event tombstone_of(struct grpc_call *call, struct span stream,
					 uint64_t position)
{
	static const uint8_t name_space[UUID_BYTES] = {1};
	struct kurrent_event event = {.stream = stream,
				      .type = span_of_string("$streamDeleted"),
				      .revision = INT64_MAX,
				      .position = position,
				      .created_ns = cluster_clock_ns(&grpc_node(call)->clock)};

	uuid5_of_name(name_space, stream, event.id);
	return event;
}

/* `name` receives the name of the metadata stream, to which the event points. */
static struct kurrent_event soft_delete_of(struct grpc_call *call, struct span stream,
					   uint64_t position, struct buffer *name)
{
	static const uint8_t name_space[UUID_BYTES] = {4};

	buffer_append_string(name, "$$");
	buffer_append_span(name, stream);
	struct kurrent_event event = {.stream = buffer_span(name),
				      .type = span_of_string("$metadata"),
				      .data = span_of_string(KURRENT_DELETED_DOCUMENT),
				      .position = position,
				      .created_ns = cluster_clock_ns(&grpc_node(call)->clock),
				      .is_json = true};

	uuid5_of_name(name_space, span_of(&position, sizeof position), event.id);
	return event;
}

void reader_send_tombstone(struct grpc_call *call, uint64_t position)
{
	const struct reader *reader = grpc_state(call);
	const struct kurrent_event event = tombstone_of(call, reader->source.name, position);

	reader_send_event(call, &event);
}

static void send_link(struct grpc_call *call, struct span stream,
		      const struct kurrent_event *target, bool can_resolve)
{
	struct reader *reader = grpc_state(call);
	const struct kurrent_style style = reader->style;
	struct buffer data = {0}, metadata = {0};

	buffer_append_format(&data, "%" PRIu64 "@", target->revision);
	buffer_append_span(&data, target->stream);
	buffer_append_string(&metadata, "{\"$o\":");
	json_write_string(&metadata, stream);
	buffer_append_string(&metadata, ",\"$deleted\":-1}");
	struct kurrent_event link = {.stream = reader->source.name,
				     .type = span_of_string(KURRENT_LINK_TYPE),
				     .data = buffer_span(&data),
				     .metadata = buffer_span(&metadata),
				     .revision = target->position,
				     .position = target->position,
				     .created_ns = target->created_ns};
	struct buffer *out = grpc_send_begin(call);
	size_t begun = proto_begin_long(out, kurrent_ReadResp_event_tag);

	for (size_t i = 0; i < UUID_BYTES; i++)
		link.id[i] = target->id[i] ^ reader->source.link_mask[i];
	if (style.resolve_links && can_resolve)
		kurrent_put_event(out, kurrent_ReadEvent_event_tag, target, style.string_ids);
	kurrent_put_event(
		out, style.resolve_links ? kurrent_ReadEvent_link_tag : kurrent_ReadEvent_event_tag,
		&link, style.string_ids);
	proto_put_varint(out, kurrent_ReadEvent_commit_position_tag, link.position);
	proto_end_long(out, begun);
	grpc_send_end(call);
	reader->last_revision = (int64_t)link.revision;
	buffer_close(&data);
	buffer_close(&metadata);
}

bool reader_send_deletion(struct grpc_call *call, struct span stream, bool is_tombstone,
			  uint64_t position)
{
	const struct reader *reader = grpc_state(call);
	bool is_view = kurrent_source_is_view(&reader->source);
	struct buffer name = {0};
	const struct kurrent_event event = is_tombstone
						   ? tombstone_of(call, stream, position)
						   : soft_delete_of(call, stream, position, &name);
	const struct record tested = {.stream = is_view ? stream : event.stream,
				      .type = event.type};
	enum kurrent_verdict verdict = kurrent_source_test(&reader->source, &tested);

	if (verdict == KURRENT_TOO_COSTLY)
		grpc_finish(call, GRPC_INVALID_ARGUMENT, KURRENT_TOO_COSTLY_TEXT);
	else if (verdict == KURRENT_ACCEPTED && is_view)
		send_link(call, stream, &event, !is_tombstone);
	else if (verdict == KURRENT_ACCEPTED)
		reader_send_event(call, &event);
	buffer_close(&name);
	return verdict != KURRENT_TOO_COSTLY;
}
