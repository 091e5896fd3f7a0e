package scheduler

// journal lists the slots of targets in the order in which they changed, as far back as is worth reading. A reader catches up from its last
// position, or from all targets if those entries have been dropped.
type journal struct {
	first uint64 // the number of the oldest remaining entry
	slots []int32
}

func (j *journal) end() uint64 { return j.first + uint64(len(j.slots)) }

// add records that a slot changed. At most limit entries are kept.
func (j *journal) add(slot, limit int) {
	if len(j.slots) >= limit {
		gone := len(j.slots) - limit/2
		j.first += uint64(gone)
		j.slots = append(j.slots[:0], j.slots[gone:]...)
	}
	j.slots = append(j.slots, int32(slot))
}

// since returns the entries after the first n, or false if some of them have been dropped.
func (j *journal) since(n uint64) ([]int32, bool) {
	if n < j.first {
		return nil, false
	}
	return j.slots[n-j.first:], true
}
