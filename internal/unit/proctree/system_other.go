//go:build !unix

package proctree

import (
	"io/fs"
	"syscall"
	"time"
)

func isolate(attr *syscall.SysProcAttr)       { dieWithParent(attr) }
func sessionOf(int) int                       { return -1 }
func (c *command) groupExists() bool          { return !c.hasExited() }
func (c *command) signalGroup(syscall.Signal) { _ = c.process.Kill() }
func (process) resume()                       {}
func (process) reap()                         {}
func sleep(d time.Duration)                   { time.Sleep(d) }
func inode(fs.FileInfo) uint64                { return 0 }
