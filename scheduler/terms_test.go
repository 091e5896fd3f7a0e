package scheduler_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// TestTermsSelectNamespacesByLabel keeps a pod away from those of its own tenant, whichever namespaces the tenant has now.
func TestTermsSelectNamespacesByLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n1", "4")
		addNode(cp, "n2", "4")
		for name, tenant := range map[string]string{"red-1": "red", "red-2": "red", "blue": "blue"} {
			ns := kind.Namespace.New()
			ns.Name, ns.Labels = name, map[string]string{"tenant": tenant}
			controllertest.Create(cp, kind.Namespace, ns)
		}
		synctest.Wait()
		place := func(namespace, name string) string {
			p := newPod(name, "100m")
			p.Namespace, p.Labels = namespace, map[string]string{"app": "web"}
			p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
				TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: p.Labels},
				NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"tenant": "red"}},
			}}}}
			controllertest.Create(cp, kind.Pod, p)
			return controllertest.WaitFor(cp, kind.Pod, namespace, name, func(p *corev1.Pod) bool { return scheduled(p) != nil }).Spec.NodeName
		}
		first, second := place("red-1", "a"), place("red-2", "b")
		require.ElementsMatch(t, []string{"n1", "n2"}, []string{first, second})
		require.Empty(t, place("blue", "c"), "it keeps away from the tenant itself")
		require.Empty(t, place("red-1", "d"))

		_, err := client.For(cp.Client, kind.Namespace).Mutate(cp.Context(), "", "red-2", func(ns *corev1.Namespace) error { ns.Labels["tenant"] = "blue"; return nil })
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, second, place("blue", "e"), "the namespace is its own tenant's now")
	})
}

// TestNoSelectorIsNoEmptyOne has a pod whose anti-affinity matches no pods, and one whose anti-affinity matches all.
func TestNoSelectorIsNoEmptyOne(t *testing.T) {
	s, err := scheduler.New(newControlPlane(t).Client, plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	s.ReportNode(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Labels: map[string]string{corev1.LabelHostname: "n"}}, Status: corev1.NodeStatus{
		Allocatable: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("10")},
	}})
	web := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "x"}}
	for i, tc := range []struct {
		selector *metav1.LabelSelector
		want     string
	}{{nil, "n"}, {&metav1.LabelSelector{}, ""}} {
		p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("p%d", i), Namespace: "x"}}
		p.Spec.NodeName = "n"
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname, LabelSelector: tc.selector,
		}}}}
		s.ReportPod(p)
		onAll, onGroups, grouped := s.Decide(web)
		require.True(t, grouped)
		require.Equal(t, []string{tc.want, tc.want}, []string{onAll, onGroups})
	}
}
