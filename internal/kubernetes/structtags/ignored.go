package structtags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// names lists the tags that crd.Tagged reads, except message, which is a part of rule.
const names = `minimum maximum minLength maxLength pattern format enum minItems maxItems minProperties maxProperties rule
	default printColumn selectable scale description listType listMapKeys mapType`

// Ignored returns the tags of a kind that have no effect, such as "spec.size: minimum". The kind is as the application has defined it.
func Ignored(k *kind.Kind) (ignored []string) {
	if isSet(k) {
		return nil
	}
	visited := map[reflect.Type]bool{}
	inherits := k.Hub != nil && k.Schema == nil && k.Validate == nil
	if inherits && k.Stored().Schema != nil {
		// The version inherits the behavior of the storage version, which covers the structs that they share.
		walk(k.Stored().GoType(), "", visited, func(string, reflect.StructTag) {})
	}
	walk(k.GoType(), "", visited, func(path string, tags reflect.StructTag) {
		for name := range strings.FieldsSeq(names) {
			if _, ok := tags.Lookup(name); ok && !applies(k, path, name) {
				ignored = append(ignored, path+": "+name)
			}
		}
	})
	return ignored
}

// CheckApplied rejects the kinds that have tags, if neither they nor their storage versions have been passed to crd.Tagged.
func CheckApplied(kinds *kind.Set) error {
	var errs []error
	for _, k := range kinds.All() {
		if k.Schema != nil || k.Stored().Schema != nil {
			continue
		}
		if ignored := Ignored(k); len(ignored) > 0 {
			errs = append(errs, fmt.Errorf("the struct tags of %s in %s would have no effect (%s): pass the kind to crd.Tagged",
				k.Name, k.APIVersion(), strings.Join(ignored, ", ")))
		}
	}
	return errors.Join(errs...)
}

// isSet reports whether a kind is from agent.DefineSet. The tags in its template are applied by the kind of its units: a rule such as
// self == oldSelf is about one unit, and must not prevent a rollout.
func isSet(k *kind.Kind) bool {
	t := k.GoType()
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return false
	}
	spec, ok := t.Elem().FieldByName("Spec")
	return ok && spec.Type.PkgPath() == "github.com/keelson-dev/keelson/agent" && strings.HasPrefix(spec.Type.Name(), "SetSpec[")
}

// walk visits the JSON fields in a type, each struct once. It skips the types of Kubernetes, whose tags are not the application's.
func walk(t reflect.Type, parent string, visited map[reflect.Type]bool, visit func(path string, tags reflect.StructTag)) {
	if visited[t] || strings.HasPrefix(t.PkgPath(), "k8s.io/") {
		return
	}
	visited[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		walk(t.Elem(), parent, visited, visit)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Tag.Get("json") == "-" || (!f.IsExported() && !f.Anonymous) {
				continue
			}
			path := parent
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" || !f.Anonymous {
				path = strings.TrimPrefix(parent+"."+cmp.Or(name, f.Name), ".")
			}
			visit(path, f.Tag)
			walk(f.Type, path, visited, visit)
		}
	}
}

// applies reports whether the kind has the function that implements a tag.
func applies(k *kind.Kind, path, tag string) bool {
	switch tag {
	case "description", "listType", "listMapKeys", "mapType":
		return k.Schema != nil
	case "default":
		return fromTags(k.Default)
	case "printColumn":
		return slices.ContainsFunc(k.Columns, func(c kind.Column) bool { return fromTags(c.Cell) })
	case "selectable":
		return slices.ContainsFunc(slices.Collect(maps.Values(k.Fields)), func(f func(kind.Instance) string) bool { return fromTags(f) })
	case "scale":
		return k.Scale != nil && fromTags(k.Scale.Get)
	}
	if k.Status && strings.HasPrefix(path+".", "status.") {
		return fromTags(k.ValidateStatus)
	}
	return fromTags(k.Validate)
}

// fromTags reports whether a function, which may be nil, is declared in package crd.
func fromTags(f any) bool {
	return strings.Contains(runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name(), "/apiserver/crd.")
}
