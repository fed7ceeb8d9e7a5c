#include "tests/defects/defects.h"

#include <stdlib.h>
#include <string.h>

/* The names: in the copy of this file, defects.py puts them before the first line. */
#ifndef DEFECTS
#define DEFECTS(X)
#endif

#define X(name) bool defect_##name;
DEFECTS(X)
#undef X

static const struct {
	const char *name;
	bool *on;
} defects[] = {
#define X(name) {#name, &defect_##name},
	DEFECTS(X) /* and the end */ {NULL, NULL},
#undef X
};

static const char *planted;

bool defect_plant(const char *name)
{
	for (unsigned i = 0; defects[i].name != NULL; i++) {
		if (strcmp(defects[i].name, name) != 0)
			continue;
		planted = defects[i].name;
		*defects[i].on = true;
		return true;
	}
	return false;
}

/* annald has no option for this, so its mutants are enabled through the environment. */
__attribute__((constructor)) static void plant_from_environment(void)
{
	const char *name = getenv("PLANTED_MUTANT");

	if (name != NULL && !defect_plant(name))
		abort();
}

const char *defect_planted(void)
{
	return planted;
}
