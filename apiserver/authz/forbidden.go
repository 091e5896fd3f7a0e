package authz

import (
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Forbidden returns the 403 status for a request that is not authorized. As in kube-apiserver, it quotes no HTML from the request.
func Forbidden(a Attributes, reason string) error {
	what := fmt.Sprintf("path %q", a.Path)
	if a.Resource != "" {
		resource, where := a.Resource, "at the cluster scope"
		if a.Subresource != "" {
			resource += "/" + a.Subresource
		}
		if a.Namespace != "" {
			where = fmt.Sprintf("in the namespace %q", a.Namespace)
		}
		what = fmt.Sprintf("resource %q in API group %q %s", resource, a.Group, where)
	}
	why := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(fmt.Sprintf("User %q cannot %s %s", a.User.Name, a.Verb, what))
	if reason != "" {
		why += ": " + reason
	}
	return apierrors.NewForbidden(schema.GroupResource{Group: a.Group, Resource: a.Resource}, a.Name, errors.New(why))
}
