/*
 * user_put, user_delete, token_make, token_revoke, limit_put: changes of users and tokens
 * (docs/operations/authentication.md), on the leader.
 *
 *   look (worker): what is stored; a password is hashed ─► propose: is it still that? ─ yes ─► answered
 *        └─────────────────────────────── no ◄──────────────────────────┘
 *
 * What is stored is the last record of the stream of that name (storage/format/access_record.h). Each change holds only if
 * that stream is still at the version that the worker saw, so two changes at once never lose one. Removing an administrator
 * also requires that another one is unchanged, so two removals at once never leave none.
 */
#include "base/assert.h"
#include "base/log.h"
#include "base/tls/secret.h"
#include "node/access/access.h"
#include "node/access/account_table.h"
#include "node/access/grants.h"
#include "node/accounts/certificates.h"
#include "node/net/error_answer.h"
#include "node/request/methods.h"
#include "node/write/append_answer.h"
#include "node/write/pending_write.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define PASSWORD_BYTES_MIN 8u
/* The name, a dot, the secret in hexadecimal, and a zero. */
#define TOKEN_TEXT_BYTES (LIMIT_ACCOUNT_NAME_BYTES + 1 + SECRET_TEXT_BYTES)

enum change_kind { CHANGE_PUT, CHANGE_MAKE, CHANGE_DELETE, CHANGE_LIMITS };

#define LIMIT_UNCHANGED UINT64_MAX

struct change {
	struct pending_write write; /* first */
	enum change_kind kind;
	enum account_kind account;
	/* As asked for: these point into the request. */
	struct span name, password, grants;
	int64_t expires;
	uint64_t limits[ACCOUNT_LIMITS];
	/* By the worker. */
	int status;
	struct account_found found;
	uint8_t salt[SECRET_SALT_BYTES], secret[SECRET_BYTES];
	char token[TOKEN_TEXT_BYTES];
	bool has_secret;
	bool keeps_secret; /* the stored password is the requested one */
	uint8_t compared_salt[SECRET_SALT_BYTES];
	struct error error;
	/* What the answer will be if nothing has changed since. NULL: it is done. */
	const char *refusal;
	const char *refused_argument; /* NULL: there is none of that name */
	bool moved;
};

static struct change *change_of(struct pending_write *write)
{
	return (struct change *)write;
}

static void end_change(struct change *change)
{
	buffer_close(&change->found.record);
	write_end(&change->write);
}

/* ---- the arguments ---- */

static const char *name_key(enum account_kind kind)
{
	return kind == ACCOUNT_USER ? "user" : "token";
}

static bool get_name(struct request *request, enum account_kind kind, struct span *name)
{
	const char *key = name_key(kind), *wrong;

	if (!request_arg_str(request, key, name))
		return false;
	wrong = account_name_problem(*name);
	if (wrong != NULL && kind == ACCOUNT_TOKEN && name->size > 2 * SECRET_BYTES &&
	    memchr(name->data, '.', name->size) != NULL)
		wrong = "must be a name of at most 64 characters, not the token itself: the name "
			"is "
			"the part before the last dot";
	if (wrong != NULL)
		request_answer_invalid(request, key, "%s %s", key, wrong);
	return wrong == NULL;
}

static bool get_password(struct request *request, struct span *password)
{
	if (!request_arg_str(request, "password", password))
		return false;
	if (password->data == NULL ||
	    (password->size >= PASSWORD_BYTES_MIN && password->size <= LIMIT_PASSWORD_BYTES))
		return true;
	request_answer_invalid(request, "password", "password must be %u to %u bytes long",
			       PASSWORD_BYTES_MIN, LIMIT_PASSWORD_BYTES);
	return false;
}

static bool get_grants(struct request *request, struct span *raw)
{
	struct grants grants;
	struct error error;

	if (!arguments_find(&request->arguments, "grants", raw))
		return true;
	if (grants_parse(&grants, *raw, &error) == 0) {
		grants_close(&grants);
		return true;
	}
	request_answer_invalid(request, "grants", "%s", error.message);
	return false;
}

static bool get_expires(struct request *request, int64_t *expires)
{
	uint64_t value = 0;

	if (!request_arg_u64(request, "expires", 1, INT64_MAX, &value))
		return false;
	*expires = (int64_t)value;
	if (value == 0 || *expires > cluster_clock_ns(&request->node->clock))
		return true;
	request_answer_invalid(
		request, "expires",
		"'expires' must be a time in the future, in nanoseconds since 1970 UTC");
	return false;
}

static bool get_limits(struct change *change)
{
	struct request *request = change->write.request;
	bool has_token = arguments_given(&request->arguments, "token"), has_limit = false;

	if (has_token == arguments_given(&request->arguments, "user")) {
		request_answer_invalid(request, "user", "pass exactly one of user and token");
		return false;
	}
	change->account = has_token ? ACCOUNT_TOKEN : ACCOUNT_USER;
	for (int i = 0; i < ACCOUNT_LIMITS; i++) {
		change->limits[i] = LIMIT_UNCHANGED;
		if (!request_arg_u64(request, account_limit_names[i], 0, LIMIT_QUOTA_MAX,
				     &change->limits[i]))
			return false;
		has_limit |= change->limits[i] != LIMIT_UNCHANGED;
	}
	if (!has_limit)
		request_answer_invalid(request, "connections",
				       "pass at least one of connections, subscriptions, "
				       "events_per_second and bytes_per_second; 0 removes a limit");
	return has_limit;
}

static bool get_arguments(struct change *change)
{
	struct request *request = change->write.request;

	if (change->kind == CHANGE_LIMITS)
		return get_limits(change) && get_name(request, change->account, &change->name);
	return get_name(request, change->account, &change->name) &&
	       (change->kind != CHANGE_PUT || get_password(request, &change->password)) &&
	       (change->kind == CHANGE_DELETE || get_grants(request, &change->grants)) &&
	       (change->kind != CHANGE_MAKE || get_expires(request, &change->expires));
}

/* ---- on a worker ---- */

static int make_token(struct change *change)
{
	char text[SECRET_TEXT_BYTES];

	if (!secret_random(change->secret, SECRET_BYTES))
		return error_set(&change->error, -ENOSYS, SECRET_NO_RANDOM);
	secret_text(change->secret, text);
	snprintf(change->token, sizeof change->token, "%.*s.%s", (int)change->name.size,
		 (const char *)change->name.data, text);
	if (!secret_hash(span_of_string(change->token), change->secret))
		return error_set(&change->error, -ENOSYS, SECRET_NO_HASH);
	return 0;
}

static int hash_password(struct change *change)
{
	if (!secret_random(change->salt, sizeof change->salt))
		return error_set(&change->error, -ENOSYS, SECRET_NO_RANDOM);
	if (!secret_of_password(change->password, change->salt, change->secret))
		return error_set(&change->error, -ENOSYS, SECRET_NO_SCRYPT);
	return 0;
}

/* A new salt would end the user's sessions, so an unchanged password keeps its secret. A retry compares only a newer password. */
static void compare_password(struct change *change)
{
	const struct account *stored = &change->found.account;
	uint8_t secret[SECRET_BYTES];

	if (change->password.data == NULL || stored->deleted ||
	    stored->salt.size != SECRET_SALT_BYTES) {
		change->keeps_secret = false;
	} else if (memcmp(change->compared_salt, stored->salt.data, SECRET_SALT_BYTES) != 0) {
		memcpy(change->compared_salt, stored->salt.data, SECRET_SALT_BYTES);
		change->keeps_secret =
			secret_of_password(change->password, stored->salt.data, secret) &&
			secret_equal(span_of(secret, sizeof secret), stored->secret);
	}
}

/* Makes the secret only once, so that a retry does not hash the password again. */
static int make_secret(struct change *change)
{
	compare_password(change);
	if (change->has_secret || change->keeps_secret)
		return 0;
	change->has_secret = true;
	if (change->kind == CHANGE_MAKE)
		return make_token(change);
	return change->password.data != NULL ? hash_password(change) : 0;
}

static void on_looked(struct node_post *post);

static void run_look(struct work *work)
{
	struct change *change = change_of(write_of_work(work));

	change->status = secret_prepare(&change->error);
	if (change->status == 0)
		change->status = account_find(change->write.request->node->store, change->account,
					      change->name, &change->found, &change->error);
	if (change->status == 0)
		change->status = make_secret(change);
	write_come_back(&change->write, on_looked);
}

/* ---- the proposal ---- */

static bool removes_last_admin(const struct change *change, struct span *remaining_admin)
{
	bool takes_grant = change->kind == CHANGE_DELETE ||
			   (change->kind == CHANGE_PUT && change->grants.data != NULL &&
			    !account_grants_are_admin(change->grants));

	return takes_grant && !change->found.account.deleted &&
	       access_is_last_admin(change->write.request->node->access, change->account,
				    change->name, remaining_admin);
}

/* Sets the refusal, if there is one. Returns true if a record is to be written. */
static bool judge(struct change *change, struct span *remaining_admin)
{
	bool there = !change->found.account.deleted;

	change->refusal = change->refused_argument = NULL;
	if (removes_last_admin(change, remaining_admin)) {
		change->refusal =
			"this is the last administrator, without which the bootstrap token "
			"would have full access again; create another administrator first";
		change->refused_argument = name_key(change->account);
	} else if (change->kind == CHANGE_DELETE || change->kind == CHANGE_LIMITS) {
		change->refusal = there ? NULL : "there is no user or token with that name";
	} else if (change->kind == CHANGE_MAKE && there) {
		change->refusal = "token already exists: revoke it first, or choose another name";
		change->refused_argument = "token";
	} else if (change->grants.data == NULL && !there) {
		change->refusal =
			"grants is missing: expected a list of permissions, such as [\"reader:*\"]";
		change->refused_argument = "grants";
	} else if (change->kind == CHANGE_PUT && change->password.data == NULL && !there) {
		change->refusal = "password is missing: a new user requires a password";
		change->refused_argument = "password";
	}
	return change->refusal == NULL;
}

static struct account with_limits(const struct change *change)
{
	struct account account = change->found.account;

	account.made_by = access_client_of(change->write.request);
	for (int i = 0; i < ACCOUNT_LIMITS; i++)
		if (change->limits[i] != LIMIT_UNCHANGED)
			account.limits[i] = change->limits[i];
	return account;
}

static struct account wanted_account(const struct change *change)
{
	struct account account = {.deleted = change->kind == CHANGE_DELETE,
				  .made_by = access_client_of(change->write.request),
				  .grants = change->grants,
				  .expires = change->expires,
				  .secret_kind = change->kind == CHANGE_MAKE ? ACCOUNT_SHA256
									     : ACCOUNT_SCRYPT,
				  .secret = span_of(change->secret, SECRET_BYTES)};
	const struct account *stored = &change->found.account;

	if (change->kind == CHANGE_PUT)
		account.salt = span_of(change->salt, SECRET_SALT_BYTES);
	if (!account.deleted || change->account == ACCOUNT_TOKEN)
		memcpy(account.limits, stored->limits, sizeof account.limits);
	if (account.deleted || stored->deleted)
		return account;
	if (change->grants.data == NULL)
		account.grants = stored->grants;
	if (change->password.data == NULL || change->keeps_secret) {
		account.salt = stored->salt;
		account.secret = stored->secret;
	}
	return account;
}

static void expect_unchanged(struct buffer *item, struct span account_record)
{
	struct record record;

	if (account_record.size > 0 && record_parse(account_record, &record) == 0)
		command_item_add_expectation(item,
					     &(struct expectation){.kind = EXPECTATION_VERSION,
								   .version = record.version,
								   .stream = record.stream});
}

/* What the worker saw must still hold when this is decided. */
static void make_item(struct change *change)
{
	struct expectation expected = {.kind = EXPECTATION_VERSION,
				       .version = change->found.version};
	struct buffer *item = &change->write.item, text;
	struct record_fields fields;
	struct span remaining_admin = {0};
	uint8_t id[UUID_BYTES];
	size_t offset = command_item_begin(item);
	struct account account =
		change->kind == CHANGE_LIMITS ? with_limits(change) : wanted_account(change);

	buffer_init(&text);
	if (judge(change, &remaining_admin)) {
		account_fields(change->account, change->name, &account, id, &text, &fields);
		expected.written = true;
		expected.stream = fields.stream;
		command_item_add_expectation(item, &expected);
		expect_unchanged(item, remaining_admin);
		command_item_add_record(item, &fields);
	} else {
		system_stream_name(account_stream_prefix(change->account), change->name, &text);
		expected.stream = buffer_span(&text);
		command_item_add_expectation(item, &expected);
	}
	buffer_close(&text);
	command_item_end(item, offset);
}

static void on_looked(struct node_post *post)
{
	struct change *change = change_of(write_of_post(post));
	struct request *request = change->write.request;

	if (write_is_abandoned(&change->write)) {
		end_change(change);
		return;
	}
	if (request->node->access == NULL && !certificates_may_be_open(&request->node->settings) &&
	    change->kind != CHANGE_DELETE)
		log_warn("users",
			 "a store with accounts needs cluster-key-file or allow-plain at the next "
			 "start",
			 "node=%" PRIu64, request->node->settings.node_id);
	if (change->status != 0) {
		log_error("users", "cannot create or update a user or token", "reason=\"%s\"",
			  change->error.message);
		request_answer_error(request, STATUS_INTERNAL, "%s", change->error.message);
		end_change(change);
		return;
	}
	make_item(change);
	buffer_close(&change->found.record);
	write_propose(&change->write);
}

/* ---- the answer ---- */

static void write_refusal(struct change *change)
{
	struct buffer *answer = &change->write.answer;
	const char *argument = change->refused_argument;

	change->write.code = argument != NULL ? STATUS_INVALID_ARGUMENT : STATUS_NOT_FOUND;
	error_answer_begin(answer, 1, change->write.code, change->refusal);
	mp_write_string(answer, argument != NULL ? "argument" : "what");
	mp_write_string(answer, argument != NULL ? argument : name_key(change->account));
}

static void change_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct change *change = (struct change *)proposal;
	struct buffer *answer = &change->write.answer;

	change->write.code = outcome->code;
	change->moved = outcome->code == STATUS_WRONG_EXPECTED_VERSION;
	if (change->moved)
		return;
	if (outcome->code != STATUS_OK) {
		append_answer_error(answer, outcome, 0);
	} else if (change->refusal != NULL) {
		write_refusal(change);
	} else if (change->kind == CHANGE_MAKE) {
		mp_write_map(answer, 2);
		mp_put_string(answer, "token", change->token);
		mp_put_u64(answer, "log_position", outcome->position);
	} else {
		write_result_position(&change->write, outcome);
	}
}

static void change_done(struct proposal *proposal, enum proposal_result result)
{
	struct change *change = (struct change *)proposal;

	if (result != PROPOSAL_DECIDED || !change->moved) {
		write_done(proposal, result);
		return;
	}
	change->write.request->maybe_proposed = false; /* the attempt has changed nothing */
	buffer_clear(&change->write.item);
	write_on_worker(&change->write, run_look);
}

/* ---- the methods ---- */

static const struct {
	void (*method)(struct request *request);
	enum change_kind kind;
	enum account_kind account;
} changes[] = {
	{method_user_put, CHANGE_PUT, ACCOUNT_USER},
	{method_user_delete, CHANGE_DELETE, ACCOUNT_USER},
	{method_token_make, CHANGE_MAKE, ACCOUNT_TOKEN},
	{method_token_revoke, CHANGE_DELETE, ACCOUNT_TOKEN},
	{method_limit_put, CHANGE_LIMITS, ACCOUNT_USER},
};

static void change_begin(struct pending_write *write)
{
	struct change *change = change_of(write);
	size_t i = 0;

	while (changes[i].method != write->request->method->handle)
		i++;
	ASSERT(i < sizeof changes / sizeof changes[0]);
	change->kind = changes[i].kind;
	change->account = changes[i].account;
	if (get_arguments(change))
		write_on_worker(&change->write, run_look);
	else
		end_change(change);
}

static void begin(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct change),
		.begin = change_begin,
		.decided = change_decided,
		.done = change_done,
	};

	write_route(request, &kind);
}

void method_user_put(struct request *request)
{
	begin(request);
}

void method_user_delete(struct request *request)
{
	begin(request);
}

void method_token_make(struct request *request)
{
	begin(request);
}

void method_token_revoke(struct request *request)
{
	begin(request);
}

void method_limit_put(struct request *request)
{
	begin(request);
}
