package process

import (
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// initOutput makes the standard output and error of a supervisor that is process 1 those of the pod's longest-running container.
// Hooks and cron jobs write to /proc/1/fd/1 to reach their container's log.
type initOutput struct {
	mu sync.Mutex
	// running holds the descriptors of each container, oldest first. The last entry is the supervisor's own, and stays.
	running []*[2]int
}

func newInitOutput() (*initOutput, error) {
	var own [2]int
	for i := range own {
		var err error
		if own[i], err = unix.FcntlInt(uintptr(i+1), unix.F_DUPFD_CLOEXEC, 0); err != nil {
			return nil, err
		}
	}
	// A crash is still recorded in the supervisor's own file.
	return &initOutput{running: []*[2]int{&own}}, debug.SetCrashOutput(os.Stderr, debug.CrashOptions{})
}

// add registers a container's output. The caller calls release when the container has exited: until then the output does not end.
func (o *initOutput) add(stdout, stderr *os.File) (release func()) {
	var fds [2]int
	for i, f := range []*os.File{stdout, stderr} {
		// Opened again so that only our copy is non-blocking: a supervisor that panics must not wait for a pipe that it reads itself.
		fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(int(f.Fd())), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
		if err != nil { // a security module may deny it, which is no reason not to run the container
			closeAll(fds[:i])
			return func() {}
		}
		fds[i] = fd
	}
	o.change(func() { o.running = slices.Insert(o.running, len(o.running)-1, &fds) })
	return func() {
		o.change(func() { o.running = slices.DeleteFunc(o.running, func(other *[2]int) bool { return other == &fds }) })
		closeAll(fds[:])
	}
}

// change edits the list, and points descriptors 1 and 2 at its first entry.
func (o *initOutput) change(edit func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	edit()
	for i, fd := range o.running[0] {
		_ = unix.Dup3(fd, i+1, 0) // both are open
	}
}

func closeAll(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}
