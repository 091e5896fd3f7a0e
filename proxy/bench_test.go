package proxy_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// teller is a dataplane that signals when it receives an update.
type teller struct{ told chan int }

func (d teller) Apply(ctx context.Context, t proxy.Table) error { return d.tell(ctx, len(t.Rules)) }

func (d teller) Update(ctx context.Context, c proxy.Changes) error {
	return d.tell(ctx, len(c.Added)+len(c.Changed)+len(c.Removed))
}

func (d teller) tell(ctx context.Context, rules int) error {
	select {
	case d.told <- rules:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d teller) Close() error { return nil }

// BenchmarkChange measures the time from a changed EndpointSlice to the dataplane, for different numbers of Services.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		b.Run(fmt.Sprintf("services=%d", n), func(b *testing.B) {
			c, dp := proxytest.NewCluster(), teller{make(chan int)}
			for i := range n {
				name := fmt.Sprintf("s%05d", i)
				proxytest.Set(c, kind.Service, proxytest.Service(name, fmt.Sprintf("10.96.%d.%d", i/250, i%250+1), []string{"http:80"}))
				proxytest.Set(c, kind.EndpointSlice, proxytest.Slice(name, "a", []string{"http:80"}, []string{"10.0.0.1", "10.0.0.2"}))
			}
			p, err := proxy.New(c, dp, proxy.Config{MinSyncPeriod: time.Nanosecond})
			require.NoError(b, err)
			ctx, cancel := context.WithCancel(b.Context())
			done := make(chan error)
			go func() { done <- p.Run(ctx) }()
			require.Equal(b, n, <-dp.told)
			<-p.Synced()
			i := 0
			for b.Loop() {
				i++
				proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("s00500", "a", []string{"http:80"}, []string{fmt.Sprintf("10.0.0.%d", i%250+1)}))
				require.Equal(b, 1, <-dp.told)
			}
			cancel()
			require.NoError(b, <-done)
		})
	}
}
