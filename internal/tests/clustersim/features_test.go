package clustersim_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
)

// feature is something that an app of TestService can have.
type feature struct {
	name     string
	percent  int        // of the apps that can have it; 0 means only where a trigger needs it
	excludes string     // shapes and features, separated by spaces; one of the two rows is enough
	apply    func(*app) // nil if the program or the clients ask for it by name
}

// shapes has the single unit and the kinds of sets. Each app has one.
var shapes = []feature{
	{name: "unit"},
	{name: "singleton"},
	{name: "replicas", apply: func(a *app) { a.spec.Replicas = new(int32(4)) }},
	{name: "per-agent", apply: func(a *app) { a.spec.PerAgent = true }},
	{name: "ordered", apply: func(a *app) { a.spec.Ordered, a.spec.Replicas = true, new(int32(3)) }},
	{name: "spare", apply: func(a *app) { a.spec.Spare = &agent.Spare{Units: intstr.FromInt32(2), Max: 8} }},
	{name: "array", apply: func(a *app) { a.spec.Completions, a.spec.Replicas = new(int32(4)), new(int32(2)) }},
	{name: "gang", apply: func(a *app) {
		a.spec.Replicas = new(int32(2))
		a.needs().Gang, a.needs().GangSize, a.needs().WholeGang = a.name, 2, true
	}},
}

var features = []feature{
	{"container", 25, "exclusive", nil}, // it belongs to the runner, so the apps of a seed share it
	{"sleep", 35, "gang array", func(a *app) { a.needs().SleepAfter = 2 * time.Second }},
	{"data", 40, "", func(a *app) { a.needs().Data.Keep = true }},
	{"exclusive", 25, "", func(a *app) { a.needs().Policy.OnLost = agent.Exclusive }},
	{"stay", 35, "exclusive", func(a *app) { a.needs().Policy.OnLost = agent.Stay }},
	{"restart", 45, "gang array", func(a *app) { a.needs().Policy.Restart = agent.Always }},
	{"retries", 45, "restart", func(a *app) { a.needs().Retry = agent.Retry{Limit: 2, Backoff: time.Second} }},
	{"timeouts", 30, "", (*app).setTimeouts},
	{"claim", 70, "unit singleton replicas per-agent ordered array gang", nil},
	{"probes", 40, "", nil},
	{"prepare", 30, "", nil},
	{"before-stop", 30, "", nil},
	{"graceful", 25, "", nil}, // its server finishes its requests when it is told to stop
	{"http2", 20, "", nil},
	{"devices", 30, "", func(a *app) { a.needs().Resources["gpu"] = 1 }},
	{"cpu", 0, "per-agent ordered spare array gang", func(a *app) { a.needs().Resources["cpu"] = 1 }},
	{"two-ports", 25, "", func(a *app) { a.needs().Ports = append(a.needs().Ports, agent.Port{Name: "admin"}) }},
	{"no-ports", 10, "sleep two-ports http2 graceful", func(a *app) { a.needs().Ports = nil }},
	{"no-surge", 25, "unit ordered array gang", func(a *app) { a.setLimits(0, 1) }},
	{"surge", 30, "unit ordered array gang no-surge", func(a *app) { a.setLimits(1, 0) }},
	{"min-available", 20, "unit singleton array gang", func(a *app) { a.spec.MinAvailable = new(intstr.FromString("50%")) }},
	{"min-ready", 25, "unit array", func(a *app) { a.spec.MinReadySeconds = 5 }},
	{"min-awake", 40, "unit gang array no-ports", func(a *app) { a.spec.MinAwake = 2 }}, // it is drawn only with sleep
}

func namesOf(table []feature) (names []string) {
	for _, f := range table {
		names = append(names, f.name)
	}
	return names
}

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// compatible reports whether no feature among names excludes another.
func compatible(names ...string) bool {
	return !slices.ContainsFunc(features, func(f feature) bool {
		return slices.Contains(names, f.name) && slices.ContainsFunc(names, func(other string) bool { return hasWord(f.excludes, other) })
	})
}

// drawFeatures adds random features to names, other than the excluded ones.
func drawFeatures(r *rand.Rand, names []string, excluded string) []string {
	for _, f := range features {
		if f.name == "min-awake" && !slices.Contains(names, "sleep") {
			continue
		}
		more := append(slices.Clip(names), f.name)
		drawn := r.IntN(100) < f.percent && !slices.Contains(names, f.name) && !hasWord(excluded, f.name)
		if drawn && compatible(more...) {
			names = more
		}
	}
	return names
}

// coverage has the features of the apps of all seeds.
type coverage struct {
	mu   sync.Mutex
	apps [][]string
}

func (c *coverage) add(a *app) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.apps = append(c.apps, a.features)
}

// String returns a table of the pairs that one app has had.
func (c *coverage) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var table strings.Builder
	var covered, missing int
	names := namesOf(slices.Concat(shapes, features))
	for i, row := range names {
		table.WriteString("\n")
		for _, column := range names[:i] {
			possible := i >= len(shapes) && slices.ContainsFunc(shapes, func(s feature) bool { return compatible(s.name, row, column) })
			switch {
			case slices.ContainsFunc(c.apps, func(has []string) bool { return slices.Contains(has, row) && slices.Contains(has, column) }):
				covered++
				table.WriteString("x ")
			case possible:
				missing++
				table.WriteString("? ")
			default:
				table.WriteString(". ")
			}
		}
		table.WriteString(row)
	}
	return fmt.Sprintf("%d of %d pairs of features (x covered, ? not covered, . impossible):%s", covered, covered+missing, &table)
}
