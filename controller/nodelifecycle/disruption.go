package nodelifecycle

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// taintAction is the decision about the NoExecute taint, which evicts pods, for a node that is not ready.
type taintAction int

const (
	addTaint  taintAction = iota
	keepTaint             // neither add nor remove it
	dropTaint
)

// nodeHealth counts the ready nodes, by zone.
type nodeHealth struct {
	at    time.Time
	zones map[string]zoneHealth
	ready int // in all zones
}

type zoneHealth struct{ ready, unready int }

// excludeDisruption is the label of nodes that do not count toward the health of their zone or of the cluster.
const excludeDisruption = "node.kubernetes.io/exclude-disruption"

// countEvery is the minimum interval between two counts of the nodes.
const countEvery = time.Second

// zoneOf returns a node's zone. The machines of a zone often fail together.
func zoneOf(n *corev1.Node) string {
	return n.Labels[corev1.LabelTopologyRegion] + "/" + n.Labels[corev1.LabelTopologyZone]
}

// rate returns how many nodes of a zone may get the NoExecute taint per second. If most nodes are not ready but some are, the network is a
// more likely cause than the machines. If none is ready, the zone is down, and its pods are needed elsewhere. Source: Kubernetes
// documentation, Nodes, Rate limits on eviction.
func (c *Config) rate(z zoneHealth) float64 {
	all := z.ready + z.unready
	switch {
	case z.ready == 0 || z.unready <= 2 || float64(z.unready)/float64(all) < c.UnhealthyShare:
		return c.NodeRate
	case all <= c.LargeZone:
		return 0
	}
	return c.SlowNodeRate
}

// disruption detects that many nodes are not ready at once, and holds back the eviction of their pods.
type disruption struct {
	cfg *Config

	mu     sync.Mutex
	last   nodeHealth
	cutOff bool
	held   time.Time // after no node was ready: the time by which each has had a chance to report
	turns  map[string]turn
}

// turn records the node of a zone that was tainted last, and when the next one may be.
type turn struct {
	node  string
	next  time.Time
	every time.Duration // the interval between the following nodes
	last  time.Time     // the requeue time of the last waiting node, so that each is requeued at its turn
}

// late is how long after its turn a node may be reconciled without shifting the turns of the following nodes.
const late = time.Second

// noExecute decides about the taint of a node that is not ready. If the node has to wait for the taint, it also returns when to requeue.
func (r *reconciler) noExecute(n *corev1.Node, tainted bool) (taintAction, time.Duration) {
	now := time.Now()
	if r.disruption.outdated(now) {
		if cutOff, changed := r.disruption.take(r.count(now)); changed && cutOff {
			r.log.Warn("no node is ready: pods stay where they are until one is")
		} else if changed {
			r.log.Info("nodes are ready again")
		}
	}
	return r.disruption.decide(n, tainted, now)
}

func (d *disruption) outdated(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last.zones == nil || now.Sub(d.last.at) >= countEvery
}

// take records how many nodes are ready. If none is, this control plane is assumed to be cut off.
func (d *disruption) take(c nodeHealth) (cutOff, changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last = c
	cutOff = c.ready == 0 && len(c.zones) > 0
	if cutOff {
		d.held = c.at.Add(d.cfg.GracePeriod)
	}
	changed = cutOff != d.cutOff
	d.cutOff = cutOff
	return cutOff, changed
}

func (d *disruption) decide(n *corev1.Node, tainted bool, now time.Time) (taintAction, time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	zone := zoneOf(n)
	mine := d.turns[zone]
	switch {
	case d.cutOff:
		return dropTaint, 0
	case tainted, mine.node == n.Name && now.Before(mine.next): // a failed write is retried
		return addTaint, 0
	case now.Before(d.held):
		return keepTaint, d.held.Sub(now)
	case now.Before(mine.next):
		if mine.last = mine.last.Add(mine.every); mine.last.Before(mine.next) {
			mine.last = mine.next
		}
		d.turns[zone] = mine
		return keepTaint, mine.last.Sub(now)
	}
	rate := d.cfg.rate(d.last.zones[zone])
	if rate <= 0 { // once the first nodes are back, the others get a whole period to follow
		d.turns[zone] = turn{next: now.Add(d.cfg.GracePeriod)}
		return keepTaint, d.cfg.GracePeriod
	}
	began := now
	if now.Sub(mine.next) < late {
		began = mine.next
	}
	every := time.Duration(float64(time.Second) / rate)
	d.turns[zone] = turn{n.Name, began.Add(every), every, mine.last}
	return addTaint, 0
}

// count counts the nodes. A node that has been silent for half its grace period counts as not ready, so that nodes that fall silent
// together are counted together.
func (r *reconciler) count(now time.Time) nodeHealth {
	out := nodeHealth{at: now, zones: map[string]zoneHealth{}}
	for _, n := range r.nodes.List() {
		if _, excluded := n.Labels[excludeDisruption]; excluded {
			continue
		}
		z := out.zones[zoneOf(n)]
		if status(n, corev1.NodeReady) == corev1.ConditionTrue && now.Sub(r.lastSign(n.Name)) <= r.cfg.GracePeriod/2 {
			z.ready++
			out.ready++
		} else {
			z.unready++
		}
		out.zones[zoneOf(n)] = z
	}
	return out
}
