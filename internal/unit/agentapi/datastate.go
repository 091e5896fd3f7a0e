package agentapi

import (
	"strconv"
	"strings"
)

// The states of a directory of lasting data.
const (
	DataOwned    = "Owned"
	DataMissing  = "Missing"  // it is owned, and has vanished
	DataRetained = "Retained" // its set has no unit for it now, and gives it to the next
	DataGivenUp  = "GivenUp"
	DataUnowned  = "Unowned"
	DataRemoving = "Removing"
)

// DataHolders records which of the objects that a DataRecord names exist.
type DataHolders struct {
	HasUnit, HasSet bool
	Replicas        int // of the set
}

// IsOnlyCopy reports whether files would be lost with one of the record's directories. A directory that a move has left behind does not
// count.
func (r *DataRecord) IsOnlyCopy(c DataCopy) bool {
	current := r.Current()
	hasMoved := current != nil && c.MovedTo == current.Generation
	return !c.Remove && !c.Missing && !hasMoved
}

// StateOf returns the state of one of the record's directories.
func (r *DataRecord) StateOf(c DataCopy, h DataHolders) string {
	index, err := strconv.Atoi(r.Owner.Name[strings.LastIndex(r.Owner.Name, "-")+1:])
	isAboutToReturn := r.Owner.Member && err == nil && index < h.Replicas // its set creates the member again
	isOwned := h.HasUnit || isAboutToReturn
	switch current := r.Current(); {
	case c.Remove:
		return DataRemoving
	case c.Generation <= r.GivenUp:
		return DataGivenUp
	case current == nil || c.Generation != current.Generation:
	case isOwned && c.Missing:
		return DataMissing
	case isOwned:
		return DataOwned
	case h.HasSet:
		return DataRetained
	}
	return DataUnowned
}

// Intact reports whether a directory is believed to exist, and was not given up.
func (r *DataRecord) Intact(c DataCopy) bool {
	isGone := c.Remove || c.Missing || c.Unreported
	return !isGone && c.Generation > r.GivenUp
}

// Describe returns a text such as "tasks default/db".
func (o DataOwner) Describe() string {
	plural, _, _ := strings.Cut(o.Resource, ".")
	return plural + " " + strings.TrimPrefix(o.Namespace+"/"+o.Name, "/")
}
