package unitset

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// orderedModel is an ordered set in a naive world, where a member is ready if its template works and a quorum of such members runs.
type orderedModel struct {
	t      *testing.T
	random *rand.Rand
	set    *set
	now    time.Time
	units  [6]*modelUnit // by index
	quorum int
	log    []string
}

type modelUnit struct {
	member
	version string // one that begins with "bad" never becomes ready
	ailing  bool   // it is not ready for the moment
}

func (u *modelUnit) serves() bool { return u != nil && classes[classOf(&u.member)].ready }

func (u *modelUnit) active() bool { return classes[classOf(&u.member)].active }

// TestOrderedModel checks each plan under random faults and edits, and that the set converges once they end.
func TestOrderedModel(t *testing.T) {
	for seed := range uint64(200) {
		m := &orderedModel{t: t, random: rand.New(rand.NewPCG(seed, 0)), set: &set{}, now: time.Unix(1e9, 0), quorum: 1 + int(seed%3)}
		m.set.Name, m.set.Spec = "db", agent.SetSpec[json.RawMessage]{Ordered: true, Replicas: new(int32(3)), ProgressDeadlineSeconds: 120}
		m.logf("seed %d", seed)
		m.roll("good")
		for range 120 {
			if m.random.IntN(3) == 0 {
				m.disturb()
			}
			m.advance()
			m.reconcile(m.random.IntN(8) > 0)
		}
		m.heal()
		m.check(m.converges(), "the set has not converged: %+v", m.set.Status.Conditions)
	}
}

func (m *orderedModel) logf(format string, args ...any) {
	m.log = append(m.log, fmt.Sprintf(format, args...))
}

func (m *orderedModel) check(ok bool, format string, args ...any) {
	m.t.Helper()
	if !ok {
		require.Failf(m.t, strings.Join(m.log, "\n"), format, args...)
	}
}

func (m *orderedModel) roll(version string) {
	m.logf("roll %s", version)
	m.set.Generation++
	m.set.Spec.Template.Spec = json.RawMessage(strconv.Quote(version))
}

func (m *orderedModel) scale(replicas int) {
	m.logf("scale %d", replicas)
	m.set.Generation++
	m.set.Spec.Replicas = new(int32(replicas))
}

func (m *orderedModel) disturb() {
	index, event := m.random.IntN(len(m.units)), m.random.IntN(14)
	switch u := m.units[index]; {
	case event < 2:
		m.roll([]string{"good", "better", "bad", "bad too"}[m.random.IntN(4)])
	case event == 2:
		m.scale(m.random.IntN(len(m.units)))
	case event == 3:
		m.set.Spec.Paused = m.random.IntN(4) == 0
	case event == 4 && m.random.IntN(4) == 0:
		m.logf("total outage")
		clear(m.units[:])
	case u == nil || !u.active():
	case event == 5:
		u.deleted = true
	case event == 6:
		u.status.Phase, u.status.EndedAt, u.status.AgentLost = agent.Failed, new(metav1.NewTime(m.now)), false
	case event == 7:
		u.status.AgentLost = u.status.Phase == agent.Running && !u.status.AgentLost
	case event == 8:
		u.busy = !u.busy
	case event == 9:
		u.departure = evacuates
	case event == 10:
		u.cost = m.random.Int32N(3)
	default:
		u.ailing = !u.ailing
	}
}

// heal ends all faults, and rolls out a template that works.
func (m *orderedModel) heal() {
	for _, u := range m.units {
		if u != nil {
			u.busy, u.ailing, u.status.AgentLost = false, false, false
		}
	}
	m.set.Spec.Paused = false
	m.scale(max(m.quorum, int(*m.set.Spec.Replicas)))
	m.advance()
	m.roll("best")
}

func (m *orderedModel) converges() bool {
	for range 200 {
		m.reconcile(true)
		if meta.IsStatusConditionTrue(m.set.Status.Conditions, "Ready") {
			for index, u := range m.units {
				wanted := index < int(*m.set.Spec.Replicas)
				m.check(wanted == u.serves() && (!wanted || u.version == "best"), "the set is ready, but db-%d is %+v", index, u)
			}
			return true
		}
		m.advance()
	}
	return false
}

// advance lets units start, stop and become ready.
func (m *orderedModel) advance() {
	m.now = m.now.Add(2 * time.Second)
	votes := func(u *modelUnit) bool {
		return u != nil && u.status.Phase == agent.Running && u.active() && !u.status.AgentLost && !strings.HasPrefix(u.version, "bad")
	}
	voters := 0
	for index, u := range m.units {
		switch {
		case u == nil || m.random.IntN(3) == 0:
		case u.deleted:
			m.units[index] = nil
		case u.status.Phase == agent.Waiting:
			u.status.Phase, u.status.Agent, u.status.StartedAt = agent.Running, "a", new(metav1.NewTime(m.now))
		}
		if votes(m.units[index]) {
			voters++
		}
	}
	for _, u := range m.units {
		if u != nil {
			u.status.Ready = votes(u) && voters >= m.quorum && !u.ailing
		}
	}
}

// reconcile checks a plan and carries it out. Its status may be lost, as in a conflict.
func (m *orderedModel) reconcile(writesStatus bool) {
	snap := &snapshot{set: m.set, now: m.now}
	for _, u := range m.units {
		if u != nil {
			snap.members = append(snap.members, new(u.member))
		}
	}
	p := classifyAndDecide(snap)
	p.conclude(nil)
	m.checkCreations(p)
	stops := filter(p.removals, (*member).active)
	m.check(len(stops) <= 1, "%d members stop at once", len(stops))
	for _, stopped := range stops {
		m.checkStop(p, p.indexOf(stopped))
	}
	for _, c := range p.creations {
		u := &modelUnit{member: member{status: &agent.UnitStatus{Phase: agent.Waiting}, hash: c.revision.Hash}}
		u.unit = &kind.Object[struct{}, struct{}]{
			ObjectMeta: metav1.ObjectMeta{Name: memberName(m.set, c.index), CreationTimestamp: metav1.NewTime(m.now)},
		}
		require.NoError(m.t, json.Unmarshal(c.revision.Template.Spec, &u.version))
		m.logf("create db-%d with %s", c.index, u.version)
		m.units[c.index] = u
	}
	for _, removed := range p.removals {
		m.logf("delete %s", removed.name())
		m.units[p.indexOf(removed)].deleted = true
	}
	if writesStatus {
		m.set.Status = p.status
	}
}

func (m *orderedModel) checkCreations(p *plan) {
	desired, newest := int(*m.set.Spec.Replicas), int(m.set.Status.InitializedReplicas)
	for index, u := range m.units {
		if u != nil && (index < desired || u.active()) {
			newest = max(newest, index)
		}
	}
	for index, u := range m.units {
		created := slices.ContainsFunc(p.creations, func(c creation) bool { return c.index == index })
		switch {
		case u != nil || index >= desired || index > newest+1:
			m.check(!created, "db-%d is created", index)
		case index <= newest:
			m.check(created, "db-%d has existed, and is not created again", index)
		case created:
			before := m.units[index-1]
			m.check(before != nil && before.status.Phase == agent.Running, "db-%d is created before db-%d runs", index, index-1)
		}
	}
}

func (m *orderedModel) checkStop(p *plan, index int) {
	u, desired := m.units[index], int(*m.set.Spec.Replicas)
	m.check(!u.busy, "db-%d is busy", index)
	drains := slices.ContainsFunc(m.units[:], func(other *modelUnit) bool { return other.serves() && other.departure != stays })
	yields := drains && u.hash == p.current.Hash && !u.serves()
	rolled := index < desired && u.departure == stays && !yields
	m.check(!rolled || (u.hash != p.current.Hash && !m.set.Spec.Paused && !u.status.AgentLost), "db-%d is replaced without a cause", index)
	var trials int32
	for i, other := range m.units {
		m.check(!u.serves() || i >= desired || other.serves(), "db-%d stops while db-%d is unavailable", index, i)
		if other == nil || i == index {
			continue
		}
		m.check(classOf(&other.member) != terminating, "db-%d stops while db-%d does", index, i)
		m.check(index < desired || i < index || !other.active(), "db-%d is removed before db-%d", index, i)
		awaitsUpdate := i < desired && other.hash != p.current.Hash
		if rolled && u.serves() && awaitsUpdate {
			inOrder := u.cost < other.cost || (u.cost == other.cost && (index > i || other.busy))
			m.check(inOrder, "db-%d is replaced before db-%d", index, i)
		}
		if i < desired && other.hash == p.current.Hash && !other.serves() {
			trials++
		}
	}
	if rolled && p.status.Progress != nil && p.stable.Hash != p.current.Hash {
		m.check(trials < max(1, p.status.Progress.UnavailableReplicas), "db-%d gets a template on which %d are down", index, trials)
	}
}
