package builtin

import "github.com/keelson-dev/keelson/apiserver/kind"

// Essential returns the subset of [Kinds] that a control plane without pods can use: namespaces, events, leases, RBAC,
// ConfigMaps, Secrets, certificate signing requests and the endpoints of control planes. A binary that never calls Kinds
// does not link the validation of the others.
func Essential() []*kind.Kind {
	return updates([]*kind.Kind{
		namespaces().of(kind.Namespace),
		events().of(kind.Event),
		newEvents(),
		leases().of(kind.Lease),
		roles().of(kind.Role),
		roleBindings().of(kind.RoleBinding),
		clusterRoles().of(kind.ClusterRole),
		clusterRoleBindings().of(kind.ClusterRoleBinding),
		configMaps().of(kind.ConfigMap),
		secrets().of(kind.Secret),
		certificateSigningRequests().of(kind.CertificateSigningRequest),
		endpoints(Options{}).of(kind.Endpoints),
		endpointSlices(Options{}).of(kind.EndpointSlice),
	})
}

// ResourceQuota returns the kind ResourceQuota, which [Essential] lacks. It takes effect with [Quotas] and package
// controller/resourcequota.
func ResourceQuota() *kind.Kind {
	return updates([]*kind.Kind{resourceQuotas().of(kind.ResourceQuota)})[0]
}
