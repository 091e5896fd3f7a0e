package nftables_test

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/nftables"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// many returns a table of the given number of Services, with two backends each.
func many(n int) proxy.Table {
	var t proxy.Table
	at := func(net, i int) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(net), byte(i >> 8), byte(i)}), 80)
	}
	for i := range n {
		t.Rules = append(t.Rules, proxytest.RuleFor(fmt.Sprintf("s%05d", i), corev1.ProtocolTCP, at(96, i), at(0, i), at(1, i)))
	}
	return t
}

// counter accepts all transactions and counts their contents.
type counter struct {
	*knftables.Fake
	operations int
}

func (c *counter) Run(_ context.Context, tx *knftables.Transaction) error {
	c.operations += tx.NumOperations()
	return nil
}

// BenchmarkUpdate adds and removes one backend of one Service, for different numbers of Services.
func BenchmarkUpdate(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		b.Run(fmt.Sprintf("services=%d", n), func(b *testing.B) {
			nft := &counter{Fake: knftables.NewFake(knftables.InetFamily, "keelson")}
			dp, err := nftables.New(nftables.Config{NFT: nft})
			require.NoError(b, err)
			t := many(n)
			require.NoError(b, dp.Apply(b.Context(), t))
			was, is := t.Rules[500], t.Rules[500]
			is.Internal = is.Internal[1:]
			nft.operations = 0
			for b.Loop() {
				require.NoError(b, dp.Update(b.Context(), proxy.Changes{Changed: []proxy.Change{{Old: was, New: is}}}))
				was, is = is, was
			}
			b.ReportMetric(float64(nft.operations)/float64(b.N), "operations/op")
		})
	}
}
