package e2e_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestProcessPodIsToldOfIgnoredFields(t *testing.T) {
	cluster := start(t, keelson.Config{Nodes: []keelson.NodeConfig{{Name: "n1"}}, StopPods: true})
	_, err := client.For(cluster.Client(), kind.Pod).Create(t.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "limited"},
		Spec: corev1.PodSpec{NodeName: "n1", RestartPolicy: corev1.RestartPolicyNever, AutomountServiceAccountToken: new(false), Containers: []corev1.Container{{
			Name: "main", Image: "app", Command: []string{"true"},
			Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("10Mi")}},
		}}},
	})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		events, err := client.For(cluster.Client(), kind.Event).List(t.Context())
		return err == nil && slices.ContainsFunc(events.Items, func(e *corev1.Event) bool {
			return e.Reason == "FieldsIgnored" && strings.HasSuffix(e.Message, "processes: spec.containers[main].resources.limits.memory")
		})
	}, time.Minute, 20*time.Millisecond)
}
