package bugcorpus

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var all = flag.Bool("all", false, "explore every bug and every twin, the twins with pairs of faults too")

// bug is a controller of Databases and its scenario. The controller has the bug unless op.fixed is set. No scenario has an
// invariant or an assertion: Explore is told nothing about the bug.
type bug struct {
	name      string
	report    string // the public report, or empty for a classic mistake
	sources   []controller.Source
	fixedOnly []controller.Source // sources that only the twin has
	reconcile func(*op)
	rival     func(*op) // a second controller, if any
	gone      func(*op) // called for a Database that is not in the cache, if not nil
	steps     []step
}

// step is what the user does to the Database "a": create it or change it to spec, or delete it if spec is nil.
type step struct {
	name string
	spec *DatabaseSpec
}

func set(name string, spec DatabaseSpec) step { return step{name, &spec} }

func deleteIt() step { return step{name: "delete"} }

func recreate(spec DatabaseSpec) []step {
	return []step{set("create", spec), deleteIt(), set("create again", spec)}
}

func (b bug) scenario(fixed bool) func(*controllertest.T) {
	return func(t *controllertest.T) {
		cp := controllertest.New(t, controllertest.Kinds(databases.Kind(), volumes.Kind()))
		cloud := &cloud{t: t, buckets: map[string]string{}}
		t.External("bucket", func() any { return cloud.buckets })
		cp.Deploy(func(m *controller.Manager) error {
			process := op{m: m, fixed: fixed, cloud: cloud}
			sources := b.sources
			if fixed {
				sources = slices.Concat(sources, b.fixedOnly)
			}
			if b.rival != nil {
				if err := add(process, "rival", b.rival, nil, sources); err != nil {
					return err
				}
			}
			return add(process, "databases", b.reconcile, b.gone, sources)
		})
		exists := false
		for _, s := range b.steps {
			existed := exists
			exists = s.spec != nil
			t.Step(s.name, func() {
				switch {
				case s.spec == nil:
					controllertest.Delete(cp, databases, namespace, "a")
				case existed:
					controllertest.Mutate(cp, databases, namespace, "a", func(db *Database) { db.Spec = *s.spec })
				default:
					db := databases.New()
					db.Name, db.Spec = "a", *s.spec
					controllertest.Create(cp, databases, db)
				}
			})
		}
	}
}

func add(process op, name string, reconcile, gone func(*op), sources []controller.Source) error {
	cache := controller.InformerFor(process.m, databases)
	process.memory = map[string]string{}
	_, err := controller.New(process.m, name, controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		o := process
		o.ctx, o.name = ctx, key.Name
		if db, ok := cache.Get(key.Namespace, key.Name); ok {
			o.db = db
			reconcile(&o)
		} else if gone != nil {
			gone(&o)
		}
		return o.result, o.err
	}), controller.Config{}, append([]controller.Source{controller.For(databases)}, sources...)...)
	return err
}

func corpus() []bug { return slices.Concat(staleBugs(), crashBugs(), missedBugs(), loopBugs()) }

// TestEveryBugIsFound has an empty file of accepted findings, so that a bug counts only if it replays every time.
func TestEveryBugIsFound(t *testing.T) {
	testenv.Long(t)
	accepted := filepath.Join(t.TempDir(), "accepted.txt")
	require.NoError(t, os.WriteFile(accepted, nil, 0o600))
	for i, b := range corpus() {
		if !*all && i%3 != 0 {
			continue
		}
		t.Run(b.name, func(t *testing.T) {
			report := controllertest.Explorer{Pairs: -1, Accepted: accepted}.Search(t, b.scenario(false))
			require.NotEmpty(t, report.Findings, "Explore missed this bug %s\n%s", b.report, report)
			t.Log(report)
		})
	}
}

func TestNoTwinRaisesAnAlarm(t *testing.T) {
	testenv.Long(t)
	for i, b := range corpus() {
		explorer := controllertest.Explorer{}
		if !*all {
			if explorer.Pairs = -1; i%9 != 0 {
				continue
			}
		}
		t.Run(b.name, func(t *testing.T) { explorer.Explore(t, b.scenario(true)) })
	}
}
