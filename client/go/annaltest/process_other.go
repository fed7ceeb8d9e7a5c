//go:build !linux

package annaltest

import "os/exec"

func endWithParent(*exec.Cmd) {}
