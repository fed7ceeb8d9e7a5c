/*
 * Stream metadata documents in an export. They follow the events, as records of the streams `$$NAME`, oldest first. The last
 * document of a stream carries that stream's retention policy in its `metadata`: {"max_age_s": N, "max_count": N}.
 */
#ifndef CLIENT_TOOL_TRANSFER_DOCUMENTS_H
#define CLIENT_TOOL_TRANSFER_DOCUMENTS_H

#include "base/map.h"
#include "client/tool/shared/output.h"
#include "client/tool/transfer/line.h"

#define TOOL_DOCUMENT_STREAMS 500u

/* The streams whose documents an export includes. Starts zeroed; close its maps with map_close. */
struct tool_documents {
	struct map streams;  /* name -> 1 if it is included */
	struct map policies; /* the streams whose exported documents carry their policy */
	bool is_filtered;    /* only streams with an exported event are included */
	bool is_unlisted;    /* the user may not list the documents, so any stream may have some */
};

/* Finds the streams that have documents. `stream` is the only one to export, or NULL. */
enum annal_code tool_documents_find(struct annal_client *client, const char *stream,
				    bool is_filtered, struct tool_documents *documents);
/* Notes that an event of this stream is being exported. */
void tool_documents_include(struct tool_documents *documents, struct annal_bytes stream);
/*
 * Appends the lines for up to TOOL_DOCUMENT_STREAMS entries of `streams`, from `first` on, and adds
 * their number to `count`.
 */
enum annal_code tool_documents_export(struct annal_client *client, struct tool_documents *documents,
				      uint32_t first, enum tool_payload how, struct buffer *into,
				      uint64_t *count);

#endif
