package runtimetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Suite tests a runtime against the contract of package runtime. It always checks the life cycle of sandboxes and containers,
// exit codes, events and error codes, and checks each of the other capabilities only if it is declared. It does not check mounts, limits or
// the security context.
type Suite struct {
	// Open returns a runtime without pods, and registers its own cleanup. The suite removes the pods that it creates.
	Open func(t *testing.T) kruntime.Runtime

	// Program returns the image and the command of a container that behaves as described. The suite sets Stdout, Stderr, Exits,
	// After and Code; StartError, for a container that cannot start; and, with GracefulStop, TermCode and IgnoreTerm, which must
	// be in effect before the program prints. With Exec, the command is also run inside a container. Nil means /bin/sh.
	Program func(Behavior) (image string, command []string)

	// ShellImage is an image that has /bin/sh, such as busybox; any name does if the runtime has no images. The default programs use it,
	// and so do the tests of Args, Env and WorkingDir. Empty means example.com/suite:1, or, with Program, that those tests do not run.
	ShellImage string

	// Logs declares that stdout and stderr go to the container's log file, which can be rotated.
	Logs bool
	// GracefulStop declares that a program can handle or ignore the request to stop.
	GracefulStop bool
	// Exec declares that commands can run inside a container.
	Exec bool
	// Attach declares that a runtime.Streamer can attach to a container.
	Attach bool
	// Stats declares that a container's CPU or memory usage is reported.
	Stats bool
	// Usage declares that the runtime is a runtime.Meter, and knows the usage of an exited container.
	Usage bool
	// Images declares that images are pulled, listed and removed.
	Images bool
	// Resize declares that the resources of a running container can be changed.
	Resize bool
	// PodAddresses declares that each pod has an address of its own.
	PodAddresses bool
	// Reopen declares that containers survive a restart of the program. It is given a runtime from Open that has been closed, and
	// returns its successor.
	Reopen func(t *testing.T, closed kruntime.Runtime) kruntime.Runtime

	usageOptional bool // Run accepts stats without figures
}

// Run runs the [Suite] for a runtime that has /bin/sh and every capability except Reopen and Usage.
func Run(t *testing.T, open func(t *testing.T) kruntime.Runtime) {
	Suite{Open: open, Logs: true, GracefulStop: true, Exec: true, Attach: true, Stats: true, Images: true, Resize: true, PodAddresses: true, usageOptional: true}.Run(t)
}

// Run runs the suite as subtests of t. A subtest that fails also prints the rule that it checks.
func (s Suite) Run(t *testing.T) {
	if s.Open == nil {
		t.Fatal("runtimetest: Suite.Open is nil: set it to a function that returns the runtime to test")
	}
	if s.Program == nil {
		s.ShellImage = cmp.Or(s.ShellImage, "example.com/suite:1")
		s.Program = func(b Behavior) (string, []string) { return s.ShellImage, shell(b) }
	}
	var undeclared []string
	for _, test := range []struct {
		name     string
		declared bool
		run      func(*bench)
		rule     string
	}{
		{"Sandbox", true, testSandbox, "a sandbox is ready until it is stopped, keeps its metadata, and is listed until it is removed"},
		{"SandboxErrors", true, testSandboxErrors, "invalid sandbox calls fail with the gRPC codes in the documentation of package runtime"},
		{"HostNetwork", true, testHostNetwork, "pods with hostNetwork share the node's address"},
		{"ManySandboxes", true, testManySandboxes, "sandboxes can be created concurrently"},
		{"Container", true, testContainer, "a container is created, runs until it is stopped, and is listed until it is removed"},
		{"ContainerErrors", true, testContainerErrors, "invalid container calls fail with the gRPC codes in the documentation of package runtime"},
		{"ExitCodes", true, testExitCodes, "a container that ends by itself reports its program's exit code " +
			"(a driver's Wait returns it, with a nil error), and the context of its start does not end it"},
		{"Args", s.ShellImage != "", testArgs, "a program gets Command followed by Args, each element as one argument"},
		{"Env", s.ShellImage != "", testEnv, "a program gets each variable of Env, which replaces an inherited one"},
		{"WorkingDir", s.ShellImage != "", testWorkingDir, "a program starts in WorkingDir"},
		{"StartError", true, testStartError, "a container that cannot start makes StartContainer (a driver's Start) fail, and is left exited with the reason"},
		{"StopWithGrace", s.GracefulStop, testStopWithGrace, "stopping (a driver's Stop) lets a program end with an exit code of its own"},
		{"StopByForce", s.GracefulStop, testStopByForce, "a program that ignores the request to stop is killed (a driver's Kill) after its grace period"},
		{"RemoveRunning", true, testRemoveRunning, "removing a running container kills it (a driver's Wait must return after Kill)"},
		{"StopSandbox", true, testStopSandbox, "stopping a sandbox kills its containers (a driver's Wait must return after Kill)"},
		{"Exec", s.Exec, testExec, "a command in a running container returns its output and exit code"},
		{"ExecTimeout", s.Exec, testExecTimeout, "a command in a container ends when its time is up"},
		{"Stream", s.Exec, testStream, "a streamed command writes its output, returns its exit code, and ends with its context"},
		{"Attach", s.Attach, testAttach, "attaching ends with the container"},
		{"Logs", s.Logs, testLogs, "all output is in the log before the container is reported as exited (before a driver's Wait returns), and the log can be reopened"},
		{"Events", true, testEvents, "each change of a container's state is published in order, once it can be read"},
		{"Images", s.Images, testImages, "an image is listed from its pull to its removal"},
		{"RunCommand", true, testRunCommand, "runtime.RunCommand returns the output and the exit code, and leaves no sandbox"},
		{"Stats", s.Stats, testStats, "running containers report their usage (a driver's Task is a StatsReporter)"},
		{"Usage", s.Usage, testUsage, "an exited container reports its usage (a driver's Stats works after Wait has returned)"},
		{"Resize", s.Resize, testResize, "a container's status shows its updated resources"},
		{"Recovery", s.Reopen != nil, testRecovery, "after a restart, running containers still run and can be stopped, and exited ones keep their exit codes"},
		{"Status", true, testStatus, "the runtime reports its name and that it is ready"},
		{"EndedContext", true, testEndedContext, "a call with a canceled context changes nothing"},
	} {
		if !test.declared {
			undeclared = append(undeclared, test.name)
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("the rule that this test checks: %s", test.rule)
				}
			})
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			t.Cleanup(cancel)
			context.AfterFunc(ctx, func() { // a driver that hangs can keep the test from ending, and so from printing its log
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					fmt.Fprintf(os.Stderr, "%s has not ended within a minute; the rule that it checks: %s\n", t.Name(), test.rule)
				}
			})
			test.run(&bench{T: t, suite: s, ctx: ctx, rt: s.Open(t), logs: t.TempDir()})
		})
	}
	if len(undeclared) > 0 {
		t.Logf("not run, since their capabilities are not declared: %s", strings.Join(undeclared, ", "))
	}
}

// shell is the default of Suite.Program. It uses only what Script understands.
func shell(b Behavior) (command []string) {
	switch {
	case b.StartError != "":
		return []string{NoSuchCommand}
	case b == Behavior{}:
		return []string{"sleep", "1000"}
	}
	var script []string
	if b.IgnoreTerm {
		script = append(script, "trap '' TERM")
	} else if b.TermCode != 0 {
		script = append(script, fmt.Sprintf("trap 'exit %d' TERM", b.TermCode))
	}
	if b.Stdout != "" {
		script = append(script, "echo "+strings.TrimSpace(b.Stdout))
	}
	if b.Stderr != "" {
		script = append(script, "echo "+strings.TrimSpace(b.Stderr)+" >&2")
	}
	switch {
	case b.Exits && b.After > 0:
		script = append(script, fmt.Sprintf("sleep %g; exit %d", b.After.Seconds(), b.Code))
	case b.Exits:
		script = append(script, fmt.Sprint("exit ", b.Code))
	case b.TermCode != 0:
		script = append(script, "sleep 1000 & wait") // a shell runs no trap during a foreground command
	default:
		script = append(script, "sleep 1000")
	}
	return []string{"/bin/sh", "-c", strings.Join(script, "; ")}
}
