package volumerules

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// ZoneLabel is a topology label of a volume. Its value may list several zones, separated by two underscores.
type ZoneLabel struct {
	key    string
	values []string
}

// Equal reports whether two labels have the same key and values.
func (z ZoneLabel) Equal(other ZoneLabel) bool {
	return z.key == other.key && slices.Equal(z.values, other.values)
}

// ZonesOf returns the zone and region labels of a volume.
func ZonesOf(v *corev1.PersistentVolume) []ZoneLabel {
	var out []ZoneLabel
	for _, key := range []string{corev1.LabelTopologyZone, corev1.LabelTopologyRegion, corev1.LabelFailureDomainBetaZone, corev1.LabelFailureDomainBetaRegion} {
		if value, ok := v.Labels[key]; ok {
			out = append(out, ZoneLabel{key, strings.Split(value, "__")})
		}
	}
	return out
}

// InZones reports whether a node is in the zones of volumes. A node without zone or region labels reaches all volumes. The deprecated
// labels are equivalent to the current ones.
func InZones(zones []ZoneLabel, labels map[string]string) bool {
	if len(zones) == 0 {
		return true
	}
	names := map[string]string{
		corev1.LabelTopologyZone: corev1.LabelFailureDomainBetaZone, corev1.LabelTopologyRegion: corev1.LabelFailureDomainBetaRegion,
		corev1.LabelFailureDomainBetaZone: corev1.LabelTopologyZone, corev1.LabelFailureDomainBetaRegion: corev1.LabelTopologyRegion,
	}
	located := false
	for key := range names {
		_, has := labels[key]
		located = located || has
	}
	return !located || !slices.ContainsFunc(zones, func(z ZoneLabel) bool {
		value, ok := labels[z.key]
		if !ok {
			value, ok = labels[names[z.key]]
		}
		return !ok || !slices.Contains(z.values, value)
	})
}
