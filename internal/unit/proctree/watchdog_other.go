//go:build !unix

package proctree

// watchdog has nothing to do where the kernel kills a job's processes when the agent exits.
type watchdog struct{}

func newWatchdog() *watchdog        { return &watchdog{} }
func (*watchdog) guard(*Tree) error { return nil }
func (*watchdog) release(*Tree)     {}
