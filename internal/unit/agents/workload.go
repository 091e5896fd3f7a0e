package agents

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/matching"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/placement"
	"github.com/keelson-dev/keelson/scheduler"
)

// schedulerConfig presents a pool's declared kinds to a scheduler, which reads pods and nodes.
func (p *pool) schedulerConfig() scheduler.Config {
	var all []scheduler.Workload
	for _, u := range p.kinds {
		d := u.declared
		all = append(all, scheduler.Workload{
			Units: d.Units, ReadUnit: d.readUnit, Bind: d.bind, Evict: d.evict, StrictBind: true,
			OmitScheduledEvents: true, // the status names the agent, and an event would be one write in five
		})
	}
	w := all[0]
	w.Targets, w.ReadTarget, w.More = p.Kind, p.readAgent, all[1:]
	return scheduler.Config{Workload: w, ReserveAfter: p.ReserveAfter}
}

// readUnit returns a unit as a pod, and the properties for which a pod has no field.
func (d *declared) readUnit(unit kind.Instance) (*corev1.Pod, scheduler.Traits, error) {
	s := d.status(unit)
	needs, err := d.needs(unit)
	if err == nil && s.Agent == "" && !s.Ended() {
		err = d.validate(&needs) // it may have been stored under an earlier declaration
	}
	if err != nil {
		return nil, scheduler.Traits{}, err
	}
	pod := podOf(unit, s, &needs)
	traits := scheduler.Traits{Predecessor: d.predecessor(unit, &needs).UID, Fence: s.Fence}
	traits.Urgent = unitstatus.CauseOf(s) == unitstate.CauseWaking
	if needs.Gang != "" {
		traits.Gang, traits.GangSize = unit.GetNamespace()+"/"+needs.Gang, needs.GangSize
	}

	derived := private.Of(&traits) // what the pool's plugins would otherwise read from the object, for each target
	derived.Kin = kinOf(pod)
	derived.Group, derived.Spread = d.spreadOf(unit, &needs)
	derived.Vacates = derived.Group != "" && pod.DeletionTimestamp != nil && !pinned(s)
	if data := s.Data(); data != nil {
		derived.Data = placement.Data{Keep: true, Target: data.Agent, Resources: needs.Resources}
	}

	if unitstatus.Holds(s) {
		traits.Busy = needs.Busy && pod.DeletionTimestamp == nil
		traits.DeletionCost, traits.Budget, derived.Devices = needs.DeletionCost, d.budgetOf(unit), devicesOf(s)
	}
	return pod, traits, nil
}

func podOf(unit kind.Instance, s *agent.UnitStatus, needs *agent.Needs) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metaOf(unit),
		Spec: corev1.PodSpec{
			NodeName: s.Agent, NodeSelector: needs.Selector, Priority: new(needs.Priority), PreemptionPolicy: new(corev1.PreemptNever),
			Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: resourceList(needs.Resources)}}},
		},
		Status: corev1.PodStatus{StartTime: s.StartedAt},
	}
	if needs.Preempts {
		pod.Spec.PreemptionPolicy = new(corev1.PreemptLowerPriority)
	}
	if needs.Agent != "" {
		name := corev1.NodeSelectorRequirement{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{needs.Agent}}
		required := &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{name}}}}
		pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}}
	}
	for _, taint := range needs.Tolerates {
		if taint != "" { // an empty key would tolerate all taints
			pod.Spec.Tolerations = append(pod.Spec.Tolerations, corev1.Toleration{Key: taint, Operator: corev1.TolerationOpExists})
		}
	}
	switch {
	case s.Ended() && s.Phase != agent.Succeeded && needs.WholeGang: // the next gang with its name needs a full set of its own members
		pod.Status.Phase = corev1.PodFailed
	case s.Ended() && s.Agent != "": // no controller replaces a failed member of a gang, so it counts as done
		pod.Status.Phase = corev1.PodSucceeded
	case s.Ended(), s.Agent == "" && needs.Canceled:
		pod.Status.Phase = corev1.PodFailed
	case unitstatus.Is(s, unitstate.Leaving):
		pod.DeletionTimestamp = &pod.CreationTimestamp
	default:
		if gate := gateOf(unit, s, needs); gate != "" {
			pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: gate}}
		}
	}
	return pod
}

// readAgent returns an agent as a node.
func (p *pool) readAgent(obj kind.Instance) (*corev1.Node, error) {
	offer, err := p.validOffer(obj)
	if err != nil {
		return nil, err
	}
	p.noteCordon(obj)
	if len(offer.Devices) > 0 {
		p.devices.offered.Store(true)
	}
	node := &corev1.Node{ObjectMeta: metaOf(obj), Status: corev1.NodeStatus{Allocatable: resourceList(matching.Capacity(&offer))}}
	node.Labels = labels.Merge(offer.Labels, node.Labels)
	node.Spec.Unschedulable = offer.Unschedulable || offer.Evacuate
	for _, taint := range offer.Taints {
		node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: taint, Effect: corev1.TaintEffectNoSchedule})
	}
	return node, nil
}

func metaOf(obj kind.Instance) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: obj.GetNamespace(), Name: obj.GetName(), UID: obj.GetUID(), Labels: obj.GetLabels(), OwnerReferences: obj.GetOwnerReferences(),
		CreationTimestamp: obj.GetCreationTimestamp(), DeletionTimestamp: obj.GetDeletionTimestamp(),
	}
}

func resourceList(resources agent.Resources) corev1.ResourceList {
	list := corev1.ResourceList{}
	for name, amount := range resources {
		if amount > 0 {
			list[corev1.ResourceName(name)] = *resource.NewQuantity(amount, resource.DecimalSI)
		}
	}
	return list
}
