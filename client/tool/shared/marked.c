#include "client/tool/shared/marked.h"

enum annal_code tool_iterate_marked(struct annal_client *client, const struct annal_read *read,
				    bool skip_erased, struct annal_iterator **iterator,
				    const struct annal_event **event)
{
	const struct annal_read_options options = {
		.size = sizeof options, .marks = true, .skip_erased = skip_erased};

	*iterator = annal_iterate_with(client, read, &options);
	if (*iterator == NULL)
		return annal_client_error(client)->code;
	enum annal_code code = annal_iterator_next(*iterator, event);

	if (code != ANNAL_UNKNOWN_METHOD)
		return code;
	annal_iterator_free(*iterator);
	*iterator = annal_iterate(client, read);
	return annal_iterator_next(*iterator, event);
}

enum annal_code tool_load_marked(struct annal_client *client, const char *stream,
				 struct annal_aggregate **aggregate)
{
	const struct annal_read_options options = {.size = sizeof options, .marks = true};
	enum annal_code code = annal_load_with(client, stream, &options, aggregate);

	return code == ANNAL_UNKNOWN_METHOD ? annal_load(client, stream, aggregate) : code;
}
