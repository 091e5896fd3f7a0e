package cli_test

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

// These make TestSignals run the agent command, with a script for its tasks.
const (
	argsVariable   = "CLI_TEST_ARGS"
	scriptVariable = "CLI_TEST_SCRIPT"
)

// signaled is the agent command in its own process, which runs one task with a grace period of an hour.
type signaled struct {
	*exec.Cmd
	stderr  buffer
	systemd net.PacketConn
	phase   func() agent.Phase
}

// startSignaled calls adjust before the process starts.
func startSignaled(t *testing.T, scene *proctreetest.Scene, adjust func(*exec.Cmd)) *signaled {
	t.Parallel()
	app, dir := farm(), t.TempDir()
	needs := func(*task) agent.Needs { return agent.Needs{Policy: agent.Policy{GraceSeconds: 3600}} }
	app.Config.Agents[0].Runs = []agent.AnyUnits{agent.Units[*task]{Kind: tasks, Needs: needs}}
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", dir)
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	join := admin.do("token create agent")

	short, err := os.MkdirTemp("", "n") // the path of a socket is short
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(short) })
	s := &signaled{}
	s.systemd, err = net.ListenPacket("unixgram", filepath.Join(short, "s"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.systemd.Close() })
	require.NoError(t, s.systemd.SetDeadline(time.Now().Add(patience)))

	data := t.TempDir()
	t.Cleanup(func() { // as the next start would, which removes the cgroups
		host := proctree.NewHost(filepath.Join(data, "processes"))
		for _, tree := range host.Recover(func(proctree.Unit) proctree.Config { return proctree.Config{} }) {
			require.NoError(t, tree.Close())
		}
	})
	self, err := os.Executable()
	require.NoError(t, err)
	s.Cmd = exec.CommandContext(t.Context(), "env", "--default-signal", self, "-test.run=^TestSignals$")
	s.Stderr = &s.stderr
	s.Env = append(os.Environ(), scriptVariable+"="+scene.Script(), "NOTIFY_SOCKET="+s.systemd.LocalAddr().String(),
		argsVariable+"=farm agent --name a --drain-timeout 2h --data-dir "+data+" "+join)
	adjust(s.Cmd)
	require.NoError(t, s.Start())

	units, unit := client.For(admin.client(), tasks), tasks.New()
	unit.Namespace, unit.Name = "default", "t"
	_, err = units.Create(t.Context(), unit)
	require.NoError(t, err)
	s.phase = func() agent.Phase {
		unit, err := units.Get(t.Context(), "default", "t")
		require.NoError(t, err)
		return unit.Status.Phase
	}
	scene.AwaitReady()
	return s
}

func (s *signaled) printed(text string) bool { return strings.Contains(s.stderr.String(), text) }

func TestSignals(t *testing.T) {
	if args := os.Getenv(argsVariable); args != "" {
		app := farm()
		app.Agent.Runners = []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, t *agent.Task[*task]) error {
			if t.RunCommand(ctx, exec.Command("sh", "-c", "kill -HUP $$")) == nil {
				return errors.New("commands ignore SIGHUP")
			}
			return t.RunCommand(ctx, exec.Command("sh", "-c", os.Getenv(scriptVariable)))
		}}}
		os.Args = strings.Fields(args)
		cli.Main(cli.New(app).Root)
	}
	const draining = "stopping: waiting up to 2h0m0s for task default/t to finish; signal again"

	t.Run("the first drains, and nohup works", func(t *testing.T) {
		scene := proctreetest.New(t, proctreetest.Graceful()...)
		s := startSignaled(t, scene, func(cmd *exec.Cmd) { cmd.Args = append([]string{"env", "nohup"}, cmd.Args[2:]...) })
		require.NoError(t, s.Process.Signal(syscall.SIGHUP))
		require.NoError(t, s.Process.Signal(syscall.SIGTERM))
		for message := make([]byte, 64); !strings.Contains(string(message), "EXTEND_TIMEOUT_USEC=10830000000"); {
			_, _, err := s.systemd.ReadFrom(message)
			require.NoError(t, err)
		}
		proctreetest.Await(t, "the agent says what it waits for", func() bool { return s.printed(draining) })
		scene.RequireUntouched()
		scene.Exit(0)
		scene.Release(func() {})
		require.NoError(t, s.Wait())
		scene.RequireGone()
		require.Equal(t, agent.Succeeded, s.phase())
	})

	t.Run("the second stops, and the third kills", func(t *testing.T) {
		shape := proctreetest.Graceful()[3]
		scene := proctreetest.New(t, shape)
		s := startSignaled(t, scene, func(*exec.Cmd) {})
		exited := make(chan error, 1)
		go func() { exited <- s.Wait() }()
		proctreetest.Await(t, "the agent exits", func() bool {
			_ = s.Process.Signal(os.Interrupt)
			return len(exited) > 0
		})
		require.EqualError(t, <-exited, "exit status 130")
		proctreetest.Await(t, "the daemon has gone", func() bool { return !scene.Runs(shape) })
		require.True(t, s.printed("for task default/t to stop; signal again to kill"), s.stderr.String())
	})

	t.Run("SIGHUP without a terminal is left to the application", func(t *testing.T) {
		scene := proctreetest.New(t, proctreetest.Graceful()[0])
		s := startSignaled(t, scene, func(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} })
		require.NoError(t, s.Process.Signal(syscall.SIGHUP))
		proctreetest.Await(t, "the agent says that it keeps running", func() bool { return s.printed("it keeps running") })
		scene.RequireUntouched()
		require.NoError(t, s.Process.Signal(syscall.SIGTERM))
		proctreetest.Await(t, "the agent drains", func() bool { return s.printed(draining) })
		scene.Exit(0)
		scene.Release(func() {})
		require.NoError(t, s.Wait())
	})

	t.Run("a hangup stops, although the output has gone", func(t *testing.T) {
		scene := proctreetest.New(t, proctreetest.Graceful()...)
		tee, output, err := os.Pipe()
		require.NoError(t, err)
		defer output.Close()
		window, terminal, err := pty.Open()
		require.NoError(t, err)
		defer terminal.Close()
		s := startSignaled(t, scene, func(cmd *exec.Cmd) {
			cmd.Stdin, cmd.Stderr = terminal, output
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		})
		require.NoError(t, tee.Close())
		require.NoError(t, window.Close())
		scene.Release(func() { require.Equal(t, agent.Running, s.phase()) })
		require.NoError(t, s.Wait())
		scene.RequireGone()
		require.Equal(t, agent.Bound, s.phase())
	})
}
