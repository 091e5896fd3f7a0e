package agents

import (
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

// SchedulerPlugins returns the plugins that a scheduler needs for targets of a kind.
func (p *Pools) SchedulerPlugins(targets *kind.Kind) []scheduler.Plugin {
	if !p.Has(targets) {
		return nil
	}
	return []scheduler.Plugin{readyFilter{}}
}

// readyFilter keeps units off agents that send no heartbeats.
type readyFilter struct{}

// Name implements scheduler.Plugin.
func (readyFilter) Name() string { return "AgentReady" }

// Filter implements scheduler.Filter.
func (readyFilter) Filter(_ *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if t.Object.GetLabels()[agentapi.ReadyLabel] != "true" {
		return scheduler.RejectForGood("node(s) were not ready")
	}
	return nil
}

// Group implements scheduler.Grouper.
func (readyFilter) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

// Requeue implements scheduler.Requeuer.
func (readyFilter) Requeue(_ *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.TargetAdded || e.Kind == scheduler.TargetChanged
}
