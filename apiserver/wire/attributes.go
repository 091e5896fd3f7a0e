package wire

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
)

// requested returns the attributes of any request.
func requested(r *http.Request, segments []string, user authn.User) authz.Attributes {
	if p, ok := parseResource(segments); ok {
		return p.wanted(r.Method, r.URL.Query(), user)
	}
	return authz.Attributes{User: user, Verb: strings.ToLower(r.Method), Path: cmp.Or(r.URL.Path, "/")} // an empty path would mean a resource
}

// wanted returns the attributes of a request for a resource, which need not exist. They are those of kube-apiserver's RequestInfo.
func (p *resourcePath) wanted(method string, q url.Values, user authn.User) authz.Attributes {
	if p.watch {
		return p.attributes(user, "watch")
	}
	a := p.attributes(user, verbOf(method, q, p.name == ""))
	if a.Verb != "list" && a.Verb != "watch" && a.Verb != "deletecollection" {
		return a
	}
	byLabel, labelErr := labels.Parse(q.Get("labelSelector"))
	if labelErr == nil {
		a.Labels, _ = byLabel.Requirements()
	}
	byField, err := fields.ParseSelector(q.Get("fieldSelector"))
	if err != nil || byField.Empty() {
		return a
	}
	a.Fields = byField.Requirements()
	name, ok := byField.RequiresExactMatch("metadata.name")
	selectsName := ok && a.Verb != "deletecollection" && len(content.IsPathSegmentName(name)) == 0
	if selectsName && labelErr == nil && metav1.Convert_url_Values_To_v1_ListOptions(&q, &metav1.ListOptions{}, nil) == nil {
		a.Name = name
	}
	return a
}

// attributes returns the attributes of a verb on the path, without selectors.
func (p *resourcePath) attributes(user authn.User, verb string) authz.Attributes {
	a := authz.Attributes{User: user, Verb: verb, Group: p.group, Version: p.version, Resource: p.resource, Namespace: p.namespace, Name: p.name}
	a.Subresource, _, _ = strings.Cut(p.subresource, "/")
	if p.resource == "namespaces" && p.namespace == "" { // A RoleBinding in a namespace applies to the Namespace itself.
		a.Namespace = p.name
	}
	return a
}

// verbOf returns the verb of an HTTP method. It is empty for methods such as OPTIONS, which only a wildcard allows.
func verbOf(method string, q url.Values, collection bool) string {
	switch method {
	case http.MethodPost:
		return "create"
	case http.MethodPut:
		return "update"
	case http.MethodPatch:
		return "patch"
	case http.MethodDelete:
		if collection {
			return "deletecollection"
		}
		return "delete"
	case http.MethodGet, http.MethodHead:
		switch watch := q["watch"]; {
		case !collection:
			return "get"
		case len(watch) > 0 && isTrue(watch[0]):
			return "watch"
		}
		return "list"
	}
	return ""
}
