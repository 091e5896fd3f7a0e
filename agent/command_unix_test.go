//go:build unix

package agent

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

func commandTask(t *testing.T, log io.Writer) *Task[kind.Instance] {
	return &Task[kind.Instance]{Log: log, Dir: t.TempDir(), attempt: &attempt{processes: newTree(t, time.Hour)}}
}

func newTree(t testing.TB, grace time.Duration) *proctree.Tree {
	tree := proctree.NewHost(t.TempDir()).NewTree(proctree.Config{Grace: grace})
	t.Cleanup(func() { require.NoError(t, tree.Close()) })
	return tree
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

func TestCommandsDoNotInheritTheAgentsEnvironment(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("TZ", "UTC")
	printEnv := func(env []string) *exec.Cmd {
		cmd := exec.Command("sh", "-c", `echo "$TZ,$AWS_SECRET_ACCESS_KEY,$OWN"`)
		cmd.Env = env
		return cmd
	}
	var log strings.Builder
	task := commandTask(t, &log)
	require.NoError(t, task.RunCommand(t.Context(), printEnv(nil)))
	require.NoError(t, task.RunCommand(t.Context(), printEnv(append(Environ(), "OWN=1"))))
	require.NoError(t, task.RunCommand(t.Context(), printEnv(os.Environ())))
	task.TokenDir = t.TempDir()
	require.NoError(t, task.RunCommand(t.Context(), printEnv(nil)))
	require.Equal(t, "UTC,,\nUTC,,1\nUTC,secret,\nUTC,,\n", log.String())

	for _, tty := range []bool{false, true} {
		var stdout strings.Builder
		e := &Exec{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: io.Discard, TTY: tty}
		e.lifetime, e.processes = t.Context(), newTree(t, time.Hour)
		require.NoError(t, e.Run(printEnv(nil)))
		require.Contains(t, stdout.String(), "UTC,,")
	}
}

func TestRunCommandNamesWhatIsTooLarge(t *testing.T) {
	large := "#" + strings.Repeat("x", 8<<20)
	task := commandTask(t, io.Discard)
	err := task.RunCommand(t.Context(), exec.Command("sh", "-c", large))
	require.ErrorIs(t, err, syscall.E2BIG)
	require.ErrorContains(t, err, "argument 2 of the command")

	cmd := exec.Command("true")
	cmd.Env = []string{"KEY=" + large}
	err = task.RunCommand(t.Context(), cmd)
	require.ErrorContains(t, err, "the environment variable KEY")
	require.NotContains(t, err.Error(), "xxx")

	cmd = exec.Command("true", slices.Repeat([]string{large[:100_000]}, 80)...)
	require.ErrorContains(t, task.RunCommand(t.Context(), cmd), "ARG_MAX")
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
		task := commandTask(t, w)
		if trap == "''" {
			task.attempt.processes = newTree(t, time.Millisecond)
		}
		require.EqualError(t, task.RunCommand(ctx, cmd), want)
	}
}

// The clock of a bubble, as in agenttest, stands still while a process runs or its output is read.
func TestRunCommandStopsProcessesInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tethered := proctree.NewHost(t.TempDir()).NewTree(proctree.Config{Tethered: true})
		require.NoError(t, tethered.Run(t.Context(), exec.Command("true"), proctree.Options{}))
		time.Sleep(2 * time.Minute) // a watchdog does not stop the clock
		require.NoError(t, tethered.Close())

		for _, script := range []string{"sleep 3600 &", "trap '' TERM; sleep 3600 &", "trap '' TERM; setsid sleep 3600 & sleep 0.1"} {
			task := commandTask(t, io.Discard)
			task.attempt.processes = newTree(t, 100*time.Millisecond)
			require.NoError(t, task.RunCommand(t.Context(), exec.Command("sh", "-c", script)))
			require.NoError(t, task.attempt.processes.Close())
		}
	})
}

func TestExecKeepsOutputAndLeavesNoChildrenWhenItsUnitStops(t *testing.T) {
	stdout, slow := io.Pipe()
	stderr, progress := io.Pipe()
	unit, stop := context.WithCancel(t.Context())
	defer stop()
	e := &Exec{Stdin: strings.NewReader(""), Stdout: slow, Stderr: progress, Request: &http.Request{}, lifetime: unit}
	e.processes = newTree(t, time.Hour)
	go func() {
		slow.CloseWithError(e.Run(exec.Command("sh", "-c", "sleep 3600 & head -c 40000 /dev/zero; echo >&2; wait")))
	}()
	_, err := bufio.NewReader(stderr).ReadString('\n')
	require.NoError(t, err)
	stop()
	n, err := io.Copy(io.Discard, stdout) // ends when the child is gone
	require.EqualError(t, err, "signal: terminated")
	require.EqualValues(t, 40000, n)
}

// gatedWriter blocks its first write until wait returns.
type gatedWriter struct {
	wait    func()
	written int
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	if w.written == 0 {
		w.wait()
	}
	w.written += len(p)
	return len(p), nil
}

func TestRunCommandWaitsForASlowWriter(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	require.NoError(t, syscall.Mkfifo(fifo, 0o600))
	slow := &gatedWriter{wait: func() {
		_, _ = os.ReadFile(fifo) // returns when the process has exited and its child has been killed
	}}
	var log strings.Builder
	cmd := exec.Command("sh", "-c", `echo; exec 3>"$0"; sleep 3600 & head -c 39999 /dev/zero; echo done >&2`, fifo)
	cmd.Stdout, cmd.WaitDelay = slow, time.Nanosecond
	require.NoError(t, commandTask(t, &log).RunCommand(t.Context(), cmd))
	require.Equal(t, 40000, slow.written)
	require.Equal(t, "done\n", log.String())
}

func TestRunCommandSharesAWriterAndReturnsItsError(t *testing.T) {
	var both strings.Builder
	cmd := exec.Command("sh", "-c", "echo 1; echo 2 >&2; echo 3")
	cmd.Stdout, cmd.Stderr = &both, &both
	require.NoError(t, commandTask(t, io.Discard).RunCommand(t.Context(), cmd))
	require.Equal(t, "1\n2\n3\n", both.String())

	r, w := io.Pipe()
	require.NoError(t, r.Close())
	cmd = exec.Command("sh", "-c", "echo 1")
	cmd.Stdout = w
	require.ErrorIs(t, commandTask(t, io.Discard).RunCommand(t.Context(), cmd), io.ErrClosedPipe)
}

// The test holds both pipes open, as a daemon would. The writer of one is blocked until the other has timed out.
func TestOutputOutlastsTheTimeoutButNotForADaemon(t *testing.T) {
	exited, exit := context.WithCancel(t.Context())
	defer exit()
	idle, idleInput, err := os.Pipe()
	require.NoError(t, err)
	busy, input, err := os.Pipe()
	require.NoError(t, err)
	_, err = input.WriteString("first")
	require.NoError(t, err)
	slow := &gatedWriter{wait: func() {
		_, err := input.WriteString("second")
		require.NoError(t, err)
		exit()
		require.NoError(t, copyOutput(exited, io.Discard, idle))
	}}
	require.NoError(t, copyOutput(exited, slow, busy))
	require.Equal(t, len("firstsecond"), slow.written)
	for _, file := range []*os.File{idle, idleInput, busy, input} {
		require.NoError(t, file.Close())
	}
}
