package servicerange

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/kubernetes/servicecidr"
)

// finalizer keeps a ServiceCIDR while Services have addresses in it.
const finalizer = "networking.k8s.io/service-cidr-finalizer"

// defaultName is the name of the ServiceCIDR that the cluster was configured with.
const defaultName = "kubernetes"

// grace is the minimum time for which a deleted ServiceCIDR remains, as upstream. A Service that is being created may still get an address
// from it.
const grace = 10 * time.Second

type reconciler struct {
	client client.Client
	ranges *controller.Informer[*networkingv1.ServiceCIDR]
}

// New registers the ServiceCIDR controller with m.
func New(m *controller.Manager) error {
	if m == nil {
		return errors.New("servicerange: the manager is nil")
	}
	r := &reconciler{client: m.Client(), ranges: controller.InformerFor(m, kind.ServiceCIDR)}
	_, err := controller.New(m, "servicerange", r, controller.Config{}, controller.Watches(kind.ServiceCIDR, r.concerned), controller.Watches(kind.Service, r.going))
	return err
}

// concerned returns the keys of a changed ServiceCIDR and of all others, since it may cover their addresses or decide their readiness.
func (r *reconciler) concerned(c *networkingv1.ServiceCIDR) []controller.Key {
	out := []controller.Key{controller.KeyOf(c)}
	for _, other := range r.ranges.List() {
		out = append(out, controller.KeyOf(other))
	}
	return out
}

func (r *reconciler) going(*corev1.Service) []controller.Key {
	var out []controller.Key
	for _, c := range r.ranges.List() {
		if c.DeletionTimestamp != nil {
			out = append(out, controller.KeyOf(c))
		}
	}
	return out
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	c, ok := r.ranges.Get("", key.Name)
	if !ok {
		return controller.Result{}, nil
	}
	if c.DeletionTimestamp == nil {
		return controller.Result{}, errors.Join(r.hold(ctx, c, true), r.say(ctx, c, r.readiness(c)))
	}
	if !slices.Contains(c.Finalizers, finalizer) {
		return controller.Result{}, nil
	}
	page, err := client.For(r.client, kind.Service).List(ctx) // a consistent read, since an informer may be stale
	if err != nil {
		return controller.Result{}, err
	}
	if svc := user(c, r.ranges.List(), page.Items); svc != nil {
		return controller.Result{}, r.say(ctx, c, metav1.Condition{
			Status: metav1.ConditionFalse, Reason: networkingv1.ServiceCIDRReasonTerminating,
			Message: "Services have addresses that no other range holds, such as " + svc.Namespace + "/" + svc.Name,
		})
	}
	if left := elapsed.Now(ctx).Left(c.DeletionTimestamp.Time, grace); left > 0 {
		return controller.Result{RequeueAfter: left}, nil
	}
	return controller.Result{}, r.hold(ctx, c, false)
}

// readiness returns the Ready condition of a ServiceCIDR that is not being deleted.
func (r *reconciler) readiness(c *networkingv1.ServiceCIDR) metav1.Condition {
	if configured, ok := r.ranges.Get("", defaultName); ok && len(configured.Spec.CIDRs) > 0 {
		primary, _ := netip.ParsePrefix(configured.Spec.CIDRs[0])
		if err := servicecidr.CheckExtends(c, primary); err != nil {
			return metav1.Condition{Status: metav1.ConditionFalse, Reason: "NotLoopback", Message: err.Error()}
		}
	}
	return metav1.Condition{Status: metav1.ConditionTrue, Message: "Services get addresses of this range"}
}

// hold adds or removes a ServiceCIDR's finalizer.
func (r *reconciler) hold(ctx context.Context, c *networkingv1.ServiceCIDR, held bool) error {
	if slices.Contains(c.Finalizers, finalizer) == held {
		return nil
	}
	_, err := client.For(r.client, kind.ServiceCIDR).Mutate(ctx, "", c.Name, func(now *networkingv1.ServiceCIDR) error {
		if now.UID != c.UID || (now.DeletionTimestamp == nil) != held {
			return nil // the change triggers another reconcile
		}
		now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == finalizer })
		if held {
			now.Finalizers = append(now.Finalizers, finalizer)
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}

// say sets the Ready condition, unless it is unchanged.
func (r *reconciler) say(ctx context.Context, c *networkingv1.ServiceCIDR, ready metav1.Condition) error {
	ready.Type = networkingv1.ServiceCIDRConditionReady
	if old := meta.FindStatusCondition(c.Status.Conditions, ready.Type); old != nil && old.Status == ready.Status && old.Reason == ready.Reason {
		return nil
	}
	return controller.WriteStatus(ctx, r.client, kind.ServiceCIDR, c, func(now *networkingv1.ServiceCIDR) {
		meta.SetStatusCondition(&now.Status.Conditions, ready)
	})
}

// user returns a Service with an address in c that no other ServiceCIDR covers, or nil. ServiceCIDRs that are being deleted cover nothing.
func user(c *networkingv1.ServiceCIDR, ranges []*networkingv1.ServiceCIDR, services []*corev1.Service) *corev1.Service {
	for _, svc := range services {
		for _, text := range svc.Spec.ClusterIPs {
			ip, err := netip.ParseAddr(text)
			if err != nil || !holds(c, ip) {
				continue
			}
			if !slices.ContainsFunc(ranges, func(o *networkingv1.ServiceCIDR) bool {
				return o.Name != c.Name && o.DeletionTimestamp == nil && holds(o, ip)
			}) {
				return svc
			}
		}
	}
	return nil
}

func holds(c *networkingv1.ServiceCIDR, ip netip.Addr) bool {
	return slices.ContainsFunc(c.Spec.CIDRs, func(text string) bool {
		p, err := netip.ParsePrefix(text)
		return err == nil && p.Contains(ip)
	})
}
