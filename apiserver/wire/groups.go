package wire

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// group is an API group with its versions, the preferred one first.
type group struct {
	name     string
	priority int32 // its place among the groups, highest first
	versions []groupVersion
}

type groupVersion struct {
	version   string
	priority  int32                // its place in the group, highest first
	resources []metav1.APIResource // subresources are named resource/subresource
	custom    map[string]bool      // which resources a CRD defines
	stale     bool                 // whoever serves it does not answer
}

// compareGroups puts groups into the order of kube-apiserver: kubectl takes a short name from the first group that has it.
func compareGroups(a, b group) int {
	if (a.name == "") != (b.name == "") {
		return cmp.Compare(len(a.name), len(b.name))
	}
	return cmp.Or(cmp.Compare(b.priority, a.priority), strings.Compare(a.name, b.name))
}

// withDelegates puts versions that others serve among the groups, in the place of those of this server.
func withDelegates(groups []group, delegates []Delegate) []group {
	for _, d := range delegates {
		i := slices.IndexFunc(groups, func(g group) bool { return g.name == d.Group })
		if i < 0 {
			i = len(groups)
			groups = append(groups, group{name: d.Group})
		}
		g := &groups[i]
		if d.Fallback && slices.ContainsFunc(g.versions, func(v groupVersion) bool { return v.version == d.Version }) {
			continue
		}
		g.priority = max(g.priority, d.GroupPriority)
		g.versions = append(slices.DeleteFunc(g.versions, func(v groupVersion) bool { return v.version == d.Version }),
			groupVersion{version: d.Version, priority: d.VersionPriority, resources: d.Resources, stale: d.Resources == nil})
		slices.SortStableFunc(g.versions, func(a, b groupVersion) int {
			return cmp.Or(cmp.Compare(b.priority, a.priority), kind.CompareVersions(a.version, b.version))
		})
	}
	slices.SortFunc(groups, compareGroups)
	return groups
}

// The verbs of objects, of custom resources, and of those whose definition is being deleted, in the order that upstream gives them.
var (
	objectVerbs = metav1.Verbs{"create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"}
	customVerbs = metav1.Verbs{"delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"}
	endingVerbs = metav1.Verbs{"delete", "deletecollection", "get", "list", "watch"}
)

// groupsOf makes what discovery tells about kinds and reviews.
func groupsOf(kinds []*kind.Kind, more map[schema.GroupResource]review) []group {
	versions := map[string]map[string][]metav1.APIResource{}
	add := func(group, version string, r metav1.APIResource) {
		if versions[group] == nil {
			versions[group] = map[string][]metav1.APIResource{}
		}
		versions[group][version] = append(versions[group][version], r)
	}
	custom := map[schema.GroupVersion]map[string]bool{}
	for _, k := range kinds {
		if k.Custom != nil && k.Custom.Unlisted {
			continue
		}
		for _, r := range resourcesOf(k) {
			add(k.Group, k.Version, r)
		}
		if gv := k.GroupVersionKind().GroupVersion(); k.Custom != nil {
			if custom[gv] == nil {
				custom[gv] = map[string]bool{}
			}
			custom[gv][k.Plural] = true
		}
	}
	for gr, rev := range more {
		add(gr.Group, "v1", metav1.APIResource{
			Name: gr.Resource, SingularName: strings.TrimSuffix(gr.Resource, "s"), Kind: rev.name, Namespaced: rev.local, Verbs: metav1.Verbs{"create"},
		})
	}
	groups := []group{}
	for name, of := range versions {
		g := group{name: name}
		for _, version := range slices.SortedFunc(maps.Keys(of), kind.CompareVersions) {
			slices.SortStableFunc(of[version], func(a, b metav1.APIResource) int { // subresources stay in their order
				x, _, _ := strings.Cut(a.Name, "/")
				y, _, _ := strings.Cut(b.Name, "/")
				return strings.Compare(x, y)
			})
			gv := schema.GroupVersion{Group: name, Version: version}
			v := groupVersion{version: version, resources: of[version], custom: custom[gv]}
			g.priority, v.priority, _ = Priorities(gv)
			g.versions = append(g.versions, v)
		}
		groups = append(groups, g)
	}
	slices.SortFunc(groups, compareGroups)
	return groups
}

// resourcesOf are a kind and its subresources.
func resourcesOf(k *kind.Kind) []metav1.APIResource {
	stored := k.Stored()
	verbs, subresources := objectVerbs, k.SubresourceNames()
	if !k.IsDynamic() {
		slices.Sort(subresources)
	}
	switch {
	case k.Terminating:
		verbs = endingVerbs
	case k.IsDynamic():
		verbs = customVerbs
	case k.Verbs != nil:
		verbs = slices.Sorted(slices.Values(k.Verbs))
	}
	hash := ""
	if k.Serves("delete") { // else nothing of it is stored
		hash = storageVersionHash(stored.Group, stored.Version, stored.Name)
	}
	out := []metav1.APIResource{{
		Name: k.Plural, SingularName: k.Singular, Namespaced: k.Namespaced, Kind: k.Name, Verbs: verbs,
		ShortNames: k.ShortNames, Categories: k.Categories, StorageVersionHash: hash,
	}}
	for _, s := range subresources {
		r := metav1.APIResource{Name: k.Plural + "/" + s, Namespaced: k.Namespaced, Kind: k.Name, Verbs: subresourceVerbs(s)}
		if h, ok := k.Handlers[s]; ok {
			r.Verbs = handlerVerbs(h)
		} else if sent := k.Sent(s); sent != k {
			r.Kind, r.Group, r.Version = sent.Name, sent.Group, sent.Version
			if sent.Group == k.Group && sent.Version == k.Version {
				r.Group, r.Version = "", ""
			}
		} else if options := k.ConnectOptions(s); options != "" && s != "log" {
			r.Kind = options
		}
		out = append(out, r)
	}
	return out
}

// storageVersionHash tells clients whether the version that objects are stored in has changed, as kube-apiserver computes it.
func storageVersionHash(group, version, name string) string {
	sum := sha256.Sum256([]byte(group + "/" + version + "/" + name))
	return base64.StdEncoding.EncodeToString(sum[:8])
}

// subresourceVerbs are the verbs of a subresource, from its methods.
func subresourceVerbs(subresource string) metav1.Verbs {
	verbs := metav1.Verbs{}
	for _, m := range kind.SubresourceMethods(subresource) {
		switch m {
		case http.MethodGet:
			verbs = append(verbs, "get")
		case http.MethodPost:
			verbs = append(verbs, "create")
		case http.MethodPut:
			verbs = append(verbs, "update")
		case http.MethodPatch:
			verbs = append(verbs, "patch")
		case http.MethodDelete:
			verbs = append(verbs, "delete")
		}
	}
	slices.Sort(verbs)
	return verbs
}

func handlerVerbs(h kind.Handler) (verbs metav1.Verbs) {
	if h.Post != nil {
		verbs = append(verbs, "create")
	}
	if h.Get != nil {
		verbs = append(verbs, "get")
	}
	return verbs
}

func (g group) describe() metav1.APIGroup {
	out := metav1.APIGroup{Name: g.name}
	for _, v := range g.versions {
		out.Versions = append(out.Versions, metav1.GroupVersionForDiscovery{GroupVersion: g.name + "/" + v.version, Version: v.version})
	}
	out.PreferredVersion = out.Versions[0]
	return out
}
