package outages

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// flakyAgent returns an agent whose units fail a second after they find that they are broken.
func flakyAgent(name string, broken *atomic.Bool) agent.Config {
	cfg := platformAgent(name)
	cfg.Runners = []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: func(ctx context.Context, t *agent.Task[*app]) error {
		for rungroup.Sleep(ctx, time.Second) {
			if broken.Load() || t.Unit.Name == "failing-job" {
				return errInjected
			}
			if strings.HasPrefix(t.Unit.Name, "job") {
				break
			}
		}
		return nil
	}}}
	return cfg
}

func steadyAgent(name string) agent.Config { return flakyAgent(name, new(atomic.Bool)) }

func (s *scene) startFleet(first agent.Config) *agenttest.Agent {
	s.fleet = agenttest.New(s.t, platformConfig())
	return s.fleet.AddAgent(first)
}

func (s *scene) applyUnit(name string, change func(*agent.Needs)) {
	_, err := client.For(s.client(), apps).CreateOrUpdate(s.t.Context(), "default", name, func(unit *app) error {
		change(&unit.Spec)
		return nil
	})
	s.must(err)
}

func (s *scene) applySet(change func(*setSpec)) {
	_, err := client.For(s.client(), appSets).CreateOrUpdate(s.t.Context(), "default", "web", func(set *agent.Set[agent.Needs]) error {
		change(&set.Spec)
		return nil
	})
	s.must(err)
}

// label sets a label of the agent a, or removes it.
func (s *scene) label(key string, on bool) {
	_, err := client.For(s.client(), machines).Mutate(s.t.Context(), "", "a", func(m *kind.Object[struct{}, struct{}]) error {
		if delete(m.Labels, key); on {
			m.Labels[key] = "true"
		}
		return nil
	})
	s.must(err)
}

func restarting(n *agent.Needs) { n.Policy.Restart = agent.Always }

func keepingData(n *agent.Needs) { n.Data.Keep, n.Policy.OnLost = true, agent.Stay }

func cutAgent(s *scene) func() {
	a := s.startFleet(steadyAgent("a"))
	a.Cut()
	return a.Heal
}

func fillAgentDisk(s *scene) func() {
	s.startSite(platformConfig())
	s.site.AddAgent(steadyAgent("a"))
	s.site.AgentsFull.Store(true)
	return func() { s.site.AgentsFull.Store(false) }
}

// watchDenier denies agents to list and watch units.
type watchDenier struct{ on atomic.Bool }

func (d *watchDenier) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	follows := a.Resource == "apps" && (a.Verb == "list" || a.Verb == "watch")
	return authz.Decision{Denied: follows && d.on.Load() && strings.HasSuffix(a.User.Name, ":a")}, nil
}

func denyWatches(s *scene) func() {
	cfg, denier := platformConfig(), &watchDenier{}
	cfg.Authorizers = []authz.Authorizer{denier}
	s.fleet = agenttest.New(s.t, cfg)
	s.fleet.AddAgent(steadyAgent("a"))
	denier.on.Store(true)
	s.fleet.RestartControlPlane()
	return func() { denier.on.Store(false) }
}

func breakMachine(s *scene) func() {
	var broken atomic.Bool
	broken.Store(true)
	a := s.startFleet(flakyAgent("a", &broken))
	s.fleet.AddAgent(steadyAgent("b"))
	for i := range 30 {
		s.applyUnit(fmt.Sprint("job-", i), func(n *agent.Needs) { n.Resources = agent.Resources{"slot": 50} })
	}
	return func() {
		broken.Store(false)
		a.Restart()
	}
}

func cordonAgent(s *scene) func() {
	s.startFleet(steadyAgent("a"))
	s.label(agentapi.CordonLabel, true)
	return func() { s.label(agentapi.CordonLabel, false) }
}

func deleteDrainedAgent(s *scene) func() {
	a := s.startFleet(steadyAgent("a"))
	s.label(agentapi.EvacuateLabel, true)
	a.Stop()
	s.must(a.Wait())
	s.must(client.For(s.client(), machines).Delete(s.t.Context(), "", "a"))
	record := agentapi.ID{Resource: machines.Kind().String(), Name: "a"}.DrainLease()
	return func() {
		s.must(client.For(s.client(), kind.Lease).Delete(s.t.Context(), agentapi.LeaseNamespace, record))
	}
}

func holdEnrollment(s *scene) func() {
	cfg := platformConfig()
	cfg.Agents[0].Enroll = func(context.Context, agent.Enrollment) (agent.Decision, error) {
		return agent.Decision{Verdict: agent.Hold}, nil
	}
	s.fleet = agenttest.New(s.t, cfg)
	s.fleet.EnrollAgent(steadyAgent("a"))
	return func() {
		held, err := s.plane().HeldEnrollments(s.t.Context())
		s.must(err)
		s.must(s.plane().DecideEnrollment(s.t.Context(), held[0].ID, agent.Decision{Verdict: agent.Admit}))
	}
}

func breakServingSet(s *scene) func() {
	var broken atomic.Bool
	s.startFleet(flakyAgent("a", &broken))
	s.applySet(func(*setSpec) {})
	time.Sleep(2 * time.Minute)
	broken.Store(true)
	return func() { broken.Store(false) }
}

func crashUnit(s *scene) func() {
	var broken atomic.Bool
	s.startFleet(flakyAgent("a", &broken))
	s.applyUnit("server", restarting)
	broken.Store(true)
	return func() { broken.Store(false) }
}

func failPreparation(s *scene) func() {
	var repaired atomic.Bool
	cfg := steadyAgent("a")
	runner := cfg.Runners[0].(agent.Runner[*app])
	runner.Prepare = func(context.Context, *agent.Task[*app]) error {
		if !repaired.Load() {
			return errInjected
		}
		return nil
	}
	cfg.Runners[0] = runner
	s.startFleet(cfg)
	s.applyUnit("server", restarting)
	return func() { repaired.Store(true) }
}

// outdateAgent adds an agent that reports the features of the release before 896201d6.
func outdateAgent(s *scene) func() {
	var upgraded atomic.Bool
	cfg := platformConfig()
	cfg.Admission = []admission.Plugin{{Name: "OldAgents", Mutate: func(_ context.Context, r *admission.Request) error {
		if lease, ok := r.Object.(*coordinationv1.Lease); ok && lease.Namespace == agentapi.LeaseNamespace && !upgraded.Load() {
			state := agentapi.StateOf(lease)
			state.Features = slices.DeleteFunc(state.Features, func(f string) bool { return f == "data-recovery" })
			agentapi.SetState(lease, state)
		}
		return nil
	}}}
	s.fleet = agenttest.New(s.t, cfg)
	a := s.fleet.AddAgent(steadyAgent("a"))
	return func() {
		upgraded.Store(true)
		a.Restart()
	}
}

// withData runs the unit db on the agent a, and then adds the agent b.
func (s *scene) withData() {
	s.startFleet(steadyAgent("a"))
	s.applyUnit("db", keepingData)
	time.Sleep(10 * time.Second)
	s.fleet.AddAgent(steadyAgent("b"))
}

func (s *scene) giveUpData() {
	db, err := client.For(s.client(), apps).Get(s.t.Context(), "default", "db")
	s.must(err)
	s.must(agent.GiveUpData(s.t.Context(), s.client(), apps, db))
	time.Sleep(20 * time.Second)
}

// removeData removes the first directory of db.
func (s *scene) removeData() { s.removeFirstOf(s.dataRecordName()) }

func (s *scene) dataRecordName() string {
	db, err := client.For(s.client(), apps).Get(s.t.Context(), "default", "db")
	s.must(err)
	return agentapi.DataOwnerOf(apps.Kind().String(), db, "").Lease()
}

func (s *scene) removeFirstOf(name string) {
	_, err := client.For(s.client(), kind.Lease).Mutate(s.t.Context(), agentapi.LeaseNamespace, name, func(l *coordinationv1.Lease) error {
		record := agentapi.DataRecordOf(l)
		record.Copies[0].Remove = true
		*l = *record.InLease(l)
		return nil
	})
	s.must(err)
}

func strandData(s *scene) func() {
	s.withData()
	s.applyUnit("db", func(n *agent.Needs) { n.Suspended = true })
	time.Sleep(20 * time.Second)
	s.label(agentapi.EvacuateLabel, true)
	s.applyUnit("db", func(n *agent.Needs) { n.Suspended = false })
	return func() {
		s.giveUpData()
		s.removeData()
	}
}

func drainPerAgentData(s *scene) func() {
	s.startFleet(steadyAgent("a"))
	s.applySet(func(set *setSpec) { set.PerAgent, set.Template.Spec.Data.Keep = true, true })
	time.Sleep(time.Minute)
	s.label(agentapi.EvacuateLabel, true)
	return func() { s.label(agentapi.EvacuateLabel, false) }
}

func pinAwayFromData(s *scene) func() {
	s.withData()
	s.applyUnit("db", func(n *agent.Needs) { n.Agent = "b" })
	return func() { s.applyUnit("db", func(n *agent.Needs) { n.Agent = "" }) }
}

func abandonData(s *scene) func() {
	s.withData()
	s.giveUpData()
	return s.removeData
}

func restoreWithoutUnit(s *scene) func() {
	s.startFleet(steadyAgent("a"))
	restore := s.fleet.Backup()
	s.applyUnit("db", keepingData)
	time.Sleep(10 * time.Second)
	lost := s.dataRecordName()
	restore()
	s.applyUnit("db", keepingData)
	return func() {
		s.giveUpData()
		s.removeFirstOf(lost)
	}
}

// keepDataInReplicas has an application whose units ask for data, although their template does not show that.
func keepDataInReplicas(s *scene) func() {
	cfg := platformConfig()
	cfg.Agents[0].Runs[0] = agent.Units[*app]{Kind: apps, Sets: appSets.Kind(), Needs: func(a *app) agent.Needs {
		return agent.Needs{Data: agent.Data{Keep: !strings.HasSuffix(a.Name, "-xxxxx")}}
	}}
	s.fleet = agenttest.New(s.t, cfg)
	s.fleet.AddAgent(steadyAgent("a"))
	s.applySet(func(*setSpec) {})
	return func() {
		_, err := client.For(s.client(), appSets).Mutate(s.t.Context(), "default", "web", func(set *agent.Set[agent.Needs]) error {
			set.Annotations = map[string]string{agentapi.DisposableDataAnnotation: "true"}
			return nil
		})
		s.must(err)
	}
}

func restoreWithoutAgent(s *scene) func() {
	a := s.startFleet(steadyAgent("a"))
	s.fleet.AddAgent(steadyAgent("b"))
	s.applyUnit("db", keepingData)
	time.Sleep(10 * time.Second)
	restore := s.fleet.Backup()
	a.Crash()
	restore()
	return a.Restart
}

func restoreOldTemplate(s *scene) func() {
	s.startFleet(steadyAgent("a"))
	s.applySet(func(set *setSpec) {
		set.Ordered, set.Replicas = true, new(int32(2))
		keepingData(&set.Template.Spec)
	})
	unrelated := s.fleet.AddAgent(steadyAgent("b"))
	time.Sleep(time.Minute)
	restore := s.fleet.Backup()
	newTemplate := func() { s.applySet(func(set *setSpec) { set.Template.Spec.Priority = 1 }) }
	newTemplate()
	time.Sleep(2 * time.Minute)
	unrelated.Crash()
	restore()
	return func() {
		newTemplate()
		unrelated.Restart()
	}
}
