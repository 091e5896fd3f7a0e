// Orphans runs a program, and fails if that does or if it leaves a process behind. It names and kills such processes.
//
//	go test -exec orphans
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// exitTimeout is how long a process may take to notice that the program has exited.
const exitTimeout = 20 * time.Second

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: orphans PROGRAM [ARGUMENT...]")
		os.Exit(2)
	}
	if err := run(os.Args[1:], exitTimeout); err != nil {
		fmt.Fprintln(os.Stderr, "orphans:", err)
		os.Exit(1)
	}
}

func run(command []string, timeout time.Duration) error {
	// Descendants that lose their parent become children of this process, even from another session.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, unix.SIGQUIT) // go test sends it to get the stacks of a hanging program
	defer signal.Stop(quit)
	exited := make(chan error)
	go reap(cmd.Process.Pid, exited)

	var problems []error
	var overdue <-chan time.Time
	for {
		select {
		case sig := <-quit:
			_ = cmd.Process.Signal(sig) // it may have exited
		case err, more := <-exited:
			if !more {
				return errors.Join(problems...)
			}
			problems, overdue = append(problems, err), time.After(timeout)
		case <-overdue:
			problems, overdue = append(problems, killChildren()...), time.After(time.Second) // their children are next
		}
	}
}

// reap waits for all children. It sends the result of the program, and closes exited when no child is left.
func reap(program int, exited chan<- error) {
	defer close(exited)
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.ECHILD):
			return
		case pid != program:
		case status.Signaled():
			exited <- fmt.Errorf("signal: %s", status.Signal())
		case status.ExitStatus() != 0:
			exited <- fmt.Errorf("exit status %d", status.ExitStatus())
		default:
			exited <- nil
		}
	}
}

func killChildren() (killed []error) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		status, _ := os.ReadFile(dir + "/status") // any process may exit meanwhile
		if !strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			continue
		}
		command, _ := os.ReadFile(dir + "/cmdline")
		killed = append(killed, fmt.Errorf("a process was left behind: %s", strings.ReplaceAll(string(command), "\x00", " ")))
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	return killed
}
