package deadpeer

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// minRetries is how many retransmissions or probes in a row must be unanswered. A live peer may not have been probed for minutes.
const minRetries = 3

// Watch returns a listener whose TCP connections are closed when their peer has acknowledged nothing for a timeout, or a quarter longer.
func Watch(l net.Listener, timeout time.Duration) net.Listener { return &listener{l, timeout} }

type listener struct {
	net.Listener
	timeout time.Duration
}

func (l *listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	tcp, ok := accepted.(*net.TCPConn)
	if !ok {
		return accepted, err
	}
	c := &conn{TCPConn: tcp, timeout: l.timeout}
	c.timer = time.AfterFunc(time.Hour, c.check)
	c.timer.Reset(l.timeout) // only now, since check reads the field
	return c, nil
}

type conn struct {
	*net.TCPConn
	timeout time.Duration
	timer   *time.Timer
}

func (c *conn) check() {
	switch info := c.info(); {
	case info == nil:
	case max(info.Retransmits, info.Probes) >= minRetries && time.Duration(info.Last_ack_recv)*time.Millisecond >= c.timeout:
		_ = c.SetLinger(0) // this frees the unsent data
		_ = c.TCPConn.Close()
	default:
		c.timer.Reset(c.timeout / 4)
	}
}

// info returns nil if the connection is closed, or the kernel does not report it.
func (c *conn) info() (info *unix.TCPInfo) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	if raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }) != nil || err != nil {
		return nil
	}
	return info
}

func (c *conn) Close() error {
	c.timer.Stop()
	return c.TCPConn.Close()
}
