/*
 * `annald accept-loss DIR [--yes]`: lets a running node vote again although it has discarded a write that it may have
 * acknowledged (raft/guard/guard_repair.c). The command shows that write, asks, and creates the file DIR/accept-loss. It ends once
 * the node has seen the file and has stored the decision.
 */
#ifndef NODE_OFFLINE_ACCEPT_LOSS_H
#define NODE_OFFLINE_ACCEPT_LOSS_H

/* argv: the arguments after "accept-loss". Returns an exit code of annald (node/core/core.h). */
int accept_loss_command(int argc, char **argv);

#endif
