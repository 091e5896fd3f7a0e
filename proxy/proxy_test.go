package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a proxy inside a bubble; the function returned ends it.
func start(t *testing.T, c client.Client, dp proxy.Dataplane, cfg proxy.Config) (*proxy.Proxy, func()) {
	t.Helper()
	p, err := proxy.New(c, dp, cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	return p, func() {
		cancel()
		require.NoError(t, <-done)
		require.ErrorIs(t, p.Run(ctx), proxy.ErrAlreadyRun)
	}
}

func TestProxyFollowsTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		p, stop := start(t, c, dp, proxy.Config{NodeName: "a"})
		defer stop()
		<-p.Synced()
		vip, from := netip.MustParseAddrPort("10.96.0.1:80"), netip.MustParseAddr("10.1.1.1")
		_, err := dp.Connect(corev1.ProtocolTCP, from, vip)
		require.ErrorIs(t, err, proxytest.ErrRefused)

		revision := proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("web", "a", []string{"http:8080"}, []string{"10.0.0.1"}))
		require.NoError(t, p.WaitFor(t.Context(), func(tbl proxy.Table) bool { return len(tbl.Rules) == 1 && len(tbl.Rules[0].Internal) == 1 }))
		b, err := dp.Connect(corev1.ProtocolTCP, from, vip)
		require.NoError(t, err)
		require.Equal(t, "10.0.0.1:8080", b.String())

		proxytest.Set(c, kind.Service, proxytest.Service("zz", "10.96.0.2", []string{"http:80"}))
		time.Sleep(time.Second)
		require.GreaterOrEqual(t, p.Revision(), revision)

		// A slice that changes hands leaves the one Service and comes to the other.
		moved := proxytest.Slice("web", "a", []string{"http:8080"}, []string{"10.0.0.1"})
		moved.Labels[discoveryv1.LabelServiceName] = "zz"
		proxytest.Set(c, kind.EndpointSlice, moved)
		time.Sleep(time.Second)
		require.Equal(t, "default/web:http TCP cluster 10.96.0.1:80 -> none\ndefault/zz:http TCP cluster 10.96.0.2:80 -> 10.0.0.1:8080\n", dp.Table().String())

		proxytest.Remove(c, kind.Service, "default", "web")
		proxytest.Remove(c, kind.EndpointSlice, "default", "web-a")
		time.Sleep(time.Second)
		require.Equal(t, "default/zz:http TCP cluster 10.96.0.2:80 -> none\n", dp.Table().String())
		require.True(t, p.Table().Equal(dp.Table()))
	})
}

func TestLostRulesArePutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		p, stop := start(t, c, dp, proxy.Config{})
		defer stop()
		<-p.Synced()
		want := dp.Table()
		require.Len(t, want.Rules, 1)
		for range 3 {
			dp.Lose()
			time.Sleep(31 * time.Second)
			require.Equal(t, want, dp.Table())
		}
		dp.Lose()
		proxytest.Set(c, kind.Service, proxytest.Service("other", "10.96.0.2", []string{"http:80"}))
		time.Sleep(time.Second)
		require.Len(t, dp.Table().Rules, 2, "a change finds out as well")
	})
}

// What the dataplane was told change by change is what it would be told at once.
func TestChangesAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(rand.Uint64(), 1))
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		p, stop := start(t, c, dp, proxy.Config{})
		defer stop()
		<-p.Synced()
		services, eps := map[int]*corev1.Service{}, map[int]*discoveryv1.EndpointSlice{}
		for round := range 300 {
			i := rng.IntN(8)
			name := fmt.Sprint("s", i)
			switch rng.IntN(3) {
			case 0:
				services[i] = proxytest.Service(name, fmt.Sprintf("10.96.0.%d", i+1), [][]string{{"http:80"}, {"http:80", "https:443"}, {"https:443"}}[rng.IntN(3)])
				proxytest.Set(c, kind.Service, services[i])
			case 1:
				delete(services, i)
				proxytest.Remove(c, kind.Service, "default", name)
			default:
				eps[i] = proxytest.Slice(name, "a", []string{"http:8080", "https:8443"}, []string{"10.0.0.1", "10.0.0.2"}[:rng.IntN(3)])
				proxytest.Set(c, kind.EndpointSlice, eps[i])
			}
			if rng.IntN(10) == 0 {
				dp.FailWith([]error{nil, errors.New("busy"), &proxy.RuleError{Rule: proxy.ServicePortName{Namespace: "default", Name: name, Port: "http"}, Err: errors.New("taken")}}[rng.IntN(3)])
			}
			if rng.IntN(3) > 0 {
				continue
			}
			dp.FailWith(nil)
			time.Sleep(time.Minute)
			want := proxy.BuildTable(slices.Collect(maps.Values(services)), slices.Collect(maps.Values(eps)), proxy.Node{})
			require.Equal(t, want.String(), dp.Table().String(), "round %d", round)
			require.True(t, want.Equal(p.Table()))
		}
	})
}

func TestBurstsAreAppliedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		p, stop := start(t, c, dp, proxy.Config{MinSyncPeriod: time.Second})
		defer stop()
		<-p.Synced()
		for i := range 500 {
			proxytest.Set(c, kind.Service, proxytest.Service(fmt.Sprint("s", i), fmt.Sprintf("10.96.%d.%d", i/250, i%250+1), []string{"http:80"}))
		}
		time.Sleep(time.Minute)
		require.Len(t, dp.Table().Rules, 500)
		require.LessOrEqual(t, len(dp.Changes()), 3, "one for the start and one or two for the burst")
		applied := len(dp.Changes())
		time.Sleep(time.Hour)
		require.Len(t, dp.Changes(), applied, "nothing happened, nothing was done")
	})
}

func TestFailedApplyIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		dp.FailWith(errors.New("the kernel is busy"))
		reports := make(chan string, 100)
		p, stop := start(t, c, dp, proxy.Config{Report: func(_ *corev1.Service, _, message string) { reports <- message }})
		defer stop()
		time.Sleep(5 * time.Minute)
		require.Len(t, reports, 1)
		require.Contains(t, <-reports, "the kernel is busy")
		select {
		case <-p.Synced():
			t.Fatal("synced, although nothing was applied")
		default:
		}
		require.Zero(t, p.Revision())
		dp.FailWith(nil)
		began := time.Now()
		<-p.Synced()
		require.LessOrEqual(t, time.Since(began), 30*time.Second, "the back-off is bounded")
		require.Len(t, dp.Table().Rules, 1)
	})
}

func TestWhoLagsBehindIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		unstarted, err := proxy.New(c, dp, proxy.Config{})
		require.NoError(t, err)
		require.False(t, unstarted.Healthy())
		p, stop := start(t, c, dp, proxy.Config{})
		defer stop()
		<-p.Synced()
		time.Sleep(time.Hour)
		require.True(t, p.Healthy(), "nothing happened")
		dp.FailWith(errors.New("the kernel is busy"))
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		time.Sleep(50 * time.Second)
		require.True(t, p.Healthy())
		time.Sleep(20 * time.Second)
		require.False(t, p.Healthy())
		dp.FailWith(nil)
		time.Sleep(31 * time.Second)
		require.True(t, p.Healthy())
		dp.FailWith(errors.New("the kernel is busy"))
		dp.Lose()
		time.Sleep(2 * time.Minute)
		require.False(t, p.Healthy(), "rules are gone and can't be put back")
	})
}

func TestFailedRulesAreReportedOnceAndRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		dp.FailWith(&proxy.RuleError{Rule: proxy.ServicePortName{Namespace: "default", Name: "web", Port: "http"}, Err: errors.New("port 80 is taken")})
		reports := make(chan string, 10)
		p, stop := start(t, c, dp, proxy.Config{Report: func(svc *corev1.Service, reason, message string) {
			reports <- svc.Name + " " + reason + ": " + message
		}})
		defer stop()
		<-p.Synced()
		require.Equal(t, "web FailedToServe: service port default/web:http can't be served: port 80 is taken", <-reports)
		tried := len(dp.Changes())
		time.Sleep(10 * time.Minute)
		require.Greater(t, len(dp.Changes()), tried, "it is tried again")
		require.Empty(t, reports, "but told once")
		dp.FailWith(nil)
		time.Sleep(time.Minute)
		tried = len(dp.Changes())
		time.Sleep(time.Hour)
		require.Len(t, dp.Changes(), tried)
	})
}

// fourOnly is a dataplane on a machine without IPv6.
type fourOnly struct{ *proxytest.Updating }

func (d fourOnly) Apply(ctx context.Context, t proxy.Table) error {
	return errors.Join(d.Fake.Apply(ctx, t), d.refuse(t))
}

func (d fourOnly) Update(ctx context.Context, c proxy.Changes) error {
	_, after := c.Tables()
	return errors.Join(d.Updating.Update(ctx, c), d.refuse(after))
}

func (fourOnly) refuse(t proxy.Table) error {
	var errs []error
	for _, r := range t.Rules {
		if r.IPv6 {
			errs = append(errs, &proxy.RuleError{Rule: r.Name, Err: errors.New("no IPv6 here")})
		}
	}
	return errors.Join(errs...)
}

func TestOneFamilyGoesOnToFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), fourOnly{&proxytest.Updating{}}
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}, dualStack))
		reports := make(chan string, 20)
		p, stop := start(t, c, dp, proxy.Config{Report: func(_ *corev1.Service, _, message string) { reports <- message }})
		defer stop()
		<-p.Synced()
		time.Sleep(time.Minute)
		for i := range 10 {
			proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("web", "a", []string{"http:8080"}, []string{fmt.Sprintf("10.0.0.%d", i+1)}))
			time.Sleep(time.Second)
			require.Equal(t, fmt.Sprintf("10.0.0.%d:8080", i+1), dp.Table().Rules[0].Internal[0].String())
		}
		require.Len(t, reports, 1, "it failed all the time, and is told once")
		tried := len(dp.Changes())
		time.Sleep(time.Minute)
		require.Greater(t, len(dp.Changes()), tried, "it is still tried again")
	})
}

func TestProxyOutlivesALostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dp := proxytest.NewCluster(), &proxytest.Updating{}
		c.FailWith(func(*client.Request) error { return errors.New("connection refused") })
		p, stop := start(t, c, dp, proxy.Config{})
		defer stop()
		time.Sleep(time.Minute)
		require.Empty(t, dp.Changes(), "an empty table before the first list would cut every connection")
		c.FailWith(nil)
		<-p.Synced()
	})
}

func TestNewChecks(t *testing.T) {
	_, err := proxy.New(nil, &proxytest.Updating{}, proxy.Config{})
	require.ErrorContains(t, err, "client")
	_, err = proxy.New(proxytest.NewCluster(), nil, proxy.Config{})
	require.ErrorContains(t, err, "dataplane")
	_, err = proxy.New(proxytest.NewCluster(), &proxytest.Updating{}, proxy.Config{MinSyncPeriod: -1})
	require.ErrorContains(t, err, "MinSyncPeriod")
}

func ExampleProxy() {
	c, dp := proxytest.NewCluster(), &proxytest.Updating{}
	proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
	proxytest.Set(c, kind.EndpointSlice, proxytest.Slice("web", "a", []string{"http:8080"}, []string{"10.0.0.1"}))
	p, err := proxy.New(c, dp, proxy.Config{NodeName: "node-a"})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- p.Run(ctx) }()
	<-p.Synced()
	fmt.Println(dp.Connect(corev1.ProtocolTCP, netip.MustParseAddr("10.1.1.1"), netip.MustParseAddrPort("10.96.0.1:80")))
	cancel()
	fmt.Println(<-done)
	// Output:
	// 10.0.0.1:8080 <nil>
	// <nil>
}
