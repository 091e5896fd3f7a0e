package podsecurity

import (
	"context"
	"fmt"
	"slices"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// free is what holds where labels say nothing.
var free = api.Policy{
	Enforce: api.LevelVersion{Level: api.LevelPrivileged, Version: api.LatestVersion()},
	Audit:   api.LevelVersion{Level: api.LevelPrivileged, Version: api.LatestVersion()},
	Warn:    api.LevelVersion{Level: api.LevelPrivileged, Version: api.LatestVersion()},
}

type judge struct {
	rules      func() (policy.Evaluator, error) // made when a namespace first asks for a level
	namespaces client.Typed[*corev1.Namespace]
	pods       client.Typed[*corev1.Pod]
}

// New makes the plugin. c reads namespaces, and the pods of one whose labels change.
func New(c client.Client) admission.Plugin {
	rules := sync.OnceValues(func() (policy.Evaluator, error) { return policy.NewEvaluator(policy.DefaultChecks(), nil) })
	j := &judge{rules, client.For(c, kind.Namespace), client.For(c, kind.Pod)}
	return admission.Plugin{Name: "PodSecurity", Validate: j.validate}
}

func (j *judge) validate(ctx context.Context, r *admission.Request) error {
	if r.Verb != client.Create && r.Verb != client.Update {
		return nil
	}
	if ns, ok := r.Object.(*corev1.Namespace); ok && r.Subresource == "" {
		return j.namespace(ctx, r, ns)
	}
	pod, isPod := r.Object.(*corev1.Pod)
	switch {
	case isPod:
		if r.Subresource == "status" {
			return nil
		}
		return j.pod(ctx, r, &pod.ObjectMeta, &pod.Spec, true)
	case r.Subresource != "":
		return nil
	}
	if t := template(r.Object); t != nil {
		return j.pod(ctx, r, &t.ObjectMeta, &t.Spec, false)
	}
	return nil
}

// pod judges a pod, or (not enforced) one that is to be made of a template.
func (j *judge) pod(ctx context.Context, r *admission.Request, meta *metav1.ObjectMeta, spec *corev1.PodSpec, enforce bool) error {
	ns, err := j.namespaces.Get(ctx, "", r.Namespace, client.Cached())
	if apierrors.IsNotFound(err) {
		ns, err = j.namespaces.Get(ctx, "", r.Namespace) // it may be so new that the cache has not heard of it
	}
	if apierrors.IsNotFound(err) {
		return nil // who sees to the life of namespaces says so
	}
	if err != nil {
		return err
	}
	wanted, _ := api.PolicyToEvaluate(ns.Labels, free) // what is unreadable was refused, and counts as restricted since
	if old, ok := r.Old.(*corev1.Pod); ok && !wanted.FullyPrivileged() && slices.Equal(images(r.Object.(*corev1.Pod)), images(old)) {
		return nil
	}
	if enforce {
		r.Note(api.AuditAnnotationPrefix+api.EnforcedPolicyAnnotationKey, wanted.Enforce.String())
	} else {
		wanted.Enforce = free.Enforce
	}
	if wanted.FullyPrivileged() {
		return nil
	}
	rules, err := j.rules()
	if err != nil {
		return err
	}
	violated := func(level api.LevelVersion) string { // with the reasons; empty when all is well
		result := policy.AggregateCheckResults(rules.EvaluatePod(level, meta, spec))
		if result.Allowed {
			return ""
		}
		return fmt.Sprintf("PodSecurity %q: %s", level.String(), result.ForbiddenDetail())
	}
	if what := violated(wanted.Audit); what != "" {
		r.Note(api.AuditAnnotationPrefix+api.AuditViolationsAnnotationKey, "would violate "+what)
	}
	if what := violated(wanted.Enforce); what != "" {
		return admission.Forbidden(r, "violates "+what)
	}
	if what := violated(wanted.Warn); what != "" {
		r.Warnings = append(r.Warnings, "would violate "+what)
	}
	return nil
}

// namespace checks the labels, and warns of pods that are there and would be refused from now on.
func (j *judge) namespace(ctx context.Context, r *admission.Request, ns *corev1.Namespace) error {
	wanted, errs := api.PolicyToEvaluate(ns.Labels, free)
	before, were := free, field.ErrorList(nil)
	if old, ok := r.Old.(*corev1.Namespace); ok {
		before, were = api.PolicyToEvaluate(old.Labels, free)
	}
	if len(errs) > 0 && !equality.Semantic.DeepEqual(errs, were) {
		return apierrors.NewInvalid(kind.Namespace.Kind().GroupVersionKind().GroupKind(), ns.Name, errs)
	}
	looser := wanted.Enforce.Version == before.Enforce.Version && api.CompareLevels(wanted.Enforce.Level, before.Enforce.Level) < 1
	if r.Old == nil || wanted.Enforce.Level == api.LevelPrivileged || looser {
		return nil
	}
	rules, err := j.rules()
	if err != nil {
		return err
	}
	page, err := j.pods.List(ctx, client.InNamespace(ns.Name), client.Cached())
	if err != nil {
		return err
	}
	violators := map[string][]string{} // names of pods, by what is wrong with them
	for _, p := range page.Items {
		if result := policy.AggregateCheckResults(rules.EvaluatePod(wanted.Enforce, &p.ObjectMeta, &p.Spec)); !result.Allowed {
			violators[result.ForbiddenReason()] = append(violators[result.ForbiddenReason()], p.Name)
		}
	}
	if len(violators) == 0 {
		return nil
	}
	r.Warnings = append(r.Warnings, fmt.Sprintf("existing pods in namespace %q violate the new PodSecurity enforce level %q", ns.Name, wanted.Enforce.String()))
	var lines []string
	for reason, pods := range violators {
		lines = append(lines, fmt.Sprintf("%s: %s", someOf(pods), reason))
	}
	slices.Sort(lines)
	r.Warnings = append(r.Warnings, lines...)
	return nil
}

// someOf is the first of some pods, and how many there are beside it, in upstream's words.
func someOf(pods []string) string {
	first := slices.Min(pods)
	switch others := len(pods) - 1; others {
	case 0:
		return first
	case 1:
		return first + " (and 1 other pod)"
	default:
		return fmt.Sprintf("%s (and %d other pods)", first, others)
	}
}

// images are those of all containers of a pod: of what is judged, updates can change nothing else.
func images(p *corev1.Pod) []string {
	var out []string
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			out = append(out, list[i].Name+" "+list[i].Image)
		}
	}
	for i := range p.Spec.EphemeralContainers {
		out = append(out, p.Spec.EphemeralContainers[i].Name+" "+p.Spec.EphemeralContainers[i].Image)
	}
	return out
}

// template is what an object makes pods of; nil when it makes none.
func template(obj kind.Instance) *corev1.PodTemplateSpec {
	switch obj := obj.(type) {
	case *corev1.PodTemplate:
		return &obj.Template
	case *corev1.ReplicationController:
		return obj.Spec.Template
	case *appsv1.Deployment:
		return &obj.Spec.Template
	case *appsv1.ReplicaSet:
		return &obj.Spec.Template
	case *appsv1.StatefulSet:
		return &obj.Spec.Template
	case *appsv1.DaemonSet:
		return &obj.Spec.Template
	case *batchv1.Job:
		return &obj.Spec.Template
	case *batchv1.CronJob:
		return &obj.Spec.JobTemplate.Spec.Template
	}
	return nil
}
