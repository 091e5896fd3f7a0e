package definitions

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

var published = flag.String("published", "", "the absolute path of a directory with a project's CRDs and sample objects, in YAML")

// manifest is one object of a project, and the file that it is from.
type manifest struct {
	file             string
	apiVersion, kind string
	data             []byte // JSON
}

var (
	templated = regexp.MustCompile(`\{\{.*?\}\}`)            // what Helm fills in
	entry     = regexp.MustCompile(`\[([a-zA-Z][^\[\]]*)\]`) // of a map, in the path of a field
)

// manifests reads the objects in a project's files, replacing Helm templates with an x or with nothing. It skips documents that are then
// not objects, and duplicates.
func manifests(t *testing.T, dir string) []manifest {
	var found []manifest
	seen := map[string]bool{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)) {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, path))
		if err != nil {
			return err
		}
		if text, err = yamlfile.Text(text); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for _, part := range bytes.Split(append([]byte("\n"), text...), []byte("\n---")) {
			data, err := yaml.YAMLToJSON(templated.ReplaceAll(part, []byte("x")))
			if err != nil {
				data, err = yaml.YAMLToJSON(templated.ReplaceAll(part, nil))
			}
			var object struct{ APIVersion, Kind string }
			isObject := err == nil && json.Unmarshal(data, &object) == nil && object.Kind != ""
			if !isObject || seen[string(data)] {
				continue
			}
			seen[string(data)] = true
			found = append(found, manifest{path, object.APIVersion, object.Kind, data})
		}
		return nil
	}), "-published %s", dir)
	return found
}

// TestPublished compares how upstream and Keelson validate the CRDs that projects publish, and the objects that come with them.
func TestPublished(t *testing.T) {
	if *published == "" {
		t.Skip("no -published DIR, such as a checkout of a project that has CRDs")
	}
	all := manifests(t, *published)
	s := start(t)
	defined, definitions, samples := map[string]*v1.CustomResourceDefinition{}, 0, 0
	for _, m := range all {
		var d v1.CustomResourceDefinition
		isCRD := m.kind == "CustomResourceDefinition" && m.apiVersion == "apiextensions.k8s.io/v1"
		if !isCRD || json.Unmarshal(m.data, &d) != nil || defined[d.Name] != nil {
			continue
		}
		definitions++
		want := upstream(t, m.data)
		if got := s.create(t, path+"?dryRun=All", m.data); !slices.Equal(want, got) {
			t.Errorf("%s: %s\nupstream: %s\nKeelson:  %s", m.file, d.Name, strings.Join(want, "\n"), strings.Join(got, "\n"))
		} else if want == nil {
			d.Spec.Conversion = nil // the samples would need the webhook
			data, err := json.Marshal(d)
			require.NoError(t, err)
			require.Empty(t, s.create(t, path, data), d.Name)
			s.established(t, d.Name)
			defined[d.Name] = &d
		}
	}
	for _, m := range all {
		for _, d := range defined {
			i := slices.IndexFunc(d.Spec.Versions, func(v v1.CustomResourceDefinitionVersion) bool {
				return v.Served && d.Spec.Group+"/"+v.Name == m.apiVersion
			})
			if i < 0 || m.kind != d.Spec.Names.Kind {
				continue
			}
			samples++
			s.compare(t, m, d, d.Spec.Versions[i])
		}
	}
	require.Positive(t, definitions, "-published %s: no .yaml or .yml file there has a CRD of apiextensions.k8s.io/v1", *published)
	t.Logf("%d definitions, %d sample objects", definitions, samples)
}

// compare creates an object as a dry run, and compares the results.
func (s server) compare(t *testing.T, m manifest, d *v1.CustomResourceDefinition, v v1.CustomResourceDefinitionVersion) {
	var object map[string]any
	require.NoError(t, utiljson.Unmarshal(m.data, &object)) // whole numbers are int64
	meta, ok := object["metadata"].(map[string]any)
	if !ok {
		return
	}
	delete(meta, "namespace")
	if meta["name"] == nil && meta["generateName"] == nil { // Helm gives it one
		meta["name"] = "sample"
	}
	data, err := json.Marshal(object)
	require.NoError(t, err)
	in := "/apis/" + m.apiVersion
	if d.Spec.Scope == v1.NamespaceScoped {
		in += "/namespaces/default"
		meta["namespace"] = "default"
	}
	want, wrong := upstreamObject(t, d, v, object)
	got, message := s.post(t, in+"/"+d.Spec.Names.Plural+"?dryRun=All", data)
	delete(got, "metadata")
	for i := range message { // Keelson writes labels[a] where upstream writes labels.a
		message[i] = entry.ReplaceAllString(message[i], ".$1")
	}
	for i, w := range wrong { // some of upstream's errors have no field path; Keelson's do
		wrong[i] = entry.ReplaceAllString(w, ".$1")
		if text, ok := strings.CutPrefix(w, "<nil>"); ok {
			if j := slices.IndexFunc(message, func(m string) bool { return strings.HasSuffix(m, text) }); j >= 0 {
				wrong[i] = message[j]
			}
		}
	}
	slices.Sort(wrong)
	if !slices.Equal(wrong, message) {
		t.Errorf("%s: %s\nupstream: %s\nKeelson:  %s", m.file, m.kind, strings.Join(wrong, "\n"), strings.Join(message, "\n"))
	} else if wrong == nil {
		a, err := json.Marshal(want)
		require.NoError(t, err)
		b, err := json.Marshal(got)
		require.NoError(t, err)
		if !bytes.Equal(a, b) {
			t.Errorf("%s: %s\nupstream: %s\nKeelson:  %s", m.file, m.kind, a, b)
		}
	}
}

// established waits until the objects of a CRD are served.
func (s server) established(t *testing.T, name string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("%s%s?watch=1&fieldSelector=metadata.name%%3D%s", s.base, path, name), nil)
	require.NoError(t, err)
	resp, err := s.client.Do(req)
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	for events := json.NewDecoder(resp.Body); ; {
		var e struct{ Object v1.CustomResourceDefinition }
		require.NoError(t, events.Decode(&e), name)
		for _, c := range e.Object.Status.Conditions {
			require.False(t, c.Type == v1.NamesAccepted && c.Status == v1.ConditionFalse, "%s: %s", name, c.Message)
			require.NotEqual(t, v1.NonStructuralSchema, c.Type, "%s: %s", name, c.Message)
			if c.Type == v1.Established && c.Status == v1.ConditionTrue {
				return
			}
		}
	}
}
