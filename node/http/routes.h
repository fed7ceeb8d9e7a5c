/* Which address means what (docs/reference/http.md). Loop thread. */
#ifndef NODE_HTTP_ROUTES_H
#define NODE_HTTP_ROUTES_H

struct http_exchange;

/* Serves the request that the exchange has read: it is answered, or a method is called for it. */
void http_serve(struct http_exchange *exchange);

#endif
