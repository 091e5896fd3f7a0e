package systemobjects

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const (
	// How long and how often one attempt checks whether the manifest's CRDs are served.
	establishTimeout = 10 * time.Second
	establishPoll    = 20 * time.Millisecond

	// conflictRetries is how often one attempt starts over because another client has written the object.
	conflictRetries = 5

	immutableAdvice = "to change an immutable field, delete the object, and it is created again; " +
		"that loses its stored data and dependents, such as a CRD's custom resources or a claim's volume"
)

// applier applies a member's manifest. applyAll and revokeRemoved may run at the same time, but each in one goroutine.
type applier struct {
	client   client.Client
	store    *store.Store
	log      *zap.Logger
	manifest Manifest

	unapplied Manifest            // only applyAll uses it
	waiting   map[string][]string // the members that keep each removed object in force; only revokeRemoved uses it
}

// applyAll applies the objects that have not been applied since the start. It never repeats one that has succeeded, so members
// with different manifests do not keep overwriting each other.
func (a *applier) applyAll(ctx context.Context) error {
	announceErr := a.announce(ctx)
	var failed Manifest
	var errs []error
	established := time.Now().Add(establishTimeout)
	for _, o := range a.unapplied {
		err := a.apply(ctx, o)
		unserved := func() bool { return o.custom && apierrors.IsNotFound(err) && !isMistake(err) }
		for unserved() && time.Now().Before(established) && rungroup.Sleep(ctx, establishPoll) {
			err = a.apply(ctx, o)
		}
		if err != nil {
			failed = append(failed, o)
			errs = append(errs, fmt.Errorf("%s: %w", o, err))
		} else if o.repeated {
			a.log.Warn("the manifest has different versions of an object, and the last one is applied", zap.Stringer("object", o))
		}
	}
	a.unapplied = failed
	errs = append(errs, announceErr)
	if slices.ContainsFunc(errs, isMistake) {
		return invalidManifestError{errors.Join(errs...)}
	}
	return errors.Join(errs...)
}

func (a *applier) apply(ctx context.Context, o manifestObject) error {
	err := a.tryApply(ctx, o)
	for i := 0; i < conflictRetries && apierrors.IsConflict(err); i++ {
		err = a.tryApply(ctx, o)
	}
	return err
}

func (a *applier) tryApply(ctx context.Context, o manifestObject) error {
	live, err := a.objects(o.kind).Get(ctx, o.namespace, o.name)
	if apierrors.IsNotFound(err) {
		return a.send(ctx, o)
	}
	if err != nil {
		return err
	}
	d, err := a.declared(ctx, o, live)
	if err != nil {
		return err
	}
	if !sameRole(o.object, live) {
		return a.replaceBinding(ctx, o, live, d.Fields)
	}
	if live, err = a.restoreDefaults(ctx, o, live, d.Fields); err != nil {
		return err
	}
	if endsAggregation(o.object, live, d.Fields) {
		d.Fields.add(fieldSet{"f:rules": {}})
	}
	d.Fields.add(displacedDefaults(o.object, live))
	if err := a.own(ctx, o, live, d); err != nil {
		return err
	}
	err = a.send(ctx, o)
	if apierrors.IsInvalid(err) {
		return fmt.Errorf("%w (%s)", err, immutableAdvice)
	}
	return err
}

var errBeingDeleted = errors.New("it is being deleted, and will be created again once it is gone")

// send performs the server-side apply.
func (a *applier) send(ctx context.Context, o manifestObject) error {
	stored, err := a.objects(o.kind).Patch(ctx, o.namespace, o.name, types.ApplyYAMLPatchType, o.patch,
		client.ManagedBy(manifestManager), client.Force())
	if err != nil {
		return err
	}
	if stored.GetDeletionTimestamp() != nil {
		return errBeingDeleted
	}
	return a.ownApplied(ctx, o, stored)
}

func (a *applier) objects(k *kind.Kind) client.Typed[kind.Instance] {
	return client.For(a.client, kind.Untyped(k))
}

func (a *applier) load(ctx context.Context, key string, into any) (found bool, err error) {
	kv, found, err := a.store.Get(ctx, []byte(key))
	if err != nil || !found {
		return false, err
	}
	return json.Unmarshal(kv.Value, into) == nil, nil // the next save replaces a corrupt record
}

// save writes a record unless the store has it already.
func (a *applier) save(ctx context.Context, key string, record any) error {
	value, err := json.Marshal(record)
	if err != nil {
		return err
	}
	kv, _, err := a.store.Get(ctx, []byte(key))
	if err == nil && !bytes.Equal(kv.Value, value) {
		put := store.Op{Put: &store.PutRequest{Key: []byte(key), Value: value}}
		_, err = a.store.Txn(ctx, store.Txn{Then: []store.Op{put}, UseReserve: true})
	}
	if err != nil {
		return fmt.Errorf("record what the manifest declares: %w", err)
	}
	return nil
}

// invalidManifestError marks errors that, in a new cluster, only the manifest itself can have caused.
type invalidManifestError struct{ error }

func (e invalidManifestError) Unwrap() error { return e.error }

// isMistake reports whether an object is invalid or lacks its namespace. A denial does not count: it may end once the controllers
// run, as for a pod whose service account is missing.
func isMistake(err error) bool {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok && apierrors.IsNotFound(err) {
		details := status.Status().Details
		return details != nil && details.Kind == "namespaces"
	}
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err)
}
