package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/unknownfields"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// Definition is a controller of one kind. Create it with [Define]; its fields are optional.
type Definition[T kind.Instance] struct {
	// Name identifies the controller in logs, metrics and events, and must be unique in a manager. Empty means the kind's plural.
	Name string

	// Config sets the number of workers, the backoff and similar options.
	Config Config

	// Finalizer, such as example.com/storage, is added to each object before its first reconcile. When the object is deleted,
	// Cleanup is called until it succeeds, and then the finalizer is removed. Cleanup may set the status, and must be idempotent.
	// To wait for something, it returns [InProgress]. Set both or neither. Owned objects need no cleanup, because the garbage collector
	// deletes them once the finalizer is gone.
	Finalizer string
	Cleanup   func(ctx context.Context, c client.Client, obj T) error

	kind      kind.Type[T]
	reconcile func(context.Context, client.Client, T) (Result, error)
	sources   []Source
	setsReady bool
}

// Define returns a controller that calls reconcile for each object of a kind: at the start, when the object changes, and when one of
// the sources reports it, or an object that it owns changes: see [Definition.Owns]. Objects that are gone or being deleted are skipped.
// To reconcile an object when one that it refers to changes, pass the source [Lookup].
//
// reconcile gets its own copy of the object, read from the server and so never from a stale cache, and sets its status. A changed
// status is written, even if reconcile returns an error or the manager is stopping, but not once the manager has lost its lease.
// That write does not cause another call: use Result.RequeueAfter for one.
// If another client has changed the status meanwhile, nothing is written, and reconcile is called again.
// Stored fields that T lacks are kept, as by [client.Typed.Mutate].
// A change to any other part of the copy is an error; write the spec and the metadata through the client.
// logging.FromContext returns its logger.
//
// On another cluster, the controller needs the verbs get, list and watch, update on the status, and patch if it has a finalizer.
func Define[T kind.Instance](t kind.Type[T], reconcile func(ctx context.Context, c client.Client, obj T) (Result, error),
	sources ...Source,
) Definition[T] {
	return Definition[T]{kind: t, reconcile: reconcile, sources: sources}
}

// Owns returns a copy of the controller that also reconciles an object when an object of these kinds that it owns changes. Use [Own] to set
// the owner, and [ListOwned] to find the objects. To filter the changes, pass the source [Owns] to Define instead.
func (d Definition[T]) Owns(kinds ...kind.AnyType) Definition[T] {
	d.sources = slices.Clip(d.sources)
	for _, t := range kinds {
		source := Source{err: errors.New("Owns: a kind is not defined")}
		if t != nil && t.Kind() != nil {
			source = Owns(kind.Untyped(t.Kind()), d.kind)
		}
		d.sources = append(d.sources, source)
	}
	return d
}

// WithReadyCondition returns a copy of the controller that keeps the conditions Ready and Stalled, in the field Status.Conditions of the
// type []metav1.Condition. After each call of reconcile, Ready is false:
//
//   - with the reason ReconcileFailed and the error's text, if it has failed other than by a conflict, or Deleting if Cleanup has failed or
//     is in progress;
//   - with the reason Progressing, if it has returned a Result.Message;
//   - with the reason and message of an owned object that is not ready, such as a set during a rollout, or that is being deleted.
//
// Otherwise Ready is true. Stalled is added after a [Terminal] error, and while an owned object has it. Only one controller of a kind may
// keep these conditions. Anyone who can read the object can read the error, so keep secrets out of it.
//
// An owned object counts if its kind is passed to Owns, is not built in, and has such a field too; units have none. It is ready once its
// Ready is true for its current spec. For a kind whose conditions never include Ready, use [Watches] instead of Owns.
func (d Definition[T]) WithReadyCondition() Definition[T] {
	d.setsReady = true
	return d
}

// Kinds returns the controller's kind. It makes a Definition an app.Part.
func (d Definition[T]) Kinds() []*kind.Kind { return d.kind.Kinds() }

// Register adds the controller to a manager of your own. For a control plane, list the Definition in its Config.Parts instead.
func (d Definition[T]) Register(m *Manager) error {
	if m == nil || d.kind.Kind() == nil || d.reconcile == nil {
		return errors.New("controller: Register needs a manager, and the result of Define with a kind and a function")
	}
	r := &objectReconciler{kind: d.kind.Kind(), client: m.Client(), finalizer: d.Finalizer}
	r.reconcile = func(ctx context.Context, obj kind.Instance) (Result, error) {
		return resolveInProgress(d.reconcile(ctx, r.client, obj.(T)))
	}
	if d.Cleanup != nil {
		r.cleanup = func(ctx context.Context, obj kind.Instance) (Result, error) {
			return Result{}, d.Cleanup(ctx, r.client, obj.(T))
		}
	}
	name, sources := cmp.Or(d.Name, r.kind.Plural), d.sources
	if d.setsReady {
		ready, err := newReadiness(m, r.kind, d.sources)
		if err != nil {
			return fmt.Errorf("controller %q: %w", name, err)
		}
		r.setsReady, r.reconcile, sources = true, ready.reporting(r.reconcile), slices.Concat(sources, ready.sources)
		if r.cleanup != nil {
			r.cleanup = reportingFailure(r.cleanup)
		}
	}
	return r.register(m, name, d.Config, For(d.kind, r.writes.isNews), sources)
}

// objectReconciler implements a Definition in one manager. It is not generic, so that it is compiled only once.
type objectReconciler struct {
	kind               *kind.Kind
	client             client.Client
	finalizer          string
	setsReady          bool
	reconcile, cleanup objectFunc
	controller         *Controller
	writes             statusWrites
	pending            pendingWrites // see ListOwned
}

type objectFunc func(context.Context, kind.Instance) (Result, error)

// definedKey is the context key for the UID of the object that the function of a Definition was called for.
type definedKey struct{}

func (r *objectReconciler) register(m *Manager, name string, cfg Config, primary Source, sources []Source) error {
	if (r.finalizer == "") != (r.cleanup == nil) {
		return fmt.Errorf("controller %q: set both Finalizer and Cleanup, or neither", name)
	}
	if r.finalizer != "" && (!strings.Contains(r.finalizer, "/") || len(validation.IsQualifiedName(r.finalizer)) > 0) {
		return fmt.Errorf("controller %q: Finalizer is %q: want a name with a domain, such as example.com/storage", name, r.finalizer)
	}
	if slices.ContainsFunc(sources, func(s Source) bool { return s.primary }) {
		return fmt.Errorf("controller %q: Define already watches %s, and takes no For source: use Owns, Watches or From", name, r.kind)
	}
	// A running manager starts the controller before New returns, but after the sources are attached.
	self := Source{attach: func(_ *Manager, c *Controller) { r.controller = c }}
	_, err := New(m, name, r, cfg, append([]Source{self, primary}, sources...)...)
	return err
}

func (r *objectReconciler) Reconcile(ctx context.Context, key Key) (Result, error) {
	if !r.controller.exists(key) {
		r.pending.forget(key)
		return Result{}, nil
	}
	objects := client.For(r.client, kind.Untyped(r.kind))
	var original unknownfields.Original
	keepUnknown := func(req *client.Request) { private.Of(req).Original = &original }
	obj, err := objects.Get(ctx, key.Namespace, key.Name, keepUnknown)
	if err != nil {
		return Result{}, client.IgnoreNotFound(err)
	}
	r.controller.traces.link(ctx, obj)
	deleted := obj.GetDeletionTimestamp() != nil
	if r.finalizer != "" && (deleted || !slices.Contains(obj.GetFinalizers(), r.finalizer)) {
		_, err := finalize(ctx, objects, obj, r.finalizer, func(ctx context.Context, obj kind.Instance) error {
			_, err := r.call(ctx, r.cleanup, obj, keepUnknown)
			return err
		}, keepUnknown)
		if !deleted && err == nil {
			r.controller.traces.again(key, r.controller.traces.writeOf(nil, obj)) // the function has yet to see that write
		}
		return Result{}, err // a new finalizer causes the next reconcile
	}
	if deleted {
		return Result{}, nil
	}
	return r.call(ctx, r.reconcile, obj, keepUnknown)
}

// call passes a copy of an object to f, and writes the status that f has set. keepUnknown is the option that read was read with.
func (r *objectReconciler) call(ctx context.Context, f objectFunc, read kind.Instance, keepUnknown client.Option) (Result, error) {
	obj, returned := r.kind.Copy(read), false
	defer func() {
		if !returned {
			r.writeFailure(ctx, read, keepUnknown, errors.New("the controller has panicked: see its log"))
		}
	}()
	owning, end := r.controller.beginOwnerCall(ctx, read, &r.pending)
	defer end()
	result, err := f(context.WithValue(owning, definedKey{}, read.GetUID()), obj)
	returned = true
	if kind.Same(read, obj) {
		return result, err
	}
	if !kind.Same(read, withStatus(obj, read)) {
		err = errors.Join(err, fmt.Errorf("the controller changed more than the status of its %s, so nothing was written: "+
			"change the spec and the metadata with client.Typed.Mutate", r.kind.Name))
		r.writeFailure(ctx, read, keepUnknown, err)
		return Result{}, err
	}
	writeErr := r.writeStatus(ctx, read, obj, keepUnknown)
	if writeErr != nil && errors.Is(ctx.Err(), context.Canceled) { // the loop does not log an interrupted reconcile
		r.controller.manager.logger.Warn("a reconcile has ended during a stop, and its status was not written",
			zap.String("controller", r.controller.name), zap.String("key", display(KeyOf(read))), zap.Error(writeErr), logctx.Field(ctx))
	}
	switch {
	case writeErr == nil:
		return result, err
	case err != nil: // err is not wrapped, because the write must be retried even if err is terminal
		err = fmt.Errorf("%s; write the status: %w", err.Error(), writeErr)
	default:
		err = fmt.Errorf("write the status: %w", writeErr)
	}
	if refused(writeErr) {
		r.writeFailure(ctx, read, keepUnknown, err)
	}
	return Result{}, err
}

// writeFailure sets only the conditions of WithReadyCondition, after a reconcile whose own status cannot be written.
func (r *objectReconciler) writeFailure(ctx context.Context, read kind.Instance, keepUnknown client.Option, cause error) {
	if !r.setsReady {
		return
	}
	obj := r.kind.Copy(read)
	setFailure(ctx, obj, cause)
	if !kind.Same(read, obj) {
		_ = r.writeStatus(ctx, read, obj, keepUnknown) // the reconcile has failed anyway
	}
}

func (r *objectReconciler) writeStatus(ctx context.Context, read, obj kind.Instance, keepUnknown client.Option) error {
	ctx, cancel := rungroup.Finishing(ctx) // the manager may be stopping, or the function may have used up Config.Timeout
	defer cancel()
	end := r.writes.begin(KeyOf(read))
	revision, err := replaceStatus(ctx, client.For(r.client, kind.Untyped(r.kind)), read, obj, keepUnknown)
	if overtaken := end(revision); overtaken && err == nil {
		r.controller.loop.Add(KeyOf(read), Causes{{Reason: Updated, Kind: r.kind.Name, Object: KeyOf(read)}})
	}
	return err
}
