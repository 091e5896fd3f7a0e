package fake

import (
	"context"
	"net/netip"
	"slices"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/podsecurity"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	api "github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/admissionchain"
)

// serviceCIDR is that of kubeadm, and of Keelson's clusters.
const serviceCIDR = "10.96.0.0/16"

// step is either half of an admission plugin.
type step = func(context.Context, *admission.Request) error

// plugins returns the admission plugins of envtest, without those that need RBAC, policies or webhooks.
func (r *rules) plugins(self api.Client) []admission.Plugin {
	// A client that can only send requests keeps the plugins from holding watches, which would belong to one synctest bubble.
	self = struct{ api.Client }{self}
	plugins := append(builtin.Plugins(netip.MustParsePrefix(serviceCIDR), builtin.PortRange{})(self),
		podsecurity.New(self), flow.Mandatory(), checkExpressions(self), builtin.TaintNewNodes(), builtin.ProtectVolumes(),
		builtin.Quotas(self))

	off := []string{"ServiceAccount"} // as in envtest
	if !r.strict {
		off = append(off, "Priority", "RuntimeClass", "PersistentVolumeClaimResize")                // They need a class to exist.
		off = append(off, "TaintNodesByCondition", "StorageObjectInUseProtection", "ResourceQuota") // They need a controller.
		plugins = append(plugins, admission.Plugin{Name: "Lenient", Mutate: dropPropagation, Validate: r.recordUID})
	}
	plugins = slices.DeleteFunc(plugins, func(p admission.Plugin) bool { return slices.Contains(off, p.Name) })

	for i, p := range plugins {
		switch {
		case p.Name == "ClusterIPs" && !r.strict:
			p.Mutate = anyClusterIP(self)
		case p.Name == "DefaultTolerations" && !r.strict:
			p.Mutate = onCreate(p.Mutate) // Only a fixture can lack them later, and they would be a change of its spec.
		case p.Name == "NamespaceLifecycle", p.Name == "PodSecurity":
			p = excusing(p, r.needsNoNamespace)
		}
		plugins[i] = excusing(p, r.isWaived)
	}
	return admissionchain.New(plugins, nil)
}

// checkExpressions rejects admission policies and webhook configurations whose CEL does not compile. The plugin of policies checks that
// first. It then fails to read the policies, for which it needs a watch, and so enforces none.
func checkExpressions(self api.Client) admission.Plugin {
	p := policy.New(self)
	return admission.Plugin{Name: p.Name, Validate: func(ctx context.Context, req *admission.Request) error {
		if req.Kind.Group != admissionregistrationv1.GroupName {
			return nil
		}
		if err := p.Validate(ctx, req); apierrors.IsInvalid(err) {
			return err
		}
		return nil
	}}
}

// excusing returns a plugin that ignores some of its own errors.
func excusing(p admission.Plugin, excused func(*admission.Request, error) bool) admission.Plugin {
	for _, half := range []*step{&p.Mutate, &p.Validate} {
		run := *half
		if run == nil {
			continue
		}
		*half = func(ctx context.Context, req *admission.Request) error {
			if err := run(ctx, req); err != nil && !excused(req, err) {
				return err
			}
			return nil
		}
	}
	return p
}

func (r *rules) needsNoNamespace(req *admission.Request, err error) bool {
	return apierrors.IsNotFound(err) && (!r.strict || req.Namespace == noNamespace)
}

func (r *rules) isWaived(req *admission.Request, err error) bool {
	return r.waives(req.Kind) && (apierrors.IsInvalid(err) || apierrors.IsForbidden(err))
}

func onCreate(run step) step {
	return func(ctx context.Context, req *admission.Request) error {
		if req.Verb != api.Create {
			return nil
		}
		return run(ctx, req)
	}
}

// anyClusterIP allocates as ClusterIPs does, in a cluster whose Service CIDR has the address that a Service asks for.
func anyClusterIP(self api.Client) step {
	return func(ctx context.Context, req *admission.Request) error {
		service, ok := req.Object.(*corev1.Service)
		if !ok {
			return nil
		}
		cidr := netip.MustParsePrefix(serviceCIDR)
		if ip, err := netip.ParseAddr(service.Spec.ClusterIP); err == nil {
			cidr = netip.PrefixFrom(ip, ip.BitLen()-16).Masked()
		}
		return builtin.ClusterIPs(cidr, self).Mutate(ctx, req)
	}
}

// deleteAtOnce removes what would make a deletion wait for a kubelet or a controller.
func deleteAtOnce(kinds []*kind.Kind) {
	for i, k := range kinds {
		changed := *k
		changed.GracePeriod, changed.OrphanByDefault, changed.Terminate = nil, false, nil
		kinds[i] = &changed
	}
}

// dropPropagation keeps a deletion from adding a finalizer for the garbage collector.
func dropPropagation(_ context.Context, req *admission.Request) error {
	if o := req.Delete; o != nil {
		o.PropagationPolicy, o.OrphanDependents = nil, nil //nolint:staticcheck // clients still send it
	}
	return nil
}

// finishNamespace removes the namespace controller's finalizer from a namespace that has just been deleted.
func (s *server) finishNamespace(ctx context.Context, _ authn.User, k *kind.Kind, old kind.Instance) {
	if !k.Is(kind.Namespace.Kind()) {
		return
	}
	c, ctx := s.api.Client(user()), context.WithoutCancel(ctx)
	for {
		ns, err := api.For(c, kind.Namespace).Get(ctx, "", old.GetName())
		if err != nil || ns.UID != old.GetUID() {
			return // It is gone already.
		}
		ns = ns.DeepCopy()
		ns.Spec.Finalizers = nil
		_, err = c.Do(ctx, &api.Request{Verb: api.Update, Kind: k, Subresource: "finalize", Name: ns.Name, Object: ns})
		if !apierrors.IsConflict(err) {
			return
		}
	}
}
