package endpointslice

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Config adjusts the controller.
type Config struct {
	Workers      int // how many Services are reconciled side by side; 0 means 4
	MaxEndpoints int // how many endpoints a slice holds at most; 0 means 100

	// BatchPeriod is how long changes are collected once the endpoints of a Service have been looked at, before they are looked at again: more of it
	// is fewer writes, and Services that learn later of their pods. 0 means that only Services with over ten pods wait, for a tenth of a
	// millisecond for each.
	BatchPeriod time.Duration

	// NoLoopback leaves out pods with addresses such as 127.0.0.1, with an event: only their own machine reaches these, and an API server whose pods are
	// on several refuses them. keelson.New sets it.
	NoLoopback bool
}

const byService = "endpointslice.service"

type reconciler struct {
	client    client.Client
	services  *controller.Informer[*corev1.Service]
	pods      *controller.Informer[*corev1.Pod]
	placed    podset.Placed
	nodes     *controller.Informer[*corev1.Node]
	slices    *controller.Informer[*discoveryv1.EndpointSlice]
	endpoints *controller.Informer[*corev1.Endpoints]
	recorder  *controller.Recorder
	cfg       Config
}

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("endpointslice: the manager is nil")
	case cfg.Workers < 0 || cfg.BatchPeriod < 0 || cfg.MaxEndpoints < 0 || cfg.MaxEndpoints > 1000:
		return errors.New("endpointslice: Config: Workers and BatchPeriod must not be negative, MaxEndpoints must be between 0 and 1000")
	}
	if cfg.Workers == 0 {
		cfg.Workers = 4
	}
	if cfg.MaxEndpoints == 0 {
		cfg.MaxEndpoints = 100
	}
	r := &reconciler{
		client: m.Client(), cfg: cfg, recorder: m.Recorder("endpoint-slice-controller"),
		services: controller.InformerFor(m, kind.Service), pods: controller.InformerFor(m, kind.Pod), nodes: controller.InformerFor(m, kind.Node),
		slices: controller.InformerFor(m, kind.EndpointSlice), endpoints: controller.InformerFor(m, kind.Endpoints),
	}
	err := errors.Join(
		r.addSelectionIndices(),
		r.slices.AddIndex(byService, func(s *discoveryv1.EndpointSlice) []string {
			if !ours(s) {
				return nil
			}
			return []string{s.Namespace + "/" + s.Labels[discoveryv1.LabelServiceName]}
		}),
	)
	if err != nil {
		return err
	}
	if r.placed, err = podset.PlacedIn(r.pods); err != nil {
		return err
	}
	_, err = controller.New(m, "endpointslice", r, controller.Config{Workers: cfg.Workers},
		controller.For(kind.Service),
		controller.Watches(kind.Pod, r.servicesOf, controller.Where(podMatters)),
		controller.Watches(kind.Node, r.servicesOn, controller.Where(zoneChanged)),
		controller.Watches(kind.EndpointSlice, func(s *discoveryv1.EndpointSlice) []controller.Key {
			if name := s.Labels[discoveryv1.LabelServiceName]; name != "" && ours(s) && !r.awaitsService(s, name) {
				return []controller.Key{{Namespace: s.Namespace, Name: name}}
			}
			return nil
		}),
		controller.Watches(kind.Endpoints, func(e *corev1.Endpoints) []controller.Key {
			if e.Labels[endpointsManagedBy] == endpointsManager && r.awaitsService(e, e.Name) {
				return nil
			}
			return []controller.Key{{Namespace: e.Namespace, Name: e.Name}}
		}),
	)
	return err
}

// awaitsService reports whether an object has neither an owner nor a Service. A restore creates such objects before their Service.
func (r *reconciler) awaitsService(obj kind.Instance, service string) bool {
	_, exists := r.services.Get(obj.GetNamespace(), service)
	return !exists && controller.OwnerOf(obj) == nil
}

// podMatters drops changes of pods that no endpoint shows.
func podMatters(old, now *corev1.Pod) bool {
	if (old == nil || !wanted(old)) && (now == nil || !wanted(now)) {
		return false // as when thousands of pods are made and get their nodes
	}
	return old == nil || now == nil || old.UID != now.UID || wanted(old) != wanted(now) || ready(old) != ready(now) ||
		(old.DeletionTimestamp == nil) != (now.DeletionTimestamp == nil) || old.Spec.NodeName != now.Spec.NodeName ||
		old.Status.PodIP != now.Status.PodIP || !equality.Semantic.DeepEqual(old.Status.PodIPs, now.Status.PodIPs) ||
		!labels.Equals(old.Labels, now.Labels)
}

func zoneChanged(old, now *corev1.Node) bool {
	return old == nil || now == nil || old.Labels[corev1.LabelTopologyZone] != now.Labels[corev1.LabelTopologyZone]
}

func (r *reconciler) servicesOn(n *corev1.Node) []controller.Key {
	var keys []controller.Key
	for _, p := range r.placed.On(n.Name) {
		keys = append(keys, r.servicesOf(p)...)
	}
	return keys
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	svc, ok := r.services.Get(key.Namespace, key.Name)
	existing := r.slices.ByIndex(byService, key.Namespace+"/"+key.Name)
	switch {
	case !ok:
		return controller.Result{}, r.removeAll(ctx, key, existing)
	case svc.Spec.Type == corev1.ServiceTypeExternalName:
		return controller.Result{}, nil
	case len(svc.Spec.Selector) == 0:
		e, ok := r.endpoints.Get(key.Namespace, key.Name)
		if !ok {
			e = nil
		}
		// Slices from a time when there was a selector stay, as with upstream.
		existing = slices.DeleteFunc(slices.Clone(existing), func(s *discoveryv1.EndpointSlice) bool { return s.Labels[discoveryv1.LabelManagedBy] == managedBy })
		message := ""
		if e == nil {
			message = "it has no selector, and there are no Endpoints of its name: whoever has its endpoints makes them"
		}
		return r.written(svc, 0, message, r.write(ctx, planSlices(svc, mirrorGroups(e), existing, r.cfg.MaxEndpoints)))
	}
	pods := r.podsOf(svc)
	all, message := len(pods), lacks(svc, pods)
	if i := slices.IndexFunc(pods, isLocal); i >= 0 && r.cfg.NoLoopback {
		first := pods[i]
		pods = slices.DeleteFunc(pods, isLocal)
		message = fmt.Sprintf("%d of its %d pods are reached from their own machine only", all-len(pods), all)
		r.recorder.Event(svc, corev1.EventTypeWarning, "PodNotReachable", "Pod %s is left out: only node %s reaches its address %s. hostNetwork: true gives it the node's",
			first.Name, first.Spec.NodeName, first.Status.PodIP) // the others can wait until this one is mended
	}
	return r.written(svc, all, message, errors.Join(
		r.write(ctx, planSlices(svc, groups(svc, pods, r.zone), existing, r.cfg.MaxEndpoints)),
		r.writeEndpoints(ctx, svc, pods),
	))
}

// isLocal tells whether only its own machine reaches a pod.
func isLocal(p *corev1.Pod) bool {
	ip, err := netip.ParseAddr(p.Status.PodIP)
	return err == nil && ip.IsLoopback()
}

// lacks says in words why a Service has fewer endpoints than pods, or none; empty: it does not.
func lacks(svc *corev1.Service, pods []*corev1.Pod) string {
	if len(pods) == 0 {
		return fmt.Sprintf("no pod with an address has the labels of its selector (%s)", labels.FormatLabels(svc.Spec.Selector))
	}
	return podset.Unready(pods)
}

// written says what comes of an attempt to write the endpoints of a Service with so many pods.
func (r *reconciler) written(svc *corev1.Service, pods int, message string, err error) (controller.Result, error) {
	if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return controller.Result{}, nil
	}
	if err != nil && !apierrors.IsConflict(err) {
		r.recorder.Event(svc, corev1.EventTypeWarning, "FailedToUpdateEndpointSlices", "Updating the endpoints failed: %v", err)
		err = controller.Reported(err)
	}
	return controller.Result{MinInterval: max(r.cfg.BatchPeriod, controller.IntervalFor(pods)), Message: message}, err
}

func (r *reconciler) zone(node string) string {
	n, ok := r.nodes.Get("", node)
	if !ok {
		return ""
	}
	return n.Labels[corev1.LabelTopologyZone]
}

// write carries a plan out and waits until the view shows it. Slices that gain endpoints are written before others
// are removed.
func (r *reconciler) write(ctx context.Context, p plan) error {
	slices := client.For(r.client, kind.EndpointSlice)
	var revision int64
	note := func(out *discoveryv1.EndpointSlice, err error) error {
		if err != nil {
			return err
		}
		at, err := client.ParseRevision(out.ResourceVersion)
		revision = max(revision, at)
		return err
	}
	for _, s := range p.create {
		if err := note(slices.Create(ctx, s)); err != nil {
			return err
		}
	}
	for _, s := range p.update {
		err := note(slices.Update(ctx, s))
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, controller.ViewTimeout)
	defer cancel()
	for _, s := range p.remove {
		if err := r.remove(ctx, s); err != nil {
			return err
		}
		if _, err := r.slices.WaitFor(waiting, s.Namespace, s.Name, func(now *discoveryv1.EndpointSlice, exists bool) bool {
			return !exists || now.UID != s.UID || now.DeletionTimestamp != nil
		}); err != nil {
			return err
		}
	}
	return r.slices.WaitRevision(waiting, revision)
}

func (r *reconciler) remove(ctx context.Context, s *discoveryv1.EndpointSlice) error {
	err := client.For(r.client, kind.EndpointSlice).Delete(ctx, s.Namespace, s.Name, client.IfUID(s.UID))
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}

func (r *reconciler) writeEndpoints(ctx context.Context, svc *corev1.Service, pods []*corev1.Pod) error {
	old, ok := r.endpoints.Get(svc.Namespace, svc.Name)
	if !ok {
		old = nil
	}
	if now, ok := r.services.Get(svc.Namespace, svc.Name); !ok || now.UID != svc.UID {
		return nil // old may be its successor's, and would be garbage collected with svc as its owner
	}
	if old == nil && svc.DeletionTimestamp != nil {
		return nil // a foreground deletion would never end
	}
	want := endpointsOf(svc, pods, old)
	if old != nil && equality.Semantic.DeepEqual(old, want) {
		return nil
	}
	all := client.For(r.client, kind.Endpoints)
	var out *corev1.Endpoints
	var err error
	if old == nil {
		out, err = all.Create(ctx, want)
	} else {
		out, err = all.Update(ctx, want)
	}
	if err != nil {
		return err
	}
	return r.endpoints.WaitWrite(ctx, out)
}

// removeAll removes what belonged to a Service that is gone. As in Kubernetes, orphaned slices stay, and orphaned Endpoints do not.
func (r *reconciler) removeAll(ctx context.Context, key controller.Key, existing []*discoveryv1.EndpointSlice) error {
	var errs []error
	for _, s := range existing {
		if controller.OwnerOf(s) != nil {
			errs = append(errs, r.remove(ctx, s))
		}
	}
	if e, ok := r.endpoints.Get(key.Namespace, key.Name); ok && e.Labels[endpointsManagedBy] == endpointsManager {
		if _, again := r.services.Get(key.Namespace, key.Name); again {
			return errors.Join(errs...) // e may belong to the new Service
		}
		err := client.For(r.client, kind.Endpoints).Delete(ctx, key.Namespace, key.Name, client.IfUID(e.UID))
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
