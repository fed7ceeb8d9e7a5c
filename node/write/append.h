/* What all appends on the node that leads share; append.c tells how one goes. */
#ifndef NODE_APPEND_H
#define NODE_APPEND_H

#include "storage/format/record.h"

struct append_service;
struct node;
struct pending_write;
struct request;
struct write_lines;

/* The argument `ack`, with which an append acknowledges events of a consumer group. */
struct append_ack {
	struct span group, lease; /* in the request's params */
	uint64_t position;        /* of the append, once it is stored */
};

enum append_ack_result {
	APPEND_ACK_STORED,
	APPEND_ACK_DUPLICATE,
	APPEND_ACK_REJECTED,
	APPEND_ACK_UNKNOWN
};

/* How an append reaches the consumer groups, which are in a later directory. */
struct append_acks {
	/* Adds the receipt to the item. Returns NULL if it rejects the request, now or later. */
	struct append_ack *(*begin)(struct request *request, struct span raw, struct buffer *item);
	/* Frees the ack. May take write->answer to send it later, which leaves that buffer empty. */
	void (*end)(struct append_ack *ack, enum append_ack_result result,
		    struct pending_write *write);
};

struct append_service *append_service_new(struct node *node);
/* No write is in flight any more: the replica has stopped, and the workers are joined. */
void append_service_free(struct append_service *service);
/* Add a record that a client has given to an item that is to be proposed now. */
void append_add_record(struct node *node, struct buffer *item, const struct record_fields *fields);
struct write_lines *append_lines(struct node *node);

#endif
