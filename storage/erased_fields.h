/*
 * Tells which tag rules read a field that an erasure has overwritten in an event. The event itself does not show this, because a
 * placeholder looks like any other value, so the erasure records are read.
 */
#ifndef STORAGE_ERASED_FIELDS_H
#define STORAGE_ERASED_FIELDS_H

#include "storage/store/store.h"
#include "storage/tags/tag_rules.h"

/*
 * Sets bit i of rules_at[position - first] if a mask or an erasure of the metadata has covered the field of rule i, for the
 * positions from `first` to `last`. The array starts zeroed. Any worker, with no transaction open.
 */
int erased_fields_find(struct store *store, const struct tag_rules *rules, uint64_t first,
		       uint64_t last, uint64_t *rules_at, struct error *error);

#endif
