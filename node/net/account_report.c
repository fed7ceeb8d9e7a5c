#include "node/net/account_report.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/net/session.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define WARN_AGAIN_MS 10000

enum { ROW_ANONYMOUS, ROW_USERS, ROW_OTHER, ROW_FIRST_ACCOUNT };
static const char *const sum_names[] = {"(anonymous)", "(users)", "(other)"};

struct listed_session {
	size_t row;
	struct span address;
	struct session *session;
};

/* Returns the activity's row, and names it. Only the names of users have no prefix, such as "token ". */
static size_t find_row(struct account_report *report, const struct activity *activity,
		       bool names_users)
{
	size_t row = ROW_FIRST_ACCOUNT + activity->number - 1;

	if (activity->number == 0)
		row = ROW_ANONYMOUS;
	else if (!names_users && strchr(activity->who, ' ') == NULL)
		row = ROW_USERS;
	else if (row >= report->count)
		row = ROW_OTHER;
	report->rows[row].name = row < ROW_FIRST_ACCOUNT ? sum_names[row] : activity->who;
	return row;
}

/* Removes the port. An address that a proxy has reported may have none. */
static struct span address_of(const struct session *session)
{
	const char *name = session_peer_name(session), *colon = strrchr(name, ':');
	bool has_port = colon != NULL && (colon == strchr(name, ':') || colon[-1] == ']');

	return has_port ? span_of(name, (size_t)(colon - name)) : span_of_string(name);
}

static int compare_clients(const struct listed_session *a, const struct listed_session *b)
{
	if (a->row != b->row)
		return a->row < b->row ? -1 : 1;
	int order = span_compare(a->address, b->address);

	return order != 0
		       ? order
		       : strcmp(session_client_name(a->session), session_client_name(b->session));
}

/* Sorts by client, and then by connection, because an HTTP/2 connection has several sessions. */
static int compare_connections(const void *left, const void *right)
{
	const struct listed_session *a = left, *b = right;
	uintptr_t of_a = (uintptr_t)session_shared(a->session),
		  of_b = (uintptr_t)session_shared(b->session);
	int order = compare_clients(a, b);

	return order != 0 ? order : (of_a > of_b) - (of_a < of_b);
}

static bool is_busier(const struct client_row *a, const struct client_row *b)
{
	uint64_t of_a = a->connections + a->subscriptions + a->requests_in_flight;
	uint64_t of_b = b->connections + b->subscriptions + b->requests_in_flight;

	return of_a != of_b ? of_a > of_b : a->requests > b->requests;
}

static void add_client(struct account_row *row, struct client_row client)
{
	row->connections += client.connections;
	row->subscriptions += client.subscriptions;
	for (uint32_t i = 0; i < row->client_count; i++)
		if (is_busier(&client, &row->clients[i])) {
			struct client_row displaced = row->clients[i];

			row->clients[i] = client;
			client = displaced;
		}
	if (row->client_count < ACCOUNT_REPORT_CLIENTS)
		row->clients[row->client_count++] = client;
}

static void add_sessions(struct account_report *report, struct listed_session *list, size_t count)
{
	struct client_row client = {0};

	qsort(list, count, sizeof *list, compare_connections);
	for (size_t i = 0; i < count; i++) {
		struct session *session = list[i].session;

		client.connections += i == 0 || compare_connections(&list[i - 1], &list[i]) != 0;
		client.subscriptions += session_usage(session)->subscriptions;
		client.requests_in_flight += session_requests_in_flight(session);
		client.requests += session_request_count(session);
		if (i + 1 < count && compare_clients(&list[i], &list[i + 1]) == 0)
			continue;
		client.address = list[i].address;
		client.name = session_client_name(session);
		add_client(&report->rows[list[i].row], client);
		client = (struct client_row){0};
	}
}

void account_report_init(struct account_report *report, const struct node *node, size_t limit,
			 bool names_users)
{
	size_t accounts = node->activities.accounts.count;
	const struct activity *activity;
	struct buffer list = {0};

	report->count = ROW_FIRST_ACCOUNT + (accounts < limit ? accounts : limit);
	report->rows = memory_zeroed(report->count, sizeof *report->rows);
	report->rows[ROW_ANONYMOUS].name = sum_names[ROW_ANONYMOUS];
	report->rows[ROW_ANONYMOUS].used = node->activities.departed;
	LIST_FOREACH (activity, &node->activities.all, in_all) {
		size_t index = find_row(report, activity, names_users);
		struct account_row *row = &report->rows[index];

		activity_counters_add(&row->used, &activity->used);
		row->writes_waiting += activity->writes_waiting;
		row->unsent_bytes += activity->output_bytes;
		for (struct session *session = LIST_FIRST(&activity->sessions); session != NULL;
		     session = session_next_in_activity(session)) {
			const struct listed_session listed = {index, address_of(session), session};

			if (!session_is_internal(session) && !session_serves_node(session) &&
			    !session_is_peer(session))
				buffer_append(&list, &listed, sizeof listed);
		}
	}
	if (list.size > 0)
		add_sessions(report, (void *)list.data, list.size / sizeof(struct listed_session));
	buffer_close(&list);
}

void account_report_close(struct account_report *report)
{
	memory_free(report->rows);
	*report = (struct account_report){0};
}

void account_report_rejection(struct node *node)
{
	static _Thread_local int64_t
		warn_again_ms; /* like the log's own rate limit, it is not kept per node */
	struct account_report report;

	node->counters->connections_refused++;
	if (clock_monotonic_ms() < warn_again_ms)
		return;
	warn_again_ms = clock_monotonic_ms() + WARN_AGAIN_MS;
	account_report_init(&report, node, SIZE_MAX, true);
	const struct account_row *most = &report.rows[0];

	for (size_t i = 1; i < report.count; i++)
		if (report.rows[i].connections > most->connections)
			most = &report.rows[i];
	bool is_known = most->client_count > 0;
	struct span address = is_known ? most->clients[0].address : span_of_string("unknown");

	log_warn("listener", "rejecting connections: max-connections has been reached",
		 "max=%" PRIu64 " account=\"%s\" holds=%" PRIu64 " from=%.*s client=\"%s\"",
		 node->settings.max_connections, is_known ? most->name : "", most->connections,
		 (int)address.size, (const char *)address.data,
		 is_known ? most->clients[0].name : "");
	account_report_close(&report);
}
