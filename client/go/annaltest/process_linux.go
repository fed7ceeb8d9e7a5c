package annaltest

import (
	"os/exec"
	"syscall"
)

// endWithParent makes the process end with the test, even after a panic or a timeout.
func endWithParent(process *exec.Cmd) {
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
