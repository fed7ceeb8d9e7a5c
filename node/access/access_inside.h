/* The inside of access.h, shared by the files of this folder. Loop thread, unless said otherwise. */
#ifndef NODE_ACCESS_INSIDE_H
#define NODE_ACCESS_INSIDE_H

#include "base/list.h"
#include "base/tls/secret.h"
#include "base/workers.h"
#include "node/access/access.h"
#include "node/access/account_table.h"
#include "node/access/audit.h"
#include "node/access/grants.h"
#include "node/access/quota.h"
#include "node/core/core.h"
#include "node/net/session.h"

#include <uv.h>

#define PRINCIPAL_PROBLEM_BYTES (ACCOUNT_WHO_BYTES + 128)

/* An authenticated identity. Sessions that authenticated with the same name and secret share one. */
struct principal {
	LIST_ENTRY(principal) in_access;
	struct access *access;
	struct account_entry *entry; /* NULL for the bootstrap token, and once it has ended */
	uint32_t references;         /* one for each session */
	LIST_HEAD(, seat) seats;     /* its connections, the newest first; see quota.c */
	uint32_t connections, being_closed; /* each seat counts in one of these */
	uint64_t subscriptions;
	bool is_bootstrap;
	char who[ACCOUNT_WHO_BYTES];
	uint8_t secret[SECRET_BYTES]; /* the stored hash; the principal ends when it changes */
	uint8_t known[SECRET_BYTES];  /* of a user: a fast hash of the password (login.c) */
	struct grants grants;
	uint64_t generation; /* access->generation when the permissions last changed */
	int64_t expires;     /* ns since 1970; 0: never */
	/* Why the principal is no longer valid, as a message; empty while it is valid. A principal never becomes valid again. */
	char ended[PRINCIPAL_PROBLEM_BYTES];
	int64_t known_until_ms; /* without sessions, it is kept until then */
};

static inline bool principal_has_ended(const struct principal *principal)
{
	return principal->ended[0] != '\0';
}

/* Logins that have failed, by the address that they came from. */
struct failed_logins {
	uint64_t address; /* its hash */
	int64_t since_ms;
	uint32_t count;
	uint32_t guesses; /* passwords that were not right, or are not checked yet */
};

struct login;

struct access {
	struct node *node;
	struct access_options options;
	LIST_HEAD(, principal) principals;
	struct account_table accounts;
	uint64_t generation;        /* counts changes of principals */
	uint64_t notified;          /* `generation` when options.changed was last called */
	uint32_t sessions;          /* connections that have an authenticated session */
	uint8_t salt[SECRET_BYTES]; /* of login_known; drawn at the start */
	struct workers *workers;    /* for passwords */
	uint32_t passwords;         /* that they have */
	LIST_HEAD(, login) guesses; /* logins by password that are not answered yet */
	uint64_t jwt_rejections[JWT_ACCEPTED]; /* by verdict */
	struct failed_logins failed[LIMIT_LOGIN_ADDRESSES];
	STAILQ_HEAD(, login) late;            /* in order: answers that wait */
	struct providers *providers;          /* NULL without a providers file */
	struct providers_reload *reload;      /* in progress, or NULL */
	int64_t reloaded_ms;                  /* when the last reload started; 0: one is due */
	struct workers *verifier;             /* for JWTs, which must not wait for passwords */
	uint32_t verifications;               /* that it has */
	LIST_HEAD(, session_expiry) expiring; /* the sessions with a JWT */
	int64_t next_expiry_ns;               /* no further one expires before */
	struct audit_window audit;
	uv_timer_t tick; /* answers them, and ends what has expired */
	bool stopped;
};

/* ---- access.c ---- */

/* Applies new account records to the principals. Unlike access_applied, it is safe inside any callback. */
void access_update(struct access *access);
/* Applies the new state of an entry to its principal. `arg` is the struct access. */
void access_account_changed(void *arg, struct account_entry *entry);
/* Returns why the bootstrap token is not valid, as the end of a sentence, or NULL if it is valid. */
const char *access_bootstrap_problem(const struct access *access);
/* Principals start without references, and a timer frees those that have none. `grants` is a msgpack array. */
struct principal *principal_new(struct access *access, const char *who, struct span grants);
/* Returns the principal of an account that is not deleted. */
struct principal *principal_of_account(struct access *access, struct account_entry *entry);
/* Returns the principal of the bootstrap token with this hash. */
struct principal *principal_of_bootstrap(struct access *access, const uint8_t hash[SECRET_BYTES]);
void principal_end_if_expired(struct principal *principal);
/* Makes the principal the session's identity, replacing any other. */
void principal_attach(struct principal *principal, struct session *session);

/* ---- forwarded.c ---- */

/*
 * Finds the client of a request from another node. Returns false if the client's credentials are no longer valid, after
 * responding. Otherwise sets *principal, to NULL if the request names no client whose grants are limited.
 */
bool forwarded_find_principal(struct request *request, struct principal **principal);
/* Returns the account that a request from another node names, or NULL. */
struct account_entry *forwarded_account(const struct request *request);

/* ---- providers_watch.c ---- */

/* Makes these the current providers, and takes the reference. */
void providers_install(struct access *access, struct providers *fresh);
/* Starts a reload if one is due. */
void providers_tick(struct access *access);
void providers_close(struct access *access);

/* ---- quota.c ---- */

/* Returns true if the principal has no room for the session of this `hello`, after responding. */
bool quota_rejects_connection(struct request *request, struct principal *principal);
void quota_attach(struct principal *principal, struct session *session);
void quota_detach(struct principal *principal, struct session *session);
/* Closes the newest connections after the limit was lowered. Call it periodically, outside the callbacks of sessions. */
void quota_close_excess_connections(struct principal *principal);
/* Writes to the log and the audit log, at most once per minute for each account and limit. */
void quota_report(struct access *access, struct account_entry *entry, const struct session *session,
		  enum account_limit limit);
/* Counts and reports a rejection, and fills its message. */
void quota_note_rejection(struct access *access, struct account_entry *entry,
			  const struct session *session, enum account_limit limit,
			  char message[QUOTA_MESSAGE_BYTES]);
void quota_answer(struct request *request, enum account_limit limit, const char *message,
		  uint64_t retry_after_ms);

/* ---- throttle.c ---- */

/* Applies the account's current rate limits, also to the writes that are waiting. It is safe inside any callback. */
void throttle_update(struct access *access, struct account_entry *entry);

/* ---- redact.c ---- */

/* For request->hide: writes the error without what the client may not read. Returns false if there is nothing to remove. */
bool redact_error(const struct request *request, struct span answer, struct buffer *into);

/* ---- login.c ---- */

/* Returns whether a `hello` carries credentials whose validity depends on the replicated accounts. */
bool login_needs_accounts(const struct request *request);
void logins_answer_late(struct access *access, int64_t now_ms);
void logins_stop(struct access *access);

#endif
