package admissionchain

import (
	"slices"

	"github.com/keelson-dev/keelson/apiserver/admission"
)

// application is the placeholder for the application's plugins in the list order.
const application = "(Config.Admission)"

// order lists every built-in plugin. All mutating steps run in this order, and then all validating ones. The order also decides
// which of two rejections a client gets, so it follows kube-apiserver's where clients can tell.
var order = []string{
	"NamespaceLifecycle",
	"LimitRanger",
	"ServiceAccount",
	"TopologyLabels",
	"PodSecurity",
	"Priority",
	"DefaultTolerations",
	"RuntimeClass",
	"DefaultClass",
	"PersistentVolumeClaimResize",
	"PodResizeValidator",
	"DeviceAdminAccess",
	"ResourceClaimStatus",
	"CertificateRequester",
	"AppArmorWarnings",
	"MandatoryFlowConfiguration",
	"TaintNodesByCondition",
	"StorageObjectInUseProtection",
	"TokenVolume",
	"UnservedObjectProtection",

	application,
	"NetworkPolicyWarning",

	// Policies and webhooks see the changes of the plugins above.
	"AdmissionPolicies",
	"AdmissionWebhooks",

	// Permissions are checked for the object as all plugins above have left it.
	"RBACEscalation",
	"NodeRestriction",
	"AgentRestriction",
	"CertificateSigners",

	// A Service gets its addresses and ports only now, so that a webhook can change its type. Quotas count the final object.
	"ClusterIPs",
	"NodePorts",
	"ResourceQuota",
}

// New returns a chain of built-in plugins, given in any order, and the application's, which keep their order. A plugin that the table lacks
// goes first; a test rules that out.
func New(builtin, own []admission.Plugin) []admission.Plugin {
	chain := slices.Clone(builtin)
	slices.SortStableFunc(chain, func(a, b admission.Plugin) int { return position(a.Name) - position(b.Name) })
	at, _ := slices.BinarySearchFunc(chain, position(application), func(p admission.Plugin, target int) int {
		return position(p.Name) - target
	})
	return slices.Insert(chain, at, own...)
}

func position(name string) int { return slices.Index(order, name) }
