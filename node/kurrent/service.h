/* KurrentDB's gRPC API, as far as annal serves it (calls.h). */
#ifndef NODE_KURRENT_SERVICE_H
#define NODE_KURRENT_SERVICE_H

#include "node/grpc/channel.h"

extern const struct grpc_service kurrent_service;

#endif
