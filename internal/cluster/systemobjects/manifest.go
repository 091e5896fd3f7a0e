package systemobjects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/json"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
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
	custom          bool // a CRD in the manifest defines its kind
}

func (o manifestObject) String() string {
	return o.kind.String() + " " + path.Join(o.namespace, o.name)
}

// ParseManifest checks what can be checked without an API server.
func ParseManifest(kinds *kind.Set, text string) (Manifest, error) {
	if !strings.Contains(text, "\n") && slices.Contains([]string{".yaml", ".yml", ".json"}, path.Ext(text)) {
		return nil, fmt.Errorf("%q is a file name: want the file's contents, as from go:embed", text)
	}
	if _, err := kinds.DecodeManifest([]byte(text)); err != nil { // which also checks for required fields
		return nil, err
	}
	decoded, sources, err := kinds.DecodePartial([]byte(text))
	if err != nil {
		return nil, err
	}
	var m Manifest
	numbers := map[string]int{}
	for i, d := range decoded {
		_, served := kinds.Find(d.Kind)
		o := manifestObject{kind: d.Kind, name: d.Object.GetName(), custom: !served}
		if d.Kind.Namespaced {
			o.namespace = cmp.Or(d.Object.GetNamespace(), corev1.NamespaceDefault)
		}
		if first := numbers[o.String()]; first != 0 {
			return nil, fmt.Errorf("objects %d and %d are both %s: want each object once", first, i+1, o)
		}
		numbers[o.String()] = i + 1
		o.patch, err = patchFor(d, sources[i])
		if err := cmp.Or(err, checkDeclared(d)); err != nil {
			return nil, fmt.Errorf("object %d (%s %q): %w", i+1, d.Kind.Name, o.name, err)
		}
		m = append(m, o)
	}
	slices.SortStableFunc(m, func(a, b manifestObject) int { return cmp.Compare(applyOrder(a.kind), applyOrder(b.kind)) })
	return m, nil
}

// checkDeclared rejects what could not be applied at every start, or would be ignored.
func checkDeclared(d kind.Decoded) error {
	obj, withoutStatus := d.Object, kind.Shallow(d.Object)
	kind.ClearStatus(withoutStatus)
	switch {
	case obj.GetName() == "":
		return errors.New("metadata.name is required")
	case !d.Kind.Namespaced && obj.GetNamespace() != "":
		return errors.New("the kind is cluster-scoped: remove metadata.namespace")
	case obj.GetUID() != "" || obj.GetResourceVersion() != "" || len(obj.GetManagedFields()) > 0:
		return errors.New("the server sets uid, resourceVersion and managedFields: remove them from the metadata")
	case d.Kind.Status && !kind.Same(obj, withoutStatus):
		return errors.New("a status cannot be applied: remove it")
	}
	return nil
}

// patchFor returns a document as the body of a server-side apply.
func patchFor(d kind.Decoded, source []byte) ([]byte, error) {
	var patch map[string]any
	if err := json.Unmarshal(source, &patch); err != nil {
		return nil, err
	}
	document := &unstructured.Unstructured{Object: patch}
	document.SetGroupVersionKind(d.Kind.GroupVersionKind()) // the items of a list may omit it
	document.SetLabels(labels.Merge(d.Object.GetLabels(), labels.Set{manifestLabel: "true"}))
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
	case *rbacv1.ClusterRole: // the customary "rules: []" would revoke the aggregated rules at each start
		if obj.AggregationRule != nil && len(obj.Rules) == 0 {
			delete(patch, "rules")
		}
	}
	return json.Marshal(patch)
}

// applyOrder puts first what other objects need, and last what would reject them until controllers or pods run.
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

// applyManifest applies the objects that have not been applied since the start. It never repeats one that has succeeded, so members
// with different manifests do not keep overwriting each other.
func (r *Reconciler) applyManifest(ctx context.Context) error {
	var failed Manifest
	var errs []error
	established := time.Now().Add(establishTimeout)
	for _, o := range r.unapplied {
		err := o.apply(ctx, r.client)
		for o.custom && apierrors.IsNotFound(err) && !isMistake(err) && time.Now().Before(established) && rungroup.Sleep(ctx, establishPoll) {
			err = o.apply(ctx, r.client)
		}
		if err != nil {
			failed = append(failed, o)
			errs = append(errs, fmt.Errorf("%s: %w", o, err))
		}
	}
	r.unapplied = failed
	if slices.ContainsFunc(errs, isMistake) {
		return invalidManifestError{errors.Join(errs...)}
	}
	return errors.Join(errs...)
}

// How long and how often one attempt checks whether the manifest's CRDs are served.
const (
	establishTimeout = 10 * time.Second
	establishPoll    = 20 * time.Millisecond
)

func (o manifestObject) apply(ctx context.Context, c client.Client) error {
	stored, err := client.For(c, kind.Untyped(o.kind)).Patch(ctx, o.namespace, o.name, types.ApplyYAMLPatchType, o.patch,
		client.ManagedBy(manifestManager), client.Force())
	if err == nil && stored.GetDeletionTimestamp() != nil {
		return errors.New("it is being deleted, and will be created again once it is gone")
	}
	return err
}

// invalidManifestError marks errors that, in a new cluster, only the manifest itself can have caused.
type invalidManifestError struct{ error }

func (e invalidManifestError) Unwrap() error { return e.error }

// isMistake reports whether an object is invalid or lacks its namespace. A denial does not count: it may end once the controllers
// run, as for a pod whose service account is missing.
func isMistake(err error) bool {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok && apierrors.IsNotFound(err) {
		details := status.Status().Details
		return details != nil && details.Kind == "namespaces"
	}
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)
}
