package garbage

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Config adjusts the controller.
type Config struct {
	Kinds *kind.Set // the kinds that the server serves; required

	// Now answers the kinds that the server serves at the moment, for servers whose kinds come and go with the objects of the kind
	// Definitions, which must be one of Kinds. Nil means Kinds for ever.
	Now         func() *kind.Set
	Definitions *kind.Kind

	Workers int // how many objects of one kind are looked at side by side; 0 means 4
}

const absentSize = 4096 // how many absent owners are remembered

// collector is what the controllers of all kinds share.
type collector struct {
	client     client.Client
	logger     *zap.Logger
	workers    int
	graph      atomic.Pointer[graph]
	absents    *absentees // confirmed by the server
	vanished   *absentees // removed from a view: deleted, or no longer readable
	unrecorded *absentees // absent owners without a record, by UID
	events     *controller.Recorder

	configMaps  *watched // holds the records of orphaning owners; nil when the server has no ConfigMaps
	definitions *watched // of the kind whose objects add kinds; nil when none does
}

// graph is the views of all kinds, whose indexes are the edges. It is immutable.
type graph struct {
	kinds  []*watched
	byKind map[schema.GroupKind]*watched
}

func (g *graph) add(w *watched) {
	g.kinds = append(g.kinds, w)
	g.byKind[w.kind.GroupVersionKind().GroupKind()] = w
}

func (g *graph) copy() *graph { return &graph{slices.Clone(g.kinds), maps.Clone(g.byKind)} }

// watched is one kind: its view, and the controller whose keys are its objects.
type watched struct {
	collector  *collector
	kind       *kind.Kind
	objects    *controller.Informer[kind.Instance]
	controller *controller.Controller
	manager    *controller.Manager // runs both, of a kind that was added later; nil for the others
	stalledAt  atomic.Int64        // a revision that the view failed to reach in time
}

// New registers a controller for each kind with a manager, which must not run yet.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("garbage: the manager is nil")
	case cfg.Kinds == nil:
		return errors.New("garbage: Config: Kinds is nil: want the kinds that the server serves")
	case cfg.Workers < 0:
		return fmt.Errorf("garbage: Config: Workers is %d, must not be negative", cfg.Workers)
	case (cfg.Now == nil) != (cfg.Definitions == nil):
		return errors.New("garbage: Config: Now and Definitions go together")
	}
	if cfg.Workers == 0 {
		cfg.Workers = 4
	}
	c := &collector{
		client: m.Client(), logger: m.Logger().Named("garbage"), workers: cfg.Workers, events: m.Recorder("garbage-collector-controller"),
		absents: newAbsentees(absentSize), vanished: newAbsentees(absentSize), unrecorded: newAbsentees(absentSize),
	}
	fixed := &graph{byKind: map[schema.GroupKind]*watched{}}
	for _, k := range cfg.Kinds.Resources() {
		if k.Is(kind.Event.Kind()) {
			continue
		}
		w, err := c.follow(m, k)
		if err != nil {
			return err
		}
		fixed.add(w)
	}
	c.graph.Store(fixed)
	for _, w := range fixed.kinds {
		w.objects.OnChange(w.changed)
	}
	if err := c.followRecords(m, fixed); err != nil {
		return err
	}
	if cfg.Now == nil {
		return nil
	}
	definitions, ok := fixed.byKind[cfg.Definitions.GroupVersionKind().GroupKind()]
	if !ok {
		return fmt.Errorf("garbage: Config: Definitions: %s is not in Kinds", cfg.Definitions)
	}
	more := &added{collector: c, now: cfg.Now, fixed: fixed, changed: make(chan struct{}, 1), turned: make(chan struct{})}
	c.definitions = definitions
	more.refresh()
	definitions.objects.OnChange(func(_, _ kind.Instance) { more.refresh() })
	return m.Optionally(func() error { m.Add(more); return nil })
}

// changed enqueues what a change of an object concerns: itself, its dependents when it goes, its owners when it stops
// to hold them.
func (w *watched) changed(old, now kind.Instance) {
	if old != nil && now != nil && old.GetUID() != now.GetUID() { // the deletion between was not seen
		w.changed(old, nil)
		old = nil
	}
	if now == nil {
		w.collector.enqueueDependents(old)
		w.collector.enqueueOwners(old)
		return
	}
	owners := now.GetOwnerReferences()
	same := old != nil && sameOwners(old.GetOwnerReferences(), owners)
	if len(owners) > 0 && !same || deletingDependents(now) || orphaning(now) {
		w.controller.Enqueue(controller.KeyOf(now))
	}
	if old != nil && !same {
		w.collector.enqueueOwners(old)
	}
}

// dependent is an object with its kind.
type dependent struct {
	kind *watched
	obj  kind.Instance
}

func (c *collector) dependents(owner types.UID) []dependent {
	var out []dependent
	for _, w := range c.graph.Load().kinds {
		for _, obj := range w.objects.Dependents(owner) {
			out = append(out, dependent{w, obj})
		}
	}
	return out
}

// enqueueDependents wakes the dependents of an owner that has left its view. That is remembered, because its kind may be removed with it, and then
// the server can no longer confirm it.
func (c *collector) enqueueDependents(owner kind.Instance) {
	for _, d := range c.dependents(owner.GetUID()) {
		for _, ref := range d.obj.GetOwnerReferences() {
			if ns := owner.GetNamespace(); ref.UID == owner.GetUID() && (ns == "" || ns == d.obj.GetNamespace()) {
				c.vanished.add(identityOf(ref, d.obj.GetNamespace()), false)
			}
		}
		d.kind.controller.Enqueue(controller.KeyOf(d.obj))
	}
}

// enqueueOwners wakes owners that may have waited for an object.
func (c *collector) enqueueOwners(obj kind.Instance) {
	for _, ref := range obj.GetOwnerReferences() {
		w, key, ok := c.find(ref, obj.GetNamespace())
		if !ok {
			continue
		}
		if owner, ok := w.objects.Get(key.Namespace, key.Name); ok && owner.GetUID() == ref.UID && (deletingDependents(owner) || orphaning(owner)) {
			w.controller.Enqueue(key)
		}
	}
}

// find says where the owner is that an object in a namespace refers to; false when that can't be said.
func (c *collector) find(ref metav1.OwnerReference, namespace string) (*watched, controller.Key, bool) {
	gv, err := schema.ParseGroupVersion(ref.APIVersion)
	if err != nil {
		return nil, controller.Key{}, false
	}
	w, ok := c.graph.Load().byKind[schema.GroupKind{Group: gv.Group, Kind: ref.Kind}]
	switch {
	case !ok, w.kind.Namespaced && namespace == "":
		return nil, controller.Key{}, false
	case w.kind.Namespaced:
		return w, controller.Key{Namespace: namespace, Name: ref.Name}, true
	}
	return w, controller.Key{Name: ref.Name}, true
}
