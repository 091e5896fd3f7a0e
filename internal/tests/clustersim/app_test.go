package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// appGrace is the grace period of all apps, and so their time for draining.
const appGrace = 4 * time.Second

// app is a set or a single unit, as it was created. It does not change.
type app struct {
	name     string
	features []string // the first is its shape
	spec     agent.SetSpec[unitSpec]
}

func newApp(names []string) *app {
	a := &app{name: "daemon-" + names[0], features: names} // see kindOf and arrayName
	a.spec.Template.Spec.Program = &program{App: a.name}
	*a.needs() = agent.Needs{
		Resources: agent.Resources{}, Ports: []agent.Port{{Name: "http"}}, Policy: agent.Policy{GraceSeconds: int32(appGrace.Seconds())},
	}
	for _, f := range slices.Concat(shapes, features) {
		if a.has(f.name) && f.apply != nil {
			f.apply(a)
		}
	}
	return a
}

func (a *app) has(feature string) bool { return slices.Contains(a.features, feature) }

func (a *app) needs() *agent.Needs { return &a.spec.Template.Spec.Needs }

func (a *app) setLimits(surge, unavailable int32) {
	a.spec.MaxSurge, a.spec.MaxUnavailable = new(intstr.FromInt32(surge)), new(intstr.FromInt32(unavailable))
}

// setTimeouts sets limits that only the hanging units of an array reach.
func (a *app) setTimeouts() {
	a.needs().Timeout, a.needs().WaitTimeout = time.Hour, time.Hour
	if a.has("array") {
		a.needs().Timeout = indexTime + time.Second
	}
}

// sizeOf returns how many unclaimed units a set keeps.
func sizeOf(spec *agent.SetSpec[unitSpec]) int {
	switch {
	case spec.PerAgent:
		return len(agentNames)
	case spec.Spare != nil:
		return spec.Spare.Units.IntValue()
	case spec.Replicas != nil:
		return int(*spec.Replicas)
	}
	return 1
}

// budget returns how many good, unclaimed units a rollout must leave.
func (a *app) budget() int {
	size := sizeOf(&a.spec)
	switch {
	case a.has("unit"), a.has("array"), a.has("gang"):
		return 0
	case a.has("per-agent") && a.has("data"): // two units never have one directory open
		return size - 1
	case a.has("surge"):
		return size
	case a.has("no-surge"), a.has("exclusive"), a.has("per-agent"), a.has("ordered"):
		return size - 1
	}
	return size - size/4
}

func (a *app) create(ctx context.Context, c client.Client) (err error) {
	if a.has("unit") {
		_, err = client.For(c, daemons).Create(ctx, newUnit("default", a.name, a.spec.Template.Spec))
		return err
	}
	set := &unitSet{Spec: a.spec}
	set.Namespace, set.Name = "default", a.name
	_, err = client.For(c, unitSets).Create(ctx, set)
	return err
}

// edit changes the template, or the spec of a single unit.
func (a *app) edit(ctx context.Context, c client.Client, change func(*unitSpec)) (err error) {
	if a.has("unit") {
		_, err = client.For(c, daemons).Mutate(ctx, "default", a.name, func(u *unit) error {
			change(&u.Spec)
			return nil
		})
		return err
	}
	_, err = client.For(c, unitSets).Mutate(ctx, "default", a.name, func(set *unitSet) error {
		change(&set.Spec.Template.Spec)
		return nil
	})
	return err
}

func isClaimed(u *unit) bool { return u.Labels[agent.ClaimLabel] != "" }

// units returns those that have not ended.
func (a *app) units(ctx context.Context, c client.Client) ([]*unit, error) {
	page, err := client.For(c, daemons).List(ctx)
	return slices.DeleteFunc(page.Items, func(u *unit) bool {
		return u.Spec.Program == nil || u.Spec.Program.App != a.name || u.Status.Ended()
	}), err
}

// settled returns an error unless the app has the units that its stored spec asks for, and reports that.
func (a *app) settled(ctx context.Context, c client.Client) error {
	units, err := a.units(ctx, c)
	if err != nil {
		return err
	}
	for _, u := range units {
		runs := u.Status.Available() && (inSet(u) || u.Status.StartedGeneration == u.Generation)
		if u.DeletionTimestamp != nil || !runs && !u.Status.Asleep() {
			return fmt.Errorf("%s is %s: %s", u.Name, summarize(u), u.Status.Message)
		}
	}
	if a.has("unit") {
		if len(units) == 0 {
			return errors.New("the unit has ended")
		}
		return nil
	}
	set, err := client.For(c, unitSets).Get(ctx, "default", a.name)
	if err != nil {
		return err
	}
	idle, size := slices.DeleteFunc(slices.Clone(units), isClaimed), sizeOf(&set.Spec)
	switch status := set.Status; {
	case a.has("array") && meta.IsStatusConditionTrue(status.Conditions, "Complete"):
	case a.has("array"):
		return fmt.Errorf("the array has %+v", status.Array)
	case len(idle) < size, len(idle) > size && !a.has("spare"):
		return fmt.Errorf("it has %d unclaimed units, want %d", len(idle), size)
	case slices.ContainsFunc(idle, func(u *unit) bool { return u.Spec.Version != set.Spec.Template.Spec.Version }):
		return fmt.Errorf("it has outdated units: %v", meta.FindStatusCondition(status.Conditions, "Progressing"))
	case len(idle) < len(units): // a rollout waits for claimed units
	case status.ObservedGeneration != set.Generation || !meta.IsStatusConditionTrue(status.Conditions, "Updated"):
		return fmt.Errorf("it is not updated: %v", meta.FindStatusCondition(status.Conditions, "Progressing"))
	}
	return nil
}
