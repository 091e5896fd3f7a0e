package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// byWholeGang is the name of the index of units by gang that, unlike byGang, includes ended units.
const byWholeGang = "agents.wholegang"

// gangController numbers the members of gangs, and fails or restarts them together. Its keys are namespaces and gangs.
//
// A restart needs no state besides the members' own. The write that returns a member to the queue also sets its GangFence, which keeps
// it from being placed. This controller stops the members that were bound up to that fence, and clears it when they are unbound.
type gangController struct{ *lifecycle }

// gangMember is a unit of any of a pool's kinds.
type gangMember struct {
	kind   *declared
	unit   kind.Instance
	status *agent.UnitStatus
	needs  agent.Needs
}

func (d *declared) gangMember(unit kind.Instance) gangMember {
	needs, _ := d.needs(unit) // the scheduler reports a panic
	return gangMember{d, unit, d.status(unit), needs}
}

func (r *lifecycle) addGangController(m *controller.Manager) error {
	if len(r.unitControllers) == 0 {
		return nil
	}
	var sources []controller.Source
	for _, c := range r.unitControllers {
		err := c.units.AddIndex(byWholeGang, func(unit kind.Instance) []string {
			if needs, _ := c.needs(unit); needs.Gang != "" {
				return []string{unit.GetNamespace() + "/" + needs.Gang}
			}
			return nil
		})
		if err != nil {
			return err
		}
		sources = append(sources, controller.From(c.units, func(unit kind.Instance) []controller.Key {
			needs, _ := c.needs(unit)
			coordinated := needs.Gang != "" && (needs.Peers || needs.WholeGang || unitstatus.Extended(c.status(unit)).GangFence != 0)
			if coordinated {
				return []controller.Key{{Namespace: unit.GetNamespace(), Name: needs.Gang}}
			}
			return nil
		}))
	}
	_, err := controller.New(m, "gangs-"+r.resource, gangController{r}, controller.Config{Workers: 2, MaxDelay: r.Timeout / 4}, sources...)
	return err
}

func (r *lifecycle) gangMembers(key controller.Key) (members []gangMember) {
	for _, c := range r.unitControllers {
		for _, unit := range c.units.ByIndex(byWholeGang, key.Namespace+"/"+key.Name) {
			members = append(members, c.gangMember(unit))
		}
	}
	return members
}

// Reconcile implements controller.Reconciler.
func (r gangController) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	members := r.gangMembers(key)
	var errs []error
	for batch := range slices.Chunk(planGang(members), 64) {
		errs = append(errs, controller.SideBySide(len(batch), func(i int) error {
			return client.IgnoreNotFound(batch[i].kind.view.Send(ctx, r.Client, batch[i].unit, batch[i].event))
		}))
	}
	if len(assignIndexes(members)) > 0 {
		errs = append(errs, r.label(ctx, key))
	}
	return controller.Result{}, errors.Join(errs...)
}

// gangChange is an event for a member.
type gangChange struct {
	gangMember
	event unitstatus.Event
}

func planGang(members []gangMember) (changed []gangChange) {
	var failed, restarted *gangMember // the latest of each
	var oldest int64                  // the lowest fence of a bound member
	var succeeded *gangMember
	var unfinished int
	for i, m := range members {
		if !m.status.Ended() {
			unfinished++
		} else if unitstatus.Is(m.status, unitstate.Succeeded) && (succeeded == nil || m.status.Fence > succeeded.status.Fence) {
			succeeded = &members[i]
		}
		if m.failsGang() && (failed == nil || m.endedAfter(failed)) {
			failed = &members[i]
		}
		if m.gangFence() != 0 && (restarted == nil || m.gangFence() > restarted.gangFence()) {
			restarted = &members[i]
		}
		if unitstatus.Holds(m.status) {
			oldest = min(m.status.Fence, cmp.Or(oldest, m.status.Fence))
		}
	}
	for _, m := range members {
		var event unitstatus.Event
		switch s := m.status; {
		case unitstatus.Is(s, unitstate.Leaving|unitstate.Ended):
			continue
		case failed != nil && m.precedes(failed):
			why := fmt.Sprintf("its gang's member %s has ended: %s", failed.unit.GetName(), cmp.Or(failed.status.Message, failed.status.Reason))
			event = unitstatus.FailGang{Why: why}
		case unitstatus.Holds(s) && restarted != nil && s.Fence <= restarted.gangFence():
			why := fmt.Sprintf("its gang's member %s has stopped, so all start again", restarted.unit.GetName())
			event = unitstatus.Evict{Reason: unitstate.ReasonGangRestarts, Message: why}
		case m.gangFence() != 0 && (oldest == 0 || oldest > m.gangFence()):
			event = unitstatus.ReleaseGang{}
			if succeeded != nil && unfinished < m.needs.GangSize { // the scheduler would count that member, and place the rest
				why := fmt.Sprintf("its gang cannot start again as a whole, since %s has succeeded; it stopped with: %s",
					succeeded.unit.GetName(), s.Message)
				event = unitstatus.FailGang{Why: why}
			}
		default:
			continue
		}
		changed = append(changed, gangChange{m, event})
	}
	return changed
}

func (m *gangMember) gangFence() int64 {
	if m.status.Ended() {
		return 0
	}
	return unitstatus.Extended(m.status).GangFence
}

// failsGang reports whether a member has caused the rest of its gang to end. A member that was only ended by another has not.
func (m *gangMember) failsGang() bool {
	s := m.status
	return m.needs.WholeGang && unitstatus.Is(s, unitstate.Failed|unitstate.Canceled) && !m.failsWithGang() && s.EndedAt != nil
}

func (m *gangMember) failsWithGang() bool {
	return unitstatus.CauseOf(m.status) == unitstate.CauseGangFailed
}

// endedAfter orders two ended members. The version only breaks a tie, since any later write of an ended unit raises it.
func (m *gangMember) endedAfter(other *gangMember) bool {
	return cmp.Or(m.status.EndedAt.Compare(other.status.EndedAt.Time), cmp.Compare(revisionOf(m.unit), revisionOf(other.unit))) > 0
}

// precedes reports whether a member existed when another one ended. Members that are created later are a new gang under the same name.
func (m *gangMember) precedes(ended *gangMember) bool {
	created, at := m.unit.GetCreationTimestamp().Unix(), ended.status.EndedAt.Unix()
	if created != at { // times are stored in whole seconds
		return created < at
	}
	return cmp.Or(m.status.Fence, revisionOf(m.unit)) < revisionOf(ended.unit)
}

// awaitedByGang reports whether a unit has been placed with a whole gang, and has not ended. Its deletion has to end it first, so that the
// others fail.
func (d *declared) awaitedByGang(unit kind.Instance) bool {
	if s := d.status(unit); s.Ended() || s.QueuedAt == nil {
		return false
	}
	return d.gangMember(unit).needs.WholeGang
}

// gangMustLearnOf reports whether a deleted member has to stay, because its gang would otherwise keep running without it.
func (r *lifecycle) gangMustLearnOf(deleted gangMember) bool {
	if !deleted.failsGang() {
		return false
	}
	return slices.ContainsFunc(r.gangMembers(controller.Key{Namespace: deleted.unit.GetNamespace(), Name: deleted.needs.Gang}),
		func(m gangMember) bool {
			return !m.status.Ended() && !m.failsWithGang() && m.unit.GetDeletionTimestamp() == nil && m.precedes(&deleted)
		})
}

func lacksIndex(unit kind.Instance, needs *agent.Needs) bool {
	return needs.Peers && needs.Gang != "" && agent.Index(unit) < 0
}

// assignIndexes returns the members that lack an index, keyed by their new index. They get the lowest free indexes in the order of their
// names, once the gang is complete. A member that has failed or was canceled leaves its index to its replacement. A member that has
// succeeded keeps it while a member with an index is unfinished.
func assignIndexes(members []gangMember) map[int]gangMember {
	underWay := slices.ContainsFunc(members, func(m gangMember) bool { return !m.status.Ended() && agent.Index(m.unit) >= 0 })
	var lacking []gangMember
	taken, count := map[int]bool{}, 0
	for _, m := range members {
		if m.status.Ended() && (!underWay || m.status.Phase != agent.Succeeded) {
			continue
		}
		count++
		taken[agent.Index(m.unit)] = true
		if !m.status.Ended() && lacksIndex(m.unit, &m.needs) {
			lacking = append(lacking, m)
		}
	}
	if len(lacking) == 0 || (!underWay && count < lacking[0].needs.GangSize) {
		return nil
	}
	slices.SortFunc(lacking, func(a, b gangMember) int { // worker-9 comes before worker-10
		x, y := a.unit.GetName(), b.unit.GetName()
		return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y))
	})
	assigned := map[int]gangMember{}
	for index := 0; len(assigned) < len(lacking); index++ {
		if !taken[index] {
			assigned[index] = lacking[len(assigned)]
		}
	}
	return assigned
}

// label gives the members their indexes. It reads them again, since a cache that lacks an earlier label would lead to a duplicate index.
func (r gangController) label(ctx context.Context, key controller.Key) error {
	var members []gangMember
	for _, c := range r.unitControllers {
		if c.Units.Namespaced != (key.Namespace != "") {
			continue
		}
		page, err := client.For(r.Client, kind.Untyped(c.Units)).List(ctx, client.InNamespace(key.Namespace))
		if err != nil {
			return err
		}
		for _, unit := range page.Items {
			if m := c.gangMember(unit); m.needs.Gang == key.Name {
				members = append(members, m)
			}
		}
	}
	assigned := assignIndexes(members)
	for _, index := range slices.Sorted(maps.Keys(assigned)) {
		m := assigned[index]
		units := client.For(r.Client, kind.Untyped(m.kind.Units))
		_, err := units.Mutate(ctx, key.Namespace, m.unit.GetName(), func(unit kind.Instance) error {
			if unit.GetUID() == m.unit.GetUID() && agent.Index(unit) < 0 {
				unit.SetLabels(labels.Merge(unit.GetLabels(), labels.Set{agent.IndexLabel: strconv.Itoa(index)}))
			}
			return nil
		})
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}
