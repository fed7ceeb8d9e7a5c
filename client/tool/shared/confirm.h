/* Confirmation of destructive commands. Questions go to stderr, and the reply comes from stdin. */
#ifndef CLIENT_TOOL_CONFIRM_H
#define CLIENT_TOOL_CONFIRM_H

/* Returns true if a person can both see a question and reply to it: stdin and stderr are terminals. */
bool tool_is_interactive(void);
/* Asks the question. Returns true only if the reply is "yes" or "y". */
bool tool_confirm(const char *question);

#endif
