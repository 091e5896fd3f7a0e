package main

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// platform is a value of GOOS. Its methods hold all differences between operating systems, so that tests can run each variant anywhere.
type platform string

const (
	host             = platform(runtime.GOOS)
	linux   platform = "linux"
	windows platform = "windows"

	exeSuffix = ".exe"
)

// executable returns the name under which a file can be run. envtest asks for "etcd", and package os/exec finds "etcd.exe".
func (p platform) executable(name string) string {
	if p == windows && !strings.EqualFold(filepath.Ext(name), exeSuffix) {
		return name + exeSuffix
	}
	return name
}

// command returns the name that a process was started under, without its directory and suffix.
func (p platform) command(arg0 string) string {
	if p == windows {
		arg0 = strings.ToLower(strings.ReplaceAll(arg0, `\`, "/"))
	}
	return strings.TrimSuffix(filepath.Base(arg0), exeSuffix)
}

// terminal returns the name of the device file for a process's terminal.
func (p platform) terminal() string {
	if p == windows {
		return "CONOUT$"
	}
	return "/dev/tty"
}

// isNullDevice reports whether an open file is the null device. On Windows, os.SameFile holds for all pipes, consoles and NUL.
func (p platform) isNullDevice(file fs.FileInfo, isTerminal bool) bool {
	if p == windows {
		return file.Mode()&fs.ModeCharDevice != 0 && !isTerminal
	}
	null, err := os.Stat(os.DevNull)
	return err == nil && os.SameFile(file, null)
}

// link makes an executable available under a second path. On Windows it copies, since a symbolic link needs a privilege.
func (p platform) link(target, path string) error {
	if p != windows {
		return os.Symlink(target, path)
	}
	data, err := os.ReadFile(target)
	if err != nil {
		return err
	}
	return files.ReplacePath(path, data, 0o755)
}

// replace writes an executable that another test may be running. Windows can rename such a file, but not replace or remove it.
func (p platform) replace(path string, data []byte) error {
	if p != windows {
		return files.ReplacePath(path, data, 0o755)
	}
	dir, prefix := filepath.Dir(path), filepath.Base(path)+".old-"
	_ = os.Rename(path, filepath.Join(dir, prefix+rand.Text())) // there may be none
	if err := files.ReplacePath(path, data, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			_ = os.Remove(filepath.Join(dir, e.Name())) // if it still runs, a later replacement removes it
		}
	}
	return err
}
