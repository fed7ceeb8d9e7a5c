/*
 * The address of a cluster: annal[s]://[TOKEN@]HOST:PORT[,…][/][?OPTION=VALUE[&…]], as annal.h specifies it.
 * Parsing touches nothing but its arguments.
 */
#ifndef CLIENT_URI_H
#define CLIENT_URI_H

#include "base/address.h"
#include "base/limits.h"
#include "client/c/annal.h"

#define URI_TEXT_BYTES  256
#define URI_TOKEN_BYTES 8192u /* the longest JWT that a node accepts */
#define URI_PATH_BYTES  1024

enum uri_read_from { URI_READ_FROM_LEADER, URI_READ_FROM_FOLLOWER, URI_READ_FROM_ANY };

struct uri {
	struct address addresses[ANNAL_NODES_MAX];
	uint32_t count;
	enum uri_read_from read_from;
	uint32_t timeout_ms;
	bool session;
	bool follow; /* also ask nodes that the cluster names */
	bool encrypted;
	char ca[URI_TEXT_BYTES]; /* "": who this machine trusts */
	char client[URI_TEXT_BYTES];
	char user[URI_TEXT_BYTES], token[URI_TOKEN_BYTES + 1],
		token_file[URI_PATH_BYTES]; /* "": none */
	char password[LIMIT_PASSWORD_BYTES + 1];
};

/* 0, or -EINVAL with a message that names what is wrong and what would be right. */
int uri_parse(const char *text, struct uri *uri, struct error *error);

/* Returns whether a password or token would reach another machine at this address unencrypted. */
bool uri_exposes_secret_to(const struct uri *uri, const struct address *address);

#endif
