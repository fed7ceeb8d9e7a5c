/*
 * The fields of an imported file: what a name means, and what the command line says about names
 * that mean nothing by themselves. No field is left out unless --drop names it.
 */
#ifndef CLIENT_TOOL_TRANSFER_FIELDS_H
#define CLIENT_TOOL_TRANSFER_FIELDS_H

#include "base/error.h"
#include "base/span.h"

enum tool_field {
	TOOL_FIELD_STREAM,
	TOOL_FIELD_TYPE,
	TOOL_FIELD_ID,
	TOOL_FIELD_DATA,
	TOOL_FIELD_DATA_TEXT,
	TOOL_FIELD_DATA_BASE64,
	TOOL_FIELD_DATA_SPACE,
	TOOL_FIELD_METADATA,
	TOOL_FIELD_METADATA_TEXT,
	TOOL_FIELD_METADATA_BASE64,
	TOOL_FIELD_METADATA_SPACE,
	TOOL_FIELD_TAGS,
	TOOL_FIELD_EXPECTED_VERSION,
	TOOL_FIELD_POSITION,
	TOOL_FIELD_VERSION,
	TOOL_FIELD_CREATED,
	TOOL_FIELD_CREATED_REST, /* nanoseconds that are not in `created` */
	TOOL_FIELD_ERASED,
	TOOL_FIELDS,
	TOOL_FIELD_KEPT = TOOL_FIELDS, /* goes into the metadata, under its own name */
	TOOL_FIELD_DROPPED,
	TOOL_FIELD_UNKNOWN,
};

extern const char *const tool_field_names[TOOL_FIELDS];

#define TOOL_FIELD_RULES 64u

/* What --map, --keep and --drop say. Zeroed: nothing. */
struct tool_fields {
	bool takes_documents; /* metadata documents and states are accepted (documents.h, states.h) */
	size_t count;
	struct tool_field_rule {
		const char *name; /* as in the file */
		enum tool_field field;
	} rules[TOOL_FIELD_RULES];
};

/* Adds the names of "NAME,NAME" as KEPT or DROPPED. The list is split in place and must live on. */
int tool_fields_add(struct tool_fields *fields, char *list, enum tool_field field,
		    struct error *error);
/* Adds the names of "NAME=FIELD,NAME=FIELD", split in place. */
int tool_fields_map(struct tool_fields *fields, char *list, struct error *error);
/* What a name means; `fields` may be NULL. */
enum tool_field tool_field_find(const struct tool_fields *fields, struct span name);
/* The field that a name written in another way probably means; UNKNOWN: none. */
enum tool_field tool_field_guess(struct span name);

#endif
