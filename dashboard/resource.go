package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	apidiscoveryv2 "k8s.io/api/apidiscovery/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const membersResource = "members.keelson.dev"

// resource is a kind that can be listed, in the version that the API server prefers.
type resource struct {
	Group, Version, Plural, Kind string
	Namespaced                   bool

	watchable    bool
	subresources []string
	check        *HealthCheck // may be nil
}

// Name returns the name that kubectl accepts, such as deployments.apps.
func (r *resource) Name() string {
	return schema.GroupResource{Group: r.Group, Resource: r.Plural}.String()
}

// Title returns the plural with the capitals of the kind, such as NetworkPolicies.
func (r *resource) Title() string {
	n := 0
	for n < min(len(r.Kind), len(r.Plural)) && strings.EqualFold(r.Kind[n:n+1], r.Plural[n:n+1]) {
		n++
	}
	return r.Kind[:n] + r.Plural[n:]
}

// custom reports whether the kind is an application's, and not Kubernetes' or Keelson's.
func (r *resource) custom() bool {
	builtin := slices.Contains([]string{"", "apps", "autoscaling", "batch", "policy", "keelson.dev"}, r.Group)
	return !builtin && (!strings.HasSuffix(r.Group, ".k8s.io") || r.Group == "gateway.networking.k8s.io" || r.Group == "snapshot.storage.k8s.io")
}

func (r *resource) builtin() bool { return !r.custom() }

// stored reports whether the objects are stored and lasting. Events and Leases are too numerous and change too often for pages that
// read every kind.
func (r *resource) stored() bool {
	return r.watchable && (r.custom() || (r.Plural != "events" && r.Plural != "leases")) && r.Name() != membersResource
}

func (r *resource) has(subresource string) bool { return slices.Contains(r.subresources, subresource) }

// path returns the API path of an object, or of a collection if name is empty.
func (r *resource) path(namespace, name string) string {
	path := "/apis/" + r.Group + "/" + r.Version
	if r.Group == "" {
		path = "/api/" + r.Version
	}
	if r.Namespaced && namespace != "" {
		path += "/namespaces/" + url.PathEscape(namespace)
	}
	if path += "/" + r.Plural; name != "" {
		path += "/" + url.PathEscape(name)
	}
	return path
}

type resources []*resource

func (v *viewer) discover(ctx context.Context) (resources, error) {
	var all resources
	for _, path := range []string{"/api", "/apis"} {
		var groups apidiscoveryv2.APIGroupDiscoveryList
		if err := v.getAs(ctx, path, mediaJSON+";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList", &groups); err != nil {
			return nil, err
		}
		for _, group := range groups.Items {
			seen := map[string]bool{}
			for _, version := range group.Versions { // the preferred one is first
				for _, found := range version.Resources {
					if seen[found.Resource] || found.ResponseKind == nil || !slices.Contains(found.Verbs, "list") {
						continue
					}
					seen[found.Resource] = true
					r := &resource{
						Group: group.Name, Version: version.Version, Plural: found.Resource, Kind: found.ResponseKind.Kind,
						Namespaced: found.Scope == apidiscoveryv2.ScopeNamespace, watchable: slices.Contains(found.Verbs, "watch"),
					}
					for _, sub := range found.Subresources {
						r.subresources = append(r.subresources, sub.Subresource)
					}
					v.addCheck(r)
					all = append(all, r)
				}
			}
		}
	}
	return all, nil
}

// addCheck gives a resource the application's health check, and the version that the check reads.
func (v *viewer) addCheck(r *resource) {
	for i, c := range v.checks {
		if c.kind.Group == r.Group && c.kind.Plural == r.Plural {
			r.check, r.Version = &v.checks[i], c.kind.Version
		}
	}
}

func (all resources) find(match func(*resource) bool) *resource {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return nil
}

func (all resources) filter(match func(*resource) bool) resources {
	return slices.DeleteFunc(slices.Clone(all), func(r *resource) bool { return !match(r) })
}

func (all resources) byName(name string) *resource {
	return all.find(func(r *resource) bool { return r.Name() == name })
}

func (all resources) byKind(apiVersion, kind string) *resource {
	group := schema.FromAPIVersionAndKind(apiVersion, kind).Group
	return all.find(func(r *resource) bool { return r.Kind == kind && r.Group == group })
}

// named returns the resources with these names that are served, in the order given.
func (all resources) named(names ...string) (found resources) {
	for _, name := range names {
		if r := all.byName(name); r != nil {
			found = append(found, r)
		}
	}
	return found
}

type resourceGroup struct {
	Title     string
	Resources resources
	Collapsed bool
}

// Has reports whether a resource is in the group.
func (g resourceGroup) Has(r *resource) bool { return slices.Contains(g.Resources, r) }

// maxExpandedKinds is the most custom kinds that the sidebar shows above the built-in ones.
const maxExpandedKinds = 12

// navigation returns the sidebar: the application's kinds, then the commonly used built-in ones. The many kinds of installed operators
// come last instead, in collapsed groups.
func navigation(all resources) []resourceGroup {
	group := func(title string, names ...string) resourceGroup {
		return resourceGroup{Title: title, Resources: all.named(names...)}
	}
	builtin := slices.DeleteFunc([]resourceGroup{
		group("Workloads", "pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch"),
		group("Network", "services", "ingresses.networking.k8s.io"),
		group("Config and storage", "configmaps", "secrets", "persistentvolumeclaims"),
		group("Cluster", "nodes", membersResource, "namespaces", "events"),
	}, func(g resourceGroup) bool { return len(g.Resources) == 0 })
	custom := all.filter((*resource).custom)
	groups := byGroup(custom)
	if len(custom) <= maxExpandedKinds {
		return append(groups, builtin...)
	}
	for i := range groups {
		groups[i].Collapsed = true
	}
	return append(builtin, groups...)
}

func byGroup(all resources) (groups []resourceGroup) {
	for _, r := range slices.SortedFunc(slices.Values(all), func(a, b *resource) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Plural, b.Plural))
	}) {
		if title := cmp.Or(r.Group, "core"); len(groups) == 0 || groups[len(groups)-1].Title != title {
			groups = append(groups, resourceGroup{Title: title})
		}
		last := &groups[len(groups)-1]
		last.Resources = append(last.Resources, r)
	}
	return groups
}

// namespaces returns suggestions for the namespace filter; none if the viewer cannot list them.
func (v *viewer) namespaces(ctx context.Context) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	t, err := v.readTable(ctx, "/api/v1/namespaces?limit=500", nil)
	if err != nil {
		return nil
	}
	for _, r := range t.rows {
		names = append(names, r.name)
	}
	return names
}

// checkNamespace fails if the namespace is known not to exist. A viewer who cannot read it may still read its objects.
func (v *viewer) checkNamespace(ctx context.Context, name string) error {
	if name == "" || v.resources.byName("namespaces") == nil {
		return nil
	}
	if err := v.get(ctx, "/api/v1/namespaces/"+url.PathEscape(name), &struct{}{}); !apierrors.IsNotFound(err) {
		return nil
	}
	return statusError(http.StatusNotFound, fmt.Sprintf("The namespace %q does not exist. Choose another at the top.", name))
}
