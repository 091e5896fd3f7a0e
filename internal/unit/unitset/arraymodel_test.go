package unitset

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/workload/indexes"
)

// arrayModel is a store with one array, its agents and a careless user. The world moves between the reads and the writes of a plan, and
// each write may be lost.
type arrayModel struct {
	t    *testing.T
	rand *rand.Rand
	seed uint64
	now  time.Time

	set      set
	version  int                // of the set
	units    map[int]*indexUnit // replaced, never changed, so that a pointer is a version
	stale    map[int]*indexUnit // an earlier state of units
	results  map[int]agent.Phase
	widest   int32 // the highest value of replicas
	ganged   bool
	peaceful bool // no faults, and no user
}

type indexUnit struct {
	status        agent.UnitStatus
	want          string
	held, deleted bool
}

func TestArrayModel(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(300) {
		m := newArrayModel(t, seed)
		for range 60 {
			m.reconcile()
		}
		m.peaceful = true
		m.changeSpec(func(s *agent.SetSpec[json.RawMessage]) { s.Suspended, s.Replicas = false, new(m.widest) })
		for range 40 + 8*(*m.set.Spec.Completions) {
			m.reconcile()
		}
		outcomes[m.checkEnd()]++
	}
	for _, reason := range []string{agentapi.Complete, agentapi.IndexesFailed, agentapi.Canceled} {
		require.Greater(t, outcomes[reason], 15, reason)
	}
}

func TestPlansOfALargeArray(t *testing.T) {
	testenv.Long(t)
	m := newArrayModel(t, 1)
	m.peaceful, m.ganged, m.widest = true, false, 50
	m.set.Spec.Completions, m.set.Spec.Replicas = new(int32(100_000)), new(m.widest)
	for !hasEnded(reasonOf(&m.set.Status)) || len(m.units) > keptSuccesses {
		m.reconcile()
		require.LessOrEqual(t, len(m.units), 250)
	}
	require.Equal(t, agentapi.Complete, m.checkEnd())
	require.Equal(t, "0-99999", m.set.Status.Array.SucceededIndexes)
}

func TestSuccessesThatCannotExpireGoAfterADay(t *testing.T) {
	for seed, left := range map[uint64]int{1: 0, 2: 3} { // units expire with an even seed
		m := newArrayModel(t, seed)
		m.peaceful, m.ganged, m.widest = true, false, 3
		m.set.Spec.Completions, m.set.Spec.Replicas = new(m.widest), new(m.widest)
		for range 20 {
			m.reconcile()
		}
		require.Equal(t, agentapi.Complete, m.checkEnd())
		m.now = m.now.Add(23 * time.Hour)
		m.reconcile()
		require.Len(t, m.units, 3)
		m.now = m.now.Add(time.Hour)
		m.reconcile()
		require.Len(t, m.units, left)
	}
}

func newArrayModel(t *testing.T, seed uint64) *arrayModel {
	r := rand.New(rand.NewPCG(seed, 67))
	m := &arrayModel{
		t: t, rand: r, seed: seed, now: time.Unix(1e9, 0), units: map[int]*indexUnit{}, results: map[int]agent.Phase{},
		widest: 1 + r.Int32N(4), ganged: r.IntN(6) == 0,
	}
	m.set.Name, m.set.Generation = "a", 1
	spec := &m.set.Spec
	spec.Completions, spec.MaxFailedIndexes, spec.Template.Spec = new(1+r.Int32N(12)), r.Int32N(3), json.RawMessage("{}")
	if m.ganged {
		m.widest = *spec.Completions
	}
	spec.Replicas = new(m.widest)
	return m
}

func (m *arrayModel) check(ok bool, format string, args ...any) {
	if !ok {
		m.t.Fatalf("seed %d: %s\n%+v", m.seed, fmt.Sprintf(format, args...), m.set.Status)
	}
}

func (m *arrayModel) chance(oneIn int) bool { return !m.peaceful && m.rand.IntN(oneIn) == 0 }

func (m *arrayModel) changeSpec(change func(*agent.SetSpec[json.RawMessage])) {
	change(&m.set.Spec)
	m.set.Generation++
	m.version++
}

func (m *arrayModel) change(index int, change func(*indexUnit)) {
	u := *m.units[index]
	if change(&u); u == *m.units[index] {
		return
	}
	m.units[index] = &u
	stopped := u.status.Ended() || u.status.Agent == ""
	if u.deleted && !u.held && stopped {
		delete(m.units, index)
	}
}

// advance lets time pass, and the agents and the user act.
func (m *arrayModel) advance() {
	m.now = m.now.Add(200 * time.Millisecond)
	switch {
	case m.chance(400):
		m.changeSpec(func(s *agent.SetSpec[json.RawMessage]) { s.Canceled = true })
	case m.chance(30):
		m.changeSpec(func(s *agent.SetSpec[json.RawMessage]) { s.Suspended = !s.Suspended })
	case m.chance(60):
		m.changeSpec(func(s *agent.SetSpec[json.RawMessage]) { s.MaxFailedIndexes = m.rand.Int32N(4) })
	case m.chance(20) && !m.ganged:
		m.changeSpec(func(s *agent.SetSpec[json.RawMessage]) { s.Replicas = new(m.rand.Int32N(m.widest + 1)) })
	}
	for _, index := range slices.Sorted(maps.Keys(m.units)) {
		switch ended := m.units[index].status.Ended(); {
		case m.chance(60), ended && m.chance(4):
			m.change(index, func(u *indexUnit) { u.deleted = true })
		case !ended && (m.peaceful || m.chance(4)):
			m.change(index, func(u *indexUnit) { m.run(index, u) })
		}
	}
}

func (m *arrayModel) run(index int, u *indexUnit) {
	s := &u.status
	stopped := u.deleted || u.want != agentapi.Running
	switch {
	case s.Agent != "" && (!stopped || m.chance(3)): // it may finish while it is being stopped
		if s.Phase = agent.Succeeded; m.chance(8) {
			s.Phase = agent.Failed
		}
		s.EndedAt = new(metav1.NewTime(m.now))
		m.results[index] = s.Phase
	case u.deleted || u.want == agentapi.Canceled:
		s.Phase = agent.Canceled
	case stopped:
		s.Phase, s.Agent = agent.Waiting, ""
	default:
		s.Phase, s.Agent, s.Starts = agent.Running, "host", s.Starts+1
	}
}

func (m *arrayModel) reconcile() {
	m.advance()
	read, cached := maps.Clone(m.units), m.chance(3)
	if cached {
		read = m.stale
	} else if m.chance(3) {
		m.stale = read
	}
	m.advance()
	set, version := m.set, m.version
	snap := &snapshot{set: &set, now: m.now, unitsExpire: m.seed%2 == 0}
	indexOf := map[*member]int{}
	for _, index := range slices.Sorted(maps.Keys(read)) {
		u := read[index]
		obj := &metav1.PartialObjectMetadata{}
		obj.Name, obj.Annotations = memberName(&set, index), map[string]string{agentapi.ArrayAnnotation: u.want}
		if u.held {
			obj.Finalizers = []string{agentapi.RecordFinalizer}
		}
		unit := &member{unit: obj, status: &u.status, deleted: u.deleted, canceled: u.want == agentapi.Canceled, ganged: m.ganged}
		snap.members, indexOf[unit] = append(snap.members, unit), index
	}
	p := classifyAndDecide(snap)
	if cached && !p.onlyCounts() {
		return
	}
	m.advance()
	write := func(unit *member, change func(*indexUnit)) {
		if index := indexOf[unit]; m.units[index] == read[index] && !m.chance(6) {
			m.change(index, change)
		}
	}
	for _, c := range p.creations {
		m.create(p, c.index)
	}
	for _, unit := range slices.Concat(p.removals, p.expiries) {
		m.check(!m.ganged || hasEnded(reasonOf(&m.set.Status)), "%d is removed before its gang has ended", indexOf[unit])
		m.check(unit.status.Phase != agent.Failed && unit.status.Phase != agent.Running, "%d is removed", indexOf[unit])
		write(unit, func(u *indexUnit) { u.deleted = true })
	}
	for _, e := range p.edits {
		write(e.member, func(u *indexUnit) {
			if u.held = u.held && !e.release; e.want != "" {
				u.want = e.want
			}
		})
	}
	if p.conclude(nil); version == m.version && p.statusChanged() && !m.chance(4) {
		m.set.Status = p.status
		if m.version++; *set.Spec.Completions < 100 {
			m.checkStatus()
		}
	}
}

func (m *arrayModel) create(p *plan, index int) {
	m.check(m.results[index] == "", "%d runs again after it has %s", index, m.results[index])
	m.check(m.units[index] == nil, "%d is created twice", index)
	m.check(!stops(reasonOf(&m.set.Status)) && !p.set.Spec.Suspended && !p.set.Spec.Canceled, "%d starts in an array that stops", index)
	var active int32
	for _, u := range m.units {
		if !u.status.Ended() && (!u.deleted || u.status.Agent != "") {
			active++
		}
	}
	m.check(active < *p.set.Spec.Replicas, "%d starts beside %d others", index, active)
	if !m.chance(6) {
		m.units[index] = &indexUnit{status: agent.UnitStatus{Phase: agent.Waiting}, want: agentapi.Running, held: true}
	}
}

func (m *arrayModel) record() record {
	s := m.set.Status.Array
	return record{indexes.Parse(s.SucceededIndexes, maxCompletions), indexes.Parse(s.FailedIndexes, maxCompletions)}
}

// checkStatus checks that the record is true, and has few gaps.
func (m *arrayModel) checkStatus() {
	r, s, ended := m.record(), &m.set.Status, hasEnded(reasonOf(&m.set.Status))
	var unfinished int32
	for index := range int(*m.set.Spec.Completions) {
		result, u := m.results[index], m.units[index]
		m.check(!r.succeeded.Has(index) || result == agent.Succeeded, "%d has not succeeded", index)
		m.check(!r.failed.Has(index) || result == agent.Failed || (m.ganged && result == ""), "%d has not failed", index)
		stopped := u == nil || u.status.Agent == "" || u.status.Ended()
		m.check(!ended || ((r.has(index) || result == "") && stopped), "%d is not over", index)
		if !r.has(index) {
			unfinished++
		}
		m.check(!r.has(index) || unfinished <= m.widest, "%d indexes below %d are unfinished", unfinished, index)
	}
	complete := s.Array.Succeeded == *m.set.Spec.Completions
	for _, name := range []string{agentapi.Complete, agentapi.Ready, agentapi.Updated} {
		m.check(meta.IsStatusConditionTrue(s.Conditions, name) == complete, "%s is wrong", name)
	}
	for _, name := range []string{agentapi.Failed, agentapi.Stalled} {
		m.check(meta.IsStatusConditionTrue(s.Conditions, name) == (ended && !complete), "%s is wrong", name)
	}
}

func (m *arrayModel) checkEnd() (reason string) {
	reason = reasonOf(&m.set.Status)
	m.check(hasEnded(reason), "it has not ended")
	m.checkStatus()
	for index, u := range m.units {
		m.check(m.record().has(index) && !u.held, "%d is left: %+v", index, u)
	}
	return reason
}

func TestLargestRecordOfAnArray(t *testing.T) {
	// Failed indexes alternate with triples of successful ones, which is the longest text for each gap.
	var succeeded, failed []int
	for gap := range maxParallelism + maxFailedIndexes {
		index := maxCompletions - 1 - 4*gap
		succeeded, failed = append(succeeded, index-1, index-2, index-3), append(failed, index)
	}
	require.Less(t, len(indexes.Of(succeeded...).String())+len(indexes.Of(failed...).String()), 450_000)
}
