#include "node/http/routes.h"

#include "base/assert.h"
#include "base/limits.h"
#include "node/core/core.h"
#include "node/http/event_stream.h"
#include "node/http/exchange.h"
#include "node/http/health.h"
#include "node/http/json_params.h"
#include "node/http/login.h"
#include "node/http/metrics.h"
#include "node/http/page.h"
#include "node/http/site.h"
#include "node/http/subscribe_params.h"
#include "node/kurrent/gossip.h"
#include <stdio.h>
#include <stdlib.h>

/* A message is [0, msgid, method, [params]], so params begin two levels down. */
#define PARAMS_DEPTH_MAX (LIMIT_DEPTH - 2)
#define METHOD_PREFIX    "/v1/"

/* ---- what is not answered by a method ---- */

static void serve_livez(struct http_exchange *exchange, struct http_target target)
{
	struct buffer body;

	(void)target;
	buffer_init(&body); /* that this runs is the answer */
	buffer_append_string(&body, "ok\n");
	http_exchange_reply(exchange, 200, HTTP_TEXT, &body, NULL);
}

/* A check that is misspelt would never fail. */
static bool read_checks(struct http_target *target, bool *write)
{
	struct buffer name, value;
	bool known = true;

	buffer_init(&name);
	buffer_init(&value);
	while (known && http_target_next(target, &name, &value) > 0) {
		known = span_equal_string(buffer_span(&name), "write");
		*write |= known;
	}
	buffer_close(&name);
	buffer_close(&value);
	return known;
}

static void serve_readyz(struct http_exchange *exchange, struct http_target target)
{
	struct buffer body;
	bool write = false;

	if (!read_checks(&target, &write)) {
		http_exchange_refuse(exchange, STATUS_INVALID_ARGUMENT,
				     "/readyz accepts only one parameter: use /readyz?write to "
				     "also check whether appends are accepted");
		return;
	}
	buffer_init(&body);
	bool ready = health_write(&body, exchange->node, write);

	http_exchange_reply(exchange, ready ? 200 : 503, HTTP_JSON, &body, NULL);
}

/* The parameter liveCode chooses another status of success, for probes that accept only 200. */
static void serve_health_live(struct http_exchange *exchange, struct http_target target)
{
	struct buffer name = {0}, value = {0}, none = {0};
	unsigned long status = 204;

	while (http_target_next(&target, &name, &value) > 0) {
		buffer_append(&value, "", 1);
		unsigned long given = strtoul((const char *)value.data, NULL, 10);

		if (span_equal_string(buffer_span(&name), "liveCode") && given / 100 == 2)
			status = given;
	}
	buffer_close(&name);
	buffer_close(&value);
	http_exchange_reply(exchange, health_has_started(exchange->node) ? (unsigned)status : 503,
			    NULL, &none, NULL);
}

static void serve_ping(struct http_exchange *exchange, struct http_target target)
{
	struct buffer body = {0};

	(void)target;
	buffer_append_string(&body, "{\"text\":\"Ping request successfully handled\"}\n");
	http_exchange_reply(exchange, 200, HTTP_JSON, &body, NULL);
}

static void serve_info(struct http_exchange *exchange, struct http_target target)
{
	struct buffer body = {0};

	(void)target;
	kurrent_info_write_json(&body, exchange->node);
	http_exchange_reply(exchange, 200, HTTP_JSON, &body, NULL);
}

static void serve_gossip(struct http_exchange *exchange, struct http_target target)
{
	struct buffer body = {0};

	(void)target;
	kurrent_gossip_write_json(&body, exchange->node);
	http_exchange_reply(exchange, 200, HTTP_JSON, &body, NULL);
}

/* ---- methods ---- */

/* Who may call `stats` may read figures. */
static void on_stats(struct http_exchange *exchange, bool failed, struct span answer)
{
	struct buffer body;

	if (failed) {
		http_exchange_reply_json(exchange, true, answer);
		return;
	}
	buffer_init(&body);
	metrics_write(&body, exchange->node, exchange->session);
	http_exchange_reply(exchange, 200, METRICS_TYPE, &body, NULL);
}

/* If the sample takes longer than METRICS_WAIT_MS, `stats` responds without waiting for it. */
static void serve_metrics(struct http_exchange *exchange, struct http_target target)
{
	struct buffer params;

	(void)target;
	buffer_init(&params);
	mp_write_map(&params, 2);
	mp_put_bool(&params, "fresh", true);
	mp_put_u64(&params, "timeout_ms", METRICS_WAIT_MS);
	http_exchange_call(exchange, span_of_string("stats"), buffer_span(&params), on_stats);
	buffer_close(&params);
}

static void on_subscribed(struct http_exchange *exchange, bool failed, struct span answer)
{
	if (failed)
		http_exchange_reply_json(exchange, true, answer);
	else
		http_exchange_stream(exchange, answer);
}

static void serve_subscribe(struct http_exchange *exchange, struct http_target target)
{
	const struct http_request *request = &exchange->reader.request;
	char problem[JSON_PARAMS_PROBLEM_BYTES];
	struct buffer params;

	buffer_init(&params);
	if (subscribe_params_write(&params, target, buffer_span(&request->last_event_id),
				   &exchange->by_stream, problem))
		http_exchange_call(exchange, span_of_string("subscribe"), buffer_span(&params),
				   on_subscribed);
	else
		http_exchange_refuse(exchange, STATUS_INVALID_ARGUMENT, problem);
	buffer_close(&params);
}

/* Whoever says who he is says it for this request alone: the next one may be another user's, from a proxy. */
static void on_hello(struct http_exchange *exchange, bool failed, struct span answer)
{
	exchange->spoilt = true;
	http_exchange_reply_json(exchange, failed, answer);
}

/* Private methods begin with `$`, and a subscription needs a connection that notifications can come on. */
static bool refuse_method(struct http_exchange *exchange, struct span method,
			  struct span parameters)
{
	if (span_equal_string(method, "subscribe") || span_equal_string(method, "unsubscribe")) {
		http_exchange_refuse(exchange, STATUS_INVALID_ARGUMENT,
				     "subscribe with GET /v1/subscribe, and unsubscribe by closing "
				     "the connection");
		return true;
	}
	if (method.size == 0 || method.data[0] == '$') {
		http_exchange_refuse(
			exchange, STATUS_UNKNOWN_METHOD,
			"the path must be /v1/ followed by a method name, such as /v1/append");
		return true;
	}
	if (parameters.size == 0)
		return false;
	http_exchange_refuse(
		exchange, STATUS_INVALID_ARGUMENT,
		"query strings are not allowed: send the method's parameters as JSON in the body");
	return true;
}

static struct span method_of(struct http_target target)
{
	size_t prefix = strlen(METHOD_PREFIX);

	return span_of(target.path.data + prefix, target.path.size - prefix);
}

static void call_method(struct http_exchange *exchange, struct span params)
{
	const struct http_request *request = &exchange->reader.request;
	struct span method = method_of(http_target_of(buffer_span(&request->target)));

	http_exchange_call(exchange, method, params,
			   span_equal_string(method, "hello") ? on_hello
							      : http_exchange_reply_json);
}

static void serve_method(struct http_exchange *exchange, struct http_target target)
{
	if (!refuse_method(exchange, method_of(target), target.query))
		http_exchange_convert(exchange, PARAMS_DEPTH_MAX, call_method);
}

/* ---- the table ---- */

enum route_flag {
	ROUTE_FREE = 1,    /* whoever asks, from wherever */
	ROUTE_PREFIX = 2,  /* and whatever follows it */
	ROUTE_FIGURES = 4, /* on the port of http-listen, too */
};

static const struct route {
	const char *path;
	enum http_method method;
	unsigned flags;
	void (*serve)(struct http_exchange *exchange, struct http_target target);
} routes[] = {
	{"/livez", HTTP_GET, ROUTE_FREE | ROUTE_FIGURES, serve_livez},
	{"/readyz", HTTP_GET, ROUTE_FREE | ROUTE_FIGURES, serve_readyz},
	{"/metrics", HTTP_GET, ROUTE_FIGURES, serve_metrics},
	{"/v1/subscribe", HTTP_GET, 0, serve_subscribe},
	{METHOD_PREFIX, HTTP_POST, ROUTE_PREFIX, serve_method},
	{"/login", HTTP_POST, 0, http_login_serve},
	{"/", HTTP_GET, 0, http_page_serve},
	{"/page.js", HTTP_GET, 0, http_page_serve},
	{"/page.css", HTTP_GET, 0, http_page_serve},
	{"/page.svg", HTTP_GET, 0, http_page_serve},
	{"/openapi.json", HTTP_GET, 0, http_page_serve},
	/* KurrentDB's paths. */
	{"/health/live", HTTP_GET, ROUTE_FREE | ROUTE_FIGURES, serve_health_live},
	{"/health/liveness", HTTP_GET, ROUTE_FREE | ROUTE_FIGURES, serve_livez},
	{"/health/readiness", HTTP_GET, ROUTE_FREE | ROUTE_FIGURES, serve_readyz},
	{"/ping", HTTP_GET, ROUTE_FREE, serve_ping},
	{"/info", HTTP_GET, ROUTE_FREE, serve_info},
	{"/gossip", HTTP_GET, 0, serve_gossip},
};

static bool leads_to(const struct route *route, struct span path)
{
	size_t size = strlen(route->path);

	return path.size >= size && memcmp(path.data, route->path, size) == 0 &&
	       (path.size == size || (route->flags & ROUTE_PREFIX) != 0);
}

static bool accepts(const struct route *route, enum http_method method)
{
	return method == route->method || (method == HTTP_HEAD && route->method == HTTP_GET);
}

/* Returns the route for a request, or NULL. *other is set to the first route with that path and another method. */
static const struct route *find(struct span path, enum http_method method,
				const struct route **other)
{
	*other = NULL;
	for (size_t i = 0; i < sizeof routes / sizeof routes[0]; i++) {
		if (!leads_to(&routes[i], path))
			continue;
		if (accepts(&routes[i], method))
			return &routes[i];
		if (*other == NULL)
			*other = &routes[i];
	}
	return NULL;
}

/* ---- who may ask ---- */

static void reply_text(struct http_exchange *exchange, unsigned status, enum status_code code,
		       const char *message, const char *more)
{
	struct buffer body;

	buffer_init(&body);
	http_error_write(&body, code, message);
	http_exchange_reply(exchange, status, HTTP_JSON, &body, more);
}

/* Returns the Allow header of a route. */
static const char *allow_of(const struct route *route)
{
	return route->method == HTTP_GET ? "Allow: GET, HEAD, OPTIONS\r\n"
					 : "Allow: POST, OPTIONS\r\n";
}

/* Responds to OPTIONS, which a browser sends before a request from one of http-origins. `route` may be NULL. */
static void reply_preflight(struct http_exchange *exchange, const struct route *route)
{
	char headers[256];
	struct buffer none;

	snprintf(headers, sizeof headers,
		 "%sAccess-Control-Allow-Methods: GET, POST\r\n"
		 "Access-Control-Allow-Headers: Authorization, Content-Type, Last-Event-ID, "
		 "Annal-Cookie-Key\r\n"
		 "Access-Control-Max-Age: 600\r\n",
		 route != NULL ? allow_of(route) : "");
	buffer_init(&none);
	http_exchange_reply(exchange, 204, NULL, &none, headers);
}

static bool refuse_site(struct http_exchange *exchange)
{
	const struct http_request *request = &exchange->reader.request;
	const struct node_settings *settings = &exchange->node->settings;
	struct span host = buffer_span(&request->host);
	enum site_origin origin = site_origin_of(settings, host, buffer_span(&request->origin));

	if (host.size == 0) /* every browser sends it */
		return false;
	if (!site_is_ours(settings, host)) {
		reply_text(exchange, 403, STATUS_ACCESS_DENIED,
			   "this node does not accept the name in the Host header: use the node's "
			   "IP address, or add the name to http-hosts",
			   NULL);
		return true;
	}
	exchange->is_allowed = origin == SITE_ALLOWED;
	if (origin != SITE_FOREIGN)
		return false;
	reply_text(exchange, 403, STATUS_ACCESS_DENIED,
		   "cross-origin requests from this origin are not allowed: add it to http-origins",
		   NULL);
	return true;
}

void http_serve(struct http_exchange *exchange)
{
	const struct http_request *request = &exchange->reader.request;
	struct http_target target = http_target_of(buffer_span(&request->target));
	const struct route *other;
	const struct route *route = find(target.path, request->method, &other);

	bool is_free = route != NULL && (route->flags & ROUTE_FREE) != 0;

	ASSERT(exchange->state == EXCHANGE_SERVING);
	exchange->is_event_source = route != NULL && route->serve == serve_subscribe &&
				    event_stream_is_accepted(buffer_span(&request->accept));
	/* The origin is checked first, because a browser needs the CORS headers to read any error. */
	if (!is_free && refuse_site(exchange))
		return;
	if (!is_free && exchange->way.refused) {
		http_exchange_refuse(exchange, STATUS_OVERLOADED,
				     "this node has reached its connection limit");
		return;
	}
	if (exchange->way.figures_only && (route == NULL || (route->flags & ROUTE_FIGURES) == 0)) {
		http_exchange_refuse(exchange, STATUS_ACCESS_DENIED,
				     "this port serves only /livez, /readyz and /metrics: use the "
				     "client port for everything else");
		return;
	}
	if (request->method == HTTP_OPTIONS)
		reply_preflight(exchange, other);
	else if (route != NULL)
		route->serve(exchange, target);
	else if (other != NULL)
		reply_text(exchange, 405, STATUS_INVALID_ARGUMENT,
			   other->method == HTTP_GET ? "this path requires GET"
						     : "this path requires POST",
			   allow_of(other));
	else
		reply_text(exchange, 404, STATUS_NOT_FOUND,
			   "there is no such path: GET /openapi.json describes the API", NULL);
}
