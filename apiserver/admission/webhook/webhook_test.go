package webhook_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/webhook"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// plane is an API server, and a server of webhooks that it reaches at https://hooks.example.com and behind Service hooks/all. All of it is in
// memory and in virtual time.
type plane struct {
	t      *testing.T
	server *apiserver.Server
	client client.Client
	kinds  *kind.Set
	ca     []byte
	answer map[string]http.HandlerFunc // by path
}

func start(t *testing.T, more ...admission.Plugin) *plane {
	p := &plane{t: t, answer: map[string]http.HandlerFunc{}}
	ca, err := pki.NewCA("hooks", time.Hour)
	require.NoError(t, err)
	p.ca = ca.CertPEM()
	pair, err := ca.Issue(pki.Request{Hosts: []string{"hooks.example.com", "all.hooks.svc"}})
	require.NoError(t, err)
	certificate, err := pair.TLS()
	require.NoError(t, err)
	l := memnet.Listen("hooks")
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.answer[r.URL.Path](w, r) }), ErrorLog: log.New(io.Discard, "", 0)}
	served := make(chan error, 1)
	go func() {
		served <- web.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certificate}}))
	}()
	calls := hook.New(hook.Config{Dial: l.DialContext, Resolve: func(_ context.Context, namespace, name string, port int32) (string, error) {
		return fmt.Sprintf("%s.%s:%d", name, namespace, port), nil
	}})

	st, err := store.Open(context.Background(), store.Config{})
	require.NoError(t, err)
	custom := crd.New(crd.Config{})
	s, err := apiserver.New(st, apiserver.Config{
		Definitions: &apiserver.Definitions{Kind: crd.Type().Kind(), Kinds: custom.Of, Same: custom.Same},
		Kinds:       append(builtin.Kinds(), crd.Type().Kind()), AllowAnonymous: true, Nodes: &nodeproxy.Config{Dial: func(context.Context, *corev1.Node) (net.Conn, error) { return nil, errNoNode }},
		AdmissionFrom: func(c client.Client) []admission.Plugin { return append(more, webhook.New(c, calls)) },
	})
	require.NoError(t, err)
	p.server = s
	ctx, cancel := context.WithCancel(context.Background())
	definitions, err := crd.NewController(s.Client(authn.System("apiserver")), custom, nil)
	require.NoError(t, err)
	done := make(chan error, 2)
	go func() { done <- s.Run(ctx) }()
	go func() { done <- definitions.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
		require.NoError(t, <-done)
		require.NoError(t, st.Close())
		calls.Close()
		require.NoError(t, web.Close())
		<-served
	})
	p.client, p.kinds = s.Client(authn.User{Name: "ann", Groups: []string{"dev"}, Extra: map[string][]string{"team": {"a"}}}), s.Kinds()
	p.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {stage: test}}}`)
	return p
}

// errNoNode is what comes of a stream that was let through.
var errNoNode = errors.New("the test has no nodes")

// apply creates what a manifest says.
func (p *plane) apply(manifest string) {
	p.t.Helper()
	list, err := p.kinds.DecodeManifest([]byte(manifest))
	require.NoError(p.t, err)
	for _, d := range list {
		_, err := p.client.Do(p.t.Context(), &client.Request{Verb: client.Create, Kind: d.Kind, Object: d.Object})
		require.NoError(p.t, err)
	}
}

// hooks writes a configuration: each line is a webhook's path and whatever else it says.
func (p *plane) hooks(kindOf, name string, lines ...string) {
	p.t.Helper()
	text := fmt.Sprintf("apiVersion: admissionregistration.k8s.io/v1\nkind: %sWebhookConfiguration\nmetadata: {name: %s}\nwebhooks:\n", kindOf, name)
	for _, line := range lines {
		path, more, _ := strings.Cut(line, " ")
		if more != "" {
			more = ", " + more
		}
		if !strings.Contains(more, "rules:") {
			more += `, rules: [{apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: ["*"]}]`
		}
		if !strings.Contains(more, "sideEffects:") {
			more += ", sideEffects: None"
		}
		ca, _ := json.Marshal(p.ca)
		text += fmt.Sprintf("- {name: %s.example.com, admissionReviewVersions: [v1], clientConfig: {url: \"https://hooks.example.com/%s\", caBundle: %s}%s}\n", path, path, ca, more)
	}
	p.apply(text)
}

// respond makes a webhook of a function; nil allows.
func (p *plane) respond(path string, f func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse)) {
	p.answer["/"+path] = func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if data, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(data, &review) != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
		if f != nil {
			f(review.Request, review.Response)
		}
		review.Request = nil
		_ = json.NewEncoder(w).Encode(review)
	}
}

func patch(a *admissionv1.AdmissionResponse, text string) {
	a.Patch, a.PatchType = []byte(text), new(admissionv1.PatchTypeJSONPatch)
}

// create creates a ConfigMap.
func (p *plane) create(name string, change ...func(*client.Request)) (*corev1.ConfigMap, []string, error) {
	cm := kind.ConfigMap.New()
	cm.Namespace, cm.Name, cm.Data = "shop", name, map[string]string{"by": ""}
	req := client.Request{Verb: client.Create, Kind: kind.ConfigMap.Kind(), Object: cm}
	for _, f := range change {
		f(&req)
	}
	resp, err := p.client.Do(p.t.Context(), &req)
	if err != nil {
		return nil, nil, err
	}
	return resp.Object.(*corev1.ConfigMap), resp.Warnings, nil
}

func TestMutating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		var order []string
		add := func(name string) {
			p.respond(name, func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
				var cm corev1.ConfigMap
				_ = json.Unmarshal(r.Object.Raw, &cm)
				order = append(order, name)
				patch(a, fmt.Sprintf(`[{"op": "replace", "path": "/data/by", "value": %q}]`, cm.Data["by"]+name))
				a.Warnings = []string{name + " was here"}
			})
		}
		add("a")
		add("b")
		add("c")
		p.hooks("Mutating", "second", "c")
		p.hooks("Mutating", "first", "a reinvocationPolicy: IfNeeded", "b")
		cm, warnings, err := p.create("one")
		require.NoError(t, err)
		require.Equal(t, "abca", cm.Data["by"], "by name of the configuration; a sees what b and c have changed")
		require.Equal(t, []string{"a", "b", "c", "a"}, order)
		require.Equal(t, []string{"a was here", "b was here", "c was here", "a was here"}, warnings)
		require.NoError(t, client.For(p.client, kind.MutatingWebhookConfiguration).Delete(t.Context(), "", "first"))
		cm, _, err = p.create("two")
		require.NoError(t, err)
		require.Equal(t, "c", cm.Data["by"], "a change of a configuration counts for the next request")
	})
}

// TestRequest holds what a webhook is told.
func TestRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		var seen []string
		p.respond("see", func(r *admissionv1.AdmissionRequest, _ *admissionv1.AdmissionResponse) {
			require.NotEmpty(t, r.UID)
			r.UID = ""
			for _, raw := range []*[]byte{&r.Object.Raw, &r.OldObject.Raw} {
				var short struct {
					Kind     string `json:"kind,omitempty"`
					Metadata struct {
						Name string `json:"name"`
						UID  string `json:"uid"`
					} `json:"metadata"`
				}
				if *raw != nil && string(*raw) != "null" {
					require.NoError(t, json.Unmarshal(*raw, &short))
					*raw = fmt.Appendf(nil, "%q", fmt.Sprintf("%s %s %v", short.Kind, short.Metadata.Name, short.Metadata.UID != ""))
				}
			}
			data, err := json.Marshal(r)
			require.NoError(t, err)
			seen = append(seen, string(data))
		})
		p.hooks("Validating", "see", `see rules: [{apiGroups: ["", apps], apiVersions: [v1], resources: ["*/*"], operations: ["*"]}]`)
		ctx := t.Context()
		_, _, err := p.create("", func(r *client.Request) { r.Object.SetGenerateName("x-"); r.FieldManager = "me" })
		require.NoError(t, err)
		p.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: shop}, spec: {replicas: 1, selector: {matchLabels: {a: b}},
			template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}`)
		_, err = p.client.Do(ctx, &client.Request{Verb: client.Patch, Kind: kind.Deployment.Kind(), Namespace: "shop", Name: "web", Subresource: "scale",
			PatchType: "application/merge-patch+json", PatchData: []byte(`{"spec": {"replicas": 2}}`)})
		require.NoError(t, err)
		_, err = p.client.Do(ctx, &client.Request{Verb: client.Delete, Kind: kind.Namespace.Kind(), Name: "shop", DryRun: true})
		require.NoError(t, err)
		const who = `"userInfo":{"username":"ann","groups":["dev"],"extra":{"team":["a"]}}`
		require.Equal(t, []string{
			`{"uid":"","kind":{"group":"","version":"v1","kind":"ConfigMap"},"resource":{"group":"","version":"v1","resource":"configmaps"},"requestKind":{"group":"","version":"v1","kind":"ConfigMap"},"requestResource":{"group":"","version":"v1","resource":"configmaps"},` +
				`"name":"x-","namespace":"shop","operation":"CREATE",` + who + `,"object":"ConfigMap x- true","oldObject":null,"dryRun":false,"options":{"kind":"CreateOptions","apiVersion":"meta.k8s.io/v1","fieldManager":"me"}}`,
			`{"uid":"","kind":{"group":"apps","version":"v1","kind":"Deployment"},"resource":{"group":"apps","version":"v1","resource":"deployments"},"requestKind":{"group":"apps","version":"v1","kind":"Deployment"},"requestResource":{"group":"apps","version":"v1","resource":"deployments"},` +
				`"name":"web","namespace":"shop","operation":"CREATE",` + who + `,"object":"Deployment web true","oldObject":null,"dryRun":false,"options":{"kind":"CreateOptions","apiVersion":"meta.k8s.io/v1"}}`,
			`{"uid":"","kind":{"group":"autoscaling","version":"v1","kind":"Scale"},"resource":{"group":"apps","version":"v1","resource":"deployments"},"subResource":"scale","requestKind":{"group":"autoscaling","version":"v1","kind":"Scale"},"requestResource":{"group":"apps","version":"v1","resource":"deployments"},"requestSubResource":"scale",` +
				`"name":"web","namespace":"shop","operation":"UPDATE",` + who + `,"object":"Scale web true","oldObject":"Scale web true","dryRun":false,"options":{"kind":"UpdateOptions","apiVersion":"meta.k8s.io/v1"}}`,
			`{"uid":"","kind":{"group":"","version":"v1","kind":"Namespace"},"resource":{"group":"","version":"v1","resource":"namespaces"},"requestKind":{"group":"","version":"v1","kind":"Namespace"},"requestResource":{"group":"","version":"v1","resource":"namespaces"},` +
				`"name":"shop","namespace":"shop","operation":"DELETE",` + who + `,"object":null,"oldObject":"Namespace shop true","dryRun":true,"options":{"kind":"DeleteOptions","apiVersion":"meta.k8s.io/v1","dryRun":["All"]}}`,
		}, cut(seen))
	})
}

// cut takes the random end of a generated name away.
func cut(seen []string) []string {
	seen[0] = regexp.MustCompile(`\bx-\w{5}`).ReplaceAllString(seen[0], "x-")
	return seen
}

// TestWhatIsAsked holds which requests a webhook wants to see.
func TestWhatIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		calls := 0
		p.respond("no", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) { calls++ })
		rule := func(group, version, resource, operation, scope string) string {
			return fmt.Sprintf("rules: [{apiGroups: [%q], apiVersions: [%q], resources: [%q], operations: [%q], scope: %q}]", group, version, resource, operation, scope)
		}
		for i, c := range []struct {
			webhook string
			asked   bool
		}{
			{rule("*", "*", "*", "*", "*"), true},
			{rule("", "v1", "*/*", "CREATE", "Namespaced"), true},
			{rule("", "v1", "configmaps/status", "*", "*"), false},
			{rule("", "v1", "configmaps", "UPDATE", "*"), false},
			{rule("apps", "v1", "configmaps", "*", "*"), false},
			{rule("", "v2", "configmaps", "*", "*"), false},
			{rule("", "v1", "configmaps", "*", "Cluster"), false},
			{"namespaceSelector: {matchLabels: {stage: test}}", true},
			{"namespaceSelector: {matchLabels: {stage: live}}", false},
			{"objectSelector: {matchLabels: {app: web}}", true},
			{"objectSelector: {matchExpressions: [{key: app, operator: DoesNotExist}]}", false},
			{`matchConditions: [{name: ann, expression: "request.userInfo.username == 'ann' && object.data.by == ''"}]`, true},
			{`matchConditions: [{name: ann, expression: "object.metadata.name.startsWith('x')"}, {name: bad, expression: "object.nothing == 1"}]`, false},
			{`failurePolicy: Ignore, matchConditions: [{name: bad, expression: "object.nothing == 1"}]`, false},
			{`matchConditions: [{name: may, expression: "authorizer.group('').resource('pods').namespace('shop').check('get').allowed()"}]`, true},
		} {
			calls = 0
			p.hooks("Validating", "asked", "no "+c.webhook)
			_, _, err := p.create(fmt.Sprintf("c%d", i), func(r *client.Request) { r.Object.SetLabels(map[string]string{"app": "web"}) })
			require.NoError(t, err, c.webhook)
			require.Equal(t, c.asked, calls == 1, c.webhook)
			require.NoError(t, client.For(p.client, kind.ValidatingWebhookConfiguration).Delete(t.Context(), "", "asked"))
		}
		require.Zero(t, calls-1, "the webhook configurations themselves are nobody's business")
		p.hooks("Validating", "bad", `no matchConditions: [{name: bad, expression: "object.nothing == 1"}]`)
		_, _, err := p.create("last")
		require.True(t, apierrors.IsForbidden(err), err)
		require.ErrorContains(t, err, "no such key: nothing")
	})
}

// TestVersions holds that a rule about one version sees requests in another.
func TestVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		var seen []string
		p.respond("old", func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			var obj struct {
				APIVersion string
				Spec       map[string]any
			}
			_ = json.Unmarshal(r.Object.Raw, &obj)
			seen = append(seen, r.Resource.Version, r.RequestResource.Version, obj.APIVersion, fmt.Sprint(obj.Spec["targetCPUUtilizationPercentage"]))
			patch(a, `[{"op": "replace", "path": "/spec/maxReplicas", "value": 7}]`)
		})
		p.hooks("Mutating", "old", "old rules: [{apiGroups: [autoscaling], apiVersions: [v1], resources: [horizontalpodautoscalers], operations: [CREATE]}]")
		p.apply(`{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web, namespace: shop}, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web},
			metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]}}`)
		require.Equal(t, []string{"v1", "v2", "autoscaling/v1", "50"}, seen)
		hpa, err := client.For(p.client, kind.HorizontalPodAutoscaler).Get(t.Context(), "shop", "web")
		require.NoError(t, err)
		require.EqualValues(t, 7, hpa.Spec.MaxReplicas)
	})
}

// TestMischief holds what becomes of a write when a webhook misbehaves: an error that says so, or the write, as its failure policy wants it.
func TestMischief(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		raw := func(f func(uid string) string) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				var review admissionv1.AdmissionReview
				_ = json.NewDecoder(r.Body).Decode(&review)
				_, _ = io.WriteString(w, f(string(review.Request.UID)))
			}
		}
		const ok = `{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": {"uid": %q, "allowed": true%s}}`
		with := func(more string) http.HandlerFunc {
			return raw(func(uid string) string { return fmt.Sprintf(ok, uid, more) })
		}
		for name, c := range map[string]struct {
			answer http.HandlerFunc
			want   string
			always bool // the failure policy does not help
		}{
			"hangs": {func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body); <-r.Context().Done() }, `Post "https://hooks.example.com/bad?timeout=2s": context deadline exceeded`, false},
			"hangs midway": {func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				_, _ = io.WriteString(w, "{")
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
			}, "context deadline exceeded", false},
			"redirects": {func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, "https://other.example.com/fine", http.StatusTemporaryRedirect)
			}, "only redirects within https://hooks.example.com are followed", false},
			"panics": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "EOF", false},
			"fails": {func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, "out of order", http.StatusInternalServerError)
			}, `an error on the server ("out of order") has prevented the request from succeeding`, false},
			"talks":        {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.Copy(w, io.LimitReader(zeros{}, 11<<20)) }, "more than 10485760 bytes", false},
			"mumbles":      {raw(func(string) string { return "<html>" }), "the answer is no AdmissionReview", false},
			"says nothing": {raw(func(string) string { return `{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}` }), "webhook response was absent", false},
			"other uid":    {raw(func(string) string { return fmt.Sprintf(ok, "x", "") }), `got "x"`, false},
			"other kind":   {raw(func(uid string) string { return strings.Replace(fmt.Sprintf(ok, uid, ""), "AdmissionReview", "Pod", 1) }), "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got admission.k8s.io/v1, Kind=Pod", false},
			"no type":      {with(`, "patch": "W10="`), "webhook returned response.patch but not response.patchType", false},
			"no patch":     {with(`, "patch": "e30=", "patchType": "JSONPatch"`), "undecodable patch", false},
			"lost patch":   {with(`, "patch": "W3sib3AiOiJyZW1vdmUiLCJwYXRoIjoiL3gveSJ9XQ==", "patchType": "JSONPatch"`), "/x/y", true},
		} {
			p.answer["/bad"] = c.answer
			p.hooks("Mutating", "strict", "bad timeoutSeconds: 2")
			begun := time.Now()
			_, _, err := p.create("never")
			require.True(t, apierrors.IsInternalError(err), "%s: %v", name, err)
			require.ErrorContains(t, err, c.want, name)
			require.LessOrEqual(t, time.Since(begun), 2*time.Second, name)
			require.NoError(t, client.For(p.client, kind.MutatingWebhookConfiguration).Delete(t.Context(), "", "strict"))
			p.hooks("Mutating", "lax", "bad timeoutSeconds: 2, failurePolicy: Ignore")
			_, _, err = p.create("made", func(r *client.Request) { r.DryRun = true })
			require.Equal(t, c.always, err != nil, "%s: %v", name, err)
			require.NoError(t, client.For(p.client, kind.MutatingWebhookConfiguration).Delete(t.Context(), "", "lax"))
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		for _, c := range []struct {
			result *metav1.Status
			code   int32
			want   string
		}{
			{nil, 400, `admission webhook "deny.example.com" denied the request without explanation`},
			{&metav1.Status{Reason: "Tired"}, 400, `admission webhook "deny.example.com" denied the request: Tired`},
			{&metav1.Status{Code: 403, Reason: metav1.StatusReasonForbidden, Message: "not on a Friday"}, 403, `admission webhook "deny.example.com" denied the request: not on a Friday`},
		} {
			p.respond("deny", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
				a.Allowed, a.Result, a.Warnings = false, c.result, []string{"think again"}
			})
			p.respond("fine", nil)
			p.hooks("Validating", "deny", "fine", "deny")
			_, _, err := p.create("x")
			var refused apierrors.APIStatus
			require.ErrorAs(t, err, &refused)
			require.Equal(t, c.want, refused.Status().Message)
			require.Equal(t, c.code, refused.Status().Code)
			var warned *client.WarnedError
			require.ErrorAs(t, err, &warned)
			require.Equal(t, []string{"think again"}, warned.Warnings)
			require.NoError(t, client.For(p.client, kind.ValidatingWebhookConfiguration).Delete(t.Context(), "", "deny"))
		}
	})
}

// TestService calls a webhook behind a Service, whose certificate must be valid for the Service's name.
func TestService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.respond("pods", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			patch(a, `[{"op": "add", "path": "/data/at", "value": "service"}]`)
		})
		ca, err := json.Marshal(p.ca)
		require.NoError(t, err)
		configure := func(name string) {
			p.apply(fmt.Sprintf(`{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: {name: %s}, webhooks: [{name: s.example.com, sideEffects: None,
				admissionReviewVersions: [v1], clientConfig: {service: {namespace: hooks, name: %s, path: /pods}, caBundle: %s},
				rules: [{apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [CREATE]}]}]}`, name, name, ca))
		}
		configure("all")
		cm, _, err := p.create("a")
		require.NoError(t, err)
		require.Equal(t, "service", cm.Data["at"])
		configure("other")
		_, _, err = p.create("b")
		require.ErrorContains(t, err, `failed calling webhook "s.example.com": failed to call webhook: Post "https://other.hooks.svc:443/pods?timeout=10s": tls: failed to verify certificate`)
	})
}

// TestExecIsRefused: a stream to a container is asked about with its options, whoever opens it, before the node hears of it.
func TestExecIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.apply("{apiVersion: v1, kind: Node, metadata: {name: n1}}\n---\n{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop}, spec: {nodeName: n1, containers: [{name: c, image: i}]}}")
		p.hooks("Validating", "streams", `exec rules: [{apiGroups: [""], apiVersions: [v1], resources: [pods/exec], operations: [CONNECT]}]`)
		var asked []string
		p.respond("exec", func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			var options corev1.PodExecOptions
			require.NoError(t, json.Unmarshal(r.Object.Raw, &options))
			asked = append(asked, fmt.Sprint(r.Operation, r.SubResource, r.Name, options.Kind, options.Command))
			if a.Allowed = options.Command[0] == "ls"; !a.Allowed {
				a.Result = &metav1.Status{Message: "no shells", Code: http.StatusForbidden, Reason: metav1.StatusReasonForbidden}
			}
		})
		exec := func(command string) error {
			return p.client.(client.Streamer).Exec(t.Context(), "shop", "web", corev1.PodExecOptions{Container: "c", Command: []string{command}, Stdout: true}, client.Streams{Stdout: io.Discard})
		}
		err := exec("sh")
		require.True(t, apierrors.IsForbidden(err), "%v", err)
		require.ErrorContains(t, err, "no shells")
		require.ErrorContains(t, exec("ls"), errNoNode.Error())

		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, "/api/v1/namespaces/shop/pods/web/exec?container=c&command=sh&stdout=true", nil)
		for name, value := range map[string]string{"Connection": "Upgrade", "Upgrade": "websocket", "Sec-Websocket-Version": "13", "Sec-Websocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==", "Sec-Websocket-Protocol": "v5.channel.k8s.io"} {
			r.Header.Set(name, value)
		}
		p.server.ServeHTTP(w, r)
		require.Equal(t, http.StatusForbidden, w.Code, "%s", w.Body)
		require.Contains(t, w.Body.String(), "no shells")
		const sh, ls = "CONNECTexecwebPodExecOptions[sh]", "CONNECTexecwebPodExecOptions[ls]"
		require.Equal(t, []string{sh, ls, sh}, asked)
	})
}
