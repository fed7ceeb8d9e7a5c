#include "node/metrics/account_stats.h"

#include "node/access/access_inside.h"

#define ACCOUNTS_MAX 5000u /* in one response, so that it stays within LIMIT_TREE_VALUES */

void account_stats_take(struct account_report *report, const struct node *node,
			const struct session *session, size_t limit)
{
	const struct principal *principal = session_principal(session);

	account_report_init(report, node, limit,
			    principal != NULL && grants_have(&principal->grants, NEEDS_USERS));
}

static void write_client(struct buffer *into, const struct client_row *client)
{
	mp_write_map(into, 6);
	mp_put_str(into, "address", client->address);
	mp_put_string(into, "client", client->name);
	mp_put_u64(into, "connections", client->connections);
	mp_put_u64(into, "subscriptions", client->subscriptions);
	mp_put_u64(into, "requests_in_flight", client->requests_in_flight);
	mp_put_u64(into, "requests", client->requests);
}

static void write_account(struct buffer *into, const struct account_row *row)
{
	const struct {
		const char *key;
		uint64_t value;
	} pairs[] = {
#define X(key, field, ...) {key, row->field},
		ACCOUNT_STATS(X)
#undef X
	};
	const uint32_t count = sizeof pairs / sizeof pairs[0];

	mp_write_map(into, count + 2);
	mp_put_string(into, "account", row->name);
	for (uint32_t i = 0; i < count; i++)
		mp_put_u64(into, pairs[i].key, pairs[i].value);
	mp_put_array(into, "clients", row->client_count);
	for (uint32_t i = 0; i < row->client_count; i++)
		write_client(into, &row->clients[i]);
}

void method_account_stats(struct request *request)
{
	struct account_report report;
	struct buffer result = {0};
	uint32_t count = 0;

	account_stats_take(&report, request->node, request->session, ACCOUNTS_MAX);
	for (size_t i = 0; i < report.count; i++)
		count += report.rows[i].name != NULL;
	mp_write_map(&result, 2);
	mp_put_u64(&result, "node_id", request->node->settings.node_id);
	mp_put_array(&result, "accounts", count);
	for (size_t i = 0; i < report.count; i++)
		if (report.rows[i].name != NULL)
			write_account(&result, &report.rows[i]);
	account_report_close(&report);
	request_answer_result(request, buffer_span(&result));
	buffer_close(&result);
	request_release(request);
}
