package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// appGrace is the grace period of all apps, and so their time for draining.
const appGrace = 4 * time.Second

// app is a set or a single unit, as it was created. It does not change.
type app struct {
	name     string
	features []string // the first is its shape
	spec     agent.SetSpec[unitSpec]

	agents      int // of the fleet
	concurrency int // of its gateway.Target
}

func newApp(names []string) *app {
	a := &app{name: "daemon-" + names[0], features: names, agents: len(agentNames)} // see kindOf and arrayName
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

// vary draws the numbers that are otherwise fixed.
func (a *app) vary(r *rand.Rand, agents int) {
	a.agents, a.concurrency = agents, pick(r, 0, 0, 1, 2, 4, 10, 10)
	switch {
	case a.has("replicas"):
		a.spec.Replicas = new(2 + r.Int32N(6))
	case a.has("ordered"):
		a.spec.Replicas = new(pick[int32](r, 3, 5))
	}
	if r.IntN(4) > 0 {
		a.spec.MinReadySeconds = int32(between(r, 4*time.Second, 90*time.Second).Seconds())
	}
	limit := min(pick[int32](r, 1, 1, 2, 2, 3), int32(max(1, a.size()-1)))
	switch {
	case a.has("surge"):
		a.setLimits(limit, 0)
	case a.has("no-surge"):
		a.setLimits(0, limit)
	case a.has("per-agent") && r.IntN(2) == 0:
		a.setLimits(0, limit)
	case a.has("replicas") && r.IntN(2) == 0:
		a.setLimits(1, limit)
	}
}

// slowDown gives a set a rollout of many long steps. Most others complete before a lost machine is noticed.
func (a *app) slowDown(r *rand.Rand) {
	a.agents, a.spec.MinReadySeconds = 7, int32(between(r, 15*time.Second, time.Minute).Seconds())
	if a.has("replicas") {
		a.spec.Replicas = new(5 + r.Int32N(3))
	}
}

func (a *app) String() string {
	surge, unavailable := a.limits()
	return fmt.Sprintf("%s (%d units on %d agents, maxSurge %d, maxUnavailable %d, minReadySeconds %d, concurrency %d)",
		strings.Join(a.features, ","), a.size(), a.agents, surge, unavailable, a.spec.MinReadySeconds, a.concurrency)
}

// setTimeouts sets limits that only the hanging units of an array reach.
func (a *app) setTimeouts() {
	a.needs().Timeout, a.needs().WaitTimeout = 24*time.Hour, 24*time.Hour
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

func (a *app) size() int { return a.sizeWith(&a.spec) }

func (a *app) sizeWith(spec *agent.SetSpec[unitSpec]) int {
	if spec.PerAgent {
		return a.agents
	}
	return sizeOf(spec)
}

// limits returns the maxSurge and maxUnavailable that are in effect.
func (a *app) limits() (surge, unavailable int) {
	switch size := a.size(); {
	case a.spec.MaxSurge != nil && a.has("per-agent") && a.has("data"): // two units never have one directory open
		return 0, a.spec.MaxSurge.IntValue() + a.spec.MaxUnavailable.IntValue()
	case a.spec.MaxSurge != nil:
		return a.spec.MaxSurge.IntValue(), a.spec.MaxUnavailable.IntValue()
	case a.has("per-agent"), a.has("ordered"), a.has("exclusive") && size == 1:
		return 0, 1
	default:
		return (size + 3) / 4, size / 4
	}
}

// budget returns how many good, unclaimed units a rollout must leave.
func (a *app) budget() int {
	if a.has("unit") || a.has("array") || a.has("gang") {
		return 0
	}
	_, unavailable := a.limits()
	return a.size() - unavailable
}

// proof returns how long the first units of a new template must stay ready.
func (a *app) proof() time.Duration {
	return time.Duration(cmp.Or(a.spec.MinReadySeconds, 10)) * time.Second
}

// readyTime returns how long a rollout may wait for minReadySeconds in all.
func (a *app) readyTime() time.Duration {
	return time.Duration(a.size()) * time.Duration(a.spec.MinReadySeconds) * time.Second
}

// rolloutTime returns how long a good rollout may take, with one unit at a time.
func (a *app) rolloutTime() time.Duration {
	if a.has("ordered") {
		return time.Duration(a.size()) * (a.proof() + handoverTime)
	}
	return a.proof() + a.readyTime() + time.Duration(a.size())*handoverTime
}

// wakePatience returns how long a gateway may hold a request for a unit that is waking, although another is ready.
func (a *app) wakePatience() time.Duration {
	if a.concurrency > 0 && a.has("sleep") {
		return 10 * time.Second
	}
	return 0
}

// disposesOfData reports whether a set removes units with their data, which it may only if that is disposable.
func (a *app) disposesOfData() bool {
	return a.has("data") && hasWord("singleton replicas gang array", a.features[0])
}

func (a *app) create(ctx context.Context, c client.Client) (err error) {
	if a.has("unit") {
		_, err = client.For(c, daemons).Create(ctx, newUnit("default", a.name, a.spec.Template.Spec))
		return err
	}
	set := &unitSet{Spec: a.spec}
	set.Namespace, set.Name = "default", a.name
	if a.disposesOfData() {
		set.Annotations = map[string]string{agentapi.DisposableDataAnnotation: "true"}
	}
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

// units returns the units that have not ended.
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
		if u.DeletionTimestamp != nil || (!runs && !u.Status.Asleep()) {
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
	idle, size := slices.DeleteFunc(slices.Clone(units), isClaimed), a.sizeWith(&set.Spec)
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
