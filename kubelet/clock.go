package kubelet

import (
	"context"
	"time"

	"go.uber.org/zap"
)

const (
	clockEvery = 10 * time.Second // how often the wall clock is compared with the monotonic clock
	clockJump  = 30 * time.Second // a larger difference is a jump
)

// anchor converts a stored wall-clock time of a past event to the monotonic clock of now, so that later changes of the wall clock do not
// affect waits that are measured from it. A time in the future, which means that the clock was set back, counts as now.
func anchor(past, now time.Time) time.Time {
	return now.Add(-max(now.Sub(past), 0))
}

// watchClock notices when the wall clock is set, or the machine resumes from suspension.
func (k *Kubelet) watchClock(ctx context.Context) {
	last := time.Now()
	k.every(ctx, clockEvery, func() {
		now := time.Now()
		if jump := now.Round(0).Sub(last.Round(0)) - now.Sub(last); jump.Abs() > clockJump {
			k.clockJumped(jump)
		}
		last = now
	})
}

// clockJumped renews the pods' credentials. They are valid between two wall-clock times, so they may have expired or not be valid yet.
func (k *Kubelet) clockJumped(by time.Duration) {
	k.logger.Warn("the clock jumped, renewing the tokens and certificates of pods", zap.Duration("by", by))
	k.volumes.clockJumps.Add(1)
	for _, w := range k.all() {
		w.objectsChanged()
	}
}
