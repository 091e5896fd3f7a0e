package crd_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

// plane is a server with definitions, over HTTP and in the process.
type plane struct {
	t      testing.TB
	server *apiserver.Server
	client client.Client
	web    *httptest.Server
}

func start(t testing.TB, cfg crd.Config, more ...*kind.Kind) *plane {
	t.Helper()
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	kinds := crd.New(cfg)
	var changed string
	_, benchmark := t.(*testing.B)
	s, err := apiserver.New(st, apiserver.Config{
		Kinds:          append([]*kind.Kind{crd.Type().Kind(), kind.Namespace.Kind(), kind.ConfigMap.Kind()}, more...),
		Definitions:    &apiserver.Definitions{Kind: crd.Type().Kind(), Kinds: kinds.Of, Same: kinds.Same},
		Authorizer:     authz.AllowAll(),
		AllowAnonymous: true, DetectMutation: !benchmark, MutationDetected: func(what string) { changed = what },
		Admission: []admission.Plugin{{Name: "Protect", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Verb == client.Delete && r.Name == "protected" {
				return admission.Forbidden(r, "it is protected")
			}
			return nil
		}}},
	})
	require.NoError(t, err)
	p := &plane{t: t, server: s, client: s.Client(authn.System("test")), web: httptest.NewServer(s)}
	c, err := crd.NewController(s.Client(authn.System("apiserver")), kinds, nil)
	require.NoError(t, err)
	ctx, cancel := cancelable(t)
	done := make(chan error, 2)
	go func() { done <- s.Run(ctx) }()
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		p.web.CloseClientConnections()
		cancel()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		p.web.Close()
		if err := st.Close(); err != nil {
			t.Error(err)
		}
		if changed != "" {
			t.Error(changed)
		}
	})
	require.NoError(t, s.Ready(t.Context()))
	return p
}

// send makes a request with a body in YAML and gives the answer's code and object.
func (p *plane) send(method, path, body string, header ...string) (int, map[string]any) {
	p.t.Helper()
	var data []byte
	var err error
	if body != "" {
		data, err = yaml.YAMLToJSON([]byte(body))
		require.NoError(p.t, err)
	}
	req, err := http.NewRequestWithContext(p.t.Context(), method, p.web.URL+path, bytes.NewReader(data))
	require.NoError(p.t, err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := p.web.Client().Do(req)
	require.NoError(p.t, err)
	defer func() { require.NoError(p.t, resp.Body.Close()) }()
	data, err = io.ReadAll(resp.Body)
	require.NoError(p.t, err)
	out := map[string]any{}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain") { // what no kind is served for
		out["message"] = string(data)
	} else {
		require.NoError(p.t, json.Unmarshal(data, &out), string(data))
	}
	out["$warnings"] = strings.Join(resp.Header.Values("Warning"), "\n")
	return resp.StatusCode, out
}

// ok is send for what must succeed.
func (p *plane) ok(method, path, body string, header ...string) map[string]any {
	p.t.Helper()
	code, out := p.send(method, path, body, header...)
	require.Less(p.t, code, 300, "%v", out)
	return out
}

// bad is send for what must fail; it gives the message.
func (p *plane) bad(want int, method, path, body string, header ...string) string {
	p.t.Helper()
	code, out := p.send(method, path, body, header...)
	require.Equal(p.t, want, code, "%v", out)
	text, _ := out["message"].(string)
	return text
}

const definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

// define creates a definition and waits until it is in force.
func (p *plane) define(manifest string) *crd.CustomResourceDefinition {
	p.t.Helper()
	out := p.ok("POST", definitions, manifest)
	name := out["metadata"].(map[string]any)["name"].(string)
	return p.waitFor(name, crd.Established)
}

func (p *plane) waitFor(name, condition string) *crd.CustomResourceDefinition {
	p.t.Helper()
	return p.waitUntil(name, func(d *crd.CustomResourceDefinition) bool { return d != nil && holds(d, condition) })
}

// waitUntil waits for a state of a definition; nil is that of one that is gone.
func (p *plane) waitUntil(name string, reached func(*crd.CustomResourceDefinition) bool) *crd.CustomResourceDefinition {
	p.t.Helper()
	view, err := client.Open(p.t.Context(), p.client, &client.Request{Verb: client.List, Kind: crd.Type().Kind()})
	require.NoError(p.t, err)
	defer func() { require.NoError(p.t, view.Watcher.Close()) }()
	var now *crd.CustomResourceDefinition
	for _, obj := range view.Items {
		if d := obj.(*crd.CustomResourceDefinition); d.Name == name {
			now = d
		}
	}
	for !reached(now) {
		e, err := view.Watcher.Next(p.t.Context())
		require.NoError(p.t, err)
		if d, ok := e.Object.(*crd.CustomResourceDefinition); ok && d.Name == name {
			if now = d; e.Type == client.Deleted {
				now = nil
			}
		}
	}
	return now
}

// waitRefused waits until a definition does not get its names, and tells why.
func (p *plane) waitRefused(name string) (d *crd.CustomResourceDefinition, why string) {
	p.t.Helper()
	return p.waitUntil(name, func(d *crd.CustomResourceDefinition) bool {
		i := slices.IndexFunc(d.Status.Conditions, func(c crd.Condition) bool { return c.Type == crd.NamesAccepted && c.Status == metav1.ConditionFalse })
		if i >= 0 {
			why = d.Status.Conditions[i].Message
		}
		return i >= 0
	}), why
}

func holds(d *crd.CustomResourceDefinition, condition string) bool {
	for _, c := range d.Status.Conditions {
		if c.Type == condition && c.Status == "True" {
			return true
		}
	}
	return false
}

// games is a definition with what most have; schema is the indented properties of spec.
func games(spec string) string {
	indent := func(text, by string) string { return strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n"+by) }
	return `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: games.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: games, kind: Game, shortNames: [gm], categories: [play]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}
    additionalPrinterColumns:
    - {name: Mode, type: string, jsonPath: .spec.mode}
    - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
    - {name: Replicas, type: integer, jsonPath: .spec.replicas}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    selectableFields:
    - {jsonPath: .spec.mode}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              mode: {type: string, enum: [duel, team], default: duel}
              replicas: {type: integer, minimum: 0}
              ` + indent(spec, "              ") + `
          status:
            type: object
            x-kubernetes-preserve-unknown-fields: true
`
}

const all = "/apis/example.com/v1/namespaces/default/games"

func game(name, spec string) string {
	return "apiVersion: example.com/v1\nkind: Game\nmetadata: {name: " + name + "}\nspec: " + spec
}

func TestLongDurationIsRejected(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("wait: {type: string, format: duration}"))
	p.ok("POST", all, game("a", "{wait: "+strings.Repeat("1s", 2048)+"}"))
	require.Contains(t, p.bad(422, "POST", all, game("b", "{wait: 1"+strings.Repeat("1s", 2048)+"}")), "must be of type duration")
}

func TestServedAtOnce(t *testing.T) {
	p := start(t, crd.Config{})
	d := p.define(games("players: {type: array, items: {type: string}}"))
	require.Equal(t, "game", d.Spec.Names.Singular)
	require.Equal(t, "GameList", d.Status.AcceptedNames.ListKind)
	require.Equal(t, []string{"v1"}, d.Status.StoredVersions)

	made := p.ok("POST", all, game("a", "{replicas: 2, players: [x], nonsense: true}"))
	require.Contains(t, made["$warnings"], `unknown field \"spec.nonsense\"`)
	require.Equal(t, map[string]any{"mode": "duel", "replicas": 2.0, "players": []any{"x"}}, made["spec"])
	require.Equal(t, 1.0, made["metadata"].(map[string]any)["generation"])
	require.Contains(t, p.bad(400, "POST", all+"?fieldValidation=Strict", game("b", "{nonsense: true}")), `strict decoding error: unknown field "spec.nonsense"`)

	require.Contains(t, p.bad(422, "PUT", all+"/a", game("a", "{}")), "metadata.resourceVersion: Invalid value: 0: must be specified for an update")
	p.ok("PUT", all+"/a/status", `{apiVersion: example.com/v1, kind: Game, metadata: {name: a, resourceVersion: "`+made["metadata"].(map[string]any)["resourceVersion"].(string)+`"}, spec: {mode: team}, status: {replicas: 1, selector: "a=b", conditions: [{type: Ready, status: "True"}]}}`)
	got := p.ok("GET", all+"/a", "")
	require.Equal(t, "duel", got["spec"].(map[string]any)["mode"], "the status subresource leaves the spec alone")
	require.Equal(t, 1.0, got["status"].(map[string]any)["replicas"])
	require.Equal(t, 1.0, got["metadata"].(map[string]any)["generation"])

	table := p.ok("GET", all, "", "Accept", "application/json;as=Table;v=v1;g=meta.k8s.io")
	row := table["rows"].([]any)[0].(map[string]any)["cells"].([]any)
	require.Equal(t, []any{"a", "duel", "True", 2.0}, row[:4])

	scale := p.ok("GET", all+"/a/scale", "")
	require.Equal(t, "Scale", scale["kind"])
	require.Equal(t, scale, p.ok("GET", all+"/a/scale", "", "Accept", "application/vnd.kubernetes.protobuf, application/json"))
	require.Equal(t, "a=b", scale["status"].(map[string]any)["selector"])
	p.ok("PATCH", all+"/a/scale", `{spec: {replicas: 5}}`, "Content-Type", "application/merge-patch+json")
	got = p.ok("GET", all+"/a", "")
	require.Equal(t, 5.0, got["spec"].(map[string]any)["replicas"])
	require.Equal(t, 2.0, got["metadata"].(map[string]any)["generation"])
	p.ok("PUT", all+"/a/scale", "apiVersion: autoscaling/v1\nkind: Scale\nmetadata: {name: a, namespace: default}\nspec: {replicas: 4}\n")

	require.Len(t, p.ok("GET", all+"?fieldSelector=spec.mode%3Dduel", "")["items"], 1)
	require.Empty(t, p.ok("GET", all+"?fieldSelector=spec.mode%3Dteam", "")["items"])
	kvs, err := p.server.Store().Range(t.Context(), store.RangeRequest{Key: []byte("/registry/example.com/games/default/a")})
	require.NoError(t, err)
	stored, err := packed.Open(nil, kvs.KVs[0].Value)
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(string(stored), `{"apiVersion":"example.com/v1"`))

	discovered := p.ok("GET", "/apis/example.com/v1", "")
	require.Len(t, discovered["resources"], 3)
	doc := p.ok("GET", "/openapi/v3/apis/example.com/v1", "")
	require.Contains(t, doc["components"].(map[string]any)["schemas"], "com.example.v1.Game")
}

func TestDiscoveryAndOpenAPI(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games(`
port: {x-kubernetes-int-or-string: true}
typed: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
limited: {x-kubernetes-int-or-string: true, anyOf: [{minimum: 1}]}`))
	expect := func(want string, object any, path ...any) {
		t.Helper()
		for _, step := range path {
			if name, ok := step.(string); ok {
				object = object.(map[string]any)[name]
			} else {
				object = object.([]any)[step.(int)]
			}
		}
		got, err := yaml.Marshal(object)
		require.NoError(t, err)
		require.YAMLEq(t, want, string(got), "%v", path)
	}
	const game, either = "{group: example.com, version: v1, kind: Game}", "[{type: integer}, {type: string}]"

	groups := p.ok("GET", "/apis", "", "Accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")["items"].([]any)
	group := groups[len(groups)-1]
	expect(game, group, "versions", 0, "resources", 0, "responseKind")
	expect(game, group, "versions", 0, "resources", 0, "subresources", 0, "responseKind")
	expect("{group: autoscaling, version: v1, kind: Scale}", group, "versions", 0, "resources", 0, "subresources", 1, "responseKind")

	require.NotContains(t, p.ok("GET", "/openapi/v3", "")["paths"], "apis/example.com")
	v2, v3 := p.ok("GET", "/openapi/v2", ""), p.ok("GET", "/openapi/v3/apis/example.com/v1", "")
	schemas := v3["components"].(map[string]any)["schemas"]
	for _, name := range []string{"com.example.v1.Game", "com.example.v1.GameList"} {
		expect("[{fieldPath: spec.mode}]", schemas, name, "x-kubernetes-selectable-fields")
		expect("[{fieldPath: spec.mode}]", v2, "definitions", name, "x-kubernetes-selectable-fields")
	}
	for name, want := range map[string]string{
		"port": "anyOf: " + either, "typed": "anyOf: " + either, "limited": "anyOf: [{minimum: 1}], allOf: [{anyOf: " + either + "}]",
	} {
		expect("{x-kubernetes-int-or-string: true, "+want+"}", schemas, "com.example.v1.Game", "properties", "spec", "properties", name)
		expect("{x-kubernetes-int-or-string: true}", v2, "definitions", "com.example.v1.Game", "properties", "spec", "properties", name)
	}
	const one = "/apis/example.com/v1/namespaces/{namespace}/games/{name}"
	for _, doc := range []map[string]any{v2, v3} {
		require.NotContains(t, doc["paths"], "/apis/example.com/")
		require.NotContains(t, doc["paths"], "/apis/example.com/v1/")
		expect(game, doc, "paths", one+"/scale", "put", "x-kubernetes-group-version-kind")
		expect("resourceVersion", doc, "paths", one, "get", "parameters", 0, "name")
	}
	expect("[application/json, application/yaml]", v2, "paths", one+"/scale", "put", "consumes")
	expect("[application/json, application/yaml]", v2, "paths", one+"/scale", "put", "produces")
}

func TestDefinitionGoesWithItsObjects(t *testing.T) {
	p := start(t, crd.Config{})
	d := p.define(games(""))
	p.ok("POST", all, game("a", "{}"))
	held := p.ok("POST", all, "apiVersion: example.com/v1\nkind: Game\nmetadata: {name: held, finalizers: [example.com/hold]}\n")
	require.NotEmpty(t, held)
	gone := p.ok("DELETE", definitions+"/games.example.com", "")
	require.Contains(t, gone["metadata"].(map[string]any)["finalizers"], crd.CleanupFinalizer)
	d = p.waitFor(d.Name, crd.Terminating)
	require.NotNil(t, d.DeletionTimestamp)
	require.Contains(t, p.bad(403, "POST", all, game("late", "{}")), "create not allowed while custom resource definition is terminating")
	p.ok("PATCH", all+"/held", `{metadata: {finalizers: null}}`, "Content-Type", "application/merge-patch+json")
	p.waitUntil(d.Name, func(d *crd.CustomResourceDefinition) bool { return d == nil })
	p.bad(404, "GET", all, "")
	kvs, err := p.server.Store().Range(t.Context(), store.RangeRequest{Key: []byte("/registry/example.com/"), End: store.PrefixEnd([]byte("/registry/example.com/"))})
	require.NoError(t, err)
	require.Empty(t, kvs.KVs)
}

func TestWatchGetsTheTransactionThatEndsIt(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games(""))
	p.ok("POST", all, game("a", "{}"))
	k, ok := p.server.Kinds().ByKind(game2())
	require.True(t, ok)
	view, err := client.Open(t.Context(), p.client, &client.Request{Verb: client.List, Kind: k})
	require.NoError(t, err)
	defer func() { require.NoError(t, view.Watcher.Close()) }()
	everything := &store.DeleteRequest{Key: []byte("/registry/"), End: store.PrefixEnd([]byte("/registry/"))}
	_, err = p.server.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Delete: everything}}})
	require.NoError(t, err)
	e, err := view.Watcher.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, client.Deleted, e.Type)
	_, err = view.Watcher.Next(t.Context())
	require.ErrorIs(t, err, io.EOF)
}

func TestAdmissionDoesNotKeepADeletedDefinition(t *testing.T) {
	p := start(t, crd.Config{})
	d := p.define(games(""))
	p.ok("POST", all, game("protected", "{}"))
	require.Contains(t, p.bad(403, "DELETE", all+"/protected", ""), "it is protected")
	p.ok("DELETE", definitions+"/"+d.Name, "")
	p.waitUntil(d.Name, func(d *crd.CustomResourceDefinition) bool { return d == nil })
}

func TestNamesThatAreTaken(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games(""))
	other := strings.NewReplacer("games", "plays", "[gm]", "[pl]").Replace(games(""))
	p.ok("POST", definitions, other)
	_, why := p.waitRefused("plays.example.com")
	require.Contains(t, why, "is already in use")
	p.bad(404, "GET", "/apis/example.com/v1/plays", "")
	p.ok("DELETE", definitions+"/games.example.com", "")
	p.waitFor("plays.example.com", crd.Established)
	require.Empty(t, p.ok("GET", "/apis/example.com/v1/plays", "")["items"])
}

// TestApprovalFollowsItsAnnotation serves a definition in a group of the Kubernetes community.
func TestApprovalFollowsItsAnnotation(t *testing.T) {
	p := start(t, crd.Config{})
	annotated := strings.NewReplacer("example.com", "example.k8s.io", "metadata: {", "metadata: {annotations: {api-approved.kubernetes.io: 'https://example.com/1'}, ").Replace(games(""))
	p.ok("POST", definitions, annotated)
	p.waitFor("games.example.k8s.io", crd.KubernetesAPIApprovalPolicyConformant)
	p.ok("PATCH", definitions+"/games.example.k8s.io", `{"metadata": {"annotations": {"api-approved.kubernetes.io": "unapproved, for now"}}}`, "Content-Type", "application/merge-patch+json")
	d := p.waitUntil("games.example.k8s.io", func(d *crd.CustomResourceDefinition) bool {
		return !holds(d, crd.KubernetesAPIApprovalPolicyConformant)
	})
	require.True(t, holds(d, crd.Established))
}

// TestNamesOfTheProgram has a definition of a kind that the program serves itself, as is left when a program takes over a custom
// resource: it gets nothing, and its end leaves the objects alone.
func TestNamesOfTheProgram(t *testing.T) {
	own, err := kind.NewSet(kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Game")).Kind())
	require.NoError(t, err)
	p := start(t, crd.Config{Own: own}, own.All()...)
	p.ok("POST", all, game("kept", "{}"))
	p.ok("POST", definitions, games(""))
	d, why := p.waitRefused("games.example.com")
	require.Contains(t, why, "served by the program itself")
	p.ok("DELETE", definitions+"/games.example.com", "")
	p.waitUntil("games.example.com", func(d *crd.CustomResourceDefinition) bool { return d == nil })
	p.ok("GET", all+"/kept", "")

	before := &crd.CustomResourceDefinition{Spec: d.Spec} // from when the program had no such kind
	before.Status.AcceptedNames = d.Spec.Names
	before.Status.Conditions = []crd.Condition{{Type: crd.Established, Status: metav1.ConditionTrue}}
	kinds, err := crd.New(crd.Config{}).Of(before)
	require.NoError(t, err)
	require.Len(t, kinds, 1)
	kinds, err = crd.New(crd.Config{Own: own}).Of(before)
	require.NoError(t, err)
	require.Empty(t, kinds)
}

func TestInProcess(t *testing.T) {
	p := start(t, crd.Config{})
	require.NotEmpty(t, p.define(games("")).ManagedFields)
	k, ok := p.server.Kinds().ByKind(game2())
	require.True(t, ok)
	objects := client.For(p.client, kind.Untyped(k))
	_, err := objects.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"metadata": map[string]any{"name": "a", "namespace": "default"}, "spec": map[string]any{"replicas": -1},
	}})
	require.True(t, apierrors.IsInvalid(err))
	require.ErrorContains(t, err, "spec.replicas: Invalid value: -1: spec.replicas in body should be greater than or equal to 0")
}

func TestApply(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("slots: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name], items: {type: object, required: [name], properties: {name: {type: string}, size: {type: integer}}}}"))
	apply := func(manager, spec string) (int, map[string]any) {
		return p.send("PATCH", all+"/a?fieldManager="+manager, game("a", spec), "Content-Type", "application/apply-patch+yaml")
	}
	code, out := apply("one", "{slots: [{name: x, size: 1}]}")
	require.Equal(t, 201, code, "%v", out)
	code, out = apply("two", "{slots: [{name: z, size: 2}]}")
	require.Equal(t, 200, code, "%v", out)
	require.Len(t, out["spec"].(map[string]any)["slots"], 2, "lists are merged by their keys")
	code, out = apply("two", "{slots: [{name: x, size: 5}]}")
	require.Equal(t, 409, code, "%v", out)
	require.Contains(t, out["message"], `conflict with "one": .spec.slots[name="x"].size`)
}
