package outages

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// load is steady traffic from a cold start, through a gateway at each member to a unit on each agent.
type load struct {
	agents   int
	rate     int // requests a second at each gateway
	capacity int // of the whole network, in kB/s
}

// outcome is what a load has caused.
type outcome struct {
	Usage
	requests int
	failures map[string]int // by response
	longest  time.Duration
}

// The capacity is enough for the requests, but not for a dial with each, and the first handshakes take seconds.
func TestSlownessCausesLittleExtraWork(t *testing.T) {
	testenv.Long(t)
	for name, l := range map[string]load{
		"busy units":  {agents: 3, rate: 10, capacity: 70},
		"many agents": {agents: 10, rate: 3, capacity: 70},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := l.run(t)
				t.Logf("%d requests took up to %s, and needed %+v", o.requests, o.longest, o.Usage)
				require.Empty(t, o.failures)
				require.Less(t, o.longest, 15*time.Second)
				require.Less(t, o.Dials, o.requests)
				require.Less(t, o.Bytes, 1500_000)
			})
		})
	}
}

func (l load) run(t *testing.T) outcome {
	s := l.start(t)
	var mu sync.Mutex
	var requests sync.WaitGroup
	o := outcome{failures: map[string]int{}}
	gateways := []http.Handler{gatewayAt(t, s.X), gatewayAt(t, s.Y), gatewayAt(t, s.Z)}
	s.Throttle(time.Millisecond / time.Duration(l.capacity))
	for i := range 20 * l.rate {
		for _, g := range gateways {
			o.requests++
			requests.Go(func() {
				began, response := time.Now(), httptest.NewRecorder()
				g.ServeHTTP(response, httptest.NewRequest(http.MethodGet, fmt.Sprint("/a", i%l.agents), nil))
				mu.Lock()
				defer mu.Unlock()
				o.longest = max(o.longest, time.Since(began))
				if response.Code != http.StatusOK {
					o.failures[response.Body.String()]++
				}
			})
		}
		time.Sleep(time.Second / time.Duration(l.rate))
	}
	requests.Wait()
	o.Usage = s.Throttle(0)
	time.Sleep(15 * time.Second) // for the bottleneck to empty
	return o
}

func (l load) start(t *testing.T) *service {
	units := agent.Units[*app]{Kind: apps, Needs: func(a *app) agent.Needs { return a.Spec }}
	s := &service{Site: NewSite(t, controlplane.Config{
		Kinds: []*kind.Kind{apps.Kind(), machines.Kind()}, Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	})}
	for i := range l.agents {
		m := machines.New()
		m.Name = fmt.Sprint("a", i)
		s.AddAgent(agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: serveHTTP}}})
		s.run(m.Name, agent.Needs{Agent: m.Name, Policy: agent.Policy{OnLost: agent.Stay}})
	}
	return s
}

func serveHTTP(_ context.Context, t *agent.Task[*app]) error {
	l, err := t.Listen("echo")
	if err != nil {
		return err
	}
	return http.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(100 * time.Millisecond) }))
}

// gatewayAt returns a gateway at which the path of a request names its unit.
func gatewayAt(t *testing.T, m *Member) http.Handler {
	g, err := gateway.New(m.Client(), apps.Kind(), func(r *http.Request) (gateway.Target, error) {
		unit, err := client.For(m.Client(), apps).Get(r.Context(), "default", r.URL.Path[1:], client.Cached())
		return gateway.Target{Unit: unit, Port: "echo"}, err
	}, gateway.Config{})
	require.NoError(t, err)
	return g
}
