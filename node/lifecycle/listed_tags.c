#include "node/lifecycle/listed_tags.h"

#include "storage/format/erasure.h"
#include "storage/tags/kurrent_tags.h"

bool listed_tags_stay(const struct record *event, unsigned fields, const struct mask *mask)
{
	struct buffer tags = {0};
	struct error ignored;

	if ((fields & (ERASE_TAGS | ERASE_METADATA)) != ERASE_TAGS || event->stream.data[0] == '$')
		return false;
	for (uint32_t i = 0; i < mask->count; i++)
		if (kurrent_tags_is_path(&mask->paths[i].path))
			return false;
	const int count = kurrent_tags_write(event->metadata, &tags, &ignored);

	buffer_close(&tags);
	return count > 0;
}
