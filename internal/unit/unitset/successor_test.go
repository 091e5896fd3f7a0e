package unitset

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// successorCase is a rollout from the template "old" to "new" on the agents a and b. Their old units are named after them.
type successorCase struct {
	// units has traits by the name of a unit. "a+" is the successor of a, and any other name is an updated unit without an agent.
	units  map[string]string
	change func(*snapshot)

	create, remove string // a creation is a template, and "+a" if it replaces a
	message        string
}

var successorEpoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func secondsAgo(n int32) *metav1.Time { return new(metav1.NewTime(successorEpoch.Add(-seconds(n)))) }

// successorTraits change an available old unit, or a successor that has just been bound.
var successorTraits = map[string]func(*member){
	"busy":     func(m *member) { m.busy = true },
	"unready":  func(m *member) { m.status.Ready = false },
	"deleted":  func(m *member) { m.deleted, m.status.Phase = true, agent.Stopping },
	"ended":    func(m *member) { m.status.Phase, m.status.EndedAt = agent.Failed, secondsAgo(5) },
	"plain":    func(m *member) { m.site = machine{} },
	"offline":  func(m *member) { m.site.online, m.site.open = false, false },
	"cordoned": func(m *member) { m.site.open = false },
	"leaving":  func(m *member) { m.departure, m.site.open = leaves, false },
	"prepared": func(m *member) { m.status.Keelson.Prepared = true },
	"released": func(m *member) { m.status.Keelson.Predecessor = "" },
	"stale":    func(m *member) { m.hash = "between" },
	"slow":     func(m *member) { m.status.Reason, m.status.Message = "Preparing", "downloading" },
	"failing":  func(m *member) { m.status.Reason, m.status.Message = "PrepareFailed", "no route" },
	"backs-off": func(m *member) {
		m.status.Phase, m.status.EndedAt, m.status.Message = agent.Failed, secondsAgo(1), "no route"
	},
	"queued":   func(m *member) { *m.status = agent.UnitStatus{Phase: agent.Waiting, QueuedAt: secondsAgo(1)} },
	"unplaced": func(m *member) { *m.status = agent.UnitStatus{Phase: agent.Waiting, QueuedAt: secondsAgo(6)} },
	"retries":  func(m *member) { m.status.Keelson = &agent.ExtendedStatus{RetryAt: secondsAgo(-300)} },

	"asleep": func(m *member) {
		m.status = &agent.UnitStatus{Phase: agent.Waiting, Keelson: &agent.ExtendedStatus{Asleep: true, Sleeps: 1}}
	},
	"waking": func(m *member) {
		m.status.Phase, m.status.Ready, m.status.StartedAt, m.status.QueuedAt = agent.Bound, false, nil, secondsAgo(2)
		m.status.Keelson = &agent.ExtendedStatus{Sleeps: 1, LastStop: &agent.Stop{Reason: unitstate.ReasonAsleep}}
	},
	"stopsToSleep": func(m *member) { m.status.Ready, m.status.Reason = false, unitstate.ReasonStoppingToSleep },

	"unbound": func(m *member) { m.status.Phase, m.status.Agent = agent.Waiting, "" },
	"running": func(m *member) { m.status.Phase = agent.Running },
	"ready":   func(m *member) { m.status.Ready, m.status.AvailableAt = true, secondsAgo(1) },
}

func (c *successorCase) snapshot(perAgent bool) *snapshot {
	s := &snapshot{set: &set{}, now: successorEpoch, started: successorEpoch.Add(-time.Hour)}
	before, after := template{Spec: json.RawMessage(`1`)}, template{Spec: json.RawMessage(`2`)}
	s.set.Spec.Template, s.set.Spec.PerAgent = after, perAgent
	s.set.Spec.MaxSurge, s.set.Spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromInt32(1))
	s.set.Status = status{Revision: 2, StableRevision: 1, Progress: &agent.Progress{}}
	s.set.Status.History = []revision{{Number: 1, Hash: "old", Template: before}, {Number: 2, Hash: "new", Template: after}}
	if !perAgent {
		s.set.Spec.Replicas = new(int32(2))
	}
	units := map[string]string{"a": "", "b": ""}
	maps.Copy(units, c.units)
	for _, name := range slices.Sorted(maps.Keys(units)) {
		on, isSuccessor := strings.CutSuffix(name, "+")
		m := &member{unit: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}}, hash: "new"}
		if isSuccessor {
			m.replaces = agentapi.Predecessor{Agent: on, UID: types.UID(on)}
			m.status = &agent.UnitStatus{Phase: agent.Bound, Agent: on, Keelson: &agent.ExtendedStatus{Predecessor: types.UID(on)}}
		} else if m.status = (&agent.UnitStatus{Phase: agent.Waiting}); len(name) == 1 {
			m.hash, m.site = "old", machine{name: on, matches: true, online: true, open: true}
			m.status = &agent.UnitStatus{Phase: agent.Running, Agent: on, Ready: true, Starts: 1, StartedAt: secondsAgo(900)}
		}
		if perAgent {
			m.agent = on
		}
		if perAgent && m.hash == "old" {
			s.machines = append(s.machines, m.site)
		}
		for trait := range strings.FieldsSeq(units[name]) {
			successorTraits[trait](m)
		}
		s.members = append(s.members, m)
	}
	if c.change != nil {
		c.change(s)
	}
	return s
}

// classifyAndDecide plans a snapshot whose members were not built by memberOf.
func classifyAndDecide(s *snapshot) *plan {
	for _, m := range s.members {
		m.class = classOf(m)
	}
	return decide(s)
}

func (c *successorCase) check(t *testing.T, perAgent bool) {
	p := classifyAndDecide(c.snapshot(perAgent))
	var created, removed []string
	for _, creation := range p.creations {
		created = append(created, strings.TrimSuffix(creation.revision.Hash+"+"+string(creation.replaces.UID), "+"))
	}
	for _, m := range p.removals {
		removed = append(removed, m.unit.GetName())
	}
	require.ElementsMatch(t, strings.Fields(c.create), created, "created")
	require.ElementsMatch(t, strings.Fields(c.remove), removed, "removed")
	require.Contains(t, meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing).Message, c.message)
}

func withCondition(name, reason string, age int32) func(*snapshot) {
	return func(s *snapshot) {
		s.set.Status.Conditions = []metav1.Condition{{Type: name, Reason: reason, LastTransitionTime: *secondsAgo(age)}}
	}
}

func TestPlanWithSuccessors(t *testing.T) {
	type units = map[string]string
	pause := func(s *snapshot) { s.set.Spec.Paused = true }
	exceed := withCondition(agentapi.Progressing, agentapi.DeadlineExceeded, 60)
	needAll := func(s *snapshot) { s.set.Spec.MinAvailable = new(intstr.FromInt32(2)) }
	twoAtOnce := func(s *snapshot) { s.set.Spec.MaxUnavailable = new(intstr.FromInt32(2)) }
	rollBack := func(s *snapshot) { s.set.Spec.Template = s.set.Status.History[0].Template }
	failOver := func(s *snapshot) { s.started = s.now }
	for name, c := range map[string]successorCase{
		"the successor comes first":       {create: "new+a"},
		"as many as could be stopped":     {change: twoAtOnce, create: "new+a new+b"},
		"an agent that does not prepare":  {units: units{"a": "plain"}, remove: "a"},
		"a busy unit gets none":           {units: units{"a": "busy"}, create: "new+b"},
		"the budget allows no stop":       {change: needAll},
		"what has begun comes first":      {units: units{"b+": "slow"}, message: "1 being prepared, 2 old; b+ is being prepared on b: down"},
		"prepared":                        {units: units{"a+": "", "b+": "prepared"}, remove: "b"},
		"prepared, and now busy":          {units: units{"a": "busy", "a+": "prepared"}, create: "new+b", message: "1 prepared"},
		"prepared, and now needed":        {units: units{"a+": "prepared"}, change: needAll},
		"prepared, and now offline":       {units: units{"a": "offline", "a+": "prepared"}},
		"prepared, and now cordoned":      {units: units{"a": "cordoned", "a+": "prepared"}, remove: "a"},
		"prepared, and paused":            {units: units{"a+": "prepared"}, change: pause},
		"the predecessor stops":           {units: units{"a": "deleted", "a+": "prepared"}},
		"it stops, and the set is paused": {units: units{"a": "deleted", "a+": "prepared"}, change: pause},
		"the predecessor has ended":       {units: units{"a": "ended", "a+": "released slow"}},
		"the predecessor sleeps":          {units: units{"a": "asleep", "a+": "released slow"}, remove: "a"},
		"failing":                         {units: units{"a+": "failing"}, message: "1 failed, 2 old; a+ failed on a: no route"},
		"failing, and unready":            {units: units{"a": "unready", "a+": "failing"}},
		"failing past the deadline":       {units: units{"a+": "failing"}, change: exceed, message: "a+ failed on a: no route"},
		"failing without a predecessor":   {units: units{"a": "ended", "a+": "released failing"}, change: exceed, create: "old", remove: "a+"},
		"failed, and in its back-off":     {units: units{"a+": "backs-off"}, message: "a+ failed on a: no route"},
		"failed, and past its back-off":   {units: units{"a+": "ended"}, create: "new+a"},
		"in the back-off of a retry":      {units: units{"a+": "unplaced retries"}},
		"not placed yet":                  {units: units{"a+": "queued"}},
		"not placed in time":              {units: units{"a+": "unplaced"}, remove: "a"},
		"not placed during an outage":     {units: units{"a+": "unplaced"}, change: failOver},
		"not placed, and no predecessor":  {units: units{"a": "deleted", "a+": "unplaced"}, remove: "a+"},
		"not placed on an offline agent":  {units: units{"a": "offline", "a+": "unplaced"}, remove: "a+"},
		"just rejected by the API":        {change: withCondition(agentapi.ReplicaFailure, "FailedWrite", 1), create: "new+a"},
		"rejected for long":               {change: withCondition(agentapi.ReplicaFailure, "FailedWrite", 6), remove: "a"},
		"rolled back":                     {units: units{"a+": "prepared"}, change: rollBack, remove: "a+"},
		"a further template":              {units: units{"a+": "prepared stale"}, create: "new+a", remove: "a+"},
		"the agent leaves":                {units: units{"a": "leaving", "a+": "slow"}, remove: "a a+"},
	} {
		t.Run(name+"/replicas", func(t *testing.T) { c.check(t, false) })
		t.Run(name+"/perAgent", func(t *testing.T) { c.check(t, true) })
	}
}

func TestPlanOfReplicasWithSuccessors(t *testing.T) {
	type units = map[string]string
	surge := func(s *snapshot) { s.set.Spec.MaxSurge = new(intstr.FromInt32(1)) }
	scale := func(n int32) func(*snapshot) { return func(s *snapshot) { s.set.Spec.Replicas = &n } }
	for name, c := range map[string]successorCase{
		"a surge comes first":      {change: surge, create: "new"},
		"the surge may be placed":  {units: units{"extra": "queued"}, change: surge},
		"the fleet is full":        {units: units{"extra": "unplaced"}, change: surge, create: "new+a"},
		"full, and being prepared": {units: units{"extra": "unplaced", "b+": ""}, change: surge},
		"full, and prepared":       {units: units{"extra": "unplaced", "b+": "prepared"}, change: surge, remove: "b"},
		"an unready unit gets one": {units: units{"b": "unready"}, create: "new+b"},
		"another is unready":       {units: units{"a+": "prepared", "b": "unready"}, create: "new+b"},
		"a cordoned agent":         {units: units{"a": "cordoned"}, remove: "a"},
		"scaled up":                {units: units{"a+": ""}, change: scale(3), create: "new"},
		"scaled down":              {units: units{"a+": ""}, change: scale(1), create: "new+b", remove: "a"},
		"scaled to zero":           {units: units{"a+": ""}, change: scale(0), remove: "a b"},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, false) })
	}
}

func TestPlanPerAgentWithAnUnreadyUnit(t *testing.T) {
	type units = map[string]string
	downFor := func(n int32) func(*snapshot) {
		return func(s *snapshot) { s.set.Status.UnavailableSince = map[string]metav1.Time{"b": *secondsAgo(n)} }
	}
	for name, c := range map[string]successorCase{
		"it may recover":         {units: units{"b": "unready"}, change: downFor(59)},
		"it takes up the limit":  {units: units{"a+": "prepared", "b": "unready"}},
		"all may recover":        {units: units{"a": "unready", "b": "unready"}, create: "new+a"},
		"it is broken":           {units: units{"b": "unready"}, change: downFor(60), create: "new+b"},
		"it takes up no limit":   {units: units{"b": "unready", "c": ""}, change: downFor(60), create: "new+a"},
		"it has recovered":       {change: downFor(60), create: "new+a"},
		"the clock was set back": {units: units{"b": "unready"}, change: downFor(-3600)},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, true) })
	}
}

func TestSuccessorsAreCountedOnlyAsReplicas(t *testing.T) {
	for _, perAgent := range []bool{false, true} {
		c := successorCase{units: map[string]string{"a+": "prepared"}}
		s := classifyAndDecide(c.snapshot(perAgent)).status
		require.Equal(t, []int32{2, 3, 0, 2}, []int32{s.DesiredReplicas, s.Replicas, s.UpdatedReplicas, s.AvailableReplicas})
	}
}
