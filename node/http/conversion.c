#include "node/http/conversion.h"

#include "base/container_of.h"
#include "base/memory.h"

static void convert(struct offload *job)
{
	struct conversion *conversion = CONTAINER_OF(job, struct conversion, job);

	conversion->is_valid =
		json_params_write(&conversion->params, buffer_span(&conversion->json),
				  conversion->depth_max, conversion->problem);
}

static void on_converted(struct offload *job)
{
	struct conversion *conversion = CONTAINER_OF(job, struct conversion, job);

	conversion->is_done = true;
	conversion->on_done(conversion->arg);
}

static void destroy(struct offload *job)
{
	struct conversion *conversion = CONTAINER_OF(job, struct conversion, job);

	buffer_close(&conversion->json);
	buffer_close(&conversion->params);
	memory_free(conversion);
}

struct conversion *conversion_start(struct node *node, struct buffer *json, uint32_t depth_max,
				    void (*on_done)(void *arg), void *arg)
{
	struct conversion *conversion = memory_alloc(sizeof *conversion);

	*conversion = (struct conversion){
		.job = {.run = convert, .done = on_converted, .destroy = destroy},
		.json = *json,
		.depth_max = depth_max,
		.on_done = on_done,
		.arg = arg};
	buffer_init(json);
	offload_start(node, &conversion->job);
	return conversion;
}

void conversion_free(struct conversion *conversion)
{
	if (conversion != NULL)
		offload_free(&conversion->job);
}
