package gateway

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestAnEventReadsNoOtherReplica(t *testing.T) {
	type unit = kind.Object[struct{}, agent.UnitStatus]
	reads := 0
	v := &view{requests: 1, changed: make(chan struct{}), additions: additions{latest: &search{}}}
	v.replicas.status = func(obj any) *agent.UnitStatus {
		reads++
		return &obj.(*unit).Status
	}

	var costs []int
	for i := range 100 {
		u := &unit{Status: agent.UnitStatus{Phase: agent.Waiting}}
		u.Name, u.Annotations = fmt.Sprint("pool-", i), map[string]string{agentapi.AddedAnnotation: "true"}
		reads = 0
		require.True(t, v.apply(client.Event{Type: client.Added, Object: u}))
		costs = append(costs, reads)
	}
	require.True(t, v.replicas.all[99].added)
	require.Equal(t, costs[1], costs[99])
}
