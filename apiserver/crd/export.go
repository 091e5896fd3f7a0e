package crd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Export returns the CRD of a Go kind, given all of its served versions. The CRD has what the struct tags specify (see
// [Tagged]), the names, the scope and the status subresource. Use [Portable] to make the Go kind behave like it.
//
// A CRD cannot run Go code, so the error lists the parts of the kind's strategy that do not come from tags. With
// several versions, the CRD converts by webhook: serve [ConversionHandler], and set Spec.Conversion.Webhook.ClientConfig.
func Export(versions ...*kind.Kind) (*CustomResourceDefinition, error) {
	all, err := allVersions(versions)
	if err != nil {
		return nil, err
	}
	stored := all[0]
	d := &CustomResourceDefinition{
		TypeMeta:   metav1.TypeMeta{APIVersion: Group + "/" + servedVersion, Kind: "CustomResourceDefinition"},
		ObjectMeta: metav1.ObjectMeta{Name: stored.Plural + "." + stored.Group},
		Spec: Spec{Group: stored.Group, Scope: ClusterScoped, Names: Names{
			Plural: stored.Plural, Singular: stored.Singular, Kind: stored.Name, ListKind: stored.ListName,
			ShortNames: slices.Clone(stored.ShortNames), Categories: slices.Clone(stored.Categories),
		}},
	}
	if stored.Namespaced {
		d.Spec.Scope = NamespaceScoped
	}
	for _, k := range all {
		v, err := exportVersion(k)
		if err != nil {
			return nil, err
		}
		v.Storage = k == stored
		v.Served = slices.ContainsFunc(versions, func(given *kind.Kind) bool { return given.Version == k.Version })
		d.Spec.Versions = append(d.Spec.Versions, *v)
	}
	checked, behavior := *d, Type().Kind()
	behavior.Default(&checked)
	if errs := behavior.Validate(&checked, nil); len(errs) > 0 {
		return nil, fmt.Errorf("kind %s: its CRD is invalid: %w", stored.Name, errs.ToAggregate())
	}
	if len(all) > 1 {
		d.Spec.Conversion = &Conversion{Strategy: WebhookConverter, Webhook: &WebhookConversion{ConversionReviewVersions: []string{"v1"}}}
	}
	return d, nil
}

// allVersions returns the storage version of a kind, followed by the other given versions and the former ones.
func allVersions(versions []*kind.Kind) ([]*kind.Kind, error) {
	if len(versions) == 0 {
		return nil, errors.New("crd: at least one version of a kind is required")
	}
	if _, err := kind.NewSet(versions...); err != nil {
		return nil, fmt.Errorf("crd: %w", err)
	}
	stored := versions[0].Stored()
	if i := slices.IndexFunc(versions, func(k *kind.Kind) bool { return k.GroupVersionKind() == stored.GroupVersionKind() }); i >= 0 {
		stored = versions[i]
	}
	all := []*kind.Kind{stored}
	for _, k := range slices.Concat(versions, stored.Former) {
		if !k.Is(stored) || k.Name != stored.Name || k.Stored().Version != stored.Version {
			return nil, fmt.Errorf("crd: %s and %s are not versions of one kind in one group", k.GroupVersionKind(), stored.GroupVersionKind())
		}
		if !slices.ContainsFunc(all, func(other *kind.Kind) bool { return other.Version == k.Version }) {
			all = append(all, k)
		}
	}
	return all, nil
}

// exportVersion returns one version of a kind's CRD.
func exportVersion(k *kind.Kind) (*DefinitionVersion, error) {
	t, err := newTagged(k, true)
	if err != nil {
		return nil, fmt.Errorf("kind %s: %w", k.Name, err)
	}
	var problems []string
	have, plain, portable := reflect.ValueOf(k.Strategy), reflect.ValueOf(t.strategy()), reflect.ValueOf(t.portableStrategy())
	for i := range have.NumField() {
		name, v := have.Type().Field(i).Name, have.Field(i)
		exportable := v.IsZero() || name == "Status" || name == "Deprecation" ||
			sameFuncs(v.Interface(), plain.Field(i).Interface()) || sameFuncs(v.Interface(), portable.Field(i).Interface())
		if exportable {
			continue
		}
		problems = append(problems, "Strategy."+name)
	}
	v := t.resource.version
	if k.Stored().Scale != nil && k.Scale == nil && v.Subresources.Scale == nil {
		problems = append(problems, "the scale subresource that it inherits")
	}
	if len(problems) > 0 {
		return nil, fmt.Errorf("kind %s, version %s: a CRD cannot have %s: use struct tags instead (see crd.Tagged), or export the kind before adding Go code to it",
			k.Name, k.Version, strings.Join(problems, ", "))
	}
	if k.Deprecation != "" {
		v.Deprecated, v.DeprecationWarning = true, new(k.Deprecation)
	}
	return v, nil
}

// sameFuncs is reflect.DeepEqual for the parts of a strategy, with functions compared by their code.
func sameFuncs(a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	switch x.Kind() {
	case reflect.Func:
		return x.Pointer() == y.Pointer()
	case reflect.Pointer:
		return x.IsNil() == y.IsNil() && (x.IsNil() || sameFuncs(x.Elem().Interface(), y.Elem().Interface()))
	case reflect.Struct:
		for i := range x.NumField() {
			if !sameFuncs(x.Field(i).Interface(), y.Field(i).Interface()) {
				return false
			}
		}
		return true
	case reflect.Slice:
		for i := range min(x.Len(), y.Len()) {
			if !sameFuncs(x.Index(i).Interface(), y.Index(i).Interface()) {
				return false
			}
		}
		return x.Len() == y.Len()
	case reflect.Map:
		return x.Len() == y.Len() && !slices.ContainsFunc(x.MapKeys(), func(key reflect.Value) bool {
			return !y.MapIndex(key).IsValid() || !sameFuncs(x.MapIndex(key).Interface(), y.MapIndex(key).Interface())
		})
	}
	return a == b
}

// ConversionHandler returns the conversion webhook of the CRD that [Export] returns for the same versions. It runs
// their Go conversions. Serve it over HTTPS.
func ConversionHandler(versions ...*kind.Kind) (http.Handler, error) {
	all, err := allVersions(versions)
	if err != nil {
		return nil, err
	}
	byAPIVersion := versionSet{}
	for _, k := range all {
		byAPIVersion[k.APIVersion()] = k
	}
	return byAPIVersion, nil
}

// versionSet has the versions of a kind by apiVersion, and converts between them.
type versionSet map[string]*kind.Kind

func (s versionSet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var review ConversionReview
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxWebhookBytes)).Decode(&review); err != nil || review.Request == nil {
		http.Error(w, "the body must be a ConversionReview with a request", http.StatusBadRequest)
		return
	}
	response := &ConversionResponse{UID: review.Request.UID, Result: metav1.Status{Status: metav1.StatusSuccess}}
	for _, object := range review.Request.Objects {
		converted, err := s.convert(r.Context(), object, review.Request.DesiredAPIVersion)
		if err != nil {
			response.ConvertedObjects, response.Result = nil, metav1.Status{Status: metav1.StatusFailure, Message: err.Error()}
			break
		}
		response.ConvertedObjects = append(response.ConvertedObjects, converted)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(ConversionReview{TypeMeta: review.TypeMeta, Response: response}) // the caller has left
}

func (s versionSet) convert(ctx context.Context, data []byte, apiVersion string) ([]byte, error) {
	var meta metav1.TypeMeta
	if err := json.Unmarshal(data, &meta); err != nil {
		return nil, err
	}
	from, to := s[meta.APIVersion], s[apiVersion]
	if from == nil || to == nil {
		return nil, fmt.Errorf("cannot convert from %q to %q: the known versions are %v", meta.APIVersion, apiVersion, sortedKeys(s))
	}
	obj, err := from.DecodeJSON(data, false)
	if err != nil {
		return nil, err
	}
	if obj, err = from.ToStored(ctx, obj); err != nil {
		return nil, err
	}
	out, err := to.FromStored(ctx, []kind.Instance{obj})
	if err != nil {
		return nil, err
	}
	return to.EncodeJSON(out[0])
}
