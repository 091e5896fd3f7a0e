package apiserver_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

// squadSpec is what fleets were in v1alpha1.
type squadSpec struct {
	Count int32  `json:"count"`
	Image string `json:"image,omitempty"`
}

type squad = kind.Object[squadSpec, fleetStatus]

// squads are the further version of fleets.
var squads = kind.Must(kind.Define[squadSpec, fleetStatus]("games.example.com/v1alpha1", "Fleet")).Version(kind.Conversions(fleets,
	func(s *squad) (*fleet, error) {
		return &fleet{ObjectMeta: s.ObjectMeta, Spec: fleetSpec{Size: s.Spec.Count, Image: s.Spec.Image}, Status: s.Status}, nil
	},
	func(f *fleet) (*squad, error) {
		if f.Spec.Size == 13 {
			return nil, fmt.Errorf("13 brings bad luck")
		}
		return &squad{ObjectMeta: f.ObjectMeta, Spec: squadSpec{Count: f.Spec.Size, Image: f.Spec.Image}, Status: f.Status}, nil
	},
))

func twoVersions(cfg *apiserver.Config) {
	cfg.Kinds = append([]*kind.Kind{squads.Kind()}, testKinds()...)
}

func TestVersions(t *testing.T) {
	s, c := start(t, twoVersions)
	ctx := t.Context()
	olds, news := client.For(c, squads), client.For(c, fleets)
	oldEvents, err := olds.Watch(ctx, client.InNamespace("default"))
	require.NoError(t, err)
	defer func() { require.NoError(t, oldEvents.Close()) }()
	newEvents, err := news.Watch(ctx, client.InNamespace("default"))
	require.NoError(t, err)
	defer func() { require.NoError(t, newEvents.Close()) }()

	made := squads.New()
	made.Name, made.Namespace, made.Spec.Count = "a", "default", 3
	made, err = olds.Create(ctx, made)
	require.NoError(t, err)
	require.Equal(t, "games.example.com/v1alpha1", made.APIVersion)
	require.Equal(t, "default", made.Spec.Image, "the stored version's default")
	require.Equal(t, int64(1), made.Generation)

	f, err := news.Get(ctx, "default", "a")
	require.NoError(t, err)
	require.Equal(t, int32(3), f.Spec.Size)
	require.Equal(t, made.ResourceVersion, f.ResourceVersion)
	kvs, err := s.Store().Range(ctx, store.RangeRequest{Key: []byte("/registry/games.example.com/fleets/default/a")})
	require.NoError(t, err)
	stored, err := packed.Open(nil, kvs.KVs[0].Value)
	require.NoError(t, err)
	require.Contains(t, string(stored), `"apiVersion":"games.example.com/v1"`)

	f = fleets.Copy(f)
	f.Spec.Size = 5
	_, err = news.Update(ctx, f)
	require.NoError(t, err)
	patched, err := olds.Patch(ctx, "default", "a", types.MergePatchType, []byte(`{"spec":{"count":6}}`))
	require.NoError(t, err)
	require.Equal(t, int32(6), patched.Spec.Count)
	require.Equal(t, int64(3), patched.Generation)
	patched = squads.Copy(patched)
	patched.Status.Ready = 2
	_, err = olds.UpdateStatus(ctx, patched)
	require.NoError(t, err)
	_, err = olds.Patch(ctx, "default", "a", types.MergePatchType, []byte(`{"spec":{"count":-1}}`))
	require.True(t, apierrors.IsInvalid(err), "the stored version's validation, on the converted object: %v", err)
	require.ErrorContains(t, err, "spec.size")

	list, err := olds.List(ctx)
	require.NoError(t, err)
	require.Len(t, list.Items, 1)
	require.Equal(t, squadSpec{6, "default"}, list.Items[0].Spec)
	require.NoError(t, olds.Delete(ctx, "default", "a"))

	for _, want := range []string{"ADDED 3", "MODIFIED 5", "MODIFIED 6", "MODIFIED 6", "DELETED 6"} {
		e, err := oldEvents.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprint(e.Type, " ", e.Object.(*squad).Spec.Count))
		e2, err := newEvents.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprint(e2.Type, " ", e2.Object.(*fleet).Spec.Size))
		require.Equal(t, e.Object.GetResourceVersion(), e2.Object.GetResourceVersion())
		require.Equal(t, squads.Kind().GroupVersionKind(), e.Object.GetObjectKind().GroupVersionKind())
	}
}

// storedAsSquads has a server store fleets in v1alpha1, with a strategy, and serve them in v1 too.
func storedAsSquads(strategy kind.Strategy) (stored kind.Type[*squad], served kind.Type[*fleet], moved func(*apiserver.Config)) {
	stored = kind.Must(kind.Define[squadSpec, fleetStatus]("games.example.com/v1alpha1", "Fleet")).With(strategy)
	served = fleets.Version(&kind.Hub{Kind: stored.Kind(), To: squads.Kind().Hub.From, From: squads.Kind().Hub.To})
	return stored, served, func(cfg *apiserver.Config) {
		cfg.Kinds = slices.DeleteFunc(cfg.Kinds, func(k *kind.Kind) bool { return k == fleets.Kind() })
		cfg.Kinds = append(cfg.Kinds, stored.Kind(), served.Kind())
	}
}

// TestStoredVersionMoves has a second server store in v1alpha1 what the first one has stored in v1.
func TestStoredVersionMoves(t *testing.T) {
	s, c := start(t, twoVersions)
	ctx := t.Context()
	for name, size := range map[string]int32{"a": 3, "b": 4} {
		_, err := client.For(c, fleets).Create(ctx, newFleet(name, size))
		require.NoError(t, err)
	}

	stored, served, moved := storedAsSquads(kind.Strategy{})
	_, c = startOn(t, s.Store(), moved)
	olds, news := client.For(c, served), client.For(c, stored)
	list, err := news.List(ctx)
	require.NoError(t, err)
	require.Len(t, list.Items, 2)
	require.Equal(t, int32(3), list.Items[0].Spec.Count)
	f, err := olds.Get(ctx, "default", "a")
	require.NoError(t, err)
	require.Equal(t, int32(3), f.Spec.Size)

	written := func(name string) string {
		kv, found, err := s.Store().Get(ctx, []byte("/registry/games.example.com/fleets/default/"+name))
		require.NoError(t, err)
		require.True(t, found)
		data, err := packed.Open(nil, kv.Value)
		require.NoError(t, err)
		return string(data)
	}
	require.Contains(t, written("a"), `"apiVersion":"games.example.com/v1"`)
	_, err = news.Update(ctx, stored.Copy(list.Items[0])) // which changes nothing but the version
	require.NoError(t, err)
	require.Contains(t, written("a"), `"apiVersion":"games.example.com/v1alpha1"`)
	_, err = olds.Patch(ctx, "default", "b", types.MergePatchType, []byte(`{"spec":{"size":5}}`))
	require.NoError(t, err)
	require.Contains(t, written("b"), `"count":5`)
}

// TestMendedInItsOwnVersion has an object that can't be converted to today's version read and changed in the one that it is stored in.
func TestMendedInItsOwnVersion(t *testing.T) {
	s, c := start(t, twoVersions)
	ctx := t.Context()
	for name, size := range map[string]int32{"mended": 13, "deleted": 13} {
		_, err := client.For(c, fleets).Create(ctx, newFleet(name, size))
		require.NoError(t, err)
	}
	stored, served, moved := storedAsSquads(kind.Strategy{})
	_, c = startOn(t, s.Store(), moved)
	olds, news := client.For(c, served), client.For(c, stored)
	_, err := news.Get(ctx, "default", "mended")
	require.ErrorContains(t, err, "bad luck")
	f, err := olds.Get(ctx, "default", "mended")
	require.NoError(t, err)
	require.Equal(t, int32(13), f.Spec.Size)

	f.Labels = map[string]string{"still": "unlucky"}
	_, err = olds.Update(ctx, f)
	require.ErrorContains(t, err, "bad luck", "it is stored in today's version")
	_, err = olds.Patch(ctx, "default", "mended", types.MergePatchType, []byte(`{"spec":{"size":12}}`))
	require.NoError(t, err)
	mended, err := news.Get(ctx, "default", "mended")
	require.NoError(t, err)
	require.Equal(t, int32(12), mended.Spec.Count)

	require.NoError(t, olds.Delete(ctx, "default", "deleted"))
	_, err = news.Get(ctx, "default", "deleted")
	require.True(t, apierrors.IsNotFound(err), "%v", err)
}

func TestConversionThatFails(t *testing.T) {
	_, c := start(t, twoVersions)
	ctx := t.Context()
	_, err := client.For(c, fleets).Create(ctx, newFleet("unlucky", 13))
	require.NoError(t, err)
	_, err = client.For(c, squads).Get(ctx, "default", "unlucky")
	require.True(t, apierrors.IsInternalError(err), "%v", err)
	require.ErrorContains(t, err, "bad luck")
	_, err = client.For(c, squads).List(ctx)
	require.ErrorContains(t, err, "bad luck")
	f, err := client.For(c, fleets).Get(ctx, "default", "unlucky")
	require.NoError(t, err)
	require.Equal(t, int32(13), f.Spec.Size)
}

func TestVersionsOnTheWire(t *testing.T) {
	s, c := start(t, twoVersions, func(cfg *apiserver.Config) { cfg.AllowAnonymous, cfg.Authorizer = true, authz.AllowAll() })
	_, err := client.For(c, fleets).Create(t.Context(), newFleet("a", 4))
	require.NoError(t, err)
	web := httptest.NewServer(s)
	defer web.Close()
	require.Contains(t, read(t, web, "/apis/games.example.com"), `"preferredVersion":{"groupVersion":"games.example.com/v1"`)
	require.Contains(t, read(t, web, "/apis/games.example.com"), `"versions":[{"groupVersion":"games.example.com/v1","version":"v1"},{"groupVersion":"games.example.com/v1alpha1"`)
	require.Contains(t, read(t, web, "/apis/games.example.com/v1alpha1/namespaces/default/fleets/a"), `"count":4`)
	require.Contains(t, read(t, web, "/apis/games.example.com/v1/namespaces/default/fleets/a"), `"size":4`)
	require.Contains(t, read(t, web, "/openapi/v3/apis/games.example.com/v1alpha1"), `"count"`)
}

func read(t *testing.T, web *httptest.Server, path string) string {
	t.Helper()
	resp, err := web.Client().Get(web.URL + path)
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	data, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	if resp.StatusCode != http.StatusOK {
		return resp.Status + " " + string(data)
	}
	return string(data)
}

type makerSpec struct {
	Plural string `json:"plural"`
	Other  string `json:"other,omitempty"`
}

type maker = kind.Object[makerSpec, struct{}]

// makers are a small kind of definitions: each stands for one kind without a Go type.
var makers = kind.Must(kind.Define[makerSpec, struct{}]("make.example.com/v1", "Maker"))

func withMakers(cfg *apiserver.Config) {
	cfg.AllowAnonymous, cfg.Authorizer = true, authz.AllowAll()
	cfg.Kinds = append(cfg.Kinds, makers.Kind())
	cfg.Definitions = &apiserver.Definitions{
		Kind: makers.Kind(),
		Same: func(a, b kind.Instance) bool { return a.(*maker).Spec == b.(*maker).Spec },
		Kinds: func(obj kind.Instance) ([]*kind.Kind, error) {
			k, err := made(obj.(*maker).Spec.Plural)
			return []*kind.Kind{k}, err
		},
	}
}

func made(plural string) (*kind.Kind, error) {
	t, err := kind.Dynamic(kind.Kind{Group: "made.example.com", Version: "v1", Name: strings.ToUpper(plural[:1]) + plural[1:], Plural: plural, Singular: plural, Namespaced: true,
		Strategy: kind.Strategy{Generation: kind.GenerationAlways}})
	return t.Kind(), err
}

func newMaker(name, plural string) *maker {
	m := makers.New()
	m.Name, m.Namespace, m.Spec.Plural = name, "default", plural
	return m
}

func TestKindsComeAndGo(t *testing.T) {
	s, c := start(t, withMakers)
	ctx := t.Context()
	web := httptest.NewServer(s)
	defer web.Close()
	put(t, s, "/registry/made.example.com/things/default/early", []byte(`{"apiVersion":"made.example.com/v1","kind":"Things","metadata":{"name":"early","namespace":"default"},"x":1}`))
	k, err := made("things")
	require.NoError(t, err)
	things := client.For(c, kind.Untyped(k))
	_, err = things.Get(ctx, "default", "early")
	require.True(t, apierrors.IsNotFound(err))
	require.Contains(t, read(t, web, "/apis/made.example.com/v1"), "404")

	def, err := client.For(c, makers).Create(ctx, newMaker("m", "things"))
	require.NoError(t, err)
	obj, err := things.Get(ctx, "default", "early") // at once: the definition's revision is there
	require.NoError(t, err)
	require.Equal(t, int64(1), obj.(*unstructured.Unstructured).Object["x"])
	require.Contains(t, read(t, web, "/apis/made.example.com/v1"), `"things"`)
	require.Contains(t, read(t, web, "/openapi/v3/apis/made.example.com/v1"), `com.example.made.v1.Things`)
	require.Contains(t, read(t, web, "/apis/made.example.com/v1/namespaces/default/things"), `"kind":"ThingsList"`)

	late := &unstructured.Unstructured{Object: map[string]any{"metadata": map[string]any{"name": "late", "namespace": "default"}, "n": 7}}
	created, err := things.Create(ctx, late)
	require.NoError(t, err)
	require.Equal(t, int64(1), created.GetGeneration())
	w, err := things.Watch(ctx)
	require.NoError(t, err)
	changed := k.Copy(created).(*unstructured.Unstructured)
	changed.Object["n"] = int64(8)
	_, err = things.Update(ctx, changed)
	require.NoError(t, err)
	for _, want := range []string{"ADDED early", "ADDED late", "MODIFIED late"} {
		e, err := w.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprint(e.Type, " ", e.Object.GetName()))
	}

	def = makers.Copy(def)
	def.Labels = map[string]string{"same": "kinds"}
	def, err = client.For(c, makers).Update(ctx, def)
	require.NoError(t, err)
	_, err = things.Patch(ctx, "default", "late", types.MergePatchType, []byte(`{"n":9}`))
	require.NoError(t, err)
	e, err := w.Next(ctx)
	require.NoError(t, err)
	require.Equal(t, int64(3), e.Object.GetGeneration(), "a definition that stands for the same kinds disturbs nobody")

	def = makers.Copy(def)
	def.Spec.Other = "changed"
	_, err = client.For(c, makers).Update(ctx, def)
	require.NoError(t, err)
	_, err = w.Next(ctx)
	require.ErrorIs(t, err, io.EOF)
	page, err := things.List(ctx)
	require.NoError(t, err)
	require.Len(t, page.Items, 2)

	require.NoError(t, client.For(c, makers).Delete(ctx, "default", "m"))
	_, err = things.List(ctx)
	require.True(t, apierrors.IsNotFound(err), "%v", err)
	require.Contains(t, read(t, web, "/apis/made.example.com"), "404")
	_, found := s.Kinds().Find(k)
	require.False(t, found)
}

func TestDefinitionsThatMakeNoSense(t *testing.T) {
	_, c := start(t, withMakers)
	ctx := t.Context()
	_, err := client.For(c, makers).Create(ctx, newMaker("bad", "Not A Name"))
	require.NoError(t, err)
	_, err = client.For(c, makers).Create(ctx, newMaker("one", "things"))
	require.NoError(t, err)
	_, err = client.For(c, makers).Create(ctx, newMaker("two", "things"))
	require.NoError(t, err)
	k, err := made("things")
	require.NoError(t, err)
	_, err = client.For(c, kind.Untyped(k)).List(ctx)
	require.NoError(t, err, "the first of two definitions of one kind holds")
}

func TestDefinitionsAreReadAtTheStart(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	data, err := makers.Kind().Encode(newMaker("m", "things"))
	require.NoError(t, err)
	for key, value := range map[string][]byte{
		"/registry/make.example.com/makers/default/m":     data,
		"/registry/made.example.com/things/default/early": []byte(`{"apiVersion":"made.example.com/v1","kind":"Things","metadata":{"name":"early","namespace":"default"}}`),
	} {
		_, err := st.Txn(t.Context(), store.Txn{Then: []store.Op{{Put: &store.PutRequest{Key: []byte(key), Value: value}}}})
		require.NoError(t, err)
	}
	cfg := apiserver.Config{Kinds: testKinds()}
	withMakers(&cfg)
	s, err := apiserver.New(st, cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(t, <-done)
	}()
	k, err := made("things")
	require.NoError(t, err)
	got, err := client.For(s.Client(authn.System("test")), kind.Untyped(k)).List(t.Context())
	require.NoError(t, err)
	require.Len(t, got.Items, 1)
}

// TestApplyInTwoVersions has managers that write one object in its two versions, in which a field has two names.
func TestApplyInTwoVersions(t *testing.T) {
	_, c := start(t, twoVersions)
	ctx := t.Context()
	old := func(manager string, count int, opts ...client.Option) (*client.Response, error) {
		return c.Do(ctx, applying(squads.Kind(), "", manager, fmt.Sprintf("{apiVersion: games.example.com/v1alpha1, kind: Fleet, metadata: {name: lobby}, spec: {count: %d}}", count), opts...))
	}
	_, err := c.Do(ctx, applying(fleets.Kind(), "", "one", fleetHead+"spec: {size: 2}"))
	require.NoError(t, err)
	_, err = old("two", 3)
	require.EqualError(t, err, `Apply failed with 1 conflict: conflict with "one": .spec.size`)
	resp, err := old("two", 3, client.Force())
	require.NoError(t, err)
	require.Equal(t, map[string]string{"two Apply": `{"f:spec":{"f:count":{}}}`}, owners(resp.Object))
	require.Equal(t, "games.example.com/v1alpha1", resp.Object.GetManagedFields()[0].APIVersion)

	f, err := client.For(c, fleets).Get(ctx, "default", "lobby")
	require.NoError(t, err)
	require.Equal(t, int32(3), f.Spec.Size)
	require.Equal(t, map[string]string{"two Apply": `{"f:spec":{"f:count":{}}}`}, owners(f), "as it was written")
	_, err = client.For(c, fleets).Mutate(ctx, "default", "lobby", func(f *fleet) error { f.Spec.Size = 4; return nil }, client.ManagedBy("three"))
	require.NoError(t, err)
	resp, err = old("two", 4)
	require.NoError(t, err, "the value is there")
	require.Equal(t, map[string]string{"two Apply": `{"f:spec":{"f:count":{}}}`, "three Update": `{"f:spec":{"f:size":{}}}`}, owners(resp.Object))
}

func TestUnchangedSpecKeepsWhatConversionsDrop(t *testing.T) {
	for _, statusIsSubresource := range []bool{true, false} {
		type bare = kind.Object[struct{}, fleetStatus] // it has the image in an annotation, and lacks the size
		stored := kind.Must(kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Convoy"))
		older := kind.Must(kind.Define[struct{}, fleetStatus]("games.example.com/v1alpha1", "Convoy")).Version(kind.Conversions(stored,
			func(b *bare) (*fleet, error) {
				return &fleet{ObjectMeta: b.ObjectMeta, Spec: fleetSpec{Image: b.Annotations["image"]}, Status: b.Status}, nil
			},
			func(f *fleet) (*bare, error) {
				b := &bare{ObjectMeta: f.ObjectMeta, Status: f.Status}
				b.Annotations = map[string]string{"image": f.Spec.Image}
				return b, nil
			}))
		stored.Kind().Status, older.Kind().Status = statusIsSubresource, statusIsSubresource
		_, c := start(t, func(cfg *apiserver.Config) { cfg.Kinds = append(testKinds(), stored.Kind(), older.Kind()) })
		created := stored.New()
		created.Namespace, created.Name, created.Spec = "default", "a", fleetSpec{Size: 3, Image: "first"}
		created, err := client.For(c, stored).Create(t.Context(), created)
		require.NoError(t, err)
		patch := func(metadata string) *fleet {
			_, err := client.For(c, older).Patch(t.Context(), "default", "a", types.MergePatchType, []byte(`{"metadata":`+metadata+`}`))
			require.NoError(t, err)
			f, err := client.For(c, stored).Get(t.Context(), "default", "a")
			require.NoError(t, err)
			return f
		}

		f := patch(`{"labels":{"team":"red"},"finalizers":["example.com/hold"]}`)
		require.Equal(t, created.Spec, f.Spec)
		require.Equal(t, created.Generation, f.Generation)
		require.Equal(t, "red", f.Labels["team"])
		require.Len(t, f.Finalizers, 1)
		require.Equal(t, "second", patch(`{"annotations":{"image":"second"}}`).Spec.Image)
	}
}
