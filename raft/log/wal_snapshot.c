#include "raft/log/wal_snapshot.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "raft/format/configuration.h"
#include "raft/log/wal_format.h"

#include <errno.h>

#define MAGIC      "ANSNAP01"
#define HEAD_BYTES 48u

void wal_snapshot_encode(const struct raft_snapshot *snapshot, uint64_t first_segment,
			 struct buffer *into)
{
	struct raft_buffer configuration;
	size_t start = into->size;
	int status = raft_configuration_encode(&snapshot->configuration, &configuration);

	ASSERT(status == 0 && snapshot->n_bufs == 1);
	uint8_t *head = buffer_reserve(into, HEAD_BYTES);

	memcpy(head, MAGIC, 8);
	bytes_set_le64(head + 8, snapshot->term);
	bytes_set_le64(head + 16, snapshot->index);
	bytes_set_le64(head + 24, snapshot->configuration_index);
	bytes_set_le64(head + 32, first_segment);
	bytes_set_le32(head + 40, (uint32_t)configuration.len);
	bytes_set_le32(head + 44, (uint32_t)snapshot->bufs[0].len);
	into->size += HEAD_BYTES;
	buffer_append(into, configuration.base, configuration.len);
	buffer_append(into, snapshot->bufs[0].base, snapshot->bufs[0].len);
	raft_free(configuration.base);
	uint64_t checksum = checksum64(into->data + start, into->size - start);

	bytes_set_le64(buffer_reserve(into, 8), checksum);
	into->size += 8;
}

static bool is_whole(struct span bytes)
{
	if (bytes.size < HEAD_BYTES + 8 || memcmp(bytes.data, MAGIC, 8) != 0 ||
	    bytes_le64(bytes.data + 16) == UINT64_MAX ||
	    bytes_le64(bytes.data + 32) > WAL_SEGMENT_MAX)
		return false;
	return bytes.size == HEAD_BYTES + 8 + (uint64_t)bytes_le32(bytes.data + 40) +
				     bytes_le32(bytes.data + 44) &&
	       bytes_le64(bytes.data + bytes.size - 8) == checksum64(bytes.data, bytes.size - 8);
}

static void take_manifest(struct span manifest, struct raft_snapshot *snapshot)
{
	snapshot->bufs = raft_malloc(sizeof *snapshot->bufs);
	snapshot->n_bufs = 1;
	snapshot->bufs[0].base = raft_malloc(manifest.size);
	snapshot->bufs[0].len = manifest.size;
	memcpy(snapshot->bufs[0].base, manifest.data, manifest.size);
}

int wal_snapshot_decode(struct span bytes, struct raft_snapshot **into, uint64_t *first_segment,
			struct error *error)
{
	if (!is_whole(bytes))
		return error_set(error, -EBADMSG, "the raft snapshot is corrupt");
	const uint8_t *head = bytes.data;
	size_t configuration_bytes = bytes_le32(head + 40);
	struct raft_snapshot *snapshot = raft_calloc(1, sizeof *snapshot);

	snapshot->term = bytes_le64(head + 8);
	snapshot->index = bytes_le64(head + 16);
	snapshot->configuration_index = bytes_le64(head + 24);
	int status = configuration_decode(span_of(head + HEAD_BYTES, configuration_bytes),
					  &snapshot->configuration, error);

	if (status < 0) {
		error_prefix(error, "the snapshot of the raft log");
		raft_free(snapshot);
		return -EBADMSG;
	}
	take_manifest(span_of(head + HEAD_BYTES + configuration_bytes, bytes_le32(head + 44)),
		      snapshot);
	*first_segment = bytes_le64(head + 32);
	*into = snapshot;
	return 0;
}

void wal_snapshot_free(struct raft_snapshot *snapshot)
{
	if (snapshot == NULL)
		return;
	raft_configuration_close(&snapshot->configuration);
	for (unsigned i = 0; i < snapshot->n_bufs; i++)
		raft_free(snapshot->bufs[i].base);
	raft_free(snapshot->bufs);
	raft_free(snapshot);
}
