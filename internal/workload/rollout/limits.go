package rollout

import (
	"cmp"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// Limits bound a rolling update of interchangeable replicas.
type Limits struct {
	Desired     int32
	Surge       int32 // how many replicas more than Desired may exist
	Unavailable int32 // how many fewer may be available
}

// Resolve converts maxSurge and maxUnavailable to numbers. Nil means 25%. The surge is rounded up and the other limit down. If both come
// to zero, one replica may be unavailable, or the update could not proceed. Source: apps/v1 RollingUpdateDeployment.
func Resolve(desired int32, maxSurge, maxUnavailable *intstr.IntOrString) Limits {
	quarter := new(intstr.FromString("25%"))
	surge, surgeErr := intstr.GetScaledValueFromIntOrPercent(cmp.Or(maxSurge, quarter), int(desired), true)
	unavailable, unavailableErr := intstr.GetScaledValueFromIntOrPercent(cmp.Or(maxUnavailable, quarter), int(desired), false)
	bothZero := surge <= 0 && unavailable <= 0
	if surgeErr != nil || unavailableErr != nil || bothZero {
		return Limits{Desired: desired, Unavailable: min(1, desired)}
	}
	return Limits{Desired: desired, Surge: int32(max(0, surge)), Unavailable: int32(min(max(0, unavailable), int(desired)))}
}

// Room returns how many replicas may be added to those that exist.
func (l Limits) Room(existing int32) int32 {
	return int32(max(0, min(int64(l.Desired)+int64(l.Surge)-int64(existing), int64(l.Desired))))
}

// Updated returns how many replicas should have the new template, given how many have it and how many exist in all.
func (l Limits) Updated(updated, existing int32) int32 {
	return updated + min(l.Desired-updated, l.Room(existing))
}

// Spare returns how many old replicas may be removed, the unavailable ones first. It is negative if there are too few. An old replica
// counts even while it is unavailable, since it may recover. A new one does not.
func (l Limits) Spare(old, updatedAvailable int32) int32 {
	return old + updatedAvailable - (l.Desired - l.Unavailable)
}

// Share returns a number, or a percentage of all that is rounded up. It is 0 for nil and for invalid values, which validation rejects.
func Share(v *intstr.IntOrString, all int) int {
	if v == nil {
		return 0
	}
	n, err := intstr.GetScaledValueFromIntOrPercent(v, all, true)
	if err != nil {
		return 0
	}
	return n
}
