package nodebootstrap

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// maxSkippedPolls bounds how long announcements replace a poll, with the default timeout. Polls also report the machine's CA, and a member
// may lose that report.
const maxSkippedPolls = 20

// announcement has the current versions of the data that an Identity polls.
type announcement struct{ cas, servers string }

// Announce passes on the versions in an agentapi.Acknowledgment. While they match the Identity's versions, it skips most polls. A new
// version of the control planes is fetched at once.
func (id *Identity) Announce(cas, servers string) {
	if before := id.announcedServers.Swap(&servers); before != nil && *before != servers && servers != "" {
		rungroup.Notify(id.pollServers)
	}
	if before := id.announced.Swap(&announcement{cas, servers}); before != nil && before.cas != cas && id.Pace().Slow() {
		rungroup.Notify(id.pollTrust) // the announcement has taken long enough
	}
}

// awaitPoll waits for one interval, and for more while unchanged holds, or until it receives from now. It reports whether ctx
// is still live.
func (id *Identity) awaitPoll(ctx context.Context, interval time.Duration, now <-chan struct{}, unchanged func(*announcement) bool) bool {
	for waited := time.Duration(0); waited < id.longestPause(interval); waited += interval {
		select {
		case <-ctx.Done():
			return false
		case <-now:
			return true
		case <-time.After(interval):
		}
		if a := id.announced.Load(); a == nil || !unchanged(a) {
			break
		}
	}
	return true
}

// longestPause returns how long polls may be skipped. Polls that are more frequent than usual, as during a rotation, are urgent.
func (id *Identity) longestPause(interval time.Duration) time.Duration {
	if interval < trustInterval {
		return maxSkippedPolls * interval
	}
	return id.Pace().Stretch(maxSkippedPolls * interval)
}
