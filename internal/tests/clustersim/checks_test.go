package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// convergeBound is how long the cluster may take to converge after the last fault. It leaves room for exponential backoff
// that has built up during the faults.
const convergeBound = 10 * time.Minute

// livePlanes returns the control planes that run.
func (s *simulation) livePlanes() []*plane {
	return slices.DeleteFunc(slices.Clone(s.planes()), func(p *plane) bool { return p.running.Load() == nil })
}

// admin returns a client of a running control plane.
func (s *simulation) admin() client.Client { return s.livePlanes()[0].cluster().Client() }

// checkRecovery checks that the cluster heals by itself once the administrator has removed what denies requests. Dead
// APIServices stay, and a dead conversion webhook stays dead until the built-in kinds have converged.
func (s *simulation) checkRecovery() {
	s.notef("the workload ends")
	s.admission.start()
	s.eventually("blocking objects can be deleted", convergeBound, s.workload.removeAllBlockers)
	if len(s.planes()) > 1 && s.rand.IntN(4) == 0 { // two members must be enough
		s.anyPlane().crash(true)
		s.awaitConvergence()
		s.count(convergedDegraded, 1)
		s.endFaults()
	}
	s.awaitConvergence()
	s.conversion.start()
	for _, p := range s.planes() {
		s.eventually(p.name+" has every acknowledged write", convergeBound, func(ctx context.Context) error {
			return s.workload.verifyLedger(ctx, p.cluster().Client())
		})
	}
	for pod, file := range s.claimFiles() {
		if data, err := os.ReadFile(file); string(data) != pod {
			s.failf("pod %s has lost its data: %s contains %q (error: %v)", pod, file, data, err)
		}
	}
}

func (s *simulation) awaitConvergence() {
	s.eventually("the cluster converges", convergeBound, func(ctx context.Context) error {
		for _, check := range []func(context.Context) error{s.nodesReady, s.builtinsRestored, s.workloadsConverged, s.podsMatchRuntimes} {
			if err := check(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	s.notef("converged")
}

func (s *simulation) claimFiles() map[string]string {
	s.pods.mu.Lock()
	defer s.pods.mu.Unlock()
	return maps.Clone(s.pods.claims)
}

// checkCleanup deletes the workload and checks that nothing of it stays in the API or on the nodes.
func (s *simulation) checkCleanup() {
	s.eventually("the workload can be deleted", convergeBound, s.workload.deleteAll)
	for _, o := range s.workload.ledger {
		o.deleting, o.deleted = true, true
	}
	s.eventually("the workload is gone", convergeBound, func(ctx context.Context) error {
		var p problems
		for _, pod := range list(ctx, s, &p, kind.Pod) {
			p.addf("%s", describePod(pod))
		}
		for _, volume := range list(ctx, s, &p, kind.PersistentVolume) {
			p.addf("volume %s is %s", volume.Name, volume.Status.Phase)
		}
		for _, n := range s.nodes {
			if sandboxes, err := n.runtime.ListPodSandbox(ctx, nil); err != nil || len(sandboxes) > 0 {
				p.addf("%s has sandboxes: %v (error: %v)", n.name, sandboxes, err)
			}
			for _, dir := range []string{"pods", "localvolumes"} {
				if left, err := filepath.Glob(filepath.Join(n.dir, "nodes", n.name, "kubelet", dir, "*")); err != nil || len(left) > 0 {
					p.addf("%s has files: %v (error: %v)", n.name, left, err)
				}
			}
		}
		if len(p) > 0 {
			return p.err()
		}
		return s.workload.verifyLedger(ctx, s.admin())
	})
	s.notef("the workload is gone")
}

// problems collects the failures of one pass of a check.
type problems []error

func (p *problems) addf(format string, args ...any) { *p = append(*p, fmt.Errorf(format, args...)) }
func (p *problems) err() error                      { return errors.Join(*p...) }

func list[T kind.Instance](ctx context.Context, s *simulation, p *problems, t kind.Type[T], opts ...client.Option) []T {
	page, err := client.For(s.admin(), t).List(ctx, opts...)
	if err != nil {
		p.addf("list %s: %w", t.Kind(), err)
	}
	return page.Items
}

func (s *simulation) nodesReady(ctx context.Context) error {
	var p problems
	nodes, leases := list(ctx, s, &p, kind.Node), list(ctx, s, &p, kind.Lease, client.InNamespace(corev1.NamespaceNodeLease))
	if len(nodes) != len(s.nodes) || len(leases) != len(s.nodes) {
		p.addf("%d Nodes and %d Leases, want %d", len(nodes), len(leases), len(s.nodes))
	}
	for _, n := range nodes {
		if !controller.NodeReady(n) || len(n.Spec.Taints) > 0 {
			p.addf("%s has taints %v and conditions %v", n.Name, n.Spec.Taints, n.Status.Conditions)
		}
	}
	for _, lease := range leases {
		if age := time.Since(lease.Spec.RenewTime.Time); age > 15*time.Second {
			p.addf("%s renewed its lease %v ago", lease.Name, age)
		}
	}
	return p.err()
}

// builtinsRestored checks the objects that the cluster keeps for itself, above all that the Service default/kubernetes leads
// to exactly the live control planes.
func (s *simulation) builtinsRestored(ctx context.Context) error {
	var p problems
	var live, inSlices, inCombined, inEndpoints []string
	for _, plane := range s.livePlanes() {
		live = append(live, plane.host)
		if err := plane.cluster().Health(); err != nil {
			p.addf("%s is not healthy: %w", plane.name, err)
		}
	}
	ofService := client.Labels(labels.SelectorFromSet(labels.Set{"kubernetes.io/service-name": "kubernetes"}))
	for _, slice := range list(ctx, s, &p, kind.EndpointSlice, client.InNamespace("default"), ofService) {
		for _, e := range slice.Endpoints {
			if slice.Name == "kubernetes" {
				inCombined = append(inCombined, e.Addresses...)
			}
			if slice.Name != "kubernetes" || slice.Annotations["keelson.dev/combined"] == "" {
				inSlices = append(inSlices, e.Addresses...)
			}
		}
	}
	for _, e := range list(ctx, s, &p, kind.Endpoints, client.InNamespace("default")) {
		for _, subset := range e.Subsets {
			for _, a := range subset.Addresses {
				inEndpoints = append(inEndpoints, a.IP)
			}
		}
	}
	for what, got := range map[string][]string{"EndpointSlices": inSlices, "combined endpoints": inCombined, "Endpoints": inEndpoints} {
		if slices.Sort(got); !slices.Equal(got, live) {
			p.addf("the %s of default/kubernetes name %v, want %v", what, got, live)
		}
	}
	if services := list(ctx, s, &p, kind.Service, client.InNamespace("default")); len(services) != 1 || services[0].Spec.Ports[0].Port != 443 {
		p.addf("the Services of namespace default are %v, want kubernetes with port 443", services)
	}
	for _, ca := range []struct{ namespace, name, key string }{
		{"kube-system", "extension-apiserver-authentication", "client-ca-file"},
		{appNamespace, "kube-root-ca.crt", "ca.crt"},
	} {
		m, err := client.For(s.admin(), kind.ConfigMap).Get(ctx, ca.namespace, ca.name)
		if err != nil || !strings.Contains(m.Data[ca.key], "BEGIN CERTIFICATE") {
			p.addf("ConfigMap %s has no certificate in %s (error: %v)", ca.name, ca.key, err)
		}
	}
	return p.err()
}

func (s *simulation) workloadsConverged(ctx context.Context) error {
	var p problems
	for _, d := range list(ctx, s, &p, kind.Deployment) {
		want, got := *d.Spec.Replicas, d.Status
		rolledOut := got.Replicas == want && got.UpdatedReplicas == want && got.AvailableReplicas == want
		if d.DeletionTimestamp != nil || got.ObservedGeneration != d.Generation || !rolledOut {
			p.addf("Deployment %s (finalizers %v) wants %d replicas: %+v", d.Name, d.Finalizers, want, got)
		}
	}
	for _, set := range list(ctx, s, &p, kind.StatefulSet) {
		want, got := *set.Spec.Replicas, set.Status
		rolledOut := got.Replicas == want && got.UpdatedReplicas == want && got.ReadyReplicas == want
		if set.DeletionTimestamp != nil || got.ObservedGeneration != set.Generation || !rolledOut {
			p.addf("StatefulSet %s (finalizers %v) wants %d replicas: %+v", set.Name, set.Finalizers, want, got)
		}
	}
	for _, set := range list(ctx, s, &p, kind.DaemonSet) {
		want, got := int32(len(s.nodes)), set.Status
		rolledOut := got.UpdatedNumberScheduled == want && got.NumberAvailable == want
		if set.DeletionTimestamp != nil || got.ObservedGeneration != set.Generation || !rolledOut {
			p.addf("DaemonSet %s (finalizers %v) wants %d pods: %+v", set.Name, set.Finalizers, want, got)
		}
	}
	for _, job := range list(ctx, s, &p, kind.Job) {
		complete := slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == batchv1.JobComplete })
		if job.DeletionTimestamp != nil || !complete || job.Status.Succeeded != *job.Spec.Completions {
			p.addf("Job %s (finalizers %v) wants %d completions: %+v", job.Name, job.Finalizers, *job.Spec.Completions, job.Status)
		}
	}
	var ready []string
	for _, pod := range list(ctx, s, &p, kind.Pod) {
		_, isReady := controller.PodReady(pod)
		running := pod.Status.Phase == corev1.PodRunning && isReady
		finished := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		settled := running || finished
		if pod.DeletionTimestamp != nil || len(pod.Finalizers) > 0 || !settled {
			p.addf("%s", describePod(pod))
		}
		if running && pod.Labels["tier"] == "web" {
			ready = append(ready, pod.Status.PodIP)
		}
	}
	slices.Sort(ready)
	endpoints := map[string][]string{}
	for _, slice := range list(ctx, s, &p, kind.EndpointSlice, client.InNamespace(appNamespace)) {
		service := slice.Labels["kubernetes.io/service-name"]
		for _, e := range slice.Endpoints {
			if *e.Conditions.Ready {
				endpoints[service] = append(endpoints[service], e.Addresses...)
			}
		}
	}
	for _, service := range list(ctx, s, &p, kind.Service, client.InNamespace(appNamespace)) {
		if got := slices.Sorted(slices.Values(endpoints[service.Name])); !slices.Equal(got, ready) {
			p.addf("Service %s has endpoints %v, want %v", service.Name, got, ready)
		}
	}
	return p.err()
}

func describePod(pod *corev1.Pod) string {
	var text strings.Builder
	fmt.Fprintf(&text, "pod %s on %q is %s (deleted %v, finalizers %v)", pod.Name, pod.Spec.NodeName, pod.Status.Phase, pod.DeletionTimestamp, pod.Finalizers)
	for _, c := range pod.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			fmt.Fprintf(&text, ", not %s: %s %s", c.Type, c.Reason, c.Message)
		}
	}
	for _, c := range pod.Status.ContainerStatuses {
		fmt.Fprintf(&text, ", %s", &c.State)
	}
	return text.String()
}

// podsMatchRuntimes checks that each running pod has exactly one running container, which sees the current ConfigMap and
// Secret, and that no other container runs.
func (s *simulation) podsMatchRuntimes(ctx context.Context) error {
	var p problems
	config, configErr := client.For(s.admin(), kind.ConfigMap).Get(ctx, appNamespace, "config")
	secret, secretErr := client.For(s.admin(), kind.Secret).Get(ctx, appNamespace, "secret")
	if err := errors.Join(configErr, secretErr); err != nil {
		return err
	}
	pods := list(ctx, s, &p, kind.Pod)
	for _, n := range s.nodes {
		containers, err := n.runtime.running(ctx)
		if err != nil {
			return err
		}
		var got, want []string
		for _, c := range containers {
			got = append(got, c.pod+"/"+c.uid)
			for path, version := range map[string]string{configPath: config.Data["version"], secretPath: string(secret.Data["version"])} {
				if c.mounts[path] == "" {
					continue
				}
				if data, err := os.ReadFile(filepath.Join(c.mounts[path], "version")); string(data) != version {
					p.addf("pod %s sees version %q in %s, want %q (error: %v)", c.pod, data, path, version, err)
				}
			}
		}
		for _, pod := range pods {
			if pod.Spec.NodeName == n.name && pod.Status.Phase == corev1.PodRunning {
				want = append(want, pod.Name+"/"+string(pod.UID))
			}
		}
		slices.Sort(got)
		if slices.Sort(want); !slices.Equal(got, want) {
			p.addf("%s runs containers of %v, but its running pods are %v", n.name, got, want)
		}
	}
	return p.err()
}
