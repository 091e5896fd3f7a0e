//go:build !linux

package proctree

import "syscall"

const monotonicStarts = false

func dieWithParent(*syscall.SysProcAttr) {}
func forkCount() uint64                  { return 0 }
func pidsUniqueSince(uint64) bool        { return false }

type cgroup string

func ownCgroup() cgroup                          { return "" }
func (cgroup) child(string) cgroup               { return "" }
func (cgroup) create() bool                      { return false }
func (cgroup) usable() bool                      { return false }
func (cgroup) enter(*syscall.SysProcAttr) func() { return func() {} }
func (cgroup) pids() []int                       { return nil }
func (cgroup) populated() bool                   { return false }
func (cgroup) had(int) bool                      { return false }
func (cgroup) oomKills() int64                   { return 0 }
func (cgroup) kill()                             {}
func (cgroup) remove()                           {}
