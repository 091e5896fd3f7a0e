package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/authz/guard"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/assets/internal/apis"
	"github.com/keelson-dev/keelson/controller/controllertest/assets/internal/plugins"
	"github.com/keelson-dev/keelson/internal/kubernetes"
	"github.com/keelson-dev/keelson/internal/kubernetes/policyquirk"
)

// The admission plugins of kube-apiserver 1.37.
var (
	defaultPlugins = strings.Fields(`NamespaceLifecycle LimitRanger ServiceAccount TaintNodesByCondition PodSecurity Priority
		DefaultTolerationSeconds DefaultStorageClass StorageObjectInUseProtection PodGroupProtection PersistentVolumeClaimResize RuntimeClass
		CertificateApproval CertificateSigning ClusterTrustBundleAttest CertificateSubjectRestriction DefaultIngressClass PodTopologyLabels
		NodeDeclaredFeatureValidator PodResizeValidator MutatingAdmissionPolicy MutatingAdmissionWebhook ValidatingAdmissionPolicy
		ValidatingAdmissionWebhook ResourceQuota`)
	optionalPlugins = strings.Fields(`AlwaysAdmit NamespaceAutoProvision NamespaceExists LimitPodHardAntiAffinityTopology NodeRestriction
		AlwaysPullImages PodNodeSelector PodTolerationRestriction ExtendedResourceToleration OwnerReferencesPermissionEnforcement
		DenyServiceExternalIPs`)
	unsupportedPlugins = map[string]string{
		"AlwaysDeny":         "the server could not create its own objects",
		"EventRateLimit":     "it needs --admission-control-config-file",
		"ImagePolicyWebhook": "it needs --admission-control-config-file",
	}
)

// admissionFlags select and configure the admission plugins.
type admissionFlags struct {
	enable, disable, only *[]string
	notReady, unreachable int64
	nodePorts             utilnet.PortRange
	garbageCollector      bool
	maxTokenExpiration    time.Duration

	on map[string]bool // by upstream name; set by check
}

func (f *admissionFlags) declare(o options) {
	f.enable = o.list("enable-admission-plugins", "plugins to add to the default ones: "+strings.Join(optionalPlugins, ", "))
	f.disable = o.list("disable-admission-plugins", "default plugins to turn off: "+strings.Join(defaultPlugins, ", "))
	f.only = o.list("admission-control", "the complete list of plugins, instead of the two flags that change the default list")
	o.Int64Var(&f.notReady, "default-not-ready-toleration-seconds", 300, "how long pods tolerate a node that is not ready by default")
	o.Int64Var(&f.unreachable, "default-unreachable-toleration-seconds", 300, "how long pods tolerate an unreachable node by default")
	o.Var(&f.nodePorts, "service-node-port-range", "the range of node ports; the default is 30000-32767")
	o.BoolVar(&f.garbageCollector, "enable-garbage-collector", true, "if false, deletes ignore their propagation policy")
	o.DurationVar(&f.maxTokenExpiration, "service-account-max-token-expiration", 0, "the longest lifetime of a service account token, at least 1h")
}

// check determines which plugins are enabled.
func (f *admissionFlags) check(gates map[string]bool) error {
	if d := f.maxTokenExpiration; d != 0 && d < time.Hour {
		return fmt.Errorf("--service-account-max-token-expiration: %s, want at least 1h", d)
	}
	for flag, names := range map[string][]string{"enable-admission-plugins": *f.enable, "disable-admission-plugins": *f.disable, "admission-control": *f.only} {
		for _, name := range names {
			switch reason := unsupportedPlugins[name]; {
			case reason != "" && flag != "disable-admission-plugins":
				return fmt.Errorf("--%s: %s is not supported: %s", flag, name, reason)
			case reason == "" && !slices.Contains(defaultPlugins, name) && !slices.Contains(optionalPlugins, name):
				return fmt.Errorf("--%s: plugin %q is unknown: want one of %s", flag, name,
					strings.Join(slices.Sorted(slices.Values(slices.Concat(defaultPlugins, optionalPlugins))), ", "))
			}
		}
	}
	names := slices.Concat(defaultPlugins, *f.enable)
	if len(*f.only) > 0 {
		if len(*f.enable)+len(*f.disable) > 0 {
			return errors.New("--admission-control excludes --enable-admission-plugins and --disable-admission-plugins")
		}
		names = *f.only
	}
	f.on = map[string]bool{}
	for _, name := range names {
		f.on[name] = true
	}
	for _, name := range *f.disable {
		if slices.Contains(*f.enable, name) {
			return fmt.Errorf("%s is in both --enable-admission-plugins and --disable-admission-plugins: want it in one", name)
		}
		delete(f.on, name)
	}
	for plugin, gate := range map[string]string{"MutatingAdmissionPolicy": "MutatingAdmissionPolicy", "PodTopologyLabels": "PodTopologyLabelsAdmission"} {
		f.on[plugin] = f.on[plugin] && gates[gate]
	}
	return nil
}

// apply makes the cluster run exactly the plugins that are on. It needs the final AuthorizerFrom.
func (f *admissionFlags) apply(c *keelson.Config) {
	if !f.on["ServiceAccount"] {
		c.Without |= keelson.ServiceAccounts
	}
	adjust(c, func(cfg *apiserver.Config) {
		var authorizer authz.Authorizer
		newAuthorizer, library := cfg.AuthorizerFrom, cfg.AdmissionFrom
		cfg.AuthorizerFrom = func(self client.Client) authz.Authorizer {
			authorizer = newAuthorizer(self)
			return authorizer
		}
		cfg.AdmissionFrom = func(self client.Client) []admission.Plugin {
			return f.chain(library(self), self, authorizer, c.Without&keelson.Controllers == 0)
		}
	})
}

// chain rewrites the library's chain. The library merges some upstream plugins into one, which are split here, and has
// plugins for work that upstream does in its storage layer, which always stay.
func (f *admissionFlags) chain(library []admission.Plugin, self client.Client, authorizer authz.Authorizer, controllers bool) []admission.Plugin {
	var chain []admission.Plugin
	add := func(name string, p admission.Plugin) {
		if f.on[name] {
			chain = append(chain, p)
		}
	}
	addNamed := func(all ...admission.Plugin) {
		for _, p := range all {
			add(p.Name, p)
		}
	}
	addNamed(plugins.NamespaceAutoProvision(self))
	for _, p := range library {
		mutating, validating := admission.Plugin{Name: p.Name, Mutate: p.Mutate}, admission.Plugin{Name: p.Name, Validate: p.Validate}
		switch p.Name {
		case "TaintNodesByCondition", "StorageObjectInUseProtection", "TokenVolume": // added below, with or without controllers
		case "ServiceAccount":
			if !controllers {
				addNamed(plugins.ServiceAccountExists(self))
			}
			addNamed(p)
			add(p.Name, builtin.TokenVolume(self))
		case "TopologyLabels":
			add("PodTopologyLabels", p)
		case "DefaultTolerations":
			addNamed(plugins.DefaultTolerationSeconds(p, f.notReady, f.unreachable))
		case "DefaultClass":
			add("DefaultStorageClass", restrict(p, kind.PersistentVolumeClaim.Kind(), ""))
			add("DefaultIngressClass", restrict(p, kind.Ingress.Kind(), ""))
		case "CertificateRequester":
			chain = append(chain, mutating)
			add("CertificateSubjectRestriction", validating)
		case "NodePorts":
			if r := f.nodePorts; r.Size > 0 {
				p = kubernetes.AllocateLast(builtin.NodePorts(builtin.PortRange{First: int32(r.Base), Last: int32(r.Base + r.Size - 1)}, self))
			}
			chain = append(chain, p)
		case "AdmissionPolicies":
			addNamed(plugins.NamespaceExists(self), plugins.LimitPodHardAntiAffinityTopology(), builtin.TaintNewNodes(), plugins.AlwaysPullImages(),
				plugins.PodNodeSelector(self), plugins.PodTolerationRestriction(self), plugins.ExtendedResourceToleration(), builtin.ProtectVolumes(),
				plugins.OwnerReferencesPermissionEnforcement(authorizer), plugins.DenyServiceExternalIPs(),
				plugins.NodeDeclaredFeatureValidator(self))
			if !controllers { // no built-in controller removes its finalizer
				addNamed(plugins.PodGroupProtection())
			}
			add("MutatingAdmissionPolicy", policyquirk.Enable(mutating))
			add("ValidatingAdmissionPolicy", validating)
		case "AdmissionWebhooks":
			add("MutatingAdmissionWebhook", mutating)
			add("ValidatingAdmissionWebhook", validating)
		case "RBACEscalation":
			chain = append(chain, guard.Escalation(authz.NewRBAC(self), authorizer))
		case "NodeRestriction":
			addNamed(guard.NodeRestriction(self, authorizer))
		case "CertificateSigners":
			p = guard.Signers(authorizer)
			add("CertificateApproval", restrict(p, kind.CertificateSigningRequest.Kind(), "approval"))
			add("CertificateSigning", restrict(p, kind.CertificateSigningRequest.Kind(), "status"))
			add("ClusterTrustBundleAttest", restrict(p, kind.ClusterTrustBundle.Kind(), ""))
			chain = append(chain, restrict(p, kind.PodCertificateRequest.Kind(), "status"))
		default:
			if f.on[p.Name] || (!slices.Contains(defaultPlugins, p.Name) && !slices.Contains(optionalPlugins, p.Name)) {
				chain = append(chain, p)
			}
		}
	}
	if !controllers {
		chain = append(chain, plugins.NoRoleAggregation())
	}
	if !f.garbageCollector {
		chain = append(chain, plugins.NoGarbageCollector())
	}
	if f.maxTokenExpiration > 0 {
		chain = append(chain, plugins.MaxTokenExpiration(f.maxTokenExpiration))
	}
	for i, p := range chain {
		if p.Name != "AdmissionPolicies" && p.Name != "AdmissionWebhooks" { // these match requests by version
			chain[i] = apis.InStoredVersion(p)
		}
	}
	return append(chain, plugins.IPAddresses(self))
}

// restrict limits a plugin to one resource and subresource.
func restrict(p admission.Plugin, k *kind.Kind, subresource string) admission.Plugin {
	for _, step := range []*func(context.Context, *admission.Request) error{&p.Mutate, &p.Validate} {
		if run := *step; run != nil {
			*step = func(ctx context.Context, r *admission.Request) error {
				if !r.Kind.Is(k) || r.Subresource != subresource {
					return nil
				}
				return run(ctx, r)
			}
		}
	}
	return p
}
