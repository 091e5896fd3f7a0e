package managertest_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// Each cluster has the CRD that its file and its admission specify, whatever earlier ones in the process had.
func TestClustersShareOnlyIdenticalSchemas(t *testing.T) {
	raiseDefault := admission.Plugin{Name: "Raise", Mutate: func(_ context.Context, r *admission.Request) error {
		if d, ok := r.Object.(*crd.CustomResourceDefinition); ok {
			d.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["size"].Default.Raw[0] = '4'
		}
		return nil
	}}
	file := tempFile(t, "")
	for _, tt := range []struct {
		limit, size int
		plugins     []admission.Plugin
	}{{limit: 10, size: 3}, {limit: 10, size: 4, plugins: []admission.Plugin{raiseDefault}}, {limit: 20, size: 3}, {limit: 10, size: 3}} {
		rule := fmt.Sprint("self < ", tt.limit)
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(widgetCRD, "self < 10", rule, 1)), 0o600))
		synctest.Test(t, func(t *testing.T) {
			cfg := managertest.Config{Manifests: []string{file, file}}
			cfg.Cluster.Admission = tt.plugins
			cp := managertest.New(t, cfg)

			const widget = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: a}\n"
			_, err := client.Apply(t.Context(), cp.Cluster.Client(), cp.Cluster.Kinds(), []byte(widget+"size: 30"))
			require.ErrorContains(t, err, rule)
			require.Contains(t, fmt.Sprint(cp.Apply(widget)[0]), fmt.Sprint("size:", tt.size))
		})
	}
}

// The work is counted in allocations, up to the first object, for which the rules are compiled.
func TestALaterStartReusesItsCRDs(t *testing.T) {
	directory := t.TempDir() // makes the schema new in each run of this test
	var text strings.Builder
	text.WriteString(widgetCRD)
	for i := range 200 {
		const field = "          f%d: {type: integer, description: %q, x-kubernetes-validations: [{rule: self < %[1]d}]}\n"
		fmt.Fprintf(&text, field, i, directory)
	}
	start := func(file string) (allocations int64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		synctest.Test(t, func(t *testing.T) {
			cp := managertest.New(t, managertest.Config{Manifests: []string{file}})
			cp.Apply(`{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}`)
		})
		runtime.ReadMemStats(&after)
		return int64(after.Mallocs - before.Mallocs)
	}

	small, large := tempFile(t, widgetCRD), tempFile(t, text.String())
	start(small)
	base, first, second := start(small), start(large), start(large)
	require.Less(t, second-base, (first-base)/3)
}
