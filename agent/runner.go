package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Runner runs the units of one kind, which the control plane declares with [Units]. The agent starts, stops and restarts
// them, reports their status, and serves their log and exec subresources. Kind and Run are required.
type Runner[U kind.Instance] struct {
	// Kind is any served version of the units' kind. A unit that its Go type cannot hold does not start, and has the reason PrepareFailed.
	// It fails, unless it has run before or its policy restarts it: then it waits until it can be decoded. A unit that is running keeps
	// running with its previous spec, and can be stopped as usual.
	Kind kind.Type[U]

	// Run runs one unit, which succeeds if Run returns nil and fails otherwise. When ctx is canceled, Run must return within the
	// unit's grace period; the unit then counts as interrupted, whatever Run returns. context.Cause has the reason: see [ErrCanceled].
	Run func(ctx context.Context, t *Task[U]) error

	// Exec runs a command for a caller of a running unit's exec subresource. ctx is also canceled when the unit stops.
	// Nil leaves such requests to Config.Handler.
	Exec func(ctx context.Context, t *Task[U], e *Exec) error

	// Prepare does the work that must precede Run, such as a download into Task.Dir. It is called for each binding and each new spec, while
	// the previous run, or the unit that a set replaces with this one, keeps running. An error fails a unit that is not running, with the
	// reason PrepareFailed. It uses up no start, and may be repeated after a restart of the agent. Nil means none.
	//
	// The unit has the reason Preparing meanwhile. A successor that waits for the unit that it replaces counts against quotas.
	Prepare func(ctx context.Context, t *Task[U]) error

	// BeforeStop lets a running unit hand over its role. It is called for each stop and restart, before the context of Run is canceled
	// and the unit's processes are signaled. ctx expires after half of the grace period, which includes this time. An error is recorded
	// as an event, and does not prevent the stop. It is not called when Run returns by itself, a container outlives the agent, or the
	// session of an Exclusive unit has expired. Nil means none.
	//
	// Needs.DrainPeriod and the probes have ended by the time of the call, and the unit is reported as not ready. The event for an error
	// is BeforeStopFailed.
	BeforeStop func(ctx context.Context, t *Task[U]) error

	// Probes returns the health checks of a run. It is called repeatedly, also before the run begins. Nil means none.
	Probes func(t *Task[U]) Probes

	// Restarts reports whether a new spec restarts a unit that is running with an earlier one. Otherwise the unit can follow it with
	// Task.Changes. It must change neither version. Nil means that every change restarts a unit whose policy is Always, and no other.
	Restarts func(started, changed U) bool

	// OfflineSecrets lets the agent keep the Secrets that a Stay unit has read with Task.Secret in DataDir, unencrypted, so that the unit
	// has them when it starts without a control plane.
	OfflineSecrets bool

	// MaxLogBytes is how much of a unit's latest output the agent keeps while the unit is bound to it. It discards 4 MiB at a time.
	// 0 means 64 MiB.
	MaxLogBytes int64

	// SavedLogBytes is how much of the end of that output is copied to the control plane when a run fails, and when a unit ends or leaves
	// the agent. The latest copy for each of these two cases takes memory there, compressed, until the unit is deleted. 0 means 64 KiB, a
	// negative value none, and the limit is 1 MiB.
	SavedLogBytes int64

	privateRunner
}

type privateRunner = private.Fields[struct {
	// Backend is set by container.Runner.
	// Hidden: it is the agent's internal protocol for adopting runs and entering their networks. An application's own sandbox or VM gets
	// all of that as a runtime.Runtime, through container.Host.Open.
	Backend agentapi.Backend
}]

// AnyRunner is a [Runner] of any kind.
type AnyRunner interface {
	// untyped returns a *runner. If it named that type, every importer would compile the generic types of the whole agent.
	untyped() (any, error)
}

// runner is a checked Runner without its type parameter.
type runner struct {
	unitKind
	run                        func(context.Context, *attempt) error
	exec                       func(context.Context, *attempt, *Exec) error // may be nil
	prepare                    func(context.Context, *attempt) error        // likewise
	beforeStop                 func(context.Context, *attempt) error        // likewise
	probes                     func(*attempt, kind.Instance) Probes         // likewise
	restarts                   func(started, changed kind.Instance) bool    // likewise
	backend                    agentapi.Backend                             // likewise
	offlineSecrets             bool
	maxLogBytes, savedLogBytes int64
}

func (r Runner[U]) untyped() (any, error) {
	k := r.Kind.Kind()
	switch {
	case k == nil:
		return nil, errors.New("Kind: required")
	case r.Run == nil:
		return nil, errors.New("Run: required")
	case r.MaxLogBytes < 0:
		return nil, fmt.Errorf("MaxLogBytes: %d, want a number of bytes, or 0 for 64 MiB", r.MaxLogBytes)
	case r.SavedLogBytes > agentapi.MaxSavedLogBytes:
		return nil, fmt.Errorf("SavedLogBytes: %d, want at most %d", r.SavedLogBytes, agentapi.MaxSavedLogBytes)
	}
	status, err := agentapi.LocateStatus[UnitStatus](k.GoType())
	if err != nil {
		return nil, fmt.Errorf("Kind: %s: %w", k, err)
	}
	out := &runner{unitKind: unitKind{k, status}, offlineSecrets: r.OfflineSecrets, backend: private.Of(&r).Backend}
	out.run = func(ctx context.Context, a *attempt) error { return r.Run(ctx, newTask[U](a, a.unit)) }
	out.maxLogBytes, out.savedLogBytes = cmp.Or(r.MaxLogBytes, 64<<20), cmp.Or(r.SavedLogBytes, 64<<10)
	if r.Probes != nil {
		out.probes = func(a *attempt, unit kind.Instance) Probes { return r.Probes(newTask[U](a, unit)) }
	}
	if r.Restarts != nil {
		out.restarts = func(started, changed kind.Instance) bool { return r.Restarts(started.(U), changed.(U)) }
	}
	if r.Prepare != nil {
		out.prepare = func(ctx context.Context, a *attempt) error { return r.Prepare(ctx, newTask[U](a, a.unit)) }
	}
	if r.BeforeStop != nil {
		out.beforeStop = func(ctx context.Context, a *attempt) error { return r.BeforeStop(ctx, newTask[U](a, a.unit)) }
	}
	if r.Exec != nil {
		out.exec = func(ctx context.Context, a *attempt, e *Exec) error { return r.Exec(ctx, newTask[U](a, a.unit), e) }
	}
	return out, nil
}

// catch turns a panic of one of the application's functions into an error.
func catch(function string, err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("%s panicked: %v", function, v)
	}
}
