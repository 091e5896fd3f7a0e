package placement

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Unit is attached to a scheduler.Unit. The zero value is that of a pod.
type Unit struct {
	// Busy protects a bound unit from preemption, and with it a gang that is evicted whole.
	Busy bool

	// DeletionCost orders victims of one priority, before their start times do. The lowest goes first.
	DeletionCost int32

	// Gang is the namespace and name of its gang. GangSize is that gang's minimum. Units that disagree about it form different gangs.
	Gang     string
	GangSize int

	// Budget is the key in Budgets that its eviction counts against, or empty.
	Budget types.UID

	// Devices has the IDs that it holds, by resource.
	Devices map[string][]string

	// Predecessor is the unit that must leave its target before it starts, or empty. While it waits, its pod must name that target.
	Predecessor types.UID

	// Urgent puts a waiting unit ahead of the others of its priority.
	Urgent bool

	// Fence orders the bindings of units. It is 0 for one that is not bound.
	Fence int64

	Kin

	// Spread keeps it apart from the units that have the same Group, which is empty if it has no Spread.
	Spread []Spread

	// Tried means that a caller only asks where it would go, so it may be on a target already. The scheduler sets it.
	Tried bool

	Data Data
}

// Data is the lasting data of a unit.
type Data struct {
	Keep      bool
	Target    string           // the target that holds it, or empty
	Resources map[string]int64 // that the unit needs when it runs; read-only
}

// Demand is the total request of some units.
type Demand struct {
	Units     int64
	Resources map[string]int64
}

// Clone returns a copy that Add may change.
func (d Demand) Clone() Demand {
	resources := make(map[string]int64, len(d.Resources))
	maps.Copy(resources, d.Resources)
	return Demand{Units: d.Units, Resources: resources}
}

// Add counts n units with the same resources. n may be negative.
func (d *Demand) Add(resources map[string]int64, n int64) {
	d.Units += n
	for name, amount := range resources {
		d.Resources[name] += n * amount
		if d.Resources[name] == 0 {
			delete(d.Resources, name)
		}
	}
}

// Spread is agent.Spread.
type Spread struct {
	Label string
	Max   int
}

// Target is attached to a scheduler.Target. The zero value is that of a node.
type Target struct {
	// Devices has the IDs that it offers, by resource.
	Devices map[string][]string

	// Absent has the units that are not bound, and whose data is on the target. The scheduler sets it. It is read-only.
	Absent Demand

	// Census counts the units that are on the target. The scheduler sets it. It is read-only.
	Census Census
}

// Reader is attached to a scheduler.Workload. Its functions replace Workload.Pod and Workload.Node. An error affects only that object.
type Reader struct {
	Unit   func(kind.Instance) (*corev1.Pod, Unit, error)
	Target func(kind.Instance) (*corev1.Node, Target, error)
}

// Budgets is attached to a plugins.Preemption, and replaces its PodDisruptionBudgets. It returns how many evictions each budget allows.
type Budgets func() map[types.UID]int32

// TieBreaker is a scheduler.Score that also chooses among the targets with the highest total, even if its weight is 0. Their tie scores
// are compared in the order of the plugins, and the first that is higher wins. Its Grouping.Target must tell apart the targets that differ
// in those. C and T are pointers to scheduler.Cycle and Target.
type TieBreaker[C, T any] interface {
	AppendTieScores(scores []int64, c C, t T) []int64
}
