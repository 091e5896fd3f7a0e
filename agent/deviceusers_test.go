package agent

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

func TestLeftoverProcessesKeepTheirDevices(t *testing.T) {
	dir := t.TempDir()
	boot := func(leftovers ...*leftover) *Agent {
		a := &Agent{cfg: Config{DataDir: dir, Logger: zap.NewNop()}, leftovers: leftovers}
		a.openDisk(t.Context())
		return a
	}
	take := func(a *Agent, uid types.UID, device string) bool {
		b := &binding{unitKind: unitKind{kind: kind.Pod.Kind()}, finished: newLatch(), log: zap.NewNop()}
		var unit kind.Instance = &corev1.Pod{}
		unit.SetUID(uid)
		b.latest.Store(&unit)
		_, other := unitDevices{binding: b, machine: a.devices, leftovers: a.leftovers}.take([]string{device})
		return other == nil
	}
	survivor := func() *leftover { return &leftover{unit: proctree.Unit{UID: "stuck"}, closed: newLatch()} }
	require.True(t, take(boot(), "stuck", "gpu/0"))

	abandoned := survivor()
	a := boot(abandoned)
	require.False(t, take(a, "next", "gpu/0"))
	abandoned.err = errors.New("the agent stops")
	abandoned.closed.set()
	require.True(t, take(a, "other", "gpu/1"))
	require.False(t, take(a, "next", "gpu/0"))

	exits := survivor()
	a = boot(exits)
	require.False(t, take(a, "next", "gpu/0"), "the record has outlasted a second crash")
	require.True(t, take(a, "third", "gpu/1"), "its user has left no process")
	exits.closed.set()
	require.True(t, take(a, "next", "gpu/0"))
}
