package problems

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Comparing each pair of these conditions would take longer than any test may run.
func TestManyConditions(t *testing.T) {
	conditions := slices.Repeat([]condition{{ObservedGeneration: 2}}, 1_000_000)
	conditions[0] = condition{Type: "Degraded", Status: "True", ObservedGeneration: 1}
	require.Empty(t, judgeConditions(cluster, conditions))
	conditions[0].ObservedGeneration = 2
	require.Len(t, judgeConditions(cluster, conditions), 1)
}

// countingTable has the same objects under each value of each index.
type countingTable struct {
	listing
	objects []kind.Instance
	reads   int
}

func (c *countingTable) ByIndex(string, string) []kind.Instance {
	c.reads++
	return c.objects
}

func TestARoundReadsStoppingPodsOnce(t *testing.T) {
	s := newSources(Kinds{Others: []*kind.Kind{kind.Pod.Kind(), kind.StatefulSet.Kind()}})
	pods := &countingTable{}
	for i := range 2 * maxComparisons {
		pod := deletedPod(0, time.Hour)
		pod.Labels["set"] = fmt.Sprint(i)
		pods.objects = append(pods.objects, pod)
	}
	s.all[0].table = pods

	for i := range len(pods.objects) + 1 {
		set := &appsv1.StatefulSet{}
		set.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "db", "set": fmt.Sprint(i)}}
		require.Equal(t, i < len(pods.objects), s.all[1].judge(set, now)[0].patience == postponed, i)
		require.Equal(t, "DeletionStuck after 40s", verdict(s.all[0].judge(deletedPod(time.Hour, 0), now)))
	}
	require.Equal(t, 1, pods.reads)
}

func TestASelectorIsComparedWithFewPods(t *testing.T) {
	selector := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "app", Operator: "DoesNotExist"}}}
	own := deletedPod(0, time.Hour)
	own.Labels = nil
	for others, found := range map[int]bool{maxComparisons: true, maxComparisons + 1: false} {
		pods := append(slices.Repeat([]kind.Instance{deletedPod(0, time.Hour)}, others), own)
		require.Equal(t, found, newStoppingUnits(pods).anyMatches(selector))
	}
}
