package plugins_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

const podGroupDefinition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: podgroups.scheduling.x-k8s.io, annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-sigs/scheduler-plugins/pull/50"}}
spec:
  group: scheduling.x-k8s.io
  scope: Namespaced
  names: {plural: podgroups, kind: PodGroup}
  versions: [{name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {minMember: {type: integer}}}}}}}]
`

// TestCoscheduling places pods that an operator labels: at once without the PodGroup CRD, and together with it.
func TestCoscheduling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withVolumes(t)
		member := func(name, group string) {
			p := kind.Pod.New()
			p.Namespace, p.Name, p.Labels = "default", name, map[string]string{"scheduling.x-k8s.io/pod-group": group}
			p.Spec.Containers = []corev1.Container{{Name: "c", Image: "any"}}
			controllertest.Create(cp, kind.Pod, p)
			<-time.After(time.Minute)
		}
		placed := func(name string) bool {
			return controllertest.Get(cp, kind.Pod, "default", name).Spec.NodeName != ""
		}
		member("alone", "train")
		require.True(t, placed("alone"))

		cp.Apply(podGroupDefinition)
		cp.Apply("{apiVersion: scheduling.x-k8s.io/v1alpha1, kind: PodGroup, metadata: {name: pair}, spec: {minMember: 2}}")
		<-time.After(time.Minute)
		member("early", "late")
		require.False(t, placed("early"))
		cp.Apply("{apiVersion: scheduling.x-k8s.io/v1alpha1, kind: PodGroup, metadata: {name: late}, spec: {minMember: 1}}")
		<-time.After(time.Minute)
		require.True(t, placed("early"))
		member("first", "pair")
		require.False(t, placed("first"))
		member("second", "pair")
		require.True(t, placed("first"))
		require.True(t, placed("second"))
	})
}
