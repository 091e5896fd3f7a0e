package proxytest_test

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/proxy/userspace"
)

// flawed is a dataplane with one flaw, or with none if that is empty.
type flawed struct {
	proxy.Dataplane
	flaw string
	last proxy.Table
}

func (f *flawed) Apply(ctx context.Context, t proxy.Table) error {
	given := t
	t = proxy.Table{Rules: slices.Clone(t.Rules)}
	for i := range t.Rules {
		f.misread(&t.Rules[i])
	}
	switch f.flaw {
	case "keeps removed rules":
		t.Rules = append(t.Rules, proxy.Diff(f.last, t).Removed...)
	case "serves ten rules":
		t.Rules = t.Rules[:min(10, len(t.Rules))]
	case "begins again at each table":
		_ = f.Dataplane.Close()
		f.Dataplane, _ = userspace.New(userspace.Config{})
	case "skips the same table":
		if f.last.Equal(t) {
			return nil
		}
	case "changes the table":
		defer func() {
			for _, r := range given.Rules {
				slices.Reverse(r.Internal)
			}
		}()
	case "keeps the context":
		if err := ctx.Err(); err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = f.Dataplane.Close() })
	}

	f.last = t
	err := f.Dataplane.Apply(ctx, t)
	switch {
	case err == nil || f.flaw == "hides errors":
		return nil
	case f.flaw == "returns no RuleError":
		return errors.New(err.Error())
	case f.flaw == "fails all rules for one":
		_ = f.Dataplane.Apply(ctx, proxy.Table{})
	}
	return err
}

func (f *flawed) misread(r *proxy.Rule) {
	old, existed := f.last.Find(r.Name)
	switch f.flaw {
	case "uses one backend":
		r.Internal = r.Internal[:min(1, len(r.Internal))]
	case "uses one cluster IP":
		r.ClusterIPs = r.ClusterIPs[:min(1, len(r.ClusterIPs))]
	case "keeps removed backends":
		r.Internal = slices.Concat(r.Internal, old.Internal)
	case "keeps the last backend":
		if len(r.Internal) == 0 {
			r.Internal = old.Internal
		}
	case "keeps a rule's first address":
		if existed {
			r.ClusterIPs = old.ClusterIPs
		}
	case "keeps a rule's old address":
		r.ClusterIPs = slices.Concat(r.ClusterIPs, old.ClusterIPs)
	case "selects ready backends":
		for _, b := range r.Backends {
			if b.Ready && !slices.Contains(r.External, b.Addr) {
				r.Internal = append(slices.Clip(r.Internal), b.Addr)
			}
		}
	case "ignores the namespace":
		r.Name.Namespace = ""
	case "ignores the port's name":
		r.Name.Port = ""
	case "ignores Affinity":
		r.Affinity = 0
	case "keeps Affinity":
		r.Affinity = max(r.Affinity, old.Affinity)
	case "ignores ExternalIPs":
		r.ExternalIPs, r.Guarded = nil, nil
	case "ignores External":
		r.External = r.Internal
	case "sends the node port to Internal":
		if r.NodePort != 0 {
			r.External = r.Internal
		}
	case "ignores ExternalLocal":
		r.ExternalLocal = false
	case "ignores Guarded":
		r.Guarded = nil
	case "ignores Sources":
		r.Sources = nil
	case "ignores NodePort":
		r.NodePort = 0
	case "keeps NodePort":
		r.NodePort, r.External = max(r.NodePort, old.NodePort), slices.Concat(r.External, old.External)
	case "keeps UDP backends":
		if existed && r.Protocol == corev1.ProtocolUDP {
			r.Internal, r.Backends = old.Internal, old.Backends
		}
	}
}

func (f *flawed) Verify(context.Context) error {
	if f.flaw == "never verifies" {
		return errors.New("the rules are gone")
	}
	return nil
}

func (f *flawed) Close() error {
	if f.flaw == "does not close" {
		return nil
	}
	return f.Dataplane.Close()
}

func harness(flaw string) proxytest.Harness {
	return proxytest.Harness{
		New: func(t *testing.T) proxy.Dataplane {
			dp, err := userspace.New(userspace.Config{Drain: time.Nanosecond})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, dp.Close()) })
			return &flawed{Dataplane: dp, flaw: flaw}
		},
		VIP:     func(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 7, 1, byte(n)}) },
		Backend: func(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 7, 2, byte(n)}) },
		Node:    netip.AddrFrom4([4]byte{127, 0, 0, 1}),
	}
}

func TestSuitePassesAWrapper(t *testing.T) { proxytest.Run(t, harness("")) }

func TestSuiteCatchesBrokenDataplanes(t *testing.T) {
	for _, flaw := range []string{
		"keeps removed rules", "serves ten rules", "begins again at each table", "skips the same table", "changes the table",
		"keeps the context", "hides errors", "returns no RuleError", "fails all rules for one", "never verifies", "does not close",
		"uses one backend", "uses one cluster IP", "keeps removed backends", "keeps the last backend", "keeps a rule's first address",
		"keeps a rule's old address", "selects ready backends", "ignores the namespace", "ignores the port's name",
		"ignores Affinity", "keeps Affinity", "ignores ExternalIPs", "ignores External", "ignores ExternalLocal",
		"ignores Guarded", "ignores Sources", "ignores NodePort", "keeps NodePort", "sends the node port to Internal", "keeps UDP backends",
	} {
		t.Run(flaw, func(t *testing.T) {
			testenv.MustFail(t, func(t *testing.T) { proxytest.Run(t, harness(flaw)) })
		})
	}
}
