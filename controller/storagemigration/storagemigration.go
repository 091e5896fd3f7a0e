package storagemigration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// Config configures the storage version migrator.
type Config struct {
	// Kinds returns the kinds that the API server currently serves. Required.
	Kinds func() *kind.Set
	// Migrate rewrites the objects of a kind in the current storage version, and periodically calls report with the
	// number of objects done and the total. It must resume where an interrupted call stopped. Required.
	Migrate func(ctx context.Context, k *kind.Kind, report func(done, all int)) error

	Workers int // number of migrations that run concurrently; 0 means 4
}

// The reasons of upstream's controllers.
const (
	reasonRunning   = "MigrationRunning"
	reasonCompleted = "MigrationCompleted" // of Running, when it ends
	reasonSucceeded = "StorageVersionMigrationSucceeded"
	reasonFailed    = "StorageVersionMigrationFailed"
)

const (
	servedWithin = time.Minute     // measured from the migration's creation
	lookAgain    = time.Second     // for a kind that is not served yet
	tellEvery    = 5 * time.Second // the interval between progress reports
	maxMessage   = 16 << 10        // bytes of a condition's message; 32 KiB are valid
)

type migration = storagemigrationv1.StorageVersionMigration

type reconciler struct {
	cfg        Config
	client     client.Typed[*migration]
	migrations *controller.Informer[*migration]
}

// New registers the storage version migrator with m.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("storagemigration: the manager is nil")
	case cfg.Kinds == nil || cfg.Migrate == nil:
		return errors.New("storagemigration: Config: Kinds and Migrate are required")
	case cfg.Workers < 0:
		return fmt.Errorf("storagemigration: Config.Workers is %d, must not be negative", cfg.Workers)
	case cfg.Workers == 0:
		cfg.Workers = 4
	}
	r := &reconciler{cfg, client.For(m.Client(), kind.StorageVersionMigration), controller.InformerFor(m, kind.StorageVersionMigration)}
	_, err := controller.New(m, "storagemigration", r, controller.Config{Workers: cfg.Workers}, controller.For(kind.StorageVersionMigration))
	return err
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	m, ok := r.migrations.Get("", key.Name)
	if !ok || m.DeletionTimestamp != nil || ended(m) {
		return controller.Result{}, nil
	}
	k := r.find(m.Spec.Resource)
	if k == nil {
		if elapsed.Now(ctx).Since(m.CreationTimestamp.Time) < servedWithin {
			return controller.Result{RequeueAfter: lookAgain}, nil
		}
		return controller.Result{}, r.end(ctx, m, fmt.Errorf("%s is not served here: want the group and plural name of a resource, as kubectl api-resources has them",
			m.Spec.Resource.String()))
	}
	if err := r.tell(ctx, m, "The migration is running"); err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	return controller.Result{}, r.migrate(ctx, m, k)
}

// migrate runs a migration and records its outcome.
func (r *reconciler) migrate(ctx context.Context, m *migration, k *kind.Kind) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	told := time.Now()
	err := r.cfg.Migrate(running, k, func(done, all int) {
		if time.Since(told) < tellEvery {
			return
		}
		told = time.Now()
		if err := r.tell(ctx, m, fmt.Sprintf("%d of %d objects are stored in version %s", done, all, k.Stored().Version)); apierrors.IsNotFound(err) {
			stop()
		}
	})
	switch {
	case ctx.Err() != nil: // the next leader resumes it
		return ctx.Err()
	case running.Err() != nil:
		return nil
	case apierrors.IsServiceUnavailable(err):
		return err
	}
	return r.end(ctx, m, err)
}

// tell reports a migration's progress.
func (r *reconciler) tell(ctx context.Context, m *migration, message string) error {
	return r.note(ctx, m, metav1.Condition{Type: string(storagemigrationv1.MigrationRunning), Status: metav1.ConditionTrue, Reason: reasonRunning, Message: message})
}

// end records the outcome of a migration. err is the reason for a failure, or nil on success.
func (r *reconciler) end(ctx context.Context, m *migration, err error) error {
	const completed = "Migration completed"
	outcome := metav1.Condition{Type: string(storagemigrationv1.MigrationSucceeded), Status: metav1.ConditionTrue, Reason: reasonSucceeded, Message: completed}
	if err != nil {
		text := err.Error()
		outcome.Type, outcome.Reason, outcome.Message = string(storagemigrationv1.MigrationFailed), reasonFailed, strings.ToValidUTF8(text[:min(len(text), maxMessage)], "")
	}
	return client.IgnoreNotFound(r.note(ctx, m,
		metav1.Condition{Type: string(storagemigrationv1.MigrationRunning), Status: metav1.ConditionFalse, Reason: reasonCompleted, Message: completed}, outcome))
}

// note writes conditions, unless the migration has already finished, which the informer may not show yet.
func (r *reconciler) note(ctx context.Context, m *migration, conditions ...metav1.Condition) error {
	_, err := r.client.MutateStatus(ctx, "", m.Name, func(now *migration) error {
		if now.UID != m.UID {
			return apierrors.NewNotFound(kind.StorageVersionMigration.Kind().GroupResource(), m.Name)
		}
		if ended(now) {
			return nil
		}
		if now.Status.ResourceVersion == "" { // the objects that were stored up to this version are migrated
			now.Status.ResourceVersion = m.ResourceVersion
		}
		for _, c := range conditions {
			meta.SetStatusCondition(&now.Status.Conditions, c)
		}
		return nil
	})
	return err
}

// find returns a served kind for a resource, in any version, or nil.
func (r *reconciler) find(resource metav1.GroupResource) *kind.Kind {
	all := r.cfg.Kinds().All()
	i := slices.IndexFunc(all, func(k *kind.Kind) bool { return k.Group == resource.Group && k.Plural == resource.Resource })
	if i < 0 {
		return nil
	}
	return all[i]
}

// Succeeded reports whether obj is a StorageVersionMigration that has completed successfully.
func Succeeded(obj kind.Instance) bool {
	m, ok := obj.(*migration)
	return ok && meta.IsStatusConditionTrue(m.Status.Conditions, string(storagemigrationv1.MigrationSucceeded))
}

func ended(m *migration) bool {
	return Succeeded(m) || meta.IsStatusConditionTrue(m.Status.Conditions, string(storagemigrationv1.MigrationFailed))
}
