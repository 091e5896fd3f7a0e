package volumerules

import (
	"slices"

	storagev1 "k8s.io/api/storage/v1"
)

// Volume identifies a volume of a CSI driver by its handle or, before it has one, by the claim that it is provisioned for.
type Volume struct{ Driver, ID string }

// DriverIsMissing reports whether a node lacks a driver that prevents scheduling where it is missing. host is nil for a node without
// drivers.
func DriverIsMissing(d *storagev1.CSIDriver, host *storagev1.CSINode) bool {
	if d.Spec.PreventPodSchedulingIfMissing == nil || !*d.Spec.PreventPodSchedulingIfMissing {
		return false
	}
	return host == nil || !slices.ContainsFunc(host.Spec.Drivers, func(on storagev1.CSINodeDriver) bool { return on.Name == d.Name })
}

// ExceedsLimits reports whether the wanted volumes exceed a node's limits, given those that its pods use or that are still attached.
func ExceedsLimits(limits map[string]int, used, attached, wanted map[Volume]bool) bool {
	count, more := map[string]int{}, map[string]int{}
	for v := range used {
		count[v.Driver]++
	}
	for v := range attached {
		if !used[v] {
			count[v.Driver]++
		}
	}
	for v := range wanted {
		if !used[v] && !attached[v] {
			more[v.Driver]++
		}
	}
	for driver, n := range more {
		if limit, ok := limits[driver]; ok && count[driver]+n > limit {
			return true
		}
	}
	return false
}
