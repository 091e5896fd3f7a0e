package plugins

import (
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler"
)

// DeclaredFeatures filters out nodes whose status.declaredFeatures lacks a feature that the pod needs (KEP-5328). Older
// kubelets declare no features. The API server accepts only one such feature in a pod: restart rules with the
// RestartAllContainers action.
type DeclaredFeatures struct{}

// restartsAll is declared by kubelets that restart all containers of a pod when one of them exits in a way that matches its
// restartPolicyRules.
const restartsAll = "RestartAllContainersOnContainerExits"

// Name implements scheduler.Plugin.
func (DeclaredFeatures) Name() string { return "NodeDeclaredFeatures" }

// Filter implements scheduler.Filter. It also accepts nodes that run Keelson's kubelet, which supported the feature
// before declaring it, and nodes that report no kubelet version, which may have no kubelet at all.
func (DeclaredFeatures) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !asksToRestartAll(&c.Unit.Pod.Spec) || slices.Contains(t.Node.Status.DeclaredFeatures, restartsAll) {
		return nil
	}
	if agent := t.Node.Status.NodeInfo.KubeletVersion; agent == "" || strings.HasSuffix(agent, "+keelson") {
		return nil
	}
	return scheduler.RejectForGood("node(s) didn't declare the feature %s", restartsAll)
}

func asksToRestartAll(spec *corev1.PodSpec) bool {
	asks := func(c corev1.Container) bool {
		return slices.ContainsFunc(c.RestartPolicyRules, func(r corev1.ContainerRestartRule) bool {
			return r.Action == corev1.ContainerRestartRuleActionRestartAllContainers
		})
	}
	return slices.ContainsFunc(spec.Containers, asks) || slices.ContainsFunc(spec.InitContainers, asks)
}

// Group implements scheduler.Grouper.
func (DeclaredFeatures) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: strconv.FormatBool(asksToRestartAll(&u.Pod.Spec))}, true
}

// Requeue implements scheduler.Requeuer.
func (DeclaredFeatures) Requeue(_ *scheduler.Unit, e scheduler.Event) bool { return nodeChanged(e) }
