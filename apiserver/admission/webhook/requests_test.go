package webhook_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	everything = `rules: [{apiGroups: ["", example.com], apiVersions: [v1], resources: ["*/*"], operations: ["*"]}]`
	configMaps = "/api/v1/namespaces/shop/configmaps"
	shopPods   = "/api/v1/namespaces/shop/pods"
	configMap  = `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}`
	boundPod   = `{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop}, spec: {nodeName: n1, containers: [{name: c, image: i}]}}`
)

// send makes an HTTP request. A PATCH is an apply.
func (p *plane) send(method, path, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(p.t.Context(), method, path, strings.NewReader(body))
	r.Header.Set("User-Agent", "test")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/apply-patch+yaml")
	}
	p.server.ServeHTTP(w, r)
	return w
}

// record adds a webhook that allows everything, and returns the requests that it receives.
func (p *plane) record(kindOf string) *[]*admissionv1.AdmissionRequest {
	seen := new([]*admissionv1.AdmissionRequest)
	p.respond("record", func(r *admissionv1.AdmissionRequest, _ *admissionv1.AdmissionResponse) { *seen = append(*seen, r) })
	p.hooks(kindOf, "record", "record "+everything)
	return seen
}

func TestDenialIsNotMistakenForARace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		require.Equal(t, http.StatusCreated, p.send(http.MethodPost, configMaps, configMap).Code)
		var reason metav1.StatusReason
		p.respond("deny", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			a.Allowed, a.Result = false, &metav1.Status{Code: http.StatusConflict, Reason: reason, Message: "in use"}
		})
		p.hooks("Validating", "deny", "deny "+everything)
		for _, reason = range []metav1.StatusReason{metav1.StatusReasonConflict, metav1.StatusReasonAlreadyExists} {
			for _, w := range []*httptest.ResponseRecorder{
				p.send(http.MethodDelete, configMaps, ""),
				p.send(http.MethodPatch, configMaps+"/b?fieldManager=m", `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "b"}}`),
				p.send(http.MethodPut, "/api/v1/namespaces/shop/endpoints/b", `{"metadata": {"name": "b"}}`),
			} {
				require.Equal(t, http.StatusConflict, w.Code, "%s", w.Body)
				require.Contains(t, w.Body.String(), "in use")
			}
		}
	})
}

func TestRequestHasOnlySentOptionsAndTheGeneratedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		seen := p.record("Validating")
		p.send(http.MethodPost, configMaps, `{"metadata": {"generateName": "gen-"}}`)
		p.send(http.MethodPost, configMaps+"?fieldManager=test&fieldValidation=Warn", configMap)
		require.Len(t, *seen, 2)
		require.Regexp(t, `^gen-\w{5}$`, (*seen)[0].Name)
		const options = `{"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1"%s}`
		require.JSONEq(t, fmt.Sprintf(options, ""), string((*seen)[0].Options.Raw))
		require.JSONEq(t, fmt.Sprintf(options, `, "fieldManager": "test", "fieldValidation": "Warn"`), string((*seen)[1].Options.Raw))
	})
}

func TestDeleteShowsTheGracePeriodThatApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply(boundPod)
		seen := p.record("Validating")
		for _, query := range []string{"", "", "?gracePeriodSeconds=40", "?gracePeriodSeconds=0"} {
			require.Equal(t, http.StatusOK, p.send(http.MethodDelete, shopPods+"/web"+query, "").Code)
		}
		var periods []int64
		for _, r := range *seen {
			var options metav1.DeleteOptions
			require.NoError(t, json.Unmarshal(r.Options.Raw, &options))
			periods = append(periods, *options.GracePeriodSeconds)
		}
		require.Equal(t, []int64{30, 0}, periods, "a delete that changes nothing is not admitted")
	})
}

func TestEvictionInV1beta1(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply(boundPod)
		seen := p.record("Mutating")
		w := p.send(http.MethodPost, shopPods+"/web/eviction", `{"apiVersion": "policy/v1beta1", "kind": "Eviction", "metadata": {"name": "web"}}`)
		require.Equal(t, http.StatusCreated, w.Code, "%s", w.Body)
		require.Contains(t, string((*seen)[0].Object.Raw), `"apiVersion":"policy/v1"`)
	})
}

func TestReinvocationPolicyOnAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply("{apiVersion: v1, kind: Node, metadata: {name: n1}}\n---\n" + boundPod)
		p.respond("allow", nil)
		p.hooks("Mutating", "allow", "allow reinvocationPolicy: IfNeeded, "+everything)
		options := corev1.PodExecOptions{Container: "c", Command: []string{"ls"}, Stdout: true}
		require.ErrorContains(t, p.client.(client.Streamer).Exec(t.Context(), "shop", "web", options, client.Streams{Stdout: io.Discard}), errNoNode.Error())
	})
}

func TestAdmissionSeesEveryStreamThatIsOpened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply(boundPod)
		seen := p.record("Validating")
		p.send(http.MethodPost, shopPods+"/web/exec?command=sh&stdin=false&input=1&stdout=true&output=0&stderr=False", "")
		require.JSONEq(t, `{"apiVersion": "v1", "kind": "PodExecOptions", "command": ["sh"], "stdin": true, "stdout": true}`, string((*seen)[0].Object.Raw))
	})
}

func TestWhatAPatchMaySet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.example.com}, spec: {group: example.com, scope: Cluster,
			names: {kind: Thing, plural: things}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
			size: {type: integer, default: 3}, color: {type: string}}}}}]}}`)
		synctest.Wait()
		var path, value string
		p.respond("set", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			patch(a, fmt.Sprintf(`[{"op": "add", "path": %q, "value": %s}]`, path, value))
		})
		p.hooks("Mutating", "set", "set "+everything)
		for _, c := range []struct {
			name, path, value string
			code              int
			has, lacks        string
		}{
			{"a", "/color", "null", http.StatusUnprocessableEntity, "color in body must be of type string", "size"},
			{"b", "/size", "null", http.StatusCreated, `"size":3`, "null"},
			{"c", "/typo", "1", http.StatusCreated, `"size":3`, "typo"},
			{"d", "/metadata/deletionTimestamp", `"2020-01-01T00:00:00Z"`, http.StatusCreated, `"size":3`, "deletionTimestamp"},
			{"d", "/metadata/resourceVersion", `"1"`, http.StatusConflict, "the object has been modified", "size"},
		} {
			path, value = c.path, c.value
			w := p.send(http.MethodPatch, "/apis/example.com/v1/things/"+c.name+"?fieldManager=m", `{apiVersion: example.com/v1, kind: Thing, metadata: {name: `+c.name+`}}`)
			require.Equal(t, c.code, w.Code, "%s: %s", path, w.Body)
			require.Contains(t, w.Body.String(), c.has, path)
			require.NotContains(t, w.Body.String(), c.lacks, path)
		}
		require.NotContains(t, p.send(http.MethodGet, "/apis/example.com/v1/things", "").Body.String(), "typo")
	})
}

func TestMutatingWebhookSeesWhatWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		var seen corev1.ResourceQuota
		p.respond("label", func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			seen = corev1.ResourceQuota{}
			_ = json.Unmarshal(r.Object.Raw, &seen)
			patch(a, `[{"op": "add", "path": "/metadata/annotations", "value": {"seen": "yes"}}]`)
		})
		p.hooks("Mutating", "label", `label rules: [{apiGroups: [""], apiVersions: [v1], resources: ["*/*"], operations: ["*"]}]`)
		pods := func(n string) corev1.ResourceList { return corev1.ResourceList{"pods": resource.MustParse(n)} }
		write := func(r client.Request) *corev1.ResourceQuota {
			r.Kind, r.Namespace, r.Name = kind.ResourceQuota.Kind(), "shop", "q"
			resp, err := p.client.Do(t.Context(), &r)
			require.NoError(t, err)
			return resp.Object.(*corev1.ResourceQuota)
		}
		sent := kind.ResourceQuota.New()
		sent.Namespace, sent.Name, sent.Spec.Hard, sent.Status.Hard = "shop", "q", pods("1"), pods("2")

		created := write(client.Request{Verb: client.Create, Object: sent})
		require.Equal(t, "2", seen.Status.Hard.Pods().String())
		require.Empty(t, created.Status)

		updated := write(client.Request{Verb: client.Update, Object: sent})
		require.Equal(t, "2", seen.Status.Hard.Pods().String())
		require.Empty(t, seen.UID)
		require.Empty(t, seen.ResourceVersion)
		require.Empty(t, updated.Status)
		require.Equal(t, created.UID, updated.UID)

		patched := write(client.Request{
			Verb: client.Patch, Subresource: "status", PatchType: "application/merge-patch+json",
			PatchData: []byte(`{"spec": {"hard": {"pods": "3"}}, "status": {"hard": {"pods": "4"}}}`),
		})
		require.Equal(t, "3", seen.Spec.Hard.Pods().String())
		require.Equal(t, "1", patched.Spec.Hard.Pods().String())
		require.Equal(t, "4", patched.Status.Hard.Pods().String())

		write(client.Request{Verb: client.Update, Subresource: "status", Object: sent})
		require.Equal(t, "1", seen.Spec.Hard.Pods().String(), "an in-process status update shows the stored spec")
	})
}
