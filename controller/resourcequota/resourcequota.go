package resourcequota

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/quota"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/unitquota"
)

// Config adjusts the controller. Kinds is required.
type Config struct {
	Kinds *kind.Set // what the cluster serves, for count/RESOURCE.GROUP
	// Server answers the kinds that it serves at the moment, for servers whose kinds come and go, as an apiserver.Server. Nil means Kinds for
	// ever.
	Server  interface{ Kinds() *kind.Set }
	Workers int           // how many quotas are reconciled side by side; 0 means 2
	Resync  time.Duration // how often each quota is counted anew; 0 means five minutes, as upstream

	privateConfig
}

type privateConfig = private.Fields[struct {
	// Units are the kinds other than pods that request resources. Nil means that only pods do.
	// Hidden: admission must charge the same objects, through an internal type. An application declares its kinds as units, or limits the
	// requests of its own workload with the scheduler's plugins.Quota.
	Units unitquota.Kinds
}]

type reconciler struct {
	client client.Client
	quotas *controller.Informer[*corev1.ResourceQuota]
	now    func() *kind.Set
	resync time.Duration
	units  unitquota.Kinds
	// watched has the count/ resources of Config.Kinds, which are not polled. Of those, only deleted Events wait for the resync.
	watched map[corev1.ResourceName]bool
}

// pollInterval is how often a quota is recounted while it holds objects of a kind that is not watched, such as that of a CRD.
const pollInterval = 2 * time.Second

// settleDelay is when new limits are counted once more. A write that was admitted before them is not charged, and may be stored after them.
const settleDelay = 5 * time.Second

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("resourcequota: the manager is nil")
	case cfg.Kinds == nil:
		return errors.New("resourcequota: Config.Kinds is required")
	case cfg.Workers < 0 || cfg.Resync < 0:
		return errors.New("resourcequota: Config: Workers and Resync must not be negative")
	}
	if cfg.Workers == 0 {
		cfg.Workers = 2
	}
	if cfg.Resync == 0 {
		cfg.Resync = 5 * time.Minute
	}
	now := func() *kind.Set { return cfg.Kinds }
	if cfg.Server != nil {
		now = cfg.Server.Kinds
	}
	r := &reconciler{client: m.Client(), quotas: controller.InformerFor(m, kind.ResourceQuota), now: now, resync: cfg.Resync, watched: map[corev1.ResourceName]bool{}}
	r.units = private.Of(&cfg).Units
	sources := []controller.Source{
		controller.For(kind.ResourceQuota, controller.Where(func(old, now *corev1.ResourceQuota) bool {
			return limitsChanged(old, now) || r.polls(now) && !r.polls(old)
		})),
	}
	if _, served := cfg.Kinds.Find(kind.Pod.Kind()); served {
		sources = append(sources, controller.Watches(kind.Pod,
			func(p *corev1.Pod) []controller.Key { return r.of(p) }, controller.Where(podFrees)))
	}
	if _, served := cfg.Kinds.Find(kind.Service.Kind()); served {
		sources = append(sources, controller.Watches(kind.Service,
			func(s *corev1.Service) []controller.Key { return r.of(s) }, controller.Where(serviceFrees)))
	}
	for _, k := range cfg.Kinds.Resources() {
		r.watched[quota.CountName(k)] = true
		if k.Namespaced && !k.Is(kind.Pod.Kind()) && !k.Is(kind.Service.Kind()) && !k.Is(kind.Event.Kind()) {
			// Counting lists from the server, so the controller need not wait for this informer.
			if err := m.Optionally(func() error {
				sources = append(sources, controller.From(controller.InformerFor(m, kind.Untyped(k)), r.of, r.frees(k)))
				return nil
			}); err != nil {
				return err
			}
		}
	}
	_, err := controller.New(m, "resourcequota", r, controller.Config{Workers: cfg.Workers}, sources...)
	return err
}

func podFrees(old, now *corev1.Pod) bool {
	return old != nil && (now == nil || controller.PodEnded(now) != controller.PodEnded(old) ||
		(now.Spec.ActiveDeadlineSeconds == nil) != (old.Spec.ActiveDeadlineSeconds == nil)) // It has left the scope NotTerminating.
}

func serviceFrees(old, now *corev1.Service) bool {
	return old != nil && (now == nil || now.Spec.Type != old.Spec.Type || len(now.Spec.Ports) != len(old.Spec.Ports))
}

// limitsChanged drops what the server charges: it is right, and to count anew for each object would cost more the more there are.
func limitsChanged(old, now *corev1.ResourceQuota) bool {
	return old == nil || now == nil || old.UID != now.UID || !equality.Semantic.DeepEqual(old.Spec, now.Spec) ||
		!equality.Semantic.DeepEqual(now.Spec.Hard, now.Status.Hard) ||
		!equality.Semantic.DeepEqual(old.Status.Hard, now.Status.Hard) // what was made before the server knew the limits was not charged
}

// polls reports whether a quota holds objects whose deletion the controller would not see.
func (r *reconciler) polls(q *corev1.ResourceQuota) bool {
	for name, used := range q.Status.Used {
		if strings.HasPrefix(string(name), "count/") && !r.watched[name] && used.Sign() > 0 {
			return true
		}
	}
	return false
}

// of are the quotas of an object's namespace.
func (r *reconciler) of(obj kind.Instance) []controller.Key {
	var keys []controller.Key
	for _, q := range r.quotas.InNamespace(obj.GetNamespace()) {
		keys = append(keys, controller.KeyOf(q))
	}
	return keys
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	// The informer may not yet have the charge for an object that is already deleted, and that charge would cause no further count.
	q, err := client.For(r.client, kind.ResourceQuota).Get(ctx, key.Namespace, key.Name)
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	used := corev1.ResourceList{}
	for name := range q.Spec.Hard {
		used[name] = *resource.NewQuantity(0, resource.DecimalSI)
	}
	var uncounted error
	var unlisted []*kind.Kind
	for _, k := range r.counted(q) {
		resp, err := r.client.Do(ctx, &client.Request{Verb: client.List, Kind: k, Namespace: q.Namespace})
		if err != nil {
			uncounted = errors.Join(uncounted, fmt.Errorf("count %s: %w", k, err))
			unlisted = append(unlisted, k)
			continue
		}
		for name, n := range quota.Total(q, k, r.withRequests(k, resp.Items), time.Now()) {
			n.Add(used[name])
			used[name] = n
		}
	}
	for _, k := range unlisted {
		r.keepUsage(used, q, k)
	}
	status := corev1.ResourceQuotaStatus{Hard: q.Spec.Hard, Used: used}
	again := r.resync
	if !equality.Semantic.DeepEqual(q.Status.Hard, status.Hard) {
		again = min(settleDelay, again)
	}
	if !equality.Semantic.DeepEqual(q.Status, status) {
		q = q.DeepCopy()
		q.Status = status
		// Made from the quota as it was read: what was charged meanwhile makes it a conflict, and it is counted again.
		out, err := client.For(r.client, kind.ResourceQuota).UpdateStatus(ctx, q)
		if err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
		if err := r.quotas.WaitWrite(ctx, out); err != nil {
			return controller.Result{}, err
		}
	}
	if r.polls(q) {
		return controller.Result{RequeueAfter: min(pollInterval, r.resync)}, uncounted
	}
	return controller.Result{RequeueAfter: again}, uncounted
}

// keepUsage leaves the usage of a kind that cannot be listed as it is in the status. If it was never counted it stays unknown, and the API server
// rejects new objects of that kind only.
func (r *reconciler) keepUsage(used corev1.ResourceList, q *corev1.ResourceQuota, k *kind.Kind) {
	for name := range q.Spec.Hard {
		if !r.counts(name, k) {
			continue
		}
		if before, ok := q.Status.Used[name]; ok {
			used[name] = before
		} else {
			delete(used, name)
		}
	}
}

// counted are the kinds that a quota has something of.
func (r *reconciler) counted(q *corev1.ResourceQuota) []*kind.Kind {
	var out []*kind.Kind
	names := slices.Collect(maps.Keys(q.Spec.Hard))
	for _, k := range r.now().Resources() {
		if k.Namespaced && slices.ContainsFunc(names, func(name corev1.ResourceName) bool { return r.counts(name, k) }) {
			out = append(out, k)
		}
	}
	return out
}

// counts reports whether objects of a kind count toward a quota's resource.
func (r *reconciler) counts(name corev1.ResourceName, k *kind.Kind) bool {
	text := string(name)
	switch {
	case name == quota.CountName(k), text == k.Plural && k.Group == "":
		return true
	case strings.HasPrefix(text, "count/"):
		return false
	case r.requests(k) != nil:
		return unitquota.IsRequest(name)
	case k.Is(kind.Service.Kind()):
		return strings.HasPrefix(text, "services")
	case k.Is(kind.PersistentVolumeClaim.Kind()):
		return strings.HasSuffix(text, string(corev1.ResourceRequestsStorage)) || strings.HasSuffix(text, string(corev1.ResourcePersistentVolumeClaims))
	case !k.Is(kind.Pod.Kind()), name == corev1.ResourceRequestsStorage:
		return false
	}
	return unitquota.IsRequest(name) || strings.HasPrefix(text, "limits.")
}
