package nodelifecycle

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// heartbeats are the conditions that a node's agent reports all the time. Source: Kubernetes documentation, Node
// Status.
var heartbeats = [...]corev1.NodeConditionType{corev1.NodeReady, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure}

// reasonNeverUpdated marks a condition that this controller added because the kubelet never did.
const reasonNeverUpdated = "NodeStatusNeverUpdated"

// second cuts a time to what the wire keeps.
func second(t time.Time) metav1.Time { return metav1.NewTime(t.Truncate(time.Second)) }

func condition(n *corev1.Node, t corev1.NodeConditionType) *corev1.NodeCondition {
	for i := range n.Status.Conditions {
		if n.Status.Conditions[i].Type == t {
			return &n.Status.Conditions[i]
		}
	}
	return nil
}

// status of a condition; empty when the node does not have it.
func status(n *corev1.Node, t corev1.NodeConditionType) corev1.ConditionStatus {
	if c := condition(n, t); c != nil {
		return c.Status
	}
	return ""
}

// reported reports whether the kubelet wrote a heartbeat between two states of a node. Any change counts, since its clock may have been set back.
func reported(old, now *corev1.Node) bool {
	for _, t := range heartbeats {
		before, after := condition(old, t), condition(now, t)
		if after == nil || before == nil && after.Reason == reasonNeverUpdated || after.LastHeartbeatTime.IsZero() {
			continue
		}
		if before == nil || !before.LastHeartbeatTime.Equal(&after.LastHeartbeatTime) {
			return true
		}
	}
	return false
}

// silentIn is how long until a node counts as silent; 0 means that it does.
func silentIn(n *corev1.Node, seen, now time.Time, cfg *Config) time.Duration {
	grace := cfg.GracePeriod
	if condition(n, corev1.NodeReady) == nil {
		grace = max(grace, cfg.StartupGrace)
	}
	return max(0, seen.Add(grace).Sub(now))
}

// silence sets a node's conditions to Unknown, in place.
func silence(n *corev1.Node, now time.Time) {
	for _, t := range heartbeats {
		c := condition(n, t)
		switch {
		case c == nil:
			n.Status.Conditions = append(n.Status.Conditions, corev1.NodeCondition{
				Type: t, Status: corev1.ConditionUnknown, Reason: reasonNeverUpdated, Message: "the node's agent has never reported",
				LastHeartbeatTime: n.CreationTimestamp, LastTransitionTime: second(now),
			})
		case c.Status != corev1.ConditionUnknown:
			c.Status, c.Reason, c.Message = corev1.ConditionUnknown, "NodeStatusUnknown", "the node's agent stopped reporting"
			c.LastTransitionTime = second(now)
		}
	}
}

type ownedTaint struct {
	key    string
	effect corev1.TaintEffect
	on     func(n *corev1.Node) bool // whether a node should have it
}

// owned are the taints that are this controller's, in the order in which they are added.
var owned = [...]ownedTaint{
	{corev1.TaintNodeNotReady, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool {
		s := status(n, corev1.NodeReady)
		return s == corev1.ConditionFalse || s == ""
	}},
	{corev1.TaintNodeNotReady, corev1.TaintEffectNoExecute, func(n *corev1.Node) bool { return status(n, corev1.NodeReady) == corev1.ConditionFalse }},
	{corev1.TaintNodeUnreachable, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool { return status(n, corev1.NodeReady) == corev1.ConditionUnknown }},
	{corev1.TaintNodeUnreachable, corev1.TaintEffectNoExecute, func(n *corev1.Node) bool { return status(n, corev1.NodeReady) == corev1.ConditionUnknown }},
	{corev1.TaintNodeMemoryPressure, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool { return status(n, corev1.NodeMemoryPressure) == corev1.ConditionTrue }},
	{corev1.TaintNodeDiskPressure, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool { return status(n, corev1.NodeDiskPressure) == corev1.ConditionTrue }},
	{corev1.TaintNodePIDPressure, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool { return status(n, corev1.NodePIDPressure) == corev1.ConditionTrue }},
	{corev1.TaintNodeNetworkUnavailable, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool {
		return status(n, corev1.NodeNetworkUnavailable) == corev1.ConditionTrue
	}},
	{corev1.TaintNodeUnschedulable, corev1.TaintEffectNoSchedule, func(n *corev1.Node) bool { return n.Spec.Unschedulable }},
}

// noExecuteOf reports whether a node has one of this controller's NoExecute taints, and whether it is in a state to have one.
func noExecuteOf(n *corev1.Node) (tainted, unready bool) {
	for _, o := range owned {
		if o.effect == corev1.TaintEffectNoExecute {
			unready = unready || o.on(n)
			tainted = tainted || slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == o.key && t.Effect == o.effect })
		}
	}
	return tainted, unready
}

// taintsOf is what a node's taints should be. The action is for NoExecute ones.
func taintsOf(n *corev1.Node, now time.Time, action taintAction) []corev1.Taint {
	at := second(now)
	has := map[string]bool{}
	var out []corev1.Taint
	for _, t := range n.Spec.Taints {
		i := slices.IndexFunc(owned[:], func(o ownedTaint) bool { return o.key == t.Key && o.effect == t.Effect })
		if i >= 0 && (!owned[i].on(n) || action == dropTaint && t.Effect == corev1.TaintEffectNoExecute) {
			continue
		}
		if t.Effect == corev1.TaintEffectNoExecute && t.TimeAdded == nil {
			t.TimeAdded = &at
		}
		has[t.Key+":"+string(t.Effect)] = true
		out = append(out, t)
	}
	for _, o := range owned {
		if o.effect == corev1.TaintEffectNoExecute && action != addTaint {
			continue
		}
		if o.on(n) && !has[o.key+":"+string(o.effect)] {
			out = append(out, corev1.Taint{Key: o.key, Effect: o.effect, TimeAdded: &at})
		}
	}
	return out
}

// eviction says when a pod has to leave a node with these taints, and because of which. A zero time means at once;
// without a taint it may stay.
func eviction(p *corev1.Pod, taints []corev1.Taint, now elapsed.Instant) (at time.Time, cause *corev1.Taint) {
	for i := range taints {
		t := &taints[i]
		if t.Effect != corev1.TaintEffectNoExecute {
			continue
		}
		seconds, tolerated, limited := tolerance(p.Spec.Tolerations, t)
		if !tolerated || limited && seconds <= 0 {
			return time.Time{}, t
		}
		if !limited || t.TimeAdded == nil { // without a time: it is about to get one
			continue
		}
		from := now.Add(-min(now.Since(t.TimeAdded.Time), now.Since(p.CreationTimestamp.Time)))
		if leave := from.Add(elapsed.Seconds(seconds)); cause == nil || leave.Before(at) {
			at, cause = leave, t
		}
	}
	return at, cause
}

// tolerance is the shortest time for which a pod tolerates a taint, if it does and if the time is limited.
func tolerance(tolerations []corev1.Toleration, t *corev1.Taint) (seconds int64, tolerated, limited bool) {
	for i := range tolerations {
		tol := &tolerations[i]
		if !podrules.Tolerates(tol, t) {
			continue
		}
		if s := tol.TolerationSeconds; s != nil && (!limited || *s < seconds) {
			seconds, limited = *s, true
		}
		tolerated = true
	}
	return seconds, tolerated, limited
}
