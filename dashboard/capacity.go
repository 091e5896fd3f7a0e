package dashboard

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/scheduler"
)

// amounts are resources by name, with CPU in cores.
type amounts map[string]float64

func amountsOf(r scheduler.Resources) amounts {
	all := amounts{"cpu": float64(r.MilliCPU) / 1000, "memory": float64(r.Memory), "ephemeral-storage": float64(r.EphemeralStorage)}
	for name, n := range r.Others {
		all[string(name)] = float64(n)
	}
	maps.DeleteFunc(all, func(_ string, n float64) bool { return n == 0 })
	return all
}

// formatAmount writes an amount of a resource. An application chooses its own units, so only large amounts are taken for bytes.
func formatAmount(name string, n float64) string {
	switch inBytes := name == string(corev1.ResourceMemory) || name == string(corev1.ResourceEphemeralStorage); {
	case inBytes && n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", n/(1<<30))
	case inBytes && n >= 1<<20:
		return fmt.Sprintf("%.0f MiB", n/(1<<20))
	}
	return strconv.FormatFloat(math.Round(n*1000)/1000, 'f', -1, 64)
}

// share is how much of one resource of a node or an agent is requested.
type share struct {
	Name string
	usage
}

func (s share) String() string {
	return formatAmount(s.Name, s.Used) + " of " + formatAmount(s.Name, s.Total)
}

// capacity is what one or more nodes or agents offer, and what the units on them request.
type capacity struct{ offered, requested amounts }

func newCapacity() capacity { return capacity{amounts{}, amounts{}} }

func (c capacity) add(t *scheduler.Target) {
	for name, n := range amountsOf(t.Allocatable) {
		c.offered[name] += n
	}
	for name, n := range amountsOf(t.Requested) {
		c.requested[name] += n
	}
}

func (c capacity) shares() (all []share) {
	for _, name := range slices.Sorted(maps.Keys(c.offered)) {
		all = append(all, share{name, usage{c.requested[name], c.offered[name]}})
	}
	return all
}

// sharesOf returns the shares of a target, which may be nil.
func sharesOf(t *scheduler.Target) []share {
	c := newCapacity()
	if t != nil {
		c.add(t)
	}
	return c.shares()
}

// shortages says for each resource of which a target has too little how much a unit requests, and how much is free.
func shortages(requests scheduler.Resources, t *scheduler.Target) (all []string) {
	wanted, offered, free := amountsOf(requests), amountsOf(t.Allocatable), amountsOf(t.Free())
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if wanted[name] > free[name] {
			all = append(all, fmt.Sprintf("%s: requests %s; %s of %s free",
				name, formatAmount(name, wanted[name]), formatAmount(name, max(0, free[name])), formatAmount(name, offered[name])))
		}
	}
	return all
}

// targets returns the schedulers' nodes and agents, or none if the schedulers run elsewhere. It checks no permissions: look up only
// objects that the viewer has read.
func (v *viewer) targets(ctx context.Context) map[types.UID]*scheduler.Target {
	if v.explainer == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	all, _ := v.explainer.Targets(ctx) // pages do without the figures
	byUID := make(map[types.UID]*scheduler.Target, len(all))
	for _, t := range all {
		byUID[t.Object.GetUID()] = t
	}
	return byUID
}
