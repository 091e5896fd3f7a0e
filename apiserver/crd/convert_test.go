package crd_test

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"context"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
)

// twoVersions is a definition whose v2 calls mode style. Conversion is the YAML of spec.conversion.
func twoVersions(conversion string) string {
	one := games("")
	two := strings.NewReplacer("name: v1\n", "name: v2\n", "storage: true", "storage: false", ".spec.mode", ".spec.style", "mode:", "style:").Replace(one[strings.Index(one, "  - name: v1\n"):])
	return strings.Replace(one, "scope: Namespaced", "scope: Namespaced\n  conversion: "+conversion, 1) + two
}

const allV2 = "/apis/example.com/v2/namespaces/default/games"

// webhook converts between mode and style; mischief may change its answer.
func webhook(t *testing.T, calls *atomic.Int64, mischief func(*crd.ConversionReview)) *httptest.Server {
	t.Helper()
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		var review crd.ConversionReview
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		review.Response = &crd.ConversionResponse{UID: review.Request.UID}
		review.Response.Result.Status = "Success"
		for _, raw := range review.Request.Objects {
			from, to := "mode", "style"
			if review.Request.DesiredAPIVersion == "example.com/v1" {
				from, to = to, from
			}
			text := strings.Replace(string(raw), `"`+from+`":`, `"`+to+`":`, 1)
			var obj map[string]any
			if err := json.Unmarshal([]byte(text), &obj); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			obj["apiVersion"] = review.Request.DesiredAPIVersion
			if meta, ok := obj["metadata"].(map[string]any); ok { // field management converts what has none
				meta["labels"] = map[string]any{"converted": "yes"}
				meta["generation"] = 99
			}
			data, _ := json.Marshal(obj)
			review.Response.ConvertedObjects = append(review.Response.ConvertedObjects, data)
		}
		review.Request = nil
		if mischief != nil {
			mischief(&review)
		}
		_ = json.NewEncoder(w).Encode(review)
	}))
	t.Cleanup(s.Close)
	return s
}

func bundle(s *httptest.Server) string {
	return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

func TestConversionByWebhook(t *testing.T) {
	var calls atomic.Int64
	hook := webhook(t, &calls, nil)
	p := start(t, crd.Config{})
	p.define(twoVersions(`{strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {url: "` + hook.URL + `/convert", caBundle: ` + bundle(hook) + `}}}`))
	p.ok("POST", allV2, strings.Replace(game("a", "{style: team}"), "/v1", "/v2", 1))
	p.ok("POST", all, game("b", "{mode: team}"))
	v1 := p.ok("GET", all+"/a", "")
	require.Equal(t, "team", v1["spec"].(map[string]any)["mode"])
	require.Equal(t, map[string]any{"converted": "yes"}, v1["metadata"].(map[string]any)["labels"])
	require.Equal(t, 1.0, v1["metadata"].(map[string]any)["generation"], "only labels and annotations are the webhook's")

	before := calls.Load()
	list := p.ok("GET", allV2, "")
	require.Len(t, list["items"], 2)
	require.Equal(t, "team", list["items"].([]any)[1].(map[string]any)["spec"].(map[string]any)["style"])
	p.ok("GET", allV2, "")
	require.LessOrEqual(t, calls.Load()-before, int64(1), "objects are converted together, and once")

	k, ok := p.server.Kinds().ByResource(gvr("v2"))
	require.True(t, ok)
	view, err := client.Open(t.Context(), p.client, &client.Request{Verb: client.List, Kind: k})
	require.NoError(t, err)
	defer func() { require.NoError(t, view.Watcher.Close()) }()
	p.ok("PATCH", all+"/b", `{spec: {mode: duel}}`, "Content-Type", "application/merge-patch+json")
	e, err := view.Watcher.Next(t.Context())
	require.NoError(t, err)
	data, err := json.Marshal(e.Object)
	require.NoError(t, err)
	require.Contains(t, string(data), `"style":"duel"`)
}

func TestWebhooksThatFail(t *testing.T) {
	for name, c := range map[string]struct {
		mischief func(*crd.ConversionReview)
		want     string
	}{
		"says so": {func(r *crd.ConversionReview) {
			r.Response.Result.Status, r.Response.Result.Message = "Failure", "not today"
		}, "conversion webhook for example.com/v1, Kind=Game failed: not today"},
		"no status":   {func(r *crd.ConversionReview) { r.Response.Result.Status = "" }, "response.result.status was '', not 'Success'"},
		"other uid":   {func(r *crd.ConversionReview) { r.Response.UID = "x" }, `, got "x"`},
		"too few":     {func(r *crd.ConversionReview) { r.Response.ConvertedObjects = nil }, "returned 0 objects, expected 1"},
		"no response": {func(r *crd.ConversionReview) { r.Response = nil }, "failed: no response provided"},
		"renames": {func(r *crd.ConversionReview) {
			r.Response.ConvertedObjects[0] = json.RawMessage(`{"apiVersion":"example.com/v2","kind":"Game","metadata":{"name":"z"}}`)
		}, "returned invalid object: must have the same name: a != z"},
		"other kind": {func(r *crd.ConversionReview) {
			r.Response.ConvertedObjects[0] = json.RawMessage(`{"apiVersion":"v1","kind":"Pod"}`)
		}, "invalid object at index 0: invalid groupVersion (expected example.com/v2, received v1)"},
		"no object":    {func(r *crd.ConversionReview) { r.Response.ConvertedObjects[0] = json.RawMessage(`[]`) }, "cannot unmarshal array"},
		"other review": {func(r *crd.ConversionReview) { r.APIVersion = "v1" }, "expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview"},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int64
			hook := webhook(t, &calls, c.mischief)
			p := start(t, crd.Config{})
			p.define(twoVersions(byWebhook(hook, "v1")))
			p.ok("POST", all, game("a", "{}"))
			require.Contains(t, p.bad(500, "GET", allV2+"/a", ""), c.want)
			p.ok("GET", all+"/a", "")
		})
	}
}

// byWebhook is the YAML of a conversion by a test's webhook.
func byWebhook(s *httptest.Server, reviewVersion string) string {
	return `{strategy: Webhook, webhook: {conversionReviewVersions: [` + reviewVersion + `], clientConfig: {url: "` + s.URL + `", caBundle: ` + bundle(s) + `}}}`
}

func TestWebhookReturnsInvalidMetadata(t *testing.T) {
	var metadata atomic.Value
	hook := webhook(t, new(atomic.Int64), func(r *crd.ConversionReview) {
		objects := r.Response.ConvertedObjects
		objects[0] = json.RawMessage(strings.Replace(string(objects[0]), `"labels":{"converted":"yes"}`, metadata.Load().(string), 1))
	})
	p := start(t, crd.Config{})
	p.define(twoVersions(byWebhook(hook, "v1")))
	for returned, want := range map[string]string{
		`"labels":{"a":"b c"}`:      `metadata.labels: Invalid value: "b c"`,
		`"annotations":{"a b":"c"}`: `metadata.annotation: Invalid value: "a b"`,
		`"labels":{"a":1}`:          "metadata.labels[a] must be a string, but is int64 in converted object",
		`"annotations":"a"`:         "invalid metadata.annotations of type string in converted object",
	} {
		metadata.Store(returned)
		message := p.bad(500, "POST", allV2, strings.Replace(game("a", "{}"), "/v1", "/v2", 1))
		require.True(t, strings.HasPrefix(message, "conversion webhook for example.com/v2, Kind=Game returned invalid metadata: "+want), message)
		p.bad(404, "GET", all+"/a", "")
	}
	metadata.Store(`"finalizers":7`)
	made := p.ok("POST", allV2, strings.Replace(game("a", "{}"), "/v1", "/v2", 1))
	require.NotContains(t, made["metadata"], "finalizers", "other metadata is ignored")
	metadata.Store(`"labels":{}`)
	require.NotContains(t, p.ok("GET", allV2+"/a", "")["metadata"], "labels", "a read returns no empty labels")
}

func TestBetaWebhookOmitsTypeAndUID(t *testing.T) {
	hook := webhook(t, new(atomic.Int64), func(r *crd.ConversionReview) { r.APIVersion, r.Kind, r.Response.UID = "", "", "" })
	p := start(t, crd.Config{})
	p.define(twoVersions(byWebhook(hook, "v1beta1")))
	p.ok("POST", all, game("a", "{mode: team}"))
	require.Equal(t, map[string]any{"style": "team"}, p.ok("GET", allV2+"/a", "")["spec"])
}

func TestGetCallsTheWebhookEachTime(t *testing.T) {
	for _, storage := range []string{"v1", "v2"} {
		t.Run("storage version "+storage, func(t *testing.T) {
			var style atomic.Value
			style.Store("team")
			hook := webhook(t, new(atomic.Int64), func(r *crd.ConversionReview) {
				objects := r.Response.ConvertedObjects
				objects[0] = json.RawMessage(strings.Replace(string(objects[0]), "team", style.Load().(string), 1))
			})
			p := start(t, crd.Config{})
			p.define(twoVersions(byWebhook(hook, "v1")))
			p.ok("POST", all, game("a", "{mode: team}"))
			if storage == "v2" {
				p.ok("PATCH", definitions+"/games.example.com", `[{op: replace, path: /spec/versions/0/storage, value: false},
					{op: replace, path: /spec/versions/1/storage, value: true}]`, "Content-Type", "application/json-patch+json")
			}
			listed := p.ok("GET", allV2, "")["items"]
			require.Equal(t, map[string]any{"style": "team"}, p.ok("GET", allV2+"/a", "")["spec"])
			style.Store("duel")
			require.Equal(t, map[string]any{"style": "duel"}, p.ok("GET", allV2+"/a", "")["spec"])
			hook.Close()
			p.bad(500, "GET", allV2+"/a", "")
			require.Equal(t, map[string]any{"style": "team"}, p.ok("GET", allV2+"/a?resourceVersion=0", "")["spec"])
			require.Equal(t, listed, p.ok("GET", allV2, "")["items"])
		})
	}
}

func TestWatchesSeeTheObjectsOfADeletedDefinitionGo(t *testing.T) {
	p := start(t, crd.Config{})
	d := p.define(twoVersions(byWebhook(webhook(t, new(atomic.Int64), nil), "v1")))
	held := p.ok("POST", all, "{apiVersion: example.com/v1, kind: Game, metadata: {name: held, finalizers: [example.com/hold]}}")
	var watchers []client.Watcher
	watch := func() {
		for _, version := range []string{"v1", "v2"} {
			k, ok := p.server.Kinds().ByResource(gvr(version))
			require.True(t, ok)
			req := &client.Request{Verb: client.Watch, Kind: k}
			req.List.ResourceVersion = held["metadata"].(map[string]any)["resourceVersion"].(string)
			w, err := p.client.Watch(t.Context(), req)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, w.Close()) })
			watchers = append(watchers, w)
		}
	}
	expect := func(want client.EventType) {
		for _, w := range watchers {
			e, err := w.Next(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, e.Type)
			require.NotNil(t, e.Object.GetDeletionTimestamp())
		}
	}
	watch()
	p.ok("PATCH", definitions+"/"+d.Name, `{metadata: {labels: {a: b}}}`, "Content-Type", "application/merge-patch+json")
	p.ok("DELETE", definitions+"/"+d.Name, "")
	watch() // from before the deletion
	expect(client.Modified)
	p.ok("PATCH", all+"/held", `{metadata: {finalizers: null}}`, "Content-Type", "application/merge-patch+json")
	p.waitUntil(d.Name, func(d *crd.CustomResourceDefinition) bool { return d == nil })
	expect(client.Deleted)
	for _, w := range watchers {
		_, err := w.Next(t.Context())
		require.ErrorIs(t, err, io.EOF)
	}
}

func TestADefinitionIsDeletedWithoutItsWebhook(t *testing.T) {
	for _, served := range []string{"true", "false"} {
		t.Run("storage version served: "+served, func(t *testing.T) {
			hook := webhook(t, new(atomic.Int64), nil)
			p := start(t, crd.Config{})
			manifest := twoVersions(byWebhook(hook, "v1"))
			d := p.define(strings.NewReplacer("storage: true", "storage: false", "served: true\n    storage: false", "served: "+served+"\n    storage: true").Replace(manifest))
			p.ok("POST", all, game("a", "{mode: team}"))
			hook.Close()
			p.bad(500, "GET", all, "")
			p.ok("DELETE", definitions+"/"+d.Name, "")
			p.waitUntil(d.Name, func(d *crd.CustomResourceDefinition) bool { return d == nil })
		})
	}
}

func TestWebhookBehindAService(t *testing.T) {
	var calls atomic.Int64
	server := webhook(t, &calls, nil)
	var asked atomic.Value
	p := start(t, crd.Config{Hooks: hook.New(hook.Config{
		Resolve: func(_ context.Context, namespace, name string, port int32) (string, error) {
			asked.Store(namespace + "/" + name)
			require.Equal(t, int32(443), port)
			return server.Listener.Addr().String(), nil
		},
	})})
	p.define(twoVersions(`{strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: hooks, name: convert}, caBundle: ` + bundle(server) + `}}}`))
	p.ok("POST", all, game("a", "{}"))
	require.Contains(t, p.bad(500, "GET", allV2+"/a", ""), "convert.hooks.svc", "the certificate must be for the Service's name")
	require.Equal(t, "hooks/convert", asked.Load())
}

func TestConversionNone(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(strings.Replace(twoVersions("{strategy: None}"), "served: true", "served: true\n    deprecated: true", 1))
	made := p.ok("POST", all, game("a", "{mode: team, replicas: 3}"))
	require.Contains(t, made["$warnings"], "example.com/v1 Game is deprecated; use example.com/v2 Game")
	got := p.ok("GET", allV2+"/a", "")
	require.Equal(t, map[string]any{"replicas": 3.0}, got["spec"], "a read does not apply the defaults of v2")
	require.Empty(t, got["$warnings"])
	require.Equal(t, "example.com/v2", p.ok("GET", "/apis/example.com", "")["preferredVersion"].(map[string]any)["groupVersion"])
}

// TestStoredVersionMoves holds that objects from before are converted when they are read, also from a version that is not served any more.
func TestStoredVersionMoves(t *testing.T) {
	var calls atomic.Int64
	hook := webhook(t, &calls, nil)
	for name, tc := range map[string]struct {
		conversion, served string
		style              any
	}{
		"none":                 {"{strategy: None}", "true", nil}, // v2 does not know mode, and its default is for objects stored in v2
		"none, no longer":      {"{strategy: None}", "false", nil},
		"webhook":              {byWebhook(hook, "v1"), "true", "team"},
		"webhook, not served ": {byWebhook(hook, "v1"), "false", "team"},
	} {
		t.Run(name, func(t *testing.T) {
			p := start(t, crd.Config{})
			p.define(twoVersions(tc.conversion))
			for _, name := range []string{"a", "b"} {
				p.ok("POST", all, game(name, "{mode: team}"))
			}
			p.ok("PATCH", definitions+"/games.example.com", `[{op: replace, path: /spec/versions/0/storage, value: false},
				{op: replace, path: /spec/versions/0/served, value: `+tc.served+`}, {op: replace, path: /spec/versions/1/storage, value: true}]`,
				"Content-Type", "application/json-patch+json")
			a := p.ok("GET", allV2+"/a", "")
			require.Equal(t, tc.style, a["spec"].(map[string]any)["style"])
			list := p.ok("GET", allV2, "")["items"].([]any)
			require.Len(t, list, 2)
			require.Equal(t, tc.style, list[1].(map[string]any)["spec"].(map[string]any)["style"])
			before := calls.Load()
			p.ok("GET", allV2, "")
			require.Equal(t, before, calls.Load(), "an object is converted once")
			p.ok("DELETE", allV2+"/a", "")
			require.Len(t, p.ok("GET", allV2, "")["items"], 1)
		})
	}
}

// TestMigrated has a version leave its definition when nothing is stored in it any more. Its objects need no webhook then.
func TestMigrated(t *testing.T) {
	var calls atomic.Int64
	hook := webhook(t, &calls, nil)
	p := start(t, crd.Config{})
	p.define(twoVersions(byWebhook(hook, "v1")))
	for _, name := range []string{"a", "b", "c"} {
		p.ok("POST", all, game(name, "{mode: team}"))
	}
	definition := func() *crd.CustomResourceDefinition {
		d, err := client.For(p.client, crd.Type()).Get(t.Context(), "", "games.example.com")
		require.NoError(t, err)
		return d
	}
	stale := definition()
	change := func(patch string) {
		p.ok("PATCH", definitions+"/games.example.com", patch, "Content-Type", "application/json-patch+json")
	}
	change(`[{op: replace, path: /spec/versions/0/storage, value: false}, {op: replace, path: /spec/versions/1/storage, value: true}]`)
	before := definition()
	require.Equal(t, []string{"v1", "v2"}, before.Status.StoredVersions)

	k, ok := p.server.Kinds().ByResource(gvr("v1"))
	require.True(t, ok)
	m, err := p.server.Migrate(t.Context(), k)
	require.NoError(t, err)
	require.Equal(t, apiserver.Migration{Objects: 3, Done: 3}, m)
	same, err := crd.Migrated(t.Context(), p.client, stale)
	require.NoError(t, err)
	require.False(t, same, "objects may have been stored in another version since")
	require.Equal(t, []string{"v1", "v2"}, definition().Status.StoredVersions)
	same, err = crd.Migrated(t.Context(), p.client, before)
	require.NoError(t, err)
	require.True(t, same)
	require.Equal(t, []string{"v2"}, definition().Status.StoredVersions)

	hook.Close()
	change(`[{op: remove, path: /spec/versions/0}, {op: replace, path: /spec/conversion, value: {strategy: None}}]`)
	for _, item := range p.ok("GET", allV2, "")["items"].([]any) {
		require.Equal(t, "team", item.(map[string]any)["spec"].(map[string]any)["style"])
	}
}

func TestApplyWithTwoVersions(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(twoVersions("{strategy: None}"))
	p.ok("POST", all+"?fieldManager=creator", game("a", "{mode: team, replicas: 3}"))
	code, out := p.send("PATCH", all+"/a?fieldManager=me", game("a", "{replicas: 3}"), "Content-Type", "application/apply-patch+yaml")
	require.Equal(t, 200, code, "%v", out)
	p.ok("PATCH", all+"/a/scale?fieldManager=scaler", `{spec: {replicas: 5}}`, "Content-Type", "application/merge-patch+json")
	code, _ = p.send("PATCH", allV2+"/a?fieldManager=you", strings.Replace(game("a", "{style: duel}"), "/v1", "/v2", 1), "Content-Type", "application/apply-patch+yaml")
	require.Equal(t, 500, code, "the other managers use v1, which has no style")
	code, out = p.send("PATCH", all+"/a?fieldManager=me&force=true", game("a", "{replicas: 4}"), "Content-Type", "application/apply-patch+yaml")
	require.Equal(t, 200, code, "%v", out)
}
