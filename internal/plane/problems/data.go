package problems

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// removalTime is ample for the control plane to order the removal of a deleted unit's data.
const removalTime = 5 * time.Second

// dataOwnership is a record of lasting data, with the objects that it names.
type dataOwnership struct {
	record   *agentapi.DataRecord
	object   adminapi.ProblemObject // the owner
	holders  agentapi.DataHolders
	status   agent.DataStatus // of the unit, if that exists
	perAgent bool
	shadowed bool // another unit has the owner's name, and a directory of its own
}

func judgeData(o *dataOwnership) (all []finding) {
	for _, c := range o.record.Copies {
		switch o.record.StateOf(c, o.holders) {
		case agentapi.DataOwned, agentapi.DataMissing:
			if o.status.Unavailable != "" && o.status.Reason != unitstate.ReasonDataMoving {
				all = append(all, withOtherCopies(unavailableData(o), o, c))
			}
		case agentapi.DataUnowned, agentapi.DataGivenUp:
			isDisposable := o.record.Idle && o.holders.HasUnit && !c.Stray // it is removed with its unit
			current := o.record.Current()
			hasMoved := current != nil && c.MovedTo == current.Generation // it is removed when its unit is available
			if !isDisposable && !hasMoved {
				all = append(all, unownedData(o, c))
			}
		}
	}
	return all
}

func unavailableData(o *dataOwnership) finding {
	why, _, _ := strings.Cut(o.status.Unavailable, ";")
	message, entry := "it waits for its data: "+why, fmt.Sprintf("%s (%s)", o.record.Owner.Describe(), why)
	switch {
	case o.perAgent && o.status.Reason == agentapi.MachineDrained:
		return found(DataDrained, o.object, message).listed("units that wait for the end of a drain", entry)
	case o.status.Reason == "":
		return found(DataDelayed, o.object, message).listed("units that wait, although their data is not lost", entry)
	}
	f := found(DataStranded, o.object, message).listed("units that wait for their data", entry)
	if o.status.Reason != agentapi.MachineDrained {
		f.Remedy += "; if the data is lost, " + agentapi.BackupAdvice
	}
	switch o.status.Reason {
	case agentapi.MachineReplaced:
		f.Remedy = agentapi.ReturnAdvice + "; otherwise " + f.Remedy
	case agentapi.MachineDrained:
		f.Remedy = agentapi.MoveAdvice + "; otherwise " + f.Remedy
	}
	return f
}

// undecidedData returns the finding for a unit that has no record yet.
func undecidedData(unit adminapi.ProblemObject, data *agent.DataStatus) finding {
	why, commands, _ := strings.Cut(data.Unavailable, "; ")
	f := found(DataUndecided, unit, "it waits for a decision: "+why)
	f.Remedy = cmp.Or(commands, f.Remedy)
	return f.listed("units that wait for a decision about their data", describe(unit))
}

// dataInReplicas returns the finding for a set that has the condition of that name.
func dataInReplicas(set adminapi.ProblemObject, c *metav1.Condition) finding {
	why, remedy, _ := strings.Cut(c.Message, "; ")
	f := found(DataInReplicas, set, why)
	f.Remedy = cmp.Or(remedy, f.Remedy)
	return f.listed("sets that have lasting data, but only replicas", describe(set))
}

func unownedData(o *dataOwnership, c agentapi.DataCopy) finding {
	id := agentapi.DataDirectory{Owner: o.record.Owner, Generation: c.Generation}.Name()
	f := found(DataUnowned, o.object, fmt.Sprintf("nothing owns its directory %s on %s", id, c.Agent)).about(id)
	if !o.holders.HasUnit && !o.record.Owner.Member {
		f.patience = removalTime
	}
	entry := fmt.Sprintf("%s on %s (%s)", o.record.Owner.Describe(), c.Agent, id)
	isImported := strings.HasPrefix(string(o.record.Owner.UID), "imported-") // the unit with its name is no successor of its owner
	if o.shadowed && !isImported && o.record.Intact(c) {
		f.Message += ", and the unit that now has the name has started without it"
		entry += " beside a new directory with that name"
	}
	if c.Generation <= o.record.GivenUp && o.record.Current() != nil && !c.Missing { // as when a lost machine returns after a recovery
		f.Message += ", which may have writes that the unit's present directory lacks"
		f.Remedy = `"data export ID" saves a directory that was replaced, and "data adopt ID" returns its unit to it; ` +
			`"data remove" it only if you do not need its last writes`
		entry += ", which may have writes that its unit lacks now"
	}
	return f.listed("data that nothing owns", entry)
}

// withOtherCopies adds to the remedy that another agent has a copy of a directory, from a move or made by hand.
func withOtherCopies(f finding, o *dataOwnership, c agentapi.DataCopy) finding {
	if advice := o.record.LeftoverAdvice(); advice != "" && f.Cause == DataStranded {
		f.Remedy += "; " + advice
	}
	if c.SeenOn != "" && f.Cause == DataStranded {
		id := agentapi.DataDirectory{Owner: o.record.Owner, Generation: c.Generation}.Name()
		f.Remedy += fmt.Sprintf(`; %[1]s has reported a copy, which "data adopt %[2]s --agent %[1]s" gives to the unit`, c.SeenOn, id)
	}
	return f
}

// keepsDataOn reports whether an owner would lose data with an agent's machine, and has not given that up or replaced it.
func keepsDataOn(record *agentapi.DataRecord, agentName string) bool {
	for _, c := range record.Copies {
		if c.Agent == agentName && record.IsOnlyCopy(c) && c.Generation > record.GivenUp {
			return true
		}
	}
	return false
}
