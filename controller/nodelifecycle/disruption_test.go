package nodelifecycle

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestRate(t *testing.T) {
	cfg := Config{}
	require.NoError(t, cfg.complete())
	for _, tt := range []struct {
		ready, unready int
		want           float64
	}{
		{9, 1, 0.1},
		{0, 1, 0.1}, // one of several zones is down
		{0, 100, 0.1},
		{1, 2, 0.1}, // two may be chance
		{6, 4, 0.1},
		{4, 6, 0},
		{45, 55, 0.01},
		{46, 54, 0.1},
		{22, 28, 0},
	} {
		require.Equal(t, tt.want, cfg.rate(zoneHealth{tt.ready, tt.unready}), "%d ready, %d not", tt.ready, tt.unready)
	}
}

// TestTurns makes 20 of 40 nodes fail at once. One is tainted every ten seconds, and each is requeued at most once, for its turn.
func TestTurns(t *testing.T) {
	cfg := Config{}
	require.NoError(t, cfg.complete())
	began := time.Now()
	d := &disruption{cfg: &cfg, turns: map[string]turn{}, last: nodeHealth{at: began, ready: 20, zones: map[string]zoneHealth{"/": {20, 20}}}}
	const delay = 3 * time.Millisecond // of each reconcile
	for i := range 20 {
		n := &corev1.Node{}
		n.Name = fmt.Sprint(i)
		action, wait := d.decide(n, false, began)
		if i == 0 {
			require.Equal(t, addTaint, action)
			continue
		}
		require.Equal(t, keepTaint, action)
		require.Equal(t, time.Duration(i)*10*time.Second, wait)
	}
	for i := 1; i < 20; i++ {
		n := &corev1.Node{}
		n.Name = fmt.Sprint(i)
		action, _ := d.decide(n, false, began.Add(time.Duration(i)*10*time.Second+delay))
		require.Equal(t, addTaint, action, "node %d", i)
	}
}
