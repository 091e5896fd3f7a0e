package hostnet

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent is a net.ListenConfig.Control. It keeps the kernel from buffering megabytes for each client that does not read, which count
// toward the memory limit of a cgroup. Data in flight is not limited, so throughput stays the same. Accepted connections inherit the option.
func LimitUnsent(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 128<<10) // some sandboxes lack it
	})
}
