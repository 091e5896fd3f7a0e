package runtimetest

import (
	"strings"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

func testRunCommand(b *bench) {
	program := exiting(3)
	var stdout, stderr strings.Builder
	if b.suite.Logs {
		program.Stdout, program.Stderr = "out\n", "err\n"
	}
	cmd := kruntime.Command{Stdout: &stdout, Stderr: &stderr}
	cmd.Image, cmd.Command = b.suite.Program(program)
	b.exitCode("RunCommand", 3, kruntime.RunCommand(b.ctx, b.rt, cmd))
	b.equal("the command's stdout", program.Stdout, stdout.String())
	b.equal("the command's stderr", program.Stderr, stderr.String())
	b.equal("the number of sandboxes after RunCommand", 0, len(b.sandboxes(nil)))
}
