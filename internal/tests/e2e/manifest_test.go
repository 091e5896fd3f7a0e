package e2e_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// shopManifest lists each object before what it needs, and after what would reject it.
const shopManifest = `
{apiVersion: v1, kind: ResourceQuota, metadata: {name: all, namespace: shop}, spec: {hard: {secrets: "1"}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: keys, namespace: shop}, stringData: {old: a, kept: b}}
---
{apiVersion: example.com/v1, kind: Shelf, metadata: {name: first, namespace: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: staff, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: User, name: ann}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: staff}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}}]}
rules: []
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {color: red}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Shelf, plural: shelves}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}`

// whileReady runs a cluster for the duration of f.
func whileReady(t *testing.T, cfg keelson.Config, f func(*keelson.Cluster)) {
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- cluster.Run(ctx) }()
	defer func() {
		stop()
		require.NoError(t, <-result)
	}()
	require.NoError(t, cluster.Ready(ctx))
	f(cluster)
}

func shopVersions(t *testing.T, c *keelson.Cluster) map[string]string {
	objects, err := c.Kinds().DecodeManifest([]byte(strings.Replace(shopManifest, "settings", "settings, namespace: default", 1)))
	require.NoError(t, err)
	versions := map[string]string{}
	for _, o := range objects {
		stored, err := client.For(c.Client(), kind.Untyped(o.Kind)).Get(t.Context(), o.Object.GetNamespace(), o.Object.GetName())
		require.NoError(t, err)
		versions[o.Kind.Name] = stored.GetResourceVersion()
	}
	return versions
}

func TestManifestAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cfg := t.Context(), keelson.Config{DataDir: t.TempDir(), Manifest: shopManifest}
		cfg.DialWebhook = func(ctx context.Context, _, _ string) (net.Conn, error) {
			select {
			case <-ctx.Done():
			case <-t.Context().Done():
			}
			return nil, net.ErrClosed
		}
		apply := func(c *keelson.Cluster, manifest string) {
			_, err := client.Apply(ctx, c.Client(), c.Kinds(), []byte(manifest))
			require.NoError(t, err)
		}
		settings := func(c *keelson.Cluster) map[string]string {
			m, err := client.For(c.Client(), kind.ConfigMap).Get(ctx, "default", "settings")
			require.NoError(t, err)
			return m.Data
		}
		const edit = `{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {color: blue, size: large}}`
		var versions map[string]string
		whileReady(t, cfg, func(c *keelson.Cluster) {
			require.Len(t, shopVersions(t, c), 8)
			require.NoError(t, c.Health())
			time.Sleep(time.Minute)
			versions = shopVersions(t, c)
		})
		whileReady(t, cfg, func(c *keelson.Cluster) {
			require.Equal(t, versions, shopVersions(t, c), "a restart writes nothing")
			require.NoError(t, c.Health())
			apply(c, edit)
		})

		t.Log("the next release removes a field, and changes an immutable one")
		cfg.Manifest = strings.NewReplacer("old: a, ", "", "name: view", "name: edit").Replace(shopManifest)
		whileReady(t, cfg, func(c *keelson.Cluster) {
			keys, err := client.For(c.Client(), kind.Secret).Get(ctx, "shop", "keys")
			require.NoError(t, err)
			require.Equal(t, map[string][]byte{"kept": []byte("b")}, keys.Data)
			require.Equal(t, map[string]string{"color": "red", "size": "large"}, settings(c))
			require.ErrorContains(t, c.Health(), "Manifest: rolebindings.rbac.authorization.k8s.io shop/staff")

			apply(c, edit)
			require.NoError(t, client.For(c.Client(), kind.RoleBinding).Delete(ctx, "shop", "staff"))
			time.Sleep(time.Minute)
			require.NoError(t, c.Health())
			require.Len(t, shopVersions(t, c), 8)
			require.Equal(t, "blue", settings(c)["color"], "a retry does not overwrite what another member may have applied")
			apply(c, `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hangs}
webhooks:
- name: hangs.example.com
  clientConfig: {url: "https://127.0.0.1:1"}
  rules: [{apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [UPDATE]}]
  sideEffects: None
  admissionReviewVersions: [v1]`)
		})

		t.Log("a webhook hangs, and a quota is used up")
		cfg.Manifest += "\n---\n{apiVersion: v1, kind: Secret, metadata: {name: more, namespace: shop}}"
		began := time.Now()
		whileReady(t, cfg, func(c *keelson.Cluster) {
			require.Less(t, time.Since(began), 5*time.Second)
			time.Sleep(time.Minute)
			require.ErrorContains(t, c.Health(), "hangs.example.com")
			require.ErrorContains(t, c.Health(), "exceeded quota")
			require.NoError(t, client.For(c.Client(), kind.ValidatingWebhookConfiguration).Delete(ctx, "", "hangs"))
			time.Sleep(time.Minute)
			require.Equal(t, "red", settings(c)["color"])
		})

		t.Log("the store is full")
		cfg.Manifest = `{apiVersion: v1, kind: ConfigMap, metadata: {name: another}}`
		cfg.Store = func(s *store.Config) { s.QuotaBytes = 1 }
		whileReady(t, cfg, func(c *keelson.Cluster) {
			time.Sleep(time.Minute)
			require.ErrorContains(t, c.Health(), "Manifest: configmaps default/another")
		})
	})
}

func TestManifestMistakes(t *testing.T) {
	const first = "apiVersion: v1\nkind: Namespace\nmetadata: {name: a}\n---\n"
	for manifest, want := range map[string]string{
		"roles.yaml":          "file name",
		first + "a: b\n c: d": "document 2.*line 6",
		first + first:         "objects 1 and 2 are both namespaces a",
		first + "{apiVersion: v1, kind: Secret, metadata: {name: a}, dta: {}}":            "document 2.*dta.*line 5",
		first + "{apiVersion: v1, kind: Secrit, metadata: {name: a}}":                     "document 2.*Secrit.*line 5",
		first + "{apiVersion: v1, kind: Secret, metadata: {generateName: a}}":             "object 2.*metadata.name",
		"{apiVersion: v1, kind: Secret, metadata: {name: a, uid: b}}":                     "uid",
		"{apiVersion: v1, kind: Namespace, metadata: {name: a, namespace: b}}":            "cluster-scoped",
		"{apiVersion: v1, kind: Namespace, metadata: {name: a}, status: {phase: Active}}": "status",
	} {
		_, err := keelson.New(keelson.Config{Manifest: manifest})
		require.Error(t, err, manifest)
		require.Regexp(t, "^keelson: Manifest: .*"+want, err.Error())
	}
	for metadata, want := range map[string]string{"{name: A}": "metadata.name: Invalid", "{name: a, namespace: b}": `"b" not found`} {
		synctest.Test(t, func(t *testing.T) {
			cluster, err := keelson.New(keelson.Config{Manifest: "{apiVersion: v1, kind: Secret, metadata: " + metadata + "}"})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.ErrorContains(t, cluster.Run(ctx), want)
		})
	}
}
