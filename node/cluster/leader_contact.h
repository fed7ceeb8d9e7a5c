/*
 * Whether this node hears the rest of its cluster. A node that a partition has cut off still answers local reads,
 * and to a subscriber it looks as if nothing happened. So subscribers are told (notifier_cut_off), writes do not
 * wait here for their whole time, and the log says it. It also warns when the members' clocks differ.
 * Loop thread.
 */
#ifndef NODE_CLUSTER_LEADER_CONTACT_H
#define NODE_CLUSTER_LEADER_CONTACT_H

#include <stdbool.h>

struct leader_contact;
struct node;

struct leader_contact *leader_contact_new(struct node *node);
/* Leader, role or term changed. */
void leader_contact_changed(struct leader_contact *contact);
/* Its memory goes when the loop has closed its timer. */
void leader_contact_free(struct leader_contact *contact);

#endif
