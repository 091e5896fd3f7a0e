package proctreetest

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Shape is a way in which a shell starts a process.
type Shape struct {
	Name     string
	Command  string // TOOL stands for the process
	Stubborn bool   // only SIGKILL stops it; otherwise it cleans up after SIGTERM, for as long as the test wants
}

// Graceful returns the shapes that clean up.
func Graceful() []Shape {
	return []Shape{
		{Name: "child", Command: "TOOL"},
		{Name: "group", Command: "timeout 600 TOOL forwarded"},
		{Name: "session", Command: "setsid TOOL"},
		{Name: "daemon", Command: "(setsid sh -c 'TOOL &' &)"},
		{Name: "cleared", Command: "(env -i timeout 600 TOOL forwarded &)"},
		{Name: "stopped", Command: "TOOL stopped"},
	}
}

// Stubborn returns the shapes that have to be killed.
func Stubborn() []Shape {
	return []Shape{
		{Name: "ignoring", Command: "TOOL ignoring", Stubborn: true},
		{Name: "forking", Command: "setsid TOOL forking", Stubborn: true},
		{Name: "hopping", Command: "setsid TOOL hopping", Stubborn: true},
	}
}

// Hidden returns a shape that only a cgroup can hold.
func Hidden() Shape { return Shape{Name: "hidden", Command: "(env -i setsid TOOL &)"} }

// tool holds a lock, which its children inherit. It exits by itself when the test's directory is removed.
const tool = `me=${0%/*}/$1
if [ "$2" = hop ]; then sleep 0.02; [ -e "$0" ] && { sh "$0" "$1" hop & }; exit; fi
exec 9>"$me.lock"
flock -n 9 || { : >"$me.twice"; exit; }
cleanup() {
	: >"$me.terminated"
	until [ -e "$me.released" ]; do [ -e "$0" ] && sleep 0.05 || exit; done
	echo "$1 has cleaned up"
	: >"$me.cleaned"
	exit
}
case $2 in
ignoring | forking | hopping) trap '' TERM ;;
forwarded) trap 'trap "" TERM; cleanup $1' TERM ;;
*) trap 'cleanup $1' TERM ;;
esac
echo $$ >"$me.new"; mv "$me.new" "$me.ready"
case $2 in
stopped) kill -STOP $$ ;;
hopping) exec sh "$0" "$1" hop ;;
forking) while [ -e "$0" ]; do sleep 60 & sleep 0.05; done ;;
esac
while [ -e "$0" ]; do sleep 0.1; done
`

// Scene is a script that starts processes of some shapes.
type Scene struct {
	t      *testing.T
	dir    string
	shapes []Shape
}

// New creates a scene's files.
func New(t *testing.T, shapes ...Shape) *Scene {
	s := &Scene{t: t, dir: t.TempDir(), shapes: shapes}
	s.write("tool", tool)
	return s
}

func (s *Scene) file(name string) string { return filepath.Join(s.dir, name) }

func (s *Scene) write(name, content string) {
	require.NoError(s.t, os.WriteFile(s.file(name), []byte(content), 0o600))
}

func (s *Scene) has(name string) bool {
	_, err := os.Stat(s.file(name))
	return err == nil
}

// Script returns the script, for sh -c. It runs until [Scene.Exit].
func (s *Scene) Script() string {
	var script strings.Builder
	for _, shape := range s.shapes {
		script.WriteString(strings.ReplaceAll(shape.Command, "TOOL", `sh "`+s.file("tool")+`" `+shape.Name) + " &\n")
	}
	script.WriteString(`cd "` + s.dir + `"; until [ -s exit ]; do [ -e tool ] || exit; sleep 0.1; done; read code <exit; exit $code`)
	return script.String()
}

// Exit makes the script exit, and leaves its processes.
func (s *Scene) Exit(code int) { s.write("exit", strconv.Itoa(code)+"\n") }

// Await waits for a condition.
func Await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	poll, patience := time.Tick(10*time.Millisecond), time.After(2*time.Minute)
	for !condition() {
		select {
		case <-poll:
		case <-patience:
			t.Fatal("gave up waiting until " + what)
		}
	}
}

// AwaitReady waits until all processes have taken their shape.
func (s *Scene) AwaitReady() {
	s.t.Helper()
	for _, shape := range s.shapes {
		Await(s.t, shape.Name+" runs", func() bool { return s.has(shape.Name + ".ready") })
		if shape.Name == "stopped" {
			Await(s.t, "it has stopped", func() bool {
				stat, _ := os.ReadFile("/proc/" + strconv.Itoa(s.PID(shape)) + "/stat")
				return strings.Contains(string(stat), ") T ")
			})
		}
	}
}

// PID returns the PID of a shape that is ready.
func (s *Scene) PID(shape Shape) int {
	text, err := os.ReadFile(s.file(shape.Name + ".ready"))
	require.NoError(s.t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(s.t, err)
	return pid
}

// AwaitTerminated waits until all graceful processes have got SIGTERM.
func (s *Scene) AwaitTerminated() {
	s.t.Helper()
	for _, shape := range s.shapes {
		Await(s.t, shape.Name+" gets SIGTERM", func() bool { return shape.Stubborn || s.has(shape.Name+".terminated") })
	}
}

// Release lets each graceful process finish its cleanup once that has begun. Before each, it calls check.
func (s *Scene) Release(check func()) {
	s.t.Helper()
	Await(s.t, "all processes get SIGTERM", func() bool {
		all := true
		for _, shape := range s.shapes {
			switch {
			case shape.Stubborn || s.has(shape.Name+".released"):
			case s.has(shape.Name + ".terminated"):
				check()
				s.write(shape.Name+".released", "")
			default:
				all = false
			}
		}
		return all
	})
}

// Runs reports whether any process of a shape is alive.
func (s *Scene) Runs(shape Shape) bool {
	f, err := os.Open(s.file(shape.Name + ".lock"))
	require.NoError(s.t, err)
	defer f.Close()
	defer func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }() // a concurrent fork shares the descriptor
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
}

// AwaitKilled waits until all stubborn processes have gone.
func (s *Scene) AwaitKilled() {
	s.t.Helper()
	for _, shape := range s.shapes {
		Await(s.t, shape.Name+" is killed", func() bool { return !shape.Stubborn || !s.Runs(shape) })
	}
}

// RequireUntouched checks that all processes are alive, and have not got SIGTERM.
func (s *Scene) RequireUntouched() {
	s.t.Helper()
	for _, shape := range s.shapes {
		require.True(s.t, s.Runs(shape), "%s has gone", shape.Name)
		require.False(s.t, s.has(shape.Name+".terminated"), "%s has got SIGTERM", shape.Name)
	}
}

// RequireGone checks, without waiting, that no process is left, and that the graceful ones have finished their cleanup.
func (s *Scene) RequireGone() {
	s.t.Helper()
	for _, shape := range s.shapes {
		require.False(s.t, s.Runs(shape), "%s is left", shape.Name)
		require.True(s.t, shape.Stubborn || s.has(shape.Name+".cleaned"), "%s did not finish its cleanup", shape.Name)
		require.False(s.t, s.has(shape.Name+".twice"), "%s ran twice at once", shape.Name)
	}
}

// Hold makes a process survive SIGKILL until release is called, like one that waits for a dead disk. It traces the process's exit.
func (s *Scene) Hold(shape Shape) (release func()) {
	pid, seized := s.PID(shape), make(chan syscall.Errno)
	held, release := context.WithCancel(s.t.Context())
	var trace func()
	trace = func() {
		runtime.LockOSThread()            // the exit of the thread ends the tracing
		if unix.Gettid() == os.Getpid() { // the main thread would not exit
			defer runtime.UnlockOSThread()
			go trace()
		} else {
			_, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(pid), 0, unix.PTRACE_O_TRACEEXIT, 0, 0)
			seized <- errno
		}
		<-held.Done()
	}
	go trace()
	if errno := <-seized; errno != 0 {
		s.t.Skipf("needs ptrace: %v", errno)
	}
	return release
}
