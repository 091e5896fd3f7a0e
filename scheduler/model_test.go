package scheduler_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest"
)

var queueSeeds = flag.Uint64("queue-seeds", 2, "number of seeds for TestQueueAgainstModel")

// TestQueueAgainstModel checks after each random step, before any time passes, that nothing waits while it fits, and that no
// unit has taken capacity that an earlier one in the queue could have used.
func TestQueueAgainstModel(t *testing.T) {
	for seed := range *queueSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &model{pool: newPool(t), random: rand.New(rand.NewPCG(seed, 0))}
				m.start()
				for range 80 {
					m.step()
				}
				require.Positive(t, m.contested, "no unit was placed while another waited")
			})
		})
	}
}

type model struct {
	*pool
	random    *rand.Rand
	contested int
}

func (m *model) step() {
	before := m.listBuilds()
	if m.random.IntN(20) == 0 {
		m.stop()
		for range 5 {
			m.change()
			m.arrive()
		}
		before = m.listBuilds()
		m.start()
	} else {
		m.change()
		m.arrive()
	}
	synctest.Wait()
	m.check(before)
	time.Sleep(time.Duration(m.random.IntN(3)*m.random.IntN(3000)) * time.Millisecond)
	synctest.Wait()
}

// change deletes a build, or adds or changes a runner.
func (m *model) change() {
	var builds []*build
	for _, b := range m.listBuilds() {
		if b.Spec.Runner != "" || (b.Spec.Gang == "" && m.random.IntN(10) == 0) {
			builds = append(builds, b)
		}
	}
	if len(builds) > 0 && m.random.IntN(6) > 0 {
		m.end(builds[m.random.IntN(len(builds))].Name)
		return
	}
	name, zone := fmt.Sprint("r", m.random.IntN(4)), fmt.Sprint("z", m.random.IntN(2))
	if controllertest.Exists(m.cp, m.runners, "default", name) {
		grow := m.random.Int64N(2)
		controllertest.Mutate(m.cp, m.runners, "default", name, func(r *runner) { r.Spec = runnerSpec{r.Spec.Slots + grow, zone} })
	} else {
		m.addRunner(name, runnerSpec{1 + m.random.Int64N(4), zone})
	}
	synctest.Wait() // runners and builds arrive on different watches, so their order is not defined
}

func (m *model) arrive() {
	for range m.random.IntN(3) {
		spec := buildSpec{Slots: 1 + m.random.Int64N(3), Priority: m.random.Int32N(3), Zone: []string{"", "", "z0", "z1"}[m.random.IntN(4)]}
		if m.random.IntN(6) == 0 {
			m.addGang(2+m.random.IntN(2), spec)
		} else {
			m.add(spec)
		}
	}
}

func (m *model) listBuilds() []*build { return controllertest.List(m.cp, m.builds, "default") }

func (m *model) check(before []*build) {
	waited, ran := map[string]bool{}, map[string]bool{}
	for _, b := range before {
		waited[b.Name], ran[b.Name] = b.Spec.Runner == "", b.Spec.Runner != ""
	}
	builds, runners := m.listBuilds(), controllertest.List(m.cp, m.runners, "default")
	// fits reports whether b, with its gang, would fit if only the builds that count were bound.
	fits := func(b *build, counts func(*build) bool) bool {
		var copies int64
		for _, r := range runners {
			free := r.Spec.Slots
			for _, other := range builds {
				if other.Spec.Runner == r.Name && counts(other) {
					free -= other.Spec.Slots
				}
			}
			require.GreaterOrEqual(m.t, free, int64(0), "%s is overcommitted", r.Name)
			if b.Spec.Zone == "" || b.Spec.Zone == r.Spec.Zone {
				copies += free / b.Spec.Slots
			}
		}
		return copies >= int64(gangSize(b.Spec.Gang))
	}
	for _, b := range builds {
		if b.Spec.Runner != "" {
			continue
		}
		require.False(m.t, fits(b, func(*build) bool { return true }), "%s waits although it fits: %+v", b.Name, b.Spec)
		entitled := func(other *build) bool {
			if !ran[other.Name] {
				m.contested++
			}
			return ran[other.Name] || other.Spec.Priority > b.Spec.Priority ||
				(other.Spec.Priority == b.Spec.Priority && other.Name < b.Name)
		}
		require.False(m.t, waited[b.Name] && fits(b, entitled), "%s was overtaken: %+v", b.Name, b.Spec)
	}
}
