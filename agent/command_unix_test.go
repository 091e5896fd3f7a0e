//go:build unix

package agent

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func commandTask(t *testing.T, log io.Writer) *Task[kind.Instance] {
	return &Task[kind.Instance]{Log: log, Dir: t.TempDir(), attempt: &attempt{worker: &worker{policy: Policy{GraceSeconds: 1}}}}
}

func TestRunCommandKeepsOutputAndLeavesNoChildren(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "sleep 3600 & head -c 300000 /dev/zero; echo failed >&2; exit 3")
	cmd.ExtraFiles = []*os.File{w}
	require.EqualValues(t, 3, returned(commandTask(t, &log).RunCommand(t.Context(), cmd)).ExitCode)
	require.Equal(t, "failed\n", log.String()[300000:])
	require.NoError(t, w.Close())
	_, err = io.ReadAll(r) // returns when the child is gone
	require.NoError(t, err)
	require.NoError(t, r.Close())
}

func TestRunCommandTerminatesAndThenKills(t *testing.T) {
	for trap, want := range map[string]string{"-": "signal: terminated", "''": "signal: killed"} {
		r, w := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			_, _ = bufio.NewReader(r).ReadString('\n')
			_ = r.Close()
		}()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "trap "+trap+" TERM; echo ready; exec sleep 3600")
		require.EqualError(t, commandTask(t, w).RunCommand(ctx, cmd), want)
	}
}

func TestExecKeepsOutputAndLeavesNoChildrenWhenItsUnitStops(t *testing.T) {
	stdout, slow := io.Pipe()
	stderr, progress := io.Pipe()
	unit, stop := context.WithCancel(t.Context())
	defer stop()
	e := &Exec{Stdin: strings.NewReader(""), Stdout: slow, Stderr: progress, Request: &http.Request{}, lifetime: unit}
	go func() {
		slow.CloseWithError(e.Run(exec.Command("sh", "-c", "sleep 3600 & head -c 40000 /dev/zero; echo >&2; wait")))
	}()
	_, err := bufio.NewReader(stderr).ReadString('\n')
	require.NoError(t, err)
	stop()
	n, err := io.Copy(io.Discard, stdout) // ends when the child is gone
	require.EqualError(t, err, "signal: killed")
	require.EqualValues(t, 40000, n)
}
