package agents

import (
	"context"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// attemptArchiver calls Units.ArchiveAttempt. A unit is neither retried nor expires before the call, so the unit and its saved log are the
// only record that is needed, and no backlog can grow. It is a separate controller, so that a slow Units.Archive delays no retry.
type attemptArchiver struct {
	*declared
	client client.Client
}

func (d *declared) addAttemptArchiver(m *controller.Manager) error {
	if d.declaration.ArchiveAttempt == nil {
		return nil
	}
	r := attemptArchiver{d, m.Client()}
	_, err := controller.New(m, "unitattempts-"+d.Units.String(), r, controller.Config{Workers: 4, MaxDelay: time.Minute},
		controller.For(kind.Untyped(d.Units), func(_, now kind.Instance) bool { return now != nil && d.owesAttempt(now) }))
	return err
}

// owesAttempt reports whether a failed attempt of a unit has yet to be passed to the application.
func (d *declared) owesAttempt(unit kind.Instance) bool {
	return d.declaration.ArchiveAttempt != nil && unit.GetDeletionTimestamp() == nil && unitstatus.UnarchivedAttempt(d.status(unit)) > 0
}

// Reconcile implements controller.Reconciler. It uses no cache, and retries on conflicts, since a stale cache or a conflict would repeat
// the call.
func (r attemptArchiver) Reconcile(ctx context.Context, key controller.Key) (none controller.Result, _ error) {
	units := client.For(r.client, kind.Untyped(r.Units))
	unit, err := units.Get(ctx, key.Namespace, key.Name)
	if err != nil || !r.owesAttempt(unit) || unitstatus.Holds(r.status(unit)) { // its agent would remove the log during the call
		return none, client.IgnoreNotFound(err)
	}
	if err := r.archive(ctx, "ArchiveAttempt", r.declaration.ArchiveAttempt, unit); err != nil {
		return none, err
	}

	ctx, cancel := rungroup.Finishing(ctx)
	defer cancel()
	uid, number := unit.GetUID(), unitstatus.UnarchivedAttempt(r.status(unit))
	for err == nil && unit.GetUID() == uid && unitstatus.UnarchivedAttempt(r.status(unit)) == number {
		if err = r.view.Send(ctx, r.client, unit, unitstatus.ArchiveAttempt{Number: number}); !apierrors.IsConflict(err) {
			break
		}
		unit, err = units.Get(ctx, key.Namespace, key.Name)
	}
	return none, client.IgnoreNotFound(err)
}
