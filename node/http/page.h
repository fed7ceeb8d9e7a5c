/* Serves the files that are linked into the program: the web UI (built from page/) and openapi.json. */
#ifndef NODE_HTTP_PAGE_H
#define NODE_HTTP_PAGE_H

#include "node/http/exchange.h"
#include "node/http/target.h"

/* The path must be "/", /page.js, /page.css, /page.svg or /openapi.json. */
void http_page_serve(struct http_exchange *exchange, struct http_target target);

#endif
