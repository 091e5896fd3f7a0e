package plugins

import (
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/processpods"
	"github.com/keelson-dev/keelson/scheduler"
)

// podSecurity keeps the pods of a namespace that enforces a Pod Security level off the nodes that run pods as processes. Their kubelets
// would not start them.
type podSecurity struct {
	podsOnly
	namespaces *controller.Informer[*corev1.Namespace] // nil unless the units are pods
}

// enforcedLevel is the state of a cycle whose pod cannot run as processes.
type enforcedLevel string

// Name implements scheduler.Plugin.
func (*podSecurity) Name() string { return "PodSecurity" }

// Inform implements scheduler.Informed.
func (p *podSecurity) Inform(m *controller.Manager, changed func()) {
	p.namespaces = controller.InformerFor(m, kind.Namespace)
	p.namespaces.OnChange(func(old, now *corev1.Namespace) {
		_, was := processpods.ExcludedBy(old)
		if _, is := processpods.ExcludedBy(now); is != was {
			changed()
		}
	})
}

// Requeue implements scheduler.Requeuer.
func (*podSecurity) Requeue(_ *scheduler.Unit, e scheduler.Event) bool { return nodeChanged(e) }

// PreFilter implements scheduler.PreFilter.
func (p *podSecurity) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if level, excluded := p.levelOf(c.Unit); excluded {
		scheduler.Save(c, enforcedLevel(level))
	}
	return nil
}

// Filter implements scheduler.Filter.
func (*podSecurity) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !runsProcesses(t) {
		return nil
	}
	if level, excluded := scheduler.Load[enforcedLevel](c); excluded {
		return scheduler.RejectForGood("node(s) run pods as processes, which the namespace's Pod Security level %s excludes", level)
	}
	return nil
}

// Group implements scheduler.Grouper.
func (p *podSecurity) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	level, excluded := p.levelOf(u)
	if !excluded {
		return scheduler.Grouping{}, true
	}
	return scheduler.Grouping{Unit: level, Target: func(t *scheduler.Target) string { return strconv.FormatBool(runsProcesses(t)) }}, true
}

func (p *podSecurity) levelOf(u *scheduler.Unit) (level string, excluded bool) {
	if p.namespaces == nil || !isPod(u) {
		return "", false
	}
	namespace, _ := p.namespaces.Get("", u.Pod.Namespace)
	return processpods.ExcludedBy(namespace)
}

func runsProcesses(t *scheduler.Target) bool {
	return strings.HasPrefix(t.Node.Status.NodeInfo.ContainerRuntimeVersion, processpods.RuntimePrefix)
}
