//go:build unix

package scheduler_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// workloads are the kinds of pending pods, by the rule that places them.
var workloads = []struct {
	name  string
	group int // pods per app; if negative, the number of apps; 0 means one
	shape func(p *corev1.Pod)
}{
	{"plain", 0, func(*corev1.Pod) {}},
	{"beside", 0, func(*corev1.Pod) {}}, // the same while others leave 100 nodes for more important pods, in BenchmarkDecide
	{"replicas", 100, func(p *corev1.Pod) {
		p.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: "apps/v1", Kind: "ReplicaSet", Name: p.Labels["app"], UID: types.UID(p.Labels["app"]), Controller: new(true),
		}}
	}},
	{"mixed", -100, func(p *corev1.Pod) { // replicas of 100 apps, one of each after the other
		p.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: "apps/v1", Kind: "ReplicaSet", Name: p.Labels["app"], UID: types.UID(p.Labels["app"]), Controller: new(true),
		}}
	}},
	{"zones", 0, func(p *corev1.Pod) {
		p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{
			MaxSkew: 1, TopologyKey: corev1.LabelTopologyZone, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: &metav1.LabelSelector{MatchLabels: p.Labels},
		}}
	}},
	{"apart", 400, func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: own(p, corev1.LabelHostname)}}
	}},
	{"near", 0, func(p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: own(p, corev1.LabelTopologyZone)}}
	}},
}

// own returns a term that matches the pods of the same app.
func own(p *corev1.Pod, topologyKey string) []corev1.PodAffinityTerm {
	return []corev1.PodAffinityTerm{{TopologyKey: topologyKey, LabelSelector: &metav1.LabelSelector{MatchLabels: p.Labels}}}
}

// waitingPods returns n pods of a workload.
func waitingPods(n, group int, shape func(p *corev1.Pod)) []*corev1.Pod {
	pods := make([]*corev1.Pod, n)
	for i := range pods {
		p := newPod(fmt.Sprintf("p%06d", i), "10m")
		p.Labels = map[string]string{"app": "web"}
		switch {
		case group < 0:
			p.Labels["app"] = fmt.Sprintf("web-%d", i%-group)
		case group > 0:
			p.Labels["app"] = fmt.Sprintf("web-%d", i/group)
		}
		p.Spec.AutomountServiceAccountToken = new(false)
		shape(p)
		pods[i] = p
	}
	return pods
}

var nodeCounts = []int{500, 5000, 15000}

// BenchmarkDecide measures the serial part of the scheduler: deciding a pod, and recording the decision and the informer's report.
func BenchmarkDecide(b *testing.B) {
	for _, w := range workloads {
		for _, nodes := range nodeCounts {
			b.Run(fmt.Sprintf("%s/nodes=%d", w.name, nodes), func(b *testing.B) {
				s := schedulerWithNodes(b, nodes)
				if w.name == "beside" {
					for i := range 100 {
						s.KeepRoom(withPriority(newPod(fmt.Sprint("urgent", i), "32"), 100), roomyNode(i).Name)
					}
				}
				measureDecisions(b, s, waitingPods(b.N, w.group, w.shape))
			})
		}
	}
}

func schedulerWithNodes(b *testing.B, nodes int, extra ...scheduler.Plugin) *scheduler.Scheduler {
	b.Helper()
	cluster, err := keelson.New(keelson.Config{})
	require.NoError(b, err)
	s, err := scheduler.New(cluster.Client(), append(plugins.Default(), extra...), scheduler.Config{})
	require.NoError(b, err)
	for i := range nodes {
		s.ReportNode(roomyNode(i))
	}
	return s
}

func measureDecisions(b *testing.B, s *scheduler.Scheduler, pods []*corev1.Pod) {
	b.Helper()
	b.ReportAllocs()
	before := processorTime(b)
	b.ResetTimer()
	for _, p := range pods {
		node := s.DecideAndAssume(p)
		if node == "" {
			b.Fatalf("%s fits nowhere", p.Name)
		}
		bound := *p
		bound.Spec.NodeName = node
		s.ReportPod(&bound)
	}
	b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/pod")
}

// BenchmarkPreempt is like BenchmarkDecide for pods that fit only by preempting others, which leave at once: 5,000 nodes have 20 pods each.
// Equivalent pods share the results for a node.
func BenchmarkPreempt(b *testing.B) {
	for _, alike := range []bool{true, false} {
		b.Run(fmt.Sprintf("alike=%t", alike), func(b *testing.B) {
			cluster, err := keelson.New(keelson.Config{})
			require.NoError(b, err)
			s, err := scheduler.New(cluster.Client(), plugins.Default(), scheduler.Config{})
			require.NoError(b, err)
			const nodes = 5000
			for i := range nodes {
				s.ReportNode(roomyNode(i))
			}
			for i := range 20 * nodes {
				p := withPriority(newPod(fmt.Sprintf("low%06d", i), "1600m"), int32(i/nodes%3))
				p.Spec.NodeName = roomyNode(i % nodes).Name
				s.ReportPod(p)
			}
			pods := waitingPods(b.N, 0, func(p *corev1.Pod) {
				withPriority(p, 100).Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("4800m")
			})
			for i, p := range pods {
				if p.UID = types.UID(p.Name); !alike {
					p.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = *resource.NewQuantity(int64(i+1), resource.BinarySI)
				}
			}
			before := processorTime(b)
			b.ResetTimer()
			for _, p := range pods {
				_, n, _, _ := s.Room(p)
				s.KeepRoom(p, n.Target)
				require.Len(b, n.Options[n.Target].Units, 3)
				for _, victim := range n.Options[n.Target].Units {
					s.ReportPodGone(victim.Pod)
				}
				require.Equal(b, n.Target, s.DecideAndAssume(p))
				bound := *p
				bound.Spec.NodeName = n.Target
				s.ReportPod(&bound)
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/pod")
		})
	}
}

// BenchmarkSchedule binds pending pods through an in-memory control plane. cpu-µs/pod is CPU time, including the API server's, which is
// less sensitive to other load on the machine than the rate. 10,000 pods are a fair measure:
//
//	go test ./scheduler -run - -bench Schedule -benchtime 10000x
func BenchmarkSchedule(b *testing.B) {
	for _, w := range workloads {
		for _, nodes := range nodeCounts {
			b.Run(fmt.Sprintf("%s/nodes=%d", w.name, nodes), func(b *testing.B) {
				cluster, err := keelson.New(keelson.Config{Without: keelson.Scheduler | keelson.Controllers})
				require.NoError(b, err)
				ctx, stop := context.WithCancel(context.Background())
				var running sync.WaitGroup
				defer running.Wait()
				defer stop()
				running.Go(func() { require.NoError(b, cluster.Run(ctx)) })
				for i := range nodes {
					n := roomyNode(i)
					_, err := client.For(cluster.Client(), kind.Node).Create(b.Context(), n)
					require.NoError(b, err)
					_, err = client.For(cluster.Client(), kind.Node).MutateStatus(b.Context(), "", n.Name, func(now *corev1.Node) error { now.Status = n.Status; return nil })
					require.NoError(b, err)
				}
				for _, p := range waitingPods(b.N, w.group, w.shape) {
					_, err := client.For(cluster.Client(), kind.Pod).Create(b.Context(), p)
					require.NoError(b, err)
				}
				bound := &counted{all: make(chan struct{})}
				bound.left.Store(int64(b.N))
				s, err := scheduler.New(cluster.Client(), append(plugins.Default(), bound), scheduler.Config{})
				require.NoError(b, err)
				before := processorTime(b)
				b.ResetTimer()
				running.Go(func() { require.NoError(b, s.Run(ctx)) })
				<-bound.all
				b.StopTimer()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "pods/s")
				b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/pod")
			})
		}
	}
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// counted closes a channel when the last pod is bound.
type counted struct {
	left atomic.Int64
	all  chan struct{}
}

func (*counted) Name() string { return "Counted" }

func (*counted) Group(*scheduler.Unit) (scheduler.Grouping, bool) { return scheduler.Grouping{}, true }

func (c *counted) PostBind(context.Context, *scheduler.Cycle, *scheduler.Target) {
	if c.left.Add(-1) == 0 {
		close(c.all)
	}
}

// acceptAll is a filter whose results the scheduler cannot cache, because it has no Group method.
type acceptAll struct{}

func (acceptAll) Name() string { return "AcceptAll" }

func (acceptAll) Filter(*scheduler.Cycle, *scheduler.Target) *scheduler.Verdict { return nil }

// BenchmarkUngrouped decides on pods without constraints while one plugin lacks Group, so that it is asked about every node for every pod.
func BenchmarkUngrouped(b *testing.B) {
	for _, nodes := range nodeCounts {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			s := schedulerWithNodes(b, nodes, acceptAll{})
			measureDecisions(b, s, waitingPods(b.N, 0, func(*corev1.Pod) {}))
		})
	}
}
