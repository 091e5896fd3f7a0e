package controllers_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/podgc"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/statefulset"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

var (
	seeds = flag.Int("seeds", 0, "how many random sequences TestTogether plays; 0 is 10, or 100 with KEELSON_LONG_TESTS=1")
	seed  = flag.Uint64("seed", 0, "the only `sequence` that TestTogether plays, and tells")
)

// TestTogether makes random changes to a cluster with all workload controllers, while requests fail, watches end and the controllers
// restart. The final state must be the one that follows from the users' requests alone.
func TestTogether(t *testing.T) {
	first, last := uint64(1), uint64(cmp.Or(*seeds, testenv.Size(t, 10, 100)))
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for n := first; n <= last; n++ {
		ok := t.Run(fmt.Sprint("seed=", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newTown(t, n).play() })
		})
		if !ok {
			return
		}
	}
}

// workload is the state that a user has requested.
type workload struct {
	kind  string
	name  string
	size  int32
	image string
}

// town is a cluster with its users.
type town struct {
	*controllertest.ControlPlane
	t        *testing.T
	rand     *rand.Rand
	wants    map[string]*workload
	nodes    map[string]bool // whether pods may be placed there
	made     int
	faults   []*controllertest.Injection
	managers func() // stops the controllers
}

func newTown(t *testing.T, seed uint64) *town {
	w := &town{t: t, rand: rand.New(rand.NewPCG(seed, 0)), wants: map[string]*workload{}, nodes: map[string]bool{}}
	w.ControlPlane = controllertest.New(t, controllertest.Timeout(240*time.Hour))
	controllertest.AddNodeAgent(w.ControlPlane, controllertest.NodeAgent{})
	w.addWork()
	s, err := scheduler.New(w.Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	w.Start()
	w.Run(s)
	for range 3 {
		w.addNode()
	}
	w.startControllers()
	t.Cleanup(func() { w.managers() })
	return w
}

// addWork makes the pods of Jobs finish after a while.
func (w *town) addWork() {
	pods := controller.InformerFor(w.Manager, kind.Pod)
	_, err := controller.New(w.Manager, "work", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		p, ok := pods.Get(key.Namespace, key.Name)
		if !ok || p.Status.Phase != corev1.PodRunning || p.Labels[batchv1.JobNameLabel] == "" {
			return controller.Result{}, nil
		}
		if left := 20*time.Second - time.Since(p.Status.StartTime.Time); left > 0 {
			return controller.Result{RequeueAfter: left}, nil
		}
		return controller.Result{}, client.IgnoreNotFound(end(ctx, w.Client, p, corev1.PodSucceeded))
	}), controller.Config{}, controller.For(kind.Pod))
	require.NoError(w.t, err)
}

func end(ctx context.Context, c client.Client, p *corev1.Pod, phase corev1.PodPhase) error {
	_, err := client.For(c, kind.Pod).MutateStatus(ctx, p.Namespace, p.Name, func(now *corev1.Pod) error {
		if now.UID == p.UID && !controller.PodEnded(now) {
			now.Status.Phase = phase
			now.Status.Conditions = slices.DeleteFunc(now.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady })
		}
		return nil
	})
	return err
}

func (w *town) startControllers() {
	m, err := controller.NewManager(w.Faults.Wrap(w.Server.Client(authn.System("controllers"))), controller.ManagerConfig{})
	require.NoError(w.t, err)
	require.NoError(w.t, errors.Join(
		deployment.New(m, deployment.Config{}), replicaset.New(m, replicaset.Config{}), statefulset.New(m, statefulset.Config{}),
		daemonset.New(m, daemonset.Config{}), job.New(m, job.Config{}), podgc.New(m, podgc.Config{}), disruption.New(m, disruption.Config{}),
		garbage.New(m, garbage.Config{Kinds: w.Kinds}),
	))
	ctx, cancel := context.WithCancel(w.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	w.managers = sync.OnceFunc(func() {
		cancel()
		require.NoError(w.t, <-done)
	})
}

func (w *town) tell(format string, args ...any) {
	if *seed != 0 {
		w.t.Logf("%s "+format, append([]any{time.Now().Format("15:04:05")}, args...)...)
	}
}

func (w *town) play() {
	acts := []func(){
		w.apply, w.apply, w.change, w.change, w.change, w.remove, w.kill, w.kill, w.fail, w.drain, w.uncordon, w.replaceNode, w.restart, w.disturb, w.disturb,
	}
	for range 5 + w.rand.IntN(25) {
		acts[w.rand.IntN(len(acts))]()
		if w.rand.IntN(2) == 0 {
			time.Sleep(time.Duration(w.rand.IntN(60_000)) * time.Millisecond)
		}
	}
	for _, f := range w.faults {
		f.Stop()
	}
	w.uncordon()
	time.Sleep(time.Hour)
	w.tell("look")
	w.check()
}

// any returns one of the workloads, or nil if there is none.
func (w *town) any() *workload {
	if len(w.wants) == 0 {
		return nil
	}
	names := make([]string, 0, len(w.wants))
	for name := range w.wants {
		names = append(names, name)
	}
	slices.Sort(names)
	return w.wants[names[w.rand.IntN(len(names))]]
}

func (w *town) apply() {
	kinds := []string{"Deployment", "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job"}
	w.made++
	made := &workload{kind: kinds[w.rand.IntN(len(kinds))], name: fmt.Sprint("w", w.made), size: w.rand.Int32N(5), image: "app:1"}
	w.wants[made.name] = made
	w.tell("apply %+v", *made)
	w.Apply(made.manifest())
	if w.rand.IntN(3) == 0 {
		w.Apply(fmt.Sprintf("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s}, spec: {minAvailable: 1, selector: {matchLabels: {app: %s}}}}", made.name, made.name))
	}
}

func (l *workload) manifest() string {
	restart, version, size := "Always", "apps/v1", fmt.Sprintf("replicas: %d, selector: {matchLabels: {app: %s}}, ", l.size, l.name)
	switch l.kind {
	case "DaemonSet":
		size = fmt.Sprintf("selector: {matchLabels: {app: %s}}, ", l.name)
	case "Job":
		restart, version, size = "Never", "batch/v1", fmt.Sprintf("completions: %d, parallelism: 2, backoffLimit: 1000, ", l.size)
	}
	return fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s}, spec: {%stemplate: {metadata: {labels: {app: %s}}, spec: {restartPolicy: %s, containers: [{name: c, image: %q}]}}}}",
		version, l.kind, l.name, size, l.name, restart, l.image)
}

// change scales a workload or gives it another image.
func (w *town) change() {
	l := w.any()
	if l == nil || l.kind == "Job" {
		return
	}
	if w.rand.IntN(2) == 0 {
		l.size = w.rand.Int32N(6)
	} else if l.kind != "ReplicaSet" { // a ReplicaSet's pods stay as they are
		l.image = fmt.Sprint("app:", 1+w.rand.IntN(3))
	}
	w.tell("change %+v", *l)
	w.Apply(l.manifest())
}

func (w *town) remove() {
	l := w.any()
	if l == nil {
		return
	}
	delete(w.wants, l.name)
	how := []metav1.DeletionPropagation{metav1.DeletePropagationBackground, metav1.DeletePropagationForeground}[w.rand.IntN(2)]
	w.tell("delete %s, %s", l.name, how)
	group := "apps"
	if l.kind == "Job" {
		group = "batch"
	}
	k, ok := w.Kinds.ByKind(schema.GroupVersionKind{Group: group, Version: "v1", Kind: l.kind})
	require.True(w.t, ok)
	require.NoError(w.t, client.For(w.Client, kind.Untyped(k)).Delete(w.Context(), "default", l.name, client.Propagation(how)))
}

// somePod returns a running pod, or nil if there is none.
func (w *town) somePod() *corev1.Pod {
	pods := slices.DeleteFunc(controllertest.List(w.ControlPlane, kind.Pod, "default"), func(p *corev1.Pod) bool {
		return p.Status.Phase != corev1.PodRunning || p.DeletionTimestamp != nil
	})
	if len(pods) == 0 {
		return nil
	}
	return pods[w.rand.IntN(len(pods))]
}

func (w *town) kill() {
	if p := w.somePod(); p != nil {
		w.tell("kill %s", p.Name)
		require.NoError(w.t, client.IgnoreNotFound(client.For(w.Client, kind.Pod).Delete(w.Context(), p.Namespace, p.Name)))
	}
}

func (w *town) fail() {
	if p := w.somePod(); p != nil {
		w.tell("%s fails", p.Name)
		require.NoError(w.t, client.IgnoreNotFound(end(w.Context(), w.Client, p, corev1.PodFailed)))
	}
}

func (w *town) addNode() {
	w.made++
	name := fmt.Sprint("n", w.made)
	w.nodes[name] = true
	w.tell("node %s joins", name)
	n := controllertest.Create(w.ControlPlane, kind.Node, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}})
	controllertest.MutateStatus(w.ControlPlane, kind.Node, "", n.Name, func(n *corev1.Node) {
		n.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: resource.MustParse("500"), corev1.ResourceCPU: resource.MustParse("100"), corev1.ResourceMemory: resource.MustParse("1Ti")}
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	})
}

// someNode returns a schedulable node, provided that another node is schedulable too.
func (w *town) someNode() string {
	var open []string
	for name, ok := range w.nodes {
		if ok {
			open = append(open, name)
		}
	}
	if len(open) < 2 {
		return ""
	}
	slices.Sort(open)
	return open[w.rand.IntN(len(open))]
}

func (w *town) replaceNode() {
	w.addNode()
	name := w.someNode()
	delete(w.nodes, name)
	w.tell("node %s is gone", name)
	controllertest.Delete(w.ControlPlane, kind.Node, "", name)
}

func (w *town) cordon(node string, closed bool) {
	w.nodes[node] = !closed
	controllertest.Mutate(w.ControlPlane, kind.Node, "", node, func(n *corev1.Node) { n.Spec.Unschedulable = closed })
}

func (w *town) uncordon() {
	for name, open := range w.nodes {
		if !open {
			w.cordon(name, false)
		}
	}
}

// drain acts like kubectl drain, and gives up when a disruption budget blocks it.
func (w *town) drain() {
	node := w.someNode()
	if node == "" {
		return
	}
	w.tell("drain %s", node)
	w.cordon(node, true)
	for _, p := range controllertest.List(w.ControlPlane, kind.Pod, "default") {
		if p.Spec.NodeName != node || controller.OwnerOf(p).Kind == "DaemonSet" {
			continue
		}
		_, err := w.Client.Do(w.Context(), &client.Request{
			Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "eviction", Namespace: p.Namespace, Name: p.Name,
			Object: &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Name: p.Name, Namespace: p.Namespace}},
		})
		if !apierrors.IsTooManyRequests(err) {
			require.NoError(w.t, client.IgnoreNotFound(err))
		}
	}
}

func (w *town) restart() {
	w.tell("the controllers are restarted")
	w.managers()
	time.Sleep(time.Duration(w.rand.IntN(30)) * time.Second)
	w.startControllers()
}

// disturb makes requests of the controllers fail.
func (w *town) disturb() {
	if w.rand.IntN(4) == 0 {
		w.tell("watches end")
		w.Faults.EndWatches([]error{io.EOF, controllertest.Expired(), errors.New("broken")}[w.rand.IntN(3)])
		return
	}
	f := []controllertest.Fault{
		{Verb: client.Create, LoseReply: true}, {Verb: client.Update, LoseReply: true}, {Verb: client.Update, Conflict: true},
		{Verb: client.Delete, LoseReply: true}, {Verb: client.Delete, Err: errors.New("refused")}, {Verb: client.Create, Err: errors.New("refused")},
		{Verb: client.Create, Delay: 5 * time.Second}, {Verb: client.Watch, Err: errors.New("refused")}, {Verb: client.Patch, LoseReply: true},
	}[w.rand.IntN(9)]
	f.Count = 1 + w.rand.IntN(10)
	w.tell("%+v", f)
	w.faults = append(w.faults, w.Faults.Inject(f))
}

// check compares the cluster's state with the users' requests.
func (w *town) check() {
	got := map[string][]string{}
	for _, p := range controllertest.List(w.ControlPlane, kind.Pod, "default") {
		if controller.PodEnded(p) {
			continue
		}
		_, ready := controller.PodReady(p)
		text := p.Spec.Containers[0].Image
		switch controller.OwnerOf(p).Kind {
		case "StatefulSet":
			text += " " + p.Name
		case "DaemonSet":
			text += " " + p.Spec.NodeName
		}
		if !ready || p.DeletionTimestamp != nil {
			text += " " + p.Name + " is not there"
		}
		got[p.Labels["app"]] = append(got[p.Labels["app"]], text)
	}
	want := map[string][]string{}
	for _, l := range w.wants {
		switch l.kind {
		case "Job":
			j := controllertest.Get(w.ControlPlane, kind.Job, "default", l.name)
			require.Equal(w.t, l.size, j.Status.Succeeded, "pods of %s that have succeeded", l.name)
			require.True(w.t, slices.ContainsFunc(j.Status.Conditions, func(c batchv1.JobCondition) bool {
				return c.Type == batchv1.JobComplete && c.Status == corev1.ConditionTrue
			}), l.name)
		case "DaemonSet":
			for node := range w.nodes {
				want[l.name] = append(want[l.name], l.image+" "+node)
			}
		default:
			for i := range l.size {
				text := l.image
				if l.kind == "StatefulSet" {
					text += fmt.Sprint(" ", l.name, "-", i)
				}
				want[l.name] = append(want[l.name], text)
			}
		}
	}
	for _, all := range []map[string][]string{got, want} {
		for _, texts := range all {
			slices.Sort(texts)
		}
	}
	require.Equal(w.t, want, got)
	for _, s := range controllertest.List(w.ControlPlane, kind.ReplicaSet, "default") {
		if owner := controller.OwnerOf(s); owner != nil {
			require.Contains(w.t, w.wants, owner.Name, "the owner of ReplicaSet %s", s.Name)
		}
	}
	for _, r := range controllertest.List(w.ControlPlane, kind.ControllerRevision, "default") {
		require.Contains(w.t, w.wants, controller.OwnerOf(r).Name, "the owner of ControllerRevision %s", r.Name)
	}
	for _, l := range w.wants {
		if l.kind != "Deployment" {
			continue
		}
		s := controllertest.Get(w.ControlPlane, kind.Deployment, "default", l.name).Status
		require.Equal(w.t, [3]int32{l.size, l.size, l.size}, [3]int32{s.Replicas, s.UpdatedReplicas, s.AvailableReplicas}, "the status of %s", l.name)
	}
}
