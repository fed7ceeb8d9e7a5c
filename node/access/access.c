/* Principals: who has authenticated, and their permissions according to the account records that this node has applied. */
#include "node/access/access_inside.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/tls/identity.h"
#include "node/access/session_expiry.h"
#include "node/net/session.h"

#include <stdio.h>

#define TICK_MS 250

/* ---- principals ---- */

static void mark_changed(struct principal *principal)
{
	principal->generation = ++principal->access->generation;
}

static void detach_from_account(struct principal *principal)
{
	if (principal->entry != NULL)
		principal->entry->principal = NULL;
	principal->entry = NULL;
}

static void end_principal(struct principal *principal, const char *why)
{
	snprintf(principal->ended, sizeof principal->ended, "%s %s", principal->who, why);
	grants_close(&principal->grants);
	detach_from_account(principal);
	mark_changed(principal);
}

static void set_grants(struct principal *principal, struct span grants)
{
	struct error error;

	grants_close(&principal->grants);
	if (grants_parse(&principal->grants, grants, &error) == 0)
		return;
	log_error("access",
		  "an account was disabled on this node because it has grants that this version of "
		  "annald does not support",
		  "who=\"%s\" reason=\"%s\"", principal->who, error.message);
	end_principal(principal, "has grants that this version does not support");
}

struct principal *principal_new(struct access *access, const char *who, struct span grants)
{
	struct principal *principal = memory_zeroed(1, sizeof *principal);

	principal->access = access;
	snprintf(principal->who, sizeof principal->who, "%s", who);
	set_grants(principal, grants);
	LIST_INSERT_HEAD(&access->principals, principal, in_access);
	return principal;
}

struct principal *principal_of_account(struct access *access, struct account_entry *entry)
{
	const struct account *account = &entry->account;

	if (entry->principal != NULL)
		return entry->principal;
	struct principal *principal = principal_new(access, entry->who, account->grants);

	ASSERT(!account->deleted && account->secret.size == SECRET_BYTES);
	memcpy(principal->secret, account->secret.data, SECRET_BYTES);
	principal->expires = account->expires;
	if (!principal_has_ended(principal)) {
		principal->entry = entry;
		entry->principal = principal;
		throttle_update(access, entry);
	}
	return principal;
}

struct principal *principal_of_bootstrap(struct access *access, const uint8_t hash[SECRET_BYTES])
{
	struct principal *principal;

	for (principal = LIST_FIRST(&access->principals); principal != NULL;
	     principal = LIST_NEXT(principal, in_access))
		if (principal->is_bootstrap && !principal_has_ended(principal) &&
		    memcmp(principal->secret, hash, SECRET_BYTES) == 0)
			return principal;
	struct buffer grants = {0};

	mp_write_array(&grants, 1);
	mp_write_string(&grants, "admin");
	principal = principal_new(access, ACCOUNT_BOOTSTRAP_WHO, buffer_span(&grants));
	buffer_close(&grants);
	principal->is_bootstrap = true;
	memcpy(principal->secret, hash, SECRET_BYTES);
	return principal;
}

void principal_attach(struct principal *principal, struct session *session)
{
	access_end_session(session);
	principal->references++;
	principal->access->sessions += session_shared(session)->authenticated++ == 0;
	session_set_principal(session, principal);
	session_set_activity(session, activity_of_account(&principal->access->node->activities,
							  span_of_string(principal->who)));
	quota_attach(principal, session);
	/* The session may have requests or subscriptions that another identity started. */
	if (!LIST_EMPTY(session_subscriptions(session)) || session_requests_in_flight(session) > 1)
		mark_changed(principal);
}

void access_end_session(struct session *session)
{
	struct principal *principal = session_principal(session);

	if (principal == NULL)
		return;
	ASSERT(principal->references > 0);
	quota_detach(principal, session);
	expiry_stop(session);
	session_set_principal(session, NULL);
	session_set_activity(session, NULL);
	principal->references--;
	principal->access->sessions -= --session_shared(session)->authenticated == 0;
}

static void free_unused_principals(struct access *access, int64_t now_ms)
{
	struct principal *next;

	for (struct principal *principal = LIST_FIRST(&access->principals); principal != NULL;
	     principal = next) {
		next = LIST_NEXT(principal, in_access);
		if (principal->references > 0 ||
		    (!principal_has_ended(principal) && principal->known_until_ms > now_ms))
			continue;
		LIST_REMOVE(principal, in_access);
		detach_from_account(principal);
		grants_close(&principal->grants);
		memory_free(principal);
	}
}

/* ---- changes of accounts ---- */

const char *access_bootstrap_problem(const struct access *access)
{
	if (access->options.first_again || access->accounts.admin_count == 0)
		return NULL;
	return "is disabled because there is an administrator: authenticate as an administrator, "
	       "or start the node with --reset-login";
}

bool access_is_last_admin(struct access *access, enum account_kind kind, struct span name,
			  struct span *remaining)
{
	char who[ACCOUNT_WHO_BYTES];

	if (access == NULL || access->options.first_again)
		return false;
	access_applied(access);
	account_write_who(kind, name, who);
	const struct account_entry *entry =
		account_table_find(&access->accounts, span_of_string(who));

	if (entry == NULL || !entry->is_admin)
		return false;
	const struct account_entry *other = account_table_other_admin(&access->accounts, entry);

	if (other != NULL)
		*remaining = buffer_span(&other->record);
	return other == NULL;
}

static void end_bootstrap_principals(struct access *access)
{
	const char *problem = access_bootstrap_problem(access);

	for (struct principal *principal = LIST_FIRST(&access->principals);
	     problem != NULL && principal != NULL; principal = LIST_NEXT(principal, in_access))
		if (principal->is_bootstrap && !principal_has_ended(principal))
			end_principal(principal, problem);
}

void access_account_changed(void *arg, struct account_entry *entry)
{
	const struct account *account = &entry->account;
	struct principal *principal = entry->principal;

	throttle_update(arg, entry);
	if (entry->is_admin)
		end_bootstrap_principals(arg);
	if (principal == NULL)
		return;
	if (account->deleted) {
		end_principal(principal, "was revoked or deleted");
	} else if (!span_equal(account->secret, span_of(principal->secret, SECRET_BYTES))) {
		end_principal(principal,
			      span_extends(span_of_string(entry->who), ACCOUNT_JWT_PREFIX)
				      ? "has a new rule, issuer or audience: authenticate again"
				      : "has a new secret: authenticate again with the new secret");
	} else {
		principal->expires = account->expires;
		set_grants(principal, account->grants);
		mark_changed(principal);
	}
}

void access_update(struct access *access)
{
	account_table_update(&access->accounts, access_account_changed, access);
}

void access_applied(struct access *access)
{
	if (access == NULL || access->stopped)
		return;
	access_update(access);
	expiry_update(access);
	/* Ending a subscription can respond to a request, which can apply further records. */
	while (access->notified != access->generation) {
		uint64_t generation = access->generation;

		if (access->options.changed != NULL)
			access->options.changed(access->node);
		access->notified = generation;
	}
}

bool access_has_changed(const struct session *session)
{
	const struct principal *principal = session_principal(session);

	return principal != NULL && principal->generation > principal->access->notified;
}

uint64_t access_position(struct access *access)
{
	access_update(access);
	return access->accounts.position;
}

/* ---- time ---- */

void principal_end_if_expired(struct principal *principal)
{
	if (principal->expires != 0 && !principal_has_ended(principal) &&
	    principal->expires <= cluster_clock_ns(&principal->access->node->clock))
		end_principal(principal, "has expired");
}

static void end_if_key_was_replaced(struct principal *principal)
{
	const struct tls_identity *identity = principal->access->node->identity;

	if (principal->is_bootstrap && !principal_has_ended(principal) && identity != NULL &&
	    !cluster_key_is_token_hash(tls_identity_key(identity), principal->secret))
		end_principal(principal, "belongs to a cluster key that was replaced");
}

static void on_tick(uv_timer_t *timer)
{
	struct access *access = CONTAINER_OF(timer, struct access, tick);

	for (struct principal *principal = LIST_FIRST(&access->principals); principal != NULL;
	     principal = LIST_NEXT(principal, in_access)) {
		principal_end_if_expired(principal);
		end_if_key_was_replaced(principal);
		quota_close_excess_connections(principal);
	}
	providers_tick(access);
	expiry_tick(access);
	access_applied(access);
	logins_answer_late(access, clock_monotonic_ms());
	free_unused_principals(access, clock_monotonic_ms());
	audit_tick(access);
}

/* ---- lifecycle ---- */

int access_new(struct access **access, struct node *node, const struct access_options *options,
	       struct error *error)
{
	int status = secret_prepare(error);

	if (status != 0)
		return status;
	struct access *made = memory_zeroed(1, sizeof *made);

	if (!secret_random(made->salt, sizeof made->salt)) {
		memory_free(made);
		return error_set(error, -ENOSYS, SECRET_NO_RANDOM);
	}
	status = account_table_init(&made->accounts, node->store, error);
	if (status != 0) {
		account_table_close(&made->accounts);
		memory_free(made);
		return status;
	}
	made->node = node;
	made->options = *options;
	STAILQ_INIT(&made->late);
	TAILQ_INIT(&made->audit.provisionals);
	made->workers = workers_new(LIMIT_LOGIN_THREADS, "annal-login");
	if (options->providers != NULL) {
		made->verifier = workers_new(1, "annal-jwt");
		providers_install(made, options->providers);
	}
	uv_timer_init(node->loop, &made->tick);
	uv_timer_start(&made->tick, on_tick, TICK_MS, TICK_MS);
	*access = made;
	return 0;
}

void access_stop(struct access *access)
{
	if (access == NULL)
		return;
	access->stopped = true;
	workers_free(access->workers);
	access->workers = NULL;
	if (access->verifier != NULL)
		workers_free(access->verifier);
}

void access_free(struct access *access)
{
	if (access == NULL)
		return;
	ASSERT(access->stopped);
	logins_stop(access);
	buffer_close(&access->audit.entries);
	map_close(&access->audit.logins);
	free_unused_principals(access, INT64_MAX);
	ASSERT(LIST_EMPTY(&access->principals));
	account_table_close(&access->accounts);
	providers_close(access);
	activities_release_accounts(&access->node->activities);
	node_free_with_timer(access, &access->tick);
}

bool access_is_stranger(const struct access *access, const struct session *session)
{
	const struct principal *principal = session_principal(session);

	return !access->options.open && !session_is_peer(session) &&
	       (principal == NULL || principal_has_ended(principal) || expiry_is_complete(session));
}

const char *access_who(const struct session *session)
{
	const struct principal *principal = session_principal(session);

	return principal != NULL ? principal->who : "";
}
