#include "base/tls/pem.h"

#include "base/memory.h"
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define READ_BYTES (256u * 1024u)

int pem_load(const char *path, struct buffer *content, struct error *error)
{
	int file = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t got = 1;

	if (file < 0)
		return error_set_errno(error, errno, "cannot read %s", path);
	buffer_clear(content);
	/* A key file must fit without a reallocation, which would leave a copy in memory. */
	(void)buffer_reserve(content, 2 * READ_BYTES);
	while (got > 0 && content->size <= PEM_FILE_BYTES) {
		got = read(file, buffer_reserve(content, READ_BYTES), READ_BYTES);
		content->size += got > 0 ? (size_t)got : 0;
	}
	int problem = errno;

	close(file);
	if (got < 0)
		return error_set_errno(error, problem, "cannot read %s", path);
	if (content->size > PEM_FILE_BYTES)
		return error_set(error, -EFBIG,
				 "%s is too large to be a PEM file; check that the path refers to "
				 "a certificate or key file",
				 path);
	return 0;
}

static int add_certificate(struct pem *pem, const unsigned char *data, long size,
			   struct error *error)
{
	X509 *certificate = openssl.d2i_X509(NULL, &data, size);

	if (certificate == NULL)
		return error_set(error, -EINVAL, "the file contains a corrupt certificate: %s",
				 openssl_reason());
	pem->certificates =
		memory_resize(pem->certificates, (pem->certificate_count + 1) * sizeof(X509 *));
	pem->certificates[pem->certificate_count++] = certificate;
	return 0;
}

static int add_key(struct pem *pem, const char *name, const char *header, const unsigned char *data,
		   long size, struct error *error)
{
	if (strcmp(name, "ENCRYPTED PRIVATE KEY") == 0 || strstr(header, "ENCRYPTED") != NULL)
		return error_set(error, -EINVAL,
				 "the private key is protected by a password; remove the password "
				 "(openssl pkey -in OLD -out NEW)");
	EVP_PKEY *key = openssl.d2i_AutoPrivateKey(NULL, &data, size);

	if (key == NULL)
		return error_set(error, -EINVAL, "the file contains a corrupt private key: %s",
				 openssl_reason());
	if (pem->key_count == PEM_KEYS) {
		openssl.EVP_PKEY_free(key);
		return error_set(error, -EINVAL,
				 "the file contains too many private keys: the maximum is %u",
				 PEM_KEYS);
	}
	pem->keys[pem->key_count++] = key;
	return 0;
}

static int add_block(struct pem *pem, const char *name, const char *header,
		     const unsigned char *data, long size, struct error *error)
{
	if (strcmp(name, PEM_STRING_X509) == 0 || strcmp(name, PEM_STRING_X509_OLD) == 0)
		return add_certificate(pem, data, size, error);
	if (strstr(name, "PRIVATE KEY") != NULL)
		return add_key(pem, name, header, data, size, error);
	return 0;
}

static void release(void *memory)
{
	openssl.CRYPTO_free(memory, __FILE__, __LINE__);
}

int pem_parse(struct pem *pem, struct span text, struct error *error)
{
	BIO *bio = openssl.BIO_new_mem_buf(text.data, (int)text.size);
	char *name, *header;
	unsigned char *data;
	long size;
	int status = 0;

	while (status == 0 && openssl.PEM_read_bio(bio, &name, &header, &data, &size) == 1) {
		status = add_block(pem, name, header, data, size, error);
		openssl.OPENSSL_cleanse(data, (size_t)size);
		release(name);
		release(header);
		release(data);
	}
	unsigned long last = openssl.ERR_peek_last_error();

	if (status == 0 && last != 0 && ERR_GET_REASON(last) != PEM_R_NO_START_LINE)
		status = error_set(error, -EINVAL, "the PEM file is incomplete or malformed: %s",
				   openssl_reason());
	openssl.ERR_clear_error();
	openssl.BIO_free(bio);
	return status;
}

void pem_close(struct pem *pem)
{
	for (uint32_t i = 0; i < pem->certificate_count; i++)
		openssl.X509_free(pem->certificates[i]);
	for (uint32_t i = 0; i < pem->key_count; i++)
		openssl.EVP_PKEY_free(pem->keys[i]);
	memory_free(pem->certificates);
	*pem = (struct pem){0};
}

EVP_PKEY *pem_key_of(const struct pem *pem, const X509 *certificate)
{
	EVP_PKEY *found = NULL;

	for (uint32_t i = 0; i < pem->key_count && found == NULL; i++)
		if (pem->keys[i] != NULL &&
		    openssl.X509_check_private_key(certificate, pem->keys[i]) == 1)
			found = pem->keys[i];
	openssl.ERR_clear_error();
	return found;
}
