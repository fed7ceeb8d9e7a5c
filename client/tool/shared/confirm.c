#include "client/tool/shared/confirm.h"

#include "client/tool/shared/cell.h"
#include "client/tool/shared/tool.h"

#include <strings.h>
#include <unistd.h>

bool tool_is_interactive(void)
{
	return isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1;
}

bool tool_confirm(const char *question)
{
	char reply[16];

	tool_print_cell(stderr, annal_text(question), 0);
	fputs(" [yes/no] ", stderr);
	if (fgets(reply, sizeof reply, stdin) != NULL &&
	    (strcasecmp(reply, "yes\n") == 0 || strcasecmp(reply, "y\n") == 0))
		return true;
	tool_complain("operation canceled: nothing was changed");
	return false;
}
