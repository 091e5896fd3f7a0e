package oracle

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/compat/member"
)

const recordedAdmission = "testdata/admission.json"

// admissionCase is a webhook or a policy for objects with the label case=NAME, and requests that meet it. Everywhere in a case, $case
// is its name, $url the URL of the webhook server and $csr a certificate request.
type admissionCase struct {
	Name    string
	Webhook *scriptedWebhook
	Policy  *struct {
		Resource       string // GROUP/VERSION/RESOURCE; the policy matches creates
		Spec, ParamRef map[string]any
	}
	Steps   Sequence
	Compare []string // the fields of each response to compare, in addition to its status and warnings
}

// scriptedWebhook gives its responses in order, and repeats the last one. If it is mutating, its reinvocationPolicy is IfNeeded.
type scriptedWebhook struct {
	Mutating  bool
	Resource  string   // GROUP/VERSION/RESOURCE
	Operation string   // CREATE by default
	Review    string   // v1 by default
	KeepLast  bool     // it rejects the request if only one ConfigMap of the case is left
	Report    []string // fields of the object; a warning reports for each call whether they are set
	Responses []scriptedResponse
}

// scriptedResponse allows the request if it is zero.
type scriptedResponse struct {
	Status int
	Header map[string]string
	Patch  []any
	Body   string // replaces the usual body; may contain $type, $uid and $patch
}

// TestAdmission compares the effects of webhooks and policies in the envtest binary and in kube-apiserver.
func TestAdmission(t *testing.T) {
	want := map[string]any{}
	if *peer != "" {
		want = runAdmission(t, *peer, member.Start(t, member.Config{}).Endpoints[0])
		if *record {
			write(t, recordedAdmission, want)
		}
	} else {
		read(t, recordedAdmission, &want)
	}
	program, err := BuildKeelson(t.Context(), "../..", t.TempDir())
	require.NoError(t, err)
	var found []difference
	compare("admission", "", want, runAdmission(t, program, "http://127.0.0.1:0"), &found) // Keelson does not use etcd.
	for _, d := range found {
		t.Error(d)
	}
}

// runAdmission starts a server and returns the outcome of each step, by case.
func runAdmission(t *testing.T, program, etcd string) map[string]any {
	p, err := StartAPIServer(t.Context(), program, t.TempDir(), SequenceFlags(etcd)...)
	require.NoError(t, err)
	defer p.Close()
	mux := http.NewServeMux()
	hooks := httptest.NewTLSServer(mux)
	defer hooks.Close()
	cases := readAdmissionCases(t, hooks.URL)
	setup := Sequence{{Method: http.MethodGet, Path: "/api/v1/namespaces/default", Until: "200"}}
	for _, c := range cases {
		if c.Webhook != nil {
			mux.Handle("/"+c.Name+"/", c.handler(t, p.Server))
			setup = append(setup, c.installWebhook(hooks))
		} else {
			setup = append(setup, c.installPolicy()...)
		}
	}
	answers, err := setup.Run(t.Context(), p.Server, 0)
	require.NoError(t, err)
	for _, a := range answers {
		require.True(t, a.Succeeded(), "%v", a.Body)
	}
	out := map[string]any{}
	for _, c := range slices.Backward(cases) {
		answers, err := c.Steps.Run(t.Context(), p.Server, 0)
		require.NoError(t, err)
		var outcomes []map[string]any
		for _, a := range answers {
			outcome := map[string]any{"status": a.Status, "warnings": a.Warnings}
			for _, field := range c.Compare {
				outcome[field] = fieldOf(a.Body, field)
			}
			outcomes = append(outcomes, outcome)
		}
		out[c.Name] = parse([]byte(text(outcomes)))
	}
	return out
}

func readAdmissionCases(t *testing.T, url string) []admissionCase {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	require.NoError(t, err)
	csr := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
	data, err := os.ReadFile("testdata/admission.yaml")
	require.NoError(t, err)
	var raw []map[string]any
	require.NoError(t, yaml.Unmarshal(data, &raw))
	cases := make([]admissionCase, len(raw))
	for i, c := range raw {
		filled := strings.NewReplacer("$case", stringAt(c, "name"), "$url", url, "$csr", csr).Replace(text(c))
		require.NoError(t, yaml.UnmarshalStrict([]byte(filled), &cases[i]))
	}
	return cases
}

func fieldOf(object any, path string) any {
	for key := range strings.SplitSeq(path, ".") {
		object = At(object, []any{key})
	}
	return object
}

func rulesFor(resource, operation string) []any {
	parts := strings.SplitN(resource, "/", 3)
	return []any{map[string]any{"apiGroups": parts[:1], "apiVersions": parts[1:2], "resources": parts[2:], "operations": []string{operation}}}
}

func (c admissionCase) selector() any {
	return map[string]any{"matchLabels": map[string]string{"case": c.Name}}
}

func (c admissionCase) create(resource, field string, content any) Step {
	body := map[string]any{"metadata": map[string]any{"name": c.Name}, field: content}
	return Step{Method: http.MethodPost, Path: "/apis/admissionregistration.k8s.io/v1/" + resource, Body: text(body)}
}

func (c admissionCase) installWebhook(server *httptest.Server) Step {
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	hook := map[string]any{
		"name": c.Name + ".example.com", "sideEffects": "None", "admissionReviewVersions": []string{cmp.Or(c.Webhook.Review, "v1")},
		"clientConfig": map[string]any{"url": server.URL + "/" + c.Name + "/review", "caBundle": ca}, "timeoutSeconds": 30,
		"rules": rulesFor(c.Webhook.Resource, cmp.Or(c.Webhook.Operation, "CREATE")), "objectSelector": c.selector(),
	}
	if !c.Webhook.Mutating {
		return c.create("validatingwebhookconfigurations", "webhooks", []any{hook})
	}
	hook["reinvocationPolicy"] = "IfNeeded"
	return c.create("mutatingwebhookconfigurations", "webhooks", []any{hook})
}

func (c admissionCase) installPolicy() Sequence {
	spec, binding, phase := c.Policy.Spec, map[string]any{"policyName": c.Name, "paramRef": c.Policy.ParamRef}, "mutating"
	spec["matchConstraints"] = map[string]any{"resourceRules": rulesFor(c.Policy.Resource, "CREATE"), "objectSelector": c.selector()}
	if spec["mutations"] == nil {
		phase, binding["validationActions"] = "validating", []string{"Deny"}
	}
	return Sequence{c.create(phase+"admissionpolicies", "spec", spec), c.create(phase+"admissionpolicybindings", "spec", binding)}
}

func (c admissionCase) handler(t *testing.T, api Server) http.HandlerFunc {
	var calls atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		review, call := parse(body), int(calls.Add(1))
		var script scriptedResponse
		if all := c.Webhook.Responses; len(all) > 0 {
			script = all[min(call, len(all))-1]
		}
		uid, _ := fieldOf(review, "request.uid").(string)
		patch := base64.StdEncoding.EncodeToString([]byte(text(script.Patch)))
		response := map[string]any{"uid": uid, "allowed": true}
		if script.Patch != nil {
			response["patch"], response["patchType"] = patch, "JSONPatch"
		}
		var warnings []string
		for _, field := range c.Webhook.Report {
			warnings = append(warnings, fmt.Sprintf("call %d: %s is set: %v", call, field, fieldOf(review, "request.object."+field) != nil))
		}
		response["warnings"] = warnings
		if c.Webhook.KeepLast {
			path := "/api/v1/namespaces/default/configmaps?labelSelector=case=" + c.Name
			list, err := try(r.Context(), api.Client, api.Base, request{method: http.MethodGet, path: path, header: http.Header{}})
			assert.NoError(t, err)
			items, _ := fieldOf(list.Body, "items").([]any)
			response["allowed"] = len(items) > 1
		}
		assert.Equal(t, "kube-apiserver-admission", r.UserAgent())
		for name, value := range script.Header {
			w.Header().Set(name, value)
		}
		w.WriteHeader(cmp.Or(script.Status, http.StatusOK))
		encoded, err := json.Marshal(response)
		assert.NoError(t, err)
		fill := strings.NewReplacer("$type", `"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"`, "$uid", uid, "$patch", patch)
		_, _ = fill.WriteString(w, cmp.Or(script.Body, `{$type, "response": `+string(encoded)+"}"))
	}
}
