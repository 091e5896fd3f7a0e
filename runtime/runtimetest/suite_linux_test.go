package runtimetest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// processes is a driver with one flaw, or with none if it is empty.
type processes string

func (flaw processes) Start(ctx context.Context, c *driver.Container) (driver.Task, error) {
	args, env, dir, stdout, stderr := c.Args, slices.Concat(os.Environ(), c.Env), c.WorkingDir, c.Stdout, c.Stderr
	switch flaw {
	case "ignores Args":
		args = nil
	case "splits Args":
		args = strings.Fields(strings.Join(args, " "))
	case "drops empty Args":
		args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "" })
	case "ignores Env":
		env = nil
	case "prefers its own Env":
		env = slices.Concat(c.Env, os.Environ(), []string{"HOME=/"})
	case "drops Env with two equals signs":
		env = slices.DeleteFunc(env, func(v string) bool { return strings.Count(v, "=") > 1 })
	case "drops empty Env":
		env = slices.DeleteFunc(env, func(v string) bool { return strings.HasSuffix(v, "=") })
	case "ignores WorkingDir":
		dir = ""
	case "drops Stderr":
		stderr = nil
	case "merges the streams":
		stderr = stdout
	}
	if flaw != "ties the task to the start" {
		ctx = context.WithoutCancel(ctx)
	}

	cmd := command(ctx, slices.Concat(c.Command, args), stdout, stderr)
	cmd.Env, cmd.Dir = env, dir
	if err := cmd.Start(); err != nil && flaw == "hides a failed start" {
		return driver.Go(func(context.Context) (int, error) { return 127, nil }), nil
	} else if err != nil {
		return nil, err
	}
	return &process{flaw: flaw, cmd: cmd}, nil
}

func command(ctx context.Context, args []string, stdout, stderr io.Writer) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = stdout, stderr, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return signal(cmd, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // for a child that its shell has forked after the signal
	return cmd
}

func signal(cmd *exec.Cmd, sig syscall.Signal) error {
	if err := syscall.Kill(-cmd.Process.Pid, sig); !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return nil
}

type process struct {
	flaw processes
	cmd  *exec.Cmd
}

func (p *process) Wait(context.Context) (int, error) {
	err := p.cmd.Wait()
	_ = signal(p.cmd, syscall.SIGKILL)
	switch code := p.cmd.ProcessState.ExitCode(); {
	case p.flaw == "returns an error for an exit code":
		return code, err
	case p.flaw == "knows only the exit code 1":
		return min(code, 1), nil
	case p.flaw == "returns 0 after a signal":
		return max(code, 0), nil
	default:
		return code, nil
	}
}

func (p *process) Stop(ctx context.Context) error {
	if p.flaw == "kills in Stop" {
		return p.Kill(ctx)
	}
	return signal(p.cmd, syscall.SIGTERM)
}

func (p *process) Kill(context.Context) error { return signal(p.cmd, syscall.SIGKILL) }

func (p *process) Exec(ctx context.Context, args []string, s kruntime.Streams) (int, error) {
	if p.flaw == "swaps the streams of Exec" {
		s.Stdout, s.Stderr = s.Stderr, s.Stdout
	}
	cmd := command(ctx, args, s.Stdout, s.Stderr)
	err := cmd.Run()
	switch {
	case cmd.ProcessState == nil && p.flaw != "hides a failed Exec":
		return 0, err
	case cmd.ProcessState == nil || p.flaw == "loses the exit code of Exec":
		return 0, nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

func (p *process) Stats(context.Context) (time.Duration, uint64, error) {
	if p.flaw == "has no Stats" {
		return 0, 0, errors.ErrUnsupported
	}
	return time.Millisecond, 1 << 20, nil
}

func (flaw processes) suite() runtimetest.Suite {
	return runtimetest.Suite{Open: opener(flaw), Logs: true, GracefulStop: true, Exec: true, Stats: true, Usage: true}
}

func opener(d driver.Driver) func(*testing.T) kruntime.Runtime {
	return func(t *testing.T) kruntime.Runtime { return openDriver(t, d, "") }
}

func openDriver(t *testing.T, d driver.Driver, dir string) kruntime.Runtime {
	rt, err := driver.New(t.Context(), d, driver.Config{Dir: dir})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rt.Close(context.Background())) })
	return rt
}

func TestSuitePassesADriverOfProcesses(t *testing.T) { processes("").suite().Run(t) }

func TestSuiteCatchesBrokenDrivers(t *testing.T) {
	for _, flaw := range []processes{
		"ignores Args", "splits Args", "drops empty Args",
		"ignores Env", "prefers its own Env", "drops Env with two equals signs", "drops empty Env",
		"ignores WorkingDir", "drops Stderr", "merges the streams", "ties the task to the start", "hides a failed start",
		"returns an error for an exit code", "knows only the exit code 1", "returns 0 after a signal", "kills in Stop",
		"swaps the streams of Exec", "hides a failed Exec", "loses the exit code of Exec", "has no Stats",
	} {
		t.Run(string(flaw), func(t *testing.T) {
			t.Parallel()
			testenv.MustFail(t, flaw.suite().Run)
		})
	}
}

// imitation is a driver without files that interprets its commands with Script.
type imitation struct{}

func (imitation) Start(_ context.Context, c *driver.Container) (driver.Task, error) {
	p := runtimetest.Process{Command: slices.Concat(c.Command, c.Args), Env: map[string]string{}}
	for _, variable := range c.Env {
		name, value, _ := strings.Cut(variable, "=")
		p.Env[name] = value
	}
	b := runtimetest.Script(p)
	if b.StartError != "" {
		return nil, errors.New(b.StartError)
	}
	return driver.Go(func(ctx context.Context) (int, error) {
		if !b.Exits || b.After > time.Minute {
			<-ctx.Done()
		}
		return int(b.Code), ctx.Err()
	}), nil
}

func TestSuitePassesADriverThatUsesScript(t *testing.T) {
	runtimetest.Suite{Open: opener(imitation{})}.Run(t)
}

// daemon is an imitation whose tasks outlive its runtime.
type daemon struct {
	tasks   sync.Map
	forgets bool
}

func (d *daemon) Start(ctx context.Context, c *driver.Container) (driver.Task, error) {
	task, err := imitation{}.Start(ctx, c)
	if err == nil {
		d.tasks.Store(c.ID, task)
	}
	return task, err
}

func (d *daemon) Recover(_ context.Context, c *driver.Container) (driver.Task, error) {
	if task, ok := d.tasks.Load(c.ID); ok && !d.forgets {
		return task.(driver.Task), nil
	}
	return nil, driver.ErrNotFound
}

func TestSuiteCatchesADriverThatForgetsItsTasks(t *testing.T) {
	suite := func(d *daemon) runtimetest.Suite {
		var dir string
		reopen := func(t *testing.T, _ kruntime.Runtime) kruntime.Runtime { return openDriver(t, d, dir) }
		return runtimetest.Suite{Reopen: reopen, Open: func(t *testing.T) kruntime.Runtime {
			dir = t.TempDir()
			return reopen(t, nil)
		}}
	}
	t.Run("remembers", suite(&daemon{}).Run)
	t.Run("forgets", func(t *testing.T) { testenv.MustFail(t, suite(&daemon{forgets: true}).Run) })
}

func TestShellImageAddsTestsToOwnPrograms(t *testing.T) {
	suite := runtimetest.Suite{Open: opener(processes("ignores Env")), Program: func(b runtimetest.Behavior) (string, []string) {
		switch {
		case b.StartError != "":
			return "own", []string{runtimetest.NoSuchCommand}
		case b.Exits:
			return "own", []string{"/bin/sh", "-c", fmt.Sprint("exit ", b.Code)}
		}
		return "own", []string{"sleep", "1000"}
	}}
	t.Run("without", suite.Run)
	suite.ShellImage = "own"
	t.Run("with", func(t *testing.T) { testenv.MustFail(t, suite.Run) })
}
