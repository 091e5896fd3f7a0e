package proctree

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

// playTethered runs one script in a tethered tree, and another in a tree that is not. A third tree comes and goes meanwhile. It prints the
// PID of the watchdog when that knows the first script's process.
func playTethered(h *Host, tethered, loose string) error {
	ctx := context.Background()
	tree, brief := h.NewTree(Config{Tethered: true, GraceAfterCrash: time.Hour}), h.NewTree(Config{Tethered: true})
	if err := brief.Run(ctx, shell("true"), Options{}); err != nil {
		return err
	}
	others := background(func() error { return h.NewTree(Config{}).Run(ctx, shell(loose), Options{}) })
	started := make(chan struct{})
	done := background(func() error {
		return tree.Run(ctx, shell(tethered), Options{Start: func(cmd *exec.Cmd) error { defer close(started); return cmd.Start() }})
	})
	<-started
	unlock := tree.lock()
	for i := range tree.Leaders {
		tree.Leaders[i].Forks = 0 // as if the machine had used all its PIDs since
	}
	tree.save()
	unlock()
	if err := brief.Close(); err != nil {
		return err
	}
	fmt.Println(h.watchdog.cmd.Process.Pid)
	return errors.Join(<-done, <-others)
}

func testWatchdog(t *testing.T, m mode, dir, prefix string, shapes []proctreetest.Shape) {
	scene, loose := proctreetest.New(t, shapes...), proctreetest.New(t, proctreetest.Graceful()[0])
	agent := play(t, "tether", dir, string(m), prefix+scene.Script(), loose.Script())
	agent.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, err := agent.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, agent.Start())
	var pid int
	_, err = fmt.Fscan(output, &pid)
	require.NoError(t, err)
	watchdog, _ := inspect(pid)
	scene.AwaitReady()
	loose.AwaitReady()

	require.NoError(t, syscall.Kill(-agent.Process.Pid, syscall.SIGKILL))
	require.Error(t, agent.Wait())
	proctreetest.Await(t, "the watchdog has exited", watchdog.gone)
	for _, shape := range shapes {
		proctreetest.Await(t, shape.Name+" is killed", func() bool { return !scene.Runs(shape) })
	}
	loose.RequireUntouched()

	require.NoError(t, syscall.Kill(loose.PID(proctreetest.Graceful()[0]), syscall.SIGKILL))
	require.NoError(t, closeRecovered(NewHost(dir)))
}

func TestTetheredTreesDieWithTheAgent(t *testing.T) {
	shapes := slices.Concat(proctreetest.Graceful(), proctreetest.Stubborn())
	t.Run("by mark", func(t *testing.T) { testWatchdog(t, byMark, t.TempDir(), "", shapes) })
	t.Run("without a record", func(t *testing.T) { testWatchdog(t, byMark, filepath.Join(os.DevNull, "none"), "", shapes) })
	t.Run("by group", func(t *testing.T) { testWatchdog(t, byGroup, t.TempDir(), "", proctreetest.Stubborn()[:1]) })
	t.Run("by session", func(t *testing.T) {
		unmark := "unset $(env | grep -o '^" + markPrefix + "[^=]*')\n"
		testWatchdog(t, byMark, t.TempDir(), unmark, []proctreetest.Shape{{Name: "unmarked", Command: "env -i TOOL"}})
	})
}

func TestTetheredTreesInACgroup(t *testing.T) {
	needCgroups(t)
	testWatchdog(t, byCgroup, t.TempDir(), "", append(proctreetest.Stubborn(), proctreetest.Hidden()))
}

func TestAWatchdogIsReplacedAndExitsWithTheLastTree(t *testing.T) {
	h := byMark.host(t.TempDir())
	tree := h.NewTree(Config{Tethered: true})
	current := func() process {
		require.NoError(t, tree.Run(t.Context(), shell("true"), Options{}))
		defer h.watchdog.lock()()
		p, ok := inspect(h.watchdog.cmd.Process.Pid)
		require.True(t, ok)
		return p
	}
	first := current()
	first.signal(syscall.SIGKILL)
	proctreetest.Await(t, "the watchdog has died", first.gone)
	second := current()
	require.NotEqual(t, first.identity, second.identity)
	require.True(t, second.alive())
	require.NoError(t, tree.Close())
	_, exists := second.exists()
	require.False(t, exists)
}
