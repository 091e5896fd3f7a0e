package systemobjects

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	manifestTask = "Manifest"

	// manifestManager is the field manager of all members and releases, so that each removes the fields that an earlier one has set.
	manifestManager = "keelson-manifest"

	// manifestLabel lets operators find the objects. It also gives the manager a field in an object that has only a name, whose
	// second apply would otherwise be a write.
	manifestLabel = "keelson.dev/manifest"
)

// Manifest holds the application's own objects, in the order in which they are applied.
type Manifest []manifestObject

type manifestObject struct {
	kind            *kind.Kind
	namespace, name string
	patch           []byte
	object          kind.Instance // patch, decoded
	custom          bool          // a CRD in the manifest defines its kind
	repeated        bool          // it replaces a different document for the same object
}

func (o manifestObject) String() string {
	return o.kind.String() + " " + path.Join(o.namespace, o.name)
}

// ParseManifest parses a manifest, and performs the checks that are possible without an API server.
func ParseManifest(kinds *kind.Set, text string) (Manifest, error) {
	if !strings.Contains(text, "\n") && slices.Contains([]string{".yaml", ".yml", ".json"}, path.Ext(text)) {
		return nil, fmt.Errorf("%q is a file name: want the file's contents, as from go:embed", text)
	}
	if _, err := kinds.DecodeManifest([]byte(text)); err != nil { // this also checks for required fields
		return nil, err
	}
	decoded, sources, err := kinds.DecodePartial([]byte(text))
	if err != nil {
		return nil, err
	}
	var m Manifest
	places := map[string]int{}
	for i, d := range decoded {
		o, err := newManifestObject(kinds, d, sources[i])
		if err != nil {
			return nil, fmt.Errorf("object %d (%s %q): %w", i+1, d.Kind.Name, d.Object.GetName(), err)
		}
		if at, ok := places[o.String()]; ok { // as with kubectl apply, the last one replaces the others
			o.repeated = m[at].repeated || !bytes.Equal(m[at].patch, o.patch)
			m[at] = o
			continue
		}
		places[o.String()] = len(m)
		m = append(m, o)
	}
	return m.sorted(), nil
}

// Join returns the objects of both manifests, which must have none in common.
func (m Manifest) Join(other Manifest) (Manifest, error) {
	for _, o := range other {
		if slices.ContainsFunc(m, func(own manifestObject) bool { return own.String() == o.String() }) {
			return nil, fmt.Errorf("%s is also in Manifest: declare it once", o)
		}
	}
	return slices.Concat(m, other).sorted(), nil
}

// HasCRD reports whether the manifest defines a kind.
func (m Manifest) HasCRD(k *kind.Kind) bool {
	return slices.ContainsFunc(m, func(o manifestObject) bool { return o.kind.Group == "apiextensions.k8s.io" && o.name == k.String() })
}

func (m Manifest) sorted() Manifest {
	slices.SortStableFunc(m, func(a, b manifestObject) int { return cmp.Compare(applyOrder(a.kind), applyOrder(b.kind)) })
	return m
}

func newManifestObject(kinds *kind.Set, d kind.Decoded, source []byte) (o manifestObject, err error) {
	_, served := kinds.Find(d.Kind)
	o = manifestObject{kind: d.Kind, name: d.Object.GetName(), custom: !served}
	if o.name == "" {
		return o, errors.New("metadata.name is required")
	}
	if d.Kind.Namespaced {
		o.namespace = cmp.Or(d.Object.GetNamespace(), corev1.NamespaceDefault)
	}
	if o.patch, err = patchFor(d, source, o.namespace); err != nil {
		return o, err
	}
	o.object, err = d.Kind.DecodeJSON(o.patch, false)
	return o, err
}

// patchFor returns a document as the body of a server-side apply. It omits the fields that the server sets, which generated and exported
// documents contain. The server ignores the status of a custom resource if its CRD specifies that.
func patchFor(d kind.Decoded, source []byte, namespace string) ([]byte, error) {
	var patch map[string]any
	if err := json.Unmarshal(source, &patch); err != nil {
		return nil, err
	}
	for _, field := range []string{
		"uid", "resourceVersion", "generation", "selfLink", "managedFields", "creationTimestamp", "deletionTimestamp",
		"deletionGracePeriodSeconds",
	} {
		unstructured.RemoveNestedField(patch, "metadata", field)
	}
	if d.Kind.Status {
		delete(patch, "status")
	}
	document := &unstructured.Unstructured{Object: patch}
	document.SetGroupVersionKind(d.Kind.GroupVersionKind()) // the items of a list may omit it
	document.SetNamespace(namespace)
	document.SetLabels(labels.Merge(d.Object.GetLabels(), labels.Set{manifestLabel: "true"}))
	annotations := maps.Clone(d.Object.GetAnnotations())
	delete(annotations, corev1.LastAppliedConfigAnnotation)
	if len(annotations) == 0 {
		annotations = nil
	}
	document.SetAnnotations(annotations)
	switch obj := d.Object.(type) {
	case *corev1.Secret: // stringData is not stored, so a key that is removed from it would stay in data
		if len(obj.StringData) > 0 {
			data := map[string][]byte{}
			maps.Copy(data, obj.Data)
			for key, value := range obj.StringData {
				data[key] = []byte(value)
			}
			patch["data"] = data
			delete(patch, "stringData")
		}
	case *rbacv1.ClusterRole: // each start would replace the aggregated rules with the customary "rules: []", or with exported ones
		if obj.AggregationRule != nil {
			delete(patch, "rules")
		}
	}
	dropOverriddenVariables(d.Kind, patch)
	return json.Marshal(patch)
}

// applyOrder sorts first the objects that others need, and last those that would reject others until controllers or pods run.
func applyOrder(k *kind.Kind) int {
	switch {
	case k.Is(kind.Namespace.Kind()), k.Group == "apiextensions.k8s.io":
		return -1
	case k.Is(kind.ResourceQuota.Kind()):
		return 1
	case k.Group == "admissionregistration.k8s.io":
		return 2
	}
	return 0
}
