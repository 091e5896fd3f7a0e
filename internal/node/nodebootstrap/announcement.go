package nodebootstrap

import (
	"context"
	"time"
)

// maxSkippedPolls bounds how long announcements replace a poll. Polls also report the machine's CA, and a member may lose that report.
const maxSkippedPolls = 20

// announcement has the current versions of what an Identity polls.
type announcement struct{ cas, servers string }

// Announce passes on the versions in an agentapi.Acknowledgment, and when the next one is due. While they match what the Identity has, it
// skips most polls. A new version of the control planes is fetched at once.
func (id *Identity) Announce(cas, servers string, next time.Duration) {
	if before := id.announcedServers.Swap(&servers); before != nil && *before != servers && servers != "" {
		notify(id.pollServers)
	}
	if next > trustInterval { // polling notices a change sooner
		id.announced.Store(nil)
		return
	}
	id.announced.Store(&announcement{cas, servers})
}

// awaitPoll waits for one interval, and for more while unchanged holds, or until it receives from now. It reports whether ctx
// is still live.
func (id *Identity) awaitPoll(ctx context.Context, interval time.Duration, now <-chan struct{}, unchanged func(*announcement) bool) bool {
	for range maxSkippedPolls {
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

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
