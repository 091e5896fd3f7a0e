//go:build !unix

package agent

import (
	"os"
	"os/exec"
)

func isolate(*exec.Cmd) {}

func signalGroup(p *os.Process, _ bool) { _ = p.Kill() }
