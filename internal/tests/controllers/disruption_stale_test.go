package controllers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestDisruptionStaleTargetIsReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startDisruption(t)
		for name, reason := range map[string]string{
			"spared": "EvictionByEvictionAPI", "future": "PreemptionByScheduler", "deleted": "EvictionByEvictionAPI", "failed": "DeletionByPodGC",
			"kubelet": corev1.PodReasonTerminationByKubelet,
		} {
			budgetedPod(cp, name, "", corev1.ConditionTrue)
			controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
				at := time.Now()
				switch name {
				case "future":
					at = at.Add(time.Hour)
				case "failed":
					p.Status.Phase = corev1.PodFailed
				}
				kind.Disrupt(p, reason, "", metav1.NewTime(at))
			})
		}
		controllertest.Delete(cp, kind.Pod, "default", "deleted")
		marked := func() (names []string) {
			synctest.Wait()
			for _, p := range controllertest.List(cp, kind.Pod, "default") {
				require.Equal(t, corev1.DisruptionTarget, p.Status.Conditions[1].Type)
				if p.Status.Conditions[1].Status == corev1.ConditionTrue {
					names = append(names, p.Name)
				}
			}
			return names
		}
		time.Sleep(119 * time.Second)
		require.Len(t, marked(), 5)
		time.Sleep(3 * time.Second)
		require.Equal(t, []string{"deleted", "failed", "kubelet"}, marked())
	})
}
