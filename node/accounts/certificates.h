/*
 * Reads the cluster key and certificates at the start, looks every 10 s whether the files have changed, and takes what is
 * in them then. Files that cannot be used are left aside: the node goes on with what it has, and says so. Warns before a
 * certificate ends, and while others could read along. Loop thread; files are read on libuv's threads.
 */
#ifndef NODE_ACCOUNTS_CERTIFICATES_H
#define NODE_ACCOUNTS_CERTIFICATES_H

#include "base/error.h"
#include <stdint.h>

#define CERTIFICATES_REMEDY                                                                        \
	"To secure the cluster, run `annald --make-cluster-key FILE`, give every node that "       \
	"cluster-key-file, and get the clients' URL from `annald --print-connection`. To leave "   \
	"it open, even after you add a key, set allow-plain = yes (ANNAL_ALLOW_PLAIN=yes)"

struct certificates;
struct node;
struct node_settings;
struct tls_identity;

struct certificates_status {
	bool insecure;             /* others than this machine may connect without encryption */
	uint64_t certificate_days; /* until the first certificate ends; 0: none, or it has ended */
	uint64_t refused;          /* how often changed files could not be used */
};

/* *identity is NULL when the settings name no cluster key. -errno, -EINVAL, -ENOSYS. */
int certificates_read(const struct node_settings *settings, struct tls_identity **identity,
		      struct error *error);
/* Returns whether the operator has asked for a node without a login, with allow-plain or KurrentDB's INSECURE. */
bool certificates_may_be_open(const struct node_settings *settings);
/* Returns -EINVAL if these settings would let other machines or users in, although the operator has not asked for that, or no one. */
int certificates_check(const struct node_settings *settings, struct error *error);
struct certificates *certificates_new(struct node *node);
/* Says in the log how clients connect, or what is wrong with that. */
void certificates_tell(struct certificates *certificates);
/* Looks at the files now. */
void certificates_look(struct certificates *certificates);
/* Waits for a look that is under way. The libuv handle closes later. */
void certificates_free(struct certificates *certificates);
void certificates_get_status(const struct certificates *certificates,
			     struct certificates_status *status);

#endif
