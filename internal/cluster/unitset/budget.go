package unitset

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Disruptions returns how many available units a set's budget lets go, according to its status. limited is false if it has no budget.
func Disruptions(obj kind.Instance) (allowed int32, limited bool) {
	budget := *fieldOf[*intstr.IntOrString](obj, "Spec", "MinAvailable")
	minimum := keptAvailable(obj, minAvailable(budget, desiredOf(obj), *fieldOf[bool](obj, "Spec", "PerAgent")))
	return max(0, countOf(obj, "AvailableReplicas")-minimum), minimum > 0
}

// Disrupt calls stop if the budget of a unit's set lets the unit go, and returns an error otherwise. Nothing else spends that budget
// meanwhile. The unit must be one that the sets control.
func (s *Sets) Disrupt(ctx context.Context, c client.Client, unit kind.Instance, stop func() error) error {
	key := setOf(unit)
	unlock, err := s.lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	obj, units, err := s.read(ctx, c, key, []kind.Instance{unit})
	if apierrors.IsNotFound(err) {
		return stop()
	} else if err != nil {
		return err
	}
	set, err := decode(obj)
	if err != nil {
		return err
	}
	snap := &snapshot{set: set, now: time.Now()}
	units = slices.DeleteFunc(units, func(other kind.Instance) bool {
		unproven := set.Status.Progress != nil && agentapi.ProofOf(other) > 0
		return !snap.available(&member{status: s.unitStatus(other), deleted: other.GetDeletionTimestamp() != nil, unproven: unproven})
	})
	counts := slices.ContainsFunc(units, func(other kind.Instance) bool { return other.GetUID() == unit.GetUID() })
	available := len(units)
	if set.Spec.PerAgent { // an agent counts once, and still counts if it keeps another unit
		onAgent := map[string]int{}
		for _, other := range units {
			onAgent[s.unitStatus(other).Agent]++
		}
		available = len(onAgent)
		counts = counts && onAgent[s.unitStatus(unit).Agent] <= 1
	}
	if minimum := minAvailable(set.Spec.MinAvailable, desiredOf(obj), set.Spec.PerAgent); counts && available <= int(minimum) {
		return fmt.Errorf("%s %s has %d available units, and its minAvailable is %d", s.cfg.Kind.Name, key.Name, available, minimum)
	}
	if counts && available <= int(keptAvailable(obj, 0)) {
		return fmt.Errorf("%s %s is ordered, and another of its members is unavailable", s.cfg.Kind.Name, key.Name)
	}
	return stop()
}
