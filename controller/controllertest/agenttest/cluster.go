package agenttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane"
)

// memberLimit bounds the waits for members. It is shorter than waitLimit, because their heartbeats make virtual time expensive.
const memberLimit = 2 * time.Minute

// errNoQuorum ends a wait at once, since only the test can bring a member back.
var errNoQuorum = errors.New("there is no quorum")

// NewHA is [New] for a highly available control plane. It starts a member for each of three to seven configurations, and waits until all
// are ready:
//
//	fleet := agenttest.NewHA(t, cfg, cfg, cfg)
//
// The members share whatever their configurations refer to. So build one for each if it has Self or Metrics, or if its controllers keep
// state in memory. Agents get the Parts of the first.
func NewHA(t testing.TB, members ...controlplane.Config) *Fleet {
	t.Helper()
	if len(members) < 3 || len(members) > 7 {
		t.Fatalf("agenttest: NewHA: want a configuration for each of 3 to 7 members, got %d: for a single one, call New", len(members))
	}
	f := newFleet(t, "NewHA", members)
	f.Leader()
	return f
}

// Members returns the members, including those that are stopped, in the order of their configurations. A fleet from [New] has one.
func (f *Fleet) Members() []*Member { return slices.Clone(f.members) }

// Leader lets time pass until a member that is not cut off runs the controllers, and returns it. So it also waits out a failover. The
// store's leader may be another member. Without a quorum, the test fails.
func (f *Fleet) Leader() *Member {
	f.t.Helper()
	var leader *Member
	f.retry("wait for a member that runs the controllers", func(ctx context.Context) (err error) {
		leader, err = f.findLeader(ctx)
		return err
	})
	return leader
}

func (f *Fleet) findLeader(ctx context.Context) (*Member, error) {
	if err := f.checkQuorum(nil); err != nil || !f.replicated() {
		return f.members[0], err
	}
	lease, err := client.For(f.Client(), kind.Lease).Get(ctx, metav1.NamespaceSystem, plane.LeaderLease)
	if err != nil {
		return nil, err
	}
	holder := lease.Spec.HolderIdentity
	at := slices.IndexFunc(f.members, func(m *Member) bool { return holder != nil && m.name == *holder })
	if at < 0 || f.members[at].reach.Load() == nil {
		return nil, errors.New("no member that can be reached holds the leader Lease")
	}

	// The Lease may be that of the member's previous process. Only the member that runs the controllers can explain an object.
	_, err = f.members[at].ControlPlane().ExplainObject(ctx, lease)
	return f.members[at], err
}

// awaitFailover precedes the fleet's own requests, which could get lost on their way to a former leader.
func (f *Fleet) awaitFailover() {
	f.t.Helper()
	if f.replicated() {
		f.Leader()
	}
}

func (f *Fleet) replicated() bool { return len(f.members) > 1 }

// checkQuorum returns an error if too many members are stopped or cut off, or would be without one more, which may be nil.
func (f *Fleet) checkQuorum(without *Member) error {
	var missing []string
	for _, m := range f.members {
		switch {
		case m == without:
			missing = append(missing, m.name+" would stop")
		case m.cut.isShut():
			missing = append(missing, m.name+" is cut off")
		case m.reach.Load() == nil:
			missing = append(missing, m.name+" is stopped")
		}
	}
	if 2*len(missing) < len(f.members) {
		return nil
	}
	return fmt.Errorf("%w while %s: call Member.Restart or Member.Heal first", errNoQuorum, strings.Join(missing, " and "))
}

// found starts the first member, and joins the others with empty directories.
func (f *Fleet) found() {
	f.t.Helper()
	f.members[0].start(controlplane.JoinConfig{})
	f.members[0].awaitReady()
	for _, m := range f.members[1:] {
		m.join()
	}
}

// stop stops members at the same time, so that none waits to hand over to another that is about to stop.
func (f *Fleet) stop(members ...*Member) {
	f.t.Helper()
	runs := make([]*memberRun, len(members))
	for i, m := range members {
		if m.run != nil {
			runs[i], m.run = m.run, nil
			m.updateReach()
			runs[i].stop()
		}
	}

	// All must have returned before the test fails, or they would outlive it.
	errs := make([]error, len(members))
	for i, run := range runs {
		if run != nil {
			errs[i] = <-run.result
		}
	}
	for i, m := range members {
		f.must("run "+m.title(), errs[i])
	}
}

// awaitReady waits for those of the members that can become ready.
func (f *Fleet) awaitReady(members ...*Member) {
	f.t.Helper()
	for _, m := range members {
		if f.checkQuorum(nil) == nil && !m.cut.isShut() {
			m.awaitReady()
		}
	}
}

// retry lets time pass until a check of the members succeeds, and fails the test with its last error.
func (f *Fleet) retry(what string, check func(context.Context) error) {
	f.t.Helper()
	for deadline := time.Now().Add(memberLimit); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := check(ctx)
		cancel()
		if err == nil || errors.Is(err, errNoQuorum) || time.Now().After(deadline) {
			f.must(what, err)
			return
		}
	}
}
