#include "node/access/session_expiry.h"

#include "node/access/access_inside.h"

#define REASON "expired"

void expiry_start(struct session *session, int64_t at_ns, struct span subject)
{
	struct access *access = session_principal(session)->access;
	struct session_expiry *expiry = session_expiry(session);

	ASSERT(expiry->session == NULL && at_ns > 0);
	expiry->session = session;
	expiry->at_ns = at_ns;
	buffer_append_span(&expiry->subject, subject);
	LIST_INSERT_HEAD(&access->expiring, expiry, in_access);
	if (at_ns < access->next_expiry_ns)
		access->next_expiry_ns = at_ns;
}

void expiry_stop(struct session *session)
{
	struct session_expiry *expiry = session_expiry(session);

	if (expiry->session != NULL)
		LIST_REMOVE(expiry, in_access);
	expiry->session = NULL;
	expiry->at_ns = 0;
	buffer_close(&expiry->subject);
}

struct span expiry_subject(const struct session *session)
{
	if (session == NULL)
		return span_of(NULL, 0);
	return buffer_span(&session_expiry((struct session *)(uintptr_t)session)->subject);
}

bool expiry_share_identity(struct session *internal, const struct session *from)
{
	if (session_expires_ns(from) == 0)
		return false;
	principal_attach(session_principal(from), internal);
	buffer_append_span(&session_expiry(internal)->subject, expiry_subject(from));
	return true;
}

static bool is_kept(const struct session *session)
{
	const struct account_entry *entry = session_principal(session)->entry;

	return entry != NULL && entry->keeps_sessions;
}

bool expiry_has_passed(const struct session *session)
{
	int64_t at_ns = session_expires_ns(session);

	return at_ns != 0 && !is_kept(session) &&
	       at_ns <= cluster_clock_ns(&session_principal(session)->access->node->clock);
}

/* A backup holds its first request until it ends. It cannot continue on another connection, and may take longer than any token lasts. */
static bool is_running_backup(const struct request *request)
{
	return request->left != NULL && request->method->handle == method_backup_read;
}

static bool has_running_backup(const struct session *session)
{
	const struct request *request;

	LIST_FOREACH (request, &session_requests((struct session *)(uintptr_t)session)->answered,
		      in_session)
		if (is_running_backup(request))
			return true;
	return false;
}

/* A request with an offset cannot start a backup. Its response may be sent just after the backup has ended. */
static bool continues_backup(const struct request *request)
{
	uint64_t offset = 0;

	if (request->method->handle != method_backup_read)
		return false;
	(void)arguments_find_u64(&request->arguments, "offset", &offset);
	return offset > 0 || is_running_backup(request);
}

bool expiry_is_complete(const struct session *session)
{
	return expiry_has_passed(session) && session_requests_in_flight(session) == 0 &&
	       !has_running_backup(session);
}

bool expiry_needs_login(const struct session *session)
{
	return session_expires_ns(session) != 0 &&
	       (principal_has_ended(session_principal(session)) || expiry_is_complete(session));
}

static void respond_expired(struct request *request)
{
	request->withhold = NULL;
	if (request->maybe_proposed && request->expired != NULL)
		request->expired(request);
	else
		request_answer_retry(request, STATUS_OVERLOADED, REASON, EXPIRY_MESSAGE);
}

bool expiry_rejects(struct request *request)
{
	if (!expiry_has_passed(request->session) || request->method->needs == NEEDS_NOTHING ||
	    continues_backup(request))
		return false;
	respond_expired(request);
	return true;
}

void expiry_update(struct access *access)
{
	if (LIST_EMPTY(&access->expiring))
		return;
	int64_t now_ns = cluster_clock_ns(&access->node->clock);
	const struct session_expiry *expiry;

	if (now_ns < access->next_expiry_ns)
		return;
	access->next_expiry_ns = INT64_MAX;
	LIST_FOREACH (expiry, &access->expiring, in_access) {
		if (expiry->at_ns > now_ns && expiry->at_ns < access->next_expiry_ns)
			access->next_expiry_ns = expiry->at_ns;
		if (expiry->at_ns <= now_ns && !is_kept(expiry->session) &&
		    !LIST_EMPTY(session_subscriptions(expiry->session)))
			access->generation++;
	}
}

/* Ends the requests whose responses would be withheld anyway, such as long polls. */
static void end_waiting_reads(struct session *session)
{
	struct request *request = LIST_FIRST(&session_requests(session)->waiting);

	while (request != NULL) {
		if (request->withhold == NULL || continues_backup(request)) {
			request = LIST_NEXT(request, in_session);
			continue;
		}
		request_hold(request);
		respond_expired(request);
		if (request->ended != NULL)
			request->ended(request);
		request_release(request);
		request = LIST_FIRST(&session_requests(session)->waiting);
	}
}

void expiry_tick(struct access *access)
{
	struct session_expiry *expiry;

	access->next_expiry_ns = 0; /* the clock may have gone back */
	access_applied(access);
	/* A session that fails is freed in a later turn, so the list does not change here. */
	LIST_FOREACH (expiry, &access->expiring, in_access) {
		if (!expiry_has_passed(expiry->session))
			continue;
		end_waiting_reads(expiry->session);
		if (!expiry->stays_open && expiry_is_complete(expiry->session))
			session_fail_for(expiry->session, STATUS_OVERLOADED, REASON,
					 EXPIRY_MESSAGE);
	}
}
