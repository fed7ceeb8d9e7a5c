/*
 * The client of a forwarded request. The forwarding node names the client in `forward_by`, and the leader looks the client up in
 * its own accounts, which include every acknowledged change.
 *
 *   [who, fingerprint]   the fingerprint is the start of the secret's stored hash, so a new secret under the same name differs.
 *                        The bootstrap token has 1, or 0 if the forwarding node runs with reset-login.
 *                        From release 1.1 on, the number of the session follows (forward_origin_of).
 *   who                  sent below LEVEL_SCOPES with changes of accounts; only the name can be checked
 */
#include "node/access/access_inside.h"

#include "base/bytes.h"
#include "base/format/feature_level.h"
#include "base/text.h"
#include "node/net/session.h"

struct client {
	struct span who;
	bool has_fingerprint;
	uint64_t fingerprint;
};

void access_write_client(struct buffer *into, const struct request *request)
{
	const struct principal *principal = session_principal(request->session);

	if (request->method->needs == NEEDS_USERS &&
	    store_level(request->node->store) < LEVEL_SCOPES) {
		mp_write_string(into, principal->who);
		return;
	}
	mp_write_array(into, 3);
	mp_write_string(into, principal->who);
	mp_write_u64(into, principal->is_bootstrap ? !principal->access->options.first_again
						   : bytes_le64(principal->secret));
	mp_write_u64(into, session_requests(request->session)->number);
}

static bool read_client(const struct request *request, struct client *client)
{
	struct span raw;

	*client = (struct client){0};
	if (!session_is_peer(request->session) ||
	    !arguments_find(&request->arguments, "forward_by", &raw))
		return false;
	MP_UNPACK(by, raw);

	client->has_fingerprint = mp_is(by, MSGPACK_OBJECT_ARRAY);
	return mp_str(client->has_fingerprint ? mp_at(by, 0) : by, &client->who) &&
	       client->who.size > 0 &&
	       (!client->has_fingerprint || mp_u64(mp_at(by, 1), &client->fingerprint));
}

struct span access_client_of(const struct request *request)
{
	struct client client;

	if (request->session == NULL)
		return span_of(NULL, 0);
	return read_client(request, &client) ? client.who
					     : span_of_string(access_who(request->session));
}

static struct account_entry *find_account(const struct access *access, const struct client *client)
{
	struct account_entry *entry = account_table_find(&access->accounts, client->who);

	if (entry == NULL || entry->account.deleted ||
	    (client->has_fingerprint &&
	     client->fingerprint != bytes_le64(entry->account.secret.data)))
		return NULL;
	return entry;
}

struct account_entry *forwarded_account(const struct request *request)
{
	struct client client;

	return read_client(request, &client) ? find_account(request->node->access, &client) : NULL;
}

bool forwarded_find_principal(struct request *request, struct principal **principal)
{
	struct access *access = request->node->access;
	const char *problem = "was revoked or deleted, or has a new secret";
	char who[ACCOUNT_WHO_BYTES];
	struct client client;

	*principal = NULL;
	if (!read_client(request, &client))
		return true;
	if (span_equal_string(client.who, ACCOUNT_BOOTSTRAP_WHO)) {
		problem = client.fingerprint != 0 ? access_bootstrap_problem(access) : NULL;
		if (problem == NULL)
			return true;
	} else {
		struct account_entry *entry = find_account(access, &client);

		if (entry != NULL) {
			*principal = principal_of_account(access, entry);
			return true;
		}
	}
	/* Nodes reload their files at different times. Once they agree, a retry gets the final decision. */
	if (span_extends(client.who, ACCOUNT_JWT_PREFIX)) {
		request_answer_retry(request, STATUS_OVERLOADED, "no_account",
				     "the leader's providers file lacks this account, or has "
				     "another rule for it; give every node the same providers file "
				     "and key files");
		return false;
	}
	text_copy_printable(client.who, who, sizeof who);
	audit_refusal(request, who, STATUS_UNAUTHENTICATED);
	request_answer_error(request, STATUS_UNAUTHENTICATED, "%s %s", who, problem);
	return false;
}
