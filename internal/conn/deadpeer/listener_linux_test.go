package deadpeer_test

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/conn/deadpeer"
)

// vanish makes a socket drop every packet that arrives for it.
func vanish(t *testing.T, conn net.Conn) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	drop := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	require.NoError(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &drop)
	}))
	if err != nil {
		t.Skipf("cannot attach a socket filter: %v", err)
	}
}

func TestOnlyAVanishedClientIsClosed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l = deadpeer.Watch(l, 100*time.Millisecond)
	defer func() { _ = l.Close() }()
	connect := func() (client, server net.Conn) {
		client, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		server, err = l.Accept()
		require.NoError(t, err)
		t.Cleanup(func() { _, _ = client.Close(), server.Close() })
		return client, server
	}
	const size = 32 << 20
	_, toIdle := connect()
	stalled, toStalled := connect()
	go func() { _, _ = toStalled.Write(make([]byte, size)) }()

	gone, toGone := connect()
	vanish(t, gone)
	_, err = io.WriteString(toGone, "keep-alive")
	require.NoError(t, err)
	require.NoError(t, toGone.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = toGone.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)

	_, err = io.CopyN(io.Discard, stalled, size)
	require.NoError(t, err)
	_, err = io.WriteString(toIdle, "still open")
	require.NoError(t, err)
}
