package scheduler_test

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
)

type MatchSpec struct {
	Host string `json:"host,omitempty"`
	Mode string `json:"mode"`
}

type MatchStatus struct {
	Players int32 `json:"players"`
}

type Match = kind.Object[MatchSpec, MatchStatus]

// A match is not preempted while it has players, and its eviction counts against the budget of its mode.
func ExampleTraits() {
	var workload scheduler.Workload // usually from scheduler.Place, with nil for pod
	workload.ReadUnit = func(unit kind.Instance) (*corev1.Pod, scheduler.Traits, error) {
		match := unit.(*Match)
		pod := &corev1.Pod{ObjectMeta: match.ObjectMeta, Spec: corev1.PodSpec{NodeName: match.Spec.Host}}
		return pod, scheduler.Traits{Busy: match.Status.Players > 0, Budget: match.Spec.Mode}, nil
	}

	_, traits, err := workload.Read(&Match{Name: "final", Spec: MatchSpec{Mode: "ranked"}, Status: MatchStatus{Players: 2}})
	fmt.Println(traits.Busy, traits.Budget, err)
	// Output: true ranked <nil>
}
