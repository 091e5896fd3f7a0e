package scheduler_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// mine panics at one extension point for the pod poison, and lets that pod get that far.
type mine struct{ stage string }

func (mine) Name() string { return "Mine" }
func (m mine) step(stage string, u *scheduler.Unit) {
	if m.stage == stage && u.Key().Name == "poison" {
		panic("boom")
	}
}

func (m mine) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	m.step("PreFilter", c.Unit)
	return nil
}

func (m mine) Filter(c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	m.step("Filter", c.Unit)
	needsRejection := m.stage == "PostFilter" || m.stage == "Preempt" || m.stage == "Requeue"
	if u := c.Unit.Key().Name; u == "poison" && needsRejection {
		return scheduler.Reject("mined")
	}
	return nil
}

func (m mine) PostFilter(_ context.Context, c *scheduler.Cycle, _ map[string]*scheduler.Verdict) (string, *scheduler.Verdict) {
	m.step("PostFilter", c.Unit)
	return "", nil
}

func (m mine) Preempt(c *scheduler.Cycle, _ map[string]*scheduler.Verdict) *scheduler.Nomination {
	m.step("Preempt", c.Unit)
	return nil
}

func (m mine) PreScore(c *scheduler.Cycle, _ []*scheduler.Target) *scheduler.Verdict {
	m.step("PreScore", c.Unit)
	return nil
}

func (m mine) Score(c *scheduler.Cycle, _ *scheduler.Target) int64 {
	m.step("Score", c.Unit)
	return 0
}
func (m mine) Normalize(c *scheduler.Cycle, _ []int64) { m.step("Normalize", c.Unit) }

func (m mine) Reserve(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	m.step("Reserve", c.Unit)
	return nil
}

func (m mine) Unreserve(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) {
	m.step("Unreserve", c.Unit)
}

func (m mine) Permit(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) (*scheduler.Verdict, time.Duration) {
	m.step("Permit", c.Unit)
	return nil, 0
}

func (m mine) PreBind(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	m.step("PreBind", c.Unit)
	if m.stage == "Unreserve" {
		return scheduler.Reject("not today")
	}
	return nil
}

func (m mine) Bind(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	m.step("Bind", c.Unit)
	return &scheduler.Verdict{Code: scheduler.Skip}
}

func (m mine) PostBind(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) {
	m.step("PostBind", c.Unit)
}

func (m mine) Requeue(u *scheduler.Unit, _ scheduler.Event) bool {
	m.step("Requeue", u)
	return false
}

func events(cp *controllertest.ControlPlane, object string) (messages []string) {
	for _, e := range controllertest.List(cp, kind.Event, "default") {
		if e.InvolvedObject.Name == object {
			messages = append(messages, e.Message)
		}
	}
	return messages
}

// panics reads the metric for a plugin.
func panics(t *testing.T, r *prometheus.Registry, plugin string) (n float64) {
	families, err := r.Gather()
	require.NoError(t, err)
	for _, m := range families[0].Metric {
		if m.Label[0].GetValue() == plugin {
			return m.Counter.GetValue()
		}
	}
	require.Fail(t, "no such plugin is counted", plugin)
	return 0
}

// TestPanicConcernsOneUnit makes each extension point panic for one pod. That pod waits, or is bound if the panic came too late, and
// reports why. Other pods are placed.
func TestPanicConcernsOneUnit(t *testing.T) {
	for stage, want := range map[string]string{
		"PreFilter": "plugin Mine: PreFilter panicked: boom",
		"Filter":    "plugin Mine: Filter panicked: boom",
		"PreScore":  "plugin Mine: PreScore panicked: boom",
		"Score":     "plugin Mine: Score panicked: boom",
		"Normalize": "plugin Mine: Normalize panicked: boom",
		"Reserve":   "binding to %s: plugin Mine: Reserve panicked: boom",
		"Permit":    "binding to %s: plugin Mine: Permit panicked: boom",
		"PreBind":   "binding to %s: plugin Mine: PreBind panicked: boom",
		"Bind":      "binding to %s: plugin Mine: Bind panicked: boom",
		"Preempt":   "0/2 nodes are available: 2 mined. preemption: plugin Mine: Preempt panicked: boom",

		"PostFilter": "0/2 nodes are available: 2 mined. preemption: plugin Mine: PostFilter panicked: boom",
		"Requeue":    "0/2 nodes are available: 2 mined. preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod.",
		"PostBind":   "",
		"Unreserve":  "Mine refused %s: not today",
	} {
		t.Run(stage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := newControlPlane(t)
				counts := prometheus.NewPedanticRegistry()
				all := append([]scheduler.Plugin{mine{stage}}, plugins.Default()...)
				s, err := scheduler.New(cp.Client, all, scheduler.Config{Metrics: counts})
				require.NoError(t, err)
				cp.Run(s)
				addNode(cp, "a", "4")
				addNode(cp, "b", "4")
				require.Zero(t, panics(t, counts, "Mine"), "counted from the start")
				controllertest.Create(cp, kind.Pod, newPod("poison", "1"))
				synctest.Wait()
				controllertest.Create(cp, kind.Pod, newPod("other", "1"))
				if stage != "Unreserve" {
					controllertest.WaitFor(cp, kind.Pod, "default", "other", bound)
				}
				synctest.Wait()
				require.NotZero(t, panics(t, counts, "Mine"))
				p := get(cp, "poison")
				if stage == "PostBind" {
					require.True(t, bound(p))
				} else {
					require.False(t, bound(p))
					require.Contains(t, []string{want, fmt.Sprintf(want, "a"), fmt.Sprintf(want, "b")}, scheduled(p).Message)
					require.Contains(t, events(cp, "poison"), scheduled(p).Message)
				}
				if stage == "PostBind" || stage == "Unreserve" {
					require.Contains(t, events(cp, "poison"), "plugin Mine: "+stage+" panicked: boom")
				}
				if stage == "Filter" {
					_, err := s.Explain(p)
					require.EqualError(t, err, "explain default/poison: plugin Mine: Filter panicked: boom")
				}
			})
		})
	}
}

// TestWorkloadThatPanics makes an application's own conversions and writes fail for one job.
func TestWorkloadThatPanics(t *testing.T) {
	for _, function := range []string{"Pod", "Bind"} {
		t.Run(function, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp, add, on := farm(t, func(w *scheduler.Workload, _ kind.Type[*job]) {
					pod, bind := w.Pod, w.Bind
					w.Pod = func(obj kind.Instance) *corev1.Pod {
						if function == "Pod" && obj.GetName() == "poison" {
							return nil
						}
						return pod(obj)
					}
					w.Bind = func(ctx context.Context, c client.Client, obj kind.Instance, target string) error {
						if function == "Bind" && obj.GetName() == "poison" {
							panic("boom")
						}
						return bind(ctx, c, obj, target)
					}
				})
				add("poison", 1, 0)
				synctest.Wait()
				add("film", 5, 0)
				on("film", "rack-1")
				on("poison", "")
				synctest.Wait()
				require.Contains(t, fmt.Sprint(events(cp, "poison")), "plugin Workload: "+function+" panicked: ")
			})
		})
	}
}
