/* What all commands of `annal` share. Results go to stdout, everything else to stderr. */
#ifndef CLIENT_TOOL_H
#define CLIENT_TOOL_H

#include "base/buffer.h"
#include "base/limits.h"
#include "client/c/annal.h"
#include "client/tool/shared/options.h"
#include "client/tool/shared/query.h"

#include <argp.h>
#include <jansson.h>
#include <signal.h>
#include <stdio.h>

enum tool_exit {
	TOOL_DONE = 0,
	TOOL_REFUSED = 1,     /* the cluster, or the data, did not allow it */
	TOOL_USAGE = 2,       /* the command line is wrong; also INVALID_ARGUMENT from the node */
	TOOL_UNREACHABLE = 3, /* no node could be asked, or none answered in time */
	TOOL_INTERRUPTED = 130,
};

enum tool_format { TOOL_FORMAT_AUTO, TOOL_FORMAT_TABLE, TOOL_FORMAT_JSON, TOOL_FORMAT_NDJSON };

/* A subcommand, such as `put` in `annal checkpoint put CONSUMER POSITION`. */
struct tool_verb {
	const char *name;
	size_t least, most; /* operands */
	const char *usage;  /* "checkpoint put CONSUMER POSITION" */
};

struct tool {
	const struct tool_command *command;
	const char *typed; /* the command line, quoted for a shell and without credentials */
	const char *url;
	uint32_t timeout_ms; /* 0: not given */
	enum tool_format format;
	/* For a command that takes a query: its options, and whether --query gave it as a whole. */
	struct tool_query *query;
	bool query_is_whole;
	struct annal_query built_query;
	/* For a command with `verbs` or `missing_operand`: its operands, starting with the verb. */
	const char *words[1 + LIMIT_TAG_RULES];
	size_t word_count;
	const struct tool_verb *verb; /* set before the command's `check` runs */
	bool must_be_new;             /* the verb was typed as `create` or a synonym */
	void *arguments; /* of the command: command->arguments_size bytes, zeroed before parsing */
	struct annal_client *client;
};

struct tool_command {
	const char *name;
	const char *operands;                   /* "STREAM" */
	const char *summary;                    /* one line */
	const char *details;                    /* behind the summary in --help, with an example */
	const struct tool_option *option_table; /* ends with {0}; may be NULL */
	const struct tool_verb *verbs; /* ends with {0}; NULL: the command has no subcommands */
	/* If set, the command takes one operand (or else a verb with its operands), and this is the error without any. */
	const char *missing_operand;
	const char *operand_hint; /* follows the error about an unexpected operand; may be NULL */
	/* Checks what the table cannot express, after the whole command line. May be NULL. */
	void (*check)(struct argp_state *state, struct arguments *arguments);
	size_t arguments_size;
	bool takes_query;           /* has the options that say which events */
	bool takes_time;            /* an operand may be -1h */
	bool offline;               /* needs no cluster */
	const char *client_options; /* of the URL; NULL: none */
	uint32_t timeout_ms;        /* unless --timeout says otherwise; 0: 5000 */
	enum tool_exit (*run)(struct tool *tool);
};

/* Options of a URL: ask the node in it, not its leader. */
#define TOOL_ONE_NODE "read_from=any&follow=off"
/* Further: a node that is silent is not waited for as long as others. */
#define TOOL_SOON    "&timeout_ms=1000"
#define TOOL_SOON_MS 1000u

/* ---- interruption ---- */

/* SIGINT or SIGTERM came since tool_catch_interruption(). A second one ends the program at once. */
extern volatile sig_atomic_t tool_interrupted;
void tool_catch_interruption(void);
/* The same, but a write to a slow pipe is finished first, so that the reader gets no partial line. */
void tool_catch_interruption_after_writes(void);

/* Copies as much as fits, and ends it with a zero. */
void tool_copy_text(char *into, size_t size, struct annal_bytes text);

/* ---- errors ---- */

/* "annal: <message>" to stderr. */
void tool_complain(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Reports the last error of the client, and returns the exit code for it. */
enum tool_exit tool_failed(struct annal_client *client, const char *what);
enum tool_exit tool_exit_for(enum annal_code code);
#define TOOL_STALE_LOGIN_HINT " (in a secure cluster, first restart that node with reset-login)"
/* Reports the parts of an error that has several. */
void tool_explain(const struct annal_error *error);
void tool_list_violations(const struct annal_error *error);

/* Returns --timeout, or else the longer of the command's own default and the URL's timeout_ms; 0 if the command has none. */
uint32_t tool_timeout_ms(const struct tool *tool);
/* A client for the URL with further options, "a=b&c=d"; NULL with a message. */
struct annal_client *tool_connect(const struct tool *tool, const char *url, const char *options);
/* The same for the node at this address, with the URL's encryption and credentials. Its calls fail at another cluster's node. */
struct annal_client *tool_connect_to(const struct tool *tool, const char *address,
				     const char *options);
/* Like tool_connect_to(), for a caller that compares the cluster ID itself. */
struct annal_client *tool_connect_to_any_cluster(const struct tool *tool, const char *address,
						 const char *options);
/* Returns the part of the tool's URL that lists the addresses. */
struct span tool_url_addresses(const struct tool *tool);
/* Moves the first address of that list into `address`. Returns false if none is left. */
bool tool_next_address(struct span *addresses, char address[ANNAL_ADDRESS_BYTES]);
enum tool_format tool_format(const struct tool *tool); /* never AUTO */

/* Begins a read with erasure flags, and gets its first event, or NULL if there is none. Free the iterator even after an error. */
enum annal_code tool_iterate(struct annal_client *client, const struct annal_read *read,
			     bool skip_erased, struct annal_iterator **iterator,
			     const struct annal_event **event);

#endif
