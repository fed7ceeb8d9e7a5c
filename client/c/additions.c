#include "client/c/additions.h"

#include "base/mp.h"

static const struct {
	enum feature feature;
	const char *name;
} known[] = {
	{FEATURE_CLAIM, "claim"},
	{FEATURE_ADVANCE, "advance"},
	{FEATURE_CHECKPOINT_WAIT, "checkpoint_wait"},
	{FEATURE_TO, "to"},
	{FEATURE_LAST_EVENT, "last_event"},
	{FEATURE_ON_DUPLICATE, "on_duplicate"},
	{FEATURE_CREATED, "created"},
	{FEATURE_FIRST_VERSION, "first_version"},
	{FEATURE_LIFE, "life"},
	{FEATURE_BACKUP_READ, "backup_read"},
	{FEATURE_RETENTION, "retention"},
	{FEATURE_SUBSCRIBE_LIFE, "subscribe_life"},
	{FEATURE_ERASE, "erase"},
	{FEATURE_SUBSCRIBE_MARKS, "subscribe_marks"},
};

#define COUNT (sizeof known / sizeof known[0])

unsigned features_decode(struct span names)
{
	struct mp_reader reader = mp_reader_of(names);
	unsigned features = 0;
	struct span name;
	uint32_t count;

	if (names.size == 0 || !mp_read_array(&reader, &count))
		return 0;
	while (count-- > 0 && mp_read_str(&reader, &name))
		for (size_t i = 0; i < COUNT; i++)
			if (span_equal_string(name, known[i].name))
				features |= known[i].feature;
	return features;
}

const char *feature_name(unsigned features)
{
	for (size_t i = 0; i < COUNT; i++)
		if ((features & known[i].feature) != 0)
			return known[i].name;
	return "";
}
