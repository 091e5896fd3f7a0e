package e2e_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// shopManifest lists each object before the objects that it needs, and after those that would reject it.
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
{apiVersion: v1, kind: ConfigMap, metadata: {name: frozen, namespace: shop}, immutable: true, data: {a: b}}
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
		versions[o.Kind.Name+"/"+stored.GetName()] = stored.GetResourceVersion()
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
			require.Len(t, shopVersions(t, c), 9)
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
		cfg.Manifest = strings.NewReplacer("old: a, ", "", "immutable: true, data: {a: b}", "data: {a: c}").Replace(shopManifest)
		whileReady(t, cfg, func(c *keelson.Cluster) {
			keys, err := client.For(c.Client(), kind.Secret).Get(ctx, "shop", "keys")
			require.NoError(t, err)
			require.Equal(t, map[string][]byte{"kept": []byte("b")}, keys.Data)
			require.Equal(t, map[string]string{"color": "red", "size": "large"}, settings(c))
			require.ErrorContains(t, c.Health(), "Manifest: configmaps shop/frozen")

			apply(c, edit)
			require.NoError(t, client.For(c.Client(), kind.ConfigMap).Delete(ctx, "shop", "frozen"))
			time.Sleep(time.Minute)
			require.NoError(t, c.Health())
			require.Len(t, shopVersions(t, c), 9)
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

// exportedManifest has the output of generators and kubectl get.
const exportedManifest = `# a comment, and then an empty document
---
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.example.com, creationTimestamp: null, annotations: null}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Shelf, plural: shelves}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, properties: {status: {type: object, properties: {full: {type: boolean}}}}}}
status: {acceptedNames: {kind: "", plural: ""}, conditions: [], storedVersions: []}
---
apiVersion: v1
kind: List
metadata: {resourceVersion: ""}
items:
- apiVersion: v1
  kind: Namespace
  metadata: {name: shop, namespace: ignored, deletionTimestamp: "2021-01-01T00:00:00Z", deletionGracePeriodSeconds: 0}
  status: {phase: Terminating}
- {apiVersion: example.com/v1, kind: Shelf, metadata: {name: first, namespace: shop, uid: a, generation: 7}, status: {full: true}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {color: blue, size: large}}
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: settings
    uid: 5f0c8d0e-0000-4000-8000-000000000000
    resourceVersion: "4711"
    selfLink: /api/v1/namespaces/default/configmaps/settings
    creationTimestamp: "2021-01-01T00:00:00Z"
    annotations: {kubectl.kubernetes.io/last-applied-configuration: "{}"}
    managedFields: [{manager: kubectl, operation: Update, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {"f:data": {}}}]
  data: {color: red}
---
{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "creationTimestamp": null}, "status": {"replicas": 3},
 "spec": {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "strategy": {}, "template": {
  "metadata": {"creationTimestamp": null, "labels": {"app": "web"}},
  "spec": {"containers": [{"name": "c", "image": "any", "resources": {}, "env": null}]}}}}
`

func TestManifestAcceptsWhatKubectlApplies(t *testing.T) {
	windows := "\ufeff" + strings.ReplaceAll(exportedManifest, "\n", "\r\n")
	var wide []byte
	for _, unit := range utf16.Encode([]rune(windows)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var versions []string
		for _, manifest := range []string{exportedManifest, windows, string(wide)} {
			whileReady(t, keelson.Config{DataDir: dir, Manifest: manifest}, func(c *keelson.Cluster) {
				require.NoError(t, c.Health())
				settings, err := client.For(c.Client(), kind.ConfigMap).Get(t.Context(), "default", "settings")
				require.NoError(t, err)
				require.Equal(t, map[string]string{"color": "red"}, settings.Data)
				require.Empty(t, settings.Annotations)
				versions = append(versions, settings.ResourceVersion)
				shop, err := client.For(c.Client(), kind.Namespace).Get(t.Context(), "", "shop")
				require.NoError(t, err)
				require.EqualValues(t, "Active", shop.Status.Phase)
			})
		}
		require.Len(t, slices.Compact(versions), 1)
	})
}

func TestManifestRemovesItemsThatOthersAlsoOwn(t *testing.T) {
	const web = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {%s paused: true, selector: {matchLabels: {app: web}},
 template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: any}, %s]}}}}`
	before := fmt.Sprintf(web, "replicas: 0,", "{name: debug, image: any, securityContext: {privileged: true}}")
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		whileReady(t, keelson.Config{DataDir: dir}, func(c *keelson.Cluster) { applyManifest(t, c, before) })
		whileReady(t, keelson.Config{DataDir: dir, Manifest: before}, func(c *keelson.Cluster) {
			require.NoError(t, client.For(c.Client(), kind.Deployment).Scale(ctx, "default", "web", 3))
		})
		whileReady(t, keelson.Config{DataDir: dir, Manifest: fmt.Sprintf(web, "", "")}, func(c *keelson.Cluster) {
			require.NoError(t, c.Health())
			d, err := client.For(c.Client(), kind.Deployment).Get(ctx, "default", "web")
			require.NoError(t, err)
			require.Len(t, d.Spec.Template.Spec.Containers, 1)
			require.EqualValues(t, 3, *d.Spec.Replicas, "an autoscaler has taken the field over")
		})
	})
}

func TestManifestMistakes(t *testing.T) {
	const first = "apiVersion: v1\nkind: Namespace\nmetadata: {name: a}\n---\n"
	for manifest, want := range map[string]string{
		"roles.yaml":          "file name",
		first + "a: b\n c: d": "document 2.*line 6",
		first + "{apiVersion: v1, kind: Secret, metadata: {name: a}, dta: {}}": "document 2.*dta.*line 5",
		first + "{apiVersion: v1, kind: Secrit, metadata: {name: a}}":          "document 2.*Secrit.*line 5",
		first + "{apiVersion: v1, kind: Secret, metadata: {generateName: a}}":  "object 2.*metadata.name",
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
