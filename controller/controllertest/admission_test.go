package controllertest_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/resourcequota"
)

const admissionRules = `
apiVersion: v1
kind: Namespace
metadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: v1
kind: Namespace
metadata: {name: full}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: none, namespace: full}
spec: {hard: {pods: "0"}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: defaults}
spec: {limits: [{type: Container, default: {cpu: 200m}}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: hosts}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}
  validations: [{expression: "!has(object.spec.hostname)", message: no hostname please}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: hosts}
spec: {policyName: hosts, validationActions: [Deny]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, ports: [{port: 80}]}
`

func TestAdmission(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		t.Run(fmt.Sprint(enabled), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testAdmission(t, enabled) })
		})
	}
}

func testAdmission(t *testing.T, enabled bool) {
	var options []controllertest.Option
	if !enabled {
		names := []string{"PodSecurity", "ResourceQuota", "Priority", "AdmissionPolicies", "LimitRanger", "ClusterIPs", "NodePorts"}
		options = append(options, controllertest.DisableAdmission(names...))
	}
	cp := controllertest.New(t, options...)
	require.NoError(t, resourcequota.New(cp.Manager, resourcequota.Config{Kinds: cp.Kinds, Server: cp.Server}))
	cp.Start()
	cp.Apply(admissionRules)
	cp.Idle()
	create := func(namespace string, spec corev1.PodSpec) (*corev1.Pod, error) {
		spec.Containers = []corev1.Container{{Name: "main", Image: "any"}}
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, GenerateName: "p-"}, Spec: spec}
		return client.For(cp.Client, kind.Pod).Create(t.Context(), pod)
	}
	for _, tt := range []struct {
		namespace string
		spec      corev1.PodSpec
		rejection string
	}{
		{"strict", corev1.PodSpec{}, "violates PodSecurity"},
		{"full", corev1.PodSpec{}, "exceeded quota"},
		{"default", corev1.PodSpec{PriorityClassName: "missing"}, "PriorityClass"},
		{"default", corev1.PodSpec{Hostname: "a"}, "no hostname please"},
	} {
		if _, err := create(tt.namespace, tt.spec); enabled {
			require.ErrorContains(t, err, tt.rejection)
		} else {
			require.NoError(t, err)
		}
	}
	pod, err := create("default", corev1.PodSpec{PriorityClassName: "system-node-critical", ServiceAccountName: "missing"})
	require.NoError(t, err, "envtest disables the plugin ServiceAccount")
	service := controllertest.Get(cp, kind.Service, "default", "web")
	require.Equal(t, enabled, pod.Spec.Priority != nil && *pod.Spec.Priority > 2e9)
	require.Equal(t, enabled, pod.Spec.Containers[0].Resources.Limits.Cpu().MilliValue() == 200)
	require.Equal(t, enabled, service.Spec.ClusterIP != "")
	require.Equal(t, enabled, service.Spec.Ports[0].NodePort != 0)
	require.Empty(t, pod.Spec.Volumes, "no controller publishes the CA for a token volume")
}
