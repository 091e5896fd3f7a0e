package manual_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler"
)

// region keeps a pod with the label region on the nodes of that region.
type region struct{}

func (region) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if want := c.Unit.Pod.Labels["region"]; want != "" && want != t.Node.Labels["region"] {
		return scheduler.RejectForGood("node(s) were not in region %s", want)
	}
	return nil
}

func (region) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: u.Pod.Labels["region"]}, true
}

func TestSchedulerPlugin(t *testing.T) {
	var plugin interface {
		scheduler.Filter
		scheduler.Grouper
	} = region{}
	in := func(name string) map[string]string { return map[string]string{"region": name} }
	cycle := scheduler.NewCycle(&scheduler.Unit{Pod: &corev1.Pod{Labels: in("east")}}, nil)
	require.Nil(t, plugin.Filter(cycle, &scheduler.Target{Node: &corev1.Node{Labels: in("east")}}))
	require.NotNil(t, plugin.Filter(cycle, &scheduler.Target{Node: &corev1.Node{Labels: in("west")}}))
}
