/*
 * Planted defects, to see that the simulators find them (README.md). No source that is built for use has any:
 * `make mutants` plants all of them into copies, and switches on one at a time.
 */
#ifndef TESTS_DEFECTS_H
#define TESTS_DEFECTS_H

/* Switch it on. False: this build has no defect of that name, or none at all. */
bool defect_plant(const char *name);

/* The one that is on, or NULL. */
const char *defect_planted(void);

#endif
