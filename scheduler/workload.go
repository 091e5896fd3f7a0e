package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Workload says what is placed where. The zero value is pods on nodes; [Place] makes one from own kinds.
type Workload struct {
	Units *kind.Kind

	// Targets are identified by name, so their kind should be cluster-scoped. Of namespaced objects with one name the oldest
	// is the target, and the others get the event DuplicateName.
	Targets *kind.Kind

	// Pod gives a unit's needs in a pod's terms: requests, selectors, tolerations, and NodeName once it is bound. It
	// must give equal answers for equal objects, and may return the object itself when that is a pod. It is called concurrently.
	// Set Status.Phase to Succeeded or Failed for a unit that has ended: it then holds no resources and is never placed again.
	Pod func(unit kind.Instance) *corev1.Pod

	// Node gives a target's offer in a node's terms: labels, taints, status.allocatable. Without pods there, a target of an own kind takes any
	// number of units.
	Node func(target kind.Instance) *corev1.Node

	// ReadUnit and ReadTarget are used instead of Pod and Node, which must then be nil, and have the same rules. ReadUnit also returns the
	// unit's [Traits]. An error is reported in an event of that object, and affects no other: a unit is not placed, but keeps the resources
	// that it had, and a target gets no further units.
	ReadUnit   func(unit kind.Instance) (*corev1.Pod, Traits, error)
	ReadTarget func(target kind.Instance) (*corev1.Node, error)

	// Bind writes the decision.
	Bind func(ctx context.Context, c client.Client, unit kind.Instance, target string) error

	// Evict makes a unit leave its target for a more important one (the Priority of its Pod): it deletes the unit, or takes back what Bind
	// wrote, so that it is placed again. Nil means that no unit of this kind has to leave for another.
	// It may also just ask the unit to stop. The unit's Pod must then have a DeletionTimestamp until it is unbound, ends or is deleted.
	// It also releases the bound members of a gang whose other members cannot be bound; without it they stay.
	Evict func(ctx context.Context, c client.Client, unit kind.Instance, why string) error

	// StrictBind specifies that Bind binds only the version of the unit that it is given, and returns a conflict for any other. A conflict
	// then causes no event, and a change of the unit's labels or annotations ends a wait at [Permit], as a change of its spec always does.
	StrictBind bool

	// OmitScheduledEvents saves the write of the event Scheduled for each unit that is bound.
	OmitScheduledEvents bool

	// More are further kinds of unit, each with its own value for all of the above but the targets. All kinds share the targets and their
	// resources, the queue, quotas and gangs, and preempt each other. An entry's Targets must be nil or the same kind, and its Node and
	// ReadTarget are not used.
	// A kind without Evict is never a victim. Units of different kinds can have the same name; plugins tell them apart by Unit.Kind.
	More []Workload
}

// Place makes a workload of own kinds, without Evict. A Bind that returns a conflict error is tried again with the unit's next state.
// To set ReadUnit or ReadTarget in the result, pass nil for pod or node.
func Place[U, T kind.Instance](units kind.Type[U], targets kind.Type[T], pod func(U) *corev1.Pod, node func(T) *corev1.Node,
	bind func(ctx context.Context, c client.Client, unit U, target string) error,
) Workload {
	w := Workload{Units: units.Kind(), Targets: targets.Kind()} // a nil function stays nil, for New to report
	if pod != nil {
		w.Pod = func(obj kind.Instance) *corev1.Pod { return pod(obj.(U)) }
	}
	if node != nil {
		w.Node = func(obj kind.Instance) *corev1.Node { return node(obj.(T)) }
	}
	if bind != nil {
		w.Bind = func(ctx context.Context, c client.Client, obj kind.Instance, target string) error {
			return bind(ctx, c, obj.(U), target)
		}
	}
	return w
}

func podsOnNodes() Workload {
	w := Place(kind.Pod, kind.Node,
		func(p *corev1.Pod) *corev1.Pod { return p },
		func(n *corev1.Node) *corev1.Node { return n },
		func(ctx context.Context, c client.Client, p *corev1.Pod, target string) error {
			return client.Bind(ctx, c, p, target)
		})
	w.Evict = func(ctx context.Context, c client.Client, unit kind.Instance, why string) error {
		return controller.EvictPod(ctx, c, unit.(*corev1.Pod), corev1.PodReasonPreemptionByScheduler, why, func() {})
	}
	return w
}

func (w *Workload) validate() error {
	if !w.describesUnits() && !w.describesTargets() {
		pods := podsOnNodes()
		pods.StrictBind, pods.OmitScheduledEvents, pods.More = w.StrictBind, w.OmitScheduledEvents, w.More
		*w = pods
	}
	if problem := w.problem(); problem != "" {
		return fmt.Errorf("scheduler: Workload.%s", problem)
	}

	seen := []*kind.Kind{w.Units}
	for i, m := range w.More {
		m.Targets, m.Node, m.ReadTarget = cmp.Or(m.Targets, w.Targets), w.Node, w.ReadTarget
		switch problem := m.problem(); {
		case problem != "":
			return fmt.Errorf("scheduler: Workload.More[%d].%s", i, problem)
		case !m.Targets.Is(w.Targets):
			return fmt.Errorf("scheduler: Workload.More[%d].Targets is %s: want nil or %s", i, m.Targets, w.Targets)
		case len(m.More) > 0:
			return fmt.Errorf("scheduler: Workload.More[%d].More: must be empty; list all kinds in Workload.More", i)
		case slices.ContainsFunc(seen, m.Units.Is):
			return fmt.Errorf("scheduler: Workload.More[%d].Units: %s is given twice", i, m.Units)
		}
		seen = append(seen, m.Units)
	}
	return nil
}

func (w *Workload) describesUnits() bool {
	reads := w.Pod != nil || w.ReadUnit != nil
	writes := w.Bind != nil || w.Evict != nil
	return w.Units != nil || reads || writes
}

func (w *Workload) describesTargets() bool {
	return w.Targets != nil || w.Node != nil || w.ReadTarget != nil
}

// problem returns the first field that is wrong and why, or "".
func (w *Workload) problem() string {
	switch {
	case w.Units == nil:
		return "Units: required"
	case w.Targets == nil:
		return "Targets: required"
	case w.Pod == nil && w.ReadUnit == nil:
		return "Pod: required"
	case w.Pod != nil && w.ReadUnit != nil:
		return "Pod: must be nil, since ReadUnit is set"
	case w.Node == nil && w.ReadTarget == nil:
		return "Node: required"
	case w.Node != nil && w.ReadTarget != nil:
		return "Node: must be nil, since ReadTarget is set"
	case w.Bind == nil:
		return "Bind: required"
	}
	return ""
}

// isPods says whether units are the API's own pods, whose status carries the PodScheduled condition.
func (w *Workload) isPods() bool { return w.Units.Is(kind.Pod.Kind()) }

// Read returns a unit as the scheduler sees it, through ReadUnit or Pod.
func (w *Workload) Read(unit kind.Instance) (*corev1.Pod, Traits, error) {
	switch {
	case w.ReadUnit != nil:
		return w.ReadUnit(unit)
	case w.Pod != nil:
		return w.Pod(unit), Traits{}, nil
	}
	return nil, Traits{}, errors.New("scheduler: Workload.Pod: required")
}

func (w *Workload) readTarget(obj kind.Instance) (*corev1.Node, error) {
	if w.ReadTarget != nil {
		return w.ReadTarget(obj)
	}
	return w.Node(obj), nil
}

func (w *Workload) target(obj kind.Instance) (*Target, error) {
	node, err := w.readTarget(obj)
	if err != nil {
		return nil, err
	}
	t := &Target{Name: obj.GetName(), Object: obj, Node: node, Allocatable: ResourcesOf(node.Status.Allocatable)}
	if _, limited := node.Status.Allocatable[corev1.ResourcePods]; !limited && !w.Targets.Is(kind.Node.Kind()) { // a node says it once its agent is there
		t.Allocatable.Pods = math.MaxInt64
	}
	return t, nil
}

// kindWait is how long a kind may be missing when a scheduler begins: its definition may have been created just before.
const kindWait = 10 * time.Second

// findKinds fails when the server has no such kinds as the workload's: informers would wait for them for ever. Those without a Go type are waited
// for, since it is a definition that brings them.
func (s *Scheduler) findKinds(ctx context.Context) error {
	waits, cancel := context.WithTimeout(ctx, kindWait)
	defer cancel()
	again := time.NewTicker(kindWait / 50)
	defer again.Stop()
	kinds := map[string]*kind.Kind{"Units": s.cfg.Workload.Units, "Targets": s.cfg.Workload.Targets}
	for i, w := range s.cfg.Workload.More {
		kinds[fmt.Sprintf("More[%d].Units", i)] = w.Units
	}
	for field, k := range kinds {
		for !k.IsDynamic() {
			_, err := s.client.Do(waits, &client.Request{Verb: client.List, Kind: k, List: metav1.ListOptions{Limit: 1}})
			if !apierrors.IsNotFound(err) {
				break // it is there, or what is wrong passes
			}
			select {
			case <-ctx.Done():
				return nil
			case <-waits.Done():
				return fmt.Errorf("scheduler: Workload.%s: the server has no kind %s of %s: add it to the server's kinds (keelson.Config.Kinds), or create its CustomResourceDefinition before the scheduler runs",
					field, k.Name, k.APIVersion())
			case <-again.C:
			}
		}
	}
	return nil
}

// sameUID says whether two states are of one object: a name may be deleted and used again.
func sameUID(a, b kind.Instance) bool {
	var none types.UID
	return a.GetUID() == b.GetUID() && a.GetUID() != none
}
