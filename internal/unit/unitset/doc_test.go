package unitset

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// matchesIn returns the first group of each match of a pattern in a file.
func matchesIn(t *testing.T, file, pattern string) (all []string) {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, match := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(string(text), -1) {
		all = append(all, match[1])
	}
	return all
}

func TestThePagesListTheWaitsInOrder(t *testing.T) {
	var names []string
	for _, w := range waits {
		names = append(names, w.name)
	}
	require.Equal(t, names, matchesIn(t, "doc.go", `^//  \d+\. ((?:\w+ ){0,5}\w+): `))
	require.Equal(t, names, matchesIn(t, "../../../docs/sets.md", `^\| \d+\. ([\w ]+) \|`))
}

func TestTheManualListsTheWaitsThatAreNoProblem(t *testing.T) {
	listed := matchesIn(t, "../../../docs/problems.md", "`(WaitingFor\\w+)`")
	for _, w := range waits {
		_, isUnderWay := UnderWay(w.reason)
		require.Equal(t, slices.Contains(listed, w.reason), isUnderWay, w.name)
	}
}

// marksIn returns the columns that have an x in a row of a table of the package comment, as a word of 0 and 1.
func marksIn(t *testing.T, row string, columns ...int) (marks string) {
	rows := matchesIn(t, "doc.go", `^//\t(`+row+` .*)`)
	require.Len(t, rows, 1, row)
	for _, at := range columns {
		marks += bit(rows[0][at] == 'x' && rows[0][at-1] == ' ')
	}
	return marks
}

func bit(set bool) string { return map[bool]string{false: "0", true: "1"}[set] }

func TestThePackageCommentHasTheTables(t *testing.T) {
	const constant = `^\t(\w+)(?: \w+ = iota.*)?$`

	names := matchesIn(t, "class.go", constant)
	require.Len(t, names, len(classes))
	for c, row := range classes {
		want := bit(row.active) + bit(row.ready) + bit(class(c) == available) + bit(row.budget) + bit(row.works)
		require.Equal(t, want, marksIn(t, names[c], 19, 26, 34, 42, 49), names[c])
	}

	for i, name := range matchesIn(t, "removal.go", `^\t(for\w+)(?: \w+ = iota.*)?$`) {
		var want string
		for _, p := range []protection{ifBusy, ifBudgetNeedsIt, ifReturning, ifRetained} {
			want += bit(removalRules[i+1].spares&p != 0)
		}
		require.Equal(t, want, marksIn(t, name, 18, 24, 33, 42), name)
		require.NotEmpty(t, removalRules[i+1].text, name)
	}
}

// situation is a set in a rollout from the template "old" to "new". Each unit is available on an agent of its own, apart from its traits.
type situation struct {
	limits string   // replicas, maxSurge, maxUnavailable and minAvailable; "-" omits one, and without replicas the set is perAgent
	units  []string // a template, and traits
	change func(*snapshot)

	create  string // templates
	remove  map[string]removalReason
	reason  string
	message string
}

var situationTraits = map[string]func(*snapshot, *member){
	"lost": func(s *snapshot, m *member) {
		m.status.AgentLost, s.health[m.status.Agent] = true, absent
		s.machines[len(s.machines)-1] = machine{name: m.status.Agent, matches: true}
	},
	"broken": func(s *snapshot, m *member) {
		m.status.Ready, s.set.Status.UnavailableSince = false, map[string]metav1.Time{m.agent: *secondsAgo(300)}
	},
	"stranded": func(_ *snapshot, m *member) {
		successorTraits["asleep"](m)
		m.status.AgentLost = true
	},
	"on-a0": func(s *snapshot, m *member) {
		m.agent, m.status.Agent, s.machines = "a0", "a0", s.machines[:len(s.machines)-1]
	},
}

func (c *situation) snapshot() *snapshot {
	s := (&successorCase{}).snapshot(false)
	s.members, s.health = nil, map[string]health{}
	s.set.Name, s.set.Status.History[1].StartedAt = "u", secondsAgo(500)

	var limits [4]*intstr.IntOrString
	for i, text := range strings.Fields(c.limits) {
		if text != "-" {
			limits[i] = new(intstr.Parse(text))
		}
	}
	spec := &s.set.Spec
	spec.Replicas, spec.PerAgent = nil, limits[0] == nil
	spec.MaxSurge, spec.MaxUnavailable, spec.MinAvailable = limits[1], limits[2], limits[3]
	if !spec.PerAgent {
		spec.Replicas = &limits[0].IntVal
	}

	for i, unit := range c.units {
		words, host := strings.Fields(unit), fmt.Sprint("a", i)
		metadata := metav1.ObjectMeta{Name: memberName(s.set, i), CreationTimestamp: *secondsAgo(400)}
		m := &member{
			unit: &metav1.PartialObjectMetadata{ObjectMeta: metadata}, hash: words[0],
			status: &agent.UnitStatus{Phase: agent.Running, Agent: host, Ready: true, Starts: 1, StartedAt: secondsAgo(400)},
		}
		if spec.PerAgent {
			m.agent = host
		}
		s.members, s.machines = append(s.members, m), append(s.machines, machine{name: host, matches: true, online: true, open: true})
		for _, trait := range words[1:] {
			if change := situationTraits[trait]; change != nil {
				change(s, m)
			} else {
				successorTraits[trait](m)
			}
		}
	}

	if !spec.PerAgent {
		s.machines = nil
	}
	if c.change != nil {
		c.change(s)
	}
	return s
}

// TestSituations has examples of what the package comment says.
func TestSituations(t *testing.T) {
	type removals = map[string]removalReason
	old := func(n int, others ...string) []string { return append(slices.Repeat([]string{"old"}, n), others...) }
	pausedAndWorse := func(s *snapshot) {
		s.set.Spec.Paused = true
		s.set.Status.Conditions = []metav1.Condition{
			{Type: agentapi.TemplateAccepted, Status: metav1.ConditionFalse, Reason: agentapi.Worse, Message: "revision 2: it fails"},
		}
	}
	ordered := func(s *snapshot) { s.set.Spec.Ordered, s.set.Status.InitializedReplicas = true, 3 }
	sleeping := func(s *snapshot) { s.createsAsleep = true }

	for name, c := range map[string]situation{
		"a surge comes first": {limits: "3 1 1 2", units: old(3), create: "new"},
		"an old unit goes once its successor is available": {
			limits: "3 1 1 2", units: old(3, "new"), remove: removals{"u-0": forRollout},
		},
		"the budget holds a rollout without a surge": {limits: "3 0 1 3", units: old(3), message: "minAvailable is 3"},
		"scaling down passes over the budget, but not over busy units": {
			limits: "1 1 0 4", units: old(2, "old busy", "old busy"), change: withoutRollout,
			remove: removals{"u-0": forSurplus, "u-1": forSurplus}, reason: agentapi.RollingOut,
		},
		"a casualty halts a rollout": {
			limits: "4 1 1 2", units: old(3, "new lost"), message: "the agent a3 has failed since it got this template",
		},
		"a paused set goes back from a worse template": {
			limits: "4 1 0 4", units: old(3, "new"), change: pausedAndWorse, create: "old", reason: agentapi.DeadlineExceeded,
		},
		"and removes its unit once the stable one is available": {
			limits: "4 1 0 4", units: old(4, "new"), change: pausedAndWorse, remove: removals{"u-4": forRollback},
			reason: agentapi.DeadlineExceeded,
		},
		"the budget holds a drain without capacity": {
			limits: "2 1 - 2", units: old(1, "old leaving", "old unplaced"), change: withoutRollout,
			reason: agentapi.RolloutComplete, message: "u-2 waits for an agent",
		},
		"a broken agent does not hold up the trial on another": {
			limits: "- 0 1 0", units: []string{"old lost", "old broken", "old", "old"}, remove: removals{"u-2": forRollout},
		},
		"and is replaced beside another once the template works": {
			limits: "- 0 1 0", units: []string{"old broken", "old", "new"}, remove: removals{"u-0": forRollout, "u-1": forRollout},
		},
		"the last unit that works is not the one to try it": {
			limits: "- 0 1 0", units: []string{"old", "old broken"}, remove: removals{"u-1": forRollout}, message: "too many units are down",
		},
		"a stranded member holds an ordered set": {
			limits: "3 - - 2", units: []string{"old stranded", "old", "old"}, change: ordered,
			reason: agentapi.WaitingForAgents, message: "u-2 stays while the agent of u-0 is offline",
		},
		"sleepers wait for the awake unit": {limits: "3 1 0 0", units: old(1, "old asleep", "old asleep"), change: sleeping, create: "new"},
		"which goes before them": {
			limits: "3 1 0 0", units: old(1, "old asleep", "old asleep", "new"), change: sleeping, remove: removals{"u-0": forRollout},
		},
		"a busy unit stays beside its successor": {
			limits: "- 1 0 2", units: []string{"old busy", "new on-a0", "new"}, reason: agentapi.WaitingForBusy,
		},
		"until it is idle": {limits: "- 1 0 2", units: []string{"old", "new on-a0", "new"}, remove: removals{"u-0": forSuccessor}},
	} {
		t.Run(name, func(t *testing.T) {
			p := classifyAndDecide(c.snapshot())
			var created []string
			for _, creation := range p.creations {
				created = append(created, creation.revision.Hash)
			}
			require.ElementsMatch(t, strings.Fields(c.create), created)

			require.Len(t, p.removals, len(c.remove))
			for _, m := range p.removals {
				require.Equal(t, c.remove[m.name()], m.removal, m.name())
			}

			progressing := meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing)
			require.Equal(t, cmp.Or(c.reason, agentapi.RollingOut), progressing.Reason)
			require.Contains(t, progressing.Message, c.message)
		})
	}
}

func BenchmarkPlan(b *testing.B) {
	for name, updated := range map[string]int{"stable": 0, "rolling": 2500} {
		units := slices.Concat(slices.Repeat([]string{"old"}, 5000-updated), slices.Repeat([]string{"new"}, updated))
		c := situation{limits: "5000 - - -", units: units}
		if updated == 0 {
			c.change = withoutRollout
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				s := c.snapshot()
				b.StartTimer()
				classifyAndDecide(s)
			}
		})
	}
}
