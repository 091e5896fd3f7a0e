package nodelifecycle

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// taintAction is what becomes of the NoExecute taint, which ends pods, of a node that is not ready.
type taintAction int

const (
	addTaint  taintAction = iota
	keepTaint             // as it is: not added yet, and not taken away
	dropTaint
)

// nodeHealth is how many nodes are ready, by zone.
type nodeHealth struct {
	at    time.Time
	zones map[string]zoneHealth
	ready int // in all zones
}

type zoneHealth struct{ ready, unready int }

// excludeDisruption is the label of nodes that do not count toward the health of their zone or of the cluster.
const excludeDisruption = "node.kubernetes.io/exclude-disruption"

// countEvery is how long nodes are not counted anew.
const countEvery = time.Second

// zoneOf is where a node stands. Machines of a zone often fail together.
func zoneOf(n *corev1.Node) string {
	return n.Labels[corev1.LabelTopologyRegion] + "/" + n.Labels[corev1.LabelTopologyZone]
}

// rate is how many nodes of a zone may get the taint that ends pods, a second. Where most are not ready and some are, it is rather the network
// than the machines. Where none is, the zone is down, and its pods are needed elsewhere. Source: Kubernetes documentation, Nodes, Rate
// limits on eviction.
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

// disruption notices when many nodes are not ready at once, and has their pods stay.
type disruption struct {
	cfg *Config

	mu     sync.Mutex
	last   nodeHealth
	cutOff bool
	held   time.Time // after none was ready: by then, each has had the time to say that it is
	turns  map[string]turn
}

// turn is the node of a zone that got the taint last, and when the next one may.
type turn struct {
	node  string
	next  time.Time
	every time.Duration // between those after it
	last  time.Time     // when the last of those that wait is to come back, so that each does when it is its turn
}

// late is how late a node may come that was told when to: the next ones still come when they were told.
const late = time.Second

// noExecute decides about a node that is not ready, and has the taint or not. One that has to wait for it should ask again after so long.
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

// take notes how many nodes are ready. If none is, it is this control plane that is cut off.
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
	case tainted, mine.node == n.Name && now.Before(mine.next): // a write that failed is made again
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
	if rate <= 0 { // when the first are back, the others have a whole period to follow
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

// count counts the nodes. One that has been silent for half its time counts as not ready: when all fall silent at once, none is alone with that.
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
