package agents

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
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// Lasting data has one source of truth, its owner's agentapi.DataRecord. A unit's status follows that record, for the scheduler and for
// users. Since the status can be behind, a binding and a start each read the record again.
//
//  1. The data controller gives a new unit its agent.DataStatus. Until then the scheduler does not see the unit.
//  2. A binding keeps the current generation, or names a new one.
//  3. The agent creates the directory of a new generation, and has it recorded. Only then does it prepare and start the unit.

func validateData(data agent.Data) error {
	if data.GiveUpAfter != 0 && !data.Keep {
		return errors.New("it has a time to give up its data, but no data: set Data.Keep")
	}
	return validateDuration("time to give up its data", data.GiveUpAfter, maxTimeout, "never")
}

// setOfMember returns the UID of the ordered set of which a unit is a member, or "".
func setOfMember(unit kind.Instance) types.UID {
	set := unit.GetAnnotations()[agentapi.MemberAnnotation]
	if set == "" || len(set) > 64 || agent.Index(unit) < 0 {
		return ""
	}
	return types.UID(set)
}

// guardMember returns why a write may not make a unit a member, and so give it that member's data, or "". old may be nil.
func guardMember(user *authn.User, unit, old kind.Instance) string {
	var was string
	if old != nil {
		was = old.GetAnnotations()[agentapi.MemberAnnotation]
	}
	if unit.GetAnnotations()[agentapi.MemberAnnotation] == was || user.In(authn.GroupMasters) { // as the controller of sets is
		return ""
	}
	return "only an ordered set writes the annotation " + agentapi.MemberAnnotation + ": keep it in an update, and omit it from a copy"
}

func (d *declared) dataOwner(unit kind.Instance) agentapi.DataOwner {
	set := setOfMember(unit)
	if data := d.status(unit).Data(); data != nil { // a later change of the annotation changes nothing
		set = data.Set
	}
	return agentapi.DataOwnerOf(d.Units.String(), unit, set)
}

// dataPins reports whether a unit must stay with its data. An idle unit of a pool is as good as any new one.
func (d *declared) dataPins(unit kind.Instance, needs *agent.Needs) bool {
	pooled := d.inSet(unit) && agent.Index(unit) < 0 && !d.perAgent(unit) && !d.dataOwner(unit).Member
	return !pooled || needs.Busy || unit.GetLabels()[agentapi.ClaimLabel] != ""
}

// pinToData makes a unit need the agent that has its data. If it needs another, the data controller keeps it waiting.
func (d *declared) pinToData(unit kind.Instance, needs *agent.Needs) {
	if data := d.status(unit).Data(); data != nil && d.dataPins(unit, needs) {
		needs.Agent = cmp.Or(needs.Agent, data.Agent)
	}
}

// awaitsData reports whether an unbound unit is kept from the scheduler.
func awaitsData(s *agent.UnitStatus, needs *agent.Needs) bool {
	data := s.Data()
	return data == nil && needs.Data.Keep || data != nil && data.Unavailable != ""
}

// awaitsUncordon reports whether a per-agent unit waits on a drained agent with its data. As with a suspension, that wait does not count.
func (d *declared) awaitsUncordon(unit kind.Instance) bool {
	s := d.status(unit)
	return unitstate.Stranded(s) && s.Data().Reason == agentapi.MachineDrained && d.perAgent(unit)
}

// needsLastingAgent reports whether a unit is a member with data, which no ephemeral agent gets.
func needsLastingAgent(s *agent.UnitStatus) bool { return s.Data() != nil && s.Data().Set != "" }

// bindData returns the data of a new binding to the agent of a Lease.
func (d *declared) bindData(ctx context.Context, unit kind.Instance, b *unitstate.Bind, lease *coordinationv1.Lease,
) (*agent.DataStatus, error) {
	s, needs := d.status(unit), b.Needs
	switch {
	case awaitsData(s, needs):
		return nil, errors.New("it waits for its data")
	case s.Data() == nil:
		return nil, nil
	case machineOf(lease) == "":
		return nil, fmt.Errorf("%s %s has no machine ID, which lasting data needs: see its log", d.Kind.Name, b.Agent)
	}
	record, err := d.pools.readData(ctx, d.dataOwner(unit))
	if err != nil {
		return nil, err
	}
	record.recover(s.Data())
	next := agent.DataStatus{Set: s.Data().Set, Agent: b.Agent, Pinned: d.dataPins(unit, needs)}
	switch current := record.Current(); {
	case current != nil && current.On(b.Agent, machineOf(lease)) && !current.Missing:
		next.Generation, next.Created = current.Generation, true
		return &next, nil
	case current != nil && next.Pinned:
		return nil, fmt.Errorf("its data is not on %s", b.Agent)
	case next.Pinned:
		if why, err := d.mayHaveUnknownData(ctx, unit, record); why != "" || err != nil {
			return nil, cmp.Or(err, errors.New(why))
		}
	}
	next.Generation = max(b.Fence, record.GivenUp+1)
	for _, c := range slices.DeleteFunc(record.Copies, func(c agentapi.DataCopy) bool { return c.Stray }) {
		next.Generation = max(next.Generation, c.Generation+1)
	}
	return &next, nil
}

// guardDataStart returns why a unit may not start with the data in its status, or "".
func (d *declared) guardDataStart(ctx context.Context, unit kind.Instance, needs *agent.Needs) (denial string, err error) {
	data := d.status(unit).Data()
	if data == nil && !needs.Data.Keep {
		return "", nil
	}
	if data == nil {
		return "the unit was bound without the lasting data that it needs", nil
	}
	// The epoch is read first: the record then has the reports of all agents that it no longer waits for.
	e, err := d.readDataEpoch(ctx)
	if err != nil {
		return "", err
	}
	if why := e.holdsBack(data.Generation, d.dataMayHaveMoved(unit)); why != "" {
		held := apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New(why)) // after a 503, it could start offline
		held.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: agentapi.DataUnavailableCause}}
		return "", held
	}
	record, err := d.pools.readData(ctx, d.dataOwner(unit))
	if err != nil {
		return "", err
	}
	return record.supersedes(data), nil
}
