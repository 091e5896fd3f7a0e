package apiserver_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type workflowSpec struct {
	Queue string `json:"queue,omitempty" minLength:"1" default:"main"`
	Owner string `json:"owner"`
	Steps []struct {
		Script string             `json:"script"`
		CPUs   int32              `json:"cpus,omitempty"`
		Memory *resource.Quantity `json:"memory,omitempty"`
	} `json:"steps" minItems:"1"`
}

const workflowHead = `{"apiVersion":"flow.example.com/v1","kind":"Workflow","metadata":{"name":"w"}`

var workflows = kind.Must(kind.Define[workflowSpec, struct{}]("flow.example.com/v1", "Workflow"))

func serving(k *kind.Kind) func(*apiserver.Config) {
	return func(cfg *apiserver.Config) { cfg.AllowAnonymous, cfg.Kinds = true, append(cfg.Kinds, k) }
}

// sendWorkflow returns the code of the response, and its message and warnings.
func sendWorkflow(t *testing.T, s *apiserver.Server, method, suffix, media, body string) (int, string) {
	r := httptest.NewRequest(method, "/apis/flow.example.com/v1/namespaces/default/workflows"+suffix, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/"+media)
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	var status metav1.Status
	if w.Code >= http.StatusBadRequest {
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &status))
	}
	return w.Code, status.Message + w.Header().Get("Warning")
}

func TestMistakesInGoKindsHaveAPath(t *testing.T) {
	s, c := start(t, serving(kind.Must(crd.Tagged(workflows)).Kind()))
	manifest := func(step string) string {
		return workflowHead + `,"spec":{"owner":"a","steps":[{"script":"a"},` + step + `]}}`
	}
	code, text := sendWorkflow(t, s, "POST", "", "json", manifest(`{"script":"b"}`))
	require.Equal(t, http.StatusCreated, code, text)
	for step, want := range map[string]string{
		`{"script":"b","memory":"4GB"}`: `spec.steps[1].memory: Invalid value: "4GB": must be a quantity`,
		`{"script":"b","cpus":0.5}`:     `spec.steps[1].cpus: Invalid value: 0.5: must be an integer`,
		`{"script":["b"]}`:              `spec.steps[1].script: Invalid value: ["b"]: must be a string`,
		`{"skript":"b"}`:                `spec.steps[1].skript`,
	} {
		for _, r := range []struct{ method, path, media, body string }{
			{"POST", "", "json", manifest(step)},
			{"POST", "", "yaml", manifest(step)},
			{"PUT", "/w", "json", manifest(step)},
			{"PATCH", "/w", "merge-patch+json", manifest(step)},
			{"PATCH", "/w", "json-patch+json", `[{"op":"replace","path":"/spec/steps/1","value":` + step + `}]`},
			{"PATCH", "/w", "apply-patch+yaml", manifest(step)},
			{"PATCH", "/new", "apply-patch+yaml", manifest(step)},
		} {
			for _, validation := range []string{"Strict", "Warn"} {
				code, text := sendWorkflow(t, s, r.method, r.path+"?fieldManager=m&fieldValidation="+validation, r.media, r.body)
				require.Contains(t, text, want, "%v, %s", r, validation)
				if strings.Contains(want, "Invalid value") {
					require.Equal(t, http.StatusUnprocessableEntity, code, r)
				}
			}
		}
		_, err := client.Apply(t.Context(), c, s.Kinds(), []byte(manifest(step)))
		require.ErrorContains(t, err, want)
	}
}

func TestADefaultDoesNotReplaceAnExplicitZero(t *testing.T) {
	s, _ := start(t, serving(kind.Must(crd.Tagged(workflows)).Kind()))
	code, text := sendWorkflow(t, s, "POST", "", "json", workflowHead+`,"spec":{"owner":"a","steps":[{"script":"a"}]}}`)
	require.Equal(t, http.StatusCreated, code, text)
	const whole = workflowHead + `,"spec":{"queue":"","owner":"a","steps":[{"script":"a"}]}}`
	for _, r := range []struct{ method, path, media, body string }{
		{"POST", "", "json", whole},
		{"PUT", "/w", "json", whole},
		{"PATCH", "/w", "merge-patch+json", `{"spec":{"queue":""}}`},
		{"PATCH", "/w", "apply-patch+yaml", workflowHead + `,"spec":{"queue":""}}`},
	} {
		suffix := r.path + "?fieldManager=m"
		if r.media == "apply-patch+yaml" {
			suffix += "&force=true"
		}
		_, text := sendWorkflow(t, s, r.method, suffix, r.media, r.body)
		require.Contains(t, text, "spec.queue in body should be at least 1 chars long", r)
	}
}

func TestAnUpdateOfAGoKindNeedsAResourceVersion(t *testing.T) {
	notes := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Note"))
	_, c := start(t, serving(notes.Kind()))
	objects, note := client.For(c, notes), notes.New()
	note.Namespace, note.Name = "default", "a"
	stored, err := objects.Create(t.Context(), note)
	require.NoError(t, err)

	_, err = objects.Update(t.Context(), note)
	require.ErrorContains(t, err, "must be specified for an update")
	_, err = objects.UpdateStatus(t.Context(), note)
	require.ErrorContains(t, err, "must be specified for an update")
	_, err = objects.Update(t.Context(), stored)
	require.NoError(t, err)
	_, err = objects.Apply(t.Context(), note, client.ManagedBy("test"))
	require.NoError(t, err)
}

func TestAnAbsentSpecIsValidatedLikeAnEmptyOne(t *testing.T) {
	lenient, _ := start(t, serving(kind.Must(kind.Define[struct{}, struct{}]("flow.example.com/v1", "Workflow")).Kind()))
	s, c := startOn(t, lenient.Store(), serving(kind.Must(crd.Tagged(workflows)).Kind()))
	for _, spec := range []string{`}`, `,"spec":null}`, `,"spec":{}}`} {
		_, text := sendWorkflow(t, s, "POST", "", "json", workflowHead+spec)
		require.Contains(t, text, "spec.owner: Required value", spec)
		_, text = sendWorkflow(t, s, "PATCH", "/w?fieldManager=m", "apply-patch+yaml", workflowHead+spec)
		require.Contains(t, text, "spec.owner: Required value", spec)
	}
	_, text := sendWorkflow(t, s, "POST", "", "json", workflowHead+`,"spec":{"owner":"a","steps":null}}`)
	require.Contains(t, text, "spec.steps in body should have at least 1 items")

	code, text := sendWorkflow(t, lenient, "POST", "", "json", workflowHead+`}`)
	require.Equal(t, http.StatusCreated, code, text)
	stored, err := client.For(c, workflows).Get(t.Context(), "default", "w")
	require.NoError(t, err)
	whole, err := json.Marshal(stored)
	require.NoError(t, err)
	for _, r := range []struct{ method, path, media, body string }{
		{"PUT", "/w?dryRun=All", "json", string(whole)},
		{"PUT", "/w/status", "json", strings.Replace(workflowHead, `"w"`, `"w","resourceVersion":"`+stored.ResourceVersion+`"`, 1) + `}`},
		{"PATCH", "/w", "merge-patch+json", `{"metadata":{"labels":{"a":"b"}}}`},
		{"PATCH", "/w", "json-patch+json", `[{"op":"replace","path":"/spec/owner","value":"b"}]`},
		{"PATCH", "/w?fieldManager=m", "apply-patch+yaml", workflowHead + `}`},
	} {
		code, text := sendWorkflow(t, s, r.method, r.path, r.media, r.body)
		require.Equal(t, http.StatusOK, code, "%v: %s", r, text)
	}
}
