package sandbox

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Enter calls f in the namespace. The sockets and processes that f's own goroutine creates belong to it.
func (n Network) Enter(f func() error) error {
	result := make(chan error, 1)
	go func() { result <- n.enter(f) }()
	return <-result
}

// enter leaves its goroutine locked if the thread cannot return, so that the thread exits with it. Otherwise the thread must live on: its
// exit would send the parent-death signal to the processes that it has started earlier.
func (n Network) enter(f func() error) error {
	runtime.LockOSThread()
	away := false
	defer func() {
		if !away {
			runtime.UnlockOSThread()
		}
	}()
	const current = "/proc/thread-self/ns/net"
	if sameFile(current, string(n)) {
		return errors.New("the container is in the machine's network")
	}
	home, err := os.Open(current)
	if err != nil {
		return err
	}
	defer func() { _ = home.Close() }()
	target, err := os.Open(string(n))
	if err != nil {
		return err
	}
	defer func() { _ = target.Close() }()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter the container's network, which needs root: %w", err)
	}
	err = f()
	away = unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) != nil
	return err
}

func sameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}
