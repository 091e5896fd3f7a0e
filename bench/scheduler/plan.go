package main

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// plan specifies what a run measures.
type plan struct {
	rounds int
	rows   []*row // rows with the same number of nodes are adjacent
	held   int    // pods while memory is measured, with the last row's nodes; 0 leaves that out
}

// row is one line of the table: pending pods with one type of placement constraint.
type row struct {
	name, title string
	nodes, pods int
	app         int // the number of pods per app; 0 means all
	preempts    bool
	shape       func(*corev1.Pod)
	target      float64 // as a multiple of kube-scheduler's rate; 0 means as fast as with the usual number of nodes

	samples [2][]measure.Sample // by side
}

const memoryName = "memory"

// newPlan returns a plan with the usual number of nodes in the middle.
func newPlan(few, usual, many, pods int) plan {
	return plan{rounds: 3, rows: []*row{
		{name: "few", title: "plain", nodes: few, pods: pods},
		{name: "plain", title: "plain", nodes: usual, pods: pods, target: 20},
		{name: "zones", title: "spread over zones", nodes: usual, pods: pods, target: 10, shape: func(p *corev1.Pod) {
			p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{
				MaxSkew: 1, TopologyKey: corev1.LabelTopologyZone, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: sameApp(p),
			}}
		}},
		{name: "apart", title: "anti-affinity by host", nodes: usual, pods: pods, app: 100, target: 10, shape: func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname, LabelSelector: sameApp(p)}},
			}}
		}},
		{name: "near", title: "affinity to their own app by zone", nodes: usual, pods: pods, app: 100, target: 10, shape: func(p *corev1.Pod) {
			p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelTopologyZone, LabelSelector: sameApp(p)}},
			}}
		}},
		{name: "preemption", title: "preemption on a full cluster", nodes: usual, pods: pods / 10, target: 10, preempts: true, shape: preempting},
		{name: "many", title: "plain", nodes: many, pods: pods},
	}, held: 10 * many}
}

func fullPlan() plan { return newPlan(500, 5000, 15000, 5000) }

func quickPlan() plan {
	p := newPlan(500, 5000, 15000, 1000)
	p.rows, p.held = p.rows[:len(p.rows)-1], 0 // creating that many nodes takes longer than all other rows
	return p
}

func tinyPlan() plan {
	p := newPlan(4, 6, 8, 20)
	p.rounds = 1
	for _, r := range p.rows {
		r.app = min(r.app, 5)
	}
	return p
}

func sameApp(p *corev1.Pod) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: p.Labels}
}

func (p *plan) names() []string {
	var all []string
	for _, r := range p.rows {
		all = append(all, r.name)
	}
	if p.held > 0 {
		all = append(all, memoryName)
	}
	return all
}

// restrict removes the rows that were not requested. An empty string requests all.
func (p *plan) restrict(only string) error {
	if only == "" {
		return nil
	}
	wanted := strings.Split(only, ",")
	for _, name := range wanted {
		if !slices.Contains(p.names(), name) {
			return fmt.Errorf("bench: -only %s: there are %s", name, strings.Join(p.names(), ", "))
		}
	}
	if !slices.Contains(wanted, memoryName) {
		p.held = 0
	}
	last := p.rows[len(p.rows)-1]
	p.rows = slices.DeleteFunc(p.rows, func(r *row) bool { return !slices.Contains(wanted, r.name) && (r != last || p.held == 0) })
	return nil
}
