package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// serveLog serves a declared unit's log from its agent, or else the part that was saved. It wakes no unit.
func (d *declared) serveLog(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	options, err := logstream.ParseOptions(call.Query)
	switch {
	case err != nil:
		return nil, apierrors.NewBadRequest(err.Error())
	case options.Previous:
		return d.serveFailedRun(ctx, call.Object, options)
	case options.Follow && options.After == nil:
		if call.Object, err = d.awaitStart(ctx, call.Object); err != nil {
			return nil, err
		}
	}
	call.Query = options.Query()
	log, err := d.forward(ctx, http.MethodGet, "log", &call)
	s := d.status(call.Object)
	agentResponseStands := err == nil || apierrors.IsTooManyRequests(err) || (!s.Ended() && !betweenBindings(s))
	if agentResponseStands {
		return log, err
	}
	switch saved, savedErr := d.lastLog(ctx, call.Object); {
	case savedErr != nil:
		return nil, savedErr
	case saved != nil:
		return saved.open(options)
	case s.Ended() && s.StartedAt == nil, unitstatus.Extended(s).NoOutput:
		return http.NoBody, nil
	}
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		explained := status.Status()
		explained.Message += "; the control plane has no copy of the log, as when its storage quota has been nearly used up"
		return nil, &apierrors.StatusError{ErrStatus: explained}
	}
	return nil, err
}

// betweenBindings reports whether a unit has no agent after a retry or sleep, so that its log is that of its last binding.
func betweenBindings(s *agent.UnitStatus) bool {
	e := unitstatus.Extended(s)
	return s.Agent == "" && (e.Retries > 0 || e.Sleeps > 0)
}

// lastLog returns the saved log of a unit's last binding, or nil.
func (d *declared) lastLog(ctx context.Context, unit kind.Instance) (*savedLog, error) {
	log, err := d.loadLog(ctx, endSlot, unit)
	s := d.status(unit)
	isCurrent := log != nil && (log.fence == s.Fence || (betweenBindings(s) && cmp.Or(log.Start, s.Starts) == s.Starts))
	if isCurrent {
		return log, nil
	}
	return nil, err
}

// serveFailedRun serves the saved output of a unit's last failure. It never serves the output of an earlier failure in its place.
func (d *declared) serveFailedRun(ctx context.Context, unit kind.Instance, options logstream.Options) (io.ReadCloser, error) {
	s, name := d.status(unit), d.Units.Name+" "+unit.GetName()
	failure := s.LastFailure()
	if s.Phase == agent.Failed && s.Starts > 0 && s.LastStop() == nil { // release 81e41234 recorded no stops
		failure = &agent.Stop{Agent: s.Agent, Start: s.Starts}
	}
	if failure == nil {
		return nil, apierrors.NewBadRequest(name + " has no run that has failed: read its log without previous")
	}
	for _, slot := range logSlots {
		log, err := d.loadLog(ctx, slot, unit)
		if err != nil {
			return nil, err
		}
		if log != nil && log.Failed && log.Start >= failure.Start {
			return log.open(options)
		}
	}
	return nil, apierrors.NewBadRequest(fmt.Sprintf("%s has not saved the output of the failed run of %s, as with an earlier release or a "+
		"nearly full storage quota: the log without previous may still have it", failure.Agent, name))
}

// awaitStart returns a unit once it has started or ended. A short attempt may be over by then, so that the unit waits for a retry.
func (d *declared) awaitStart(ctx context.Context, unit kind.Instance) (kind.Instance, error) {
	units := client.For(d.pools.Client, kind.Untyped(d.Units))
	before := d.status(unit).Starts
	hasLog := func(s *agent.UnitStatus) bool {
		return s.StartedAt != nil || s.Ended() || (s.Starts > before && betweenBindings(s))
	}
	for !hasLog(d.status(unit)) {
		if !rungroup.Sleep(ctx, 200*time.Millisecond) {
			return nil, ctx.Err()
		}
		now, err := units.Get(ctx, unit.GetNamespace(), unit.GetName(), client.Cached())
		if err != nil {
			return nil, err
		}
		unit = now
	}
	return unit, nil
}
