package agents

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// excludesAgent returns why a write would give a bound unit a version that must not run on its agent, or "".
//
// Such a write is rejected rather than followed by an eviction. The agent would see the new version first, and could prepare it and read
// its Secrets. A unit with lasting data would stop, and could start nowhere else.
func (d *declared) excludesAgent(ctx context.Context, unit, old kind.Instance, needs, before *agent.Needs) (why string, _ error) {
	s := d.status(old)
	if !unitstatus.Holds(s) {
		return "", nil
	}

	// A unit that leaves anyway never starts there again, but its agent may read its Secrets until it has stopped.
	stopping := unitstatus.Is(s, unitstate.Leaving) || old.GetDeletionTimestamp() != nil
	leaves, wasLeaving := stopping || mustLeave(needs, s.Agent), stopping || mustLeave(before, s.Agent)
	newSecret := slices.IndexFunc(needs.Secrets, func(name string) bool { return !slices.Contains(before.Secrets, name) })
	if leaves && newSecret < 0 {
		return "", nil
	}
	pluginsMayObject := len(d.Stages) > 0 && d.edited(unit, old)
	unaffected := !leaves && !wasLeaving && unitneeds.Matching.Equal(needs, before)
	if unaffected && !pluginsMayObject {
		return "", nil
	}

	target, err := client.For(d.pools.Client, kind.Untyped(d.Kind)).Get(ctx, "", s.Agent)
	if err != nil {
		return "", client.IgnoreNotFound(err) // the unit controller evicts the units of a deleted agent
	}
	exclusions := d.exclusions(unit, needs, target)

	// A unit stays when its agent changes, so only what the write adds counts. But while it was leaving, its writes were not checked.
	if len(exclusions) > 0 && !wasLeaving {
		known := d.exclusions(old, before, target)
		exclusions = slices.DeleteFunc(exclusions, func(why string) bool { return slices.Contains(known, why) })
	}
	switch {
	case len(exclusions) == 0:
		return "", nil
	case leaves:
		const text = "the change excludes %s (%s), which could read the Secret %s until the unit has stopped"
		return fmt.Sprintf(text, s.Agent, exclusions[0], needs.Secrets[newSecret]), nil
	}
	return fmt.Sprintf("the change excludes %s (%s), to which the unit is bound", s.Agent, exclusions[0]), nil
}

// edited reports whether a write changes a part of a unit that the application's plugins may read.
func (d *declared) edited(unit, old kind.Instance) bool {
	sameMetadata := maps.Equal(unit.GetLabels(), old.GetLabels()) && maps.Equal(unit.GetAnnotations(), old.GetAnnotations())
	return !sameMetadata || !d.Units.SameSpec(unit, old)
}

// exclusions returns each rule that keeps a unit off an agent: of its needs, and of the application's plugins.
func (d *declared) exclusions(unit kind.Instance, needs *agent.Needs, target kind.Instance) (all []string) {
	if needs.Agent != "" && needs.Agent != target.GetName() {
		all = append(all, "the unit needs "+needs.Agent)
	}
	offer, _ := d.offer(target) // the scheduler reports a panic
	has := labels.Merge(offer.Labels, target.GetLabels())
	for _, key := range slices.Sorted(maps.Keys(needs.Selector)) {
		if value, ok := has[key]; !ok || value != needs.Selector[key] {
			all = append(all, fmt.Sprintf("it lacks the label %s=%s", key, needs.Selector[key]))
		}
	}
	for _, taint := range offer.Taints {
		if !slices.Contains(needs.Tolerates, taint) {
			all = append(all, "it has the taint "+taint)
		}
	}

	if s := d.placing.Load(); s != nil && len(d.Stages) > 0 {
		all = append(all, private.Of(s).Exclusions(d.Stages, unit, target)...)
	}
	return all
}
