package lastingdata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Keeper decides about the data of one kind of units.
type Keeper struct {
	*fleet.Declared
	records          *Records
	needsWithoutData func(kind.Instance) (agent.Needs, error)
}

// NewKeeper adds a kind to the records of its pool. needsWithoutData returns a unit's needs before Pin.
func NewKeeper(records *Records, d *fleet.Declared, needsWithoutData func(kind.Instance) (agent.Needs, error)) *Keeper {
	k := &Keeper{d, records, needsWithoutData}
	records.keepers[d.Units.String()] = k
	return k
}

// setOfMember returns the UID of the ordered set of which a unit is a member, or "".
func setOfMember(unit kind.Instance) types.UID {
	set := unit.GetAnnotations()[agentapi.MemberAnnotation]
	if set == "" || len(set) > 64 || agent.Index(unit) < 0 {
		return ""
	}
	return types.UID(set)
}

// GuardMember returns why a write may not make a unit a member, and so give it that member's data, or "". old may be nil.
func GuardMember(user *authn.User, unit, old kind.Instance) string {
	var was string
	if old != nil {
		was = old.GetAnnotations()[agentapi.MemberAnnotation]
	}
	if unit.GetAnnotations()[agentapi.MemberAnnotation] == was || user.In(authn.GroupMasters) { // the set controller is in this group
		return ""
	}
	return "only an ordered set writes the annotation " + agentapi.MemberAnnotation + ": keep it in an update, and omit it from a copy"
}

func (d *Keeper) dataOwner(unit kind.Instance) agentapi.DataOwner {
	set := setOfMember(unit)
	if data := d.Status(unit).Data(); data != nil { // a later change of the annotation changes nothing
		set = data.Set
	}
	return agentapi.DataOwnerOf(d.Units.String(), unit, set)
}

// Pin makes a unit need the agent that has its data. If it needs another agent, the data controller keeps it waiting.
func (d *Keeper) Pin(unit kind.Instance, needs *agent.Needs) {
	if data := d.Status(unit).Data(); data != nil && d.dataPins(unit, needs) {
		needs.Agent = cmp.Or(needs.Agent, data.Agent)
	}
}

// Awaited reports whether an unbound unit is kept from the scheduler.
func Awaited(s *agent.UnitStatus, needs *agent.Needs) bool {
	data := s.Data()
	return (data == nil && needs.Data.Keep) || (data != nil && data.Unavailable != "")
}

// AwaitsUncordon reports whether a per-agent unit waits on a drained agent with its data. As with a suspension, that wait does not count.
func (d *Keeper) AwaitsUncordon(unit kind.Instance) bool {
	s := d.Status(unit)
	return unitstatus.Stranded(s) && s.Data().Reason == agentapi.MachineDrained && d.PerAgent(unit)
}

// NeedsLastingAgent reports whether a unit is a member with data, which no ephemeral agent gets.
func NeedsLastingAgent(s *agent.UnitStatus) bool { return s.Data() != nil && s.Data().Set != "" }

// InOrderedSet reports whether a unit has data that the next unit with its name gets.
func InOrderedSet(unit kind.Instance, s *agent.UnitStatus) bool {
	return NeedsLastingAgent(s) && unit.GetAnnotations()[agentapi.MemberAnnotation] != ""
}

// Bind returns the data of a new binding to the agent of a Lease.
func (d *Keeper) Bind(ctx context.Context, unit kind.Instance, b *unitstatus.Bind, lease *coordinationv1.Lease,
) (*agent.DataStatus, error) {
	s, needs := d.Status(unit), b.Needs
	switch {
	case Awaited(s, needs):
		return nil, errors.New("it waits for its data")
	case s.Data() == nil:
		return nil, nil
	case fleet.MachineOf(lease) == "":
		return nil, fmt.Errorf("%s %s has no machine ID, which lasting data needs: see its log", d.Kind.Name, b.Agent)
	}
	record, err := d.records.readData(ctx, d.dataOwner(unit))
	if err != nil {
		return nil, err
	}
	record.recover(s.Data())
	if access, err := d.moveAccess(ctx, record); access.why != "" || err != nil {
		return nil, cmp.Or(err, errors.New(access.why))
	}
	next := agent.DataStatus{Set: s.Data().Set, Agent: b.Agent}
	if next.Pinned, err = d.decidePin(ctx, unit, needs, record); err != nil {
		return nil, err
	}
	if len(record.Copies) == 0 && d.PerAgent(unit) {
		if next.Set, err = d.setOfNewData(ctx, unit, b.Agent); err != nil {
			return nil, err
		}
	}
	switch current := record.Current(); {
	case current != nil && current.On(b.Agent, fleet.MachineOf(lease)) && !current.Missing:
		next.Generation, next.Created = current.Generation, true
		return &next, nil
	case current != nil && next.Pinned:
		return nil, fmt.Errorf("its data is not on %s", b.Agent)
	case next.Pinned:
		if other, err := d.mayHaveOtherData(ctx, unit, record); other.why != "" || err != nil {
			return nil, cmp.Or(err, errors.New(other.why))
		}
	}
	next.Generation = max(b.Fence, record.GivenUp+1)
	for _, c := range slices.DeleteFunc(record.Copies, func(c agentapi.DataCopy) bool { return c.Stray }) {
		next.Generation = max(next.Generation, c.Generation+1)
	}
	return &next, nil
}

// GuardStart returns why a unit may not start with the data in its status, or "".
func (d *Keeper) GuardStart(ctx context.Context, unit kind.Instance, needs *agent.Needs) (denial string, err error) {
	data := d.Status(unit).Data()
	if data == nil && !needs.Data.Keep {
		return "", nil
	}
	if data == nil {
		return "the unit was bound without the lasting data that it needs", nil
	}
	// The epoch is read first: the record then has the reports of all agents that it no longer waits for.
	e, err := d.records.readDataEpoch(ctx)
	if err != nil {
		return "", err
	}
	if why := d.holdsBack(&e, unit, true); why != "" {
		held := apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New(why)) // after a 503, it could start offline
		held.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: agentapi.DataUnavailableCause}}
		return "", fleet.HeldBack(held, why)
	}
	record, err := d.records.readData(ctx, d.dataOwner(unit))
	if err != nil {
		return "", err
	}
	return record.supersedes(data), nil
}
