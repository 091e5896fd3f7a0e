package operators

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	all    = flag.Bool("all", false, "explore every bug, and every twin with all inputs and single faults")
	budget = flag.Duration("budget", 0, "look for each bug in all classes for this long, instead of only in its own")
)

// operator is a correct operator and the bugs that can be switched on in it.
type operator struct {
	name     string // the sample is testdata/NAME.yaml
	kind     *kind.Kind
	add      func(process) error
	role     bool // it runs under testdata/NAME-role.yaml
	previous bool // it has a previous version
	election *controller.LeaderElection
	bugs     []bug
}

type bug struct {
	name    string
	class   string // a search of only this class finds it
	check   string // of a correct finding
	mention string // an object, field or error that a correct finding contains
	report  string // the path of the public report on GitHub, or empty for a classic mistake
}

func corpus() []operator {
	return []operator{websiteOperator(), gatewayOperator(), cacheOperator(), poolOperator(), migrationOperator(), aliasOperator()}
}

// with returns the operator with the named bug, or the twin if bug is empty. Its runs must not overlap.
func (o operator) with(t *testing.T, bug string) managertest.Operator {
	var dns *zone
	version := func(previous bool) func(*controller.Manager) error {
		return func(m *controller.Manager) error {
			return o.add(process{m: m, bug: bug, previous: previous, zone: dns})
		}
	}
	config := controller.ManagerConfig{LeaderElection: o.election}
	subject := managertest.Operator{
		Cluster:  keelson.Config{Kinds: []*kind.Kind{o.kind}},
		Samples:  []string{filepath.Join("testdata", o.name+".yaml")},
		Main:     managertest.Controllers(config, version(false)),
		Setup:    func(t *controllertest.T, _ *managertest.ControlPlane) { dns = newZone(t) },
		Explorer: controllertest.Explorer{Pairs: -1, Replays: -1, Budget: -1},
	}
	if o.previous {
		subject.Previous = managertest.Controllers(config, version(true))
	}
	if o.role {
		subject.RBAC = []string{o.roleFile(t, bug)}
	}
	return subject
}

// roleFile writes a copy of the operator's role without the lines whose comment is the name of the bug.
func (o operator) roleFile(t *testing.T, bug string) string {
	role, err := os.ReadFile(filepath.Join("testdata", o.name+"-role.yaml"))
	require.NoError(t, err)
	var kept []byte
	for line := range strings.Lines(string(role)) {
		if !strings.HasSuffix(strings.TrimSpace(line), "# "+bug) {
			kept = append(kept, line...)
		}
	}
	path := filepath.Join(t.TempDir(), "role.yaml")
	require.NoError(t, os.WriteFile(path, kept, 0o600))
	return path
}

func TestEveryBugIsFound(t *testing.T) {
	testenv.Long(t)
	sample := []string{
		templateDefaults, deletedOwner, secretNotWatched, generationOnTransition, oldPodIP, longName, "role-escalates", countsCachedPods,
		loadsBeforeElection, clearsFinalizers, oldFinalizerStays,
	}
	for _, o := range corpus() {
		for _, b := range o.bugs {
			if !*all && !slices.Contains(sample, b.name) {
				continue
			}
			t.Run(o.name+"/"+b.name, func(t *testing.T) {
				subject := o.with(t, b.name)
				if subject.Explorer.Budget = *budget; *budget == 0 {
					subject.Explorer.Budget, subject.Explorer.Only = -1, []string{b.class}
				}
				report := subject.Search(t)
				found := slices.ContainsFunc(report.Findings, func(f controllertest.Finding) bool {
					return f.Check == b.check && strings.Contains(f.String(), b.mention)
				})
				require.True(t, found, "no finding of the check %s mentions %q: %s\n%s", b.check, b.mention, b.report, report)
			})
		}
	}
}

func TestNoTwinRaisesAnAlarm(t *testing.T) {
	testenv.Long(t)
	for _, o := range corpus() {
		twin := o.with(t, "")
		if !*all {
			twin.Explorer.Shards = 12
		}
		if *all || o.name == "website" {
			t.Run(o.name, twin.Explore)
		}
	}
}
