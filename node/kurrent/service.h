/* KurrentDB's gRPC API, as far as annal serves it (calls.h). */
#ifndef NODE_KURRENT_SERVICE_H
#define NODE_KURRENT_SERVICE_H

#include "node/grpc/channel.h"

/* The release of KurrentDB whose API this is. Some clients accept only numbers here. */
#define KURRENT_API_VERSION "26.1.0"

extern const struct grpc_service kurrent_service;

#endif
