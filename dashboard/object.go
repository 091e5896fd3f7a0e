package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// maxHighlightedLines is the length of YAML above which it is shown as plain text, to keep the page small.
const maxHighlightedLines = 5000

// objectPage is one tab of an object.
type objectPage struct {
	Namespace, Name string
	Tab             string
	Tabs            []string
	Health          health
	Problems, Ended []problem

	Summary *summary
	YAML    []yamlLine
	Events  []event
	Earlier int // events that are left out
	Logs    *logs
	Owners  *ownerTree
	History []versionGroup

	object  *unstructured.Unstructured // without Secret values
	doubted bool                       // it has a problem, or may have one
}

// Shade returns the tone for a part of the object, such as a condition. None is green unless the object is known to have no problem.
func (o *objectPage) Shade(t tone) tone {
	if o.doubted && t == good {
		return neutral
	}
	return t
}

type yamlLine struct{ Indent, Key, Rest string }

func (v *viewer) fillObject(ctx context.Context, p *page) (err error) {
	r := p.Resource
	o := &objectPage{Name: p.Param("object"), Tab: cmp.Or(p.Param("tab"), "Summary"), Tabs: []string{"Summary", "YAML", "Events", "Logs", "Owners", "History"}}
	if r.Namespaced {
		if o.Namespace, o.Name, _ = strings.Cut(o.Name, "/"); o.Namespace == "" || o.Name == "" {
			return apierrors.NewBadRequest(fmt.Sprintf("object %q: want NAMESPACE/NAME", p.Param("object")))
		}
	}
	if err := checkNames(o.Namespace, o.Name); err != nil {
		return err
	}
	o.Tabs = slices.DeleteFunc(o.Tabs, func(tab string) bool { return tab == "Logs" && !r.has("log") })
	p.Title, p.Object = o.Name, o
	if !slices.Contains(o.Tabs, o.Tab) {
		return apierrors.NewBadRequest(fmt.Sprintf("tab %q: want one of %s", o.Tab, strings.Join(o.Tabs, ", ")))
	}
	path := r.path(o.Namespace, o.Name)
	own := problems{}
	if v.problems.Current != nil { // otherwise the request would fail again
		own, p.Unknown = v.problemsOf(ctx, url.Values{"resource": {r.Name()}, "namespace": {o.Namespace}, "name": {o.Name}})
	}
	o.Problems, o.Ended = v.describeOwn(p, slices.Concat(own.Current, own.Inherited)), v.describeOwn(p, own.Ended)
	row, rowErr := v.readTable(ctx, path+tableQuery(r), r.check)
	if rowErr == nil && len(row.rows) == 1 {
		if r.Name() == "services" && r.check == nil {
			v.allowed = v.listable(ctx, o.Namespace)
			row = v.withEndpoints(ctx, row, o.Namespace)
		}
		marked := own.mark(r, row).rows[0]
		o.Health, o.doubted = marked.health, len(marked.problems) > 0 || !own.known
	}
	if o.Tab == "History" { // which a deleted object has too
		versions, err := v.history(ctx, r, path)
		o.History = groupVersions(versions)
		return err
	}
	if o.object, err = v.object(ctx, r, path); err != nil {
		return err
	}
	switch o.Tab {
	case "Summary":
		o.Summary, err = v.summary(ctx, p, o, row)
	case "YAML":
		o.YAML, err = yamlLines(o.object.Object)
	case "Events":
		o.Events, err = v.eventsOf(ctx, p, o)
		o.Events, o.Earlier = first(o.Events, maxEvents)
	case "Logs":
		o.Logs, err = v.logs(ctx, p, o)
	case "Owners":
		o.Owners, err = v.ownerTree(ctx, p, o)
	}
	return err
}

// object reads an object, without its managed fields and Secret values.
func (v *viewer) object(ctx context.Context, r *resource, path string) (*unstructured.Unstructured, error) {
	obj := &unstructured.Unstructured{}
	if err := v.get(ctx, path, &obj.Object); err != nil {
		return nil, err
	}
	obj.SetManagedFields(nil)
	newRedactor().redact(obj.Object, r.Name() == "secrets")
	return obj, nil
}

// convert copies the fields of obj that fit into a struct.
func convert(obj *unstructured.Unstructured, into any) error {
	data, err := json.Marshal(obj.Object)
	if err != nil {
		return err
	}
	return decodeLeniently(json.NewDecoder(bytes.NewReader(data)), into)
}

func yamlLines(value any) ([]yamlLine, error) {
	data, err := marshalYAML(value)
	if err != nil {
		return nil, err
	}
	if strings.Count(data, "\n") > maxHighlightedLines {
		return []yamlLine{{Rest: data}}, nil
	}
	key := regexp.MustCompile(`^([ -]*)([\w./-]+)(:(?: .*)?)$`)
	var lines []yamlLine
	for text := range strings.SplitSeq(strings.TrimSuffix(data, "\n"), "\n") {
		if parts := key.FindStringSubmatch(text); parts != nil {
			lines = append(lines, yamlLine{parts[1], parts[2], parts[3]})
		} else {
			lines = append(lines, yamlLine{Rest: text})
		}
	}
	return lines, nil
}
