package scheduler_test

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// morning keeps pods with the label shift=morning off nodes that work at night.
type morning struct{}

func (morning) Name() string { return "Morning" }

func (morning) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if c.Unit.Pod.Labels["shift"] == "morning" && t.Node.Labels["shift"] == "night" {
		return scheduler.Reject("node(s) work at night")
	}
	return nil
}

// A stage is a method; it can be tried without a cluster.
func ExampleNewTarget() {
	node := &corev1.Node{Name: "owl", Labels: map[string]string{"shift": "night"}}
	node.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("2")}
	lark := &corev1.Pod{Name: "lark", Labels: map[string]string{"shift": "morning"}}

	owl := scheduler.NewTarget(node)
	unit := owl.With(scheduler.NewTarget(node, lark).Units[0]).Units[0]
	cycle := scheduler.NewCycle(unit, scheduler.NewSnapshot([]*scheduler.Target{owl}))
	fmt.Println(morning{}.Filter(cycle, owl).Reason)
	fmt.Println(owl.Free().MilliCPU)
	// Output:
	// node(s) work at night
	// 2000
}

func ExampleScheduler_Explain() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster, err := keelson.New(keelson.Config{Without: keelson.Scheduler | keelson.Controllers})
	if err != nil {
		fmt.Println(err)
		return
	}
	ended := make(chan error, 2)
	go func() { ended <- cluster.Run(ctx) }()
	node := kind.Node.New()
	node.Name, node.Labels = "owl", map[string]string{"shift": "night"}
	node.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: resource.MustParse("10")}
	if _, err := client.For(cluster.Client(), kind.Node).Create(ctx, node); err != nil {
		fmt.Println(err)
	}

	s, err := scheduler.New(cluster.Client(), append(plugins.Default(), morning{}), scheduler.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	go func() { ended <- s.Run(ctx) }()
	if err := s.Ready(ctx); err != nil {
		fmt.Println(err)
	}
	// The pod need not exist.
	why, err := s.Explain(&corev1.Pod{Name: "lark", Namespace: "default", Labels: map[string]string{"shift": "morning"}})
	fmt.Printf("%v%v\n", why, err)
	stop()
	fmt.Println(<-ended, <-ended)
	// Output:
	// default/lark: 0/1 nodes are available: 1 node(s) work at night. preemption: 0/1 nodes are available: 1 No preemption victims found for incoming pod.
	//   owl: node(s) work at night (Morning)
	// <nil>
	// <nil> <nil>
}

// quiet prefers places where nobody plays music.
type quiet struct{}

func (quiet) Name() string { return "Quiet" }

func (quiet) Score(_ *scheduler.Cycle, t *scheduler.Target) int64 {
	for _, u := range t.Units {
		if u.Pod.Labels["music"] != "" {
			return 0
		}
	}
	return scheduler.MaxScore
}

// Group says that the score depends on the target alone: no part of the unit matters.
func (quiet) Group(*scheduler.Unit) (scheduler.Grouping, bool) { return scheduler.Grouping{}, true }

// A stage that says what it looks at is not asked about every target each time.
func ExampleGrouper() {
	var g scheduler.Grouper = quiet{}
	grouping, ok := g.Group(nil)
	fmt.Printf("%q %t\n", grouping.Unit, ok)
	// Output: "" true
}

func ExampleNewAffinityTerm() {
	owl := &corev1.Pod{Name: "owl", Namespace: "wood"}
	term := scheduler.NewAffinityTerm(owl, &corev1.PodAffinityTerm{
		TopologyKey: "tree", LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"food": "true"}},
	})
	mouse := &corev1.Pod{Name: "mouse", Namespace: "wood", Labels: map[string]string{"food": "true"}}
	fmt.Println(term.Matches(mouse), term.Matches(owl))
	// Output: true false
}

// Each target has its own answer: all that objects, and the score where nothing does.
func ExampleExplanation() {
	why := &scheduler.Explanation{
		Unit: "default/lark", Chosen: "early",
		Targets: []scheduler.TargetVerdict{
			{Target: "owl", Reasons: []scheduler.Verdict{*scheduler.RejectForGood("node(s) work at night")}},
			{Target: "early", Fits: true, Score: 80, Scores: map[string]int64{"Morning": 80}},
		},
	}
	why.Targets[0].Reasons[0].Plugin = "Morning"
	fmt.Print(why)
	// Output:
	// default/lark would go to early
	//   early: fits, score 80
	//   owl: node(s) work at night (Morning)
}

// A Preemptor says who should leave, and the scheduler sees to it.
func ExampleNomination() {
	owl := scheduler.NewTarget(&corev1.Node{Name: "owl"}, &corev1.Pod{Name: "lark"})
	room := &scheduler.Nomination{Target: owl.Name, Options: map[string]scheduler.Victims{owl.Name: {Units: owl.Units}}}
	fmt.Println(room)
	// Output: preemption: making room on node owl, preempting 1 victim(s).
}

func ExampleResourcesOf() {
	r := scheduler.ResourcesOf(corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("1500m"), corev1.ResourceMemory: resource.MustParse("1Gi"),
	})
	fmt.Println(r.MilliCPU, r.Memory)
	// Output: 1500 1073741824
}

// What one stage learns in a cycle, a later one of the same plugin reads: by type, so that plugins don't meet.
func ExampleSave() {
	type found struct{ licences int }
	node := &corev1.Node{Name: "owl"}
	target := scheduler.NewTarget(node, &corev1.Pod{Name: "lark"})
	cycle := scheduler.NewCycle(target.Units[0], scheduler.NewSnapshot([]*scheduler.Target{target}))
	scheduler.Save(cycle, found{licences: 3})
	f, ok := scheduler.Load[found](cycle)
	fmt.Println(f.licences, ok)
	// Output: 3 true
}
