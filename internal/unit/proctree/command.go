package proctree

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/host/childenv"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// ErrClosed is returned by [Tree.Run] after [Tree.Close].
var ErrClosed = errors.New("the unit has stopped")

// Options vary one call of [Tree.Run].
type Options struct {
	// Start starts the command. Nil means its Start method.
	Start func(*exec.Cmd) error

	// KeepGroup leaves the rest of the process group running when the command exits by itself.
	KeepGroup bool

	// Hangup sends the command's first process SIGHUP after SIGTERM, which an interactive shell ignores.
	Hangup bool
}

// command is a call of Run that has started its process.
type command struct {
	identity // Start is 0 if the process cannot be inspected
	process  *os.Process
	name     string
	ctx      context.Context
	hangup   bool
	late     bool          // it was started after the unit's grace period
	exited   chan struct{} // closed when it was waited for
	job      job
}

// Run starts cmd in a session of its own, and returns the result of its Wait method. When the command exits, Run stops the rest of its
// process group. When ctx is canceled, it stops the command's session and descendants. It returns when those have gone, or with
// [ErrAbandoned]. A nil cmd.Env means childenv.Inherited.
func (t *Tree) Run(ctx context.Context, cmd *exec.Cmd, options Options) error {
	runtime.LockOSThread() // Linux sends the parent-death signal when the starting thread exits
	defer runtime.UnlockOSThread()
	c, err := t.start(ctx, cmd, options)
	if err != nil {
		return err
	}
	defer t.forget(c)
	var result error
	go func() {
		defer close(c.exited)
		result = cmd.Wait()
	}()
	select {
	case <-c.exited:
	case <-ctx.Done():
	}
	scope, canceled := c.group, ctx.Err() != nil
	keepGroup := options.KeepGroup || hasJobs // a job cannot tell a daemon from the rest
	switch {
	case canceled:
		scope = c.descendants(t.Owner.Session)
		defer time.AfterFunc(t.cfg.Grace+listingTimeout, func() { c.signalUnlisted(syscall.SIGKILL) }).Stop()
	case keepGroup:
		scope = func(*snapshot, map[int]process) map[int]process { return nil }
	}
	if err := t.stop(stopping{scope: scope, command: c, kept: keepGroup && !canceled}); err != nil {
		return err
	}
	if canceled {
		c.signalUnlisted(syscall.SIGTERM)
	}
	<-c.exited
	if errors.Is(result, exec.ErrWaitDelay) {
		return nil
	}
	return result
}

func (t *Tree) start(ctx context.Context, cmd *exec.Cmd, options Options) (*command, error) {
	defer t.lock()()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if t.closed {
		return nil, ErrClosed
	}
	first := t.gone == nil
	if first {
		t.prepare()
	}
	if err := t.tether(); err != nil {
		return nil, err
	}
	// The application may use both again for a process of its own.
	env, given := cmd.Env, cmd.SysProcAttr
	defer func() { cmd.Env, cmd.SysProcAttr = env, given }()
	attr := *cmp.Or(given, &syscall.SysProcAttr{})
	isolate(&attr)
	cmd.Env, cmd.SysProcAttr = t.marked(cmd), &attr
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, t.cfg.Grace) // a child may hold the pipe from cmd.Stdin
	c := &command{ctx: ctx, name: filepath.Base(cmd.Path), hangup: options.Hangup, late: t.expired(), exited: make(chan struct{})}
	if !c.late { // the cgroup is being killed
		defer t.Cgroup.enter(&attr)()
	}
	start := options.Start
	if start == nil {
		start = (*exec.Cmd).Start
	}
	forks := forkCount()
	if err := c.job.start(cmd, start); err != nil {
		return nil, childenv.Explain(err, cmd.Args, cmd.Env)
	}
	c.process, c.PID = cmd.Process, cmd.Process.Pid
	if p, ok := inspect(c.PID); ok && t.Owner.Space != "" {
		c.Start = p.Start
		t.Leaders = append(t.Leaders, leader{c.identity, forks})
		if first {
			t.Since = p.Start
		}
	}
	t.commands = append(t.commands, c)
	t.save()
	t.empty, t.updated = false, time.Now()
	return c, nil
}

// marked returns a command's environment with the tree's mark, and with those of the units in which this process runs.
func (t *Tree) marked(cmd *exec.Cmd) []string {
	env := slices.Clone(cmd.Env) // Environ would hide an invalid variable from Start
	if env == nil {
		env = childenv.Inherited()
	}
	for _, variable := range os.Environ() {
		if strings.HasPrefix(variable, markPrefix) {
			env = append(env, variable)
		}
	}
	return append(env, markPrefix+t.ID+"=1")
}

// forget stops trusting a command's PID. The rest of its session is known by now.
func (t *Tree) forget(c *command) {
	defer t.lock()()
	t.commands = slices.DeleteFunc(t.commands, func(other *command) bool { return other == c })
	t.Leaders = slices.DeleteFunc(t.Leaders, func(l leader) bool { return l.identity == c.identity })
	if !hasJobs {
		_ = t.tether() // watch tries again
		return
	}
	if t.host.dir == "" && !t.closed { // the tree may never be closed
		c.job.release()
		return
	}
	t.lingering = append(t.lingering, c)
	t.closeEmptyJobs()
}

// closeEmptyJobs needs the lock.
func (t *Tree) closeEmptyJobs() {
	t.lingering = slices.DeleteFunc(t.lingering, func(c *command) bool { return c.job.closeIfEmpty() })
}

func (c *command) hasExited() bool { return rungroup.IsClosed(c.exited) }

// signalUnlisted signals the process group without a snapshot, which can block, fail or be denied a process. It does nothing once the
// command's process was waited for, because the number may then be another's.
func (c *command) signalUnlisted(signal syscall.Signal) {
	if !errors.Is(c.process.Signal(syscall.Signal(0)), os.ErrProcessDone) && !c.hasExited() {
		c.signalGroup(signal)
	}
}

// roots returns the command's process and its session.
func (c *command) roots(s *snapshot, shared int) []process {
	if c.Start != 0 {
		return s.ledBy(c.identity, shared)
	}
	if !c.groupExists() {
		return nil
	}
	return []process{{identity: c.identity, group: c.PID, session: c.PID, name: c.name, opaque: c}}
}

// group is the scope of a command that has exited.
func (c *command) group(_ *snapshot, members map[int]process) map[int]process {
	selected := map[int]process{}
	for pid, p := range members {
		if p.group == c.PID {
			selected[pid] = p
		}
	}
	return selected
}

// descendants returns the scope of a canceled command. A process stays in it when its parent exits.
func (c *command) descendants(shared int) scope {
	var selected map[int]process
	return func(s *snapshot, members map[int]process) map[int]process {
		roots := c.roots(s, shared)
		for pid, p := range selected {
			if members[pid].identity == p.identity {
				roots = append(roots, members[pid])
			}
		}
		selected = map[int]process{}
		for pid := range s.family(roots, shared) {
			if p, ok := members[pid]; ok {
				selected[pid] = p
			}
		}
		return selected
	}
}
