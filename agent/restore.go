package agent

// noteRestored follows each heartbeat, and makes the workers compare their units with a cluster that has just been restored.
//
// An informer does not suffice for that. If it was behind, the restore can undo a worker's write and return the unit to the very version
// that the informer has, so that there is no event.
func (a *Agent) noteRestored(cluster uint64) {
	if a.restored.Swap(cluster) == cluster {
		return
	}
	for _, s := range a.supervisors {
		for _, w := range *s.workers.Load() {
			w.announceChange()
		}
	}
}
