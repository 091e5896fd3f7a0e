package agentapi

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// DataLabel is "true" on each Lease that holds a DataRecord.
	DataLabel = "agent.keelson.dev/data"

	// DataSiteLabel has the DataSite of a record's current directory, if a set owns that.
	DataSiteLabel = "agent.keelson.dev/data-site"

	dataAnnotation  = "agent.keelson.dev/data"
	dataLeasePrefix = "data."
)

// DataRecord is the control plane's record of the directories of one owner. It is stored in its own Lease, so that it outlives the unit. A
// directory is recorded before a unit uses it.
type DataRecord struct {
	Owner  DataOwner  `json:"owner"`
	Copies []DataCopy `json:"copies,omitempty"` // oldest first

	// Existed means that this store has had the owner's unit. Only then does the unit's absence mean that it was deleted.
	Existed bool `json:"existed,omitempty"`

	// PerAgent is the perAgent set that keeps the data when the unit is deleted. This store has had that set.
	PerAgent *DataSet `json:"perAgent,omitempty"`

	// ReplicaOf is the set of a unit that is pinned although the set has only replicas. The data is removed with the unit, but outlives
	// the deletion of that set.
	ReplicaOf *DataSet `json:"replicaOf,omitempty"`

	// Claimed means that the unit of a perAgent set was claimed. The data is then a tenant's, and is removed with the unit.
	Claimed bool `json:"claimed,omitempty"`

	// Idle means that the owner is a unit of a pool that is neither claimed nor busy. A restore can bring that back after a claim.
	Idle bool `json:"idle,omitempty"`

	// GivenUp is the latest generation that must never be used again.
	GivenUp int64 `json:"givenUp,omitempty"`

	// GivenUpIn is the ID of the cluster that has given it up, if that was restored. A later restore may have lost what followed.
	GivenUpIn uint64 `json:"givenUpIn,omitempty"`

	// LostFor is how long the current directory has been lost while other agents were heard.
	LostFor time.Duration `json:"lostFor,omitempty"`

	// Recovering means that the owner has not been available since it gave up its data.
	Recovering bool `json:"recovering,omitempty"`

	Move *DataMove `json:"move,omitempty"`
}

// DataSet is a set in the namespace of a DataOwner.
type DataSet struct {
	Name string    `json:"name"`
	UID  types.UID `json:"uid"`

	// Ephemeral means that the machine does not return once its agent is gone.
	Ephemeral bool `json:"ephemeral,omitempty"`
}

// Set returns the set that owns the data. It is zero if the unit does.
func (r *DataRecord) Set() DataSet {
	switch {
	case r.PerAgent != nil:
		return *r.PerAgent
	case r.Owner.Member && !r.Claimed:
		return DataSet{Name: SetOfName(r.Owner.Name), UID: r.Owner.UID}
	}
	return DataSet{}
}

// SetName returns the name of the set whose deletion the data outlives, or "".
func (r *DataRecord) SetName() string {
	if r.ReplicaOf != nil {
		return r.ReplicaOf.Name
	}
	return r.Set().Name
}

// DataSite identifies a set on a machine. The machine is identified by its agent's name if its ID is unknown.
func DataSite(set types.UID, machine string) string {
	sum := sha256.Sum256([]byte(string(set) + "/" + machine))
	return hex.EncodeToString(sum[:12])
}

// DataCopy is one directory in a DataRecord.
type DataCopy struct {
	Generation int64  `json:"generation"`
	Agent      string `json:"agent"`
	Machine    string `json:"machine,omitempty"` // empty if it is unknown

	Stray   bool `json:"stray,omitempty"`   // only the agent's report vouches for it
	Missing bool `json:"missing,omitempty"` // it has vanished from the machine
	Remove  bool `json:"remove,omitempty"`  // the agent is to remove it

	// Unreported means that only a restored backup has it. Unlike Missing, that is not a loss: it may have been renamed since.
	Unreported bool `json:"unreported,omitempty"`

	Transfer *DataTransfer `json:"transfer,omitempty"` // until the agent has renamed it

	// SeenOn is the first other agent that has reported a directory with this name: a copy that was made by hand, or this one on a shared
	// disk. It is only a hint for administrators, and may be outdated.
	SeenOn string `json:"seenOn,omitempty"`

	// MovedTo is the generation that has the same files since a move. This directory is removed once the unit has been available on that
	// one. If it is still the current one, only a cancellation of the move lets the unit use it.
	MovedTo int64 `json:"movedTo,omitempty"`
}

// LeftoverAdvice explains how to use the directory that the latest move has left behind, or returns "" if that has been removed.
func (r *DataRecord) LeftoverAdvice() string {
	current := r.Current()
	for _, c := range r.Copies {
		if current != nil && c.MovedTo == current.Generation && !c.Remove {
			id := DataDirectory{Owner: r.Owner, Generation: c.Generation}.Name()
			return fmt.Sprintf(`%s still has the files from the last move, which "data adopt %s" gives to the unit`, c.Agent, id)
		}
	}
	return ""
}

// On reports whether the directory is on the machine of an agent.
func (c *DataCopy) On(agent, machine string) bool {
	return c.Agent == agent && (c.Machine == "" || c.Machine == machine)
}

// Lease returns the name of the Lease that holds the owner's DataRecord.
func (o DataOwner) Lease() string { return DataLeaseOf(o.ID()) }

// DataLeaseOf is like DataOwner.Lease, given the ID of an owner.
func DataLeaseOf(ownerID string) string { return dataLeasePrefix + ownerID }

// IsDataLease reports whether a Lease with a name could hold a DataRecord.
func IsDataLease(name string) bool {
	id, ok := strings.CutPrefix(name, dataLeasePrefix)
	return ok && len(id) == len(DataOwner{}.ID()) && strings.Trim(id, "0123456789abcdef") == ""
}

// DataRecordOf returns the record in a Lease, or nil.
func DataRecordOf(l *coordinationv1.Lease) *DataRecord {
	if l == nil || l.Labels[DataLabel] != "true" {
		return nil
	}
	var r DataRecord
	if json.Unmarshal([]byte(l.Annotations[dataAnnotation]), &r) != nil || l.Name != r.Owner.Lease() {
		return nil
	}
	return &r
}

// InLease returns a copy of a Lease that holds the record, or a new one for nil.
func (r *DataRecord) InLease(l *coordinationv1.Lease) *coordinationv1.Lease {
	if l = l.DeepCopy(); l == nil {
		l = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: LeaseNamespace, Name: r.Owner.Lease()}}
	}
	data, _ := json.Marshal(r) // cannot fail
	metav1.SetMetaDataLabel(&l.ObjectMeta, DataLabel, "true")
	metav1.SetMetaDataAnnotation(&l.ObjectMeta, dataAnnotation, string(data))
	delete(l.Labels, DataSiteLabel)
	if set, c := r.Set().UID, r.Current(); set != "" && c != nil {
		l.Labels[DataSiteLabel] = DataSite(set, cmp.Or(c.Machine, c.Agent))
	}
	return l
}

// Current returns the directory that the owner's unit must use, or nil.
func (r *DataRecord) Current() *DataCopy {
	for i, c := range slices.Backward(r.Copies) {
		if c.Generation > r.GivenUp && !c.Stray && !c.Remove {
			return &r.Copies[i]
		}
	}
	return nil
}

// Find returns the directory of a generation, or nil.
func (r *DataRecord) Find(generation int64) *DataCopy {
	if i := slices.IndexFunc(r.Copies, func(c DataCopy) bool { return c.Generation == generation }); i >= 0 {
		return &r.Copies[i]
	}
	return nil
}

// GiveUp leaves the owner without a current directory.
func (r *DataRecord) GiveUp() {
	if c := r.Current(); c != nil {
		r.GivenUp, r.LostFor, r.Recovering = c.Generation, 0, r.Owner.Member
	}
}

// GiveUpUnowned gives up a directory that a set could adopt, and reports whether the record has changed. That includes the earlier ones,
// so it does nothing if one of those is the set's own.
func (r *DataRecord) GiveUpUnowned(generation int64, set types.UID) bool {
	hasOwn := r.Set().UID == set && r.Current() != nil
	if hasOwn || generation <= r.GivenUp {
		return false
	}
	r.GivenUp = generation
	return true
}

// maxCopies limits the directories in one record. A directory that was dropped is reported again by its agent.
const maxCopies = 32

// Put adds or replaces a directory. One that becomes current makes all earlier ones outdated.
func (r *DataRecord) Put(added DataCopy) {
	if current := r.Current(); current != nil && !added.Stray && added.Generation > current.Generation {
		r.GivenUp, r.LostFor = current.Generation, 0
	}
	r.Drop(func(c DataCopy) bool { return c.Generation == added.Generation })
	r.Copies = append(r.Copies, added)
	slices.SortFunc(r.Copies, func(a, b DataCopy) int { return cmp.Compare(a.Generation, b.Generation) })
	if len(r.Copies) > maxCopies {
		at := slices.IndexFunc(r.Copies, func(c DataCopy) bool { return c.Stray || c.Generation <= r.GivenUp })
		r.Copies = slices.Delete(r.Copies, max(at, 0), max(at, 0)+1)
	}
}

// Drop removes the matching directories from the record.
func (r *DataRecord) Drop(match func(DataCopy) bool) {
	if r.Copies = slices.DeleteFunc(r.Copies, match); len(r.Copies) == 0 {
		r.Copies = nil
	}
}
