/* The manifest: encode and decode. */
#include "storage/format/manifest.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/format/feature_level.h"
#include "base/hex.h"

#include <assert.h>
#include <errno.h>

#define MAGIC           "ANNALMF"
#define MAGIC_BYTES     7
#define CHECKSUM_OFFSET 56

static_assert('0' + LEVEL_HIGHEST <= UINT8_MAX, "the level is stored in one byte, as '0' + level");
static_assert(CHECKSUM_OFFSET + 8 == MANIFEST_BYTES, "the checksum comes last");

void manifest_encode(const struct manifest *manifest, uint8_t into[MANIFEST_BYTES])
{
	memcpy(into, MAGIC, MAGIC_BYTES);
	into[MAGIC_BYTES] = (uint8_t)('0' + level_of(manifest->level));
	memcpy(into + 8, manifest->cluster_id, CLUSTER_ID_BYTES);
	bytes_set_le64(into + 24, manifest->applied_index);
	bytes_set_le64(into + 32, manifest->position);
	bytes_set_le64(into + 40, (uint64_t)manifest->created);
	bytes_set_le64(into + 48, manifest->hash);
	bytes_set_le64(into + CHECKSUM_OFFSET, checksum64(into, CHECKSUM_OFFSET));
}

int manifest_decode(struct span bytes, struct manifest *manifest, struct error *error)
{
	if (bytes.size != MANIFEST_BYTES)
		return error_set(error, -EBADMSG,
				 "invalid snapshot manifest: it has %zu bytes instead of %d",
				 bytes.size, MANIFEST_BYTES);
	if (memcmp(bytes.data, MAGIC, MAGIC_BYTES) != 0)
		return error_set(
			error, -EBADMSG,
			"invalid snapshot manifest: it does not begin with the signature " MAGIC);
	if (bytes_le64(bytes.data + CHECKSUM_OFFSET) != checksum64(bytes.data, CHECKSUM_OFFSET))
		return error_set(error, -EBADMSG, "invalid snapshot manifest: checksum mismatch");
	uint32_t level = (uint32_t)bytes.data[MAGIC_BYTES] - '0';

	if (level < LEVEL_FIRST || level > LEVEL_HIGHEST)
		return error_set(error, -EBADMSG,
				 "the snapshot requires a feature level that this version of "
				 "annald does not support; upgrade this node");
	manifest->level = level;
	memcpy(manifest->cluster_id, bytes.data + 8, CLUSTER_ID_BYTES);
	manifest->applied_index = bytes_le64(bytes.data + 24);
	manifest->position = bytes_le64(bytes.data + 32);
	manifest->created = (int64_t)bytes_le64(bytes.data + 40);
	manifest->hash = bytes_le64(bytes.data + 48);
	return 0;
}

void cluster_id_format(const uint8_t id[CLUSTER_ID_BYTES], char text[CLUSTER_ID_TEXT_BYTES])
{
	hex_format(span_of(id, CLUSTER_ID_BYTES), text);
}
