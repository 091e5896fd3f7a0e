package agents

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
)

func TestWithEndsKeepsTheTraitsAndErrorsOfReadUnit(t *testing.T) {
	type status struct {
		Phase string `json:"phase,omitempty"`
	}
	type job = kind.Object[struct{}, status]
	jobs := kind.Must(kind.Define[struct{}, status]("example.com/v1", "Job")).Kind()
	unreadable := errors.New("unreadable")
	read := func(unit kind.Instance) (*corev1.Pod, scheduler.Traits, error) {
		if unit.GetName() == "bad" {
			return nil, scheduler.Traits{}, unreadable
		}
		return &corev1.Pod{}, scheduler.Traits{Busy: true}, nil
	}
	w := WithEnds(scheduler.Workload{Units: jobs, ReadUnit: read}, []Config{{Units: jobs}})

	pod, traits, err := w.Read(&job{Status: status{Phase: "Succeeded"}})
	require.NoError(t, err)
	require.Equal(t, corev1.PodSucceeded, pod.Status.Phase)
	require.True(t, traits.Busy)

	_, _, err = w.Read(&job{Name: "bad"})
	require.ErrorIs(t, err, unreadable)
}
