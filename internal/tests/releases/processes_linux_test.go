package releases_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/supervisortest"
)

// patience limits each wait. It is reached only if the test fails.
const patience = 5 * time.Minute

// eventually repeats a check until it passes. On a loaded machine the members can hold an election at any time, which fails requests, so
// every request is made in such a check, and must be safe to repeat.
func eventually(t *testing.T, check func(t *assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, patience, 200*time.Millisecond)
}

// daemon is a member or an agent. It keeps its data directory and its log when it restarts, with either build.
type daemon struct {
	name  string
	bin   string   // the directory of the builds
	dir   string   // has the data directory and the log
	args  []string // of every start
	build build    // of the latest start

	cmd    *exec.Cmd // nil while it is stopped
	exited chan error
}

func newDaemon(t *testing.T, bin, name string, args ...string) *daemon {
	d := &daemon{name: name, bin: bin, dir: t.TempDir()}
	d.args = append(args, "--data-dir", d.dataDir())
	t.Cleanup(func() {
		if d.cmd != nil {
			_ = d.cmd.Process.Kill() // fails if it has exited
			<-d.exited
		}
		if t.Failed() {
			log, _ := os.ReadFile(d.logFile())
			t.Logf("the end of the log of %s, whose build is %s:\n%s", d.name, d.build, log[max(0, len(log)-8<<10):])
		}
		supervisortest.RemoveSandboxes(t, filepath.Join(d.dataDir(), "containers", "runtime"))
	})
	return d
}

func (d *daemon) dataDir() string { return filepath.Join(d.dir, "data") }
func (d *daemon) logFile() string { return filepath.Join(d.dir, "log") }

func (d *daemon) start(t *testing.T, b build, args ...string) {
	log, err := os.OpenFile(d.logFile(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer log.Close()
	cmd := appCommand(context.Background(), d.bin, b, slices.Concat(d.args, args))
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(t, cmd.Start())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	d.build, d.cmd, d.exited = b, cmd, exited
}

func (d *daemon) stop(t *testing.T) {
	require.NoError(t, d.cmd.Process.Signal(syscall.SIGTERM), d.name)
	select {
	case err := <-d.exited:
		d.cmd = nil
		require.NoError(t, err, d.name)
	case <-time.After(patience):
		t.Fatalf("%s does not stop after SIGTERM", d.name)
	}
}

// appCommand returns a command that takes no settings from the environment, and does not outlive a test that times out.
func appCommand(ctx context.Context, bin string, b build, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(bin, string(b)), args...)
	cmd.Env = []string{"HOME=" + bin}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// runApp runs a command to its end, and returns its standard output.
func runApp(ctx context.Context, bin string, b build, stdin string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience/2) // leaves time for another attempt
	defer cancel()
	cmd := appCommand(ctx, bin, b, args)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %q: %w: %s", b, args, err, &stderr)
	}
	return string(out), nil
}
