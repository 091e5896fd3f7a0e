package duplex_test

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

func TestPipeIsANetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		near, far := duplex.Pipe()
		stop := func() {
			_ = near.Close()
			_ = far.Close()
		}
		return near, far, stop, nil
	})
}

func TestPipeBuffersNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := duplex.Pipe()
		go func() { _, _ = far.Read(make([]byte, 3)) }()
		require.NoError(t, near.SetWriteDeadline(time.Now().Add(time.Second)))
		n, err := io.WriteString(near, "hello")
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, 3, n)
	})
}

func TestPipeKeepsConcurrentWritesApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := duplex.Pipe()
		for _, text := range []string{"aaaa", "bbbb"} {
			go func() { _, _ = io.WriteString(near, text) }()
		}
		synctest.Wait()
		received := make([]byte, 8)
		for i := range received {
			_, err := far.Read(received[i : i+1])
			require.NoError(t, err)
		}
		require.Contains(t, []string{"aaaabbbb", "bbbbaaaa"}, string(received))
	})
}

func TestPipeDiscardsInputUntilItIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := duplex.Pipe()
		time.AfterFunc(time.Second, far.DiscardInput)
		_, err := io.WriteString(near, "unread")
		require.NoError(t, err)
		_, err = far.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.ErrClosedPipe)

		go func() {
			_, _ = io.WriteString(far, "output")
			_ = far.Close()
		}()
		output, err := io.ReadAll(near)
		require.NoError(t, err)
		require.Equal(t, "output", string(output))
		_, err = io.WriteString(near, "late")
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}
