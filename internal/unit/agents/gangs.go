package agents

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
)

// gangs is the scheduler.Ganger of declared units.
type gangs struct{}

// Name implements scheduler.Plugin.
func (gangs) Name() string { return "AgentGangs" }

// GangOf implements scheduler.Ganger.
func (gangs) GangOf(u *scheduler.Unit) string { return u.Gang }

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
	return slices.ContainsFunc(r.unitControllers, func(c *unitController) bool {
		return len(c.units.ByIndex(byGang, namespace+"/"+gang)) > 0
	})
}

// checkGangSize reports a member that disagrees with a unit about the size of their gang. The scheduler treats them as two gangs.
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
