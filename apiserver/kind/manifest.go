package kind

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// Decoded is an object decoded from a manifest, together with its kind.
type Decoded struct {
	Kind   *Kind
	Object Instance
}

// DecodeManifest decodes a stream of YAML documents or JSON objects. Decoding is strict: unknown and duplicate fields
// are errors. Empty documents are skipped, and lists are expanded into their items. An object may be of a kind defined
// by a CustomResourceDefinition in the same manifest, in which case its Kind does not belong to any Set.
//
// The input may be UTF-8, or UTF-16 with a byte order mark, and may use any line endings. An error includes the number
// of the document, starting at 1, and the line.
func (s *Set) DecodeManifest(manifest []byte) ([]Decoded, error) {
	d := decoding{set: s}
	if err := d.read(manifest); err != nil {
		return nil, err
	}
	return d.out, nil
}

// DecodePartial is DecodeManifest for documents that may omit required fields, such as changes to existing objects.
// sources[i] is the document of objects[i] in JSON. Unlike the Go value, it distinguishes an absent field from a zero value.
func (s *Set) DecodePartial(manifest []byte) (objects []Decoded, sources [][]byte, err error) {
	d := decoding{set: s, partial: true}
	if err := d.read(manifest); err != nil {
		return nil, nil, err
	}
	return d.out, d.sources, nil
}

func (d *decoding) read(manifest []byte) error {
	docs, err := yamlfile.Documents(manifest)
	if err != nil {
		return fmt.Errorf("manifest %w", err)
	}
	objects := make([][]object, len(docs))
	for i := range docs {
		if objects[i], err = objectsOf(&docs[i]); err != nil {
			return documentError(&docs[i], err)
		}
		for _, o := range objects[i] {
			d.define(o)
		}
	}
	for i := range docs {
		for _, o := range objects[i] {
			if err := d.add(o); err != nil {
				return documentError(&docs[i], err)
			}
		}
	}
	return nil
}

// object is one object of a manifest, in JSON.
type object struct {
	metav1.TypeMeta
	data []byte
	item int // its index in a list, or -1 if it is a document of its own
}

// objectsOf returns the objects of a document: one, none, or the items of a list.
func objectsOf(d *yamlfile.Document) ([]object, error) {
	data, err := d.JSON()
	if err != nil {
		return nil, err
	}
	if trimmed := bytes.TrimSpace(data); len(trimmed) == 0 || string(trimmed) == "null" {
		return nil, nil
	}
	var head struct {
		metav1.TypeMeta
		Items []json.RawMessage `json:"items"`
	}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &head); err != nil {
		if data[0] != '{' {
			err = errors.New("want an object with apiVersion and kind, not a value or a list")
		}
		return nil, err
	}
	if head.Kind == "" || head.APIVersion == "" {
		return nil, errors.New("apiVersion and kind are required, such as apiVersion: apps/v1, kind: Deployment")
	}
	of, isList := strings.CutSuffix(head.Kind, "List")
	if !isList || head.Items == nil {
		return []object{{head.TypeMeta, data, -1}}, nil
	}
	out := make([]object, len(head.Items))
	for i, item := range head.Items {
		o := object{data: item, item: i}
		if err := kjson.UnmarshalCaseSensitivePreserveInts(item, &o.TypeMeta); err != nil {
			return nil, fmt.Errorf("items[%d]: %w", i, err)
		}
		if o.Kind == "" && of != "" { // the items of a list of one kind, as the API returns it
			o.Kind, o.APIVersion = of, head.APIVersion
		}
		if o.Kind == "" || o.APIVersion == "" {
			return nil, fmt.Errorf("items[%d]: apiVersion and kind are required", i)
		}
		out[i] = o
	}
	return out, nil
}

// decoding converts a manifest's objects to Go values.
type decoding struct {
	set     *Set
	defined map[schema.GroupVersionKind]*Kind // by the manifest itself
	partial bool                              // required fields may be absent
	out     []Decoded
	sources [][]byte // of out
}

// define records the kinds of a CustomResourceDefinition. Validating it is left to the server.
func (d *decoding) define(o object) {
	if o.Kind != "CustomResourceDefinition" {
		return
	}
	var def struct {
		Spec struct {
			Group, Scope string
			Names        struct{ Plural, Singular, Kind string }
			Versions     []struct{ Name string }
		}
	}
	if json.Unmarshal(o.data, &def) != nil {
		return
	}
	for _, v := range def.Spec.Versions {
		t, err := Dynamic(Kind{
			Group: def.Spec.Group, Version: v.Name, Name: def.Spec.Names.Kind, Plural: def.Spec.Names.Plural, Singular: def.Spec.Names.Singular,
			Namespaced: def.Spec.Scope == "Namespaced",
		})
		if err != nil {
			continue
		}
		if d.defined == nil {
			d.defined = map[schema.GroupVersionKind]*Kind{}
		}
		d.defined[t.Kind().GroupVersionKind()] = t.Kind()
	}
}

func (d *decoding) add(o object) error {
	gvk := schema.FromAPIVersionAndKind(o.APIVersion, o.Kind)
	k, ok := d.set.ByKind(gvk)
	if !ok {
		k, ok = d.defined[gvk]
	}
	var err error
	var obj Instance
	if !ok {
		err = fmt.Errorf("%w: %s %s is not served here%s", ErrUnknownKind, o.APIVersion, o.Kind, d.set.similar(gvk))
	} else if obj, err = k.DecodeJSON(o.data, true); err != nil {
		err = fmt.Errorf("%s: %w", k, err)
	} else if !d.partial {
		if errs := k.Lacking(o.data, ""); len(errs) > 0 {
			err = fmt.Errorf("%s %s: %w", k, obj.GetName(), errs.ToAggregate())
		}
	}
	switch {
	case err != nil && o.item >= 0:
		return fmt.Errorf("items[%d]: %w", o.item, err)
	case err != nil:
		return err
	}
	d.out, d.sources = append(d.out, Decoded{k, obj}), append(d.sources, o.data)
	return nil
}

// similar returns a hint at the intended kind if only the letter case or the version differs.
func (s *Set) similar(gvk schema.GroupVersionKind) string {
	for _, k := range s.kinds {
		if strings.EqualFold(k.Name, gvk.Kind) && strings.EqualFold(k.Group, gvk.Group) {
			return fmt.Sprintf(", but %s %s is", k.APIVersion(), k.Name)
		}
	}
	return ""
}

// documentError adds the position of a document to an error.
func documentError(d *yamlfile.Document, err error) error {
	if yamlLine.MatchString(err.Error()) {
		return fmt.Errorf("manifest document %d: %w", d.Number, err)
	}
	blank := bytes.Count(d.Text[:len(d.Text)-len(bytes.TrimLeft(d.Text, " \n"))], []byte("\n"))
	return fmt.Errorf("manifest document %d: %w (it begins at line %d)", d.Number, err, d.Line+blank)
}

var yamlLine = regexp.MustCompile(`\bline \d+`)
