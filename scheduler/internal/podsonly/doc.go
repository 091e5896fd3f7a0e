// Package podsonly marks the default plugins whose informers make sense only when the units are pods. A scheduler for a
// custom kind does not inform them, so it needs neither those kinds nor permission to list them.
package podsonly

// Marker is embedded in such a plugin.
type Marker struct{}

func (Marker) podsOnly() {}

// Is reports whether a plugin embeds Marker.
func Is(plugin any) bool {
	_, ok := plugin.(interface{ podsOnly() })
	return ok
}

// Tested in scheduler.
