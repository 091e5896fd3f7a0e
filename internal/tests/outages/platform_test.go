package outages

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

type setSpec = agent.SetSpec[agent.Needs]

var appSets = kind.Must(agent.DefineSet[agent.Needs](apps.Kind(), "AppSet"))

// platform is a monitored site with the agent a and the set web, whose only member has data.
type platform struct {
	*monitor
	site   *Site // nil for a single control plane
	client client.Client
}

func platformConfig() controlplane.Config {
	units := agent.Units[*app]{Kind: apps, Sets: appSets.Kind(), Needs: func(a *app) agent.Needs { return a.Spec }}
	offer := func(kind.Instance) agent.Offer { return agent.Offer{Resources: agent.Resources{"slot": 100}} }
	return controlplane.Config{
		Kinds:  []*kind.Kind{apps.Kind(), appSets.Kind(), machines.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}, Offer: offer}},
	}
}

func platformAgent(name string) agent.Config {
	m := machines.New()
	m.Name = name
	return agent.Config{Kind: machines.Kind(), Object: m, Runners: []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: runBySet}}}
}

func runBySet(ctx context.Context, t *agent.Task[*app]) error {
	switch t.Unit.Labels[agent.SetLabel] {
	case "array":
		return nil
	case "broken":
		return errors.New("it is broken")
	}
	l, err := t.Listen("http")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	return server.Serve(l)
}

func (p *platform) startSite() {
	p.site = NewSite(p.t, platformConfig())
	p.client = p.site.Z.Client()
	p.scrapeOnly(p.site.X, p.site.Y, p.site.Z)
	p.site.AddAgent(platformAgent("a"))
	p.startWeb()
}

func (p *platform) startSingle() *agenttest.Agent {
	fleet := agenttest.New(p.t, platformConfig())
	p.client, p.targets["x"] = fleet.Client(), fleet.ControlPlane()
	a := fleet.AddAgent(platformAgent("a"))
	p.startWeb()
	return a
}

func (p *platform) startWeb() {
	p.apply("web", func(s *setSpec) {
		s.Ordered, s.Template.Spec.Data.Keep, s.Template.Spec.Policy.OnLost = true, true, agent.Stay
		s.Template.Spec.Resources = agent.Resources{"slot": 2, "invented": 0}
	})
	p.watch(30 * time.Second)
}

func (p *platform) scrapeOnly(members ...*Member) {
	clear(p.targets)
	for _, m := range members {
		p.targets[m.Name] = m.ControlPlane
	}
}

// roles returns the member that runs the controllers, and the others.
func (p *platform) roles() (leader *Member, others []*Member) {
	for _, m := range []*Member{p.site.X, p.site.Y, p.site.Z} {
		if len(p.values("keelson_agents", `instance="`+m.Name+`"`)) > 0 {
			leader = m
		} else {
			others = append(others, m)
		}
	}
	require.Len(p.t, others, 2)
	return leader, others
}

func (p *platform) apply(name string, change func(*setSpec)) {
	_, err := client.For(p.client, appSets).CreateOrUpdate(p.t.Context(), "default", name, func(set *agent.Set[agent.Needs]) error {
		set.Spec.Template.Spec.Ports = []agent.Port{{Name: "http"}}
		change(&set.Spec)
		return nil
	})
	require.NoError(p.t, err)
}

func (p *platform) rollOut() { p.apply("web", func(s *setSpec) { s.Template.Spec.Priority++ }) }

// sendTraffic sends a request to web every two seconds, through a gateway in a member. Its clients leave after a while.
func (p *platform) sendTraffic(m *Member, patience time.Duration) {
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "web", Port: "http"}, nil
	}
	g, err := gateway.New(m.Client(), apps.Kind(), route, gateway.Config{Metrics: m.Metrics()})
	require.NoError(p.t, err)
	p.site.background(func(ctx context.Context) error {
		var requests sync.WaitGroup
		for rungroup.Sleep(ctx, 2*time.Second) {
			requests.Go(func() {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				defer time.AfterFunc(patience, cancel).Stop()
				g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
			})
		}
		requests.Wait()
		return g.Close()
	})
	p.watch(scrapeInterval)
}

// disrupt waits for the length of an outage that begins just after a scrape, ends it, and watches the recovery.
func (p *platform) disrupt(length time.Duration, end func()) {
	p.watch(length)
	time.Sleep(length % scrapeInterval)
	end()
	time.Sleep(scrapeInterval - length%scrapeInterval)
	p.scrape()
	p.watch(30 * time.Second)
}

func (p *platform) heal() { p.site.Silence(nil) }
