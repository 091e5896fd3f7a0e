package scheduler_test

import (
	"context"
	"fmt"
	"log"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// Teams share a cluster: research gets twice as much as the others, and interns get at most two CPUs.
func Example_sharing() {
	cluster, err := keelson.New(keelson.Config{Without: keelson.Scheduler | keelson.Controllers})
	if err != nil {
		log.Fatal(err)
	}
	s, err := scheduler.New(cluster.Client(), append(plugins.Default(),
		plugins.FairShare{"research": 2},
		plugins.Quota{"interns": {corev1.ResourceCPU: resource.MustParse("2")}},
	), scheduler.Config{})
	if err != nil {
		log.Fatal(err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	running.Go(func() { _ = cluster.Run(ctx) })
	running.Go(func() { _ = s.Run(ctx) })
	if err := s.Ready(ctx); err != nil {
		fmt.Println(err)
	}

	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}}}
	pod.Namespace, pod.Name = "interns", "train"
	pod.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("3")}
	why, err := s.Explain(pod)
	fmt.Println(why.HeldBy, why.Message, err)
	// Output: Quota namespace interns would exceed its quota of 2 cpu <nil>
}

// addFor adds n builds to a team's namespace.
func (p *pool) addFor(team string, n int, spec buildSpec) {
	if !controllertest.Exists(p.cp, kind.Namespace, "", team) {
		controllertest.Create(p.cp, kind.Namespace, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: team}})
	}
	for range n {
		p.addIn(team, spec)
	}
}

// byTeam counts the bound builds of each namespace, and returns the first of them.
func (p *pool) byTeam() (counts map[string]int, first map[string]string) {
	synctest.Wait()
	counts, first = map[string]int{}, map[string]string{}
	for _, b := range controllertest.List(p.cp, p.builds, "") {
		if b.Spec.Runner == "" {
			continue
		}
		if counts[b.Namespace]++; counts[b.Namespace] == 1 {
			first[b.Namespace] = b.Name
		}
	}
	return counts, first
}

func (p *pool) requireTeams(want map[string]int) {
	p.t.Helper()
	counts, _ := p.byTeam()
	require.Equal(p.t, want, counts)
}

func (p *pool) endOneOf(team string) {
	_, first := p.byTeam()
	controllertest.Delete(p.cp, p.builds, team, first[team])
}

func slotQuota(n int64) corev1.ResourceList {
	return corev1.ResourceList{"example.com/slots": *resource.NewQuantity(n, resource.DecimalSI)}
}

func TestFairShare(t *testing.T) {
	for _, gangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(t)
			add := func(team string) {
				for i := range 10 {
					spec := buildSpec{Slots: 1}
					if gangs {
						spec.Gang = fmt.Sprintf("%s%d/2", team, i)
					}
					p.addFor(team, 2, spec)
				}
			}
			p.addRunner("r", runnerSpec{Slots: 6})
			add("a")
			p.start(plugins.FairShare{"b": 2})
			p.requireTeams(map[string]int{"a": 6})
			add("b")
			for range 6 { // the last two slots go back to a
				p.endOneOf("a")
			}
			p.requireTeams(map[string]int{"a": 2, "b": 4})

			p.addRunner("s", runnerSpec{Slots: 6})
			p.requireTeams(map[string]int{"a": 4, "b": 8})
			p.addFor("a", 1, buildSpec{Slots: 1, Priority: 1})
			p.endOneOf("b")
			p.requireTeams(map[string]int{"a": 5, "b": 7})
		})
	}
}

func TestQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		evictions := p.unbindOnEvict()
		p.addRunner("r", runnerSpec{Slots: 6})
		p.addFor("a", 5, buildSpec{Slots: 1, Priority: 1})
		p.addFor("b", 3, buildSpec{Slots: 1, Gang: "g/3"})
		p.addFor("c", 4, buildSpec{Slots: 1})
		p.start(plugins.Quota{"a": slotQuota(2), "b": {corev1.ResourcePods: resource.MustParse("2")}})
		p.requireTeams(map[string]int{"a": 2, "c": 4})
		p.endOneOf("c")
		p.requireTeams(map[string]int{"a": 2, "c": 3})
		p.endOneOf("a")
		p.requireTeams(map[string]int{"a": 2, "c": 3})
		require.Contains(t, eventMessages(p.cp), "a/b00004: namespace a would exceed its quota of 2 example.com/slots")
		require.Zero(t, evictions.Load())

		why, err := p.scheduler.Explain(controllertest.Get(p.cp, p.builds, "a", "b00004"))
		require.NoError(t, err)
		require.Equal(t, "Quota", why.HeldBy)
		require.Equal(t, `a/b00004: namespace a would exceed its quota of 2 example.com/slots
  number 2 in the queue
  r: fits, score 0
`, why.String())

		for _, b := range controllertest.List(p.cp, p.builds, "a") {
			why, err := p.scheduler.Explain(b)
			require.NoError(t, err)
			require.Equal(t, b.Spec.Runner == "", why.HeldBy != "", "only a waiting unit is held")
		}
	})
}

// Only one of two preemptors is within the quota, so only one victim is needed.
func TestQuotaCountsNominatedUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withAgents(t)
		run(t, cp, cp.Client, scheduler.Config{}, plugins.Quota{"default": {corev1.ResourceMemory: resource.MustParse("1Gi")}})
		addNode(cp, "n", "2")
		place(cp, newPod("low0", "1"))
		place(cp, newPod("low1", "1"))
		for _, name := range []string{"high0", "high1"} {
			p := withPriority(newPod(name, "1"), 10)
			p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
			create(cp, p)
		}
		time.Sleep(2 * time.Minute)
		require.True(t, bound(get(cp, "high0")))
		require.Len(t, preempted(cp), 1)
	})
}

// countedQuota counts the attempts.
type countedQuota struct {
	plugins.Quota
	calls *atomic.Int64
}

func (q countedQuota) Hold(u *scheduler.Unit, used scheduler.Resources) *scheduler.Verdict {
	q.calls.Add(1)
	return q.Quota.Hold(u, used)
}

func TestCostOfFreedQuotaDoesNotGrowWithTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 4})
		p.addFor("a", 100, buildSpec{Slots: 1})
		p.addFor("b", 100, buildSpec{Slots: 1})
		quota := countedQuota{plugins.Quota{"a": slotQuota(1)}, new(atomic.Int64)}
		p.start(quota, plugins.FairShare{})
		for _, team := range []string{"a", "b", "a"} {
			quota.calls.Store(0)
			p.endOneOf(team)
			p.requireTeams(map[string]int{"a": 1, "b": 3})
			require.Less(t, quota.calls.Load(), int64(10))
		}
	})
}

// approval holds every unit until a ConfigMap exists.
type approval struct{ licensed }

func (a *approval) Filter(*scheduler.Cycle, *scheduler.Target) *scheduler.Verdict { return nil }
func (a *approval) Hold(*scheduler.Unit, scheduler.Resources) *scheduler.Verdict {
	return a.licensed.Filter(nil, nil)
}

func TestHoldEndsWhenItsPluginReportsAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 1})
		name := p.add(buildSpec{Slots: 1})
		p.start(&approval{})
		require.Empty(t, p.running())
		controllertest.Create(p.cp, kind.ConfigMap, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "license"}})
		require.Equal(t, []string{name}, p.running())
	})
}

type otherShare struct{ plugins.FairShare }

func (otherShare) Name() string { return "Other" }

func TestTwoRankersAreRejected(t *testing.T) {
	_, err := scheduler.New(newControlPlane(t).Client, []scheduler.Plugin{plugins.FairShare{}, otherShare{}}, scheduler.Config{})
	require.ErrorContains(t, err, "FairShare and Other both order the queue")
}

func TestBadWeightsAndLimitsAreRejected(t *testing.T) {
	for want, p := range map[string]scheduler.Plugin{
		`FairShare: weight of namespace "a" is 0`:        plugins.FairShare{"a": 0},
		`FairShare: weight of namespace "a" is -1`:       plugins.FairShare{"a": -1},
		`FairShare: weight of namespace "a" is NaN`:      plugins.FairShare{"a": math.NaN()},
		`FairShare: weight of namespace "a" is +Inf`:     plugins.FairShare{"a": math.Inf(1)},
		`Quota: limit of cpu in namespace "a" is -1`:     plugins.Quota{"a": {"cpu": resource.MustParse("-1")}},
		`Quota: namespace "a" has a limit of limits.cpu`: plugins.Quota{"a": {"limits.cpu": resource.MustParse("1")}},
		`Quota: namespace "a" has a limit of requests.`:  plugins.Quota{"a": {"requests.cpu": resource.MustParse("1")}},
	} {
		require.ErrorContains(t, scheduler.Config{}.Validate([]scheduler.Plugin{p}), want)
	}
	require.NoError(t, scheduler.Config{}.Validate([]scheduler.Plugin{plugins.FairShare{"a": 0.5}, plugins.Quota{"a": slotQuota(0)}}))
}

// fickleFilter rejects a unit whenever a decision is confirmed, and counts how often.
type fickleFilter struct{ calls *atomic.Int64 }

func (fickleFilter) Name() string { return "Fickle" }
func (f fickleFilter) Filter(c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	if c.Nominated != "" && f.calls.Add(1) < 100 { // a loop without back-off must end too
		return scheduler.Reject("not this time")
	}
	return nil
}

func TestRankerDoesNotMakeAGangSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 2})
		members := p.addGang(2, buildSpec{Slots: 1})
		f := fickleFilter{new(atomic.Int64)}
		p.start(plugins.FairShare{}, f)
		require.Equal(t, members, p.running())
		require.Zero(t, f.calls.Load())
	})
}
