package sets_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// unitsOfIndexes returns the sorted names of the units from the index first to last.
func unitsOfIndexes(first, last int) (names []string) {
	for index := first; index <= last; index++ {
		names = append(names, fmt.Sprint("web-", index))
	}
	slices.Sort(names)
	return names
}

func TestArrayKeepsItsLatestSuccessesAndArchivesEachOnce(t *testing.T) {
	var archived, updates atomic.Int32
	archive := func(context.Context, *server, io.Reader) error {
		archived.Add(1)
		return nil
	}
	count := admission.Plugin{Name: "Count", Validate: func(_ context.Context, r *admission.Request) error {
		if old, ok := r.Old.(*server); ok && r.Verb == client.Update && old.Status.Ended() {
			updates.Add(1)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 8)
		b.start(40, 8)
		b.await("Complete")
		b.requireLeft(unitsOfIndexes(8, 39)...)
		require.EqualValues(t, 40, archived.Load())
		log, err := client.For(b.Client(), servers).Stream(t.Context(), "default", "web-8", "log", nil)
		require.NoError(t, err)
		text, _ := io.ReadAll(log)
		require.NoError(t, log.Close())
		require.Equal(t, "index 8", string(text))

		b.RestartControlPlane()
		b.Advance(3 * time.Minute)
		b.requireLeft()
		require.EqualValues(t, 40, archived.Load())
		require.EqualValues(t, 40, updates.Load(), "only the removal of each finalizer")
	}, archiving(2*time.Minute, archive), func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{count} })
}

func TestSuccessesGiveWayToAQuota(t *testing.T) {
	for limit, kept := range map[string]int{"1": 0, "4": 2} {
		t.Run(limit, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				b := newBatch(f)
				b.addWorker("a", 8)
				b.start(4, 4)
				b.await("Complete")
				b.requireLeft(unitsOfIndexes(0, 3)...)
				quota := kind.ResourceQuota.New()
				quota.Namespace, quota.Name = "default", "q"
				quota.Spec.Hard = corev1.ResourceList{"count/servers.example.com": resource.MustParse(limit)}
				_, err := client.For(f.Client(), kind.ResourceQuota).Create(t.Context(), quota)
				require.NoError(t, err)

				next := newSet(setSpec{Completions: new(int32(6)), Replicas: new(int32(4))})
				next.Name = "next"
				_, err = client.For(f.Client(), sets).Create(t.Context(), next)
				require.NoError(t, err)
				b.Advance(30 * time.Second)
				next, err = client.For(f.Client(), sets).Get(t.Context(), "default", "next")
				require.NoError(t, err)
				require.NotZero(t, next.Status.Array.Succeeded)
				agenttest.WaitFor(b.Fleet, sets, "default", "next", func(s *set) bool { return slices.Contains(trueConditions(s), "Complete") })
				b.Advance(2 * time.Minute)
				require.LessOrEqual(t, len(b.servers()), kept)
			}, func(cfg *controlplane.Config) { cfg.APIs = []string{"resourcequotas"} })
		})
	}
}
