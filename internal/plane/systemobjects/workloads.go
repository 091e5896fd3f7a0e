package systemobjects

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// This file handles workloads that kubectl's client-side apply accepts and server-side apply does not.

// displacedDefaults returns live's settings of a rolling update if want has a strategy that forbids them. As defaults they have no owner, so
// server-side apply would keep them.
func displacedDefaults(want, live kind.Instance) fieldSet {
	switch want := want.(type) {
	case *appsv1.Deployment:
		recreates := want.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType
		if live, ok := live.(*appsv1.Deployment); ok && recreates && live.Spec.Strategy.RollingUpdate != nil {
			return fieldSet{"f:spec": {"f:strategy": {"f:rollingUpdate": {".": {}, "f:maxSurge": {}, "f:maxUnavailable": {}}}}}
		}
	case *appsv1.StatefulSet:
		onDelete := want.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType
		if live, ok := live.(*appsv1.StatefulSet); ok && onDelete && live.Spec.UpdateStrategy.RollingUpdate != nil {
			return fieldSet{"f:spec": {"f:updateStrategy": {"f:rollingUpdate": {".": {}, "f:partition": {}, "f:maxUnavailable": {}}}}}
		}
	}
	return nil
}

// dropOverriddenVariables removes the environment variables that have no effect because a later one has their name. Charts generate those.
func dropOverriddenVariables(k *kind.Kind, document map[string]any) {
	var podSpec []string
	switch {
	case k.Is(kind.Pod.Kind()):
		podSpec = []string{"spec"}
	case k.Is(kind.CronJob.Kind()):
		podSpec = []string{"spec", "jobTemplate", "spec", "template", "spec"}
	case k.Group == appsv1.GroupName, k.Is(kind.Job.Kind()):
		podSpec = []string{"spec", "template", "spec"}
	default:
		return
	}
	for _, list := range []string{"initContainers", "containers"} {
		value, _, _ := unstructured.NestedFieldNoCopy(document, append(podSpec, list)...)
		containers, _ := value.([]any)
		for _, item := range containers {
			container, _ := item.(map[string]any)
			if env, ok := container["env"].([]any); ok {
				container["env"] = withoutOverridden(env)
			}
		}
	}
}

// withoutOverridden keeps a variable to which another refers before it is overridden. The apply then fails, and names it.
func withoutOverridden(env []any) []any {
	text := func(variable any, key string) string {
		fields, _ := variable.(map[string]any)
		value, _ := fields[key].(string)
		return value
	}
	kept := []any{}
	for i, variable := range env {
		name, later := text(variable, "name"), env[i+1:]
		next := slices.IndexFunc(later, func(other any) bool { return text(other, "name") == name })
		refers := func(other any) bool { return strings.Contains(text(other, "value"), "$("+name+")") }
		if next < 0 || slices.ContainsFunc(later[:next+1], refers) {
			kept = append(kept, variable)
		}
	}
	return kept
}
