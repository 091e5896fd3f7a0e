package e2e_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type cargoSpec struct {
	Servers int32             `json:"servers"`
	Size    int64             `json:"size,omitempty"`
	Sealed  bool              `json:"sealed,omitempty"`
	Note    string            `json:"note,omitempty"`
	Ports   []string          `json:"ports,omitempty"`
	Extras  map[string]string `json:"extras,omitempty"`
}

// applyClients starts a cluster with the Go kind Cargo and the CRDs Crate and Barrel, and returns an in-process and an HTTPS client.
func applyClients(t *testing.T) (*keelson.Cluster, map[string]client.Client) {
	t.Helper()
	cargo := kind.Must(kind.Define[cargoSpec, struct{}]("apply.example.com/v1", "Cargo"))
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Without: keelson.Scheduler, Kinds: []*kind.Kind{cargo.Kind()}})
	config, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	remote, err := https.New(https.Config{Server: config.Server, CAData: config.CAData, CertData: config.CertData, KeyData: config.KeyData})
	require.NoError(t, err)
	t.Cleanup(func() { remote.Close() })
	const crd = `
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]s.crd.example.com}
spec:
  group: crd.example.com
  scope: Namespaced
  names: {plural: %[1]s, kind: %[2]s}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: %[3]s}}}}]
---
{apiVersion: crd.example.com/v1, kind: %[2]s, metadata: {name: first}}
`
	_, err = client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(
		fmt.Sprintf(crd, "crates", "Crate", "{type: object, x-kubernetes-preserve-unknown-fields: true}")+
			fmt.Sprintf(crd, "barrels", "Barrel", "{type: object, properties: {sealed: {type: boolean, default: true}, servers: {type: integer, default: 3}}}")))
	require.NoError(t, err)
	return cluster, map[string]client.Client{"direct": cluster.Client(), "https": remote}
}

// oneOf lists the values that a generated document may give a field.
type oneOf []any

// generate picks a random subset of the fields of shape.
func generate(r *rand.Rand, shape map[string]any) map[string]any {
	out := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(shape)) {
		if r.IntN(3) == 0 {
			continue
		}
		switch v := shape[name].(type) {
		case oneOf:
			out[name] = v[r.IntN(len(v))]
		case map[string]any:
			out[name] = generate(r, v)
		}
	}
	return out
}

// mergeModel is the naive model of Apply: null removes, objects merge, and everything else replaces.
func mergeModel(state, document map[string]any) map[string]any {
	out := map[string]any{}
	maps.Copy(out, state)
	for name, v := range document {
		switch v := v.(type) {
		case nil:
			delete(out, name)
		case map[string]any:
			old, _ := out[name].(map[string]any)
			out[name] = mergeModel(old, v)
		default:
			out[name] = v
		}
	}
	return out
}

// requireModel compares the fields of shape. Go types do not distinguish a zero value from an absent one, so exact is false for them.
func requireModel(t *testing.T, shape, want, got map[string]any, exact bool, context string) {
	t.Helper()
	text := func(v any) string {
		data, err := json.Marshal(v)
		require.NoError(t, err)
		if !exact && slices.Contains([]string{"false", "0", `""`, "[]"}, string(data)) {
			return "null"
		}
		return string(data)
	}
	for name, field := range shape {
		if inner, ok := field.(map[string]any); ok {
			w, _ := want[name].(map[string]any)
			g, _ := got[name].(map[string]any)
			requireModel(t, inner, w, g, exact, context)
			continue
		}
		require.Equal(t, text(want[name]), text(got[name]), "field %s after\n%s", name, context)
	}
}

func TestApplyAgreesWithAModel(t *testing.T) {
	testenv.Long(t)
	type object = map[string]any
	var (
		flag  = oneOf{true, false, nil}
		small = oneOf{0, 3, nil}
		large = oneOf{0, int64(1<<53 + 1), int64(math.MaxInt64), nil}
		word  = oneOf{"", "a", "b", nil}
		pairs = object{"one": oneOf{"a", "b", nil}, "two": oneOf{"c", nil}}
		own   = object{"spec": object{"servers": small, "size": large, "sealed": flag, "note": word, "ports": oneOf{[]any{}, []any{"a", "b"}, []any{"c"}, nil}, "extras": pairs}}
	)
	cases := []struct {
		base  string
		shape object
	}{
		{`{apiVersion: apply.example.com/v1, kind: Cargo}`, own},
		{`{apiVersion: crd.example.com/v1, kind: Crate}`, own},
		{`{apiVersion: v1, kind: Node}`, object{"spec": object{"unschedulable": flag}}},
		{`{apiVersion: v1, kind: ConfigMap}`, object{"data": pairs}},
		{`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}}`, object{
			"subjects": oneOf{[]any{}, []any{object{"kind": "ServiceAccount", "name": "ann", "namespace": "default"}}, nil},
		}},
		{`{apiVersion: rbac.authorization.k8s.io/v1, kind: Role}`, object{
			"rules": oneOf{[]any{}, []any{object{"apiGroups": []any{""}, "resources": []any{"pods"}, "verbs": []any{"get"}}}, nil},
		}},
		{`{apiVersion: apps/v1, kind: Deployment, spec: {replicas: 0, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}}`, object{
			"spec": object{"paused": flag, "minReadySeconds": small, "template": object{"spec": object{
				"terminationGracePeriodSeconds": oneOf{0, int64(1<<53 + 1)}, "hostPID": flag, "imagePullSecrets": oneOf{[]any{}, []any{object{"name": "s"}}, nil},
			}}},
		}},
	}
	cluster, clients := applyClients(t)
	for via, c := range clients {
		for seed, tc := range cases {
			r := rand.New(rand.NewPCG(uint64(seed), uint64(len(via))))
			shape := mergeModel(tc.shape, object{"metadata": object{"labels": pairs, "finalizers": oneOf{[]any{}, []any{"example.com/f"}, nil}}})
			var base object
			require.NoError(t, yaml.Unmarshal([]byte(tc.base), &base))
			for n := range 4 {
				var model object
				history := ""
				for step := range 10 {
					document := generate(r, shape)
					metadata, _ := document["metadata"].(object)
					document["apiVersion"], document["kind"] = base["apiVersion"], base["kind"]
					document["metadata"] = merged(metadata, object{"name": fmt.Sprint(via, n), "creationTimestamp": nil})
					if step == 0 {
						document = merged(base, document)
					}
					marshal := []func(any) ([]byte, error){json.Marshal, yaml.Marshal}[step%2]
					manifest, err := marshal(document)
					require.NoError(t, err)
					history += string(manifest) + "\n---\n"
					out, err := client.Apply(t.Context(), c, cluster.Kinds(), manifest)
					require.NoError(t, err, history)
					data, err := json.Marshal(out[0])
					require.NoError(t, err)
					var got object
					require.NoError(t, kjson.UnmarshalCaseSensitivePreserveInts(data, &got))
					if step == 0 && base["kind"] == "Deployment" {
						model = object{"spec": object{"template": object{"spec": object{"terminationGracePeriodSeconds": 30}}}} // the default
					}
					model = mergeModel(model, document)
					requireModel(t, shape, model, got, false, history)
					requireModel(t, tc.shape, model, got, base["kind"] == "Crate", history)
				}
			}
		}
	}
}

// merged returns the fields of both objects, and keeps nulls.
func merged(a, b map[string]any) map[string]any {
	out := map[string]any{}
	maps.Copy(out, a)
	for name, v := range b {
		if inner, ok := v.(map[string]any); ok {
			old, _ := out[name].(map[string]any)
			v = merged(old, inner)
		}
		out[name] = v
	}
	return out
}

func TestApplyCornerCases(t *testing.T) {
	cluster, clients := applyClients(t)
	barrels := kind.Must(kind.Define[cargoSpec, struct{}]("crd.example.com/v1", "Barrel"))
	kinds, err := kind.NewSet(barrels.Kind(), kind.Deployment.Kind(), kind.Service.Kind(), kind.RoleBinding.Kind())
	require.NoError(t, err)
	for via, c := range clients {
		apply := func(format string) kind.Instance {
			out, err := client.Apply(t.Context(), c, kinds, fmt.Appendf(nil, format, via))
			require.NoError(t, err)
			return out[0]
		}

		// The Go type of a custom resource does not decide which fields get the CRD's defaults.
		barrel := apply(`{apiVersion: crd.example.com/v1, kind: Barrel, metadata: {name: %s}, spec: {sealed: false}}`)
		require.Equal(t, cargoSpec{Servers: 3}, barrel.(*kind.Object[cargoSpec, struct{}]).Spec)

		// Items that share a merge key, in an existing list and in a new item.
		const ports = `[{name: tcp, containerPort: 53}, {name: udp, containerPort: 53, protocol: UDP}]`
		apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {replicas: 0, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}},
  spec: {containers: [{name: old, image: i, env: [{name: A}], ports: ` + ports + `}]}}}}`)
		d := apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {template:
  {spec: {containers: [{name: old, env: [], ports: ` + ports + `}, {name: new, image: i, env: [], ports: ` + ports + `}]}}}}`).(*appsv1.Deployment)
		require.Len(t, d.Spec.Template.Spec.Containers, 2)
		for _, container := range d.Spec.Template.Spec.Containers {
			require.Empty(t, container.Env)
			require.Equal(t, []corev1.ContainerPort{
				{Name: "tcp", ContainerPort: 53, Protocol: corev1.ProtocolTCP}, {Name: "udp", ContainerPort: 53, Protocol: corev1.ProtocolUDP},
			}, container.Ports)
		}

		// An item of a list may leave its kind to the list.
		apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: %s}, roleRef: {kind: Role, name: r}, subjects: [{kind: User, name: ann}]}`)
		binding := apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBindingList, items: [{metadata: {name: %s, namespace: null}, subjects: []}]}`)
		require.Empty(t, binding.(*rbacv1.RoleBinding).Subjects)

		// A partial document for a missing object reports why it can't be created.
		_, err := client.Apply(t.Context(), c, cluster.Kinds(), []byte(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: missing}, spec: {replicas: 5}}`))
		require.True(t, apierrors.IsInvalid(err), "%v", err)
		require.ErrorContains(t, err, "spec.selector")
	}
}
