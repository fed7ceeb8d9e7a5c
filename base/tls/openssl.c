#include "base/tls/openssl.h"

#include "base/assert.h"
#include <assert.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>

struct openssl openssl;

static pthread_once_t once = PTHREAD_ONCE_INIT;
static char problem[ERROR_MESSAGE_BYTES / 2]; /* empty: it is loaded */

/* libssl depends on libcrypto, so its handle finds the functions of both. */
static void load(void)
{
	static const char *const names[] = {
#define X(name) #name,
		OPENSSL_FUNCTIONS(X)
#undef X
	};
	void **functions = (void **)&openssl;
	void *library = dlopen("libssl.so.3", RTLD_NOW | RTLD_LOCAL);

	static_assert(sizeof openssl == sizeof names, "a table of functions, and nothing else");
	if (library == NULL)
		library = dlopen("libssl.so.4", RTLD_NOW | RTLD_LOCAL);
	if (library == NULL) {
		snprintf(problem, sizeof problem, "%s", dlerror());
		return;
	}
	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
		functions[i] = dlsym(library, names[i]);
		if (functions[i] == NULL && problem[0] == '\0')
			snprintf(problem, sizeof problem, "libssl does not provide %s", names[i]);
	}
}

int openssl_load(struct error *error)
{
	int status = pthread_once(&once, load);

	ASSERT(status == 0);
	if (problem[0] == '\0')
		return 0;
	return error_set(error, -ENOSYS,
			 "cannot load OpenSSL 3 or 4, which is required for encryption; install "
			 "the openssl package (%s)",
			 problem);
}

const char *openssl_reason(void)
{
	const char *reason = openssl.ERR_reason_error_string(openssl.ERR_peek_last_error());

	openssl.ERR_clear_error();
	return reason != NULL ? reason : "no reason given";
}
