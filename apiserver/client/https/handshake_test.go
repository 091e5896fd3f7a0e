package https_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// greetedConn calls a function before each write.
type greetedConn struct {
	net.Conn
	greet func()
}

func (c greetedConn) Write(p []byte) (int, error) {
	c.greet()
	return c.Conn.Write(p)
}

func TestConcurrentRequestsReconnectWithOneHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, _ := planes(t, "a")
		var handshakes atomic.Int32
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			<-time.After(time.Second)
			conn, err := dial(ctx, network, address)
			return greetedConn{conn, sync.OnceFunc(func() { handshakes.Add(1) })}, err
		}
		c := connect(t, cfg)
		get := func() {
			_, err := client.For(c, kind.ConfigMap).Get(t.Context(), "default", "x")
			assert.NoError(t, err)
		}
		get()
		synctest.Wait()
		require.NoError(t, c.Close())
		synctest.Wait()

		var requests sync.WaitGroup
		for range 5 {
			requests.Go(get)
			<-time.After(10 * time.Millisecond)
		}
		requests.Wait()
		<-time.After(5 * time.Second)
		require.EqualValues(t, 2, handshakes.Load())
	})
}
