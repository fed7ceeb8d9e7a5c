/* Claims of consumers, and checkpoints that go forwards alone or are waited for. */
#include "client/c/client.h"

#include "client/c/require.h"

static struct call *begin(struct annal_client *client, const char *method, const char *consumer,
			  const char *holder, uint32_t pairs)
{
	if (consumer == NULL || holder == NULL) {
		client_fail(client, ANNAL_INVALID_ARGUMENT,
			    "%s: both a consumer name and a claim holder name are required",
			    method);
		return NULL;
	}
	/* Done twice, it is renewed. */
	struct call *call = call_new_write(client, true);

	if (call == NULL)
		return NULL;
	wire_request_begin(&call->request, method, pairs, true);
	wire_write_text(&call->request.bytes, "consumer", consumer);
	wire_write_text(&call->request.bytes, "holder", holder);
	return call;
}

struct claim_options {
	const struct annal_query *query; /* NULL: none */
	bool at_end, skips, narrows;
};

static enum annal_code acquire(struct annal_client *client, const char *consumer,
			       const char *holder, uint32_t ttl_ms, struct claim_options options,
			       struct annal_claim *claim)
{
	struct call *call = begin(client, "claim", consumer, holder,
				  3u + options.at_end + options.skips + options.narrows +
					  (options.query != NULL));
	struct annal_claim decoded = {0};
	struct span answer;
	const struct decode_field fields[] = {{"epoch", DECODE_U64, &decoded.epoch},
					      {"position", DECODE_U64, &decoded.position},
					      {"expires", DECODE_I64, &decoded.expires_ns}};

	if (call == NULL)
		return client->error.public.code;
	wire_write_number(&call->request.bytes, "ttl_ms", ttl_ms);
	if (options.at_end)
		mp_put_bool(&call->request.bytes, "at_end", true);
	if (options.skips)
		wire_write_text(&call->request.bytes, "widen", "skip");
	if (options.narrows)
		mp_put_bool(&call->request.bytes, "narrow", true);
	if (options.query != NULL) {
		mp_write_string(&call->request.bytes, "query");
		wire_write_query(&call->request.bytes, options.query);
	}
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields) || decoded.epoch == 0)
		return call_bad_answer(client, "claim");
	client_observe(client, decoded.epoch);
	*claim = decoded;
	return ANNAL_OK;
}

enum annal_code annal_claim(struct annal_client *client, const char *consumer, const char *holder,
			    uint32_t ttl_ms, struct annal_claim *claim)
{
	REQUIRE(client, claim);
	return acquire(client, consumer, holder, ttl_ms, (struct claim_options){}, claim);
}

enum annal_code annal_claim_at_end(struct annal_client *client, const char *consumer,
				   const char *holder, uint32_t ttl_ms, struct annal_claim *claim)
{
	REQUIRE(client, claim);
	return acquire(client, consumer, holder, ttl_ms, (struct claim_options){.at_end = true},
		       claim);
}

enum annal_code annal_claim_query(struct annal_client *client, const char *consumer,
				  const char *holder, uint32_t ttl_ms,
				  const struct annal_query *query, unsigned allow,
				  struct annal_claim *claim)
{
	REQUIRE(client, query, claim);
	const struct claim_options options = {.query = query,
					      .skips = (allow & ANNAL_WIDEN_SKIP) != 0,
					      .narrows = (allow & ANNAL_NARROW) != 0};
	enum annal_code code = acquire(client, consumer, holder, ttl_ms, options, claim);

	/* The cluster cannot store a query yet. */
	if (code == ANNAL_INVALID_ARGUMENT && !options.skips &&
	    span_equal_string(decode_span(client->error.public.argument), "query"))
		return annal_claim(client, consumer, holder, ttl_ms, claim);
	return code;
}

enum annal_code annal_release(struct annal_client *client, const char *consumer, const char *holder)
{
	REQUIRE(client);
	struct call *call = begin(client, "release", consumer, holder, 2);

	return call == NULL ? client->error.public.code : call_run_write(client, call, "release");
}

enum annal_code annal_checkpoint_advance(struct annal_client *client,
					 const struct annal_checkpoint *checkpoint,
					 uint64_t *stored)
{
	REQUIRE(client, checkpoint);
	uint64_t position = 0, log_position = 0;
	struct span answer;
	const struct decode_field fields[] = {{"position", DECODE_U64, &position},
					      {"log_position", DECODE_U64, &log_position}};

	if (checkpoint->consumer == NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "invalid checkpoint: a consumer name is required");
	struct call *call = call_new_write(client, true);

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "checkpoint_put", wire_checkpoint_pairs(checkpoint) + 1,
			   true);
	wire_write_checkpoint(&call->request.bytes, checkpoint);
	mp_put_bool(&call->request.bytes, "advance", true);
	enum annal_code code = call_run(client, call, 0, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "checkpoint_put");
	client_observe(client, log_position);
	if (stored != NULL)
		*stored = position;
	return ANNAL_OK;
}

enum annal_code annal_checkpoint_wait(struct annal_client *client, const char *consumer,
				      uint64_t position, uint32_t timeout_ms, uint64_t *reached)
{
	REQUIRE(client);
	uint64_t stored = 0, head = 0;
	struct span answer;
	const struct decode_field fields[] = {{"position", DECODE_U64, &stored},
					      {"head", DECODE_U64, &head}};

	if (consumer == NULL)
		return client_fail(client, ANNAL_INVALID_ARGUMENT,
				   "cannot wait for the checkpoint: a consumer name is required");
	struct call *call = call_new_read(client);

	if (call == NULL)
		return ANNAL_MISUSE;
	wire_request_begin(&call->request, "checkpoint_wait", 2, false);
	wire_write_text(&call->request.bytes, "consumer", consumer);
	wire_write_number(&call->request.bytes, "position", position);
	enum annal_code code = call_run(client, call, timeout_ms, &answer);

	if (code != ANNAL_OK)
		return code;
	if (!DECODE_FIELDS(answer, fields))
		return call_bad_answer(client, "checkpoint_wait");
	client_observe(client, head);
	if (reached != NULL)
		*reached = stored;
	return ANNAL_OK;
}
