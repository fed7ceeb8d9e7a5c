/*
 * The client of a forwarded request. The forwarding node names the client in `forward_by`, and the leader looks the client up in
 * its own accounts, which include every acknowledged change.
 *
 * The value is [who, fingerprint, session number]. The fingerprint is the start of the secret's stored hash, so a new secret under
 * the same name differs. The bootstrap token has 1, or 0 if the forwarding node runs with reset-login. For a session that has not
 * authenticated, the value is the session number alone (forward_origin_of). Any other value is rejected, because ignoring it would
 * skip the authorization.
 */
#include "node/access/access_inside.h"

#include "base/bytes.h"
#include "base/text.h"
#include "node/net/session.h"

struct client {
	struct span who;
	uint64_t fingerprint;
};

void access_write_client(struct buffer *into, const struct request *request)
{
	const struct principal *principal = session_principal(request->session);

	mp_write_array(into, 3);
	mp_write_string(into, principal->who);
	mp_write_u64(into, principal->is_bootstrap ? !principal->access->options.first_again
						   : bytes_le64(principal->secret));
	mp_write_u64(into, session_requests(request->session)->number);
}

enum naming : uint8_t { NAMES_NO_CLIENT, NAMES_CLIENT, NAMING_INVALID };

static enum naming read_client(const struct request *request, struct client *client)
{
	struct span raw;
	uint64_t session;

	*client = (struct client){0};
	if (!session_is_peer(request->session) ||
	    !arguments_find(&request->arguments, "forward_by", &raw))
		return NAMES_NO_CLIENT;
	MP_UNPACK(by, raw);

	if (mp_u64(by, &session))
		return NAMES_NO_CLIENT;
	return mp_str(mp_at(by, 0), &client->who) && client->who.size > 0 &&
			       mp_u64(mp_at(by, 1), &client->fingerprint)
		       ? NAMES_CLIENT
		       : NAMING_INVALID;
}

struct span access_client_of(const struct request *request)
{
	struct client client;

	if (request->session == NULL)
		return span_of(NULL, 0);
	return read_client(request, &client) == NAMES_CLIENT
		       ? client.who
		       : span_of_string(access_who(request->session));
}

static struct account_entry *find_account(const struct access *access, const struct client *client)
{
	struct account_entry *entry = account_table_find(&access->accounts, client->who);

	if (entry == NULL || entry->account.deleted ||
	    client->fingerprint != bytes_le64(entry->account.secret.data))
		return NULL;
	return entry;
}

struct account_entry *forwarded_account(const struct request *request)
{
	struct client client;

	return read_client(request, &client) == NAMES_CLIENT
		       ? find_account(request->node->access, &client)
		       : NULL;
}

bool forwarded_find_principal(struct request *request, struct principal **principal)
{
	struct access *access = request->node->access;
	const char *problem = "was revoked or deleted, or has a new secret";
	char who[ACCOUNT_WHO_BYTES];
	struct client client;
	const enum naming naming = read_client(request, &client);

	*principal = NULL;
	if (naming == NAMES_NO_CLIENT)
		return true;
	if (naming == NAMING_INVALID) {
		request_answer_invalid(
			request, "forward_by",
			"the node that forwarded this request did not identify its "
			"client; upgrade that node, or send the request to the leader");
		return false;
	}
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
