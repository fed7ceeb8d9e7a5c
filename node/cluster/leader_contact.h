/*
 * Measures how long this node has had no leader. After a few seconds it logs a warning, and writes fail at once instead of waiting.
 * Its timer also drives the stall watch (stall.h), and the warning about members whose clocks differ. Loop thread.
 */
#ifndef NODE_CLUSTER_LEADER_CONTACT_H
#define NODE_CLUSTER_LEADER_CONTACT_H

struct leader_contact;
struct node;

struct leader_contact *leader_contact_new(struct node *node);
/* Leader, role or term changed. */
void leader_contact_changed(struct leader_contact *contact);
/* Its memory goes when the loop has closed its timer. */
void leader_contact_free(struct leader_contact *contact);

#endif
