/*
 * OpenSSL reads from and writes to a BIO of our own: it reads what tls_receive was given, and writes to `out`. Small
 * pieces that are sent are gathered in `waiting`, so that they share a record.
 */
#include "base/tls/tls_inside.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/tls/cluster_key.h"
#include "base/tls/refusal.h"
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <strings.h>

#define RECORD_BYTES (16 * KIB) /* the most that one record holds */

struct tls {
	SSL *ssl;
	struct span in;        /* what OpenSSL has not read yet */
	struct buffer waiting; /* to be encrypted */
	struct buffer out;
	struct tls_pins pins;
	uint8_t shown[SECRET_BYTES]; /* the SHA-256 of the other side's certificate */
	enum tls_judge judge;
	SSL_CTX *const *
		cluster; /* shown to who asks for CLUSTER_KEY_NAME; NULL: there is one certificate */
	bool accepts, open, peer, ended, said_end, failed;
	bool used; /* since the last tls_rest */
	char host[256];
	struct error refusal; /* why the other side's certificate was refused; empty: it was not */
};

/* ---- between OpenSSL and the buffers ---- */

static int read_in(BIO *bio, char *into, int size)
{
	struct tls *tls = openssl.BIO_get_data(bio);
	size_t taken = (size_t)size < tls->in.size ? (size_t)size : tls->in.size;

	openssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
	if (taken == 0) {
		openssl.BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY);
		return -1;
	}
	memcpy(into, tls->in.data, taken);
	tls->in = span_of(tls->in.data + taken, tls->in.size - taken);
	return (int)taken;
}

static int write_out(BIO *bio, const char *from, int size)
{
	struct tls *tls = openssl.BIO_get_data(bio);

	buffer_append(&tls->out, from, (size_t)size);
	return size;
}

static long control(BIO *bio, int command, long number, void *pointer)
{
	(void)bio;
	(void)number;
	(void)pointer;
	return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *method;

static void make_method(void)
{
	method = memory_or_stop(openssl.BIO_meth_new(
		openssl.BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "annal buffers"));
	openssl.BIO_meth_set_read(method, read_in);
	openssl.BIO_meth_set_write(method, write_out);
	openssl.BIO_meth_set_ctrl(method, control);
}

/* ---- certificates ---- */

bool tls_has_shown(const struct tls *tls, const struct tls_pins *pins)
{
	for (uint32_t i = 0; i < pins->count; i++)
		if (memcmp(tls->shown, pins->hashes[i], sizeof tls->shown) == 0)
			return true;
	return false;
}

static bool is_pinned(struct tls *tls, const X509 *certificate)
{
	return certificate != NULL &&
	       openssl.X509_digest(certificate, openssl.EVP_sha256(), tls->shown, NULL) == 1 &&
	       tls_has_shown(tls, &tls->pins);
}

/*
 * A certificate that is known as such is taken whatever the time: a clock that is off must not part a cluster. That the
 * other side has its private key is proved by the handshake itself.
 */
static int judge(X509_STORE_CTX *store, void *arg)
{
	SSL *ssl = openssl.X509_STORE_CTX_get_ex_data(store,
						      openssl.SSL_get_ex_data_X509_STORE_CTX_idx());
	struct tls *tls = openssl.SSL_get_ex_data(ssl, 0);
	X509 *certificate = openssl.X509_STORE_CTX_get0_cert(store);

	(void)arg;
	tls->peer = is_pinned(tls, certificate);
	if (tls->peer || tls->judge == TLS_JUDGE_NONE) {
		openssl.X509_STORE_CTX_set_error(store, X509_V_OK);
		return 1;
	}
	if (tls->judge == TLS_JUDGE_ISSUER && openssl.X509_verify_cert(store) == 1)
		return 1;
	if (tls->judge == TLS_JUDGE_PINS)
		openssl.X509_STORE_CTX_set_error(store, X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT);
	refusal_of_certificate(
		certificate,
		tls->judge == TLS_JUDGE_PINS ? X509_V_OK : openssl.X509_STORE_CTX_get_error(store),
		tls->host, &tls->refusal);
	return 0;
}

/* Nodes, and clients that know the cluster's certificate, ask for it by its name. */
static int choose_certificate(SSL *ssl, int *alert, void *arg)
{
	const struct tls *tls = openssl.SSL_get_ex_data(ssl, 0);
	const char *name = openssl.SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);

	(void)alert;
	(void)arg;
	if (tls->cluster != NULL && name != NULL && strcasecmp(name, CLUSTER_KEY_NAME) == 0)
		openssl.SSL_set_SSL_CTX(ssl, *tls->cluster);
	return SSL_TLSEXT_ERR_OK;
}

/* A proxy that offers both versions needs h2 to pass gRPC calls. */
static int choose_protocol(SSL *ssl, const unsigned char **chosen, unsigned char *size,
			   const unsigned char *offered, unsigned offered_size, void *arg)
{
	static const unsigned char ours[] = "\x02h2\x08http/1.1";
	unsigned char *found;

	(void)ssl;
	(void)arg;
	if (offered_size == 0 ||
	    openssl.SSL_select_next_proto(&found, size, ours, sizeof ours - 1, offered,
					  offered_size) != OPENSSL_NPN_NEGOTIATED)
		return SSL_TLSEXT_ERR_NOACK;
	*chosen = found;
	return SSL_TLSEXT_ERR_OK;
}

/* ---- making ---- */

SSL_CTX *tls_context_new(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	SSL_CTX *context = openssl.SSL_CTX_new(openssl.TLS_method());
	int status = pthread_once(&once, make_method);

	ASSERT(status == 0);
	if (context == NULL)
		return NULL;
	/*
	 * Without tickets no connection is resumed, so each shows its certificate. Ciphers and groups are those that the
	 * machine's administrator allows.
	 */
	if (openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_3_VERSION, NULL) !=
		    1 ||
	    openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_MAX_PROTO_VERSION, TLS1_3_VERSION, NULL) !=
		    1 ||
	    openssl.SSL_CTX_set_num_tickets(context, 0) != 1) {
		openssl.SSL_CTX_free(context);
		return NULL;
	}
	openssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, SSL_SESS_CACHE_OFF, NULL);
	openssl.SSL_CTX_set_cert_verify_callback(context, judge, NULL);
	openssl.SSL_CTX_set_alpn_select_cb(context, choose_protocol, NULL);
	openssl.SSL_CTX_callback_ctrl(context, SSL_CTRL_SET_TLSEXT_SERVERNAME_CB,
				      (void (*)(void))choose_certificate);
	return context;
}

struct tls *tls_new(SSL_CTX *context, bool accepts, enum tls_judge judge_by,
		    const struct tls_pins *pins)
{
	struct tls *tls = memory_zeroed(1, sizeof *tls);
	BIO *bio = memory_or_stop(openssl.BIO_new(method));
	int verify = accepts && judge_by != TLS_JUDGE_NONE
			     ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT
			     : SSL_VERIFY_PEER;

	tls->ssl = memory_or_stop(openssl.SSL_new(context));
	tls->judge = judge_by;
	tls->pins = *pins;
	tls->accepts = accepts;
	buffer_init(&tls->waiting);
	buffer_init(&tls->out);
	openssl.BIO_set_data(bio, tls);
	openssl.BIO_set_init(bio, 1);
	openssl.SSL_set_bio(tls->ssl, bio, bio);
	openssl.SSL_set_ex_data(tls->ssl, 0, tls);
	openssl.SSL_set_verify(tls->ssl, verify, NULL);
	if (accepts)
		openssl.SSL_set_accept_state(tls->ssl);
	else
		openssl.SSL_set_connect_state(tls->ssl);
	return tls;
}

void tls_set_host(struct tls *tls, const char *host)
{
	X509_VERIFY_PARAM *param = openssl.SSL_get0_param(tls->ssl);

	snprintf(tls->host, sizeof tls->host, "%s", host);
	openssl.X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
							       X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
	if (openssl.X509_VERIFY_PARAM_set1_ip_asc(param, host) == 1)
		return;
	if (host[0] != '\0' && openssl.X509_VERIFY_PARAM_set1_host(param, host, 0) == 1)
		tls_ask_for(tls, host);
	else
		tls->judge = TLS_JUDGE_PINS; /* no name would be checked, so no issuer is trusted */
}

void tls_ask_for(struct tls *tls, const char *name)
{
	openssl.SSL_ctrl(tls->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
			 (void *)(uintptr_t)name);
}

void tls_offer_cluster(struct tls *tls, SSL_CTX *const *context)
{
	tls->cluster = context;
}

void tls_allow_1_2(struct tls *tls)
{
	if (openssl.SSL_set_cipher_list(tls->ssl, "ECDHE+AESGCM:ECDHE+CHACHA20") != 1)
		return;
	openssl.SSL_set_options(tls->ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
	openssl.SSL_ctrl(tls->ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL);
}

void tls_free(struct tls *tls)
{
	if (tls == NULL)
		return;
	openssl.SSL_free(tls->ssl);
	buffer_close(&tls->waiting);
	buffer_close(&tls->out);
	memory_free(tls);
}

/* ---- at work ---- */

static int fail(struct tls *tls, struct error *error)
{
	tls->failed = true;
	if (tls->refusal.message[0] != '\0') {
		*error = tls->refusal;
		openssl.ERR_clear_error();
		return -EACCES;
	}
	return refusal_of_failure(openssl.ERR_peek_last_error(), tls->open, error);
}

static void encrypt(struct tls *tls, struct span plain)
{
	size_t written = 0;

	if (plain.size == 0 || tls->failed || tls->said_end)
		return;
	int done = openssl.SSL_write_ex(tls->ssl, plain.data, plain.size, &written);

	/* The buffers take everything, so this ends a connection that OpenSSL has given up. */
	tls->failed = done != 1 || written != plain.size;
	tls->used = true;
	if (tls->failed)
		openssl.ERR_clear_error();
}

static void encrypt_waiting(struct tls *tls)
{
	if (!tls->open || tls->waiting.size == 0)
		return;
	encrypt(tls, buffer_span(&tls->waiting));
	if (tls->waiting.capacity > 4 * RECORD_BYTES)
		buffer_close(&tls->waiting);
	else
		buffer_clear(&tls->waiting);
}

/* SSL_get_error takes what is left of earlier calls in this thread for an error of the one that it is asked about. */
static void forget_errors(void)
{
	if (openssl.ERR_peek_last_error() != 0)
		openssl.ERR_clear_error();
}

static int shake_hands(struct tls *tls, struct error *error)
{
	int done = openssl.SSL_do_handshake(tls->ssl);

	if (done == 1) {
		tls->open = true;
		return 0;
	}
	return openssl.SSL_get_error(tls->ssl, done) == SSL_ERROR_WANT_READ ? 0 : fail(tls, error);
}

void tls_begin(struct tls *tls)
{
	struct error error;

	ASSERT(!tls->accepts);
	forget_errors();
	(void)shake_hands(tls, &error);
}

static int decrypt(struct tls *tls, struct buffer *plain, struct error *error)
{
	size_t size;

	while (openssl.SSL_read_ex(tls->ssl, buffer_reserve(plain, RECORD_BYTES), RECORD_BYTES,
				   &size) == 1) {
		plain->size += size;
		/* Another call would find nothing, and cost as much as this one. */
		if (tls->in.size == 0 && openssl.SSL_has_pending(tls->ssl) == 0)
			return 0;
	}
	switch (openssl.SSL_get_error(tls->ssl, 0)) {
	case SSL_ERROR_WANT_READ:
		return 0;
	case SSL_ERROR_ZERO_RETURN:
		tls->ended = true;
		tls->in = span_of(NULL, 0);
		return 0;
	default:
		return fail(tls, error);
	}
}

int tls_receive(struct tls *tls, struct span bytes, struct buffer *plain, struct error *error)
{
	int status = 0;

	ASSERT(tls->in.size == 0);
	if (tls->failed || tls->ended)
		return 0;
	tls->in = bytes;
	tls->used = true;
	forget_errors();
	if (!tls->open)
		status = shake_hands(tls, error);
	if (status == 0 && tls->open)
		status = decrypt(tls, plain, error);
	ASSERT(status != 0 || tls->in.size == 0);
	tls->in = span_of(NULL, 0);
	return status;
}

void tls_send(struct tls *tls, struct span plain)
{
	if (tls->waiting.size + plain.size <= RECORD_BYTES || !tls->open) {
		buffer_append_span(&tls->waiting, plain);
		return;
	}
	encrypt_waiting(tls);
	encrypt(tls, plain);
}

struct buffer *tls_output(struct tls *tls)
{
	encrypt_waiting(tls);
	return &tls->out;
}

bool tls_end(struct tls *tls)
{
	if (!tls->open || tls->failed || tls->said_end)
		return false;
	encrypt_waiting(tls);
	openssl.SSL_shutdown(tls->ssl);
	openssl.ERR_clear_error();
	tls->said_end = true;
	return true;
}

void tls_rest(struct tls *tls)
{
	if (!tls->used)
		(void)openssl.SSL_free_buffers(tls->ssl);
	tls->used = false;
}

bool tls_is_open(const struct tls *tls)
{
	return tls->open && !tls->failed;
}

bool tls_has_ended(const struct tls *tls)
{
	return tls->ended;
}

bool tls_is_peer(const struct tls *tls)
{
	return tls->open && tls->peer;
}

bool tls_in_message(const struct tls *tls)
{
	return !tls->open || openssl.SSL_has_pending(tls->ssl) == 1;
}
