package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/term"

	"github.com/keelson-dev/keelson/internal/files"
)

// errorFile, next to the binaries, holds the last error whose output was discarded.
const errorFile = "last-error.txt"

// report prints why the process fails. envtest discards the output of the binaries and reports only a timeout, so the
// message then goes to the test's own output or to the terminal, and to errorFile.
func (p platform) report(stderr *os.File, message string) {
	_, _ = stderr.WriteString(message)
	if !p.discards(stderr) {
		return
	}
	if p.tellParent(message) != nil {
		_ = writeTo(p.terminal(), message) // there may be none
	}
	if self, err := os.Executable(); err == nil {
		_ = files.ReplacePath(filepath.Join(filepath.Dir(self), errorFile), []byte(message), 0o644) // there is nowhere else to report
	}
}

// discards reports whether f is the null device.
func (p platform) discards(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && p.isNullDevice(info, term.IsTerminal(int(f.Fd())))
}

// tellParent writes to the standard error of the process that started this one. It works on Linux, if that is a pipe, as
// under go test and in CI, or a terminal. In a regular file, the parent would write over the message.
func (p platform) tellParent(message string) error {
	if p != linux {
		return errors.ErrUnsupported
	}
	name := fmt.Sprintf("/proc/%d/fd/2", os.Getppid())
	if info, err := os.Stat(name); err != nil || info.Mode().IsRegular() {
		return errors.ErrUnsupported
	}
	return writeTo(name, message)
}

func writeTo(name, message string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0) // a pipe without a reader must not block the server
	if err != nil {
		return err
	}
	_, err = f.WriteString(message)
	return errors.Join(err, f.Close())
}
