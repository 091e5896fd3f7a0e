package authz

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	nodeUserPrefix = "system:node:"
	nodeRole       = "system:node"
)

// NodeOf is the node whose agent a user is: system:node:NAME of the group system:nodes.
func NodeOf(user authn.User) (string, bool) {
	name, ok := strings.CutPrefix(user.Name, nodeUserPrefix)
	return name, ok && user.In(authn.GroupNodes)
}

// Nodes is kube-apiserver's Node authorizer. It lets an agent read the Secrets, ConfigMaps, claims, volumes and ServiceAccounts
// that the pods of its node use, and those pods; all else it allows by the rules of the role system:node. It has no opinion on others, and
// refuses nothing: what RBAC grants a node comes on top. What an agent writes is for guard.NodeRestriction to look at, without which one
// node can change another.
type Nodes struct {
	mirror *client.Mirror
	graph  graph
	rules  []rbacv1.PolicyRule
}

// NewNodes is for the authorizer of the server that c belongs to, as NewRBAC.
func NewNodes(c client.Client) *Nodes {
	n := &Nodes{}
	for _, d := range Bootstrap() {
		if r, ok := d.Object.(*rbacv1.ClusterRole); ok && r.Name == nodeRole {
			n.rules = r.Rules
		}
	}
	n.mirror = client.NewMirror(c, n.graph.clear, n.graph.apply, kind.Pod.Kind(), kind.PersistentVolume.Kind(),
		kind.VolumeAttachment.Kind(), kind.ResourceSlice.Kind(), kind.PodCertificateRequest.Kind())
	return n
}

// Rules implements RuleLister: those of a node can't be listed.
func (n *Nodes) Rules(_ context.Context, user authn.User, _ string) (Rules, error) {
	if _, ok := NodeOf(user); ok {
		return Rules{Incomplete: true}, errors.New("node authorizer does not support user rule resolution")
	}
	return Rules{}, nil
}

// Authorize decides. The reasons are kube-apiserver's.
func (n *Nodes) Authorize(ctx context.Context, a Attributes) (Decision, error) {
	node, ok := NodeOf(a.User)
	if !ok {
		return Decision{}, nil
	}
	if node == "" {
		return because("unknown node for user %q", a.User.Name), nil
	}
	if a.Path == "" {
		if d, ok, err := n.resource(ctx, node, &a); ok {
			return d, err
		}
	}
	for i := range n.rules {
		if Allows(&n.rules[i], &a) {
			return Decision{Allowed: true}, nil
		}
	}
	return Decision{}, nil
}

// resource decides about the resources of which a node gets a part only; ok is false for others.
func (n *Nodes) resource(ctx context.Context, node string, a *Attributes) (d Decision, ok bool, err error) {
	switch a.Group {
	case "":
		switch a.Resource {
		case "secrets":
			d, err = n.read(ctx, node, aSecret, a)
		case "configmaps":
			d, err = n.read(ctx, node, aConfigMap, a)
		case "persistentvolumeclaims":
			if a.Subresource == "status" {
				d, err = n.status(ctx, node, a)
			} else {
				d, err = n.get(ctx, node, aClaim, a)
			}
		case "persistentvolumes":
			d, err = n.get(ctx, node, aVolume, a)
		case "serviceaccounts":
			d, err = n.account(ctx, node, a)
		case "nodes":
			d = ownNode(node, a)
		case "pods":
			d, err = n.pod(ctx, node, a)
		case "namespaces":
			return n.namespace(ctx, node, *a)
		default:
			return d, false, nil
		}
	case "resource.k8s.io":
		switch a.Resource {
		case "resourceclaims":
			d, err = n.get(ctx, node, aResourceClaim, a)
		case "resourceslices":
			d, err = n.slice(ctx, node, a)
		default:
			return d, false, nil
		}
	case "storage.k8s.io":
		switch a.Resource {
		case "volumeattachments":
			d, err = n.get(ctx, node, anAttachment, a)
		case "csinodes":
			d = ownObject(node, a, "CSINode")
		default:
			return d, false, nil
		}
	case "coordination.k8s.io":
		if a.Resource != "leases" {
			return d, false, nil
		}
		if d = ownObject(node, a, "node lease"); a.Namespace != corev1.NamespaceNodeLease && isOwnVerb(a.Verb) {
			d = because("can only access leases in the %q system namespace", corev1.NamespaceNodeLease)
		}
	case "certificates.k8s.io":
		if a.Resource != "podcertificaterequests" {
			return d, false, nil
		}
		d, err = n.certificate(ctx, node, a)
	default:
		return d, false, nil
	}
	return d, true, err
}

// namespace lets a node get the namespaces of its pods, which kube-apiserver does not. A kubelet that runs pods as processes needs their
// Pod Security level.
func (n *Nodes) namespace(ctx context.Context, node string, a Attributes) (d Decision, ok bool, err error) {
	a.Namespace = "" // a request for a namespace is also in it
	d, err = n.get(ctx, node, aNamespace, &a)
	return d, d.Allowed || err != nil, err
}

func because(format string, args ...any) Decision {
	return Decision{Reason: "node: " + fmt.Sprintf(format, args...)}
}

// related allows what is about an object that the node has to do with.
func (n *Nodes) related(ctx context.Context, node string, kind what, a *Attributes) (Decision, error) {
	if a.Name == "" {
		return because("No Object name found"), nil
	}
	if err := n.mirror.Read(ctx); err != nil {
		return Decision{}, err
	}
	ok := n.graph.concerns(node, thing{kind, object{a.Namespace, a.Name}})
	n.mirror.Done()
	if !ok {
		return because("no relationship found between node '%s' and this object", node), nil
	}
	return Decision{Allowed: true}, nil
}

func (n *Nodes) read(ctx context.Context, node string, kind what, a *Attributes) (Decision, error) {
	switch {
	case a.Verb != "get" && a.Verb != "list" && a.Verb != "watch":
		return because("can only read resources of this type"), nil
	case a.Subresource != "":
		return because("cannot read subresource"), nil
	case a.Namespace == "":
		return because("can only read namespaced object of this type"), nil
	}
	return n.related(ctx, node, kind, a)
}

func (n *Nodes) get(ctx context.Context, node string, kind what, a *Attributes) (Decision, error) {
	switch {
	case a.Verb != "get":
		return because("can only get individual resources of this type"), nil
	case a.Subresource != "":
		return because("cannot get subresource"), nil
	}
	return n.related(ctx, node, kind, a)
}

func (n *Nodes) status(ctx context.Context, node string, a *Attributes) (Decision, error) {
	if a.Verb != "update" && a.Verb != "patch" {
		return because("can only get/update/patch this type"), nil
	}
	return n.related(ctx, node, aClaim, a)
}

func (n *Nodes) account(ctx context.Context, node string, a *Attributes) (Decision, error) {
	switch {
	case a.Verb == "get" && a.Subresource == "":
		return n.read(ctx, node, aServiceAccount, a)
	case a.Verb != "create" || a.Name == "":
		return because("can only create tokens for individual service accounts"), nil
	case a.Subresource != "token":
		return because("can only create token subresource of serviceaccount"), nil
	}
	return n.related(ctx, node, aServiceAccount, a)
}

func (n *Nodes) pod(ctx context.Context, node string, a *Attributes) (Decision, error) {
	switch a.Subresource + " " + a.Verb {
	case " get":
		return n.related(ctx, node, aPod, a)
	case " list", " watch":
		if selectsNode(node, a) {
			return Decision{Allowed: true}, nil
		}
		if a.Name != "" {
			return n.related(ctx, node, aPod, a)
		}
		return because("can only list/watch pods with spec.nodeName field selector"), nil
	case " create", " delete", "status update", "status patch", "eviction create": // which ones is for guard.NodeRestriction to see
		return Decision{Allowed: true}, nil
	}
	return Decision{}, nil
}

func (n *Nodes) slice(ctx context.Context, node string, a *Attributes) (Decision, error) {
	if a.Subresource != "" {
		return because("cannot authorize ResourceSlice subresources"), nil
	}
	switch a.Verb {
	case "create":
		return Decision{Allowed: true}, nil
	case "get", "update", "patch", "delete":
		return n.related(ctx, node, aSlice, a)
	case "watch", "list", "deletecollection":
		if selectsNode(node, a) {
			return Decision{Allowed: true}, nil
		}
		return because("can only list/watch/deletecollection resourceslices with nodeName field selector"), nil
	}
	return because("only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, deletecollection"), nil
}

func (n *Nodes) certificate(ctx context.Context, node string, a *Attributes) (Decision, error) {
	if a.Subresource != "" {
		return because("nodes may not access the status subresource of PodCertificateRequests"), nil
	}
	switch a.Verb {
	case "create":
		return Decision{Allowed: true}, nil
	case "get":
		return n.related(ctx, node, aCertificateRequest, a)
	case "list", "watch":
		if selectsNode(node, a) {
			return Decision{Allowed: true}, nil
		}
		return because("can only list/watch podcertificaterequests with nodeName field selector"), nil
	}
	return because("nodes may not %s podcertificaterequests", a.Verb), nil
}

// selectsNode reports whether a request asks for what is on the node alone.
func selectsNode(node string, a *Attributes) bool {
	for _, r := range a.Fields {
		if r.Field == "spec.nodeName" && (r.Operator == selection.Equals || r.Operator == selection.DoubleEquals) && r.Value == node {
			return true
		}
	}
	return false
}

func ownNode(node string, a *Attributes) Decision {
	switch a.Subresource + " " + a.Verb {
	case " create", " update", " patch", "status update", "status patch":
		return Decision{Allowed: true}
	case " get", " list", " watch":
		switch a.Name {
		case node:
			return Decision{Allowed: true}
		case "":
			return because("node '%s' cannot read all nodes, only its own Node object", node)
		}
		return because("node '%s' cannot read '%s', only its own Node object", node, a.Name)
	}
	return Decision{}
}

func isOwnVerb(verb string) bool {
	switch verb {
	case "get", "create", "update", "patch", "delete":
		return true
	}
	return false
}

// ownObject allows a node the object of its own name. That of one that is created isn't known yet.
func ownObject(node string, a *Attributes, what string) Decision {
	switch {
	case a.Subresource != "" && a.Resource == "csinodes":
		return because("cannot authorize CSINode subresources")
	case a.Subresource == "history":
		return because("cannot read the history of a %s", what)
	case !isOwnVerb(a.Verb):
		return because("can only get, create, update, patch, or delete a %s", what)
	case a.Verb != "create" && a.Name != node:
		return because("can only access %s with the same name as the requesting node", what)
	}
	return Decision{Allowed: true}
}
