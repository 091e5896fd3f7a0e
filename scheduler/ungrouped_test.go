package scheduler_test

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// erratic implements every extension point up to Score, but not Group. Its results differ for each pod, node and state of the cluster.
type erratic struct{}

type placedInAll int

func (erratic) Name() string { return "Erratic" }

func (erratic) draw(c *scheduler.Cycle, t *scheduler.Target, stage string) uint32 {
	placed, _ := scheduler.Load[placedInAll](c)
	return crc32.ChecksumIEEE(fmt.Append(nil, stage, c.Unit.Pod.Name, t.Name, len(t.Units), placed)) >> 8
}

func (erratic) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	placed := 0
	for _, t := range c.Snapshot.Targets {
		placed += len(t.Units)
	}
	scheduler.Save(c, placedInAll(placed))
	return nil
}

func (e erratic) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if e.draw(c, t, "filter")%4 == 0 {
		return scheduler.Reject("unlucky")
	}
	return nil
}

func (erratic) FilterAll(_ *scheduler.Cycle, feasible []*scheduler.Target) (map[string]*scheduler.Verdict, *scheduler.Verdict) {
	if len(feasible) < 5 {
		return nil, nil
	}
	return map[string]*scheduler.Verdict{feasible[2].Name: scheduler.Reject("third")}, nil
}

func (e erratic) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	return int64(e.draw(c, t, "score") % 8)
}

func TestUngroupedPluginDecidesAsOnAllNodes(t *testing.T) {
	cp := newControlPlane(t)
	var mixed, placed int
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 2))
		weights := map[string]int64{"Erratic": int64(r.IntN(3))}
		s, err := scheduler.New(cp.Client, append(plugins.Default(), even{}, erratic{}), scheduler.Config{Weights: weights})
		require.NoError(t, err)
		w := world{r: r}
		for i := range 8 + r.IntN(16) {
			s.ReportNode(w.node(i))
		}
		for range 4 {
			w.templates = append(w.templates, w.template())
		}
		for step := range 50 {
			if w.one(10) {
				s.ReportNode(w.node(r.IntN(24)))
			}
			if w.one(30) {
				s.KeepRoom(w.pod(1000+step), fmt.Sprintf("n%d", r.IntN(4)))
			}
			p := w.pod(step)
			_, want := s.AskAll(p)
			got := s.DecideMixed(p)
			if want.Target == nil {
				require.Empty(t, got, "seed %d, step %d", seed, step)
				continue
			}
			if placed++; got != "" {
				mixed++
				require.Equal(t, want.Target.Name, got, "seed %d, step %d: %v", seed, step, p)
			}
			s.Assume(p, want.Target.Name)
		}
	}
	require.Greater(t, placed, 500)
	require.Greater(t, mixed, placed*8/10)
}

// callCounter is a Grouper that counts the calls of its Filter.
type callCounter struct{ calls *int }

func (callCounter) Name() string { return "CallCounter" }

func (callCounter) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

func (c callCounter) Filter(*scheduler.Cycle, *scheduler.Target) *scheduler.Verdict {
	*c.calls++
	return nil
}

func TestUngroupedPluginCostsOnlyItsOwnCalls(t *testing.T) {
	var calls int
	core, logs := observer.New(zap.WarnLevel)
	both := []scheduler.Plugin{callCounter{&calls}, erratic{}}
	s, err := scheduler.New(newControlPlane(t).Client, both, scheduler.Config{Logger: zap.New(core)})
	require.NoError(t, err)
	place := func(name string) {
		calls = 0
		require.NotEmpty(t, s.DecideAndAssume(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}}))
	}
	for i := range 499 {
		s.ReportNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i)}})
	}
	place("a")
	require.Zero(t, logs.Len())
	s.ReportNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "last"}})
	place("b")
	place("c")
	require.Less(t, calls, 5)
	require.Equal(t, 1, logs.FilterField(zap.String("plugin", "Erratic")).Len())
}

// inquisitive scores by what the other plugins would decide.
type inquisitive struct{}

func (inquisitive) Name() string { return "Inquisitive" }

func (inquisitive) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if c.Fits(t.With(c.Unit)) == nil {
		return scheduler.MaxScore
	}
	return 0
}

func TestUngroupedPluginThatAsksTheOthersGetsAWholeCycle(t *testing.T) {
	s, err := scheduler.New(newControlPlane(t).Client, []scheduler.Plugin{callCounter{new(int)}, inquisitive{}}, scheduler.Config{})
	require.NoError(t, err)
	for i := range 40 {
		s.ReportNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("n", i)}})
	}
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "a"}}
	require.Empty(t, s.DecideMixed(p))
	require.NotEmpty(t, s.DecideAndAssume(p))
}
