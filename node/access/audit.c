#include "node/access/audit.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/hash.h"
#include "base/json/write.h"
#include "base/memory.h"
#include "base/text.h"
#include "base/time_text.h"
#include "base/uuid.h"
#include "node/access/access_inside.h"
#include "node/access/audit_about.h"
#include "node/access/session_expiry.h"
#include "node/net/session.h"
#include "node/request/methods.h"
#include <inttypes.h>
#include <stdio.h>

#define MINUTE_MS     60000
#define HOUR_MS       (UINT64_C(60) * MINUTE_MS)
#define WAITING_MAX   1000u /* entries that wait or are promised */
#define SUBJECT_BYTES 384
#define BATCH_BYTES   (256 * KIB)

_Static_assert(BATCH_BYTES + KIB <= SESSION_NODE_BYTES_MIN,
	       "every node accepts a batch and its request");

struct provisional {
	char who[ACCOUNT_WHO_BYTES]; /* request->audited_who points here */
	uint8_t id[UUID_BYTES];
	uint64_t number;
	struct buffer subject;
	int64_t time_ns; /* before the request ran */
	struct buffer entry;
	TAILQ_ENTRY(provisional) in_audit;
};

/* ---- one entry ---- */

static void write_pair(struct buffer *json, const char *name, struct span text)
{
	json_write_string(json, span_of_string(name));
	buffer_append(json, ": ", 2);
	json_write_string(json, text);
	buffer_append(json, ", ", 2);
}

static void write_subject(struct buffer *json, struct span subject)
{
	char shown[SUBJECT_BYTES];

	if (subject.size == 0)
		return;
	text_copy_name(subject, shown, sizeof shown);
	write_pair(json, "subject", span_of_string(shown));
}

/* `json` holds members, each followed by ", ". `session` is NULL for an entry that the node makes itself. */
static void write_data(const struct access *access, const struct session *session, int64_t time_ns,
		       struct buffer *json, const char *who, const char *outcome,
		       struct buffer *into)
{
	struct buffer data;
	char time[40], end[64];

	buffer_init(&data);
	buffer_append(&data, "{", 1);
	write_pair(&data, "who", span_of_string(who));
	write_pair(&data, "from",
		   span_of_string(session != NULL ? session_peer_name(session) : ""));
	buffer_append_span(&data, buffer_span(json));
	write_pair(&data, "outcome", span_of_string(outcome));
	time_text_format(time_ns, time);
	write_pair(&data, "time", span_of_string(time));
	int size =
		snprintf(end, sizeof end, "\"node\": %" PRIu64 "}", access->node->settings.node_id);

	buffer_append(&data, end, (size_t)size);
	mp_put_bin(into, "data", buffer_span(&data));
	buffer_close(&data);
}

/* Starts an entry, which write_data completes. */
static void write_head(const uint8_t id[UUID_BYTES], const char *type, struct buffer *into)
{
	mp_write_map(into, 3);
	mp_put_bin(into, "id", span_of(id, UUID_BYTES));
	mp_put_string(into, "type", type);
}

static void count_entry(struct audit_window *audit)
{
	audit->count++;
	audit->noted++;
	if (audit->wakes != NULL)
		audit->wakes(audit->wakes_arg);
}

static void add_entry(struct access *access, const struct session *session, const char *type,
		      struct buffer *json, const char *who, const char *outcome)
{
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	write_head(id, type, &access->audit.entries);
	write_data(access, session, cluster_clock_now(&access->node->clock).ns, json, who, outcome,
		   &access->audit.entries);
	count_entry(&access->audit);
}

/* ---- limits ---- */

bool audit_has_room(const struct access *access)
{
	return access->audit.count + access->audit.promised < WAITING_MAX;
}

void audit_tick(struct access *access)
{
	struct audit_window *audit = &access->audit;
	int64_t now_ms = clock_monotonic_ms();
	struct buffer json;
	char count[64];

	if (audit->since_ms != 0 && now_ms - audit->since_ms < MINUTE_MS)
		return;
	audit->since_ms = 0;
	audit->refusals = 0;
	if (audit->omitted == 0 || audit->count >= WAITING_MAX)
		return;
	snprintf(count, sizeof count, "\"about\": {\"omitted\": %" PRIu64 "}, ", audit->omitted);
	audit->omitted = 0;
	buffer_init(&json);
	buffer_append_span(&json, span_of_string(count));
	add_entry(access, NULL, "refused", &json, "", status_name(STATUS_ACCESS_DENIED));
	buffer_close(&json);
}

static void add_refusal(struct access *access, const struct session *session, const char *type,
			struct buffer *json, const char *who, const char *outcome)
{
	struct audit_window *audit = &access->audit;

	if (audit->since_ms == 0)
		audit->since_ms = clock_monotonic_ms();
	if (audit->refusals >= LIMIT_AUDIT_REFUSALS || audit->count >= WAITING_MAX) {
		audit->omitted++;
		return;
	}
	if (++audit->refusals == LIMIT_AUDIT_REFUSALS)
		write_pair(json, "note",
			   span_of_string("further refusals of this minute are only counted"));
	add_entry(access, session, type, json, who, outcome);
}

static bool was_told(struct audit_window *audit, const struct session *session, const char *who,
		     struct span subject)
{
	const char *from = session_peer_name(session), *port = strrchr(from, ':');
	int64_t now_ms = clock_monotonic_ms();
	char key[192];
	int size = snprintf(key, sizeof key, "%s %.*s", who,
			    (int)(port != NULL ? port - from : (ptrdiff_t)strlen(from)), from);
	uint64_t hash = hash64(key, (size_t)size < sizeof key ? (size_t)size : sizeof key - 1);

	if (subject.size > 0)
		hash ^= hash64(subject.data, subject.size);
	if (audit->logins.count >= LIMIT_AUDIT_LOGINS)
		map_clear(&audit->logins);
	uint64_t *due_ms = map_put(&audit->logins, span_of(&hash, sizeof hash), 0);

	if ((uint64_t)now_ms < *due_ms)
		return true;
	*due_ms = (uint64_t)now_ms + HOUR_MS;
	return false;
}

/* ---- entries ---- */

void audit_login(struct access *access, const struct session *session, const char *who,
		 const char *error)
{
	struct buffer json;

	if (error == NULL && was_told(&access->audit, session, who, span_of(NULL, 0)))
		return;
	buffer_init(&json);
	if (error != NULL)
		add_refusal(access, session, "login", &json, who, error);
	else
		add_entry(access, session, "login", &json, who, status_name(STATUS_OK));
	buffer_close(&json);
}

void audit_jwt_login(struct access *access, const struct session *session, struct span subject)
{
	char shown[SUBJECT_BYTES];
	struct buffer json = {0};

	if (was_told(&access->audit, session, access_who(session), subject))
		return;
	text_copy_name(subject, shown, sizeof shown);
	write_subject(&json, subject);
	buffer_append_string(&json, "\"about\": {\"subject\": ");
	json_write_string(&json, span_of_string(shown));
	buffer_append_string(&json, "}, ");
	add_entry(access, session, "login", &json, access_who(session), status_name(STATUS_OK));
	buffer_close(&json);
}

void audit_refusal(struct request *request, const char *who, enum status_code code)
{
	struct buffer json;

	if (request->told != NULL) /* the request has an entry of its own */
		return;
	buffer_init(&json);
	write_subject(&json, expiry_subject(request->session));
	write_pair(&json, "method", span_of_string(request->method->name));
	audit_about_write(&json, request, span_of(NULL, 0));
	add_refusal(request->node->access, request->session, "refused", &json, who,
		    status_name(code));
	buffer_close(&json);
}

void audit_stranger(struct access *access, const struct session *session, const char *method)
{
	struct buffer json = {0};

	write_pair(&json, "method", span_of_string(method));
	add_refusal(access, session, "refused", &json, "", status_name(STATUS_UNAUTHENTICATED));
	buffer_close(&json);
}

void audit_limit(struct access *access, const struct session *session, const char *who,
		 const char *limit, uint64_t value)
{
	struct buffer json = {0};
	char about[96];

	snprintf(about, sizeof about, "\"about\": {\"%s\": %" PRIu64 "}, ", limit, value);
	buffer_append_string(&json, about);
	add_refusal(access, session, "limited", &json, who, status_name(STATUS_OVERLOADED));
	buffer_close(&json);
}

/* `annal user put` first tries without a password, and prompts for one if the user is new. That attempt is not an event. */
static bool only_lacks_password(const struct request *request, struct span error)
{
	MP_UNPACK(map, error);

	return request->method->handle == method_user_put &&
	       !arguments_given(&request->arguments, "password") &&
	       mp_equals(mp_get(map, "argument"), "password");
}

static struct provisional *provisional_of(const struct request *request)
{
	return CONTAINER_OF(request->audited_who, struct provisional, who[0]);
}

static void write_request(const struct request *request, const char *outcome, struct span result,
			  struct buffer *into)
{
	struct buffer json = {0};

	write_subject(&json, buffer_span(&provisional_of(request)->subject));
	audit_about_write(&json, request, result);
	write_head(provisional_of(request)->id, request->method->name, into);
	write_data(request->node->access, request->session, provisional_of(request)->time_ns, &json,
		   request->audited_who, outcome, into);
	buffer_close(&json);
}

static void on_told(struct request *request, const char *outcome, struct span response)
{
	struct access *access = request->node->access;
	bool succeeded = strcmp(outcome, status_name(STATUS_OK)) == 0;
	struct provisional *provisional = provisional_of(request);

	ASSERT(access->audit.promised > 0);
	access->audit.promised--;
	if (succeeded || !only_lacks_password(request, response)) {
		write_request(request, outcome, succeeded ? response : span_of(NULL, 0),
			      &access->audit.entries);
		count_entry(&access->audit);
	}
	TAILQ_REMOVE(&access->audit.provisionals, provisional, in_audit);
	buffer_close(&provisional->subject);
	buffer_close(&provisional->entry);
	memory_free(provisional);
	request->audited_who = NULL;
}

/* The name and subject are copied, because the session can authenticate as someone else before the response. */
void audit_request(struct request *request)
{
	if (request->audited_who != NULL)
		return;
	struct audit_window *audit = &request->node->access->audit;
	struct provisional *provisional = memory_zeroed(1, sizeof *provisional);

	snprintf(provisional->who, sizeof provisional->who, "%s", access_who(request->session));
	buffer_append_span(&provisional->subject, expiry_subject(request->session));
	uuid7_generate(provisional->id);
	provisional->number = ++audit->begun;
	provisional->time_ns = cluster_clock_now(&request->node->clock).ns;
	TAILQ_INSERT_TAIL(&audit->provisionals, provisional, in_audit);
	audit->promised++;
	request->audited_who = provisional->who;
	request->told = on_told;
	write_request(request, "UNKNOWN", span_of(NULL, 0), &provisional->entry);
	if (audit->wakes != NULL)
		audit->wakes(audit->wakes_arg);
}

bool audit_is_unsaved(const struct request *request)
{
	const struct audit_window *audit = &request->node->access->audit;

	return audit->wakes != NULL &&
	       (request->audited_who == NULL || provisional_of(request)->number > audit->saved);
}

void audit_set_saved(struct access *access, uint64_t count)
{
	access->audit.saved = count;
}

void audit_write_provisionals(const struct access *access, struct buffer *into)
{
	const struct provisional *provisional;

	TAILQ_FOREACH (provisional, &access->audit.provisionals, in_audit) {
		mp_write_array(into, 1);
		buffer_append_span(into, buffer_span(&provisional->entry));
	}
}

void audit_follow(struct access *access, void (*wakes)(void *arg), void *arg)
{
	access->audit.wakes = wakes;
	access->audit.wakes_arg = arg;
}

const struct audit_window *audit_get(const struct access *access)
{
	return &access->audit;
}

uint32_t audit_write_batch(const struct access *access, struct span *entries, struct buffer *into)
{
	uint64_t half = access->node->settings.max_message / 2;
	size_t most = half < BATCH_BYTES ? half : BATCH_BYTES, size = 0;
	struct span rest = *entries, entry;
	uint32_t count = 0;

	while ((entry = mp_next(&rest)).size > 0 && (count == 0 || size + entry.size <= most)) {
		size += entry.size;
		count++;
	}
	ASSERT(count > 0);
	mp_write_array(into, count);
	buffer_append(into, entries->data, size);
	*entries = span_of(entries->data + size, entries->size - size);
	return count;
}

void audit_take(struct access *access, struct buffer *into)
{
	struct audit_window *audit = &access->audit;
	struct span rest = buffer_span(&audit->entries);

	if (audit->count == 0)
		return;
	audit->count -= audit_write_batch(access, &rest, into);
	buffer_consume(&audit->entries, audit->entries.size - rest.size);
}
