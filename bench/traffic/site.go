package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	replicas = 6
	patience = 3 * time.Minute // for any one step
)

// site is the cluster and its network.
type site struct {
	*plan
	dir             string
	network         network
	members, agents []*process
	gateways        []*process // those in their own processes
	credentials     Credentials
	admin           *https.Client
}

// process is a member, an agent or a gateway.
type process struct {
	ChildConfig
	netns   netns
	method  string           // of Child, which starts it
	running *measure.Process // nil while it is down
}

func (p *process) start(ctx context.Context) error {
	err := p.netns.do(func() (err error) {
		p.running, err = measure.Start()
		return err
	})
	if err == nil {
		_, err = call[none](ctx, p.running, p.method, p.ChildConfig)
	}
	return err
}

func (p *process) signal(s syscall.Signal) error { return syscall.Kill(p.running.PID(), s) }

func (p *process) kill() {
	if p.running != nil {
		_ = p.signal(syscall.SIGKILL) // it may have exited
		_ = p.running.Stop()          // it only reports the signal
		p.running = nil
	}
}

func (s *site) start(ctx context.Context) (err error) {
	if s.dir, err = os.MkdirTemp("", "traffic-"); err != nil {
		return err
	}
	if err := s.network.open(); err != nil {
		return err
	}
	for i := 1; i <= 3; i++ {
		m := &process{ChildConfig: s.config("member", i), netns: s.network.internet, method: "StartMember"}
		m.API, m.Gateway = fmt.Sprint(memberIP, ":", 6440+i), fmt.Sprint(memberIP, ":", 8080+i)
		s.members = append(s.members, m)
		if err := m.start(ctx); err != nil {
			return err
		}
		if s.credentials, err = call[Credentials](ctx, m.running, "Credentials", none{}); err != nil {
			return err
		}
	}
	for i := 1; i <= 3; i++ {
		a := &process{ChildConfig: s.config("agent", i), method: "StartAgent"}
		s.agents = append(s.agents, a)
		if a.netns, err = s.network.behindNAT(i); err != nil {
			return err
		}
		if err := a.start(ctx); err != nil {
			return err
		}
	}
	k := s.credentials.Admin
	s.admin, err = https.New(https.Config{
		Server: k.Server, ServerName: k.ServerName, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: s.network.internet.dial,
	})
	return err
}

func (s *site) config(role string, number int) ChildConfig {
	name := fmt.Sprint(role, "-", number)
	s.progress.Printf("starting %s", name)
	return ChildConfig{
		Name: name, Dir: filepath.Join(s.dir, name), Logs: s.logs, Timeout: s.timeout, Ping: s.ping, Credentials: s.credentials,
	}
}

func (s *site) startGateways(ctx context.Context) error {
	for i := 1; i <= 3; i++ {
		g := &process{ChildConfig: s.config("gateway", i), netns: s.network.internet, method: "StartGateway"}
		g.Gateway = fmt.Sprint(memberIP, ":", 8090+i)
		s.gateways = append(s.gateways, g)
		if err := g.start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// createSet returns the units of a new set, once they are available.
func (s *site) createSet(ctx context.Context, name string, n int) ([]*app, error) {
	set := appSets.New()
	set.Namespace, set.Name, set.Spec.Replicas = namespace, name, new(int32(n))
	if _, err := client.For(s.admin, appSets).Create(ctx, set); err != nil {
		return nil, err
	}
	return s.awaitUnitsOf(ctx, name, n, anyUnit)
}

func (s *site) close() {
	if s.admin != nil {
		_ = s.admin.Close() // no request is in flight
	}
	for _, p := range slices.Concat(s.gateways, s.agents, s.members) {
		p.kill()
	}
	s.network.close()
	if err := os.RemoveAll(s.dir); err != nil {
		s.progress.Print(err)
	}
}

func anyUnit(*app) bool { return true }

func (s *site) awaitUnits(ctx context.Context, n int, wanted func(*app) bool) ([]*app, error) {
	return s.awaitUnitsOf(ctx, setName, n, wanted)
}

// awaitUnitsOf waits until a set has exactly n units that have not ended, and all are available and wanted.
func (s *site) awaitUnitsOf(ctx context.Context, set string, n int, wanted func(*app) bool) (units []*app, err error) {
	err = await(ctx, func(ctx context.Context) error {
		page, err := client.For(s.admin, apps).List(ctx)
		if err != nil {
			return err
		}
		units = slices.DeleteFunc(page.Items, func(a *app) bool { return a.Status.Ended() || a.Labels[agent.SetLabel] != set })
		for _, a := range units {
			if !a.Status.Available() || !wanted(a) {
				return fmt.Errorf("%s of version %d is still %s %s", placement(a), a.Spec.Version, a.Status.Phase, a.Status.Message)
			}
		}
		if len(units) != n {
			return fmt.Errorf("there are %d units, want %d", len(units), n)
		}
		return nil
	})
	return units, err
}

// awaitMembers waits until any member may stop, and returns them with the leader first.
func (s *site) awaitMembers(ctx context.Context) (ordered []*process, err error) {
	err = await(ctx, func(ctx context.Context) error {
		states, err := call[[]controlplane.Member](ctx, s.members[0].running, "Members", none{})
		if err != nil {
			return err
		}
		leader := -1
		for _, m := range states {
			if !m.Healthy || !m.SafeToStop {
				return fmt.Errorf("%s is unhealthy or may not stop: %s", m.Name, m.Problem)
			}
			if m.Leader {
				leader = slices.IndexFunc(s.members, func(p *process) bool { return p.API == m.Address })
			}
		}
		if leader < 0 {
			return errors.New("no member leads")
		}
		ordered = slices.Concat(s.members[leader:], s.members[:leader])
		return nil
	})
	return ordered, err
}

// await repeats check until it succeeds.
func await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if !rungroup.Sleep(ctx, 500*time.Millisecond) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}
