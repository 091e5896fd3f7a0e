package e2e_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"runtime/pprof"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	leakCycles  = flag.Int("leak.cycles", 100, "create/delete cycles of TestNothingLeaks")
	leakProfile = flag.String("leak.profile", "", "file for a heap profile of the idle cluster at the end of TestNothingLeaks")
)

// leakCycle is the manifest of one cycle. No two cycles share a name, so that any state kept by name shows up as a leak.
const leakCycle = `
{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.%[1]s.example.com}
spec:
  group: %[1]s.example.com
  scope: Namespaced
  names: {plural: ships, kind: Ship}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: %[1]s.example.com/v1, kind: Ship, metadata: {name: %[1]s, namespace: %[1]s}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, namespace: %[1]s}
spec:
  replicas: 2
  selector: {matchLabels: {app: %[1]s}}
  template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: any}]}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: %[1]s, namespace: %[1]s}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: any}]}}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: %[1]s}, spec: {selector: {app: %[1]s}, ports: [{port: 80}]}}
`

// TestNothingLeaks compares an idle cluster before and after many create/delete cycles.
//
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/e2e -run NothingLeaks -v -timeout 2h -leak.cycles 10000
func TestNothingLeaks(t *testing.T) {
	testenv.Long(t)
	if os.Getenv(aloneVariable) == "" {
		rerunAlone(t, fmt.Sprint("-leak.cycles=", *leakCycles), "-leak.profile="+*leakProfile)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		before := liveHeap()
		cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "a", Runtime: talkative()}, {Name: "b", Runtime: talkative()}}})
		c := cluster.Client()
		cycle := func(i int) {
			name := fmt.Sprint("cycle-", i)
			applied, err := client.Apply(ctx, c, cluster.Kinds(), fmt.Appendf(nil, leakCycle, name))
			require.NoError(t, err)
			pollUntil(t, "the pods run", func() bool {
				d, err := client.For(c, kind.Deployment).Get(ctx, name, name)
				require.NoError(t, err)
				return d.Status.ReadyReplicas == 2
			})
			require.NoError(t, client.For(c, kind.Namespace).Delete(ctx, "", name))
			require.NoError(t, client.For(c, crd.Type()).Delete(ctx, "", applied[1].GetName()))
			pollUntil(t, "the namespace is gone", func() bool {
				_, err := client.For(c, kind.Namespace).Get(ctx, "", name)
				return apierrors.IsNotFound(err)
			})
		}
		idle := func() (goroutines int, heap int64) {
			time.Sleep(90 * time.Minute) // Events expire after an hour, and the history of their deletion ten minutes later
			synctest.Wait()
			heap = liveHeap() - before // completes any garbage collection, during which NumGoroutine can include exited goroutines
			return goruntime.NumGoroutine(), heap
		}
		cycle(0) // triggers one-time loading, such as of schemas
		goroutines, heap := idle()
		for i := range *leakCycles {
			cycle(i + 1)
		}
		busy := liveHeap() - before
		goroutinesAfter, heapAfter := idle()
		t.Logf("%d cycles: %d goroutines before and %d after; live heap %.1f MB before, %.1f MB at the end and %.1f MB when idle again",
			*leakCycles, goroutines, goroutinesAfter, float64(heap)/1e6, float64(busy)/1e6, float64(heapAfter)/1e6)
		if *leakProfile != "" {
			f, err := os.Create(*leakProfile)
			require.NoError(t, err)
			require.NoError(t, pprof.WriteHeapProfile(f))
			require.NoError(t, f.Close())
		}
		require.LessOrEqual(t, goroutinesAfter, goroutines)
		require.Less(t, heapAfter, 2*heap)
	})
}

const aloneVariable = "KEELSON_TEST_ALONE"

// rerunAlone runs a test in a process of its own, where no memory of earlier tests is released while it measures the heap.
func rerunAlone(t *testing.T, flags ...string) {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, append(flags, "-test.v", "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), aloneVariable+"=1")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
	require.Contains(t, string(out), "--- PASS: "+t.Name())
}

// pollUntil waits for up to five minutes of virtual time.
func pollUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(5 * time.Minute); !holds(); time.Sleep(time.Second) {
		require.True(t, time.Now().Before(deadline), what)
	}
}

func liveHeap() int64 {
	goruntime.GC()
	goruntime.GC() // the second collection empties pools
	var stats goruntime.MemStats
	goruntime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
