package kubernetes

import (
	"context"
	"net/netip"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/podsecurity"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/admission/webhook"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/admissionchain"
)

// DefaultServiceCIDR returns the Service CIDR of a cluster that is given none.
func DefaultServiceCIDR() netip.Prefix { return netip.MustParsePrefix("10.96.0.0/16") }

// Admission selects Kubernetes' admission plugins.
type Admission struct {
	ServiceCIDR, SecondaryServiceCIDR netip.Prefix
	Hooks                             *hook.Caller // calls webhooks
	LeaderLease                       string       // the Lease in kube-system that webhooks, policies and quotas must not block

	// These plugins read a kind that need not be served.
	ServiceAccounts, LimitRanges, Quotas bool

	// These leave work to a controller: removing a taint, removing a finalizer, and publishing the CA of the HTTPS API.
	TaintNewNodes, ProtectVolumes, MountTokens bool
}

// Plugins returns the plugins, for package admissionchain to order.
func (a Admission) Plugins(self client.Client) []admission.Plugin {
	plugins := append(builtin.DualStackPlugins(a.ServiceCIDR, a.SecondaryServiceCIDR, builtin.PortRange{})(self),
		podsecurity.New(self), flow.Mandatory(), builtin.TaintNewNodes(), builtin.ProtectVolumes(), builtin.TokenVolume(self),
		a.exemptVital(policy.New(self)), a.exemptVital(webhook.New(self, a.Hooks)), a.exemptVital(builtin.Quotas(self)))
	for i, p := range plugins {
		if p.Name == "ClusterIPs" || p.Name == "NodePorts" {
			plugins[i] = AllocateLast(p)
		}
	}
	off := map[string]bool{
		"ServiceAccount":               !a.ServiceAccounts,
		"LimitRanger":                  !a.LimitRanges,
		"ResourceQuota":                !a.Quotas,
		"TaintNodesByCondition":        !a.TaintNewNodes,
		"StorageObjectInUseProtection": !a.ProtectVolumes,
		"TokenVolume":                  !a.MountTokens,
	}
	return slices.DeleteFunc(plugins, func(p admission.Plugin) bool { return off[p.Name] })
}

// AllocateLast postpones a plugin that allocates for Services, so that reinvoked webhooks and policies do not see its allocations. The
// plugins of package builtin do not postpone themselves, because an application's own chain may have plugins that rely on them.
func AllocateLast(p admission.Plugin) admission.Plugin {
	allocate := p.Mutate
	p.Mutate = func(ctx context.Context, r *admission.Request) error {
		if r.Kind.Is(kind.Service.Kind()) && r.Postpone() {
			return nil
		}
		return allocate(ctx, r)
	}
	return p
}

func (a Admission) exemptVital(p admission.Plugin) admission.Plugin {
	return admissionchain.ExemptVital(p, a.LeaderLease)
}
