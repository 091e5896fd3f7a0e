//go:build unix

package proctree

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/proctree/standby"
)

// watchdogTimeout is how long a watchdog may take to start, or to read from its tether, on a machine that has other things to do.
const watchdogTimeout = 30 * time.Second

// watchdog is the agent's side of a process that kills the tethered trees when the agent dies. That process is this binary again, and
// exists while the host has such a tree. It gets the records over its tether, so it also works on a full disk.
//
// No goroutine waits for the process, which would stop the clock of a synctest bubble. If it has died, the next write finds out.
type watchdog struct {
	locked chan struct{}     // guards the fields below
	lines  map[string]string // the latest for each tree, by ID
	cmd    *exec.Cmd         // nil while there is no process
	tether *os.File
}

// guarded is what a watchdog knows of a tree.
type guarded struct {
	record
	Groups []int `json:"groups,omitempty"` // of the running commands that cannot be inspected
}

func newWatchdog() *watchdog {
	return &watchdog{locked: make(chan struct{}, 1), lines: map[string]string{}}
}

func (w *watchdog) lock() (unlock func()) {
	w.locked <- struct{}{}
	return func() { <-w.locked }
}

// guard makes sure that a watchdog runs, and has the current state of a tree. It needs the tree's lock.
func (w *watchdog) guard(t *Tree) error {
	g := guarded{record: t.record}
	for _, c := range t.commands {
		if c.Start == 0 {
			g.Groups = append(g.Groups, c.PID)
		}
	}
	value, err := json.Marshal(g)
	if err != nil {
		return err
	}

	defer w.lock()()
	w.lines[t.ID] = t.ID + " " + string(value) + "\n"
	return w.send(w.lines[t.ID])
}

// release makes the watchdog forget a tree.
func (w *watchdog) release(t *Tree) {
	defer w.lock()()
	if delete(w.lines, t.ID); len(w.lines) == 0 {
		w.stop()
		return
	}
	_ = w.send(t.ID + " \n") // the other trees try again
}

// send writes a line, or else starts a watchdog and writes all current lines.
func (w *watchdog) send(line string) error {
	if w.cmd != nil && w.write(line) == nil {
		return nil
	}
	w.stop()
	err := w.start()
	for _, line := range w.lines {
		if err == nil {
			err = w.write(line)
		}
	}
	if err != nil {
		w.stop()
		return fmt.Errorf("start the watchdog that kills the unit's processes if the agent dies: %w", err)
	}
	return nil
}

func (w *watchdog) write(line string) error {
	_ = w.tether.SetWriteDeadline(time.Now().Add(watchdogTimeout)) // a pipe supports that
	_, err := w.tether.WriteString(line)
	return err
}

func (w *watchdog) start() error {
	path, err := ownBinary()
	if err != nil {
		return err
	}
	ready, theirReady, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	theirTether, tether, err := os.Pipe()
	if err != nil {
		return errors.Join(err, theirReady.Close())
	}

	// Its own session keeps away the signals for the agent's process group and terminal. It has the agent's environment, because packages
	// of the application may be initialized before this one. With transparent huge pages, its first allocation would zero 2 MiB.
	cmd := &exec.Cmd{
		Path: path, Args: []string{"keelson-watchdog"},
		Env:        append(os.Environ(), standby.Variable+"=1", "GOMAXPROCS=1", "GODEBUG=disablethp=1"),
		ExtraFiles: []*os.File{theirTether, theirReady}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	err = cmd.Start()
	_, _ = theirTether.Close(), theirReady.Close()
	if err != nil {
		return errors.Join(err, tether.Close())
	}
	w.cmd, w.tether = cmd, tether

	_ = ready.SetReadDeadline(time.Now().Add(watchdogTimeout))
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("%s has not reported that it is ready: %w", path, err)
	}
	return nil
}

// stop kills the process before it closes the tether, which the watchdog would take for the agent's death.
func (w *watchdog) stop() {
	if w.cmd == nil {
		return
	}
	_ = w.cmd.Process.Kill() // it may have exited
	_ = w.cmd.Wait()
	_ = w.tether.Close()
	w.cmd, w.tether = nil, nil
}

// ownBinary returns the file to execute as a watchdog.
func ownBinary() (string, error) {
	isLibrary := func(s debug.BuildSetting) bool {
		return s.Key == "-buildmode" && slices.Contains([]string{"c-archive", "c-shared", "plugin"}, s.Value)
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.ContainsFunc(info.Settings, isLibrary) {
		return "", errors.New("the agent is a library of another program, want a Go executable")
	}
	if runtime.GOOS == "linux" {
		return "/proc/self/exe", nil // also after an upgrade has replaced the file
	}
	return os.Executable()
}

// In a watchdog whose agent has died, init kills the trees and exits.
func init() { //nolint:gochecknoinits // an application's main does not have to know of the watchdog
	if len(standby.Left()) == 0 {
		return
	}
	host, impatient := NewHost(""), make(chan struct{})
	close(impatient) // the next agent reports the processes that survive SIGKILL
	var trees []*Tree
	for _, value := range standby.Left() {
		var g guarded
		if json.Unmarshal([]byte(value), &g) != nil {
			continue
		}
		for _, group := range g.Groups {
			_ = syscall.Kill(-group, syscall.SIGKILL) // it may have exited
		}
		g.Grace = 0
		for i := range g.Leaders { // these commands ran until now, so their sessions cannot be later ones with the same number
			g.Leaders[i].Forks = forkCount()
		}
		trees = append(trees, host.adopt(g.record, "", Config{Abandon: impatient}))
	}

	var closing sync.WaitGroup
	for _, t := range trees {
		closing.Go(func() { _ = t.Close() })
	}
	closing.Wait()
	syscall.Exit(0)
}
