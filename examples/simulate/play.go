package main

import (
	"context"
	"fmt"
	"hash/fnv"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
)

// sampling is the maximum interval between samples.
const sampling = 5 * time.Minute

// checkup returns how often each node is checked. A silent node counts as lost after two such intervals: with up to 50 nodes that is 40
// seconds, as in a real cluster. Larger clusters are checked less often, or the checks would dominate a simulated day.
func checkup(nodes int) time.Duration { return 20 * time.Second * time.Duration(max(50, nodes)) / 50 }

// player runs a scenario on a complete control plane. Everything runs in a testing/synctest bubble.
type player struct {
	scenario *scenario
	cluster  *keelson.Cluster
	nodes    *controllertest.Nodes
	tally    *tally
	began    time.Time
	names    []string          // of the live nodes
	zones    map[string]string // of nodes, by name
	joined   int

	mu   sync.Mutex
	work map[string]*work // by deployment
}

// work is the CPU usage of a Deployment, which changes linearly between two times.
type work struct {
	from, to     float64
	begins, ends time.Duration
}

func (w *work) at(now time.Duration) float64 {
	if now >= w.ends {
		return w.to
	}
	return w.from + (w.to-w.from)*float64(now-w.begins)/float64(w.ends-w.begins)
}

// play runs the scenario and returns a sample for every few minutes. progress is called with each sample.
func (s *scenario) play(ctx context.Context, progress func(sample)) (_ []sample, _ *tally, err error) {
	manifests, err := s.manifests()
	if err != nil {
		return nil, nil, err
	}
	p := &player{scenario: s, tally: newTally(), work: map[string]*work{}, zones: map[string]string{}, began: time.Now()}
	p.nodes = controllertest.NewNodes(controllertest.NodeAgent{
		Brief: true, NoLeases: true,
		Pull: func(pod *corev1.Pod, _ string) (time.Duration, error) {
			return upTo(s.Pull.Duration+s.Start.Duration, pod.Name), nil
		},
		Usage: p.usage,
	})
	plugins := []admission.Plugin{controllertest.NoEvents()}
	if s.seed != 0 {
		plugins = append(plugins, new(order).plugin(), controllertest.Seeded(s.seed))
	}
	every := checkup(s.most)
	p.cluster, err = keelson.New(keelson.Config{
		Controllers:   []func(*controller.Manager) error{p.nodes.Add, p.tally.add},
		NodeLifecycle: nodelifecycle.Config{GracePeriod: 2 * every, CheckEvery: every, Signs: p.nodes},
		Admission:     plugins,
		EndpointSlice: endpointslice.Config{BatchPeriod: s.Duration.Duration}, // no Service is called here
		PodAutoscaler: podautoscaler.Config{Usage: p.nodes.Metrics(), Interval: min(3*every, 10*time.Minute)},
	})
	if err != nil {
		return nil, nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- p.cluster.Run(ctx) }()
	defer func() {
		stop()
		if ended := <-done; err == nil {
			err = ended
		}
	}()
	if err := p.join(ctx, s.Nodes.Count); err != nil {
		return nil, nil, err
	}
	p.settle() // wait until they are ready, or the first pods would all go to the first node
	if err := p.deploy(ctx, manifests); err != nil {
		return nil, nil, err
	}
	for i := range s.Events {
		if err := p.find(ctx, &s.Events[i]); err != nil {
			return nil, nil, fmt.Errorf("%s:%d: %s: %w", s.file, s.Events[i].line, s.Events[i].title(), err)
		}
	}
	samples, err := p.run(ctx, progress)
	return samples, p.tally, err
}

// settle waits for everything that happens at this instant. Ordered writes take a nanosecond each.
func (p *player) settle() {
	if p.scenario.seed != 0 {
		<-time.After(time.Millisecond)
	}
	synctest.Wait()
}

// deploy creates the workloads. It applies each manifest once, except that with teams it applies the last one for each team.
func (p *player) deploy(ctx context.Context, manifests [][]byte) error {
	apply := func(file string, manifest []byte, opts ...client.Option) error {
		if _, err := client.Apply(ctx, p.cluster.Client(), p.cluster.Kinds(), manifest, opts...); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		return nil
	}
	for i, file := range p.scenario.Manifests {
		if err := apply(file, manifests[i]); err != nil {
			return err
		}
	}
	for n := range p.scenario.Teams.Count {
		team := fmt.Sprintf("team-%03d", n+1)
		if _, err := client.For(p.cluster.Client(), kind.Namespace).Create(ctx, &corev1.Namespace{Name: team}); err != nil {
			return err
		}
		if err := apply(p.scenario.Teams.Manifest, manifests[len(manifests)-1], func(r *client.Request) {
			if r.Namespace == metav1.NamespaceDefault { // Apply's default for objects without a namespace
				r.Namespace = team
				r.Object.SetNamespace(team)
			}
		}); err != nil {
			return err
		}
	}
	return nil
}

// find fails if the target of an event does not exist. The target of traffic may also be a StatefulSet.
func (p *player) find(ctx context.Context, e *event) error {
	namespace, name, ok := strings.Cut(e.deployment(), "/")
	if !ok {
		return nil
	}
	_, err := client.For(p.cluster.Client(), kind.Deployment).Get(ctx, namespace, name)
	if apierrors.IsNotFound(err) && e.Traffic != nil {
		if _, other := client.For(p.cluster.Client(), kind.StatefulSet).Get(ctx, namespace, name); other == nil {
			return nil
		}
	}
	return err
}

// run performs the scenario's events at their times. It also takes a sample just before each event, so that short states are visible.
func (p *player) run(ctx context.Context, progress func(sample)) ([]sample, error) {
	var samples []sample
	take := func(now time.Duration) {
		if len(samples) > 0 && samples[len(samples)-1].at == now {
			return
		}
		time.Sleep(time.Until(p.began.Add(now)))
		p.settle() // wait for everything else at this instant
		samples = append(samples, p.tally.sample(now))
		progress(samples[len(samples)-1])
	}
	events, end, apart := p.scenario.Events, p.scenario.Duration.Duration, sampling
	if end < 4*time.Hour {
		apart = time.Minute
	}
	for now := time.Duration(0); ; now = min(now+apart, end) {
		for len(events) > 0 && events[0].At.Duration < now {
			take(events[0].At.Duration)
			if err := p.happen(ctx, &events[0]); err != nil {
				return nil, fmt.Errorf("%s:%d: %s: %w", p.scenario.file, events[0].line, events[0].title(), err)
			}
			events = events[1:]
		}
		take(now)
		if now == end {
			return samples, nil
		}
	}
}

func (p *player) happen(ctx context.Context, e *event) error {
	switch {
	case e.Join > 0:
		return p.join(ctx, e.Join)
	case e.Die > 0:
		dead := p.names[:e.Die]
		p.names = p.names[e.Die:]
		for _, name := range dead { // a cloud deletes the Node of a machine that is gone
			p.nodes.SetDown(name, true)
			if err := client.For(p.cluster.Client(), kind.Node).Delete(ctx, "", name); err != nil {
				return err
			}
		}
	case e.Outage != nil:
		for _, name := range p.names {
			if p.zones[name] == e.Outage.Zone {
				p.nodes.SetDown(name, !e.over)
			}
		}
	case e.Traffic != nil:
		p.mu.Lock()
		defer p.mu.Unlock()
		now := time.Since(p.began)
		cpu := e.Traffic.CPU.AsApproximateFloat64()
		next := &work{from: cpu, to: cpu, begins: now, ends: now + e.Traffic.Over.Duration}
		if w := p.work[e.Traffic.Deployment]; w != nil {
			next.from = w.at(now)
		}
		p.work[e.Traffic.Deployment] = next
	case e.Rollout != nil:
		namespace, name, _ := strings.Cut(e.Rollout.Deployment, "/")
		_, err := client.For(p.cluster.Client(), kind.Deployment).Mutate(ctx, namespace, name, func(d *appsv1.Deployment) error {
			d.Spec.Template.Spec.Containers[0].Image = e.Rollout.Image
			return nil
		})
		return err
	}
	return nil
}

// join creates Nodes, round-robin across the zones.
func (p *player) join(ctx context.Context, count int) error {
	for range count {
		name := fmt.Sprintf("node-%04d", p.joined)
		zone := p.scenario.Nodes.Zones[p.joined%len(p.scenario.Nodes.Zones)]
		p.joined++
		_, err := client.For(p.cluster.Client(), kind.Node).Create(ctx, &corev1.Node{
			Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelTopologyZone: zone},
			Status: corev1.NodeStatus{Capacity: corev1.ResourceList{
				corev1.ResourceCPU: p.scenario.Nodes.CPU.Quantity, corev1.ResourceMemory: p.scenario.Nodes.Memory.Quantity, corev1.ResourcePods: resource.MustParse("110"),
			}},
		})
		if err != nil {
			return err
		}
		p.names = append(p.names, name)
		p.zones[name] = zone
	}
	return nil
}

// usage returns a pod's usage: its share of its Deployment's work or, without any, half of its requests.
func (p *player) usage(pod *corev1.Pod) corev1.ResourceList {
	deployment := deploymentOf(pod)
	p.mu.Lock()
	w := p.work[deployment]
	p.mu.Unlock()
	if w == nil {
		var asked int64
		for i := range pod.Spec.Containers {
			asked += pod.Spec.Containers[i].Resources.Requests.Cpu().MilliValue()
		}
		return corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(asked/2, resource.DecimalSI)}
	}
	part := w.at(time.Since(p.began)) / float64(max(1, p.tally.readyPods(deployment)))
	return corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(int64(1000*part), resource.DecimalSI)}
}

// upTo returns a duration that varies between pods, but is always the same for one name. Steps of five seconds make pods become ready
// together, so that controllers handle them in batches, as they do in real time.
func upTo(most time.Duration, name string) time.Duration {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return (most/4 + time.Duration(float64(3*most/4)*float64(h.Sum32())/(1<<32))).Round(5 * time.Second)
}
