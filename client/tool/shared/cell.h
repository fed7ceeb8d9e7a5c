/* Text on its way to a terminal, with nothing left in it that a terminal would obey. */
#ifndef CLIENT_TOOL_CELL_H
#define CLIENT_TOOL_CELL_H

#include "base/visible.h"
#include "client/c/annal.h"

#include <jansson.h>
#include <stdio.h>

/*
 * Appends a text for a terminal. What a terminal would obey becomes \u001b, a byte that is no UTF-8
 * \xff, and a name with a blank at an end gets quotes. Blanks fill the cell up to `width`
 * characters (negative: behind the text).
 */
void tool_cell(struct buffer *into, struct annal_bytes text, int width);
void tool_print_cell(FILE *file, struct annal_bytes text, int width);
void tool_print_json(const json_t *value, size_t flags); /* `flags` are those of jansson */

#endif
