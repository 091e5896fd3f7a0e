package portable

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

var (
	requests = flag.Int("requests", 500, "how many requests to generate")
	seed     = flag.Uint64("seed", 1, "of the generator")
)

type port struct {
	Name   string `json:"name" maxLength:"5"`
	Number uint16 `json:"number,omitempty" minimum:"1" default:"80"`
}

type limits struct {
	Min int32 `json:"min,omitempty" minimum:"1" default:"1"`
	Max int32 `json:"max,omitempty" minimum:"1" default:"5"`
}

type backupSpec struct {
	Target   string                  `json:"target" minLength:"1" pattern:"^[a-z]+$" selectable:"true" printColumn:"Target"`
	Copies   *int32                  `json:"copies,omitempty" minimum:"0" default:"1" scale:"replicas" printColumn:"Copies"`
	Count    int32                   `json:"count,omitempty" minimum:"1"`
	Mode     string                  `json:"mode,omitempty" enum:"full,delta" default:"full" selectable:"true" printColumn:"Mode,wide"`
	Region   string                  `json:"region,omitempty" minLength:"1" rule:"self == oldSelf" message:"cannot be changed"`
	Paused   *bool                   `json:"paused,omitempty" default:"true"`
	Keep     *metav1.Duration        `json:"keep,omitempty"`
	Size     *resource.Quantity      `json:"size,omitempty"`
	Until    *metav1.Time            `json:"until,omitempty"`
	Tags     []string                `json:"tags,omitempty" minItems:"1" listType:"set"`
	Ports    []port                  `json:"ports,omitzero" listMapKeys:"name" maxItems:"3"`
	Named    map[string]port         `json:"named,omitzero"`
	Limits   limits                  `json:"limits,omitempty" rule:"self.min <= self.max"`
	Template *corev1.PodTemplateSpec `json:"template,omitempty"`
}

type backupStatus struct {
	Copies     int32              `json:"copies" scale:"replicas"`
	Phase      string             `json:"phase,omitempty" enum:"Running,Done"`
	Conditions []metav1.Condition `json:"conditions,omitzero" printColumn:"Ready"`
}

// values are a field's valid values, in the form that its Go type writes, and invalid or doubtful ones. All are JSON.
type values struct{ good, bad []string }

func condition(typ, status, more string) string {
	return fmt.Sprintf(`{"type": %q, "status": %q, "lastTransitionTime": "2020-01-02T03:04:05Z", %s}`, typ, status, more)
}

func fieldValues() map[string]map[string]values {
	const done = `"reason": "Done", "message": ""`
	return map[string]map[string]values{
		"spec": {
			"target":  {[]string{`"disk"`, `"tape"`}, []string{`""`, `"A"`, `1`}},
			"copies":  {[]string{`0`, `2`, `3`}, []string{`-1`, `4294967296`, `"1"`, `1.5`}},
			"count":   {[]string{`1`, `7`}, []string{`0`, `-1`}},
			"mode":    {[]string{`"full"`, `"delta"`}, []string{`""`, `"other"`}},
			"region":  {[]string{`"eu"`, `"eu"`, `"eu"`, `"us"`}, []string{`""`}},
			"paused":  {[]string{`true`, `false`}, []string{`"no"`}},
			"keep":    {[]string{`"1h0m0s"`, `"1.5s"`}, []string{`"7d"`, `""`, `5`}},
			"size":    {[]string{`"1Gi"`, `"500m"`}, []string{`"1GB"`, `0.5`, `true`}},
			"until":   {[]string{`"2030-01-02T03:04:05Z"`}, []string{`"tomorrow"`, `"2030-01-02"`}},
			"tags":    {[]string{`["a"]`, `["b", "c"]`}, []string{`["a", "a"]`, `[1]`}},
			"ports":   {[]string{`[]`, `[{"name": "a"}]`, `[{"name": "b", "number": 8}, {"name": "c"}]`}, []string{`[{"number": 1}]`, `[{"name": "a"}, {"name": "a"}]`, `[{"name": "a", "number": 0}]`, `[{"name": "a", "number": 70000}]`, `[{"name": "toolong"}]`}},
			"named":   {[]string{`{}`, `{"x": {"name": "a"}}`, `{"y": {"name": "b", "number": 9}}`}, []string{`{"z": {"name": "a", "number": 0}}`, `[]`}},
			"limits":  {[]string{`{"min": 2}`, `{"max": 9}`, `{"min": 3, "max": 4}`}, []string{`{"min": 7}`, `{"min": 0}`}},
			"unknown": {nil, []string{`1`}},
			"template": {
				[]string{`{"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "a", "resources": {}}]}}`, `{"metadata": {"labels": {"b": "b"}}, "spec": {"containers": [{"name": "b", "resources": {}}]}}`},
				[]string{`{"metadata": {}, "spec": {"containers": [{"image": "a"}]}}`},
			},
		},
		"status": {
			"copies": {[]string{`0`, `1`, `2`}, []string{`-1`}},
			"phase":  {[]string{`"Running"`, `"Done"`}, []string{`""`, `"Lost"`}},
			"conditions": {
				[]string{"[" + condition("Ready", "True", done) + "]", "[" + condition("Ready", "False", done) + "]", "[" + condition("Verified", "True", done) + "]"},
				[]string{
					"[" + condition("Ready", "Maybe", done) + "]", "[" + condition("Ready", "True", `"reason": "", "message": ""`) + "]",
					"[" + condition("New", "True", `"reason": "Done"`) + "]", "[" + condition("Ready", "True", done) + "," + condition("Ready", "False", done) + "]",
				},
			},
		},
	}
}

// request is one HTTP request. $version in its body stands for the object's current resourceVersion.
type request struct{ method, path, media, body string }

// generator generates requests, most of which are valid.
type generator struct {
	*rand.Rand
	fields map[string]map[string]values
}

func pick[T any](g generator, of ...T) T { return of[g.IntN(len(of))] }

// section returns a spec or a status. It usually has the field that is required.
func (g generator) section(name, required string, nulls, bad bool) string {
	var members []string
	for _, field := range slices.Sorted(maps.Keys(g.fields[name])) {
		v := g.fields[name][field]
		mayBeNull := func() bool {
			return nulls && field != required && v.good != nil && !strings.ContainsAny(v.good[0], "[{")
		}
		n := g.IntN(100)
		present := n < 35 || (name == "status" && n < 70) || (field == required && n < 97)
		switch {
		case n < 3 && bad:
			members = append(members, fmt.Sprintf("%q: %s", field, pick(g, v.bad...)))
		case n < 6 && mayBeNull(): // a CRD stores a null list
			members = append(members, fmt.Sprintf("%q: null", field))
		case v.good != nil && present:
			members = append(members, fmt.Sprintf("%q: %s", field, pick(g, v.good...)))
		}
	}
	return "{" + strings.Join(members, ", ") + "}"
}

func (g generator) request(name string) request {
	const (
		plain, merge, apply = "application/json", "application/merge-patch+json", "application/apply-patch+yaml"
		table               = "application/json;as=Table;v=v1;g=meta.k8s.io"
	)
	one, sub := "/"+name, pick(g, "", "", "/status")
	object := func(media string, versioned bool) string {
		metadata := fmt.Sprintf(`"name": %q`, name) + pick(g, "", `, "labels": {"team": "a"}`, `, "labels": {"team": "b"}`)
		if versioned {
			metadata += pick(g, `, "resourceVersion": "$version"`, `, "resourceVersion": "$version"`, `, "resourceVersion": "$version"`, `, "resourceVersion": "1"`, "")
		}
		return fmt.Sprintf(`{"apiVersion": "data.example.com/v1", "kind": "Backup", "metadata": {%s}, "spec": %s, "status": %s}`,
			metadata, g.section("spec", "target", media != apply, sub == ""), g.section("status", "copies", media != apply, sub != ""))
	}
	switch g.IntN(12) {
	case 0, 1:
		sub = ""
		return request{http.MethodPost, "", plain, object(plain, false)}
	case 2, 3:
		return request{http.MethodPut, one + sub, plain, object(plain, true)}
	case 4, 5:
		return request{http.MethodPatch, one + sub, merge, object(merge, false)}
	case 6, 7, 8:
		return request{http.MethodPatch, one + sub + "?fieldManager=" + pick(g, "a", "b") + pick(g, "", "&force=true"), apply, object(apply, false)}
	case 9:
		return request{http.MethodPatch, one + "/scale", merge, fmt.Sprintf(`{"spec": {"replicas": %d}}`, pick(g, -1, 1, 4))}
	case 10:
		return request{http.MethodGet, "?fieldSelector=" + pick(g, "spec.mode=full", "spec.target!=disk", "spec.count=1"), pick(g, plain, table), ""}
	}
	return pick(g, request{http.MethodGet, one + "/scale", plain, ""}, request{http.MethodGet, one, table, ""},
		request{http.MethodPatch, one, "application/strategic-merge-patch+json", "{}"})
}

// side is a server with the kind in one of its forms.
type side struct {
	client  *http.Client
	base    string
	version string // the last resourceVersion of the object
}

func newSide(t *testing.T, cfg *rest.Config) *side {
	c, err := rest.HTTPClientFor(cfg)
	require.NoError(t, err)
	return &side{client: c, base: cfg.Host + "/apis/data.example.com/v1/namespaces/default/backups"}
}

// send returns the status code, the response without the values that differ between any two servers, and the message of an error.
func (s *side) send(t *testing.T, r request) (code int, response any, message string) {
	body := strings.ReplaceAll(r.body, "$version", s.version)
	req, err := http.NewRequestWithContext(t.Context(), r.method, s.base+r.path, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("User-Agent", "test")
	if req.Header.Set("Content-Type", r.media); r.method == http.MethodGet {
		req.Header.Set("Accept", r.media)
	}
	resp, err := s.client.Do(req)
	require.NoError(t, err)
	var out map[string]any
	require.NoError(t, errors.Join(json.NewDecoder(resp.Body).Decode(&out), resp.Body.Close()))
	switch code = resp.StatusCode; code {
	case http.StatusOK, http.StatusCreated:
	case http.StatusBadRequest, http.StatusInternalServerError: // a value of the wrong type fails when it is decoded or merged
		return http.StatusUnprocessableEntity, nil, fmt.Sprint(out["message"])
	default:
		return code, nil, fmt.Sprint(out["message"])
	}
	if metadata, ok := out["metadata"].(map[string]any); ok && r.method != http.MethodGet {
		s.version, _ = metadata["resourceVersion"].(string)
	}
	if rows, ok := out["rows"].([]any); ok {
		for _, row := range rows {
			cells := row.(map[string]any)["cells"].([]any)
			cells[len(cells)-1] = "age"
		}
	}
	return code, scrub(out), ""
}

func scrub(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range []string{"uid", "resourceVersion", "creationTimestamp", "managedFields", "description", "continue"} {
			delete(v, name)
		}
		maps.DeleteFunc(v, func(_ string, member any) bool { return member == nil }) // Go omits what a CRD stores as null
		for _, member := range v {
			scrub(member)
		}
	case []any:
		for _, item := range v {
			scrub(item)
		}
	}
	return v
}

// TestBothFormsRespondAlike sends the same generated requests to a Go kind and to its CRD. It compares status codes and objects.
func TestBothFormsRespondAlike(t *testing.T) {
	backups := kind.Must(crd.Portable(kind.Must(kind.Define[backupSpec, backupStatus]("data.example.com/v1", "Backup"))))
	definition, err := crd.Export(backups.Kind())
	require.NoError(t, err)
	_, goConfig := startKeelson(t, backups.Kind())
	crdConfig, _ := startWithCRD(t, definition, backups.Kind())
	goForm, crdForm := newSide(t, goConfig), newSide(t, crdConfig)

	g, codes, differences := generator{rand.New(rand.NewPCG(*seed, 0)), fieldValues()}, map[int]int{}, 0
	const perObject = 20
	for sent := 0; sent < *requests && differences < 8; {
		name := fmt.Sprint("b", sent)
		goForm.version, crdForm.version = "1", "1"
		for range perObject {
			r := g.request(name)
			sent++
			goCode, goResponse, goMessage := goForm.send(t, r)
			crdCode, crdResponse, crdMessage := crdForm.send(t, r)
			codes[goCode]++
			goJSON, err := json.Marshal(goResponse)
			require.NoError(t, err)
			crdJSON, err := json.Marshal(crdResponse)
			require.NoError(t, err)
			if !sameOutcome(goCode, crdCode) || string(goJSON) != string(crdJSON) {
				differences++
				t.Errorf("request %d: %v\n Go: %d %s %s\nCRD: %d %s %s", sent, r, goCode, goMessage, goJSON, crdCode, crdMessage, crdJSON)
				break
			}
		}
		goForm.send(t, request{method: http.MethodDelete, path: "/" + name})
		crdForm.send(t, request{method: http.MethodDelete, path: "/" + name})
	}
	t.Logf("responses by status code: %v", codes)
	for _, code := range []int{http.StatusOK, http.StatusCreated, http.StatusConflict, http.StatusUnprocessableEntity} {
		require.Positive(t, codes[code], "no response had the code %d", code)
	}
}

// sameOutcome allows a request that is both invalid and, say, about a missing object to be rejected for either reason.
func sameOutcome(a, b int) bool {
	return a == b || (min(a, b) >= http.StatusBadRequest && max(a, b) == http.StatusUnprocessableEntity)
}
