#include "node/kurrent/group.h"

#include "base/text.h"
#include "node/core/core.h"

#include <errno.h>

#define SEPARATOR       "::"
#define PREFIX_BYTES    (sizeof KURRENT_GROUP_PREFIX - 1)
#define SEPARATOR_BYTES (sizeof SEPARATOR - 1)
#define NAMES_BYTES_MAX (LIMIT_STREAM_NAME_BYTES - PREFIX_BYTES - SEPARATOR_BYTES)

const char *const kurrent_strategy_names[KURRENT_STRATEGIES] = {"DispatchToSingle", "RoundRobin",
								"Pinned", "PinnedByCorrelation"};

/* ---- the definition ---- */

void kurrent_group_init(struct kurrent_group *group, struct span stream, struct span name)
{
	buffer_clear(&group->name);
	buffer_append_string(&group->name, KURRENT_GROUP_PREFIX);
	buffer_append_span(&group->name, stream);
	buffer_append_string(&group->name, SEPARATOR);
	buffer_append_span(&group->name, name);
	group->stream = span_of(group->name.data + PREFIX_BYTES, stream.size);
	group->group = span_of(group->name.data + group->name.size - name.size, name.size);
}

void kurrent_group_close(struct kurrent_group *group)
{
	buffer_close(&group->name);
	buffer_close(&group->query);
	buffer_close(&group->metadata);
	*group = (struct kurrent_group){0};
}

bool kurrent_group_is_of_all(const struct kurrent_group *group)
{
	return span_equal_string(group->stream, KURRENT_GROUP_ALL);
}

/* The length of the stream's name is stored because either name may contain the separator. */
void kurrent_group_encode(const struct kurrent_group *group, struct buffer *into)
{
	struct buffer settings = {0};

	proto_encode(&settings, kurrent_GroupSettings_fields, &group->settings);
	mp_write_map(into, 5 + (group->filter.data != NULL));
	mp_put_u64(into, "stream_bytes", group->stream.size);
	mp_put_bin(into, "settings", buffer_span(&settings));
	mp_put_i64(into, "start", group->start);
	mp_put_u64(into, "after", group->after);
	mp_put_u64(into, "first_revision", group->first_revision);
	if (group->filter.data != NULL)
		mp_put_bin(into, "filter", group->filter);
	buffer_close(&settings);
}

static bool decode_name(struct kurrent_group *group, struct span name, uint64_t stream_bytes)
{
	if (stream_bytes == 0 || stream_bytes > name.size ||
	    PREFIX_BYTES + stream_bytes + SEPARATOR_BYTES > name.size)
		return false;
	size_t group_at = PREFIX_BYTES + stream_bytes + SEPARATOR_BYTES;

	kurrent_group_init(group, span_of(name.data + PREFIX_BYTES, stream_bytes),
			   span_of(name.data + group_at, name.size - group_at));
	return span_equal(buffer_span(&group->name), name);
}

/* Any client of annal's own protocol can write the metadata, so it is untrusted. */
bool kurrent_group_decode(struct kurrent_group *group, const msgpack_object *map)
{
	struct span name, metadata, settings;
	uint64_t stream_bytes;

	kurrent_group_close(group);
	if (!mp_bytes(mp_get(map, "group"), &name) ||
	    !mp_bytes(mp_get(map, "metadata"), &metadata) || !mp_equals(mp_get(map, "key"), "none"))
		return false;
	buffer_append_span(&group->query, mp_encoded(mp_get(map, "query")));
	buffer_append_span(&group->metadata, metadata);
	MP_UNPACK(stored, buffer_span(&group->metadata));

	(void)mp_u64(mp_get(stored, "after"),
		     &group->after); /* earlier releases did not store it */
	(void)mp_bytes(mp_get(stored, "filter"), &group->filter);
	return mp_u64(mp_get(stored, "stream_bytes"), &stream_bytes) &&
	       decode_name(group, name, stream_bytes) &&
	       mp_i64(mp_get(stored, "start"), &group->start) &&
	       mp_u64(mp_get(stored, "first_revision"), &group->first_revision) &&
	       mp_bytes(mp_get(stored, "settings"), &settings) &&
	       PROTO_DECODE(kurrent_GroupSettings, settings, &group->settings) &&
	       (uint32_t)group->settings.named_consumer_strategy < KURRENT_STRATEGIES;
}

int kurrent_group_source(const struct kurrent_group *group, bool is_stored,
			 struct kurrent_source *source, struct error *error)
{
	kurrent_Filter filter;

	*source = (struct kurrent_source){0};
	if (kurrent_group_is_of_all(group)) {
		if (group->filter.data == NULL)
			return kurrent_source_init_all(source, NULL, is_stored, error);
		if (!PROTO_DECODE(kurrent_Filter, group->filter, &filter))
			return error_set(error, -EINVAL, "the subscription's filter is malformed");
		return kurrent_source_init_all(source, &filter, is_stored, error);
	}
	int rc = kurrent_source_init_stream(source, group->stream, error);

	if (rc == 0 && !kurrent_source_has_query(source))
		return error_set(error, -EINVAL,
				 "a persistent subscription requires an ordinary stream, $all, "
				 "$streams, or a $ce-, $et-, $query- or $category- view");
	return rc;
}

/* ---- steps of a call ---- */

bool kurrent_group_require_leader(struct grpc_call *call)
{
	if (node_replica_status(grpc_node(call))->role == REPLICA_LEADER)
		return true;
	kurrent_fail_not_leader(call);
	return false;
}

bool kurrent_group_require_ready(struct grpc_call *call)
{
	if (node_replica_status(grpc_node(call))->role == REPLICA_LEADER)
		return true;
	grpc_finish(call, GRPC_UNAVAILABLE, "Server Is Not Ready");
	return false;
}

bool kurrent_group_begin(struct grpc_call *call, struct kurrent_group *group, bool all,
			 struct span stream, struct span name)
{
	if (all)
		stream = span_of_string(KURRENT_GROUP_ALL);
	if (stream.size == 0 || name.size == 0 || stream.size + name.size > NAMES_BYTES_MAX) {
		grpc_finish(call, GRPC_INVALID_ARGUMENT,
			    "a persistent subscription requires a stream name and a group name, of "
			    "at most %zu bytes together",
			    NAMES_BYTES_MAX);
		return false;
	}
	kurrent_group_init(group, stream, name);
	const char *problem = text_stream_name_problem(buffer_span(&group->name));

	if (problem != NULL)
		grpc_finish(call, GRPC_INVALID_ARGUMENT, "the stream name or group name %s",
			    problem);
	return problem == NULL && kurrent_group_require_leader(call);
}

void kurrent_group_get(struct grpc_call *call, const struct kurrent_group *group, uint64_t after,
		       uint64_t limit, grpc_answered *answered)
{
	struct buffer params = {0};

	mp_write_map(&params, 4);
	mp_put_str(&params, "group", buffer_span(&group->name));
	mp_put_u64(&params, "after", after);
	mp_put_u64(&params, "limit", limit);
	mp_put_bool(&params, "details", true);
	grpc_invoke(call, "group_get", buffer_span(&params), answered, NULL);
	buffer_close(&params);
}

bool kurrent_group_load(struct grpc_call *call, struct kurrent_group *group, bool failed,
			struct span answer)
{
	struct kurrent_group found = {0};

	if (failed) {
		kurrent_group_fail(call, group, answer);
		return false;
	}
	MP_UNPACK(map, answer);

	if (!kurrent_group_decode(&found, map) || found.stream.size != group->stream.size) {
		kurrent_group_close(&found);
		kurrent_group_end(call, group, KURRENT_GROUP_MISSING);
		return false;
	}
	kurrent_group_close(group);
	*group = found;
	return true;
}

void kurrent_group_end(struct grpc_call *call, const struct kurrent_group *group,
		       enum kurrent_group_error error)
{
	kurrent_fail_group(call, error, group->stream, group->group, "");
}

void kurrent_group_fail(struct grpc_call *call, const struct kurrent_group *group,
			struct span error)
{
	if (kurrent_error_code(error, NULL) == STATUS_NOT_FOUND)
		kurrent_group_end(call, group, KURRENT_GROUP_MISSING);
	else
		kurrent_fail(call, error);
}
