package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/compat/oracle"
)

//go:embed objects.txt
var objects string

// catalog holds the generators' knowledge of the built-in API. It is read-only once loaded.
type catalog struct {
	resources []*resource
	kinds     map[string]*schema // by apiVersion and kind, such as "apps/v1 Deployment"
	// valid and invalid are values from sample objects, by "Type.field".
	valid, invalid map[string][]any
	harvested      map[string]bool
}

// resource is a resource or subresource in discovery.
type resource struct {
	metav1.APIResource
	apiVersion   string // of its objects
	prefix       string // of its paths, such as /apis/apps/v1
	schema       *schema
	subresources []*resource
	samples      [][]any // valid objects: each is followed by its valid variations
	inert        any     // see confined in objects.txt
}

// collection returns the path of the resource's objects. Kinds that restrict other objects live in a namespace without those.
func (r *resource) collection() string {
	switch {
	case !r.Namespaced:
		return r.prefix + "/" + r.Name
	case slices.Contains([]string{"limitranges", "resourcequotas", "poddisruptionbudgets"}, r.Name):
		return r.prefix + "/namespaces/kube-public/" + r.Name
	}
	return r.prefix + "/namespaces/default/" + r.Name
}

func (r *resource) can(verb string) bool { return slices.Contains(r.Verbs, verb) }

func get(ctx context.Context, s oracle.Server, path string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.Base+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	resp, err := s.Client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

// loadCatalog reads the reference's discovery and OpenAPI documents, and the sample objects.
func loadCatalog(ctx context.Context, s oracle.Server, o options) (*catalog, error) {
	wanted, err := regexp.Compile(o.resource)
	if err != nil {
		return nil, fmt.Errorf("-resource: %w", err)
	}
	c := &catalog{kinds: map[string]*schema{}, valid: map[string][]any{}, invalid: map[string][]any{}, harvested: map[string]bool{}}
	var groups metav1.APIGroupList
	if err := get(ctx, s, "/apis", &groups); err != nil {
		return nil, err
	}
	prefixes := []string{"/api/v1"}
	for _, g := range groups.Groups {
		for _, v := range g.Versions {
			prefixes = append(prefixes, "/apis/"+v.GroupVersion)
		}
	}
	named := map[string]*schema{}
	for _, prefix := range prefixes {
		var document struct {
			Components struct{ Schemas map[string]*schema }
		}
		var list metav1.APIResourceList
		if err := get(ctx, s, "/openapi/v3"+prefix, &document); err != nil {
			return nil, err
		}
		if err := get(ctx, s, prefix, &list); err != nil {
			return nil, err
		}
		maps.Copy(named, document.Components.Schemas)
		c.addResources(prefix, list)
	}
	link(named)
	for _, s := range named {
		for _, k := range s.Kinds {
			c.kinds[strings.TrimPrefix(k.Group+"/"+k.Version, "/")+" "+k.Kind] = s
		}
	}
	for _, r := range c.resources {
		for _, each := range append([]*resource{r}, r.subresources...) {
			each.schema = c.kinds[each.apiVersion+" "+each.Kind]
		}
	}
	if err := c.loadSamples(o.testdata); err != nil {
		return nil, err
	}
	// CRDs have their own families.
	c.resources = slices.DeleteFunc(c.resources, func(r *resource) bool {
		return r.Name == "componentstatuses" || r.Name == "customresourcedefinitions" || !wanted.MatchString(r.Name)
	})
	for _, r := range c.resources {
		if len(r.samples) == 0 || r.schema == nil {
			return nil, fmt.Errorf("%s has no schema or no sample: add a valid object to objects.txt", r.collection())
		}
	}
	if len(c.resources) == 0 {
		return nil, fmt.Errorf("-resource: no resource matches %q", o.resource)
	}
	return c, nil
}

func (c *catalog) addResources(prefix string, list metav1.APIResourceList) {
	slices.SortFunc(list.APIResources, func(a, b metav1.APIResource) int { return strings.Compare(a.Name, b.Name) })
	for _, found := range list.APIResources {
		r := &resource{APIResource: found, apiVersion: list.GroupVersion, prefix: prefix}
		if found.Version != "" {
			r.apiVersion = strings.TrimPrefix(found.Group+"/"+found.Version, "/")
		}
		if _, sub, ok := strings.Cut(found.Name, "/"); ok {
			parent := c.resources[len(c.resources)-1]
			r.Name, parent.subresources = sub, append(parent.subresources, r)
			continue
		}
		c.resources = append(c.resources, r)
	}
}

// recent matches timestamps that answers would mask, and that may be close to the present.
var recent = regexp.MustCompile(`"20[1-9]\d-`)

// rejected matches the recorded answer to a variation that kube-apiserver did not accept.
var rejected = regexp.MustCompile(`(?m)^([45]\d\d |no answer)`)

func (c *catalog) loadSamples(testdata string) error {
	variations, err := os.ReadFile(filepath.Join(testdata, "variations.txt"))
	if err != nil {
		return err
	}
	data, err := os.ReadFile(filepath.Join(testdata, "variations.json"))
	if err != nil {
		return err
	}
	var answers map[string]string
	if err := json.Unmarshal(data, &answers); err != nil {
		return err
	}
	samples, err := oracle.Samples(string(variations) + objects)
	if err != nil {
		return err
	}
	for _, s := range samples {
		name, _ := describe(oracle.Step{Path: s.Path})
		for _, r := range c.resources {
			if own, _ := describe(oracle.Step{Path: r.collection()}); name == own || name == own+"/status" || name == own+"/ephemeralcontainers" {
				c.addSample(r, s, !rejected.MatchString(answers[s.Name]))
			}
		}
	}
	return nil
}

func (c *catalog) addSample(r *resource, s oracle.Sample, valid bool) {
	object := oracle.Apply(s.Body, s.Edits...)
	if s.Edits == nil && valid {
		c.harvest(r.schema, object, nil)
	}
	for _, e := range s.Edits {
		path := oracle.SplitPath(e.Path)
		if valid {
			c.harvest(r.schema, object, path)
			continue
		}
		key := r.schema.keyAt(path)
		setsField := key != "" && !e.Remove && path[0] != "metadata"
		if setsField && !shared.MatchString(compact(e.Value)) {
			c.invalid[key] = append(c.invalid[key], e.Value)
		}
	}
	if !valid || s.Method != http.MethodPost {
		return
	}
	object = oracle.Apply(object, oracle.Edit{Path: "apiVersion", Value: r.apiVersion}, oracle.Edit{Path: "kind", Value: r.Kind})
	if name, _ := oracle.At(object, []any{"metadata", "name"}).(string); r.can("get") && !strings.Contains(name, "${") {
		name = "${id}"
		if r.Name == "ipaddresses" {
			name = "${ip}"
		}
		object = oracle.Apply(object, oracle.Edit{Path: "metadata.name", Value: name}, oracle.Edit{Path: "metadata.generateName", Remove: true})
	}
	if strings.HasPrefix(s.Name, "confined ") {
		r.inert = object
	}
	if s.Edits == nil || len(r.samples) == 0 {
		r.samples = append(r.samples, nil)
	}
	r.samples[len(r.samples)-1] = append(r.samples[len(r.samples)-1], object)
}

// harvest collects the values of a valid object along a path, and all values below its end.
func (c *catalog) harvest(s *schema, v any, path []any) {
	if s == nil {
		return
	}
	visit := func(step any, child any) {
		if len(path) > 0 && path[0] != step {
			return
		}
		key := s.key(step)
		inMetadata := strings.HasPrefix(key, "ObjectMeta.") || step == "metadata"
		if key != "" && child != nil && !inMetadata {
			text := compact(child)
			worthKeeping := !c.harvested[key+text] && len(text) < 1500 && !shared.MatchString(text) && !recent.MatchString(text)
			if worthKeeping {
				c.harvested[key+text] = true
				c.valid[key] = append(c.valid[key], child)
			}
		}
		c.harvest(s.child(step), child, path[min(1, len(path)):])
	}
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			visit(name, v[name])
		}
	case []any:
		for i, item := range v {
			visit(i, item)
		}
	}
}
