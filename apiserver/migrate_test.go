package apiserver_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

const allFleets = "/registry/games.example.com/fleets/default/"

// storedFleets returns the versions in which fleets are stored, by name.
func storedFleets(t *testing.T, s *apiserver.Server) map[string]string {
	t.Helper()
	res, err := s.Store().Range(t.Context(), store.RangeRequest{Key: []byte(allFleets), End: store.PrefixEnd([]byte(allFleets))})
	require.NoError(t, err)
	out := map[string]string{}
	for _, kv := range res.KVs {
		name := string(kv.Key[len(allFleets):])
		data, err := packed.Open(nil, kv.Value)
		require.NoError(t, err)
		out[name] = "neither"
		for _, k := range []*kind.Kind{fleets.Kind(), squads.Kind()} {
			if _, err := k.DecodeJSON(data, false); err == nil {
				out[name] = k.Version
			}
		}
	}
	return out
}

// TestMigrate migrates objects that are being deleted, that are no longer valid, and that can't be read.
func TestMigrate(t *testing.T) {
	s, c := start(t, twoVersions)
	ctx := t.Context()
	for name, size := range map[string]int32{"good": 3, "leaving": 4, "unlucky": 13, "broken": 5} {
		f := newFleet(name, size)
		if name == "leaving" {
			f.Finalizers = []string{"example.com/wait"}
		}
		_, err := client.For(c, fleets).Create(ctx, f)
		require.NoError(t, err)
	}
	require.NoError(t, client.For(c, fleets).Delete(ctx, "default", "leaving"))
	put(t, s, allFleets+"broken", []byte("{"))

	stored, _, moved := storedAsSquads(kind.Strategy{Status: true, Validate: func(kind.Instance, kind.Instance) field.ErrorList {
		return field.ErrorList{field.Forbidden(field.NewPath("spec"), "nothing is good enough today")}
	}})
	s, c = startOn(t, s.Store(), moved)
	news := client.For(c, stored)
	before := map[string]*squad{}
	for _, name := range []string{"good", "leaving"} {
		o, err := news.Get(ctx, "default", name)
		require.NoError(t, err)
		before[name] = o
	}
	events, err := news.Watch(ctx, client.FromRevision(mustRevision(t, s)))
	require.NoError(t, err)
	defer func() { require.NoError(t, events.Close()) }()

	var told []int
	m, err := s.Migrate(ctx, fleets.Kind(), func(m apiserver.Migration) { told = append(told, m.Done) }) // by any of its versions
	require.ErrorContains(t, err, "2 of 4 fleets.games.example.com stay as they are stored")
	require.ErrorContains(t, err, "default/broken: unexpected end of JSON input")
	require.ErrorContains(t, err, "default/unlucky: ")
	require.ErrorIs(t, err, kind.ErrUnconverted)
	require.Equal(t, []int{0, 2}, told)
	require.Equal(t, 4, m.Objects)
	require.Equal(t, 2, m.Done)
	require.Len(t, m.Failed, 2)
	require.Equal(t, "default broken", m.Failed[0].Namespace+" "+m.Failed[0].Name)
	require.Equal(t, map[string]string{"good": "v1alpha1", "leaving": "v1alpha1", "unlucky": "v1", "broken": "neither"}, storedFleets(t, s))

	seen := map[string]bool{}
	for range before {
		e, err := events.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, client.Modified, e.Type)
		seen[e.Object.GetName()] = true
		now, was := stored.Copy(e.Object.(*squad)), before[e.Object.GetName()]
		require.NotEqual(t, was.ResourceVersion, now.ResourceVersion)
		now.ResourceVersion = was.ResourceVersion
		require.Equal(t, was, now, "generation, deletion and managed fields too")
	}
	require.Len(t, seen, 2)

	revision := mustRevision(t, s)
	m, err = s.Migrate(ctx, stored.Kind())
	require.Error(t, err, "they are named again")
	require.Equal(t, 2, m.Done)
	for _, name := range []string{"broken", "unlucky"} {
		require.NoError(t, news.Delete(ctx, "default", name, client.IgnoreReadError()))
	}
	m, err = s.Migrate(ctx, stored.Kind())
	require.NoError(t, err)
	require.Equal(t, apiserver.Migration{Objects: 2, Done: 2}, m)
	require.Equal(t, revision+2, mustRevision(t, s), "nothing was written but the deletions")

	_, err = s.Migrate(ctx, makers.Kind())
	require.ErrorIs(t, err, kind.ErrUnknownKind)
}

func mustRevision(t *testing.T, s *apiserver.Server) int64 {
	t.Helper()
	revision, err := s.Store().Revision(t.Context())
	require.NoError(t, err)
	return revision
}

// TestMigrateIsInterrupted interrupts a migration while other clients write the objects too, and has another server resume it.
func TestMigrateIsInterrupted(t *testing.T) {
	const objects, writes = 1200, 400
	s, c := start(t, twoVersions)
	var reqs []*client.Request
	for i := range objects {
		reqs = append(reqs, client.For(c, fleets).CreateRequest(newFleet(fmt.Sprintf("f%04d", i), 100)))
	}
	for len(reqs) > 0 {
		_, err := client.Transact(t.Context(), c, reqs[:100]...)
		require.NoError(t, err)
		reqs = reqs[100:]
	}
	stored, served, moved := storedAsSquads(kind.Strategy{})
	s, c = startOn(t, s.Store(), moved)

	var writers sync.WaitGroup
	for i := range writes {
		name := fmt.Sprintf("f%04d", i*3)
		writers.Go(func() {
			_, err := client.For(c, served).Patch(t.Context(), "default", name, types.MergePatchType, []byte(`{"spec":{"image":"other"}}`))
			require.NoError(t, err)
			_, err = client.For(c, stored).Mutate(t.Context(), "default", name, func(o *squad) error { o.Spec.Count++; return nil })
			require.NoError(t, err)
		})
	}
	ctx, cancel := context.WithCancel(t.Context())
	m, err := s.Migrate(ctx, stored.Kind(), func(m apiserver.Migration) {
		if len(m.Failed) == 0 && m.Done > 0 {
			cancel()
		}
	})
	require.ErrorIs(t, err, context.Canceled)
	require.Less(t, m.Done, objects)
	writers.Wait()

	s, c = startOn(t, s.Store(), moved)
	began := -1
	m, err = s.Migrate(t.Context(), stored.Kind(), func(m apiserver.Migration) {
		if began < 0 {
			began = m.Done
		}
	})
	require.NoError(t, err)
	require.GreaterOrEqual(t, began, 400, "what was done is not done again")
	require.Equal(t, apiserver.Migration{Objects: objects, Done: objects}, m)
	for name, version := range storedFleets(t, s) {
		require.Equal(t, "v1alpha1", version, name)
	}
	page, err := client.For(c, stored).List(t.Context())
	require.NoError(t, err)
	require.Len(t, page.Items, objects)
	for i, o := range page.Items {
		want := squadSpec{Count: 100, Image: "default"}
		if i%3 == 0 {
			want = squadSpec{Count: 101, Image: "other"}
		}
		require.Equal(t, want, o.Spec, o.Name)
	}
}

// BenchmarkMigrate migrates a hundred thousand objects, and looks at them again when there is nothing to do.
func BenchmarkMigrate(b *testing.B) {
	quick := func(cfg *apiserver.Config) { cfg.DetectMutation = false }
	s, c := start(b, quick, twoVersions)
	for i := range 1000 {
		var reqs []*client.Request
		for j := range 100 {
			reqs = append(reqs, client.For(c, fleets).CreateRequest(newFleet(fmt.Sprintf("f%d-%d", i, j), 100)))
		}
		_, err := client.Transact(b.Context(), c, reqs...)
		require.NoError(b, err)
	}
	stored, _, moved := storedAsSquads(kind.Strategy{})
	s, _ = startOn(b, s.Store(), quick, moved)
	began := time.Now()
	_, err := s.Migrate(b.Context(), stored.Kind())
	require.NoError(b, err)
	first := time.Since(began)
	for b.Loop() {
		_, err := s.Migrate(b.Context(), stored.Kind())
		require.NoError(b, err)
	}
	b.ReportMetric(first.Seconds(), "s/first")
}

// TestKindChangesUnderAWrite changes a CRD while an object of its kind is being written. An object meant for the earlier CRD is not stored.
func TestKindChangesUnderAWrite(t *testing.T) {
	var c client.Client
	asked := 0
	_, c = start(t, withMakers, func(cfg *apiserver.Config) {
		cfg.Admission = []admission.Plugin{{Name: "slow", Validate: func(ctx context.Context, r *admission.Request) error {
			if r.Kind.Plural != "things" {
				return nil
			}
			if asked++; asked > 1 {
				return nil
			}
			_, err := client.For(c, makers).Mutate(ctx, "default", "m", func(m *maker) error { m.Spec.Other = "changed"; return nil })
			return err
		}}}
	})
	_, err := client.For(c, makers).Create(t.Context(), newMaker("m", "things"))
	require.NoError(t, err)
	k, err := made("things")
	require.NoError(t, err)
	thing := k.New()
	thing.SetNamespace("default")
	thing.SetName("a")
	_, err = client.For(c, kind.Untyped(k)).Create(t.Context(), thing)
	require.NoError(t, err)
	require.Equal(t, 2, asked)
}
