/*
 * A mutant of annald that decides some appends differently from a correct node, for the tests of divergence detection. It is
 * linked with --wrap, and the name of the stream selects the bug:
 *
 *   MutantDrops-…     requires that the stream exists, so it rejects a first event that correct nodes store
 *   MutantAdds-…      ignores the expected version, so it stores an event that correct nodes reject
 *   MutantChanges-…   stores the event with another time, so the positions agree and the running hashes do not
 *   MutantTags-…      gains no tag from tag_add
 */
#include "storage/decide/machine.h"
#include "storage/format/command.h"
#include "storage/tags/tagger.h"

#include <string.h>

#define TIME_SKEW_NS 1000

typedef int decide_function(struct machine *machine, struct span sections, uint8_t *memory,
			    int64_t created, uint32_t level, const struct machine_head *before,
			    struct machine_decision *decision, struct error *error);

decide_function real_decide __asm__("__real_machine_decide");
decide_function mutant_decide __asm__("__wrap_machine_decide");

static bool has_prefix(struct span stream, const char *prefix)
{
	return stream.size >= strlen(prefix) && memcmp(stream.data, prefix, strlen(prefix)) == 0;
}

int mutant_decide(struct machine *machine, struct span sections, uint8_t *memory, int64_t created,
		  uint32_t level, const struct machine_head *before,
		  struct machine_decision *decision, struct error *error)
{
	struct span rest = sections;
	struct command_section section;
	struct expectation expectation;

	if (command_next_section(&rest, &section) && section.tag == COMMAND_EXPECTATION &&
	    command_parse_expectation(section.content, &expectation, error) == 0) {
		uint8_t *kind = memory + (section.content.data - sections.data);

		if (has_prefix(expectation.stream, "MutantDrops-"))
			*kind = EXPECTATION_STREAM_EXISTS;
		if (has_prefix(expectation.stream, "MutantAdds-"))
			*kind = EXPECTATION_ANY;
		if (has_prefix(expectation.stream, "MutantChanges-"))
			created += TIME_SKEW_NS;
	}
	return real_decide(machine, sections, memory, created, level, before, decision, error);
}

bool real_is_event(const struct record *record) __asm__("__real_tagger_is_event");
bool mutant_is_event(const struct record *record) __asm__("__wrap_tagger_is_event");

bool mutant_is_event(const struct record *record)
{
	return real_is_event(record) && !has_prefix(record->stream, "MutantTags-");
}
