package operators

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

const (
	group          = "corpus.example.com"
	nameLabel      = "app.kubernetes.io/name"
	instanceLabel  = "app.kubernetes.io/instance"
	managedByLabel = "app.kubernetes.io/managed-by"
	versionLabel   = group + "/operator-version"
)

// Status is the status of every kind of the corpus.
type Status struct {
	ObservedGeneration int64              `json:"observedGeneration,omitempty"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
	URL                string             `json:"url,omitempty"`
}

type resource[Spec any] = kind.Object[Spec, Status]

func define[Spec any](name string) kind.Type[*resource[Spec]] {
	return kind.Must(crd.Tagged(kind.Must(kind.Define[Spec, Status](group+"/v1", name))))
}

// process is one start of an operator.
type process struct {
	m        *controller.Manager
	bug      string // empty in a twin
	previous bool   // this is the version before the upgrade
	zone     *zone
}

func (p process) has(bug string) bool { return p.bug == bug }

// op is one reconcile. It reads from the API server, so a stale cache can only delay it.
type op struct {
	process
	ctx   context.Context
	owner kind.Instance
	kind  *kind.Kind

	// What the reconcile reports in the status.
	ready bool
	url   string
}

// rejection is an error that only the user can correct. It is reported in the Ready condition and is not retried.
type rejection struct{ error }

func reject(format string, args ...any) error { return rejection{fmt.Errorf(format, args...)} }

// reconciler is what the operators have in common: it reads an object, calls sync or finalize, and writes the status.
type reconciler[Spec any] struct {
	process
	kind     kind.Type[*resource[Spec]]
	sync     func(*op, *resource[Spec]) error
	finalize func(*op, *resource[Spec]) error // nil leaves the cleanup to the garbage collector
	resync   time.Duration
}

func (r reconciler[Spec]) watch(sources ...controller.Source) error {
	_, err := controller.New(r.m, "operator", r, controller.Config{Resync: r.resync}, append(sources, controller.For(r.kind))...)
	return err
}

func (r reconciler[Spec]) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	obj, err := client.For(r.m.Client(), r.kind).Get(ctx, key.Namespace, key.Name)
	if err != nil {
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	o := &op{process: r.process, ctx: ctx, owner: obj, kind: r.kind.Kind()}
	if obj.DeletionTimestamp != nil && !o.has(deletedOwner) {
		if r.finalize != nil {
			err = r.finalize(o, obj)
		}
		return controller.Result{}, err
	}
	ready := metav1.Condition{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Progressing"}
	switch err := r.sync(o, obj); {
	case errors.As(err, new(rejection)):
		ready.Reason, ready.Message = "InvalidSpec", err.Error()
	case err != nil:
		return controller.Result{}, err
	case o.ready:
		ready.Status, ready.Reason = metav1.ConditionTrue, "Available"
	}
	return controller.Result{}, controller.WriteStatus(ctx, r.m.Client(), r.kind, obj, func(now *resource[Spec]) {
		o.setStatus(&now.Status, ready)
	})
}

func (o *op) setStatus(status *Status, ready metav1.Condition) {
	transition := !meta.IsStatusConditionPresentAndEqual(status.Conditions, ready.Type, ready.Status)
	if transition || !o.has(generationOnTransition) {
		status.ObservedGeneration = o.owner.GetGeneration()
	}
	if o.has(generationNeverSet) {
		status.ObservedGeneration = 0
	}
	if o.url != "" || !o.has(staleURL) {
		status.URL = o.url
	}
	controller.SetCondition(&status.Conditions, o.owner, ready)
}

// name returns a DNS-1035 label that identifies the owner and is short enough for a suffix.
func (o *op) name() string {
	const limit = 40
	name := o.owner.GetName()
	if len(name) <= limit && len(validation.IsDNS1035Label(name)) == 0 {
		return name
	}
	prefix := name[:min(len(name), limit)]
	if !o.has(dottedName) {
		prefix = strings.ReplaceAll(prefix, ".", "-")
	}
	return "x" + prefix + hash(name)
}

// selector returns the labels that identify the owner's pods.
func (o *op) selector(app string) labels.Set {
	return labels.Set{nameLabel: app, instanceLabel: o.name()}
}

func get[T kind.Instance](o *op, t kind.Type[T], name string) (T, error) {
	return client.For(o.m.Client(), t).Get(o.ctx, o.owner.GetNamespace(), name)
}

func (o *op) listPods(selector labels.Set) ([]*corev1.Pod, error) {
	pods := client.For(o.m.Client(), kind.Pod)
	page, err := pods.List(o.ctx, client.InNamespace(o.owner.GetNamespace()), client.Labels(selector.AsSelector()))
	return page.Items, err
}

// ensure creates or updates a child. It writes nothing if change leaves the stored object as it is.
func ensure[T kind.Instance](o *op, t kind.Type[T], name string, change func(T)) (T, error) {
	return client.For(o.m.Client(), t).CreateOrUpdate(o.ctx, o.owner.GetNamespace(), name, func(child T) error {
		change(child)
		return controller.Own(o.owner, child, o.kind)
	})
}

// remove deletes a child if it exists and belongs to the owner.
func remove[T kind.Instance](o *op, t kind.Type[T], name string) error {
	child, err := get(o, t, name)
	if err == nil && controller.OwnedBy(child, o.owner) && child.GetDeletionTimestamp() == nil {
		background := client.Propagation(metav1.DeletePropagationBackground)
		err = client.For(o.m.Client(), t).Delete(o.ctx, child.GetNamespace(), name, client.IfUID(child.GetUID()), background)
	}
	return client.IgnoreNotFound(err)
}

// inNamespace maps an object to all objects of a kind in its namespace, which are those that can refer to it.
func inNamespace[From, T kind.Instance](p process, t kind.Type[T]) func(From) []controller.Key {
	informer := controller.InformerFor(p.m, t)
	return func(from From) (keys []controller.Key) {
		for _, obj := range informer.InNamespace(from.GetNamespace()) {
			keys = append(keys, controller.KeyOf(obj))
		}
		return keys
	}
}

// mainContainer returns the first container, which it adds if necessary. Changing it in place keeps the server's defaults.
func mainContainer(spec *corev1.PodSpec) *corev1.Container {
	if len(spec.Containers) == 0 {
		spec.Containers = []corev1.Container{{Name: "main"}}
	}
	return &spec.Containers[0]
}

func hash(values ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, values...))
	return fmt.Sprintf("%x", sum[:5])
}
