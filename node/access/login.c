/*
 * The secrets that `hello` brings, from the arguments to the session's principal:
 *
 *   access_login ─► password: hashed on a worker, because scrypt is slow ─┐
 *                ─► JWT: verified on a worker of its own ─────────────────┤
 *                ─► token, or a password that was recently correct ───────┴─► on_hashed ─► compared with the account
 *                                                                                 │ many failures from this address
 *                                                                                 └─► a second later
 *
 * A client that times out repeats its `hello`. If the same password is still being hashed, the new login shares that result.
 * Otherwise, on a busy node, the retries would queue up faster than they are hashed.
 *
 * An unknown user takes as long as a wrong password. Nobody is locked out: who knows the secret gets in, if late. But from an
 * address where many have failed, passwords are checked one at a time: it can neither guess by many connections at once, nor
 * keep the threads from checking those of others.
 */
#include "node/access/access_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/text.h"
#include "base/thread.h"
#include "base/tls/identity.h"
#include "node/access/jwt.h"
#include "node/access/providers.h"
#include "node/access/session_expiry.h"
#include "node/net/account_report.h"
#include "node/net/listener.h"
#include "node/net/session.h"

#include <ctype.h>
#include <stdio.h>

#define SET_SLOTS    16u /* the slots of `failed` that one address can use */
#define MINUTE_MS    60000
#define JWTS_WAITING 1024u
#define TOKEN_DIGITS (2 * SECRET_BYTES)

enum login_kind { LOGIN_USER, LOGIN_TOKEN, LOGIN_BOOTSTRAP, LOGIN_JWT };

struct login {
	struct work work;
	struct node_post post;
	struct access *access;
	struct request *request; /* the caller's reference; its params live as long */
	void (*then)(struct request *request);
	enum login_kind kind;
	char who[ACCOUNT_WHO_BYTES];
	char shown[ACCOUNT_WHO_BYTES]; /* `who` for logs, without anything that may be a secret */
	uint64_t address;              /* the hash of where it comes from */
	struct span secret;
	uint8_t salt[SECRET_SALT_BYTES];
	uint8_t hash[SECRET_BYTES];  /* of the secret, as accounts store it */
	bool hashed;                 /* false: OpenSSL failed */
	bool hashing;                /* submitted to a worker, whose result has not arrived yet */
	struct login *repeat;        /* the next login that waits for the same hash */
	struct providers *providers; /* a reference to those that judge a JWT, or NULL */
	struct jwt_result jwt;
	LIST_ENTRY(login) in_guesses;
	int64_t due_ms; /* of a delayed response */
	STAILQ_ENTRY(login) in_late;
};

/* ---- failures, by address ---- */

/* Without the port. */
static uint64_t address_of(const struct session *session)
{
	const char *name = session_peer_name(session), *port = strrchr(name, ':');

	return hash64(name, port != NULL ? (size_t)(port - name) : strlen(name));
}

/*
 * Returns the address's counts for this minute. A new address takes the slot of its set that has the fewest failures, so that
 * other clients' successful logins do not end a throttle.
 */
static struct failed_logins *failures_of(struct access *access, uint64_t address)
{
	struct failed_logins *set =
		&access->failed[address % (LIMIT_LOGIN_ADDRESSES / SET_SLOTS) * SET_SLOTS];
	struct failed_logins *fewest = set;
	int64_t now_ms = clock_monotonic_ms();

	for (struct failed_logins *slot = set; slot < set + SET_SLOTS; slot++) {
		if (now_ms - slot->since_ms > MINUTE_MS)
			*slot = (struct failed_logins){0};
		else if (slot->address == address)
			return slot;
		if (slot->count + slot->guesses < fewest->count + fewest->guesses)
			fewest = slot;
	}
	*fewest = (struct failed_logins){.address = address, .since_ms = now_ms};
	return fewest;
}

static bool is_late(struct access *access, uint64_t address)
{
	return failures_of(access, address)->count >= LIMIT_FAILED_LOGINS;
}

static bool may_guess(struct access *access, uint64_t address)
{
	const struct login *guess = LIST_FIRST(&access->guesses);

	while (guess != NULL && guess->address != address)
		guess = LIST_NEXT(guess, in_guesses);
	return guess == NULL || !is_late(access, address);
}

/* ---- secrets ---- */

/* Returns the account with the login's name, or NULL if there is none or it was deleted. */
static struct account_entry *account_of(const struct login *login)
{
	access_update(login->access);
	struct account_entry *entry =
		account_table_find(&login->access->accounts, span_of_string(login->who));

	return entry != NULL && !entry->account.deleted ? entry : NULL;
}

static bool is_bootstrap_token(const struct node *node, struct span token)
{
	if (node->identity == NULL)
		return span_equal_string(token, node->settings.simulated_token);
	return cluster_key_is_token(tls_identity_key(node->identity), token);
}

/* Compares with the account as it is now, since it may have changed while the password was hashed. */
static bool is_correct(const struct login *login)
{
	if (!login->hashed)
		return false;
	if (login->kind == LOGIN_BOOTSTRAP)
		return is_bootstrap_token(login->access->node, login->secret);
	const struct account_entry *entry = account_of(login);

	if (login->kind == LOGIN_JWT)
		return login->jwt.verdict == JWT_ACCEPTED && entry != NULL &&
		       span_equal(span_of(login->jwt.account->fingerprint, SECRET_BYTES),
				  entry->account.secret);
	return entry != NULL &&
	       entry->account.secret_kind ==
		       (login->kind == LOGIN_USER ? ACCOUNT_SCRYPT : ACCOUNT_SHA256) &&
	       secret_equal(span_of(login->hash, SECRET_BYTES), entry->account.secret);
}

static void hash_password(struct work *work)
{
	struct login *login = CONTAINER_OF(work, struct login, work);

	thread_give_way(); /* scrypt occupies a CPU for a long time, and appends come first */
	login->hashed = secret_of_password(login->secret, login->salt, login->hash);
	node_post(login->access->node, &login->post);
}

/* ---- the response ---- */

static void free_login(struct login *login)
{
	if (LIST_IS_LINKED(login, in_guesses))
		LIST_REMOVE(login, in_guesses);
	providers_release(login->providers);
	buffer_close(&login->jwt.subject);
	memory_free(login);
}

/* As the cluster key and token_make make them: only then does it help to ask whether the token was revoked. */
bool access_has_token_form(struct span token)
{
	size_t digits = 0;

	while (digits < token.size && isxdigit(token.data[token.size - digits - 1]))
		digits++;
	return digits >= TOKEN_DIGITS && memchr(token.data, ' ', token.size) == NULL;
}

static const char *why_not(const struct login *login)
{
	if (login->kind == LOGIN_USER)
		return "the user name or password is wrong";
	if (access_has_token_form(login->secret))
		return "there is no such token, or it was revoked";
	return "this is not a token: a token contains no spaces and ends with 64 hexadecimal "
	       "digits; to authenticate as a user, pass a name and password";
}

static void record_refusal(const struct login *login, enum status_code code)
{
	const struct session *session = login->request->session;

	log_warn("access", "authentication failed", "who=\"%s\" from=%s code=%s", login->shown,
		 session_peer_name(session), status_name(code));
	audit_login(login->access, session, login->shown, status_name(code));
}

static void refuse_jwt(const struct login *login)
{
	const struct session *session = login->request->session;
	bool has_changed = login->jwt.verdict == JWT_ACCEPTED;
	enum jwt_verdict verdict = has_changed ? JWT_NO_ACCOUNT : login->jwt.verdict;
	const char *reason = jwt_reason(verdict);
	char message[256], subject[256];

	login->access->jwt_rejections[verdict]++;
	text_copy_printable(buffer_span(&login->jwt.subject), subject, sizeof subject);
	for (char *at = subject; (at = strpbrk(at, "\"\\")) != NULL;)
		*at = '?';
	log_warn("access", "a JWT was rejected", "reason=%s subject=\"%s\" from=%s", reason,
		 subject, session_peer_name(session));
	audit_login(login->access, session, login->shown, status_name(STATUS_UNAUTHENTICATED));
	snprintf(message, sizeof message, "the JWT was rejected (%s): %s", reason,
		 has_changed ? "its account has just been changed or removed" : login->jwt.problem);
	request_answer_error_about(login->request, STATUS_UNAUTHENTICATED, message, "reason",
				   span_of_string(reason));
}

/* `why` completes "the user" or "the token"; NULL means that the secret is wrong. */
static void refuse(const struct login *login, const char *why)
{
	struct request *request = login->request;

	record_refusal(login, STATUS_UNAUTHENTICATED);
	if (why != NULL)
		request_answer_error(request, STATUS_UNAUTHENTICATED, "the %s %s",
				     login->kind == LOGIN_USER ? "user" : "token", why);
	else
		request_answer_error(request, STATUS_UNAUTHENTICATED, "%s", why_not(login));
}

/*
 * Computes a fast hash of a password, so that a program that opens many connections does not wait for scrypt each time. The hash
 * stays in memory and is salted per process.
 */
static bool hash_known(const struct access *access, struct span password,
		       uint8_t known[SECRET_BYTES])
{
	uint8_t bytes[SECRET_BYTES + LIMIT_PASSWORD_BYTES];

	ASSERT(password.size <= LIMIT_PASSWORD_BYTES);
	memcpy(bytes, access->salt, SECRET_BYTES);
	if (password.size > 0)
		memcpy(bytes + SECRET_BYTES, password.data, password.size);
	bool hashed = secret_hash(span_of(bytes, SECRET_BYTES + password.size), known);

	explicit_bzero(bytes, sizeof bytes);
	return hashed;
}

/* Returns why a correct secret is not accepted, as the end of a sentence, or NULL. */
static const char *problem_of(const struct login *login)
{
	if (login->kind == LOGIN_BOOTSTRAP) {
		access_update(login->access);
		return access_bootstrap_problem(login->access);
	}
	int64_t expires = account_of(login)->account.expires;

	return expires != 0 && expires <= cluster_clock_ns(&login->access->node->clock)
		       ? "has expired"
		       : NULL;
}

/*
 * A node that cannot confirm its accounts still admits those who must inspect it: operators while it has no quorum, and the holder
 * of the cluster key before there is an administrator. node/accounts/admission.h limits such sessions to reading the status.
 */
static bool may_inspect(const struct request *request, const struct principal *principal)
{
	return principal->is_bootstrap || (request->standing == REQUEST_NO_QUORUM &&
					   grants_have(&principal->grants, NEEDS_OPERATE));
}

/* Operators and administrators may also use half of the reserved connections. The other half stays free for nodes. */
static bool has_room(const struct login *login, const struct principal *principal)
{
	const struct access *access = login->access;
	struct listener_limits limits = listener_limits_of(access->node);
	bool privileged = grants_have(&principal->grants, NEEDS_OPERATE) ||
			  grants_have(&principal->grants, NEEDS_USERS);

	return session_shared(login->request->session)->authenticated > 0 ||
	       session_is_peer(login->request->session) ||
	       access->sessions < limits.clients + (privileged ? limits.reserved / 2 : 0);
}

/* Returns the principal of the login, or NULL after responding with an error. */
static struct principal *judge(const struct login *login)
{
	struct request *request = login->request;
	struct access *access = login->access;
	bool correct = is_correct(login);
	const char *problem = correct ? problem_of(login) : NULL;
	struct principal *principal = NULL;

	if (correct && problem == NULL)
		principal = login->kind == LOGIN_BOOTSTRAP
				    ? principal_of_bootstrap(access, login->hash)
				    : principal_of_account(access, account_of(login));
	if (request->standing != REQUEST_CONFIRMED &&
	    (principal == NULL || !may_inspect(request, principal))) {
		if (principal == NULL)
			record_refusal(login, request->standing == REQUEST_NO_QUORUM
						      ? STATUS_NO_LEADER
						      : STATUS_NOT_READY);
		access_answer_unconfirmed(request);
	} else if (principal == NULL && login->kind == LOGIN_JWT) {
		refuse_jwt(login);
	} else if (principal == NULL) {
		refuse(login, problem);
	} else if (!has_room(login, principal)) {
		account_report_rejection(access->node);
		request_answer_retry(
			request, STATUS_OVERLOADED, "connections",
			"this node has reached its connection limit (max-connections); the "
			"remaining connections are reserved for administrators and other nodes");
	} else if (!quota_rejects_connection(request, principal)) {
		return principal;
	}
	return NULL;
}

/* Returns false after responding with an error. */
static bool log_in(const struct login *login)
{
	struct request *request = login->request;

	if (!login->hashed) {
		const char *message = login->kind == LOGIN_USER ? SECRET_NO_SCRYPT : SECRET_NO_HASH;

		log_error("access", "cannot verify a password or token", "reason=\"%s\"", message);
		request_answer_error(request, STATUS_UNAUTHENTICATED, "%s", message);
		return false;
	}
	struct principal *principal = judge(login);

	if (principal == NULL)
		return false;
	principal_attach(principal, request->session);
	if (login->kind == LOGIN_JWT) {
		expiry_start(request->session, login->jwt.expires_ns,
			     buffer_span(&login->jwt.subject));
		audit_jwt_login(login->access, request->session, buffer_span(&login->jwt.subject));
	} else {
		audit_login(login->access, request->session, principal->who, NULL);
	}
	return true;
}

/* A correct password is remembered even if its request has timed out. Otherwise every retry on a busy node would time out too. */
static void remember_password(const struct login *login)
{
	if (login->kind != LOGIN_USER || login->access->stopped || !is_correct(login))
		return;
	struct principal *principal = principal_of_account(login->access, account_of(login));

	if (hash_known(login->access, login->secret, principal->known))
		principal->known_until_ms = clock_monotonic_ms() + LIMIT_LOGIN_KNOWN_MS;
}

/* Frees the login. */
static void answer(struct login *login)
{
	struct request *request = login->request;

	remember_password(login);
	if (request->session != NULL)
		session_hold(request->session, false);
	if (!request->answered && log_in(login))
		login->then(request);
	else
		request_release(request);
	free_login(login);
}

/* An outdated JWT is not a guess, and must not slow down the other clients at its address. */
static bool is_wrong_guess(const struct login *login)
{
	if (login->kind == LOGIN_JWT)
		return login->jwt.verdict == JWT_MALFORMED || login->jwt.verdict == JWT_SIGNATURE;
	return login->hashed && !is_correct(login);
}

static void on_hashed(struct login *login)
{
	struct access *access = login->access;
	struct failed_logins *failed = failures_of(access, login->address);
	bool waits = login->request->session != NULL || login->kind == LOGIN_USER;

	if (is_wrong_guess(login))
		failed->count++;
	else if (login->kind == LOGIN_USER && failed->guesses > 0)
		failed->guesses--;
	if (access->stopped || !waits || !is_late(access, login->address)) {
		answer(login);
		return;
	}
	login->due_ms = clock_monotonic_ms() + LIMIT_LOGIN_LATE_MS;
	STAILQ_INSERT_TAIL(&access->late, login, in_late);
}

static void on_password_hashed(struct node_post *post)
{
	struct login *login = CONTAINER_OF(post, struct login, post);

	login->hashing = false;
	while (login != NULL) {
		struct login *repeat = login->repeat;

		if (repeat != NULL) {
			repeat->hashed = login->hashed;
			memcpy(repeat->hash, login->hash, SECRET_BYTES);
		}
		login->access->passwords--;
		on_hashed(login);
		login = repeat;
	}
}

static struct login *take_late(struct access *access)
{
	struct login *login = STAILQ_FIRST(&access->late);

	STAILQ_REMOVE_HEAD(&access->late, in_late);
	return login;
}

void logins_answer_late(struct access *access, int64_t now_ms)
{
	while (!STAILQ_EMPTY(&access->late) && STAILQ_FIRST(&access->late)->due_ms <= now_ms)
		answer(take_late(access));
}

void logins_stop(struct access *access)
{
	while (!STAILQ_EMPTY(&access->late)) {
		struct login *login = take_late(access);

		ASSERT(login->request->answered);
		request_release(login->request);
		free_login(login);
	}
}

/*
 * Returns whether the password was recently correct, and sets the login's hash if so. An address whose last passwords were wrong
 * or are still unchecked does not get this shortcut, because it could guess as fast as it can ask.
 */
static bool is_known(struct login *login)
{
	struct failed_logins *failed = failures_of(login->access, login->address);
	const struct account_entry *entry = account_of(login);
	uint8_t known[SECRET_BYTES];

	if (failed->guesses++ >= LIMIT_FAILED_LOGINS ||
	    !hash_known(login->access, login->secret, known) || entry == NULL ||
	    entry->principal == NULL ||
	    !secret_equal(span_of(known, SECRET_BYTES),
			  span_of(entry->principal->known, SECRET_BYTES)))
		return false;
	failed->guesses--;
	memcpy(login->hash, entry->principal->secret, SECRET_BYTES);
	login->hashed = true;
	return true;
}

/* ---- JWTs ---- */

uint64_t access_jwt_rejections(const struct access *access, enum jwt_verdict verdict)
{
	return access != NULL ? access->jwt_rejections[verdict] : 0;
}

static void verify_jwt(struct work *work)
{
	struct login *login = CONTAINER_OF(work, struct login, work);
	struct node *node = login->access->node;

	jwt_verify(login->providers, login->secret, cluster_clock_ns(&node->clock), &login->jwt);
	node_post(node, &login->post);
}

static void on_jwt_verified(struct node_post *post)
{
	struct login *login = CONTAINER_OF(post, struct login, post);

	login->access->verifications--;
	login->hashed = true;
	if (login->jwt.verdict == JWT_ACCEPTED)
		memcpy(login->who, login->jwt.account->who, sizeof login->who);
	on_hashed(login);
}

/* Returns false after responding with an error. */
static bool submit_jwt(struct login *login)
{
	struct access *access = login->access;

	login->kind = LOGIN_JWT;
	snprintf(login->shown, sizeof login->shown, ACCOUNT_JWT_PREFIX);
	if (access->providers == NULL) {
		login->jwt = (struct jwt_result){.verdict = JWT_NO_ACCOUNT,
						 .problem = "this node has no providers-file"};
		refuse_jwt(login);
		return false;
	}
	if (access->verifications >= JWTS_WAITING) {
		request_answer_retry(login->request, STATUS_OVERLOADED, "logins",
				     "too many signature checks are pending; retry later");
		return false;
	}
	access->verifications++;
	login->providers = access->providers;
	login->providers->references++;
	login->work.run = verify_jwt;
	login->post.run = on_jwt_verified;
	session_hold(login->request->session, true);
	workers_submit_shared(access->verifier, &login->work);
	return true;
}

/* ---- the arguments ---- */

static bool get_secret(struct request *request, const char *name, size_t bytes_max,
		       struct span *secret)
{
	if (!request_arg_str(request, name, secret))
		return false;
	if (secret->size <= bytes_max)
		return true;
	request_answer_invalid(request, name, "parameter '%s' is too long", name);
	return false;
}

static bool get_token(struct request *request, struct span *token)
{
	return request_arg_str(request, "token", token) &&
	       get_secret(request, "token",
			  jwt_has_form(*token) ? JWT_BYTES_MAX : LIMIT_PASSWORD_BYTES, token);
}

/* A token is its name, a dot and its secret; the bootstrap token has no dot. Returns false if no account can have the name. */
static bool take_name(struct login *login, struct span user, struct span token)
{
	const uint8_t *dot = token.size > 0 ? memrchr(token.data, '.', token.size) : NULL;
	struct span name = dot != NULL ? span_of(token.data, (size_t)(dot - token.data)) : user;
	bool valid = account_name_problem(name) == NULL;

	login->kind = user.size > 0 ? LOGIN_USER : dot != NULL ? LOGIN_TOKEN : LOGIN_BOOTSTRAP;
	if (login->kind == LOGIN_BOOTSTRAP)
		snprintf(login->who, sizeof login->who, ACCOUNT_BOOTSTRAP_WHO);
	else
		account_write_who(login->kind == LOGIN_USER ? ACCOUNT_USER : ACCOUNT_TOKEN,
				  valid ? name : span_of(NULL, 0), login->who);
	memcpy(login->shown, login->who, sizeof login->shown);
	if (account_table_find(&login->access->accounts, span_of_string(login->who)) == NULL) {
		/* A password that is given as a token would otherwise be logged up to its last dot. */
		if (login->kind == LOGIN_TOKEN && !access_has_token_form(token))
			snprintf(login->shown, sizeof login->shown, "token ");
		text_mask_hex((uint8_t *)login->shown, strlen(login->shown));
	}
	return valid || login->kind == LOGIN_BOOTSTRAP;
}

/* Returns the login from the same address for which a worker is computing the same hash, or NULL. */
static struct login *find_original(const struct login *login)
{
	struct login *other;

	LIST_FOREACH (other, &login->access->guesses, in_guesses)
		if (other->hashing && other->address == login->address &&
		    strcmp(other->who, login->who) == 0 &&
		    memcmp(other->salt, login->salt, SECRET_SALT_BYTES) == 0 &&
		    secret_equal(other->secret, login->secret))
			return other;
	return NULL;
}

/* An unknown user costs the same work as a wrong password, so that timing does not reveal which users exist. */
static void submit_password(struct login *login)
{
	struct access *access = login->access;
	const struct account_entry *entry = account_of(login);

	if (entry != NULL && entry->account.salt.size == SECRET_SALT_BYTES)
		memcpy(login->salt, entry->account.salt.data, SECRET_SALT_BYTES);
	struct login *original = find_original(login);

	access->passwords++;
	LIST_INSERT_HEAD(&access->guesses, login, in_guesses);
	session_hold(login->request->session, true);
	if (original != NULL) {
		login->repeat = original->repeat;
		original->repeat = login;
		return;
	}
	login->hashing = true;
	login->work.run = hash_password;
	login->post.run = on_password_hashed;
	workers_submit_shared(access->workers, &login->work);
}

static void begin(struct request *request, void (*then)(struct request *request), struct span user,
		  struct span password, struct span token)
{
	struct access *access = request->node->access;
	struct login *login = memory_zeroed(1, sizeof *login);

	login->access = access;
	login->request = request;
	login->then = then;
	login->address = address_of(request->session);
	login->secret = user.size > 0 ? password : token;
	if (jwt_has_form(token)) {
		if (submit_jwt(login))
			return;
	} else if (!take_name(login, user, token)) {
		failures_of(access, login->address)->count++;
		refuse(login, NULL);
	} else if (login->kind != LOGIN_USER) {
		login->hashed = secret_hash(token, login->hash);
		session_hold(request->session, true);
		on_hashed(login);
		return;
	} else if (is_known(login)) {
		answer(login);
		return;
	} else if (access->passwords < LIMIT_LOGINS_WAITING && may_guess(access, login->address)) {
		submit_password(login);
		return;
	} else {
		request_answer_retry(request, STATUS_OVERLOADED, "logins",
				     "too many password checks are pending; retry later, or "
				     "authenticate with a token");
	}
	free_login(login);
	request_release(request);
}

bool login_needs_accounts(const struct request *request)
{
	struct span user = {0}, token = {0};

	(void)arguments_find_bytes(&request->arguments, "user", &user);
	(void)arguments_find_bytes(&request->arguments, "token", &token);
	if (token.size == 0)
		return user.size > 0;
	return !request->node->access->options.first_again ||
	       !is_bootstrap_token(request->node, token);
}

void access_login(struct request *request, void (*then)(struct request *request))
{
	struct span user = {0}, password = {0}, token = {0};
	bool right = get_secret(request, "user", LIMIT_ACCOUNT_NAME_BYTES, &user) &&
		     get_secret(request, "password", LIMIT_PASSWORD_BYTES, &password) &&
		     get_token(request, &token);

	ASSERT(request->session != NULL);
	if (right && user.size + token.size > 0 && request->params.size > LIMIT_LOGIN_BYTES) {
		request_answer_invalid(request, "params", "credentials must not exceed %u bytes",
				       LIMIT_LOGIN_BYTES);
		right = false;
	}
	if (right && user.size > 0 && token.size > 0) {
		request_answer_invalid(request, "token",
				       "conflicting credentials: pass either a user and password "
				       "or a token, not both");
		right = false;
	}
	if (!right)
		request_release(request);
	else if (user.size > 0 || token.size > 0)
		begin(request, then, user, password, token);
	else
		then(request);
}
