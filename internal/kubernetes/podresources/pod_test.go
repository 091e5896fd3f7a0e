package podresources_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

func cpu(milli int64) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(milli, resource.DecimalSI)}
}

func asks(request, limit int64) corev1.ResourceRequirements {
	r := corev1.ResourceRequirements{Requests: cpu(request)}
	if limit > 0 {
		r.Limits = cpu(limit)
	}
	return r
}

func TestPods(t *testing.T) {
	always := corev1.ContainerRestartPolicyAlways
	whole := asks(900, 0)
	s := &corev1.PodSpec{}
	var got []string
	look := func(what string, change func()) {
		change()
		requests, limits := podresources.Requests(s), podresources.Limits(s)
		got = append(got, fmt.Sprintf("%s: %s of %s, %s", what, requests.Cpu(), limits.Cpu(), podresources.QOSClass(s)))
	}
	look("nothing", func() { s.Containers = []corev1.Container{{}} })
	look("overhead", func() { s.Overhead = cpu(10) })
	look("one container", func() { s.Containers[0].Resources = asks(100, 100) })
	look("two", func() { s.Containers = append(s.Containers, corev1.Container{Resources: asks(200, 0)}) })
	look("small first", func() { s.InitContainers = []corev1.Container{{Resources: asks(250, 0)}} })
	look("large first", func() { s.InitContainers[0].Resources = asks(400, 400) })
	look("after a sidecar", func() {
		s.InitContainers = []corev1.Container{{Resources: asks(250, 0), RestartPolicy: &always}, {Resources: asks(400, 0)}}
	})
	look("by itself", func() { s.Resources = &whole })
	require.Equal(t, []string{
		"nothing: 0 of 0, BestEffort",
		"overhead: 10m of 0, BestEffort",
		"one container: 110m of 110m, Burstable", // memory is not mentioned
		"two: 310m of 110m, Burstable",
		"small first: 310m of 110m, Burstable",
		"large first: 410m of 410m, Burstable",
		"after a sidecar: 660m of 110m, Burstable",
		"by itself: 910m of 110m, Burstable",
	}, got)
	require.Equal(t, "100m", s.Containers[0].Resources.Requests.Cpu().String(), "what is asked changes nothing")
}
