package managertest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

const widgetCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          size: {type: integer, default: 3, x-kubernetes-validations: [{rule: self < 10}]}
`

func tempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file.yaml")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// TestLaterRunsLeaveOutOnlyWhatIsNotUsed requires the schema of a CRD to be in force in every run, although the stored CRD has it only
// if something reads that. The same goes for the default roles.
func TestLaterRunsLeaveOutOnlyWhatIsNotUsed(t *testing.T) {
	manifests := []string{tempFile(t, widgetCRD)}
	for _, reader := range []string{"none", "controller", "test"} {
		var hasSchema, hasRoles bool
		controllertest.Explorer{Replay: "seed=0"}.Explore(t, func(t *controllertest.T) {
			cp := managertest.New(t, managertest.Config{Manifests: manifests})
			cp.Deploy(managertest.Controllers(controller.ManagerConfig{}, func(m *controller.Manager) error {
				controller.InformerFor(m, kind.Secret)
				if reader == "controller" {
					controller.InformerFor(m, crd.Type())
					controller.InformerFor(m, kind.ClusterRole)
				}
				return nil
			}))
			c := cp.Cluster.Client()
			t.Step("create", func() {
				const widget = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: a}\n"
				_, err := client.Apply(t.Context(), c, cp.Cluster.Kinds(), []byte(widget+"size: 11"))
				require.ErrorContains(t, err, "self < 10")
				require.Contains(t, fmt.Sprint(cp.Apply(widget)[0]), "size:3")
			})
			stored, err := client.For(c, crd.Type()).Get(t.Context(), "", "widgets.example.com")
			require.NoError(t, err)
			_, err = client.For(c, kind.ClusterRole).Get(t.Context(), "", "view")
			hasSchema, hasRoles = len(stored.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties) > 0, err == nil
			if reader == "test" {
				require.True(t, hasSchema && hasRoles)
			}
		})
		require.Equal(t, reader != "none", hasSchema, reader)
		require.Equal(t, reader != "none", hasRoles, reader)
	}
}
