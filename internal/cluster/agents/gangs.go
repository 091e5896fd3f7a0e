package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/scheduler"
)

// gangs is the scheduler.Ganger of declared units.
type gangs struct{}

// Name implements scheduler.Plugin.
func (gangs) Name() string { return "AgentGangs" }

// GangOf implements scheduler.Ganger.
func (gangs) GangOf(u *scheduler.Unit) string { return private.Of(u).Gang }

// Gang implements scheduler.Ganger. The scheduler takes the minimum from the members.
func (gangs) Gang(string) (scheduler.Gang, *scheduler.Verdict) {
	return scheduler.Gang{EvictedWhole: true}, nil
}

// GangDecided implements scheduler.Ganger.
func (gangs) GangDecided(context.Context, string, *scheduler.Verdict) {}

// byGang is the name of the index of unfinished units by gang.
const byGang = "agents.gang"

func (d *declared) gangIndex(unit kind.Instance) []string {
	if needs, _ := d.needs(unit); needs.Gang != "" && !d.status(unit).Ended() {
		return []string{unit.GetNamespace() + "/" + needs.Gang}
	}
	return nil
}

// gangIsUnfinished reports whether a gang has a member of any kind that has not ended.
func (r *lifecycle) gangIsUnfinished(namespace, gang string) bool {
	for _, c := range r.unitControllers {
		if len(c.units.ByIndex(byGang, namespace+"/"+gang)) > 0 {
			return true
		}
	}
	return false
}

// checkGangSize reports a member that disagrees with a unit about the size of their gang. The scheduler takes them for two gangs.
func (r *lifecycle) checkGangSize(unit kind.Instance, needs *agent.Needs) {
	for _, c := range r.unitControllers {
		members := c.units.ByIndex(byGang, unit.GetNamespace()+"/"+needs.Gang)
		for _, other := range members[:min(2, len(members))] { // enough, since every member is checked
			if its, _ := c.needs(other); its.GangSize != needs.GangSize {
				r.Recorder.Event(unit, corev1.EventTypeWarning, "GangSizeDiffers",
					"Its gang %s has the size %d, but %d for %s: give all the same",
					needs.Gang, needs.GangSize, its.GangSize, other.GetName())
				return
			}
		}
	}
}

// maxSpreads limits Needs.Spread.
const maxSpreads = 4

func validateGroup(n *agent.Needs) error {
	switch {
	case n.WholeGang && n.Gang == "":
		return errors.New("it has WholeGang, but no gang: set Gang and GangSize")
	case n.WholeGang && n.Policy.Restart != "":
		return fmt.Errorf("it has both WholeGang and the restart policy %s, which restarts one member alone: use Retry", n.Policy.Restart)
	case len(n.Spread) > maxSpreads:
		return fmt.Errorf("it has %d rules for spreading, want at most %d", len(n.Spread), maxSpreads)
	}
	for i, rule := range n.Spread {
		switch {
		case rule.Max < 0:
			return fmt.Errorf("its spreading allows %d members together, want a positive number, or 0 for no limit", rule.Max)
		case rule.Label != "" && len(validation.IsQualifiedName(rule.Label)) > 0:
			return fmt.Errorf("it is spread over %q, want the key of a label such as zone, or none to spread over agents", rule.Label)
		case slices.ContainsFunc(n.Spread[:i], func(earlier agent.Spread) bool { return earlier.Label == rule.Label }):
			return fmt.Errorf("it is spread twice over %s, want one rule", cmp.Or(rule.Label, "agents"))
		}
	}
	return nil
}
