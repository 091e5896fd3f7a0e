package wire

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// The modes of constrained impersonation (KEP-5284). A sender needs the verb impersonate:MODE for the identity, and the verb
// impersonate-on:MODE:VERB for the request.
const (
	modeAssociatedNode = "associated-node" // the node to which the token of a ServiceAccount is bound
	modeArbitraryNode  = "arbitrary-node"
	modeServiceAccount = "serviceaccount"
	modeUserInfo       = "user-info"

	unconstrained = "" // the verb impersonate, which allows any request
)

// impersonate returns the user that the request acts as: its sender, unless it has impersonation headers. The first mode that allows it decides.
func (h *Handler) impersonate(w *response, r *http.Request, segments []string, sender authn.User) (authn.User, error) {
	user := impersonated(r.Header)
	if user.Name == "" {
		if len(user.Groups) > 0 || user.UID != "" || len(user.Extra) > 0 {
			return sender, apierrors.NewBadRequest("Impersonate-User is required to impersonate groups, a uid or extra values")
		}
		return sender, nil
	}
	modes := []string{unconstrained}
	on, set := h.cfg.FeatureGates["ConstrainedImpersonation"]
	// A transaction, a fence and an explanation need more permissions than the request's attributes show.
	mayConstrain := (on || !set) &&
		r.URL.Path != wellknown.TransactionPath && r.Header.Get(wellknown.FenceHeader) == "" && !r.URL.Query().Has("explain")
	if mayConstrain {
		modes = append(constrainedModes(sender, user), unconstrained)
	}
	request := requested(r, segments, sender)
	var first error
	for _, mode := range modes {
		err := h.mayImpersonate(r.Context(), mode, request, user)
		if err == nil {
			if mode != unconstrained {
				w.record.Constrained("impersonate:" + mode)
			}
			return withImpliedGroups(user, mode), nil
		}
		first = cmp.Or(first, err)
	}
	return sender, first
}

// impersonated reads the impersonation headers.
func impersonated(header http.Header) authn.User {
	user := authn.User{Name: header.Get("Impersonate-User"), UID: header.Get("Impersonate-Uid"), Groups: header.Values("Impersonate-Group")}
	for name, values := range header {
		key, ok := strings.CutPrefix(name, "Impersonate-Extra-")
		if !ok {
			continue
		}
		key = strings.ToLower(key)
		if decoded, err := url.PathUnescape(key); err == nil {
			key = decoded // a header's name cannot contain a slash
		}
		if user.Extra == nil {
			user.Extra = map[string][]string{}
		}
		user.Extra[key] = append(user.Extra[key], values...)
	}
	return user
}

// constrainedModes returns the modes that apply to a user, the narrowest first.
func constrainedModes(sender, user authn.User) []string {
	node, isNode := nodeOf(user.Name)
	_, _, isAccount := accountOf(user.Name)
	switch {
	case !isNode && !isAccount:
		if !plainIdentity(user) {
			return nil
		}
		return []string{modeUserInfo}
	case user.UID != "" || len(user.Groups) > 0 || len(user.Extra) > 0:
		return nil
	case isAccount:
		return []string{modeServiceAccount}
	}
	if _, _, ok := accountOf(sender.Name); ok && slices.Equal(sender.Extra[authn.ExtraNodeName], []string{node}) {
		return []string{modeAssociatedNode, modeArbitraryNode}
	}
	return []string{modeArbitraryNode}
}

// plainIdentity reports whether constrained impersonation accepts a user's groups and extra values.
func plainIdentity(user authn.User) bool {
	for key, values := range user.Extra {
		if key != strings.ToLower(key) || len(validation.IsDomainPrefixedPath(nil, key)) > 0 || slices.Contains(values, "") {
			return false
		}
	}
	return !user.In("") && !user.In(authn.GroupMasters)
}

// mayImpersonate returns an error unless the request's sender may send it as user in one mode.
func (h *Handler) mayImpersonate(ctx context.Context, mode string, request authz.Attributes, user authn.User) error {
	if mode == modeAssociatedNode { // The permission is the same on all nodes, so the authorizer does not see which one it is.
		request.User.Extra = map[string][]string{"authentication.kubernetes.io/associated-node-keys": slices.Sorted(maps.Keys(request.User.Extra))}
	}
	verb, group := "impersonate", ""
	if mode != unconstrained {
		verb, group = verb+":"+mode, authenticationv1.GroupName
		request.Verb = "impersonate-on:" + mode + ":" + request.Verb
		if err := h.allowed(ctx, request); err != nil {
			return err
		}
	}
	name := authz.Attributes{Group: group, Resource: "users", Name: user.Name}
	if namespace, account, ok := accountOf(user.Name); ok {
		name.Resource, name.Namespace, name.Name = "serviceaccounts", namespace, account
	}
	switch mode {
	case modeAssociatedNode:
		name.Resource, name.Name = "nodes", "*"
	case modeArbitraryNode:
		name.Resource = "nodes"
		name.Name, _ = nodeOf(user.Name)
	}
	parts := []authz.Attributes{name}
	if user.UID != "" {
		parts = append(parts, authz.Attributes{Group: authenticationv1.GroupName, Resource: "uids", Name: user.UID})
	}
	for _, g := range user.Groups {
		parts = append(parts, authz.Attributes{Group: group, Resource: "groups", Name: g})
	}
	for key, values := range user.Extra {
		for _, v := range values {
			parts = append(parts, authz.Attributes{Group: authenticationv1.GroupName, Resource: "userextras", Subresource: key, Name: v})
		}
	}
	for _, a := range parts {
		a.User, a.Verb, a.Version = request.User, verb, "v1"
		if err := h.allowed(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// withImpliedGroups adds the groups that follow from an impersonated user's name.
func withImpliedGroups(user authn.User, mode string) authn.User {
	user.Groups = slices.Clone(user.Groups)
	if namespace, _, ok := accountOf(user.Name); ok && len(user.Groups) == 0 {
		user.Groups = authn.AccountGroups(namespace)
	}
	if mode == modeAssociatedNode || mode == modeArbitraryNode {
		user.Groups = []string{authn.GroupNodes}
	}
	if user.In(authn.GroupUnauthenticated) {
		return user
	}
	if user.Name == authn.UserAnonymous {
		user.Groups = append(user.Groups, authn.GroupUnauthenticated)
	}
	return authn.Authenticated(user)
}

// accountOf returns the ServiceAccount that a user name stands for.
func accountOf(user string) (namespace, name string, ok bool) {
	account, ok := strings.CutPrefix(user, "system:serviceaccount:")
	namespace, name, _ = strings.Cut(account, ":")
	return namespace, name, ok && len(content.IsDNS1123Label(namespace)) == 0 && len(content.IsDNS1123Subdomain(name)) == 0
}

// nodeOf returns the node that a user name stands for.
func nodeOf(user string) (name string, ok bool) {
	name, ok = authz.NodeOf(authn.User{Name: user, Groups: []string{authn.GroupNodes}})
	return name, ok && len(content.IsDNS1123Subdomain(name)) == 0
}
