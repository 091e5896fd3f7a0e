package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

const supported = true

// Entrance starts a process inside a group. It holds open files, so it still works after the thread has changed its root directory.
type Entrance struct {
	v2        *os.File   // the directory
	in, out   []*os.File // the files "tasks" of the v1 directories, and those of their parents
	pidsMax   *os.File   // set if cgroup v1 limits the processes
	processes int64
}

// Open returns the entrance of a group, which the caller must close. That of a nil Group starts processes where the caller is.
func (g *Group) Open() (_ *Entrance, err error) {
	e := &Entrance{}
	if g == nil {
		return e, nil
	}
	defer func() {
		if err != nil {
			e.Close()
		}
	}()
	if g.V2 != "" {
		if e.v2, err = os.Open(g.V2); err != nil {
			return nil, err
		}
	}
	for _, dir := range g.v1Dirs() {
		in, inErr := open(dir, "tasks")
		out, outErr := open(filepath.Dir(dir), "tasks")
		e.in, e.out = append(e.in, in), append(e.out, out)
		if err := errors.Join(inErr, outErr); err != nil {
			return nil, err
		}
	}
	if dir, v1 := g.dir(pids); v1 && g.Limits.Processes > 0 {
		e.processes = g.Limits.Processes
		if e.pidsMax, err = open(dir, "pids.max"); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// Enter calls fork, which starts a process with attr. The process is in the group from its first instruction on. Calls for one group
// must not overlap. Enter can fail after fork has succeeded.
//
// Cgroup v1 cannot start a process in another cgroup, so the calling thread joins the group for the duration of the call. It must be
// locked, and must not be the main thread, whose cgroup is charged for the memory of the whole process.
func (e *Entrance) Enter(attr *syscall.SysProcAttr, fork func() error) (err error) {
	if e.v2 != nil {
		attr.UseCgroupFD, attr.CgroupFD = true, int(e.v2.Fd())
	}
	defer func() { err = errors.Join(err, moveThread(e.out)) }()
	if err := moveThread(e.in); err != nil {
		return err
	}
	if e.pidsMax == nil {
		return fork()
	}
	// The thread counts against the limit. It leaves only when the limit is back, so that no process can take its place.
	if _, err := fmt.Fprint(e.pidsMax, e.processes+1); err != nil {
		return err
	}
	forkErr := fork()
	_, err = fmt.Fprint(e.pidsMax, e.processes)
	return errors.Join(forkErr, err)
}

// Close releases the files.
func (e *Entrance) Close() {
	for i := range e.in {
		e.in[i].Close()
		e.out[i].Close()
	}
	e.v2.Close()
	e.pidsMax.Close()
}

// moveThread names the calling thread as 0, for which the kernel does not wait for an RCU grace period.
func moveThread(tasks []*os.File) error {
	var errs []error
	for _, f := range tasks {
		_, err := f.WriteString("0")
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// probe checks that a process can be started in the v2 directory.
func (g *Group) probe() error {
	if g.V2 == "" {
		return nil
	}
	dir, err := os.Open(g.V2)
	if err != nil {
		return err
	}
	defer dir.Close()
	attr := &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
	_, err = syscall.ForkExec("/dev/null/none", nil, &syscall.ProcAttr{Sys: attr})
	if errors.Is(err, syscall.ENOTDIR) { // from execve
		return nil
	}
	return fmt.Errorf("start a process in %s: %w (this needs Linux 5.7, and no seccomp filter that denies clone3)", g.V2, err)
}
