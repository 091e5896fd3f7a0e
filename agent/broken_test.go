package agent_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// sizedHost starts an agent. A job fails after 20 ms if its spec says so, or if the agent's name is "broken".
func (f *farm) sizedHost(name string, gpus int64) *host {
	runner := agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		if name == "broken" || t.Unit.Spec.Fails {
			time.Sleep(20 * time.Millisecond)
			return errors.New("no such library")
		}
		return f.runJob(ctx, t)
	}}
	return f.host(name, withRunner(runner), func(cfg *agent.Config) {
		cfg.Object.(*machine).Status = machineStatus{GPUs: gpus, Tools: map[string]string{"name": name}}
	})
}

// enqueue creates jobs of one GPU at once. If varied is set, their specs all differ.
func (f *farm) enqueue(prefix string, n int, spec jobSpec, varied bool) {
	spec.Needs.Resources = oneGPU
	for i := range n {
		name := fmt.Sprint(prefix, i)
		if varied {
			spec.Needs.Secrets = []string{name}
		}
		_, err := f.jobs().Create(f.t.Context(), newJob(name, spec))
		require.NoError(f.t, err)
	}
}

func (f *farm) countPhases() map[agent.Phase]int {
	page, err := f.jobs().List(f.t.Context())
	require.NoError(f.t, err)
	counts := map[agent.Phase]int{}
	for _, j := range page.Items {
		counts[j.Status.Phase]++
	}
	return counts
}

func (f *farm) brokenClosure() agentapi.Closure {
	return agentapi.Closures(f.machine("broken").Annotations[agentapi.ClosedAnnotation])["default"]
}

func TestBrokenAgentIsClosedForAGrowingTime(t *testing.T) {
	testenv.Long(t)
	for _, varied := range []bool{false, true} {
		inFarm(t, func(t *testing.T, f *farm) {
			f.sizedHost("good", 3)
			broken := f.sizedHost("broken", 1)
			f.enqueue("j", 60, jobSpec{Seconds: 13}, varied)
			pass(20 * time.Second)
			require.Equal(t, 1, f.brokenClosure().Count)
			require.Contains(t, f.machineEvents("broken"), "AgentClosed")
			pass(100 * time.Second)
			closure, failed := f.brokenClosure(), f.countPhases()[agent.Failed]
			require.Equal(t, 3, closure.Count)
			require.Greater(t, time.Until(closure.Until), time.Minute)
			require.LessOrEqual(t, failed, 10)

			f.stop()
			f.start()
			pass(20 * time.Second)
			require.Equal(t, closure, f.brokenClosure())
			require.Equal(t, failed, f.countPhases()[agent.Failed])

			require.NoError(t, broken.stop())
			pass(time.Second)
			require.Zero(t, f.brokenClosure(), "it may come back repaired")
		})
	}
}

func TestSchedulerWaitsForTheClosuresAfterARestart(t *testing.T) {
	var listed chan struct{}
	holdList := func(cfg *controlplane.Config) {
		cfg.Controllers = append(cfg.Controllers, func(m *controller.Manager) error {
			if wait := listed; wait != nil {
				controller.InformerFor(m, kind.Untyped(machines.Kind())).OnChange(func(_, _ kind.Instance) { <-wait })
			}
			return nil
		})
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.sizedHost("able", 3) // it is listed first
		f.sizedHost("broken", 1)
		f.enqueue("j", 15, jobSpec{Seconds: 13}, false)
		pass(12 * time.Second)
		require.NotZero(t, f.brokenClosure())
		failed := f.countPhases()[agent.Failed]

		f.stop()
		listed = make(chan struct{})
		time.AfterFunc(5*time.Second, func() { close(listed) })
		f.start()
		pass(10 * time.Second)
		require.Equal(t, failed, f.countPhases()[agent.Failed])
	}, holdList)
}

func TestClosedAgentTakesWhatNoOtherMatches(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		good := []*host{f.sizedHost("a", 1), f.sizedHost("b", 1)}
		f.sizedHost("broken", 2)
		f.enqueue("j", 20, jobSpec{}, false)
		pass(10 * time.Second)
		require.NotZero(t, f.brokenClosure())
		for name, needs := range map[string]agent.Needs{
			"pinned": {Agent: "broken"}, "selects": {Selector: map[string]string{"name": "broken"}},
			"large": {Resources: agent.Resources{"gpu": 2}},
		} {
			f.submit(name, jobSpec{Needs: needs})
			f.requireState(name, agent.Failed, "broken")
		}
		other := newJob("other", withPolicy(agent.Policy{}))
		other.Namespace = "kube-system"
		_, err := f.jobs().Create(t.Context(), other)
		require.NoError(t, err)
		pass(time.Second)
		other, err = f.jobs().Get(t.Context(), other.Namespace, other.Name)
		require.NoError(t, err)
		require.Equal(t, "broken", other.Status.Agent)

		for _, h := range good {
			require.NotZero(t, f.countPhases()[agent.Waiting])
			require.NoError(t, h.stop())
			pass(2 * time.Second)
		}
		require.Zero(t, f.countPhases()[agent.Waiting])
	})
}

func TestMetricsOfAgentHealth(t *testing.T) {
	testenv.Long(t)
	registry := prometheus.NewRegistry()
	inFarm(t, func(t *testing.T, f *farm) {
		f.crash(f.host("lost"))
		f.host("full", func(cfg *agent.Config) { cfg.MinFreeBytes = 1 << 60 })
		f.sizedHost("good", 2)
		f.sizedHost("broken", 1)
		pass(timeout)
		f.enqueue("j", 12, jobSpec{}, false)
		pass(10 * time.Second)
		families, err := registry.Gather()
		require.NoError(t, err)
		got := map[string]float64{}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				for _, label := range m.GetLabel() {
					got[family.GetName()+" "+label.GetValue()] = m.GetGauge().GetValue()
				}
			}
		}
		require.Subset(t, got, map[string]float64{"keelson_agents unhealthy": 1, "keelson_agents_closed default": 1})
		require.InDelta(t, time.Now().Unix(), got["keelson_agent_offline_since_seconds lost"], timeout.Seconds())
	}, func(cfg *controlplane.Config) { cfg.Metrics = registry })
}

func TestFailingJobsCloseNoGoodAgent(t *testing.T) {
	testenv.Long(t)
	for name, submit := range map[string]func(*farm){
		"a bad template while the other agent is busy": func(f *farm) {
			f.enqueue("good", 3, jobSpec{}, true)
			f.enqueue("bad", 30, jobSpec{Fails: true}, false)
		},
		"everything fails for a while": func(f *farm) {
			f.enqueue("before", 12, jobSpec{Seconds: 1}, true)
			pass(10 * time.Second)
			f.enqueue("bad", 30, jobSpec{Fails: true}, true)
			pass(10 * time.Second)
			f.enqueue("after", 12, jobSpec{Seconds: 1}, true)
		},
		"a third fails": func(f *farm) {
			random := rand.New(rand.NewPCG(1, 1))
			for i := range 60 {
				f.enqueue(fmt.Sprint("j", i), 1, jobSpec{Seconds: 3, Fails: random.IntN(3) == 0}, true)
				pass(410 * time.Millisecond)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.sizedHost("a", 2)
				f.sizedHost("b", 2)
				submit(f)
				pass(20 * time.Second)
				require.Zero(t, f.countPhases()[agent.Waiting])
				require.NotContains(t, append(f.machineEvents("a"), f.machineEvents("b")...), "AgentClosed")
			})
		})
	}
}

var replicatedJobs = kind.Must(agent.DefineSet[jobSpec](jobs.Kind(), "JobSet"))

func withReplicatedJobs(cfg *controlplane.Config) {
	cfg.Kinds = append(cfg.Kinds, replicatedJobs.Kind())
	cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: replicatedJobs.Kind()}
}

// replicate creates a set, and gives it ten seconds.
func (f *farm) replicate(name string, replicas int32, spec jobSpec) {
	set := replicatedJobs.New()
	set.Namespace, set.Name = "default", name
	set.Spec.Replicas, set.Spec.Template.Spec = &replicas, spec
	_, err := client.For(f.cp.Client(), replicatedJobs).Create(f.t.Context(), set)
	require.NoError(f.t, err)
	pass(10 * time.Second)
}

func TestReplicasLeaveABrokenAgent(t *testing.T) {
	for _, restart := range []agent.RestartPolicy{"", agent.Always} {
		inFarm(t, func(t *testing.T, f *farm) {
			f.sizedHost("a", 10)
			f.sizedHost("b", 10)
			f.sizedHost("broken", 10)
			f.replicate("web", 6, withPolicy(agent.Policy{Restart: restart}))
			require.Equal(t, 6, f.countPhases()[agent.Running], restart)
		}, withReplicatedJobs)
	}
}

func TestWhichFailingUnitsMove(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.sizedHost("broken", 4)
		always := agent.Policy{Restart: agent.Always}
		staying := map[string]agent.Needs{
			"stay":    {Policy: agent.Policy{Restart: agent.Always, OnLost: agent.Stay}},
			"busy":    {Policy: always, Busy: true},
			"pinned":  {Policy: always, Agent: "broken"},
			"selects": {Policy: always, Selector: map[string]string{"name": "broken"}},
			"large":   {Policy: always, Resources: agent.Resources{"gpu": 2}},
		}
		for name, needs := range staying {
			f.submit(name, jobSpec{Needs: needs})
		}
		f.submit("exclusive", withPolicy(agent.Policy{Restart: agent.OnFailure, OnLost: agent.Exclusive}))
		f.submit("bad", jobSpec{Fails: true, Needs: agent.Needs{Policy: always}})
		f.sizedHost("good", 1)
		pass(20 * time.Second)
		f.requireState("exclusive", agent.Running, "good")
		fence := f.job("bad").Status.Fence
		pass(3 * time.Minute)
		require.Equal(t, fence, f.job("bad").Status.Fence, "it has failed everywhere")
		for name := range staying {
			require.Nil(t, f.job(name).Status.QueuedAt, name)
		}
	})
}
