package agent

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// binding is one placement of a unit on this agent, as its steps and watchers see it: the unit's versions, whether it is still wanted, its
// directory, and its status writes. It is independent of any feature, and is safe for concurrent use.
type binding struct {
	unitKind
	standing
	link      *link
	key       controller.Key
	id        string
	policy    Policy // as it was bound; see savedUnit.stays
	dir       stateDir
	log       *zap.Logger
	tracer    trace.Tracer        // may be nil
	onWritten func(kind.Instance) // receives the result of each write

	listed        <-chan struct{} // closed once the informer has listed the units; until then, the unit may be a saved copy
	unknownFields *atomic.Bool    // see supervisor
	departures    *syncmap.Map    // likewise

	wanted    context.Context // canceled when the unit must stop, with an interruption as the cause
	stop      context.CancelCauseFunc
	overdue   *latch      // the unit has outlived a grace period
	abandoned atomic.Bool // the agent stops, and processes of the unit have survived SIGKILL
	unbound   *latch      // the control plane no longer has the binding

	oomKills atomic.Int64 // of all its runs under this process

	latest  atomic.Pointer[kind.Instance] // only the supervisor's goroutine sets it
	decoded atomic.Pointer[kind.Instance] // the last value of latest that was not a placeholder, or nil
	updated atomic.Pointer[latch]         // set and replaced after each change of latest
	written atomic.Pointer[kind.Instance] // the response to a recent write, or nil

	// Only the worker's goroutine sets these.
	started  atomic.Bool             // the worker has started the unit, or is claiming a start
	running  atomic.Pointer[attempt] // nil between attempts
	finished *latch                  // the worker has returned

	// sessions holds the sessions under which the worker has claimed an Exclusive unit. Under any other session, a different process may be
	// running the unit.
	sessions syncmap.Map
}

func (s *supervisor) newBinding(ctx context.Context, unit kind.Instance) *binding {
	b := &binding{
		unitKind: s.unitKind, link: &s.agent.link, key: controller.KeyOf(unit), id: s.bindingOf(unit), policy: s.status(unit).Policy,
		unbound: newLatch(), overdue: newLatch(), finished: newLatch(), listed: s.units.Synced(), unknownFields: &s.unknownFields,
		departures: &s.departures,
	}
	b.log = s.agent.cfg.Logger.With(zap.Stringer(s.kind.Singular, b.key), logctx.Field(ctx))
	b.tracer = tracing.Tracer(s.agent.cfg.TracerProvider, "agent")
	b.dir = stateDir{s.root, s.agent.disk, b.log}.sub(b.id)
	b.wanted, b.stop = context.WithCancelCause(ctx)
	b.updated.Store(newLatch())
	return b
}

// unitKind is a kind of units.
type unitKind struct {
	kind   *kind.Kind
	status func(unit any) *UnitStatus
}

// bindingOf returns the ID of a unit's current binding.
func (k unitKind) bindingOf(unit kind.Instance) string {
	return agentapi.BindingID(unit.GetUID(), k.status(unit).Fence)
}

// name returns the unit's name for use in messages.
func (b *binding) name() string { return b.kind.Singular + " " + b.key.String() }

func (b *binding) unit() kind.Instance { return *b.latest.Load() }

// decodedUnit returns the latest version of the unit that is not a placeholder, or nil.
func (b *binding) decodedUnit() kind.Instance {
	if unit := b.decoded.Load(); unit != nil {
		return *unit
	}
	return nil
}

// watchUnit returns the latest version of the unit, and a channel that is closed when there is another.
func (b *binding) watchUnit() (kind.Instance, <-chan struct{}) {
	updated := b.updated.Load().done
	return b.unit(), updated
}

// awaitUnit waits for a version of the unit that matches, and reports false if ctx is canceled first.
func (b *binding) awaitUnit(ctx context.Context, match func(kind.Instance) bool) bool {
	for ctx.Err() == nil {
		unit, changed := b.watchUnit()
		if match(unit) {
			return true
		}
		await(ctx, changed)
	}
	return false
}

// announceChange wakes everything that waits for another version of the unit.
func (b *binding) announceChange() { b.updated.Swap(newLatch()).set() }

// superseded reports whether the control plane has freed the unit's resources.
func (b *binding) superseded() bool {
	return b.unbound.isSet() || !b.status(b.unit()).is(unitstate.OnAgent)
}

// warn records an event about the unit.
func (b *binding) warn(reason, message string) { b.link.warn(b.kind, b.unit(), reason, message) }

// unitsOf is not a method, because each importer of this package would then compile client.Typed again.
func unitsOf(b *binding) client.Typed[kind.Instance] {
	return client.For(b.link.client(), kind.Untyped(b.kind))
}

// writeTimeout bounds one attempt to write a unit's status.
const writeTimeout = 15 * time.Second

// statusChange changes the status of a version of the unit. It may be called repeatedly.
type statusChange func(kind.Instance, *UnitStatus) error

// write changes the unit's status if the binding is still current, and returns the result. It waits while the run is held.
func (b *binding) write(ctx context.Context, again func(error) bool, change statusChange) (kind.Instance, error) {
	var written kind.Instance
	var cluster uint64
	changeOwn := func(unit kind.Instance) error {
		if b.bindingOf(unit) != b.id {
			return errVanished
		}
		if !b.owns(unit) {
			return ErrUnbound
		}
		return change(unit, b.status(unit))
	}
	err := b.retry(undecodable.NoteUnknownFields(ctx, b.unknownFields), again, func(ctx context.Context) (err error) {
		cluster = b.link.restored.Load()
		written, err = unitsOf(b).MutateStatus(ctx, b.key.Namespace, b.key.Name, changeOwn)
		if undecodable.Failed(err) {
			written, err = b.mutatePlaceholder(ctx, changeOwn)
		}
		return err
	})
	if err == nil {
		b.noteWritten(written, cluster)
	}
	return written, err
}

// writeUnread tries once to change the status without reading the unit first. It fails with a conflict if the agent's copy is stale, so
// none of its errors is final. It also fails if that copy may lack stored fields, which only write preserves.
func (b *binding) writeUnread(ctx context.Context, change statusChange) (kind.Instance, error) {
	unit := b.unit()
	if own := b.written.Load(); own != nil && revisionOf(*own) > revisionOf(unit) { // a short run ends before the watch shows its start
		unit = *own
	}
	if !b.owns(unit) || unit.GetResourceVersion() == "" {
		return nil, ErrUnbound
	}
	if err := undecodable.Reason(b.kind, unit); err != nil {
		return nil, err
	}
	if !b.hasAllFields() { // checked after loading the unit, since decoding it may have revealed unknown fields
		return nil, errors.New("the agent's copy of the unit may lack stored fields")
	}
	unit = b.kind.Copy(unit)
	if err := change(unit, b.status(unit)); err != nil {
		return nil, err
	}
	unit.SetManagedFields(nil) // they are half of the JSON, and a write of the status ignores them
	ctx, cancel := context.WithTimeout(undecodable.NoteUnknownFields(ctx, b.unknownFields), writeTimeout)
	defer cancel()
	cluster := b.link.restored.Load()
	written, err := unitsOf(b).UpdateStatus(ctx, unit)
	if err == nil {
		b.noteWritten(written, cluster)
	}
	return written, err
}

// hasAllFields reports whether the Go type has had a field for everything in the stored units so far.
func (b *binding) hasAllFields() bool {
	return rungroup.IsClosed(b.listed) && !b.unknownFields.Load()
}

func (b *binding) noteWritten(unit kind.Instance, cluster uint64) {
	b.confirmedIn.Store(cluster)
	b.written.Store(&unit)
	b.onWritten(unit)
}

func (b *binding) reportNotReady(ctx context.Context) {
	_, _ = b.write(ctx, unreachable, func(_ kind.Instance, s *UnitStatus) error { // the outcome replaces it
		s.Ready = false
		if cause := context.Cause(b.wanted); s.is(unitstate.Started) && errors.Is(cause, ErrAsleep) { // or its set would see it as broken
			s.Reason, s.Message = unitstate.ReasonStoppingToSleep, cause.Error()
		}
		return nil
	})
}

// reportReason writes the reason of a unit that is being prepared. The next start or stop replaces it.
func (b *binding) reportReason(ctx context.Context, reason, message string) {
	_, _ = b.write(ctx, b.link.disconnected, func(unit kind.Instance, s *UnitStatus) error {
		if !s.is(unitstate.Draining) || b.running.Load() == nil {
			s.Reason, s.Message = reason, message
		}
		s.Ready = s.Ready && b.running.Load() != nil
		if s.Keelson != nil {
			s.Keelson.Prepared = false
		}
		return stopRequest(unit, s)
	})
}

// owns reports whether this worker may change the status of a version of its unit.
func (b *binding) owns(unit kind.Instance) bool {
	s := b.status(unit)
	_, own := b.sessions.Load(s.Session)
	return b.bindingOf(unit) == b.id && s.is(unitstate.OnAgent) && (s.Session == "" || own) && !b.link.shutdown.is(yielding)
}

func (b *binding) ownSessions() (ids []string) {
	for id := range b.sessions.Range {
		ids = append(ids, id.(string))
	}
	return ids
}

// retry repeats a request for as long as again returns true for its error.
func (b *binding) retry(ctx context.Context, again func(error) bool, request func(context.Context) error) error {
	warned := false
	for delay := 50 * time.Millisecond; ; delay = min(2*delay, retryDelay) {
		one, cancel := context.WithTimeout(ctx, writeTimeout)
		err := request(one)
		cancel()
		if errors.Is(err, errVanished) || (isPlainDenial(err) && b.isUnbound(ctx)) {
			if err = b.awaitBinding(ctx); err != nil {
				return err
			}
			continue
		}
		if err == nil || final(err) || !again(err) {
			return err
		}
		if delay == retryDelay && !warned {
			warned = true
			b.log.Warn("cannot report the unit's state; retrying", zap.Error(err), logctx.Field(ctx))
		}
		if !rungroup.Sleep(ctx, delay) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// isUnbound reports whether the control plane confirms that the binding is gone. An agent is denied access to such a unit, but other
// authorizers and admission plugins deny requests too.
func (b *binding) isUnbound(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	selector := fields.SelectorFromSet(fields.Set{agentapi.UnitField: b.link.id.Name, "metadata.name": b.key.Name})
	page, err := unitsOf(b).List(b.allowPlaceholders(ctx), client.InNamespace(b.key.Namespace), client.Fields(selector))
	return err == nil && (len(page.Items) == 0 || b.bindingOf(page.Items[0]) != b.id)
}

// isPlainDenial reports whether a request was denied without a sign that the control plane has its binding.
func isPlainDenial(err error) bool { return apierrors.IsForbidden(err) && !heldBack(err) }

func always(error) bool { return true }

// final reports whether an error means that the unit must not run, or not yet.
func final(err error) bool {
	return errors.Is(err, ErrUnbound) || errors.Is(err, errContested) || errors.Is(err, errUnprepared) || errors.As(err, new(*interruption))
}

func revisionOf(unit kind.Instance) int64 {
	revision, _ := strconv.ParseInt(unit.GetResourceVersion(), 10, 64) // without one, it is the oldest
	return revision
}
