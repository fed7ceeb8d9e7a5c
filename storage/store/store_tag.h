/* Adds tags to stored events (storage/tags/tagging.h). */
#ifndef STORAGE_STORE_STORE_TAG_H
#define STORAGE_STORE_STORE_TAG_H

#include "storage/store/store.h"
#include "storage/tags/kept_rules.h"
#include "storage/tags/tagging.h"

/* Carries out the tagging that is about to become the next record. For the applying or ingesting thread, which holds no lock. */
int store_tag(struct store *store, const struct record *record, struct error *error);
/* Returns whether a tagging has changed events in the last few seconds. Any thread. */
bool store_is_tagging(struct store *store);
/* Returns how long the last tagging took to rewrite its events, rounded up; 0 if it changed none. Any thread. */
uint64_t store_tagging_took_ms(struct store *store);
/* Replaces `set` by a copy of the kept rules. Returns the head at which they hold. Any thread. */
uint64_t store_get_tag_rules(struct store *store, struct kept_rules *set);

#endif
