package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

// settleBound covers dead connections, an election, a timeout, a grace period and the longest back-off of a unit.
const settleBound = 150 * time.Second

// checkSettles checks that the store eventually matches the running units, once the faults have ended.
func (f *fleet) checkSettles() {
	f.calm.Store(true)
	f.eventually("the fleet settles", settleBound, func(ctx context.Context) error {
		f.reviveAgents()
		return errors.Join(f.agentsReady(ctx), f.schedulerRuns(ctx), f.phasesMatch(ctx), f.nothingFits(ctx))
	})
}

// checkQueueMoves frees capacity in a healthy fleet, which must be used at once.
func (f *fleet) checkQueueMoves() {
	for _, r := range f.history.running() {
		if r.unit.Status.Policy.OnLost == agent.Exclusive { // its deletion cannot be forced
			continue
		}
		f.notef("delete %s at once", r.unit.Name)
		err := client.For(f.client(), kindOf(r.unit)).Delete(f.ctx, r.unit.Namespace, r.unit.Name, client.GracePeriod(0))
		f.must("delete "+r.unit.Name, client.IgnoreNotFound(err))
		f.sleep(300 * time.Millisecond)
		f.eventually("freed capacity is used", 2*time.Second, f.nothingFits)
	}
}

// checkEmpties deletes all units.
func (f *fleet) checkEmpties() {
	f.notef("delete all units")
	f.eventually("deleted units stop and disappear", settleBound, func(ctx context.Context) error {
		all, err := listUnits(ctx, f.client())
		for _, u := range all {
			if u.DeletionTimestamp == nil {
				err = errors.Join(err, client.For(f.client(), kindOf(u)).Delete(ctx, u.Namespace, u.Name))
			}
			err = errors.Join(err, fmt.Errorf("%s exists", describe(u)))
		}
		if err != nil {
			return err
		}
		return f.phasesMatch(ctx)
	})
}

func (f *fleet) agentsReady(ctx context.Context) error {
	for _, name := range agentNames {
		if running, _ := f.machinesOf(name); len(running) != 1 || running[0].current.ctx.Err() != nil {
			return fmt.Errorf("the agent %s is stopping, or runs on %d machines", name, len(running))
		}
		if w, err := client.For(f.client(), workers).Get(ctx, "", name); err != nil || !takesUnits(w) {
			return errors.Join(fmt.Errorf("the agent %s is not ready", name), err)
		}
	}
	return nil
}

func takesUnits(w *worker) bool {
	draining := w.Labels[agentapi.DrainingLabel] != "" || w.Labels[agentapi.EvacuateLabel] != ""
	return agent.Ready(w) && !draining && w.Annotations[agentapi.ClosedAnnotation] == ""
}

// schedulerRuns checks that a unit without requests is placed, since a fleet can look settled while no member leads.
func (f *fleet) schedulerRuns(ctx context.Context) error {
	units := client.For(f.client(), jobs)
	probe, err := units.Get(ctx, "default", "probe")
	if apierrors.IsNotFound(err) {
		probe, err = units.Create(ctx, newUnit("default", "probe", unitSpec{}))
	}
	if err == nil && !holdsAgent(probe) {
		err = fmt.Errorf("%s is not placed", describe(probe))
	}
	return err
}

// phasesMatch checks that exactly the units run that are Running, and that none is between two stable phases.
func (f *fleet) phasesMatch(ctx context.Context) error {
	all, err := listUnits(ctx, f.client())
	errs, runs := []error{err}, f.history.running()
	for _, u := range all {
		s, needs := u.Status, u.Spec.Needs
		followsSpec := s.Policy.Restart == agent.Always && (s.Policy.MaxStarts == 0 || s.Starts < s.Policy.MaxStarts)
		at := slices.IndexFunc(runs, func(r *unitRun) bool {
			current := !followsSpec || r.unit.Spec.Version == u.Spec.Version
			return r.unit.UID == u.UID && r.unit.Status.Fence == s.Fence && r.process.agent == s.Agent && r.ctx.Err() == nil && current
		})
		switch {
		case u.DeletionTimestamp != nil, needs.Canceled && !s.Ended(), needs.Suspended && holdsAgent(u):
			errs = append(errs, fmt.Errorf("%s is deleted, canceled or suspended", describe(u)))
		case s.Available() && at >= 0:
			runs = slices.Delete(runs, at, at+1)
		case holdsAgent(u):
			errs = append(errs, fmt.Errorf("%s is not available, or does not run with its current spec", describe(u)))
		case queued(u): // nothingFits checks why
			runs = slices.DeleteFunc(runs, func(r *unitRun) bool { return f.history.awaitsReplacement(r, u) })
		}
	}
	for _, r := range runs {
		errs = append(errs, fmt.Errorf("%s still runs %s", r.process.name, describe(r.unit)))
	}
	return errors.Join(errs...)
}

// nothingFits checks that each waiting unit has a reason. It computes capacity, quota and gangs itself, and asks the scheduler only
// about reservations.
func (f *fleet) nothingFits(ctx context.Context) error {
	all, unitsErr := listUnits(ctx, f.client())
	agents, agentsErr := client.For(f.client(), workers).List(ctx)
	if err := errors.Join(unitsErr, agentsErr); err != nil {
		return err
	}
	free, quota := map[string]int64{}, int64(quotaCPUs)
	for _, w := range agents.Items {
		if takesUnits(w) {
			free[w.Name] = agentCPUs
		}
	}
	for _, u := range all {
		if holdsAgent(u) {
			free[u.Status.Agent] -= cpusOf(u)
			if u.Namespace == limitedNamespace {
				quota -= cpusOf(u)
			}
		}
	}
	for _, u := range all {
		if !queued(u) {
			continue
		}
		switch needed, complete := placesNeeded(u, all); {
		case places(u, free) < needed:
		case !complete:
			f.count("unit held by an incomplete gang", 1)
		case u.Namespace == limitedNamespace && needed*cpusOf(u) > quota:
			f.count(heldByQuota, 1)
		default:
			if err := f.reserved(ctx, u, all, free, needed); err != nil {
				return err
			}
		}
	}
	return nil
}

func queued(u *unit) bool {
	return u.Status.Phase == agent.Waiting && !u.Spec.Needs.Suspended && !u.Spec.Needs.Canceled
}

// placesNeeded returns how many units must be placed together with u, including it, and whether as many wait. A gang's units are alike.
func placesNeeded(u *unit, all []*unit) (needed int64, complete bool) {
	if u.Spec.Needs.Gang == "" {
		return 1, true
	}
	needed = int64(u.Spec.Needs.GangSize)
	var waiting int64
	for _, other := range all {
		endedOnAgent := other.Status.Ended() && other.Status.Agent != ""
		switch phase := other.Status.Phase; {
		case other.Spec.Needs.Gang != u.Spec.Needs.Gang:
		case queued(other):
			waiting++
		case phase == agent.Bound || phase == agent.Running || endedOnAgent:
			needed--
		}
	}
	return max(1, needed), waiting >= needed
}

// reserved returns an error unless the scheduler reserves the quota or the places that u needs for another unit.
func (f *fleet) reserved(ctx context.Context, u *unit, all []*unit, free map[string]int64, needed int64) error {
	own, err := f.explain(ctx, u)
	if err != nil {
		return err
	}
	free = maps.Clone(free)
	for _, other := range all {
		together := other == u || (u.Spec.Needs.Gang != "" && other.Spec.Needs.Gang == u.Spec.Needs.Gang)
		if together || !queued(other) || other.Spec.Needs.Priority < u.Spec.Needs.Priority {
			continue
		}
		e, err := f.explain(ctx, other)
		if err != nil {
			return err
		}
		free[e.Nominated] -= cpusOf(other)
	}
	// For a member of a gang that fits alone, ReservedFor does not prove that too few places are left.
	fitsAlone := own.HeldBy == "" && slices.ContainsFunc(own.Targets, func(t scheduler.TargetVerdict) bool { return t.Fits })
	if (len(own.ReservedFor) == 0 || fitsAlone) && places(u, free) >= needed {
		return fmt.Errorf("%s waits although it fits into %v; the scheduler explains: %+v", describe(u), free, own)
	}
	f.count("unit held by a reservation", 1)
	return nil
}

// explain asks the member that schedules.
func (f *fleet) explain(ctx context.Context, u *unit) (e *scheduler.Explanation, err error) {
	for i := range f.servers {
		if e, err = f.servers[i].running.Load().plane.Explain(ctx, u); err == nil {
			break
		}
	}
	return e, err
}

// places returns how many units like u fit into the free CPUs of the agents.
func places(u *unit, free map[string]int64) (count int64) {
	if cpusOf(u) == 0 {
		return math.MaxInt64
	}
	for _, cpus := range free {
		count += max(0, cpus) / cpusOf(u)
	}
	return count
}
