package agent

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
)

// shareDir returns the path at which a command finds a directory below DataDir. Another user cannot enter DataDir, so the command inherits
// the open directory instead. The caller calls release after the command.
func shareDir(cmd *exec.Cmd, dir string) (path string, release func(), err error) {
	if attr := cmd.SysProcAttr; attr == nil || attr.Credential == nil || int(attr.Credential.Uid) == os.Geteuid() {
		return dir, func() {}, nil
	}
	open, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	cmd.ExtraFiles = append(slices.Clip(cmd.ExtraFiles), open)
	return fmt.Sprint("/proc/self/fd/", 2+len(cmd.ExtraFiles)), func() { _ = open.Close() }, nil
}
