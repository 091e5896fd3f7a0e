package placement

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

const nodes = `
- metadata: {name: a, labels: {zone: east, disk: ssd}}
- metadata: {name: b, labels: {zone: east}}
- metadata: {name: c, labels: {zone: west}}
- metadata: {name: d, labels: {zone: west, gpu: any}}
  spec: {taints: [{key: gpu, effect: NoSchedule}]}
- metadata: {name: e, labels: {zone: north}}
  spec: {unschedulable: true}
`

func newCluster(t *testing.T) (c Cluster) {
	require.NoError(t, yaml.UnmarshalStrict([]byte(nodes), &c.Nodes))
	for _, node := range c.Nodes {
		Complete(node)
	}
	return c
}

func TestPlacement(t *testing.T) {
	const (
		required = "requiredDuringSchedulingIgnoredDuringExecution"
		peers    = "labelSelector: {matchLabels: {app: db}}"
	)
	between := func(kind, key string) string {
		return fmt.Sprintf("affinity: {%s: {%s: [{topologyKey: %s, %s}]}}", kind, required, key, peers)
	}
	expression := func(text string) string {
		return fmt.Sprintf("affinity: {nodeAffinity: {%s: {nodeSelectorTerms: [{matchExpressions: [%s]}]}}}", required, text)
	}
	for spec, want := range map[string][]string{
		"":                          {"a", "b", "c", "a"},
		"nodeSelector: {disk: ssd}": {"a", "a"},
		"nodeSelector: {gpu: any}":  {"extra-node-1", "extra-node-1"},
		"nodeSelector: {kubernetes.io/hostname: b, kubernetes.io/os: linux}":    {"b"},
		"nodeSelector: {gpu: any}, tolerations: [{key: gpu, operator: Exists}]": {"d"},
		"nodeSelector: {zone: north}":                                           {"extra-node-1"},
		"topologySpreadConstraints: [{topologyKey: zone, " + peers + "}]":       {"a", "c", "b", "c"},

		expression("{key: zone, operator: NotIn, values: [east]}"): {"c", "c"},
		expression("{key: rack, operator: In, values: [r1]}"):      {"extra-node-1", "extra-node-1"},
		expression("{key: cores, operator: Gt, values: ['8']}"):    {"extra-node-1", "extra-node-1"},

		between("podAffinity", "zone"):                     {"a", "b", "a"},
		between("podAntiAffinity", "zone"):                 {"a", "c", "extra-node-1"},
		between("podAntiAffinity", "rack"):                 {"extra-node-1", "extra-node-2"},
		between("podAntiAffinity", corev1.LabelHostname):   {"a", "b", "c", "extra-node-1"},
		between("podAntiAffinity", "zone") + ", " + inWest: {"c", "c"},
	} {
		c := newCluster(t)
		var got []string
		for range want {
			pod := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte("{metadata: {labels: {app: db}}, spec: {"+spec+"}}"), pod))
			node := c.Choose(pod)
			if node == nil {
				var isNew bool
				if node, isNew = c.Provision(pod); isNew {
					c.Nodes = append(c.Nodes, node)
				}
			}
			require.True(t, admits(node, pod), spec)
			pod.Spec.NodeName = node.Name
			c.Pods, got = append(c.Pods, pod), append(got, node.Name)
		}
		require.Equal(t, want, got, spec)
	}
}

const inWest = "nodeSelector: {zone: west}"

func TestOrdinalDecidesWhateverTheOrder(t *testing.T) {
	c := newCluster(t)
	for name, want := range map[string]string{"db-0": "a", "db-2": "c", "db-4": "b"} {
		pod := &corev1.Pod{}
		pod.Name = name
		pod.Spec.NodeName = c.Choose(pod).Name
		c.Pods = append(c.Pods, pod)
		require.Equal(t, want, pod.Spec.NodeName)
	}
}

func TestAPodWaitsForThePodsThatItRequires(t *testing.T) {
	c := newCluster(t)
	const manifest = `
spec:
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {matchLabels: {app: db}}}]`
	pod := &corev1.Pod{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(manifest), pod))
	require.Nil(t, c.Choose(pod))
	node, isNew := c.Provision(pod)
	require.False(t, isNew)
	require.Equal(t, "a", node.Name)

	require.NoError(t, yaml.UnmarshalStrict([]byte("[{metadata: {labels: {app: db}}, spec: {nodeName: c}}]"), &c.Pods))
	require.Equal(t, "c", c.Choose(pod).Name)
}
