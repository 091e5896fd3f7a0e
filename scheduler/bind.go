package scheduler

import (
	"context"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// bind carries a decided unit from Reserve to PostBind. The unit is assumed on the target; whatever goes wrong takes
// that back, and is returned.
func (s *Scheduler) bind(ctx context.Context, e *entry, c *Cycle, t *Target) *Verdict {
	v := s.reserve(ctx, c, t)
	if v == nil {
		v = s.permit(ctx, e, c, t)
	}
	for _, p := range s.profile(c.Unit).preBinds {
		if v != nil {
			break
		}
		v = s.calls.call(p.name, "PreBind", func() *Verdict { return p.stage.PreBind(ctx, c, t) })
	}
	switch {
	case v != nil:
		c.gang.withdraw()
	case c.gang != nil:
		v = s.writeMember(ctx, e, c, t)
	default:
		v = s.write(ctx, c, t)
	}

	finishing, cancel := rungroup.Finishing(ctx) // a stop must not keep plugins from completing or undoing their work
	defer cancel()
	if v == nil {
		for _, p := range s.profile(c.Unit).postBinds {
			s.report(c.Unit.Object, s.calls.call(p.name, "PostBind", func() *Verdict { p.stage.PostBind(finishing, c, t); return nil }))
		}
		if !c.Unit.key.kind.OmitScheduledEvents {
			s.recorder.Event(c.Unit.Object, corev1.EventTypeNormal, "Scheduled", "Successfully assigned %s to %s", c.Unit.key, t.Name)
		}
		return nil
	}
	for _, p := range slices.Backward(s.profile(c.Unit).reserves) {
		s.report(c.Unit.Object, s.calls.call(p.name, "Unreserve", func() *Verdict { p.stage.Unreserve(finishing, c, t); return nil }))
	}
	// Any objection counts as a failure, since the capacity that the unit gives up is itself a reason to try it again.
	blameless := sentBack(v) && c.gang == nil
	if !blameless {
		s.queue.fail(e)
	}
	s.unassume(c.Unit)
	if ctx.Err() != nil {
		return v
	}
	if v.Plugin == outdated {
		s.log.Debug("a decision is outdated", zap.Stringer("unit", c.Unit.key), zap.String("reason", v.Reason))
		s.queue.resume(e)
		return v
	}
	s.log.Info("binding failed", zap.Stringer("unit", c.Unit.key), zap.String("target", t.Name), zap.String("plugin", v.Plugin), zap.String("reason", v.Reason))
	if v.Code == Failed {
		// A strict Bind fails for any edit since the decision, which is no error of the unit.
		if edited := c.Unit.key.kind.StrictBind && v.Plugin == "" && apierrors.IsConflict(v.Err); !edited {
			s.refuse(ctx, c.Unit, corev1.PodReasonSchedulerError, "binding to "+t.Name+": "+v.failure())
		}
		s.queue.noteFailure(e, v)
		s.queue.resume(e)
		return v
	}
	s.refuse(ctx, c.Unit, corev1.PodReasonUnschedulable, whyRefused(v, t.Name))
	if blameless { // it only lacks capacity now
		s.queue.resume(e)
	} else {
		s.queue.park(e, []string{v.Plugin})
	}
	return v
}

func (s *Scheduler) reserve(ctx context.Context, c *Cycle, t *Target) *Verdict {
	for _, p := range s.profile(c.Unit).reserves {
		if v := s.calls.call(p.name, "Reserve", func() *Verdict { return p.stage.Reserve(ctx, c, t) }); v != nil {
			return v
		}
	}
	return nil
}

// write lets the first binder that wants to bind, and the workload's own otherwise. A lost reply is no failure: the
// object itself says whether it was bound.
func (s *Scheduler) write(ctx context.Context, c *Cycle, t *Target) *Verdict {
	for _, p := range s.profile(c.Unit).binds {
		if v := s.calls.call(p.name, "Bind", func() *Verdict { return p.stage.Bind(ctx, c, t) }); v == nil || v.Code != Skip {
			return v
		}
	}
	return s.writeVersion(ctx, c, t, c.Unit.Object, maxRebinds)
}

// maxRebinds bounds the writes of a permitted unit whose status keeps changing.
const maxRebinds = 3

// writeVersion binds one version of the cycle's unit with the workload's own function.
func (s *Scheduler) writeVersion(ctx context.Context, c *Cycle, t *Target, obj kind.Instance, rebinds int) *Verdict {
	var err error
	bind := c.Unit.key.kind.Bind
	if v := s.calls.call(workload, "Bind", func() *Verdict { err = bind(ctx, s.client, obj, t.Name); return nil }); v != nil {
		return v
	}
	if err == nil || apierrors.IsNotFound(err) {
		return nil // not found: the unit is gone, and its deletion frees the target
	}

	resp, getErr := s.client.Do(ctx, &client.Request{
		Verb: client.Get, Kind: c.Unit.Kind(), Namespace: c.Unit.key.Namespace, Name: c.Unit.key.Name,
	})
	if getErr != nil || !sameUID(resp.Object, obj) {
		return Fail(err)
	}
	now, v := s.unitOf(c.Unit.key.kind, resp.Object)
	if v != nil {
		return Fail(err)
	}
	if now.target() == t.Name {
		return nil
	}

	// The status has reported the wait for a permit. Another attempt would need another permit, and so on.
	stillPermitted := c.permit != nil && s.mine(now) && !outdates(c.Unit, now)
	if stillPermitted && apierrors.IsConflict(err) && rebinds > 0 {
		return s.writeVersion(ctx, c, t, resp.Object, rebinds-1)
	}
	return Fail(err)
}
