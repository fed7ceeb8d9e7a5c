/* The status of a consumer, which `annal consumers` and `annal checkpoint` both show. */
#ifndef CLIENT_TOOL_CONSUMERS_H
#define CLIENT_TOOL_CONSUMERS_H

#include "client/tool/shared/tool.h"

/*
 * Returns an array with each checkpoint's lag, the holder of its claim (null if there is none), and the failure that the holder has
 * reported. A value that the cluster or the account cannot provide is left out. `claims_unavailable` starts as false; once a
 * request for a claim has failed, it prevents further requests, which might wait for the timeout again.
 */
json_t *consumers_as_json(struct annal_client *client, const struct annal_checkpoint_info *infos,
			  size_t count, bool *claims_unavailable);

#endif
