package dashboard

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
)

func onTheWire(t *testing.T, phase agent.Phase, extended agent.ExtendedStatus) (s wireStatus) {
	data, err := json.Marshal(agent.UnitStatus{Phase: phase, Fence: 1, Keelson: &extended})
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &s))
	return s
}

func TestUnitsThatWaitOutsideOfTheQueue(t *testing.T) {
	lost := &agent.DataStatus{Unavailable: "its data is on a, which is lost"}
	moving := &agent.DataStatus{Unavailable: "its data is being moved from a to b", Reason: "DataMoving"}
	for _, c := range []struct {
		status agent.ExtendedStatus
		want   health
	}{
		{agent.ExtendedStatus{Asleep: true}, health{State: "Asleep"}},
		{agent.ExtendedStatus{Asleep: true, Data: lost}, health{bad, "Data unavailable", lost.Unavailable}},
		{agent.ExtendedStatus{Data: moving}, health{State: "Moving", Message: moving.Unavailable}},
		{agent.ExtendedStatus{GangFence: 7}, health{warning, "Gang restarts", "It waits until the rest of its gang has stopped."}},
	} {
		s := onTheWire(t, agent.Waiting, c.status)
		require.Equal(t, c.want, s.unitHealth())
		require.False(t, s.queued())
	}
	require.True(t, new(onTheWire(t, agent.Waiting, agent.ExtendedStatus{})).queued())
}

func TestFactsOfAUnit(t *testing.T) {
	s := onTheWire(t, agent.Running, agent.ExtendedStatus{
		Data:      &agent.DataStatus{Agent: "a", Created: true, Pinned: true},
		Addresses: map[string]string{"sql": "10.0.0.1:20001", "http": "10.0.0.1:20002"},
	})
	require.Equal(t, []fact{
		{Name: "Index", Value: "2"}, {Name: "Data", Value: "pinned to a"},
		{Name: "Port http", Value: "10.0.0.1:20002"}, {Name: "Port sql", Value: "10.0.0.1:20001"},
	}, s.unitFacts(map[string]string{agent.IndexLabel: "2"}))
}

func TestASetWhoseUnitsSleepIsHealthy(t *testing.T) {
	const sleeping = `{"cells": ["0/4"], "object": {"status": {"desiredReplicas": 4, "replicas": 4, "updatedReplicas": 4, "conditions": [
		{"type": "Progressing", "status": "True", "reason": "RolloutComplete"}, {"type": "Ready", "status": %q}]}}}`
	sets := &table{columns: []metav1.TableColumnDefinition{{Name: "Ready"}}}
	for ready, want := range map[string]tone{"True": good, "False": bad} {
		r, err := sets.decodeRow(newDecoder(fmt.Appendf(nil, sleeping, ready)))
		require.NoError(t, err)
		require.Equal(t, want, r.health.Tone)
	}
}
