package agentapi

import "slices"

// maxEarlierNames limits DataTransfer.From.
const maxEarlierNames = 32

// DataTransfer is the change of a directory's owner. The records change first, in one transaction. The agent then renames the directory,
// because each release derives the name from the unit.
type DataTransfer struct {
	// From has the names that the directory may have, the latest first. There are several if earlier transfers were not confirmed.
	From []DataDirectory `json:"from"`

	// Requested means that an administrator has asked for it. Only then does the data of a claimed unit get another owner.
	Requested bool `json:"requested,omitempty"`
}

// EarlierNames returns DataTransfer.From, or nil.
func (c *DataCopy) EarlierNames() []DataDirectory {
	if c.Transfer == nil {
		return nil
	}
	return c.Transfer.From
}

// Take moves the directory with a generation out of a record, which may be r, and adds it to r with the generation next.
// The caller writes both records together.
func (r *DataRecord) Take(from *DataRecord, generation, next int64) *DataTransfer {
	old := *from.Find(generation)
	if from.Current() == from.Find(generation) {
		from.GivenUp = generation // or the status of its unit would bring it back
	}
	from.Drop(func(c DataCopy) bool { return c.Generation == generation })

	t := &DataTransfer{From: append([]DataDirectory{{Owner: from.Owner, Generation: generation}}, old.EarlierNames()...)}
	t.Requested = old.Transfer != nil && old.Transfer.Requested
	if len(t.From) > maxEarlierNames { // an agent that confirms none has most likely renamed nothing
		t.From = slices.Delete(t.From, maxEarlierNames/2, maxEarlierNames/2+1)
	}
	r.Put(DataCopy{Generation: next, Agent: old.Agent, Machine: old.Machine, Transfer: t})
	return t
}
