package proctree

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

// roleVariable makes the test binary play an agent, with the arguments DIR, MODE and SCRIPT.
const roleVariable = "PROCTREE_TEST_ROLE"

func TestMain(m *testing.M) {
	var err error
	switch os.Getenv(roleVariable) {
	case "":
		goleak.VerifyTestMain(m)
	case "run":
		tree := mode(os.Args[2]).host(os.Args[1]).NewTree(Config{GraceAfterCrash: graceOf(os.Args[3])})
		err = tree.Run(context.Background(), shell(os.Args[3]), Options{})
	case "tether":
		err = playTethered(mode(os.Args[2]).host(os.Args[1]), os.Args[3], os.Args[4])
	case "recover":
		err = closeRecovered(NewHost(os.Args[1]))
		err = errors.Join(err, os.WriteFile(os.Args[2], nil, 0o600))
	case "reap":
		err = playReaper(mode(os.Args[2]).host(os.Args[1]))
	}
	if err != nil {
		panic(err)
	}
}

// mode is how processes are found.
type mode string

const (
	byMark   mode = "mark"
	byCgroup mode = "cgroup"
	byGroup  mode = "group" // as on systems that cannot list processes
)

func (m mode) host(dir string) *Host {
	h := NewHost(dir)
	if m != byCgroup {
		h.cgroup = func() cgroup { return "" }
	}
	if m == byGroup {
		h.self = func() owner { return owner{} }
	}
	return h
}

func needCgroups(t *testing.T) {
	if own := ownCgroup(); own == "" || unix.Access(string(own), unix.W_OK) != nil {
		t.Skip("needs a writable cgroup v2")
	}
}

func shell(script string) *exec.Cmd { return exec.Command("sh", "-c", script) }

func play(t *testing.T, role string, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), roleVariable+"="+role), os.Stderr
	return cmd
}

// graceOf returns a grace period that only stubborn processes use up.
func graceOf(script string) time.Duration {
	if slices.ContainsFunc(proctreetest.Stubborn(), func(s proctreetest.Shape) bool { return strings.Contains(script, `" `+s.Name) }) {
		return 200 * time.Millisecond
	}
	return time.Hour
}

func closeRecovered(h *Host) (err error) {
	for _, tree := range h.Recover(func(unit Unit) Config { return Config{Unit: unit} }) {
		err = errors.Join(err, tree.Close())
	}
	return err
}

func background(f func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

// crash runs a scene below an agent's process, and kills that process.
func crash(t *testing.T, m mode, dir string, scene *proctreetest.Scene) {
	agent := play(t, "run", dir, string(m), scene.Script())
	require.NoError(t, agent.Start())
	scene.AwaitReady()
	awaitLeader(t, dir)
	require.NoError(t, agent.Process.Kill())
	require.EqualError(t, agent.Wait(), "signal: killed")
}

func awaitLeader(t *testing.T, dir string) (r record) {
	proctreetest.Await(t, "the record has the command", func() bool {
		paths, _ := filepath.Glob(filepath.Join(dir, "*"))
		require.Len(t, paths, 1, "the record is written before the command starts")
		r, _ = loadRecord(paths[0], NewHost("").self())
		return len(r.Leaders) > 0
	})
	return r
}

func TestShapes(t *testing.T) {
	testShapes(t, byMark, slices.Concat(proctreetest.Graceful(), proctreetest.Stubborn()))
}

func TestShapesInACgroup(t *testing.T) {
	needCgroups(t)
	testShapes(t, byCgroup, append(slices.Concat(proctreetest.Graceful(), proctreetest.Stubborn()), proctreetest.Hidden()))
}

func TestShapesWithoutAListOfProcesses(t *testing.T) {
	testShapes(t, byGroup, []proctreetest.Shape{proctreetest.Graceful()[0], proctreetest.Stubborn()[0]})
}

func testShapes(t *testing.T, m mode, shapes []proctreetest.Shape) {
	for _, shape := range shapes {
		for _, way := range []string{"exit", "cancel", "stop", "crash"} {
			if m == byGroup && way == "crash" {
				continue
			}
			t.Run(shape.Name+"/"+way, func(t *testing.T) {
				t.Parallel()
				dir, scene := t.TempDir(), proctreetest.New(t, shape)
				var done chan error
				var r record
				if way == "crash" {
					crash(t, m, dir, scene)
					r = awaitLeader(t, dir)
					done = background(func() error { return closeRecovered(NewHost(dir)) })
				} else {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					tree := m.host(dir).NewTree(Config{Grace: graceOf(scene.Script())})
					done = background(func() error {
						_ = tree.Run(ctx, shell(scene.Script()), Options{})
						return tree.Close()
					})
					scene.AwaitReady()
					if m != byGroup {
						r = awaitLeader(t, dir)
					}
					scene.RequireUntouched()
					switch way {
					case "exit":
						scene.Exit(0)
					case "cancel":
						cancel()
					case "stop":
						cancel()
						tree.Stop()
					}
				}
				scene.Release(func() { require.Empty(t, done) })
				require.NoError(t, <-done)
				scene.RequireGone()
				left, err := os.ReadDir(dir)
				require.NoError(t, err)
				require.Empty(t, left)
				if m == byCgroup {
					require.NotEmpty(t, r.Cgroup)
					require.NoDirExists(t, string(r.Cgroup))
				}
			})
		}
	}
}

func TestADaemonOutlivesItsCommand(t *testing.T) {
	for _, way := range []string{"exit", "cancel"} {
		tree := byMark.host(t.TempDir()).NewTree(Config{Grace: time.Hour})
		daemon := proctreetest.New(t, proctreetest.Graceful()[3])
		ctx, cancel := context.WithCancel(t.Context())
		done := background(func() error { return tree.Run(ctx, shell(daemon.Script()), Options{}) })
		daemon.AwaitReady()
		if way == "exit" {
			daemon.Exit(0)
		} else {
			proctreetest.Await(t, "the daemon's starter has exited", func() bool {
				p, _ := inspect(daemon.PID(proctreetest.Graceful()[3]))
				starter, ok := inspect(p.session)
				return !ok || starter.zombie
			})
			cancel()
		}
		<-done
		cancel()
		require.NoError(t, tree.Run(t.Context(), shell("true"), Options{}))
		daemon.RequireUntouched()
		done = background(tree.Close)
		daemon.Release(func() { require.Empty(t, done) })
		require.NoError(t, <-done)
		daemon.RequireGone()
		require.ErrorIs(t, tree.Run(t.Context(), shell("true"), Options{}), ErrClosed)
	}
}

func TestStopSparesACommandThatIsNotCanceled(t *testing.T) {
	tree := byMark.host(t.TempDir()).NewTree(Config{Grace: time.Hour})
	daemon, spared := proctreetest.New(t, proctreetest.Graceful()[2]), proctreetest.New(t, proctreetest.Graceful()[:3]...)
	done := background(func() error { return tree.Run(t.Context(), shell(daemon.Script()), Options{}) })
	daemon.AwaitReady()
	daemon.Exit(0)
	require.NoError(t, <-done)
	done = background(func() error { return tree.Run(t.Context(), shell(spared.Script()), Options{}) })
	spared.AwaitReady()
	tree.Stop()
	daemon.Release(func() {})
	proctreetest.Await(t, "the daemon has gone", func() bool { return !daemon.Runs(proctreetest.Graceful()[2]) })
	spared.RequireUntouched()
	closed := background(tree.Close)
	spared.Release(func() {})
	require.NoError(t, <-closed)
	require.EqualError(t, <-done, "signal: terminated")
	spared.RequireGone()
}

func TestOneGracePeriodCoversTheWholeStop(t *testing.T) {
	tree := NewHost(t.TempDir()).NewTree(Config{Grace: time.Hour}) // what follows would hang if it began another period
	scene := proctreetest.New(t, proctreetest.Stubborn()...)
	done := background(func() error { return tree.Run(t.Context(), shell("trap '' TERM; "+scene.Script()), Options{}) })
	scene.AwaitReady()
	unlock := tree.lock()
	tree.deadline = time.Now()
	tree.enforce()
	unlock()
	require.EqualError(t, <-done, "signal: killed")
	require.NoError(t, tree.Run(t.Context(), shell("sleep 0.1"), Options{}), "the application can still clean up")
	require.NoError(t, tree.Close())
	scene.RequireGone()
}

func TestKill(t *testing.T) {
	host := NewHost(t.TempDir())
	tree, scene := host.NewTree(Config{Grace: time.Hour}), proctreetest.New(t, proctreetest.Stubborn()[0])
	done := background(func() error { return tree.Run(t.Context(), shell(scene.Script()), Options{}) })
	scene.AwaitReady()
	host.Kill()
	require.EqualError(t, <-done, "signal: killed")
	require.NoError(t, tree.Close())
	scene.RequireGone()
}

func TestATreeWithoutCommandsWritesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "records")
	tree := NewHost(dir).NewTree(Config{})
	tree.Stop()
	require.NoError(t, tree.Close())
	require.NoDirExists(t, dir)
}

func TestCommandsRunAndStopWithoutARecord(t *testing.T) {
	var unrecorded error
	tree := NewHost("/dev/null/records").NewTree(Config{Grace: time.Hour, Unrecorded: func(err error) { unrecorded = err }})
	scene := proctreetest.New(t, proctreetest.Graceful()[2])
	done := background(func() error {
		return errors.Join(tree.Run(t.Context(), shell(scene.Script()), Options{}), tree.Close())
	})
	scene.AwaitReady()
	scene.Exit(0)
	scene.Release(func() {})
	require.NoError(t, <-done)
	scene.RequireGone()
	require.ErrorIs(t, unrecorded, syscall.ENOTDIR)
	require.NoDirExists(t, string(tree.Cgroup))
}

func TestTheApplicationKeepsItsChildrenAndAttributes(t *testing.T) {
	tree := NewHost(t.TempDir()).NewTree(Config{Grace: time.Hour})
	scene := proctreetest.New(t, proctreetest.Graceful()[:4]...) // without a session of its own, the mark is needed
	attr := &syscall.SysProcAttr{Setpgid: true}
	cmd := shell(scene.Script())
	cmd.SysProcAttr = attr
	done := background(func() error { return tree.Run(t.Context(), cmd, Options{}) })
	scene.AwaitReady()
	child, _ := inspect(scene.PID(proctreetest.Graceful()[0]))
	require.Equal(t, []int{sessionOf(0), child.parent}, []int{child.session, child.group})

	unlock := tree.lock() // the start is over
	own, exited := proctreetest.New(t, proctreetest.Graceful()[0]), shell("exit 7")
	running := shell(own.Script())
	running.Env, running.SysProcAttr, exited.SysProcAttr = cmd.Env, cmd.SysProcAttr, &syscall.SysProcAttr{Setsid: true}
	unlock()
	require.NoError(t, errors.Join(running.Start(), exited.Start()))
	own.AwaitReady()

	closed := background(tree.Close)
	scene.Release(func() {})
	require.NoError(t, <-closed)
	require.Error(t, <-done)
	scene.RequireGone()
	require.Equal(t, &syscall.SysProcAttr{Setpgid: true}, attr)
	own.RequireUntouched()
	own.Exit(3)
	require.EqualError(t, running.Wait(), "exit status 3")
	require.EqualError(t, exited.Wait(), "exit status 7")
}

func TestASurvivorIsReportedAndKeepsTheRecord(t *testing.T) {
	t.Parallel()
	dir, shape := t.TempDir(), proctreetest.Stubborn()[0]
	scene, survived, abandon := proctreetest.New(t, shape), make(chan string, 10), make(chan struct{})
	tree := NewHost(dir).NewTree(Config{Survived: func(processes string) { survived <- processes }, Abandon: abandon})
	done := background(func() error {
		return errors.Join(tree.Run(t.Context(), shell(scene.Script()), Options{}), tree.Close())
	})
	scene.AwaitReady()
	release := scene.Hold(shape)
	scene.Exit(0)
	require.Contains(t, <-survived, strconv.Itoa(scene.PID(shape))+" (sh)")
	require.Empty(t, done)
	close(abandon)
	require.ErrorIs(t, <-done, ErrAbandoned)
	require.Empty(t, survived)

	recovered := NewHost(dir).Recover(func(Unit) Config { return Config{} })
	require.Len(t, recovered, 1)
	release()
	require.NoError(t, recovered[0].Close())
	scene.RequireGone()
}

func TestOrphansAreReapedAsASubreaper(t *testing.T) {
	require.NoError(t, play(t, "reap", t.TempDir(), string(byMark)).Run())
}

func TestOrphansAreReapedInACgroup(t *testing.T) {
	needCgroups(t)
	require.NoError(t, play(t, "reap", t.TempDir(), string(byCgroup)).Run())
}

func TestOrphansAreReapedAsPID1(t *testing.T) {
	container := []string{"unshare", "--user", "--map-root-user", "--pid", "--kill-child", "--mount-proc"}
	testenv.Need(t, "a PID namespace", append(container, "true")...)
	agent := play(t, "reap", t.TempDir(), string(byMark))
	cmd := exec.CommandContext(t.Context(), container[0], append(container[1:], agent.Args...)...)
	cmd.Env, cmd.Stderr = agent.Env, os.Stderr
	require.NoError(t, cmd.Run())
}

// playReaper fails if a zombie is left, or the application loses an exit code. It hangs if zombies count as alive.
func playReaper(h *Host) error {
	script := `(true &); setsid -w sh -c 'true &'; sleep 3600 & (timeout 600 sleep 3600 &); sleep 0.1`
	if own := h.cgroup(); own != "" && unix.Access(string(own), unix.W_OK) == nil {
		script += "; (setsid true &)"
	}
	if os.Getpid() == 1 { // a unit that keeps running does not collect zombies
		script += `; pid=$(true & echo $!); while [ -e /proc/$pid ]; do sleep 0.1; done`
	} else if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return err
	}
	own := []*exec.Cmd{shell("true"), shell("true")}
	own[1].SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	tree := h.NewTree(Config{Grace: time.Second})
	err := errors.Join(tree.Run(context.Background(), shell("true"), Options{}), own[0].Start(), own[1].Start())
	err = errors.Join(err, tree.Run(context.Background(), shell(script), Options{}), tree.Close(), own[0].Wait(), own[1].Wait())
	if pid, _ := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid >= 0 {
		return errors.Join(err, errors.New("a child is left"))
	}
	return err
}

func TestFindCgroup(t *testing.T) {
	const mount = "42 32 0:39 ROOT /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw\n33 32 0:30 / /cpu rw - cgroup cgroup rw,cpu\n"
	for _, c := range []struct{ membership, root, want string }{
		{"0::/system.slice/a.service\n", "/", "/sys/fs/cgroup/system.slice/a.service"},
		{"1:cpu:/x\n0::/\n", "/", "/sys/fs/cgroup"},
		{"0::/docker/a/b\n", "/docker/a", "/sys/fs/cgroup/b"},
		{"0::/docker/ab\n", "/docker/a", ""},
		{"0::/../other\n", "/", ""},
		{"10:cpu:/x\n", "/", ""},
	} {
		require.EqualValues(t, c.want, findCgroup(c.membership, strings.Replace(mount, "ROOT", c.root, 1)), c.membership)
	}
}

// BenchmarkTrue reports the CPU time that a short job takes, including its process.
func BenchmarkTrue(b *testing.B) {
	jobs := map[string]func() error{"untracked": func() error { return exec.Command("true").Run() }}
	for _, m := range []mode{byMark, byCgroup} {
		host := m.host(b.TempDir())
		jobs[string(m)] = func() error {
			tree := host.NewTree(Config{Grace: time.Second})
			return errors.Join(tree.Run(b.Context(), exec.Command("true"), Options{}), tree.Close())
		}
	}
	cpu := func() int64 {
		var self, children syscall.Rusage
		require.NoError(b, errors.Join(syscall.Getrusage(syscall.RUSAGE_SELF, &self), syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children)))
		return self.Utime.Nano() + self.Stime.Nano() + children.Utime.Nano() + children.Stime.Nano()
	}
	for name, job := range jobs {
		b.Run(name, func(b *testing.B) {
			before := cpu()
			for b.Loop() {
				require.NoError(b, job())
			}
			b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/op")
		})
	}
}
