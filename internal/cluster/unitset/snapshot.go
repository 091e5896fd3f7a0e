package unitset

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// snapshot is what a plan depends on.
type snapshot struct {
	set      *set
	members  []*member
	machines []machine // only with PerAgent, ordered by name
	expire   bool      // Config.UnitsExpire

	now     time.Time
	started time.Time // of the controller; no progress deadline includes an outage before it
}

// member is a unit of a set.
type member struct {
	unit   kind.Instance
	status *agent.UnitStatus
	hash   string // of its template
	agent  string // that it is meant for, with PerAgent

	busy, deleted bool
	leaving       bool // its agent is being evacuated
	cost          int32
}

// machine is an agent, as a set with PerAgent sees it.
type machine struct {
	name      string
	matches   bool // the set is to have a unit there
	online    bool
	open      bool // a new unit would be placed there now
	evacuated bool
}

// maxSkew is how far ahead a timestamp can be and still come from a working clock.
const maxSkew = time.Minute

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

// remaining returns what is left of a wait. One that began before the clock was set back is over.
func remaining(since *metav1.Time, wait time.Duration, now time.Time) time.Duration {
	if since == nil || wait <= 0 || since.Sub(now) > maxSkew {
		return 0
	}
	return max(0, since.Add(wait).Sub(now))
}

func (m *member) active() bool { return !m.deleted && !m.status.Ended() }

// terminating reports whether a deleted unit may still be running.
func (m *member) terminating() bool { return m.deleted && m.status.Agent != "" && !m.status.Ended() }

func (m *member) ready() bool { return !m.deleted && m.status.Available() }

// untilAvailable returns how long a ready unit has yet to stay ready.
func (s *snapshot) untilAvailable(m *member) time.Duration {
	if s.set.Spec.MinReadySeconds == 0 {
		return 0
	}
	// A stored time is rounded down to a second.
	return remaining(cmp.Or(m.status.AvailableAt, m.status.StartedAt), seconds(s.set.Spec.MinReadySeconds)+time.Second, s.now)
}

func (s *snapshot) available(m *member) bool { return m.ready() && s.untilAvailable(m) == 0 }

// removalOrder sorts first the units that are missed least.
func (s *snapshot) removalOrder(a, b *member) int {
	rank := func(m *member) int {
		return slices.Index([]bool{m.status.Agent == "", !m.ready(), !s.available(m), true}, true)
	}
	return cmp.Or(
		cmp.Compare(rank(a), rank(b)),
		cmp.Compare(a.cost, b.cost),
		b.unit.GetCreationTimestamp().Compare(a.unit.GetCreationTimestamp().Time),
		cmp.Compare(a.unit.GetName(), b.unit.GetName()),
	)
}

// observe returns the snapshot of a set with its units.
func (s *Sets) observe(obj kind.Instance, units []kind.Instance, agents agentCache) (*snapshot, error) {
	set, err := decode(obj)
	if err != nil {
		return nil, err
	}
	snap := &snapshot{set: set, expire: s.cfg.UnitsExpire, now: time.Now()}
	for _, unit := range units {
		needs, err := s.cfg.Needs(unit)
		m := &member{
			unit: unit, status: s.unitStatus(unit), deleted: unit.GetDeletionTimestamp() != nil,
			hash: unit.GetLabels()[agentapi.RevisionLabel], agent: unit.GetAnnotations()[agentapi.AgentAnnotation],
			busy: needs.Busy || err != nil, cost: needs.DeletionCost, // the scheduler reports the error
		}
		if host, ok := agents.Get("", m.status.Agent); ok {
			offer, _ := s.cfg.Offer(host)
			// An agent that drains waits for its units to end, which those of a set may never do.
			m.leaving = offer.Evacuate || draining(host) && m.status.Policy.OnLost != agent.Stay
		}
		snap.members = append(snap.members, m)
	}
	if set.Spec.PerAgent {
		snap.machines, err = s.machines(set, agents.List())
	}
	return snap, err
}

// agentCache is an informer of agents.
type agentCache interface {
	Get(namespace, name string) (kind.Instance, bool)
	List() []kind.Instance
}

func draining(host kind.Instance) bool { return host.GetLabels()[agentapi.DrainingLabel] == "true" }

// machines applies the scheduler's rules, apart from capacity, to a set's template.
func (s *Sets) machines(set *set, hosts []kind.Instance) (all []machine, err error) {
	sample, err := s.sampleUnit(set)
	if err != nil {
		return nil, err
	}
	needs, err := s.cfg.Needs(sample)
	if err != nil {
		return nil, err
	}
	selector := labels.SelectorFromValidatedSet(needs.Selector)
	untolerated := func(taint string) bool { return !slices.Contains(needs.Tolerates, taint) }
	for _, host := range hosts {
		offer, offerErr := s.cfg.Offer(host)
		m := machine{name: host.GetName(), online: agent.Ready(host) && offerErr == nil, evacuated: offer.Evacuate}
		runs := strings.Split(host.GetAnnotations()[agentapi.RunsAnnotation], ",")
		m.matches = slices.Contains(runs, s.cfg.Units.String()) && !offer.Evacuate && cmp.Or(needs.Agent, m.name) == m.name &&
			selector.Matches(labels.Merge(offer.Labels, host.GetLabels())) && !slices.ContainsFunc(offer.Taints, untolerated)
		m.open = m.matches && m.online && !offer.Unschedulable && !draining(host)
		all = append(all, m)
	}
	return all, nil
}

// The back-off before an ended unit is replaced doubles with each failure in a row.
const (
	maxBackoff    = 5 * time.Minute
	healthyRun    = time.Minute      // a unit that has run for this long ends a series of failures
	failureMemory = 10 * time.Minute // and so does this much time without one
)

// failures returns how many units have failed in a row, up to and including an ended one.
func (m *member) failures() int {
	s := m.status
	if s.Phase != agent.Failed || s.StartedAt != nil && s.EndedAt != nil && s.EndedAt.Sub(s.StartedAt.Time) >= healthyRun {
		return 0
	}
	before, _ := strconv.ParseUint(m.unit.GetAnnotations()[agentapi.FailuresAnnotation], 10, 16)
	return int(before) + 1
}

// untilReplaced returns what is left of an ended unit's back-off.
func (s *snapshot) untilReplaced(m *member) time.Duration {
	return remaining(m.status.EndedAt, min(time.Second<<min(m.failures(), 16), maxBackoff), s.now)
}
