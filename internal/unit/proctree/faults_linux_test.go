package proctree

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

// A job server, such as atd, runs commands with the environments of its clients.
func TestAMarkDoesNotClaimASessionThatIsOlderThanTheTree(t *testing.T) {
	shape, order := proctreetest.Graceful()[0], filepath.Join(t.TempDir(), "order")
	marked, other := proctreetest.New(t, shape), proctreetest.New(t, shape)
	server := shell(`(until [ -s "$0" ]; do sleep 0.1; done; read mark <"$0"; env "$mark" sh -c "$1" & sh -c "$2") & sleep 0.1`)
	server.Args, server.SysProcAttr = append(server.Args, order, marked.Script(), other.Script()), &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, server.Run()) // its session has no leader now, and has an earlier start time than the tree

	tree := byMark.host(t.TempDir()).NewTree(Config{})
	require.NoError(t, tree.Run(t.Context(), shell("true"), Options{}))
	require.NoError(t, os.WriteFile(order, []byte(markPrefix+tree.ID+"=1\n"), 0o600))
	marked.AwaitReady()
	other.AwaitReady()
	require.NoError(t, tree.Run(t.Context(), shell("true"), Options{}))
	require.NoError(t, tree.Close())
	other.RequireUntouched()
}

// Reading a process's environment blocks while the process is stuck in a page fault, and that may be any process of the machine.
func TestACanceledCommandIsKilledWhileTheListingIsStuck(t *testing.T) {
	t.Parallel()
	host, scene := NewHost(t.TempDir()), proctreetest.New(t, proctreetest.Stubborn()[0])
	tree := host.NewTree(Config{Grace: time.Millisecond})
	ctx, cancel := context.WithCancel(t.Context())
	done := background(func() error { return tree.Run(ctx, shell(scene.Script()), Options{}) })
	scene.AwaitReady()
	host.listing <- struct{}{}
	cancel()
	scene.AwaitKilled()
	<-host.listing
	require.EqualError(t, <-done, "signal: killed")
	require.NoError(t, tree.Close())
}

// With the mount option hidepid, a process disappears from /proc when it executes a setuid binary.
func TestACanceledCommandIsTerminatedWhenItIsNotListed(t *testing.T) {
	host, scene := byMark.host(t.TempDir()), proctreetest.New(t, proctreetest.Graceful()[0])
	host.last = &snapshot{taken: time.Now().Add(time.Hour)}
	tree := host.NewTree(Config{Grace: time.Hour})
	ctx, cancel := context.WithCancel(t.Context())
	done := background(func() error { return tree.Run(ctx, shell(scene.Script()), Options{}) })
	scene.AwaitReady()
	cancel()
	scene.Release(func() {})
	require.EqualError(t, <-done, "signal: terminated")
	require.NoError(t, tree.Close())
	proctreetest.Await(t, "the child has gone", func() bool { return !scene.Runs(proctreetest.Graceful()[0]) })
}

func TestLeftoversAreFoundInTheSessionOfTheCrashedAgent(t *testing.T) {
	shape := proctreetest.Graceful()[0]
	dir, scene := t.TempDir(), proctreetest.New(t, shape)
	terminal := shell(`sleep 0.1; env "$0" sh -c "$1"; true`) // its shell is older than the unit
	terminal.Args, terminal.SysProcAttr = append(terminal.Args, markPrefix+"GROUP=1", scene.Script()), &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, terminal.Start())
	scene.AwaitReady()
	tool, _ := inspect(scene.PID(shape))
	command, _ := inspect(tool.parent)
	r := record{ID: "GROUP", Owner: owner{Session: terminal.Process.Pid, Space: pidSpace()}, Since: command.Start}
	require.NoError(t, r.create(filepath.Join(dir, r.ID)))
	require.NoError(t, closeRecovered(NewHost(dir)))
	require.False(t, scene.Runs(shape))
	require.NoError(t, terminal.Wait())
}

// The clock of a bubble, as in agenttest, stands still while a command's output is read.
func TestProcessesStopInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		output, input, err := os.Pipe()
		require.NoError(t, err)
		read := background(func() error {
			_, err := io.Copy(io.Discard, output)
			return err
		})
		tree := NewHost(t.TempDir()).NewTree(Config{Grace: 100 * time.Millisecond})
		for _, script := range []string{"sleep 60 &", "trap '' TERM; sleep 60 &", "trap '' TERM; setsid sleep 60 & sleep 0.1"} {
			cmd := shell(script)
			cmd.Stdout = input
			require.NoError(t, tree.Run(t.Context(), cmd, Options{}))
		}
		require.NoError(t, errors.Join(tree.Close(), input.Close()))
		require.NoError(t, errors.Join(<-read, output.Close()))
	})
}
