package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// promise is what the cluster has acknowledged about an object. One that is not in a ledger must not exist.
type promise int

const (
	mayExist promise = iota // the outcome of the last request is unknown
	mustExist
)

// writer creates and deletes ConfigMaps and pods in the namespace default, through every member. It never reuses a name.
type writer struct {
	sim    *simulation
	rand   *rand.Rand
	cancel context.CancelFunc
	done   sync.WaitGroup

	// Owned by the writer's goroutine while it runs.
	ledger map[string]promise
	writes int
}

const (
	podPrefix       = "pod-"
	configMapPrefix = "map-"
	maxPods         = 3
)

func newWriter(s *simulation) *writer {
	return &writer{sim: s, rand: rand.New(rand.NewPCG(s.seed, 2)), cancel: func() {}, ledger: map[string]promise{}}
}

func (w *writer) start() {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.sim.ctx)
	w.done.Go(func() {
		for ; ctx.Err() == nil; w.sim.pace(ctx, upTo(w.rand, 2*time.Second)) {
			w.write(ctx)
		}
	})
}

func (w *writer) stop() {
	w.cancel()
	w.done.Wait()
}

// paused runs f, which may use the ledger, while no write is being sent.
func (w *writer) paused(f func()) {
	w.stop()
	f()
	w.start()
}

// burst makes writes in quick succession until a number of them were acknowledged.
func (w *writer) burst(count int) {
	w.paused(func() {
		w.sim.eventually("writes succeed", startBound, func(ctx context.Context) error {
			for count > 0 && w.write(ctx) {
				count--
			}
			if count > 0 {
				return fmt.Errorf("%d are left", count)
			}
			return nil
		})
	})
}

// write makes one request, and reports whether it was acknowledged.
func (w *writer) write(ctx context.Context) bool {
	ready := w.sim.readyProcesses()
	if len(ready) == 0 {
		return false
	}
	proc := pick(w.rand, ready...)
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	req := w.next()
	w.ledger[req.Name] = mayExist
	if _, err := proc.cluster.Client().Do(ctx, req); err != nil || proc.crashed.Load() {
		return false
	}
	if w.ledger[req.Name] = mustExist; req.Verb == client.Delete {
		delete(w.ledger, req.Name)
	}
	w.sim.count(writeAcknowledged, 1)
	return true
}

func (w *writer) next() *client.Request {
	w.writes++
	req := &client.Request{Verb: client.Create, Kind: kind.ConfigMap.Kind(), Namespace: metav1.NamespaceDefault}
	prefix := configMapPrefix
	if w.rand.IntN(6) == 0 {
		req.Kind, prefix = kind.Pod.Kind(), podPrefix
	}
	existing := slices.DeleteFunc(slices.Sorted(maps.Keys(w.ledger)), func(name string) bool {
		return w.ledger[name] != mustExist || !strings.HasPrefix(name, prefix)
	})
	tooManyPods := prefix == podPrefix && len(existing) >= maxPods
	if (len(existing) > 0 && w.rand.IntN(3) == 0) || tooManyPods {
		req.Verb, req.Name, req.Delete.GracePeriodSeconds = client.Delete, pick(w.rand, existing...), new(int64)
		return req
	}
	req.Name = fmt.Sprint(prefix, w.writes)
	meta := metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}
	if req.Object = (&corev1.ConfigMap{ObjectMeta: meta}); prefix == podPrefix {
		req.Object = &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{
			NodeName: w.sim.nodes[0].name, AutomountServiceAccountToken: new(false),
			Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}}, Containers: []corev1.Container{{Name: "main", Image: "web"}},
		}}
	}
	return req
}

// checkpoint runs save, and returns a function that takes the ledger back to what save has saved.
func (w *writer) checkpoint(save func()) (rollBack func()) {
	var saved map[string]promise
	w.paused(func() {
		saved = maps.Clone(w.ledger)
		save()
	})
	return func() {
		w.paused(func() {
			for name, p := range w.ledger {
				if _, kept := saved[name]; p == mustExist && !kept {
					w.sim.count(writeUndone, 1)
				}
			}
			w.ledger = maps.Clone(saved)
		})
	}
}

// verify compares the ledger with the resource versions of the stored objects, by name.
func (w *writer) verify(stored map[string]string) error {
	var p problems
	for name, promised := range w.ledger {
		if promised == mustExist && stored[name] == "" {
			p.addf("%s is lost", name)
		}
	}
	for name := range stored {
		if _, allowed := w.ledger[name]; !allowed {
			p.addf("%s exists, although it was deleted or its creation was undone", name)
		}
	}
	return p.err()
}

const watcherHost = "10.0.4.1"

// watchers is a process with informers that reach the cluster through the load balancer. It outlives all members.
type watchers struct {
	process    *process
	configMaps *controller.Informer[*corev1.ConfigMap]
	pods       *controller.Informer[*corev1.Pod]
}

// startWatchers returns nil if the simulation fails.
func startWatchers(s *simulation, cluster *keelson.Cluster) *watchers {
	admin, err := cluster.Kubeconfig(s.ctx)
	if !s.must("get a kubeconfig", err) {
		return nil
	}
	w := &watchers{process: s.newProcess("informers", watcherHost)}
	remote, err := https.New(https.Config{
		Server: apiURL(balancerHost), CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData, Dial: w.process.sockets.dial,
	})
	if !s.must("create a client", err) {
		return nil
	}
	cfg := controller.InformerConfig{Logger: s.logger("informers")}
	w.configMaps, w.pods = controller.NewInformer(remote, kind.ConfigMap, cfg), controller.NewInformer(remote, kind.Pod, cfg)
	go w.process.run(func(ctx context.Context) error {
		done := make(chan error)
		go func() { done <- w.pods.Run(ctx) }()
		return errors.Join(w.configMaps.Run(ctx), <-done, remote.Close())
	})
	return w
}

func (w *watchers) stop() {
	if w != nil {
		w.process.stop()
	}
}

// versions returns the resource versions of the writer's objects, by name.
func versions(configMaps []*corev1.ConfigMap, pods []*corev1.Pod) map[string]string {
	found := map[string]string{}
	for _, m := range configMaps {
		if strings.HasPrefix(m.Name, configMapPrefix) {
			found[m.Name] = m.ResourceVersion
		}
	}
	for _, pod := range pods {
		found[pod.Name] = pod.ResourceVersion
	}
	return found
}

// staleBound is how long a client may take to equal the store once it reaches a healthy cluster. It covers back-off and dead connections.
const staleBound = 3 * time.Minute

const staleInformer = "every informer equals the store"

// checkClients checks that every member has what was acknowledged, and that the informers and the node end up with the same.
func (o *site) checkClients() {
	o.writer.stop()
	read := func(ctx context.Context, p *plane) (map[string]string, error) {
		configMaps, err := client.For(p.cluster().Client(), kind.ConfigMap).List(ctx)
		if err != nil {
			return nil, err
		}
		pods, err := client.For(p.cluster().Client(), kind.Pod).List(ctx)
		return versions(configMaps.Items, pods.Items), err
	}
	for _, p := range o.planes() {
		o.eventually(p.name+" has exactly the acknowledged writes", startBound, func(ctx context.Context) error {
			stored, err := read(ctx, p)
			if err != nil {
				return err
			}
			return o.writer.verify(stored)
		})
	}
	o.eventually(staleInformer, staleBound, func(ctx context.Context) error {
		stored, err := read(ctx, o.planes()[0])
		if cached := versions(o.watchers.configMaps.List(), o.watchers.pods.List()); err == nil && !maps.Equal(cached, stored) {
			return fmt.Errorf("the informers have %v, and the store has %v", cached, stored)
		}
		return err
	})
	o.eventually(staleInformer+": the node runs exactly the stored pods", staleBound, func(ctx context.Context) error {
		var p problems
		var got, want []string
		containers, err := o.nodes[0].runtime.running(ctx)
		for _, c := range containers {
			got = append(got, c.pod)
		}
		for _, pod := range list(ctx, o.simulation, &p, kind.Pod) {
			if want = append(want, pod.Name); pod.Status.Phase != corev1.PodRunning {
				p.addf("%s", describePod(pod))
			}
		}
		slices.Sort(got)
		if slices.Sort(want); !slices.Equal(got, want) {
			p.addf("it runs %v, want %v", got, want)
		}
		return errors.Join(err, p.err(), o.nodesReady(ctx))
	})
}
