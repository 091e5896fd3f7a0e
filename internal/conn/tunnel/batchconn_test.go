package tunnel

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWritesThatWaitAreJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		conn := newBatchConn(near, new(sync.Pool))
		for _, text := range []string{"a", "b", "c", "d"} {
			_, err := io.WriteString(conn, text)
			require.NoError(t, err)
			synctest.Wait()
		}
		go conn.Close()
		synctest.Wait()
		for _, want := range []string{"a", "bcd"} {
			got := make([]byte, 10)
			n, err := far.Read(got)
			require.NoError(t, err, "Close drops no output")
			require.Equal(t, want, string(got[:n]))
		}
		_, err := far.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	})
}

func TestAStalledConnectionBlocksWritesUntilItIsClosed(t *testing.T) {
	for _, closer := range []string{"writer", "peer"} {
		t.Run(closer, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				conn := newBatchConn(near, new(sync.Pool))
				closed := map[string]net.Conn{"writer": conn, "peer": far}[closer]
				time.AfterFunc(time.Minute, func() { _ = closed.Close() })
				written, err := io.Copy(conn, io.LimitReader(smallReads{}, 10*batchBytes))
				require.Error(t, err)
				require.LessOrEqual(t, written, int64(3*batchBytes))
				time.Sleep(flushTimeout)
				_, err = conn.Read(make([]byte, 1))
				require.Error(t, err)
			})
		})
	}
}

type smallReads struct{}

func (smallReads) Read(p []byte) (int, error) { return min(len(p), 1024), nil }
