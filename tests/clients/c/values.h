/* JSON as MessagePack and back, as the cases write it: text stands for bytes, "hex:00ff" for those that are no text. */
#ifndef TESTS_CLIENTS_C_VALUES_H
#define TESTS_CLIENTS_C_VALUES_H

#include "base/mp.h"

#include <annal.h>
#include <jansson.h>

void values_to_wire(struct buffer *into, const json_t *value);
/* A new reference. The value must be whole, as libannal gives it. */
json_t *values_from_wire(struct span value);
/* Each returns a new reference, in the form that the cases expect. */
json_t *values_of_event(const struct annal_event *event);
json_t *values_of_error(const struct annal_error *error);

#endif
