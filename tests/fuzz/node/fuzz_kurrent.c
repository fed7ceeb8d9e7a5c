/*
 * A gRPC client of KurrentDB's API. The node sends only complete frames, serves another client afterward, and holds nothing once
 * the connection has ended. The input is a list of steps, each an action, a length of one byte, and that many bytes. The upper
 * bits of the action choose one of the latest calls.
 */
#include "base/format/feature_level.h"
#include "node/kurrent/calls.h"
#include "node/kurrent/service.h"
#include "tests/unit/node/grpc_client.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define TURNS 10

enum action { CALL, MESSAGE, FINISH, TURN, CANCEL, DATA, RAW, CHECK, ACTIONS };

static void step(struct grpc_client *client, uint8_t action, struct span bytes)
{
	uint32_t back = 2u * (action / ACTIONS % 4u);
	uint32_t stream_id =
		client->stream_id > back ? client->stream_id - back : client->stream_id;

	switch (action % ACTIONS) {
	case CALL:
		(void)grpc_client_call(client, bytes);
		break;
	case MESSAGE:
		grpc_client_message(client, stream_id, bytes);
		break;
	case FINISH:
		grpc_client_finish(client, stream_id);
		break;
	case TURN:
		grpc_client_turn(client);
		break;
	case CANCEL:
		grpc_client_number(client, FRAME_RESET, stream_id, 8);
		break;
	case DATA:
		grpc_client_frame(client, FRAME_DATA, 0, stream_id, bytes);
		break;
	case RAW:
		grpc_client_send(client, bytes);
		break;
	default:
		for (size_t i = 0; i <= bytes.size && !client->closed; i++)
			grpc_translation.check(client->translator);
	}
}

static void check_bystander(struct whole_node *whole)
{
	struct grpc_client client;

	grpc_client_open(&client, whole, &kurrent_service);
	uint32_t stream_id = grpc_client_call(&client, span_of_string(kurrent_features.path));

	grpc_client_message(&client, stream_id, span_of(NULL, 0));
	grpc_client_finish(&client, stream_id);
	grpc_client_turn(&client);
	ASSERT(grpc_client_count(&client, FRAME_DATA, 0, stream_id) == 1);
	grpc_client_close(&client);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct whole_node whole;
	struct grpc_client client;

	log_set_level(LOG_LEVEL_ERROR);
	whole_node_init(&whole);
	whole.has_barriers = true;
	whole.status.has_applied_term = true;
	whole.status.level = LEVEL_HIGHEST;
	grpc_client_open(&client, &whole, &kurrent_service);
	for (size_t at = 0; size - at >= 2 && size - at - 2 >= data[at + 1];
	     at += 2u + data[at + 1])
		step(&client, data[at], span_of(data + at + 2, data[at + 1]));
	for (int i = 0; i < TURNS; i++)
		grpc_client_turn(&client);
	(void)grpc_client_count(&client, FRAME_DATA, 0, 1);
	grpc_client_close(&client);
	check_bystander(&whole);
	ASSERT(whole.node.unsent_bytes == 0 && whole.input.bytes == 0);
	whole_node_close(&whole);
	return 0;
}
