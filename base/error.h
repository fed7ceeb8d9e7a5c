/*
 * Operating errors: disk full, peer gone, file unreadable. A function that can meet one returns 0
 * or a negative errno-like code and has written a sentence for people into `struct error`, which
 * each caller on the way up may prefix. Answers of the protocol (wrong expected version, not
 * leader) are not errors in this sense: see answer.h. Broken invariants are not either: see
 * assert.h.
 */
#ifndef BASE_ERROR_H
#define BASE_ERROR_H

#define ERROR_MESSAGE_BYTES 512

struct error {
	char message[ERROR_MESSAGE_BYTES]; /* zero-terminated, cut if too long */
	/* What error_set was given. 0 after error_set_errno: the system has refused something, and may not the next time. */
	int code;
};

/* Write the message; return `code` (negative), so that a caller can `return error_set(...)`. */
int error_set(struct error *error, int code, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* The same, with ": " and the text of `errno_value` behind the message; returns -errno_value. */
int error_set_errno(struct error *error, int errno_value, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/*
 * Returns whether a negative errno may pass by itself, as after a fault of a disk or a shortage of a resource. A wrong path, a lack
 * of permission and bad contents last.
 */
bool error_may_pass(int status);

/* Put "<prefix>: " before the message that is there. */
void error_prefix(struct error *error, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

#endif
