package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	discoveryv2 "k8s.io/api/apidiscovery/v2"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// apiResource is one version of a kind that the server serves. Its objects are unstructured.
type apiResource struct {
	*kind.Kind
	hasStatus bool // the status is a subresource
}

// typeName returns the name that kubectl prints, such as job.example.com.
func (r apiResource) typeName() string {
	return schema.GroupKind{Group: r.Group, Kind: strings.ToLower(r.Name)}.String()
}

// resources are in the server's order of preference.
type resources []apiResource

func (r *remote) discover(ctx context.Context) (all resources, _ error) {
	const accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
	for _, path := range []string{"/api", "/apis"} {
		var groups discoveryv2.APIGroupDiscoveryList
		if err := r.read(ctx, accept, path, &groups); err != nil {
			return nil, err
		}
		for _, group := range groups.Items {
			for _, version := range group.Versions {
				all = append(all, resourcesOf(group.Name, version)...)
			}
		}
	}
	return all, r.checkCluster(all)
}

// checkCluster rejects a cluster that the caller has not named and that serves none of the application's kinds. The default kubeconfig
// may be that of another application, in which a name such as jobs means something else.
func (r *remote) checkCluster(served resources) error {
	own := slices.DeleteFunc(slices.Clone(r.ownKinds()), func(k *kind.Kind) bool { return k == nil })
	isOwn := func(res apiResource) bool { return slices.ContainsFunc(own, res.Is) }
	if len(own) == 0 || r.namesCluster() || slices.ContainsFunc(served, isOwn) {
		return nil
	}
	return fmt.Errorf("%s does not serve %s, so it is probably another cluster; it is from the first of %s: pass --kubeconfig",
		r.config.Server, own[0], r.kubeconfigHelp())
}

func resourcesOf(group string, version discoveryv2.APIVersionDiscovery) (all resources) {
	for _, d := range version.Resources {
		if d.ResponseKind == nil { // it has only subresources
			continue
		}
		typ, err := kind.Dynamic(kind.Kind{
			Group: group, Version: version.Version, Name: d.ResponseKind.Kind, Plural: d.Resource, Singular: d.SingularResource,
			ShortNames: d.ShortNames, Categories: d.Categories, Namespaced: d.Scope == discoveryv2.ScopeNamespace,
		})
		if err != nil { // invalid names in an aggregated API must not hide the other resources
			continue
		}
		isStatus := func(s discoveryv2.APISubresourceDiscovery) bool { return s.Subresource == "status" }
		all = append(all, apiResource{typ.Kind(), slices.ContainsFunc(d.Subresources, isStatus)})
	}
	return all
}

// named returns the resource that a word names, or the resources of a category such as all. As in kubectl, a full name wins over a short
// one, a whole group over a group prefix, and then the server's order decides, in which built-in groups come first.
func (all resources) named(word string) (resources, error) {
	name, group, qualified := strings.Cut(strings.ToLower(word), ".")
	inGroup := func(r apiResource) bool { return !qualified || group == r.Group || group == r.Version+"."+r.Group }
	inLongerGroup := func(r apiResource) bool { return group != "" && strings.HasPrefix(r.Group, group) }
	hasName := func(r apiResource) bool {
		return name == r.Plural || name == r.Singular || name == strings.ToLower(r.Name)
	}
	hasShortName := func(r apiResource) bool { return slices.Contains(r.ShortNames, name) }
	for _, isIn := range []func(apiResource) bool{inGroup, inLongerGroup} {
		for _, has := range []func(apiResource) bool{hasName, hasShortName} {
			if i := slices.IndexFunc(all, func(r apiResource) bool { return has(r) && isIn(r) }); i >= 0 {
				return all[i : i+1], nil
			}
		}
	}
	var category resources
	for _, r := range all {
		isOtherVersion := func(other apiResource) bool { return other.typeName() == r.typeName() }
		if slices.Contains(r.Categories, word) && !slices.ContainsFunc(category, isOtherVersion) {
			category = append(category, r)
		}
	}
	if len(category) == 0 {
		return nil, fmt.Errorf("the server doesn't have a resource type %q%s", word, all.suggest(name, apiResource.String))
	}
	return category, nil
}

// withKind returns the resource for a manifest's apiVersion and kind.
func (all resources) withKind(gvk schema.GroupVersionKind) (apiResource, error) {
	if i := slices.IndexFunc(all, func(r apiResource) bool { return r.GroupVersionKind() == gvk }); i >= 0 {
		return all[i], nil
	}
	advice := all.suggest(gvk.Kind, func(r apiResource) string { return r.Name + " in " + r.APIVersion() })
	return apiResource{}, fmt.Errorf("the server doesn't have a kind %q in %q%s", gvk.Kind, gvk.GroupVersion(), advice)
}

// suggest returns the end of an error message, with the resources whose names resemble a word.
func (all resources) suggest(word string, describe func(apiResource) string) string {
	var similar []string
	for _, r := range all {
		names := &cobra.Command{SuggestionsMinimumDistance: min(2, len(word)/2)} // cobra exports no other way to compare words
		for _, name := range []string{r.Plural, r.Singular} {
			names.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
		}
		if word != "" && len(names.SuggestionsFor(word)) > 0 && !slices.Contains(similar, describe(r)) {
			similar = append(similar, describe(r))
		}
	}
	if len(similar) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(similar, " or ") + "?"
}
