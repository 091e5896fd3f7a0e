package agent

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestAStartReadsNoRunningUnits(t *testing.T) {
	reads := 0
	units := unitKind{kind: kind.Pod.Kind(), status: func(any) *UnitStatus {
		reads++
		return &UnitStatus{Phase: Running, Agent: "a"}
	}}
	s, workers := &supervisor{}, map[string]*worker{}
	for i := range 10 {
		b := &binding{unitKind: units, id: fmt.Sprint(i), finished: newLatch(), unbound: newLatch()}
		b.latest.Store(new(kind.Instance(&corev1.Pod{})))
		workers[b.id] = &worker{binding: b}
	}
	s.workers.Store(&workers)

	gate := &restoreGate{admission: admission{binding: workers["0"].binding, supervisors: []*supervisor{s}}}
	gate.awaitSuperseded()
	require.False(t, gate.hasRival())
	require.Zero(t, reads)
}
