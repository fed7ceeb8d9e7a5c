/*
 * Tells which tag rules read a field that an erasure has overwritten in an event. The event itself does not show this, because a
 * placeholder looks like any other value, so the erasure records are read.
 */
#ifndef STORAGE_ERASED_FIELDS_H
#define STORAGE_ERASED_FIELDS_H

#include "storage/store/store.h"
#include "storage/tags/tag_rules.h"

struct erased_fields {
	uint64_t
		rules; /* bit i: a mask or an erasure of the metadata has covered the field of rule i */
	uint64_t
		untagging_keys; /* a hash bit for each top-level key under which a mask with tag rules has written */
	/*
	 * A later mask has written under such a key. A node that applies the first one again then takes the later placeholder for
	 * the original value, and removes the tag that it gives. So the event must gain no tag, or the nodes would differ.
	 */
	bool is_masked_twice;
};

/* Fills at[position - first], which starts zeroed, for the positions from `first` to `last`. Any worker, with no transaction open. */
int erased_fields_find(struct store *store, const struct tag_rules *rules, uint64_t first,
		       uint64_t last, struct erased_fields *at, struct error *error);

#endif
