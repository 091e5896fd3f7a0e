package builtin

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/internal/twins"
)

// changeable is what an update of a pod may touch, as the error says it.
const changeable = "pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`," +
	"`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n"

func validatePod(p, old *corev1.Pod) field.ErrorList {
	if old != nil && samePod(p, old) {
		return nil
	}
	errs := validatePodObject(p, old)
	spec := field.NewPath("spec")
	if old != nil {
		return append(errs, validatePodUpdate(p, old, spec)...)
	}
	if len(p.Spec.EphemeralContainers) > 0 {
		errs = append(errs, field.Forbidden(spec.Child("ephemeralContainers"), "cannot be set on create"))
	}
	if len(p.Spec.SchedulingGates) > 0 && p.Spec.NodeName != "" {
		errs = append(errs, field.Forbidden(spec.Child("nodeName"), "cannot be set until all schedulingGates have been cleared"))
	}
	return append(errs, profilesMatch(p.Annotations, &p.Spec, spec)...)
}

// samePod reports whether nothing has changed that a pod's rules are about: most updates are of labels and of annotations that others have
// made up.
func samePod(p, old *corev1.Pod) bool {
	for _, side := range [][2]map[string]string{{p.Annotations, old.Annotations}, {old.Annotations, p.Annotations}} {
		for key, value := range side[0] {
			unchecked := strings.Contains(key, ".security.") || key == tolerationsAnnotation // A Binding may have stored an invalid one.
			if other, ok := side[1][key]; strings.Contains(key, "kubernetes.io/") && (!ok || other != value || unchecked) {
				return false
			}
		}
	}
	return samePodSpec()(&p.Spec, &old.Spec) // not same: some rules forbid even an empty list
}

var samePodSpec = sync.OnceValue(twins.For[corev1.PodSpec])

// validatePodObject checks what holds for a pod at any time; old is nil on create.
func validatePodObject(p, old *corev1.Pod) field.ErrorList {
	spec := field.NewPath("spec")
	errs := validateOwnAnnotations(p, old)
	errs = append(errs, validatePodSpec(&p.Spec, &p.ObjectMeta, spec)...)
	for i := range p.Spec.Volumes {
		if v := &p.Spec.Volumes[i]; v.Projected != nil && p.Spec.ServiceAccountName == "" {
			for j := range v.Projected.Sources {
				if v.Projected.Sources[j].ServiceAccountToken != nil {
					errs = append(errs, field.Forbidden(spec.Child("volumes").Index(i).Child("projected", "sources").Index(j).Child("serviceAccountToken"), "must not be specified when serviceAccountName is not set"))
				}
			}
		}
	}
	errs = append(errs, notNegative(deref(p.Spec.TerminationGracePeriodSeconds), spec.Child("terminationGracePeriodSeconds"))...)
	for i := range p.Spec.Containers {
		errs = append(errs, trimmedImage(&p.Spec.Containers[i], spec.Child("containers").Index(i))...)
	}
	for i := range p.Spec.InitContainers {
		errs = append(errs, trimmedImage(&p.Spec.InitContainers[i], spec.Child("initContainers").Index(i))...)
	}
	return errs
}

// validatePodUpdate puts back, in a copy, what may change; whatever still differs may not.
func validatePodUpdate(p, old *corev1.Pod, at *field.Path) field.ErrorList {
	errs := annotationChange(p, old, field.NewPath("metadata", "annotations"))
	now, before := p.Spec.DeepCopy(), &old.Spec
	for _, list := range []struct {
		name        string
		now, before []corev1.Container
	}{{"containers", now.Containers, before.Containers}, {"initContainers", now.InitContainers, before.InitContainers}} {
		if len(list.now) != len(list.before) {
			return append(errs, field.Forbidden(at.Child(list.name), "pod updates may not add or remove containers"))
		}
		for i := range list.now {
			here := at.Child(list.name).Index(i)
			errs = append(errs, needs(here, "image", list.now[i].Image)...)
			errs = append(errs, trimmedImage(&list.now[i], here)...)
			list.now[i].Image = list.before[i].Image
		}
	}
	if bad := deadlineChange(now.ActiveDeadlineSeconds, before.ActiveDeadlineSeconds, at.Child("activeDeadlineSeconds")); len(bad) > 0 {
		errs = append(errs, bad...)
		if now.ActiveDeadlineSeconds != nil {
			return errs
		}
	}
	now.ActiveDeadlineSeconds = before.ActiveDeadlineSeconds
	errs = append(errs, tolerationChange(now.Tolerations, before.Tolerations, at.Child("tolerations"))...)
	now.Tolerations = before.Tolerations
	added := map[corev1.PodSchedulingGate]int{} // the last index of each
	for i, g := range now.SchedulingGates {
		added[g] = i
	}
	for _, g := range before.SchedulingGates {
		delete(added, g)
	}
	for i, g := range now.SchedulingGates {
		if last, ok := added[g]; ok && last == i {
			errs = append(errs, field.Forbidden(at.Child("schedulingGates").Index(i).Child("name"), "only deletion is allowed, but found new scheduling gate '"+g.Name+"'"))
		}
	}
	now.SchedulingGates = before.SchedulingGates
	if deref(before.TerminationGracePeriodSeconds) < 0 && deref(now.TerminationGracePeriodSeconds) == 1 {
		now.TerminationGracePeriodSeconds = before.TerminationGracePeriodSeconds
	}
	if len(before.SchedulingGates) > 0 {
		errs = append(errs, narrowed(now, before, at)...)
	}
	if !same(*now, *before) {
		errs = append(errs, field.Forbidden(at, changeable+gonames.Diff(before, now)))
	}
	return errs
}

// annotationChange refuses changes of annotations that the node agent acted on already.
func annotationChange(p, old *corev1.Pod, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	report := func(key, appArmor, mirror string) {
		if strings.HasPrefix(key, appArmorContainer) {
			errs = append(errs, field.Forbidden(at.Key(key), appArmor))
		}
		if key == corev1.MirrorPodAnnotationKey {
			errs = append(errs, field.Forbidden(at.Key(key), mirror))
		}
	}
	for key, before := range sorted(old.Annotations) {
		if now, ok := p.Annotations[key]; !ok || now != before {
			report(key, "may not remove or update AppArmor annotations", "may not remove or update mirror pod annotation")
		}
	}
	for key := range sorted(p.Annotations) {
		if _, ok := old.Annotations[key]; !ok {
			report(key, "may not add AppArmor annotations", "may not add mirror pod annotation")
		}
	}
	return errs
}

// deadlineChange allows a deadline to be set or brought forward.
func deadlineChange(now, before *int64, at *field.Path) field.ErrorList {
	if now == nil {
		if before == nil {
			return nil
		}
		return field.ErrorList{field.Invalid(at, now, "must not update from a positive integer to nil value")}
	}
	if bad := activeDeadline(now, 0, at); len(bad) > 0 {
		return bad
	}
	if before != nil && *now > *before {
		return field.ErrorList{field.Invalid(at, *now, "must be less than or equal to previous value")}
	}
	return nil
}

// tolerationChange allows additions, and other lengths of what is tolerated for a time.
func tolerationChange(now, before []corev1.Toleration, at *field.Path) field.ErrorList {
	for _, b := range before {
		kept := slices.ContainsFunc(now, func(n corev1.Toleration) bool {
			n.TolerationSeconds = b.TolerationSeconds
			return same(n, b)
		})
		if !kept {
			return field.ErrorList{field.Forbidden(at, "existing toleration can not be modified except its tolerationSeconds")}
		}
	}
	return validateTolerations(now, at)
}

// narrowed lets a pod that waits at a gate be confined to fewer nodes, and puts that back in now. Source: KEP 3838.
func narrowed(now, before *corev1.PodSpec, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for key, value := range sorted(before.NodeSelector) {
		if got, ok := now.NodeSelector[key]; !ok || got != value {
			errs = append(errs, field.Invalid(at.Child("nodeSelector"), now.NodeSelector, "only additions to spec.nodeSelector are allowed (no mutations or deletions)"))
			break
		}
	}
	now.NodeSelector = before.NodeSelector
	nodes := func(s *corev1.PodSpec) *corev1.NodeAffinity {
		if s.Affinity == nil {
			return nil
		}
		return s.Affinity.NodeAffinity
	}
	had, has := nodes(before), nodes(now)
	if same(had, has) {
		return errs
	}
	errs = append(errs, narrowedTerms(has, had, at.Child("affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms"))...)
	setPtr(&now.Affinity, corev1.Affinity{})
	now.Affinity.NodeAffinity = had
	if before.Affinity == nil && *now.Affinity == (corev1.Affinity{}) {
		now.Affinity = nil
	}
	return errs
}

func narrowedTerms(now, before *corev1.NodeAffinity, at *field.Path) field.ErrorList {
	terms := func(a *corev1.NodeAffinity) []corev1.NodeSelectorTerm {
		if a == nil || a.RequiredDuringSchedulingIgnoredDuringExecution == nil {
			return nil
		}
		return a.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	}
	had, has := terms(before), terms(now)
	if len(had) > 0 && len(had) != len(has) {
		return field.ErrorList{field.Invalid(at, gonames.Of(has), "no additions/deletions to non-empty NodeSelectorTerms list are allowed")}
	}
	var errs field.ErrorList
	for i := range had {
		if !extends(has[i], had[i]) {
			errs = append(errs, field.Invalid(at.Index(i), gonames.Of(has[i]), "only additions are allowed (no mutations or deletions)"))
		}
	}
	return errs
}

// extends reports whether a term begins as another does. One that is empty selects nothing, and stays so.
func extends(now, before corev1.NodeSelectorTerm) bool {
	if len(before.MatchExpressions)+len(before.MatchFields) == 0 {
		return len(now.MatchExpressions)+len(now.MatchFields) == 0
	}
	e, f := len(before.MatchExpressions), len(before.MatchFields)
	return len(now.MatchExpressions) >= e && len(now.MatchFields) >= f && same(now.MatchExpressions[:e], before.MatchExpressions) && same(now.MatchFields[:f], before.MatchFields)
}

// takeEphemeralContainers is what pods/ephemeralcontainers writes.
func takeEphemeralContainers(into, from *corev1.Pod) {
	into.Spec.EphemeralContainers = from.DeepCopy().Spec.EphemeralContainers
	dropUnserved(&into.Spec)
}

func validateEphemeralContainers(p, old *corev1.Pod) field.ErrorList {
	if isMirror(&old.ObjectMeta) {
		return field.ErrorList{field.Forbidden(field.NewPath(""), "static pods do not support ephemeral containers")}
	}
	errs := validatePodObject(p, old)
	at := field.NewPath("spec", "ephemeralContainers")
	now := make(map[string]int, len(p.Spec.EphemeralContainers))
	for i := range p.Spec.EphemeralContainers {
		now[p.Spec.EphemeralContainers[i].Name] = i
	}
	for _, b := range old.Spec.EphemeralContainers {
		switch i, ok := now[b.Name]; {
		case !ok:
			errs = append(errs, field.Forbidden(at, fmt.Sprintf("existing ephemeral containers %q may not be removed\n", b.Name)))
		case !same(p.Spec.EphemeralContainers[i], b):
			errs = append(errs, field.Forbidden(at, fmt.Sprintf("existing ephemeral containers %q may not be changed\n%s", b.Name, gonames.Diff(b, p.Spec.EphemeralContainers[i]))))
		}
	}
	return errs
}

// ephemeralOnly refuses what a container that only looks at others can't have.
func ephemeralOnly(c *corev1.EphemeralContainer, at *field.Path) field.ErrorList {
	const never = "cannot be set for an Ephemeral Container"
	errs := refuse([]option{
		{"ports", c.Ports != nil}, {"resources", c.Resources.Limits != nil || c.Resources.Requests != nil || c.Resources.Claims != nil}, {"resizePolicy", c.ResizePolicy != nil},
		{"restartPolicy", c.RestartPolicy != nil}, {"restartPolicyRules", c.RestartPolicyRules != nil}, {"livenessProbe", c.LivenessProbe != nil}, {"readinessProbe", c.ReadinessProbe != nil},
		{"startupProbe", c.StartupProbe != nil}, {"lifecycle", c.Lifecycle != nil},
	}, never, at)
	for i, m := range c.VolumeMounts {
		errs = append(errs, refuse([]option{{"subPath", m.SubPath != ""}, {"subPathExpr", m.SubPathExpr != ""}}, never, at.Child("volumeMounts").Index(i))...)
	}
	return errs
}
