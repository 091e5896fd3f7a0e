package restores

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// judgeStart lets a binding continue and releases the runs in its way, or does neither.
func (r *review) judgeStart(ctx context.Context, u *unit, w agentapi.WaitingStart) (v agentapi.StartVerdict, err error) {
	v.Restored = r.restore.Follows(u.status.Fence)
	if w.Prepares || r.restore.Cluster() == 0 {
		return v, nil
	}
	if w.Admitted {
		if v.Wait, err = r.holdsBack(ctx, u); v.Wait == "" && err == nil {
			if v.Wait, err = r.awaitsOrder(ctx, u, w.Writer); v.Wait != "" {
				r.undecided++
			}
		}
		return v, err
	}
	obstacles := r.obstacles(u)
	if v.Wait, err = r.whyWait(ctx, u, w, obstacles); err != nil {
		return v, err
	}
	for _, h := range obstacles {
		if v.Wait == "" {
			h.verdict = agentapi.RunReleased
		} else if u.ordered() && u.replaces(h.unit) && u.claim() == h.claim() {
			v.Addresses = sharedAddresses(u, h.unit)
		}
	}
	if v.Wait == "" {
		r.request.Admitted = append(r.request.Admitted, w.Binding)
	} else {
		v.StandIn = standIn(u, slices.Concat(obstacles, r.runs))
	}
	return v, nil
}

// standIn returns the binding of the first run that can serve the set of a waiting unit, or "".
func standIn(u *unit, runs []*run) string {
	if u.claim() != "" || u.status.Policy.OnLost == agent.Exclusive || len(u.needs.Ports) == 0 {
		return ""
	}
	for _, h := range runs {
		canServe := h.kept() && u.inSetOf(h.unit) && h.claim() == "" && h.status.Ready
		if canServe {
			return h.binding()
		}
	}
	return ""
}

// sharedAddresses returns the addresses of a run for the ports that a unit has too.
func sharedAddresses(u, run *unit) map[string]string {
	addresses := map[string]string{}
	for _, port := range unitstatus.Extended(u.status).Ports {
		if address := run.status.Address(port.Name); address != "" && slices.Contains(unitstatus.Extended(run.status).Ports, port) {
			addresses[port.Name] = address
		}
	}
	return addresses
}

// obstacles returns the runs that must stop before a unit starts.
func (r *review) obstacles(u *unit) (obstacles []*run) {
	var staying []matching.Holding
	for _, binding := range r.request.Admitted {
		if other := r.bound[binding]; other != nil && other != u {
			staying = append(staying, other.holding())
		}
	}
	var others []*run
	for _, h := range r.runs {
		switch {
		case h.verdict == agentapi.RunBound:
			staying = append(staying, h.holding())
		case !h.kept(): // the agent waits until it has stopped
		case u.replaces(h.unit) || u.sharesDevice(h.unit):
			obstacles = append(obstacles, h)
		default:
			others = append(others, h)
		}
	}
	slices.SortStableFunc(others, func(a, b *run) int { return cmp.Compare(b.cost(u), a.cost(u)) })
	capacity := matching.Capacity(&r.offer)
	for _, h := range others {
		contested := maps.Clone(u.needs.Resources)
		maps.DeleteFunc(contested, func(name string, _ int64) bool { return h.needs.Resources[name] <= 0 || capacity[name] == 0 })
		if with := append(staying, h.holding()); matching.Fits(&r.offer, contested, with) {
			staying = with
		} else {
			obstacles = append(obstacles, h)
		}
	}
	return obstacles
}

// The cost of stopping a run for a unit that does not replace it.
const (
	sameSet   = iota // the unit takes over the run's work
	otherSet         // other units may start to take over its work
	protected        // it has its timeout, or waits for its successor
)

func (h *run) cost(u *unit) int {
	replaceable := h.set != nil && !h.ordered() && h.claim() == ""
	switch {
	case !replaceable || h.undecided != "" || h.verdict == agentapi.RunAwaited:
		return protected
	case u.inSetOf(h.unit):
		return sameSet
	}
	return otherSet
}

// holdsBack returns why the API would deny a unit's start, or "".
func (r *review) holdsBack(ctx context.Context, u *unit) (string, error) {
	why, err := u.kind.HoldsBack(ctx, r.restore, u.Instance)
	if why == "" && err == nil {
		why, err = r.AwaitsResults(ctx, u.kind.Keeper, u.Instance)
	}
	if why != "" || err != nil || u.status.Policy.OnLost != agent.Exclusive {
		return why, err
	}
	why, known := r.exclusive[u.GetNamespace()]
	if !known {
		why, err = r.exclusiveWait(ctx, u.GetNamespace())
		r.exclusive[u.GetNamespace()] = why
	}
	return why, err
}

// whyWait returns "" if a unit may start now. It has then taken the turns that this needs.
func (r *review) whyWait(ctx context.Context, u *unit, w agentapi.WaitingStart, obstacles []*run) (string, error) {
	if why, err := r.holdsBack(ctx, u); why != "" || err != nil {
		return why, err
	}
	for _, h := range obstacles { // before any run is made to yield
		if !u.replaces(h.unit) {
			continue
		}
		if why, err := r.replacementAwaitsOrder(ctx, u, h); why != "" || err != nil {
			r.undecided++
			return why, err
		}
	}
	var replaced *run
	for _, h := range obstacles {
		if u.replaces(h.unit) {
			replaced = h
		} else if yields, err := r.yields(ctx, h, u, w.Waited); !yields {
			return "the control plane was restored, and a run that the backup lacks still has the resources that the unit needs", err
		}
	}
	if why, err := r.awaitsRollout(ctx, u, replaced); why != "" || err != nil {
		return why, err
	}
	if replaced != nil && replaced.status.Ready && u.kind.PerAgent(u.Instance) {
		return r.takeTurn(ctx, u)
	}
	if !u.ordered() {
		return "", nil
	}
	revivedAfterRestore := replaced == nil && w.Revived && r.restore.Follows(u.status.Fence)
	if revivedAfterRestore && !r.restore.Settled() {
		return r.restore.WhyUnsettled(r.Timeout), nil
	}
	elsewhere := r.holderOf(ctx, u.name(), r.id.Name)
	if elsewhere == "" && !slices.ContainsFunc(obstacles, func(h *run) bool { return u.inSetOf(h.unit) }) {
		return "", nil
	}
	if why, err := r.takeTurn(ctx, u); why != "" || err != nil || elsewhere == "" {
		return why, err
	}
	if t, err := r.readTurn(ctx, turnKey(u)); err != nil || time.Since(t.Since) > r.Timeout+u.status.Policy.GracePeriod() {
		return "", err
	}
	return "the control plane was restored, and this unit's later run has yet to stop on " + elsewhere, nil
}

// awaitsRollout keeps a run from being stopped for a template that its set has left, and which may not understand the run's data.
// replaced is nil unless the run is on this machine.
func (r *review) awaitsRollout(ctx context.Context, u *unit, replaced *run) (why string, _ error) {
	switch {
	case u.claim() != "" || u.needs.Busy: // no rollout replaces it
		return "", nil
	case replaced != nil && replaced.template() == u.template():
		return "", nil
	case replaced == nil && (!u.ordered() || r.holderOf(ctx, u.name(), r.id.Name) == ""):
		return "", nil
	}
	set, err := u.readSet(ctx)
	if set == nil {
		return "", err
	}
	current, halted, err := unitset.CurrentTemplate(set)
	skipsRollout := halted && (replaced == nil || replaced.template() != current)
	if err != nil || u.template() == current || skipsRollout {
		return "", err
	}
	return "the control plane was restored, and the unit has an earlier template: it waits until its set's rollout replaces it", nil
}

// yields reports whether a run stops for a unit that does not replace it. Units that have swapped machines or devices since the backup
// would wait for each other forever, so after two timeouts it suffices that the run's own successor lacks nothing but capacity.
func (r *review) yields(ctx context.Context, h *run, u *unit, waited time.Duration) (bool, error) {
	switch {
	case h.undecided != "":
		return false, nil
	case h.cost(u) != protected:
		return true, nil
	case waited < 2*r.Timeout || h.verdict != agentapi.RunAwaited:
		return false, nil
	case h.queued && u.inSetOf(h.unit): // the run's member may be created only after u, which takes the turn in whyWait
		return true, nil
	case h.queued:
		why, err := r.takeTurn(ctx, h.unit)
		return why == "" && err == nil, err
	case h.successor == nil:
		return false, nil
	case !h.successor.active(): // the scheduler has given its capacity to this unit
		return unitstatus.DataObstacle(h.successor.status) == "" && !h.ordered(), nil
	}
	why, err := r.holdsBack(ctx, h.successor)
	mayStart := why == "" && err == nil
	if mayStart && h.successor.ordered() && !u.inSetOf(h.unit) {
		why, err = r.takeTurn(ctx, h.successor)
	}
	return why == "" && err == nil, err
}
