/* The commands that make keys and certificates, and `annald --print-connection`. */
#ifndef NODE_CONNECTION_TEXT_H
#define NODE_CONNECTION_TEXT_H

#include "base/buffer.h"
#include "base/error.h"

struct node_settings;

/* The arguments behind `--make-cluster-key`; returns the exit code. */
int make_cluster_key_command(int argc, char **argv);
/* The same for `--make-certificate`. */
int make_certificate_command(int argc, char **argv);
/*
 * annals://TOKEN@HOST:PORT,…?ca=sha256:…, and a line end. The first addresses are those of the initial members. -EINVAL
 * when there is no cluster key, or what cluster_key_read says.
 */
int connection_text(const struct node_settings *settings, struct buffer *into, struct error *error);
/* The same for KurrentDB's clients: kurrentdb://…. -EINVAL if there is a cluster key but no tls-cert-file. */
int connection_text_for_kurrent(const struct node_settings *settings, struct buffer *into,
				struct error *error);

#endif
