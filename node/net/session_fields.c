/* Accessors for the state that other modules keep in a session. */
#include "node/net/session_inside.h"

#include <stdio.h>

struct principal *session_principal(const struct session *session)
{
	return session->principal;
}

void session_set_principal(struct session *session, struct principal *principal)
{
	session->principal = principal;
}

struct activity *session_activity(const struct session *session)
{
	return session->activity;
}

struct session *session_next_in_activity(const struct session *session)
{
	return LIST_NEXT(session, in_activity);
}

const char *session_client_name(const struct session *session)
{
	return session->client_name;
}

uint64_t session_request_count(const struct session *session)
{
	return session->request_count;
}

void session_set_retained(struct session *session, size_t bytes)
{
	session->retained = bytes;
}

struct session_shared *session_shared(const struct session *session)
{
	return session->transport.shared;
}

struct session_usage *session_usage(struct session *session)
{
	return &session->usage;
}

struct session_expiry *session_expiry(struct session *session)
{
	return &session->expiry;
}

int64_t session_expires_ns(const struct session *session)
{
	return session->expiry.at_ns;
}

bool session_is_internal(const struct session *session)
{
	return session->usage.is_internal;
}

void session_set_http(struct session *session)
{
	session->is_http = true;
}

bool session_is_http(const struct session *session)
{
	return session->is_http;
}

void session_set_grpc(struct session *session)
{
	session->is_grpc = true;
}

bool session_is_grpc(const struct session *session)
{
	return session->is_grpc;
}

bool session_has_failed(const struct session *session)
{
	return session->failed;
}

const char *session_peer_name(const struct session *session)
{
	return session->peer_name;
}

void session_set_peer_name(struct session *session, const char *peer_name)
{
	snprintf(session->peer_name, sizeof session->peer_name, "%s", peer_name);
}

uint64_t session_own_position(const struct session *session)
{
	return session->transport.shared->own_position;
}

void session_note_own_position(struct session *session, uint64_t position)
{
	if (position > session->transport.shared->own_position)
		session->transport.shared->own_position = position;
}

uint64_t session_refused_epoch(const struct session *session)
{
	return session->refused_epoch;
}

void session_set_refused_epoch(struct session *session, uint64_t epoch)
{
	session->refused_epoch = epoch;
}

struct session_subscriptions *session_subscriptions(struct session *session)
{
	return &session->subscriptions;
}
