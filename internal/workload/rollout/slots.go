package rollout

// State is the state of a replica in a Slot.
type State int

// The states of a replica.
const (
	Absent State = iota
	Unavailable
	Available
)

// Slot is a machine that is to run one replica.
type Slot struct {
	Old, New State // its replicas of an earlier template, and of the current one
	Wanted   bool  // it may get a new replica
	Pinned   bool  // its old replica must stay for now
}

// Step is what an update does next in a Slot.
type Step int

// The steps of an update.
const (
	Wait Step = iota
	RemoveOld
	AddNew
)

// Replace returns the next step for each slot. With a surge, that many slots at a time run both replicas, and unavailable is not used.
// Without one, that many may have no available replica, and at least one. The caller fills the slots that are empty.
// Source: apps/v1 RollingUpdateDaemonSet.
func Replace(slots []Slot, surge, unavailable int) []Step {
	if surge == 0 {
		return removeFirst(slots, max(unavailable, 1))
	}
	return addFirst(slots, surge)
}

func removeFirst(slots []Slot, unavailable int) []Step {
	for _, s := range slots {
		oldServes := s.Old == Available && (s.New == Absent || s.Pinned) // otherwise it is removed below, whatever the limit
		if s.Wanted && !oldServes && s.New != Available {
			unavailable--
		}
	}
	steps := make([]Step, len(slots))
	for i, s := range slots {
		switch {
		case s.Old == Absent || s.Pinned:
		case s.New != Absent || s.Old == Unavailable:
			steps[i] = RemoveOld
		case unavailable > 0:
			unavailable--
			steps[i] = RemoveOld
		}
	}
	return steps
}

func addFirst(slots []Slot, surge int) []Step {
	for _, s := range slots {
		if s.Old == Available && s.New == Unavailable {
			surge--
		}
	}
	steps := make([]Step, len(slots))
	for i, s := range slots {
		switch {
		case s.Old == Absent || s.Pinned:
		case s.New == Available || (s.New == Unavailable && s.Old == Unavailable):
			steps[i] = RemoveOld
		case s.New != Absent || !s.Wanted:
		case s.Old == Unavailable:
			steps[i] = AddNew
		case surge > 0:
			surge--
			steps[i] = AddNew
		}
	}
	return steps
}
