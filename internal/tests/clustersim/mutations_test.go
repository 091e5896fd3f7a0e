package clustersim_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var runMutations = flag.Bool("mutations", false, "check that the simulation finds known bugs (compiles the cluster once for each)")

// mutation puts a fixed bug back, in a build with go test -overlay.
type mutation struct {
	name    string
	test    string // that must fail; empty means TestSimulation
	edits   []edit
	failure string // part of the failure that the simulation must report
}

// edit replaces text that occurs exactly once in a file of the module.
type edit struct{ file, old, new string }

var mutations = []mutation{
	{
		name:    "a full quota prevents a start",
		failure: "exceeded quota",
		edits: []edit{
			{"internal/plane/systemobjects/write.go", "if err == nil && !found {", "if err == nil {"},
			{"internal/plane/systemobjects/reconciler.go", `isNew && r.cfg.Store.Name() == "" && r.refused == nil`, "r.refused == nil"},
		},
	},
	{
		name:    "watches stay on a member without quorum",
		failure: "is not ready and deaf",
		edits: []edit{
			{"apiserver/quorum.go", `s.quorum.end(noQuorum(member, ""))`, ""},
			{"apiserver/client/https/failover.go", "if m.detached {", "if true {"},
		},
	},
	{
		name:    "the kubelet leaks the informers of deleted pods",
		failure: "kubelet.(*objects).open",
		edits: []edit{
			{"kubelet/worker.go", "defer k.objects.use(w.uid, nil)", ""},
			{"kubelet/objects.go", "if d.Terminating() || d.Over() {", "if false {"},
		},
	},
	{
		name:    "an agent ignores the expiry of its session",
		test:    "TestAgents",
		failure: notExclusive,
		edits:   []edit{{"agent/session.go", "a.cancel(errSessionExpired)", ""}},
	},
	{
		name:    "an Exclusive unit moves within its grace period",
		test:    "TestAgents",
		failure: notExclusive,
		edits:   []edit{{"internal/unit/agents/unitcontroller.go", "c.Fenced = left <= 0", "c.Fenced = true"}},
	},
	{
		name:    "Exclusive units start at once after a restore",
		test:    "TestAgents",
		failure: notExclusive,
		edits:   []edit{{"internal/unit/agents/epoch.go", "if r.awaitNamespaces(", "if false && r.awaitNamespaces("}},
	},
	{
		name:    "a restore revives a fence",
		test:    "TestAgents",
		failure: "the fence does not rise",
		edits:   []edit{{"internal/unit/agents/epoch.go", "r.evictExclusive(ctx, &last)", "ctx.Err()"}},
	},
	{
		name:    "a restore repeats jobs",
		test:    "TestData",
		failure: jobRepeated,
		edits:   []edit{{"internal/unit/agents/restores/results.go", "if k == nil || ", "if true || k == nil || "}},
	},
	{
		name:    "a timer takes a restored set back",
		test:    "TestData",
		failure: oldCodeRuns,
		edits:   []edit{{"internal/unit/agents/restores/orders.go", "case writer == nil || ", "case true || writer == nil || "}},
	},
	{
		name:    "a unit starts before its predecessor has stopped",
		test:    "TestAgents",
		failure: "is overcommitted",
		edits:   []edit{{"agent/lifecycle.go", "{admits, w.admission.awaitPredecessors},", ""}},
	},
	{
		name:    "a clone keeps running",
		test:    "TestMachines",
		failure: cloneExits,
		edits:   []edit{{"agent/clones.go", "case last.Outranks(", "case false && last.Outranks("}},
	},
	{
		name:    "a start does not name its process",
		test:    "TestMachines",
		failure: "exceeds MaxStarts",
		edits: []edit{
			{"agent/starter.go", "other := r.startedByOther(s)", "other := false && r.startedByOther(s)"},
			{"agent/starter.go", "if apierrors.IsConflict(err) { // after", "if false && apierrors.IsConflict(err) { // after"},
		},
	},
	{
		name:    "a successor inherits bindings",
		test:    "TestMachines",
		failure: inheritedBinding,
		edits:   []edit{{"internal/unit/agents/fleet/succession.go", "return fence <=", "return false && fence <="}},
	},
	{
		name:    "a broken agent keeps getting units",
		test:    "TestMachines",
		failure: queueSucceeds,
		edits:   []edit{{"internal/unit/agents/avoidance/plugins.go", "; barred != nil {", "; false && barred != nil {"}},
	},
	{
		name:    "an agent ignores its full disk",
		test:    "TestMachines",
		failure: diskIsReported,
		edits:   []edit{{"agent/disk.go", "case s.bytes > 0 &&", "case false && s.bytes > 0 &&"}},
	},
	{
		name:    "an expired certificate is not replaced",
		test:    "TestMachines",
		failure: fleetHeals,
		edits:   []edit{{"internal/node/nodebootstrap/recovery.go", "if reachable {", "if reachable && (false || id.own.Valid()) {"}},
	},
	{
		name:    "certificates go by a wrong clock",
		test:    "TestMachines",
		failure: renewedInTime,
		edits:   []edit{{"internal/node/nodebootstrap/clock.go", "; r != nil {", "; false && r != nil {"}},
	},
	{
		name:    "a drain ends with the agent's object",
		test:    "TestMachines",
		failure: drainStays,
		edits:   []edit{{"internal/unit/agents/evacuation.go", "if err == nil {", "if false && err == nil {"}},
	},
	{
		name:    "a set stops a unit before its successor is available",
		test:    "TestMachines",
		failure: tooFewAvailable,
		edits:   []edit{{"internal/unit/unitset/handover.go", "case h.limits.Surge == 0 ||", "case true || h.limits.Surge == 0 ||"}},
	},
	{
		name:    "a drain goes only by minAvailable",
		test:    "TestMachines",
		failure: tooFewAvailable,
		edits:   []edit{{"internal/unit/unitset/handover.go", "case surplus:", "case surplus, drained:"}},
	},
	{
		name:    "units that are stopping do not count as surge",
		test:    "TestMachines",
		failure: surgeExceeded,
		edits:   []edit{{"internal/unit/unitset/replicas.go", "|| m.class == terminating", "|| false"}},
	},
	{
		name:    "an outage counts as a loss of data",
		test:    "TestData",
		failure: startsEmpty,
		edits:   []edit{{"internal/unit/agents/lastingdata/loss.go", "heard := r.monitor.Trusted()", "heard := true"}},
	},
	{
		name:    "members give up their data together",
		test:    "TestData",
		failure: twoStartEmpty,
		edits:   []edit{{"internal/unit/agents/lastingdata/loss.go", "if theirs.Recovering {", "if false {"}},
	},
	{
		name:    "a restore removes the data of units that the backup lacks",
		test:    "TestData",
		failure: dataVanished,
		edits:   []edit{{"internal/unit/agents/lastingdata/collection.go", " && record.Existed;", ";"}},
	},
	{
		name:    "a restore revives data that was given up",
		test:    "TestData",
		failure: outdatedData,
		edits:   []edit{{"internal/unit/agents/lastingdata/reports.go", "Stray: !adopts", "Stray: true"}},
	},
	{
		name:    "a member starts while its earlier unit is stopping",
		test:    "TestData",
		failure: sharedData,
		edits:   []edit{{"agent/datadir.go", "\td.store.awaitEarlierUsers(d, d.directory)", ""}},
	},
	{
		name:    "the source of a move does not surrender",
		test:    "TestTransfers",
		failure: wrongCopy,
		edits:   []edit{{"agent/datasurrender.go", "surrenderedPrefix + strconv.FormatInt(to, 10)", "f.name"}},
	},
	{
		name:    "a unit starts empty beside the data that a restore has left",
		test:    "TestTransfers",
		failure: startsEmpty,
		edits:   []edit{{"internal/unit/agents/lastingdata/unowned.go", "return !goesWithUnit", "return false && !goesWithUnit"}},
	},
	{
		name:    "a set that is created again starts empty",
		test:    "TestDataOrders",
		failure: startsEmpty,
		edits:   []edit{{"internal/unit/agents/lastingdata/unowned.go", `r.Existed && r.SetName() == ""`, "r.Existed"}},
	},
	{
		name:    "a leader behind a firewall keeps leading",
		test:    "TestOperations",
		failure: noHandover,
		edits:   []edit{{"store/handover.go", "len(e.voters.unreachableFrom(name)) >= 2", "false"}},
	},
	{
		name:    "members that have all moved ignore Join.Servers",
		test:    "TestOperations",
		failure: membersAgree,
		edits:   []edit{{"store/discovery.go", `guesses[addr] = ""`, "_ = addr"}},
	},
	{
		name:    "two restores share revisions",
		test:    "TestOperations",
		failure: staleInformer,
		edits:   []edit{{"store/revisionjump.go", "least + rand.Int64N(blindSpread)", "least"}},
	},
	{
		name:    "only the caller checks a removal",
		test:    "TestOperations",
		failure: noQuorum,
		edits:   []edit{{"store/changecheck.go", "; fit < quorum {", "; false {"}},
	},
}

// TestMutations always checks that the edits still apply. With -mutations, it checks that the simulation finds each bug.
func TestMutations(t *testing.T) {
	var all mutation
	for _, m := range mutations {
		all.edits = append(all.edits, m.edits...)
	}
	all.overlay(t, testenv.OverlayDir(t))
	if !*runMutations {
		return
	}

	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			overlay := m.overlay(t, t.TempDir())
			binary := filepath.Join(t.TempDir(), "simulation.test")
			out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, ".").CombinedOutput()
			require.NoError(t, err, "%s", out)
			run := "-test.run=" + cmp.Or(m.test, "TestSimulation")
			longest := fmt.Sprint("-longest=", quickSpan) // these bugs need many seeds, not long outages
			for seed := 1; seed <= 200; seed++ {
				out, err := exec.CommandContext(t.Context(), binary, run, longest, "-seeds=1", fmt.Sprint("-seed=", seed)).CombinedOutput()
				if failure, _, _ := strings.Cut(string(out), "timeline"); err != nil && strings.Contains(failure, m.failure) {
					t.Log(failure)
					return
				}
			}
			t.Errorf("no seed failed with %q", m.failure)
		})
	}
}

// overlay writes the edited files to a directory, and returns the path of the overlay that lists them.
func (m mutation) overlay(t *testing.T, dir string) string {
	replace := map[string]string{}
	for i, e := range m.edits {
		original, err := filepath.Abs(filepath.Join("..", "..", "..", e.file))
		require.NoError(t, err)
		text, err := os.ReadFile(cmp.Or(replace[original], original))
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(text), e.old), "%s must contain %q once; update the mutation to match the code", e.file, e.old)
		edited := strings.Replace(string(text), e.old, e.new, 1)
		_, err = parser.ParseFile(token.NewFileSet(), e.file, edited, parser.SkipObjectResolution)
		require.NoError(t, err, "update the mutation to match the code")
		replace[original] = filepath.Join(dir, fmt.Sprint(i, ".go"))
		require.NoError(t, os.WriteFile(replace[original], []byte(edited), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	path := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(path, overlay, 0o600))
	return path
}
