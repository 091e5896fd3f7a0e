package store_test

import (
	"cmp"
	"flag"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store/internal/mutant"
)

var allBugs = flag.Bool("bugs", false, "put back all known bugs, instead of those that are caught soonest")

// knownBugs are the edits that inject bugs into the store.
var knownBugs = []mutant.Edit{
	{"readindex.go", "m.confirm(ctx, term, asker, known)", "m.confirmSomehow(ctx, term, asker, known)"},
	{"readindex.go", `		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
`, `		if s.Suffrage == raft.Voter {
			voters++
		} else if !bug("a member without a vote counts in the round") {
			continue
		}
`},
	{"membermonitor.go", "	if s.Suffrage != raft.Voter {", `	if s.Suffrage != raft.Voter && !bug("a member without a vote counts in the round") && !bug("no promotion") {`},
	{"readindex.go", "	running bool\n", "	running bool\n	late    *round // the one under way\n"},
	{"readindex.go", "	m.rounds.running = true\n", `	if bug("a read joins the round under way") && m.rounds.late != nil {
		r, m.rounds.next = m.rounds.late, nil
	}
	m.rounds.running = true
`},
	{"readindex.go", "m.rounds.running = r != nil", "m.rounds.running, m.rounds.late = r != nil, r"},
	{"member.go", "	for m.raft.State() == raft.Leader && m.failure() == nil {\n", `	if bug("reads before the term's first commit") {
		m.leaderTerm.Store(term)
		linger(true)
	}
	for m.raft.State() == raft.Leader && m.failure() == nil {
`},
	{"readindex.go", "	committed := m.raft.CommitIndex()\n", `	committed := m.raft.CommitIndex()
	if bug("a leader's reads don't wait for its commits") {
		committed = 0
	}
`},
	{"fsm.go", "	if m.moving != nil {\n", `	if bug("a leader's reads don't wait for its commits") {
		dawdle()
	}
	if m.moving != nil {
`},
	{"fsm.go", "	m.show()\n	m.index.Store(last)\n", `	if bug("stale read from a view published late") {
		m.index.Store(last)
		linger(true)
	}
	m.show()
	m.index.Store(last)
`},
	{"fsm.go", "{ m.store.publish(m.state) }", `{
	if bug("acknowledged before it is visible") {
		m.tell()
		linger(len(m.mine) > 0)
	}
	m.store.publish(m.state)
}`},
	{"state.go", "!st.admit(cmd) {", `!st.admit(cmd) && !bug("apply twice") {`},
	{"session.go", "st.applied%sessionSweep != 0 {", `st.applied%sessionSweep != 0 && !bug("session forgotten too early") {`},
	{"session.go", "st.applied-s.used > sessionLife {", `st.applied-s.used > sessionLife || bug("session forgotten too early") && st.applied-s.used > 4 {`},
	{"fsm.go", "&machineSnapshot{m.state.snapshot(), m.state.sharedSessions(), m.halt, m.store.metrics, m.persisting}", "m.spoil(&machineSnapshot{m.state.snapshot(), m.state.sharedSessions(), m.halt, m.store.metrics, m.persisting})"},
	{"fsm.go", "	if err = s.failure(); err == nil {\n", "	if err = s.failure(); err == nil {\n		s.renew()\n"},
	{"publish.go", "st.compacted > before.revision+1 {", `st.compacted > before.revision+1 && !bug("restore keeps old watchers") {`},
	{"state.go", "rec.renewals != cmd.renewals || cmd.term != term {", `(rec.renewals != cmd.renewals || cmd.term != term) && !bug("lease revoked by an old leader") {`},
	{"member.go", "				m.store.leaseKeeper.reset(", `				if !bug("lease time not reset on a new leader") {
					m.store.leaseKeeper.reset(m.store.current.Load().leases)
				}
				_ = (`},
	{"state.go", "		if prev != nil {\n			st.detach(", `		if prev != nil && !bug("key dies with the lease it had before") {
			st.detach(`},
	{"watcher.go", "		w.cursor, err = logOf(s).Open(from, ", `
		if bug("off by one in watch resume") && req.Revision > 0 {
			from++
		}
		w.cursor, err = logOf(s).Open(from, `},
	{"watcher.go", "	w.store.metrics.gave(len(batch.Events))\n	return batch\n", "	w.store.metrics.gave(len(batch.Events))\n	return w.spoil(batch)\n"},
	{"watcher.go", "	closed atomic.Bool\n", "	closed atomic.Bool\n	rest   []Event // of the batch before\n"},
	{"watcher.go", "		events, revision, err := read()\n", `		if len(w.rest) > 0 {
			return w.split(WatchBatch{}), nil
		}
		events, revision, err := read()
`},
	{"state.go", "	if holds.Tombstone() && ", `	if (holds.Tombstone() || bug("compaction drops a visible version")) && `},
	{"store.go", "	return v.rangeAt(&req), nil\n", `	res := v.rangeAt(&req)
	if bug("count stops at the limit") && req.Limit > 0 {
		res.Count = min(res.Count, req.Limit)
	}
	return res, nil
`},
	{"state.go", "prev.Created(), prev.Number()+1\n		}", `prev.Created(), prev.Number()+1
		} else if last != nil && bug("create revision survives a deletion") {
			kv.CreateRevision = last.AppendAfter(nil, nil)[0].Revision()
		}`},
}

// The bugs of disks are implemented by SimDisk.
const (
	bugSkipsSync   = "a sync is dropped"
	bugForgetsVote = "vote not persisted"
)

// simBug is a known bug and the test that catches it: random schedules, or a scene if it needs rare timing.
type simBug struct {
	bug     string
	soon    bool // the first few schedules catch it, or the scene is short
	scene   func(t *testing.T) (wrong string)
	without string // the bug with which the scene finds nothing; empty means none
}

// noPromotion is not a bug: learners are never promoted.
const noPromotion = "no promotion"

var simBugs = []simBug{
	{bug: "VerifyLeader for reads", soon: true, scene: sceneRead},
	{bug: "reads without a round", soon: true, scene: sceneRead},
	{bug: "reads without a round"},
	{bug: "a member without a vote counts in the round", scene: sceneNonVoters, without: noPromotion},
	{bug: "a read joins the round under way"},
	{bug: "reads before the term's first commit"},
	{bug: "a leader's reads don't wait for its commits"},
	{bug: "stale read from a view published late"},
	{bug: "acknowledged before it is visible"},
	{bug: "apply twice", soon: true},
	{bug: "session forgotten too early"},
	{bug: "sessions not in the snapshot", soon: true, scene: sceneSnapshot},
	{bug: "snapshot newer than its index"},
	{bug: "snapshot without tombstones"},
	{bug: "restore keeps old watchers"},
	{bug: "lease revoked by an old leader", soon: true, scene: sceneLease},
	{bug: "lease time not reset on a new leader", scene: sceneFullTime},
	{bug: "key dies with the lease it had before"},
	{bug: "off by one in watch resume", soon: true},
	{bug: "bookmark ahead of events", soon: true},
	{bug: "watch splits a transaction"},
	{bug: "compaction drops a visible version"},
	{bug: "count stops at the limit"},
	{bug: "create revision survives a deletion"},
	{bug: bugSkipsSync},
	{bug: bugForgetsVote},
}

func TestKnownBugsApply(t *testing.T) {
	mutant.Overlay(t, testenv.OverlayDir(t), "testdata/bugs", knownBugs)
}

// TestSimulationCatches reintroduces known bugs, one at a time, and runs schedules until one of them detects the bug.
func TestSimulationCatches(t *testing.T) {
	testenv.Long(t)
	const wrong, enough = "the bug shows: ", 100
	var tests mutant.Tests
	if mutant.Bug() == "" {
		tests = mutant.Build(t, "testdata/bugs", knownBugs)
	}
	t.Run("bug", func(t *testing.T) {
		for _, b := range simBugs {
			if !*allBugs && !b.soon {
				continue
			}
			t.Run(strings.ReplaceAll(b.bug, " ", "_"), func(t *testing.T) {
				switch {
				case mutant.Bug() == "":
					t.Parallel()
					if b.scene != nil {
						require.Empty(t, tests.Run(t, cmp.Or(b.without, mutant.None), wrong, "-bugs"), "without the bug")
					}
					found := tests.Run(t, b.bug, wrong, "-bugs")
					require.NotEmpty(t, found, "%d schedules, or the scene, did not show it", enough)
					t.Log(strings.SplitN(found, "\n", 2)[0])
				case b.scene != nil:
					if found := b.scene(t); found != "" {
						t.Fatal(wrong + found)
					}
				default:
					for seed := uint64(1); seed <= enough; seed++ {
						if sim := simulate(t, seed); len(sim.problems) > 0 {
							t.Fatalf("%sschedule %d: %s", wrong, seed, simCheck(sim.problems[0]))
						}
					}
				}
			})
		}
	})
}

// simCheck returns the kind of a problem.
func simCheck(problem string) string {
	for _, kind := range []struct{ part, check string }{
		{"history is not linearizable", "porcupine"},
		{"not linearizable: ", "order of revisions against real time"},
		{"revision is in the future", "a revision that was told is there"},
		{"and then reads at", "a member reads what it has acknowledged"},
		{"is lost", "acknowledged writes are there"},
		{"applied twice", "no write twice"},
		{"applied 2", "no write twice"},
		{"came, and", "watch: no gap, no repeat"},
		{"another has seen", "watch: all watchers see the same"},
		{"is told that it has seen", "watch: bookmark not ahead"},
		{"with a bookmark of", "watch: bookmark not ahead"},
		{"should have seen", "watch of a key against all events"},
		{"early", "leases not before their time"},
		{"has no lease since", "keys outlive a lease they left"},
		{"its lease", "leases end"},
		{"members differ", "equal hashes and sizes"},
		{"diverged", "equal hashes, compared by the members"},
		{"fell from", "terms never fall"},
		{"both lead", "one leader a term"},
		{"events:", "events against a naive model"},
		{"and the answer says", "ranges against a naive model"},
		{"before was", "previous versions against a naive model"},
		{"does not come back", "members come back"},
		{"open", "members open again"},
	} {
		if strings.Contains(problem, kind.part) {
			return kind.check
		}
	}
	return strings.SplitN(problem, "\n", 2)[0]
}
