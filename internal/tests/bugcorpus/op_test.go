package bugcorpus

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

type DatabaseSpec struct {
	Replicas int    `json:"replicas,omitempty"`
	Storage  int    `json:"storage,omitempty"`
	Config   string `json:"config,omitempty"`
	TLS      bool   `json:"tls,omitempty"`
}

type DatabaseStatus struct {
	Phase    string `json:"phase,omitempty"`
	Replicas int    `json:"replicas,omitempty"`
	Checks   int    `json:"checks,omitempty"`
}

// VolumeSpec describes a stand-in for a PersistentVolumeClaim with its member.
type VolumeSpec struct {
	Ordinal int    `json:"ordinal"`
	Size    int    `json:"size,omitempty"`
	State   string `json:"state,omitempty"`
}

type (
	Database = kind.Object[DatabaseSpec, DatabaseStatus]
	Volume   = kind.Object[VolumeSpec, struct{}]
)

var (
	databases = kind.Must(kind.Define[DatabaseSpec, DatabaseStatus]("corpus.example.com/v1", "Database"))
	volumes   = kind.Must(kind.Define[VolumeSpec, struct{}]("corpus.example.com/v1", "Volume"))
)

const (
	namespace = "default"
	finalizer = "corpus.example.com/cleanup"
)

func owns[T kind.Instance](t kind.Type[T]) controller.Source { return controller.Owns(t, databases) }

func sources(all ...controller.Source) []controller.Source { return all }

// labeledVolumes watches volumes that have no owner reference, like the claims of a StatefulSet.
func labeledVolumes() controller.Source {
	return controller.Watches(volumes, func(v *Volume) []controller.Key {
		return []controller.Key{{Namespace: namespace, Name: v.Labels["database"]}}
	})
}

// op is one reconcile. After an error its operations do nothing, and the reconcile is retried.
type op struct {
	m      *controller.Manager
	fixed  bool
	cloud  *cloud
	memory map[string]string // lost when the process restarts

	ctx    context.Context
	name   string
	db     *Database // from the cache
	result controller.Result
	err    error
}

func (o *op) do(f func() error) {
	if o.err == nil {
		o.err = f()
	}
}

func cached[T kind.Instance](o *op, t kind.Type[T], name string) (T, bool) {
	return controller.InformerFor(o.m, t).Get(namespace, name)
}

func live[T kind.Instance](o *op, t kind.Type[T], name string) (obj T, exists bool) {
	o.do(func() (err error) {
		obj, err = client.For(o.m.Client(), t).Get(o.ctx, namespace, name)
		exists = err == nil
		return client.IgnoreNotFound(err)
	})
	return obj, exists
}

func listLive[T kind.Instance](o *op, t kind.Type[T]) (items []T) {
	o.do(func() error {
		page, err := client.For(o.m.Client(), t).List(o.ctx)
		items = page.Items
		return err
	})
	return items
}

func create[T kind.Instance](o *op, t kind.Type[T], name string, fill func(T)) {
	o.do(func() error {
		obj := t.New()
		obj.SetNamespace(namespace)
		obj.SetName(name)
		fill(obj)
		_, err := client.For(o.m.Client(), t).Create(o.ctx, obj)
		return err
	})
}

// update writes a change, if there is one, provided that obj is current.
func update[T kind.Instance](o *op, t kind.Type[T], obj T, change func(T)) T {
	o.do(func() error {
		next := t.Copy(obj)
		if change(next); reflect.DeepEqual(obj, next) {
			return nil
		}
		written, err := client.For(o.m.Client(), t).Update(o.ctx, next)
		if err == nil {
			obj = written
		}
		return err
	})
	return obj
}

func remove[T kind.Instance](o *op, t kind.Type[T], name string, options ...client.Option) {
	o.do(func() error {
		return client.IgnoreNotFound(client.For(o.m.Client(), t).Delete(o.ctx, namespace, name, options...))
	})
}

// ensure creates or updates an object that the Database owns.
func ensure[T kind.Instance](o *op, t kind.Type[T], name string, fill func(T)) {
	switch obj, ok := cached(o, t, name); {
	case !ok:
		create(o, t, name, func(obj T) {
			fill(obj)
			o.own(obj)
		})
	case controller.OwnedBy(obj, o.db):
		update(o, t, obj, fill)
	default:
		o.do(func() error { return fmt.Errorf("%s belongs to another Database", name) })
	}
}

func (o *op) own(obj kind.Instance) { controller.SetOwner(o.db, obj, databases.Kind()) }

// requireCurrent ends the reconcile unless the cached Database is the stored one.
func (o *op) requireCurrent() {
	if db, ok := live(o, databases, o.name); !ok || db.ResourceVersion != o.db.ResourceVersion {
		o.do(func() error { return errors.New("the cache is behind") })
	}
}

func (o *op) status(change func(*DatabaseStatus)) {
	o.do(func() error {
		return controller.WriteStatus(o.ctx, o.m.Client(), databases, o.db, func(db *Database) { change(&db.Status) })
	})
}

func (o *op) phase(phase string) { o.status(func(s *DatabaseStatus) { s.Phase = phase }) }

func (o *op) deleting() bool { return o.db.DeletionTimestamp != nil }

func (o *op) addFinalizer() {
	o.db = update(o, databases, o.db, func(db *Database) {
		if !slices.Contains(db.Finalizers, finalizer) {
			db.Finalizers = append(db.Finalizers, finalizer)
		}
	})
}

func (o *op) removeFinalizer() {
	update(o, databases, o.db, func(db *Database) {
		db.Finalizers = slices.DeleteFunc(db.Finalizers, func(f string) bool { return f == finalizer })
	})
	if apierrors.IsNotFound(o.err) {
		o.err = nil
	}
}

func (o *op) volumeName(ordinal int) string { return fmt.Sprint(o.name, "-", ordinal) }

// ensureLabeledVolumes creates volumes without an owner reference, which only a finalizer removes.
func (o *op) ensureLabeledVolumes() {
	for i := range o.db.Spec.Replicas {
		if _, ok := cached(o, volumes, o.volumeName(i)); !ok {
			o.requireCurrent()
			create(o, volumes, o.volumeName(i), func(v *Volume) {
				v.Labels, v.Spec.Ordinal = map[string]string{"database": o.name, "uid": string(o.db.UID)}, i
			})
		}
	}
}

func (o *op) ensureConfig() {
	ensure(o, kind.ConfigMap, o.name, func(c *corev1.ConfigMap) { c.Data = map[string]string{"config": o.db.Spec.Config} })
}

func (o *op) ensureSecret(name string) {
	ensure(o, kind.Secret, name, func(s *corev1.Secret) { s.Data = map[string][]byte{"key": []byte(name)} })
}

// statefulSet returns a function that makes a StatefulSet valid and sets its replicas.
func statefulSet(replicas int) func(*appsv1.StatefulSet) {
	return func(s *appsv1.StatefulSet) {
		s.Spec.Replicas = new(int32(replicas))
		if s.Spec.Selector == nil {
			labels := map[string]string{"app": "db"}
			s.Spec.Selector, s.Spec.Template.Labels = &metav1.LabelSelector{MatchLabels: labels}, labels
			s.Spec.Template.Spec.Containers = []corev1.Container{{Name: "db", Image: "db"}}
		}
	}
}

// cloud is a service outside the cluster. It survives restarts of the controller.
type cloud struct {
	t       *controllertest.T
	buckets map[string]string
}

var errNoBucket = errors.New("no such bucket")

func (o *op) putBucket(name, content string) {
	o.do(func() error {
		return o.cloud.t.Call("put "+name, func() error {
			o.cloud.buckets[name] = content
			return nil
		})
	})
}

// allocateBucket creates a bucket under a name that the cloud chooses.
func (o *op) allocateBucket() {
	o.do(func() error {
		return o.cloud.t.Call("allocate", func() error {
			o.cloud.buckets[fmt.Sprint("bucket-", len(o.cloud.buckets))] = o.name
			return nil
		})
	})
}

func (o *op) countBuckets() (n int) {
	o.do(func() error {
		return o.cloud.t.Call("list", func() error {
			n = len(o.cloud.buckets)
			return nil
		})
	})
	return n
}

func (o *op) deleteBucketStrictly(name string) {
	o.do(func() error {
		return o.cloud.t.Call("delete "+name, func() error {
			if _, ok := o.cloud.buckets[name]; !ok {
				return errNoBucket
			}
			delete(o.cloud.buckets, name)
			return nil
		})
	})
}

func (o *op) deleteBucket(name string) {
	if o.deleteBucketStrictly(name); errors.Is(o.err, errNoBucket) {
		o.err = nil
	}
}
