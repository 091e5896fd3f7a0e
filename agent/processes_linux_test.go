package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

const (
	scriptAnnotation = "script"
	agentVariable    = "AGENT_TEST_JOIN" // makes TestAfterACrash be the agent: its server, CA hash, token and DataDir
	anHour           = 3600
)

// workshop is a farm in real time, whose jobs are shell scripts.
type workshop struct {
	*farm
	cfg agent.Config
}

func newWorkshop(t *testing.T, adjust ...func(*controlplane.Config)) *workshop {
	f := &farm{fleet: newFleet(t), adjust: func(cfg *controlplane.Config) {
		cfg.Agents[0].Timeout = 10 * time.Minute
		for _, change := range adjust {
			change(cfg)
		}
	}}
	f.start()
	f.invite()
	w := &workshop{farm: f, cfg: scriptAgent("https://"+apiAddress, f.hash, f.token, t.TempDir())}
	w.cfg.Dial = f.dialer("a")
	return w
}

func scriptAgent(server, hash, token, dir string) agent.Config {
	m := machines.New()
	m.Name, m.Status.GPUs = "a", 2
	return agent.Config{
		Servers: []string{server}, CAHash: hash, Token: token, DataDir: dir, Kind: machines.Kind(), Object: m,
		Runners: []agent.AnyRunner{agent.Runner[*job]{
			Kind: jobs,
			Run: func(ctx context.Context, t *task) error {
				return t.RunCommand(ctx, exec.Command("sh", "-c", t.Unit.Annotations[scriptAnnotation]))
			},
			Exec: func(_ context.Context, _ *task, e *agent.Exec) error {
				return e.Run(exec.Command("sh", "-c", e.Command[0]))
			},
		}},
	}
}

func (w *workshop) runAgent() (stop func() error) {
	a, err := agent.Join(w.t.Context(), w.cfg)
	require.NoError(w.t, err)
	return background(w.t, func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
}

func (w *workshop) submit(name, script string, needs agent.Needs) {
	j := newJob(name, jobSpec{Needs: needs})
	j.Annotations = map[string]string{scriptAnnotation: script}
	_, err := w.jobs().Create(w.t.Context(), j)
	require.NoError(w.t, err)
}

func (w *workshop) change(change func(*agent.Needs)) {
	_, err := w.jobs().Mutate(w.t.Context(), "default", "j", func(j *job) error { change(&j.Spec.Needs); return nil })
	require.NoError(w.t, err)
}

// holds reports whether the job j holds its resources, and has not been reported as stopped.
func (w *workshop) holds() bool {
	j, err := w.jobs().Get(w.t.Context(), "default", "j")
	if apierrors.IsNotFound(err) {
		return false
	}
	require.NoError(w.t, err)
	return j.Status.Starts == 1 && (j.Status.Phase == agent.Running || j.Status.Phase == agent.Stopping)
}

func (w *workshop) await(name string, phase agent.Phase) {
	w.t.Helper()
	proctreetest.Await(w.t, name+" is "+string(phase), func() bool { return w.job(name).Status.Phase == phase })
}

func (w *workshop) awaitSurvivor(about string, pid int) {
	w.t.Helper()
	proctreetest.Await(w.t, "an event about "+about+" names the process", func() bool {
		events, err := client.For(w.cp.Client(), kind.Event).List(w.t.Context())
		require.NoError(w.t, err)
		return slices.ContainsFunc(events.Items, func(e *corev1.Event) bool {
			return e.InvolvedObject.Name == about && e.Reason == "ProcessSurvived" && strings.Contains(e.Message, fmt.Sprint(pid, " (sh)"))
		})
	})
}

// forEachGrace runs a test with all shapes that clean up, and with all that use up the grace period.
func forEachGrace(t *testing.T, test func(*testing.T, *proctreetest.Scene, agent.Policy)) {
	t.Run("graceful", func(t *testing.T) {
		t.Parallel()
		test(t, proctreetest.New(t, proctreetest.Graceful()...), agent.Policy{GraceSeconds: anHour})
	})
	t.Run("stubborn", func(t *testing.T) {
		t.Parallel()
		test(t, proctreetest.New(t, proctreetest.Stubborn()...), agent.Policy{GraceSeconds: 1})
	})
}

func TestNoProcessIsLeftWhenAUnitHasStopped(t *testing.T) {
	for _, way := range []string{"success", "failure", "cancel", "delete", "drain", "preemption", "expiry", "exit"} {
		t.Run(way, func(t *testing.T) {
			if way == "expiry" {
				testenv.Long(t)
			}
			t.Parallel()
			forEachGrace(t, func(t *testing.T, scene *proctreetest.Scene, policy agent.Policy) { testStop(t, way, scene, policy) })
		})
	}
}

func testStop(t *testing.T, way string, scene *proctreetest.Scene, policy agent.Policy) {
	w := newWorkshop(t, func(cfg *controlplane.Config) {
		if way == "expiry" {
			cfg.Agents[0].Timeout, policy.OnLost, policy.MaxStarts = 16*time.Second, agent.Exclusive, 1
		}
	})
	stop := w.runAgent()
	w.submit("j", scene.Script(), agent.Needs{Policy: policy, Resources: agent.Resources{"gpu": 2}})
	scene.AwaitReady()
	switch way {
	case "success":
		scene.Exit(0)
	case "failure":
		scene.Exit(3)
	case "cancel":
		w.change(func(n *agent.Needs) { n.Canceled = true })
	case "delete":
		err := w.jobs().Delete(t.Context(), "default", "j")
		require.NoError(t, err)
	case "drain":
		_, err := client.For(w.cp.Client(), machines).Mutate(t.Context(), "", "a", func(m *machine) error {
			m.Spec.State = "evacuate"
			return nil
		})
		require.NoError(t, err)
	case "preemption":
		w.submit("urgent", "exec sleep 3600", agent.Needs{Resources: oneGPU, Priority: 1, Preempts: true})
	case "expiry":
		w.setCut(true, "a")
		scene.AwaitKilled() // whether that precedes the control plane's verdict depends on the machine's load
	case "exit":
		go func() { _ = stop() }()
	}
	if way != "success" && way != "failure" {
		scene.AwaitTerminated() // all at once, or the last would have no grace period
	}
	scene.Release(func() { require.True(t, w.holds()) })
	if way == "expiry" && policy.GraceSeconds == anHour {
		w.setCut(false, "a")
	}
	proctreetest.Await(t, "the unit has stopped", func() bool { return !w.holds() })
	scene.RequireGone()
	switch way {
	case "success":
		require.Equal(t, agent.Succeeded, w.job("j").Status.Phase)
	case "failure":
		require.EqualValues(t, 3, w.job("j").Status.ExitCode)
	}
	if policy.GraceSeconds == anHour && (way == "success" || way == "cancel") {
		require.Contains(t, w.output(nil), "daemon has cleaned up")
	}
	require.NoError(t, stop())
	records, err := os.ReadDir(filepath.Join(w.cfg.DataDir, "processes"))
	require.NoError(t, err)
	require.Empty(t, records)
}

// crashingWorkshop has an agent in a process of its own.
func crashingWorkshop(t *testing.T) (w *workshop, crash func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	w = newWorkshop(t, func(cfg *controlplane.Config) { cfg.Listener = l })
	w.cfg.Servers, w.cfg.Dial = []string{"https://" + l.Addr().String()}, nil
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestAfterACrash$")
	cmd.Env = append(os.Environ(), agentVariable+"="+strings.Join([]string{w.cfg.Servers[0], w.hash, w.token, w.cfg.DataDir}, "\n"))
	require.NoError(t, cmd.Start())
	return w, func() {
		require.NoError(t, cmd.Process.Kill())
		require.EqualError(t, cmd.Wait(), "signal: killed")
	}
}

func TestAfterACrash(t *testing.T) {
	if join := strings.Split(os.Getenv(agentVariable), "\n"); len(join) == 4 {
		a, err := agent.Join(t.Context(), scriptAgent(join[0], join[1], join[2], join[3]))
		require.NoError(t, err)
		t.Fatal(a.Run(t.Context()))
	}
	t.Run("canceled meanwhile", func(t *testing.T) {
		forEachGrace(t, func(t *testing.T, scene *proctreetest.Scene, policy agent.Policy) {
			w, crash := crashingWorkshop(t)
			w.submit("j", "exec >/dev/null 2>&1\n"+scene.Script(), agent.Needs{Policy: policy}) // writing would raise SIGPIPE
			scene.AwaitReady()
			crash()
			w.change(func(n *agent.Needs) { n.Canceled = true })
			w.submit("next", "true", agent.Needs{})
			w.runAgent()
			scene.Release(func() {
				require.True(t, w.holds())
				require.Zero(t, w.job("next").Status.Starts)
			})
			w.await("next", agent.Succeeded)
			scene.RequireGone()
			w.await("j", agent.Canceled)
		})
	})
	t.Run("an Exclusive unit dies with its agent", func(t *testing.T) {
		t.Parallel()
		w, crash := crashingWorkshop(t)
		scene, executed := proctreetest.New(t, proctreetest.Stubborn()...), proctreetest.New(t, proctreetest.Stubborn()[:2]...)
		w.submit("j", scene.Script(), agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive, GraceSeconds: anHour}})
		scene.AwaitReady()
		w.await("j", agent.Running)
		executed.Exit(0)
		require.NoError(t, w.jobs().Exec(t.Context(), "default", "j", []string{executed.Script()}, client.Streams{}))
		executed.AwaitReady()
		crash()
		scene.AwaitKilled()
		executed.AwaitKilled()
		w.submit("next", "true", agent.Needs{})
		w.runAgent()
		w.await("next", agent.Succeeded)
		scene.RequireGone()
	})
}

func TestASurvivorHoldsBackOnlyItsOwnUnit(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	w, shape := newWorkshop(t), proctreetest.Stubborn()[0]
	scene, stop := proctreetest.New(t, shape), w.runAgent()
	w.submit("j", scene.Script(), agent.Needs{Policy: agent.Policy{GraceSeconds: 1}})
	scene.AwaitReady()
	release := scene.Hold(shape)
	scene.Exit(0)
	w.awaitSurvivor("j", scene.PID(shape))
	w.submit("other", "true", agent.Needs{})
	w.await("other", agent.Succeeded)
	require.ErrorContains(t, stop(), "survived SIGKILL")
	require.True(t, w.holds())

	w.submit("next", "true", agent.Needs{})
	stop = w.runAgent()
	w.awaitSurvivor("a", scene.PID(shape))
	w.await("next", agent.Succeeded)
	require.True(t, w.holds())
	release()
	w.await("j", agent.Succeeded) // at a second start, whose processes look like those of the first
	scene.RequireGone()
	require.NoError(t, stop())
}

func TestExecReturnsWithItsCommandAndStopsWithItsUnit(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) { // by nohup; the interactive shell would inherit that, which package cli prevents in the same way
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	for _, tty := range []bool{false, true} {
		t.Run(fmt.Sprint("terminal=", tty), func(t *testing.T) {
			t.Parallel()
			w := newWorkshop(t)
			w.runAgent()
			unit := proctreetest.New(t)
			w.submit("j", unit.Script(), agent.Needs{Policy: agent.Policy{GraceSeconds: anHour}})
			w.await("j", agent.Running)
			run := func(ctx context.Context, script string, streams client.Streams) error {
				if !tty {
					return w.jobs().Exec(ctx, "default", "j", []string{script}, streams)
				}
				var sent error
				size := func(context.Context) (client.TerminalSize, error) {
					defer func() { sent = io.EOF }()
					return client.TerminalSize{Width: 100, Height: 30}, sent
				}
				return w.jobs().ExecTTY(ctx, "default", "j", []string{script}, streams, size)
			}

			// The background processes hold the output open, and one keeps writing.
			var stdout bytes.Buffer
			const chatty = `trap '' HUP PIPE; sleep 3600 & while :; do printf .; sleep 0.1; done &`
			err := run(t.Context(), chatty+` head -c 300000 /dev/zero; exit 3`, client.Streams{Stdout: &stdout})
			require.Equal(t, &client.ExitError{Code: 3}, err)
			require.Equal(t, 300000, bytes.Count(stdout.Bytes(), []byte{0}))

			left := proctreetest.New(t, proctreetest.Graceful()[0])
			quiet := func(s *proctreetest.Scene) string { return "trap '' HUP; exec >/dev/null 2>&1\n" + s.Script() }
			left.Exit(0)
			require.NoError(t, run(t.Context(), quiet(left), client.Streams{}))
			left.AwaitReady()

			disconnected := proctreetest.New(t, proctreetest.Graceful()[0], proctreetest.Graceful()[2])
			ctx, disconnect := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- run(ctx, quiet(disconnected), client.Streams{}) }()
			disconnected.AwaitReady()
			disconnect()
			require.Error(t, <-done)
			disconnected.Release(func() {})
			left.RequireUntouched()

			// An interactive shell does not use up the grace period.
			keyboard, keys := io.Pipe()
			defer keys.Close()
			screen, display := io.Pipe()
			script := map[bool]string{false: "echo; exec sleep 3600", true: "exec sh -i"}[tty]
			go func() {
				done <- errors.Join(run(t.Context(), script, client.Streams{Stdin: keyboard, Stdout: display}), display.Close())
			}()
			_, err = screen.Read(make([]byte, 1))
			require.NoError(t, err)
			go func() { _, _ = io.Copy(io.Discard, screen) }()
			unit.Exit(0)
			left.Release(func() { require.True(t, w.holds()) })
			w.await("j", agent.Succeeded)
			left.RequireGone()
			disconnected.RequireGone()
			<-done
		})
	}
}
