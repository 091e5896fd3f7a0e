package portable

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

type databaseSpec struct {
	Shards int32  `json:"shards,omitempty" minimum:"1" default:"2" scale:"replicas"`
	Engine string `json:"engine,omitempty" enum:"btree,lsm" default:"btree"`
}

type databaseStatus struct {
	Shards     int32              `json:"shards,omitempty" scale:"replicas"`
	Conditions []metav1.Condition `json:"conditions,omitempty" printColumn:"Ready"`
}

type database = kind.Object[databaseSpec, databaseStatus]

var databases = kind.Must(crd.Portable(kind.Must(kind.Define[databaseSpec, databaseStatus]("data.example.com/v1", "Database"))))

// addDatabases registers a controller that keeps a disk, by UID, for each Database, and a ConfigMap for each shard.
func addDatabases(m *controller.Manager, disks *sync.Map) error {
	cache, dbs, maps := controller.InformerFor(m, databases), client.For(m.Client(), databases), client.For(m.Client(), kind.ConfigMap)
	children, err := controller.OwnedIn(controller.InformerFor(m, kind.ConfigMap))
	if err != nil {
		return err
	}
	deleteDisk := func(_ context.Context, db *database) error { disks.Delete(db.UID); return nil }
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		db, ok := cache.Get(key.Namespace, key.Name)
		if !ok {
			return controller.Result{}, nil
		}
		if deleted, err := controller.Finalize(ctx, dbs, db, "data.example.com/disk", deleteDisk); deleted || err != nil {
			return controller.Result{}, err
		}
		disks.Store(db.UID, true)
		for i := range db.Spec.Shards {
			_, err := maps.CreateOrUpdate(ctx, db.Namespace, fmt.Sprint(db.Name, "-", i), func(cm *corev1.ConfigMap) error {
				cm.Data = map[string]string{"engine": db.Spec.Engine, "shard": fmt.Sprint(i)}
				return controller.Own(db, cm, databases.Kind())
			})
			if err != nil {
				return controller.Result{}, err
			}
		}
		for _, cm := range children.By(db) {
			if i, _ := strconv.Atoi(cm.Data["shard"]); i >= int(db.Spec.Shards) {
				if err := client.IgnoreNotFound(maps.Delete(ctx, cm.Namespace, cm.Name)); err != nil {
					return controller.Result{}, err
				}
			}
		}
		_, err := dbs.MutateStatus(ctx, db.Namespace, db.Name, func(latest *database) error {
			latest.Status.Shards = db.Spec.Shards
			controller.SetCondition(&latest.Status.Conditions, db, metav1.Condition{Type: "Ready", Status: metav1.ConditionTrue, Reason: "Provisioned"})
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, err = controller.New(m, "databases", controller.ReconcilerFunc(reconcile), controller.Config{Resync: time.Hour},
		controller.For(databases), controller.Owns(kind.ConfigMap, databases))
	return err
}

func TestOneController(t *testing.T) {
	t.Run("in process", func(t *testing.T) {
		cluster, _ := startKeelson(t, databases.Kind())
		lifecycle(t, cluster.Client())
	})
	t.Run("CRD", func(t *testing.T) {
		definition, err := crd.Export(databases.Kind())
		require.NoError(t, err)
		_, c := startWithCRD(t, definition, databases.Kind())
		lifecycle(t, c)
	})
}

func lifecycle(t *testing.T, c client.Client) {
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	m, err := controller.NewManager(c, controller.ManagerConfig{
		CacheSyncTimeout: time.Minute, LeaderElection: &controller.LeaderElection{Name: "databases", Namespace: "default"},
	})
	require.NoError(t, err)
	var disks sync.Map
	require.NoError(t, addDatabases(m, &disks))
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	defer func() { stop(); require.NoError(t, <-done) }()
	dbs, maps := client.For(c, databases), client.For(c, kind.ConfigMap)
	ready := func(generation int64) *database {
		db, err := controller.InformerFor(m, databases).WaitFor(ctx, "default", "db", func(db *database, exists bool) bool {
			if !exists {
				return false
			}
			ready := meta.FindStatusCondition(db.Status.Conditions, "Ready")
			return ready != nil && ready.ObservedGeneration == generation
		})
		require.NoError(t, err)
		return db
	}
	child := func(name string, cond func(*corev1.ConfigMap, bool) bool) *corev1.ConfigMap {
		cm, err := controller.InformerFor(m, kind.ConfigMap).WaitFor(ctx, "default", name, cond)
		require.NoError(t, err)
		return cm
	}

	db := databases.New()
	db.Namespace, db.Name = "default", "db"
	_, err = dbs.Create(ctx, db)
	require.NoError(t, err)
	created := ready(1)
	require.Equal(t, []string{"data.example.com/disk"}, created.Finalizers)
	require.Equal(t, int32(2), created.Status.Shards)
	second := child("db-1", func(_ *corev1.ConfigMap, exists bool) bool { return exists })
	require.True(t, controller.OwnedBy(second, created))
	require.Equal(t, "btree", second.Data["engine"])

	require.NoError(t, maps.Delete(ctx, "default", "db-1"))
	child("db-1", func(cm *corev1.ConfigMap, exists bool) bool { return exists && cm.UID != second.UID })

	// Another manager's condition, without a message, stays beside the controller's.
	db.Status.Conditions = []metav1.Condition{{Type: "BackedUp", Status: metav1.ConditionTrue, Reason: "Done", LastTransitionTime: metav1.Now()}}
	_, err = dbs.ApplyStatus(ctx, db, client.ManagedBy("backups"))
	require.NoError(t, err)
	require.NoError(t, dbs.Scale(ctx, "default", "db", 1))
	require.Len(t, ready(2).Status.Conditions, 2)
	child("db-1", func(_ *corev1.ConfigMap, exists bool) bool { return !exists })

	_, provisioned := disks.Load(created.UID)
	require.True(t, provisioned)
	require.NoError(t, dbs.Delete(ctx, "default", "db"))
	_, err = controller.InformerFor(m, databases).WaitFor(ctx, "default", "db", func(_ *database, exists bool) bool { return !exists })
	require.NoError(t, err)
	_, provisioned = disks.Load(created.UID)
	require.False(t, provisioned)
}

type table = kind.Object[tableSpec, struct{}]

type tableSpec struct {
	Shards int32 `json:"shards"`
}

func TestVersionsAreConvertedByWebhook(t *testing.T) {
	type alphaSpec struct {
		Parts int32 `json:"parts" minimum:"1"`
	}
	type alpha = kind.Object[alphaSpec, struct{}]
	alphas := kind.Must(crd.Portable(kind.Must(kind.Define[alphaSpec, struct{}]("data.example.com/v1alpha1", "Table"))))
	stored := kind.Must(crd.Portable(kind.Must(kind.Define[tableSpec, struct{}]("data.example.com/v1", "Table")))).ClusterScoped()
	alphas = alphas.ClusterScoped().Version(kind.Conversions(stored,
		func(a *alpha) (*table, error) {
			return &table{ObjectMeta: a.ObjectMeta, Spec: tableSpec{Shards: a.Spec.Parts}}, nil
		},
		func(s *table) (*alpha, error) {
			return &alpha{ObjectMeta: s.ObjectMeta, Spec: alphaSpec{Parts: s.Spec.Shards}}, nil
		}))
	definition, err := crd.Export(alphas.Kind(), stored.Kind())
	require.NoError(t, err)
	handler, err := crd.ConversionHandler(alphas.Kind(), stored.Kind())
	require.NoError(t, err)
	webhook := httptest.NewTLSServer(handler)
	t.Cleanup(webhook.Close)
	definition.Spec.Conversion.Webhook.ClientConfig = &crd.WebhookClientConfig{
		URL: &webhook.URL, CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: webhook.Certificate().Raw}),
	}
	_, c := startWithCRD(t, definition, alphas.Kind())

	made, err := client.For(c, alphas).Create(t.Context(), &alpha{ObjectMeta: metav1.ObjectMeta{Name: "t"}, Spec: alphaSpec{Parts: 3}})
	require.NoError(t, err)
	require.Equal(t, int32(3), made.Spec.Parts)
	got, err := client.For(c, stored).Get(t.Context(), "", "t")
	require.NoError(t, err)
	require.Equal(t, int32(3), got.Spec.Shards)
}
