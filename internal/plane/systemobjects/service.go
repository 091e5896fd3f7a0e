package systemobjects

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// serviceName is the name of the Service through which pods reach the API, and of the default ServiceCIDR.
const serviceName = "kubernetes"

// ServiceIP returns the cluster IP of the kubernetes Service: the first address of the Service CIDR.
func ServiceIP(cidr netip.Prefix) netip.Addr { return cidr.Masked().Addr().Next() }

// ServiceCIDRs are the CIDRs of the default ServiceCIDR, without host bits. Secondary is invalid in a single-stack cluster.
type ServiceCIDRs struct{ Primary, Secondary netip.Prefix }

// All returns the valid CIDRs.
func (c ServiceCIDRs) All() []netip.Prefix {
	return slices.DeleteFunc([]netip.Prefix{c.Primary, c.Secondary}, func(p netip.Prefix) bool { return !p.IsValid() })
}

// String returns the CIDRs, separated by a comma.
func (c ServiceCIDRs) String() string {
	if c.Secondary.IsValid() {
		return c.Primary.String() + "," + c.Secondary.String()
	}
	return c.Primary.String()
}

// StoredServiceCIDRs returns the Service CIDRs that a cluster last ran with, or the zero value if they are not known. It
// reads the store directly, since the API server cannot start without them.
func StoredServiceCIDRs(ctx context.Context, s *store.Store) (out ServiceCIDRs) {
	kv, found, err := s.Get(ctx, []byte("/registry/servicecidrs/"+serviceName))
	if err != nil || !found {
		return out
	}
	obj, _ := kind.ServiceCIDR.Kind().Decode(kv.Value)
	if stored, ok := obj.(*networkingv1.ServiceCIDR); ok && len(stored.Spec.CIDRs) > 0 {
		out.Primary, _ = netip.ParsePrefix(stored.Spec.CIDRs[0])
		if len(stored.Spec.CIDRs) > 1 {
			out.Secondary, _ = netip.ParsePrefix(stored.Spec.CIDRs[1])
		}
	}
	return out
}

// ensureServiceCIDR publishes the configured CIDRs. A ServiceCIDR can only gain a second family, so any other change replaces it.
func (r *Reconciler) ensureServiceCIDR(ctx context.Context) error {
	cidrs, want := client.For(r.client, kind.ServiceCIDR), strings.Split(r.cfg.ServiceCIDRs.String(), ",")
	old, found, err := get(ctx, r.client, kind.ServiceCIDR, "", serviceName)
	switch {
	case err != nil:
		return err
	case found && len(want) == 2 && slices.Equal(old.Spec.CIDRs, want[:1]):
		if _, err := cidrs.Mutate(ctx, "", serviceName, func(c *networkingv1.ServiceCIDR) error {
			c.Spec.CIDRs = want
			return nil
		}); err != nil {
			return err
		}
	case found && !slices.Equal(old.Spec.CIDRs, want):
		_, err := cidrs.Mutate(ctx, "", serviceName, func(c *networkingv1.ServiceCIDR) error {
			c.Finalizers = nil
			return nil
		})
		if err == nil {
			err = cidrs.Delete(ctx, "", serviceName, client.IfUID(old.UID))
		}
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	case found && meta.IsStatusConditionTrue(old.Status.Conditions, networkingv1.ServiceCIDRConditionReady):
		return nil
	}
	cidr := &networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: serviceName}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: want}}
	if err := create(ctx, r.client, kind.ServiceCIDR.Kind(), cidr); err != nil {
		return err
	}
	_, err = cidrs.MutateStatus(ctx, "", serviceName, func(c *networkingv1.ServiceCIDR) error {
		meta.SetStatusCondition(&c.Status.Conditions, metav1.Condition{
			Type: networkingv1.ServiceCIDRConditionReady, Status: metav1.ConditionTrue, Message: "cluster IPs are given from this range",
		})
		return nil
	})
	return err
}

func (r *Reconciler) newService() *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: metav1.NamespaceDefault, Name: serviceName, Labels: map[string]string{"component": "apiserver", "provider": "kubernetes"},
		},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{
			Name: portName, Protocol: corev1.ProtocolTCP, Port: r.cfg.API.ServicePort,
			TargetPort: intstr.FromInt32(cmp.Or(int32(r.cfg.API.Endpoint.Port()), r.cfg.API.ServicePort)),
		}}},
	}
}

// ensureService creates the kubernetes Service, and undoes changes that would keep pods from reaching the API.
func (r *Reconciler) ensureService(ctx context.Context) error {
	services, want := client.For(r.client, kind.Service), r.newService()
	old, found, err := get(ctx, r.client, kind.Service, want.Namespace, want.Name)
	switch {
	case err != nil:
		return err
	case !found:
		r.targetPortSet = true
		return r.createService(ctx)
	case old.Spec.ClusterIP == "" || old.Spec.ClusterIP == corev1.ClusterIPNone:
		return r.replaceService(ctx, old)
	}
	_, err = services.Mutate(ctx, want.Namespace, want.Name, func(s *corev1.Service) error {
		p, w := s.Spec.Ports, want.Spec.Ports[0]
		intact := len(p) == 1 && p[0].Name == w.Name && p[0].Protocol == w.Protocol && p[0].Port == w.Port
		if !intact {
			s.Spec.Ports = []corev1.ServicePort{w}
		}
		if !r.targetPortSet { // only at the start: control planes may differ in their ports, and proxies use those of the endpoints
			s.Spec.Ports[0].TargetPort = want.Spec.Ports[0].TargetPort
		}
		s.Spec.Selector = nil
		if policy := s.Spec.InternalTrafficPolicy; policy != nil && *policy != corev1.ServiceInternalTrafficPolicyCluster {
			s.Spec.InternalTrafficPolicy = new(corev1.ServiceInternalTrafficPolicyCluster)
		}
		return nil
	})
	r.targetPortSet = r.targetPortSet || err == nil
	return err
}

func (r *Reconciler) createService(ctx context.Context) error {
	services, svc := client.For(r.client, kind.Service), r.newService()
	svc.Spec.ClusterIP = ServiceIP(r.cfg.ServiceCIDRs.Primary).String()
	_, err := services.Create(ctx, svc)
	if apierrors.IsInvalid(err) { // another Service has the address
		_, err = services.Create(ctx, r.newService())
	}
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

// moveService gives the kubernetes Service an address that the serving certificate covers after the Service CIDR changed.
func (r *Reconciler) moveService(ctx context.Context) error {
	old, found, err := get(ctx, r.client, kind.Service, metav1.NamespaceDefault, serviceName)
	if err != nil || !found {
		return err
	}
	if ip, err := netip.ParseAddr(old.Spec.ClusterIP); err != nil || r.cfg.ServiceCIDRs.Primary.Contains(ip) {
		return nil
	}
	return r.replaceService(ctx, old)
}

// replaceService deletes and creates the Service, because a cluster IP is immutable.
func (r *Reconciler) replaceService(ctx context.Context, old *corev1.Service) error {
	services := client.For(r.client, kind.Service)
	// Keep the old Service if admission would reject its successor.
	if _, err := services.Create(ctx, r.newService(), client.DryRun()); err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	if err := services.Delete(ctx, old.Namespace, old.Name, client.IfUID(old.UID)); client.IgnoreNotFound(err) != nil {
		return err
	}
	return r.createService(ctx)
}
