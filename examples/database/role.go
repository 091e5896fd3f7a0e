package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

// view is what a server reports. Each new primary writes its name and the next term to the key "leader", so that this record is
// replicated and saved with the data.
type view struct {
	redis
	name, info   string
	primary      bool
	term, offset int64
	leader       string
}

// probes makes the agent call keepRole while the server runs, with or without a control plane. The calls stop before handOver begins.
func probes(t *agent.Task[*Member]) agent.Probes {
	check := func(ctx context.Context) error { return keepRole(ctx, t) }
	return agent.Probes{Readiness: agent.Probe{Check: check, Period: time.Second, Timeout: 15 * time.Second}}
}

// keepRole makes the unit's server the primary or a replica. It returns nil if the server is the primary, or a replica that has caught up.
func keepRole(ctx context.Context, t *agent.Task[*Member]) error {
	peers, err := t.Peers(ctx)
	if err != nil {
		return err
	}
	self, err := observe(ctx, t, t.Unit) // first, so that a server which has just taken over does not see its predecessor as primary
	if err != nil {
		return err
	}
	views := []view{self}
	for _, peer := range peers {
		if peer.Name == self.name {
			report(ctx, t, peer, self.primary)
		} else if v, err := observe(ctx, t, peer); err == nil {
			views = append(views, v)
		}
	}
	switch best := slices.MaxFunc(views, compare); {
	case best == self && self.primary:
		if self.leader != self.name { // this fails until it has a replica
			_, _ = self.do(ctx, fmt.Sprintf(`SET leader "%d %s"`, self.term+1, self.name))
		}
		return nil
	case best.primary && net.JoinHostPort(field(self.info, "master_host"), field(self.info, "master_port")) != best.address:
		ip, port, _ := net.SplitHostPort(best.address) // it was dialed
		_, err = self.do(ctx, "REPLICAOF "+ip+" "+port)
	case best.primary && field(self.info, "master_link_status") == "up":
		return nil
	case !best.primary && mayTakeOver(self, best, peers, views):
		_, err = self.do(ctx, "REPLICAOF NO ONE")
	}
	return cmp.Or(err, errors.New("it has yet to catch up with a primary"))
}

// mayTakeOver reports whether self is the recorded leader of the latest term, or the best candidate for a vacant role.
func mayTakeOver(self, best view, peers []*Member, views []view) bool {
	isLeader := self.leader == self.name && self.term == best.term
	return isLeader || (best == self && isVacant(best.leader, peers, views))
}

func observe(ctx context.Context, t *agent.Task[*Member], m *Member) (v view, err error) {
	if v.redis, err = clientFor(ctx, t, m); err != nil {
		return v, err
	}
	if v.info, err = v.do(ctx, "INFO replication"); err != nil {
		return v, err
	}
	v.name, v.primary = m.Name, field(v.info, "role") == "master"
	record, err := v.do(ctx, "GET leader")
	_, _ = fmt.Sscan(field(v.info, "master_repl_offset")+" "+record, &v.offset, &v.term, &v.leader) // new data has no record
	return v, err
}

// compare orders servers so that the one that should be the primary sorts last.
func compare(a, b view) int {
	byRole := strings.Compare(field(b.info, "role"), field(a.info, "role")) // "master" wins over "slave"
	return cmp.Or(cmp.Compare(a.term, b.term), byRole, cmp.Compare(a.offset, b.offset), cmp.Compare(b.name, a.name))
}

// isVacant reports whether the last primary has lost its machine or its data, and all other members have reported how much data they have.
func isVacant(leader string, peers []*Member, views []view) bool {
	for _, peer := range peers {
		at := slices.IndexFunc(views, func(v view) bool { return v.name == peer.Name })
		mayHaveMore := at < 0 && (peer.Name != leader || !peer.Status.AgentLost)
		leaderHasData := at >= 0 && peer.Name == leader && views[at].term > 0
		if mayHaveMore || leaderHasData {
			return false
		}
	}
	return true
}

// report tells clients and the set which member is the primary.
func report(ctx context.Context, t *agent.Task[*Member], m *Member, primary bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if m.Status.Primary != primary {
		_ = t.UpdateStatus(ctx, func(m *Member) { m.Status.Primary = primary }) // the next probe tries again
	}
}

// handOver makes a primary pause its writes, and swap roles with the first replica that has all of them.
func handOver(ctx context.Context, t *agent.Task[*Member]) error {
	self, err := observe(ctx, t, t.Unit)
	if err != nil || !self.primary || field(self.info, "connected_slaves") == "0" {
		return err
	}
	_, err = self.do(ctx, "FAILOVER TIMEOUT 10000")
	for err == nil && (self.primary || self.leader == self.name) { // until the record of its successor has arrived
		time.Sleep(50 * time.Millisecond)
		self, err = observe(ctx, t, t.Unit)
	}
	return err
}
