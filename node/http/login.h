/*
 * Finds the token of an HTTP request. Programs send `Authorization: Bearer TOKEN`. Browsers log in once with POST /login and get a
 * cookie that scripts cannot read.
 *
 * Browsers send a cookie to every port of a host, so the cookie holds the token in encrypted form. The encryption depends on the
 * cluster key and on the request header Annal-Cookie-Key. The web UI sends a random value there, which it keeps in storage that
 * only its own origin can read. Another service on the host receives the cookie, but cannot use it. A client that sends no such
 * header, such as an EventSource, gets a cookie that works on its own.
 */
#ifndef NODE_HTTP_LOGIN_H
#define NODE_HTTP_LOGIN_H

#include "node/http/exchange.h"
#include "node/http/target.h"

/* Appends the token of the current request to the buffer, or nothing if it has none. */
void http_login_token(const struct http_exchange *exchange, struct buffer *token);
/* POST /login {"token": …}: tries the token; an empty one takes the cookie away. */
void http_login_serve(struct http_exchange *exchange, struct http_target target);
/* Writes the parameters of `hello` for what http_login_token() returned, which must not be empty. */
void http_login_write_hello(struct buffer *into, struct span token);

#endif
