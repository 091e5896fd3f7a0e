package pidinit

import (
	"syscall"
	"unsafe"
)

const (
	// Variable makes the binary an init process. Its value is the directory to mount the proc file system on.
	Variable = "KEELSON_SUPERVISOR_INIT"

	// Ready is written to descriptor 3, which is then closed. Any other text is an error.
	Ready = "ready"

	reportFD = 3
)

func init() { //nolint:gochecknoinits // it must run before the other packages are initialized
	if syscall.Getpid() != 1 {
		return
	}
	dir, ok := syscall.Getenv(Variable)
	if !ok {
		return
	}
	check("reset the signal handlers", resetSignals())
	check("mount /proc", syscall.Mount("proc", dir, "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, ""))
	check("change the directory", syscall.Chdir("/"))
	report(Ready)
	for {
		_ = syscall.Pause()
	}
}

// resetSignals removes the handlers of the Go runtime, since process 1 gets only the signals that it handles. It ignores SIGCHLD, which
// makes the kernel reap its children. It fails on MIPS, whose signal sets and struct sigaction differ.
func resetSignals() error {
	const signals, ignore = 64, 1
	for signal := syscall.Signal(1); signal <= signals; signal++ {
		var action [8]uintptr // a struct sigaction, which begins with the handler
		switch signal {
		case syscall.SIGKILL, syscall.SIGSTOP:
			continue
		case syscall.SIGCHLD:
			action[0] = ignore
		}
		_, _, errno := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(signal), uintptr(unsafe.Pointer(&action)), 0, signals/8, 0, 0)
		if errno != 0 {
			return errno
		}
	}
	return nil
}

func check(step string, err error) {
	if err != nil {
		report(step + ": " + err.Error())
		syscall.Exit(1)
	}
}

// report ignores errors: the parent treats a missing report as an error.
func report(text string) {
	_, _ = syscall.Write(reportFD, []byte(text))
	_ = syscall.Close(reportFD)
}
