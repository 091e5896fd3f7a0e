package restores

import (
	"cmp"
	"context"
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// run is a held run, with the findings of a review.
type run struct {
	*unit
	report    agentapi.HeldRun
	set       kind.Instance // nil if the store has no set for the run
	successor *unit         // the stored unit that replaces it, or nil
	queued    bool          // its ordered set creates the member only after another has started
	verdict   agentapi.RunVerdict
	why       string // the reason why the run is kept
	undecided string // why only an order may stop it, or ""
}

// kept reports whether the run continues without a binding.
func (h *run) kept() bool { return h.verdict == "" || h.verdict == agentapi.RunAwaited }

// judgeRun decides on a run, without regard to the needs of the starts on its machine.
func (r *review) judgeRun(ctx context.Context, h *run) (_ agentapi.RunVerdict, err error) {
	switch {
	case r.bound[h.binding()] != nil:
		return agentapi.RunBound, nil
	case h.report.Cluster == r.restore.Cluster() || !r.restore.Follows(h.revision()):
		return agentapi.RunUnbound, nil
	case h.report.Stopping:
		return agentapi.RunReleased, nil
	}
	if h.set, err = h.readSet(ctx); err != nil {
		return "", err
	}
	next, err := r.successorOf(ctx, h)
	if err == nil {
		h.undecided, err = r.runAwaitsOrder(ctx, h, next)
	}
	switch {
	case err != nil:
		return "", err
	case next == nil && h.isWantedMember():
		return r.judgeUncreated(ctx, h)
	case next == nil:
		return r.judgeSurplus(ctx, h)
	case next.GetUID() == h.GetUID() && next.unwanted(), next.needs.Policy.OnLost == agent.Exclusive:
		return agentapi.RunReleased, nil
	case r.adopt(ctx, h, next):
		return agentapi.RunBound, nil
	case next.status.Asleep() && r.mayAdopt(h, next): // the scheduler checks its resources and its quota
		h.why = "its unit is waking"
		return agentapi.RunAwaited, next.kind.Send(ctx, r.Client, next.Instance, unitstatus.Wake{Why: "it still runs after a restore"})
	case next.unwanted() || next.status.Asleep():
		return r.judgeSurplus(ctx, h)
	}
	h.successor = next
	return r.judgeReplaced(ctx, h)
}

func (r *review) successorOf(ctx context.Context, h *run) (*unit, error) {
	next, err := h.kind.get(ctx, h.GetNamespace(), h.GetName())
	if next != nil || err != nil {
		return next, err
	}
	for _, u := range r.bound {
		if u.active() && u.replaces(h.unit) {
			return u, nil
		}
	}
	if h.set == nil || !h.kind.PerAgent(h.Instance) {
		return nil, nil
	}
	waiting := client.Fields(fields.OneTermEqualSelector(agentapi.PhaseField, string(agent.Waiting)))
	page, err := client.For(r.Client, kind.Untyped(h.kind.Units)).List(ctx, client.InNamespace(h.GetNamespace()), waiting)
	for _, obj := range page.Items {
		if obj.GetAnnotations()[agentapi.AgentAnnotation] == r.id.Name && h.kind.wrap(obj).replaces(h.unit) {
			return h.kind.wrap(obj), nil
		}
	}
	return nil, err
}

// mayAdopt reports whether the backup binds or pins the unit of a run to this machine. A fence that the store has yet
// to reach would exceed later ones.
func (r *review) mayAdopt(h *run, next *unit) bool {
	fence := h.status.Fence
	placed := next.pinnedTo(r.id.Name) || (r.bound[next.binding()] != nil && r.restore.Follows(next.status.Fence))
	return placed && next.GetUID() == h.GetUID() && next.claim() == h.claim() && maps.Equal(next.needs.Resources, h.needs.Resources) &&
		fence > 0 && fence <= r.Store.Position().Revision && r.restore.Follows(fence)
}

// adopt reports whether it has restored a run's binding. If only the write fails, the stored binding does not start in this review.
func (r *review) adopt(ctx context.Context, h *run, next *unit) bool {
	event := unitstatus.Adopt{Run: h.status}
	if _, err := unitstatus.Apply(*next.status, time.Now(), event); err != nil || r.bound[next.binding()] == nil || !r.mayAdopt(h, next) {
		return false
	}
	if own, err := r.OwnsBinding(ctx, r.id, h.status.Fence); err == nil && !own {
		return false
	}
	delete(r.bound, next.binding())
	return next.kind.Send(ctx, r.Client, next.withOwnFieldsOf(h.Instance), event) == nil
}

// isWantedMember reports whether the run's set is ordered, and has or will have a member with its name.
func (h *run) isWantedMember() bool {
	return h.ordered() && h.set != nil && h.set.GetDeletionTimestamp() == nil && agent.Index(h.Instance) < unitset.Size(h.set)
}

// judgeUncreated keeps the run of a member that has no unit yet. A run that has the turn always stops, since the others wait for that.
func (r *review) judgeUncreated(ctx context.Context, h *run) (agentapi.RunVerdict, error) {
	t, err := r.readTurn(ctx, turnKey(h.unit))
	if err != nil {
		return "", err
	}
	if t.Member == h.GetName() {
		return agentapi.RunReleased, nil
	}
	h.why, h.queued = "its set has yet to create this member", agent.Index(h.Instance) >= len(unitset.DueMembers(h.set))
	return agentapi.RunAwaited, nil
}

// judgeSurplus keeps a run that no unit replaces for one timeout. The timeout begins when the other units of its set may start.
func (r *review) judgeSurplus(ctx context.Context, h *run) (_ agentapi.RunVerdict, err error) {
	h.why = "it stops after the agents' timeout"
	switch {
	case h.undecided != "", h.set != nil && h.needs.Data.Keep && !r.restore.Settled():
		return agentapi.RunAwaited, nil
	case h.report.Unneeded < r.Timeout || (h.set != nil && !r.restore.Settled()):
		return "", nil
	case !h.ordered():
		return agentapi.RunReleased, nil
	}
	if h.why, err = r.takeTurn(ctx, h.unit); h.why != "" || err != nil {
		return "", err
	}
	return agentapi.RunReleased, nil
}

// judgeReplaced releases a run whose successor starts on another machine. judgeStart does that for a successor on this machine.
func (r *review) judgeReplaced(ctx context.Context, h *run) (agentapi.RunVerdict, error) {
	next, s := h.successor, h.successor.status
	h.why = cmp.Or(s.Message, "its replacement has yet to start")
	if !next.active() || s.Agent == r.id.Name || s.AgentLost {
		return agentapi.RunAwaited, nil
	}
	// The backup can show a unit as Running on a machine that is off.
	starts := s.Phase == agent.Running && (!r.restore.Awaits(s.Agent) || !r.restore.Follows(s.Fence))
	if next.ordered() && !starts {
		t, err := r.readTurn(ctx, turnKey(next))
		if err != nil {
			return "", err
		}
		starts = t.Member == next.GetName()
	}
	if starts {
		return agentapi.RunReleased, nil
	}
	return agentapi.RunAwaited, nil
}
