package controllertest_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

const gatedObjects = `
{apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: {template: {spec: {
  restartPolicy: Never, schedulingGroup: {podGroupName: g}, containers: [{name: a, image: a}]}}}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: a}, spec: {
  driver: a.example.com, allNodes: true, pool: {name: a, resourceSliceCount: 1}, skipNodeOperations: ["*"], devices: [{name: a}]}}
`

func TestDefaultFeatureGates(t *testing.T) {
	// Each kit returns a client, the kinds, and whether PodGroups are served.
	kits := map[string]func(t testing.TB, defaults bool) (client.Client, *kind.Set, bool){
		"controllertest": func(t testing.TB, defaults bool) (client.Client, *kind.Set, bool) {
			var options []controllertest.Option
			if !defaults {
				options = append(options, controllertest.ExtraFeatureGates())
			}
			cp := controllertest.New(t, options...)
			_, served := cp.Kinds.Find(kind.PodGroup.Kind())
			return cp.Client, cp.Kinds, served
		},
		"managertest": func(t testing.TB, defaults bool) (client.Client, *kind.Set, bool) {
			cp := managertest.New(t, managertest.Config{ExtraFeatureGates: !defaults})
			c, err := rest.HTTPClientFor(cp.Test)
			require.NoError(t, err)
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, cp.Test.Host+"/apis/scheduling.k8s.io/v1beta1/podgroups", nil)
			require.NoError(t, err)
			resp, err := c.Do(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			return cp.Cluster.Client(), cp.Cluster.Kinds(), resp.StatusCode == http.StatusOK
		},
	}
	for name, start := range kits {
		for _, defaults := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", defaults), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, kinds, served := start(t, defaults)
					for range 2 {
						_, err := client.Apply(t.Context(), c, kinds, []byte(gatedObjects))
						require.NoError(t, err)
					}
					job, err := client.For(c, kind.Job).Get(t.Context(), "default", "a")
					require.NoError(t, err)
					slice, err := client.For(c, kind.ResourceSlice).Get(t.Context(), "", "a")
					require.NoError(t, err)
					require.Equal(t, !defaults, served)
					require.Equal(t, defaults, job.Spec.Template.Spec.SchedulingGroup == nil)
					require.Equal(t, defaults, slice.Spec.SkipNodeOperations == nil)
				})
			})
		}
	}
}
