package controllers_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/storagemigration"
)

type migration = storagemigrationv1.StorageVersionMigration

func requestMigration(cp *controllertest.ControlPlane, name, group, resource string) *migration {
	m := kind.StorageVersionMigration.New()
	m.Name, m.Spec.Resource = name, metav1.GroupResource{Group: group, Resource: resource}
	return controllertest.Create(cp, kind.StorageVersionMigration, m)
}

// conditions returns a migration's conditions as type=status reason, and the last one's message.
func conditions(m *migration) (all, message string) {
	var out []string
	for _, c := range m.Status.Conditions {
		out, message = append(out, c.Type+"="+string(c.Status)+" "+c.Reason), c.Message
	}
	return strings.Join(out, ", "), message
}

func ended(m *migration) bool { return len(m.Status.Conditions) == 2 }

func startMigration(t *testing.T, migrate func(ctx context.Context, k *kind.Kind, report func(done, all int)) error) *controllertest.ControlPlane {
	cp := controllertest.New(t, controllertest.Timeout(5*time.Minute))
	require.NoError(t, storagemigration.New(cp.Manager, storagemigration.Config{Kinds: cp.Server.Kinds, Migrate: migrate}))
	cp.Start()
	return cp
}

func TestStorageMigrationOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := map[string]int{}
		cp := startMigration(t, func(_ context.Context, k *kind.Kind, _ func(done, all int)) error {
			calls[k.String()]++
			switch {
			case k.Plural == "secrets":
				return errors.New("default/a: " + strings.Repeat("é", 20_000))
			case k.Plural == "pods" && calls["pods"] == 1:
				return apierrors.NewServiceUnavailable("the store has no leader")
			}
			return nil
		})
		conflicts := cp.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.StorageVersionMigration.Kind(), Count: 2, LoseReply: true})

		asked := requestMigration(cp, "pods", "", "pods")
		m := controllertest.WaitFor(cp, kind.StorageVersionMigration, "", "pods", ended)
		all, message := conditions(m)
		require.Equal(t, "Running=False MigrationCompleted, Succeeded=True StorageVersionMigrationSucceeded", all)
		require.Equal(t, "Migration completed", message)
		require.Equal(t, asked.ResourceVersion, m.Status.ResourceVersion)
		require.GreaterOrEqual(t, calls["pods"], 2)
		require.Positive(t, conflicts.Hits())

		requestMigration(cp, "secrets", "", "secrets")
		all, message = conditions(controllertest.WaitFor(cp, kind.StorageVersionMigration, "", "secrets", ended))
		require.Equal(t, "Running=False MigrationCompleted, Failed=True StorageVersionMigrationFailed", all)
		require.True(t, strings.HasPrefix(message, "default/a: éé"))

		began := time.Now()
		requestMigration(cp, "nothing", "apps", "nothings")
		_, message = conditions(controllertest.WaitFor(cp, kind.StorageVersionMigration, "", "nothing", ended))
		require.Contains(t, message, "nothings.apps is not served here")
		require.GreaterOrEqual(t, time.Since(began), 59*time.Second, "its definition might have come")
	})
}

// TestStorageMigrationDefinitionComesLater requests a migration before the resource exists.
func TestStorageMigrationDefinitionComesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := startMigration(t, func(context.Context, *kind.Kind, func(done, all int)) error { return nil })
		requestMigration(cp, "ships", "example.com", "ships")
		time.Sleep(10 * time.Second)
		require.Empty(t, controllertest.Get(cp, kind.StorageVersionMigration, "", "ships").Status.Conditions)
		cp.Apply(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: ships, kind: Ship}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`)
		all, _ := conditions(controllertest.WaitFor(cp, kind.StorageVersionMigration, "", "ships", ended))
		require.Contains(t, all, "Succeeded=True")
	})
}

// TestStorageMigrationProgress checks that a migration reports its progress, and stops when it is deleted.
func TestStorageMigrationProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := make(chan struct{})
		cp := startMigration(t, func(ctx context.Context, _ *kind.Kind, report func(done, all int)) error {
			defer close(stopped)
			for done := 0; ctx.Err() == nil; done++ {
				report(done, 1000)
				time.Sleep(time.Second)
			}
			return ctx.Err()
		})
		requestMigration(cp, "pods", "", "pods")
		controllertest.WaitFor(cp, kind.StorageVersionMigration, "", "pods", func(m *migration) bool {
			all, message := conditions(m)
			return all == "Running=True MigrationRunning" && message == "10 of 1000 objects are stored in version v1"
		})
		controllertest.Delete(cp, kind.StorageVersionMigration, "", "pods")
		<-stopped
	})
}
