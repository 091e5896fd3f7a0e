package membership

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// silenceLimit is how long a member may fail to respond before it loses the controllers. It is asked every second, so it survives
// a pause of three seconds.
const silenceLimit = 4 * time.Second

// Liveness is a controller.Liveness for identities that are member names. It uses information that the store's leader already has, so it
// costs no writes, and only that member ever takes a Lease early.
type Liveness struct{ Store *store.Store }

// Gone reports whether a member has failed, is silent, outdated or no longer a member, or has a slow disk while the leader does not.
func (l Liveness) Gone(identity string) bool {
	status, err := l.Store.Status(context.Background()) // from memory
	if err != nil || !status.Leader {
		return false
	}
	i := slices.IndexFunc(status.Members, named(identity))
	if i < 0 {
		return true
	}
	m := status.Members[i]
	leaderIsFast := slices.ContainsFunc(status.Members, func(m store.MemberStatus) bool { return m.Leader && m.SlowDisk == 0 })
	unfit := m.Silence >= silenceLimit || m.Failure != "" || outdated(m)
	return unfit || (m.SlowDisk > 0 && leaderIsFast)
}
