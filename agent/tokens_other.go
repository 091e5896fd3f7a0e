//go:build !linux

package agent

import "os/exec"

func shareDir(_ *exec.Cmd, dir string) (path string, release func(), err error) {
	return dir, func() {}, nil
}
