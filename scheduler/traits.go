package scheduler

import (
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

// Traits are the properties of a unit for which a pod has no field. [Workload.ReadUnit] returns them. The zero value is that of a pod.
type Traits struct {
	// Urgent puts a waiting unit ahead of the others of its priority. It does not let the unit preempt them.
	Urgent bool

	// Busy protects a bound unit from preemption, and with it a gang that is evicted whole. The scheduler reads it from a cache, so
	// Workload.Evict should check it again. When it turns false, the waiting units that could preempt this one are tried again.
	Busy bool

	// DeletionCost orders the victims of one priority, before their start times do. The lowest is evicted first.
	DeletionCost int32

	// Budget is the key in plugins.Preemption.UnitBudgets that the unit's eviction counts against. Empty means none.
	Budget string

	// Gang names the unit's gang among those of all namespaces. It needs a [Ganger] whose GangOf returns it. Members that are stopping do
	// not count toward the minimum of such a gang, since they may return to the queue. Empty leaves it all to the Gangers.
	Gang string

	// GangSize replaces Gang.Min unless it is 0. Units that disagree about it form different gangs.
	GangSize int

	// Predecessor is the UID of a bound unit that this one replaces in place. Empty means none. The two must have the same kind, namespace
	// and controller, and this unit's pod must require that target by a node affinity for metadata.name. It is then bound as if the
	// predecessor had left, and the two count as the larger of their requests. So do not start it before the predecessor has stopped.
	Predecessor types.UID

	// Fence orders bindings, for Predecessor: it is 0 while the unit is not bound, and higher for a later binding on a target. A unit that
	// has no Fence, or was bound again after its successor, is not a predecessor.
	Fence int64

	privateTraits
}

type privateTraits = private.Fields[placement.Unit]

// checkTraits rejects the traits of a waiting unit that would have no effect. The Gangers must have been asked.
func (u *Unit) checkTraits() error {
	switch {
	case u.GangSize < 0:
		return fmt.Errorf("its Traits.GangSize is %d: want 0 or more", u.GangSize)
	case u.Gang != "" && u.gang == (gang{}):
		return errors.New("no plugin has put it into its gang: add a scheduler.Ganger whose GangOf returns Traits.Gang")
	}
	return nil
}

// exposes reports whether an event ends the protection of a busy unit that u may preempt. No filter sees a change in that.
func (e Event) exposes(u *Unit) bool {
	if e.Was == nil || !e.Was.Busy || !e.Unit.Evictable() {
		return false
	}
	policy := u.Pod.Spec.PreemptionPolicy
	preempts := policy == nil || *policy != corev1.PreemptNever
	return preempts && e.Unit.Priority() < u.Priority()
}
