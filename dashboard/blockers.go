package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// maxBlockers limits the other objects that a summary names.
const maxBlockers = 10

// blockers are the objects that an unhealthy object waits for.
type blockers struct {
	Title   string
	Objects []item
	Omitted int
}

// blockers returns the remaining contents of a namespace that is being deleted, or else an object's unhealthy dependents.
// Pods and units run by themselves and wait for no dependent, so their pages do not list the namespace in search of any.
func (v *viewer) blockers(ctx context.Context, p *page, o *objectPage, status *wireStatus) (b blockers) {
	isUnit := p.Resource.has("log") && status.isUnit() && status.Array == nil
	runsItself := isUnit || p.Resource.Name() == "pods"
	switch deleting := o.object.GetDeletionTimestamp() != nil; {
	case p.Resource.Name() == "namespaces" && deleting:
		b.Title, b.Objects = "Waiting for these objects to be deleted", v.contents(ctx, p, o.Name)
	case o.Health.unhealthy() && p.Resource.Namespaced && !runsItself:
		b.Title, b.Objects = "Unhealthy dependents", v.unhealthyDependents(ctx, p, o)
	}
	b.Omitted = max(0, len(b.Objects)-maxBlockers)
	b.Objects = b.Objects[:len(b.Objects)-b.Omitted]
	for i := range b.Objects {
		v.completeItem(ctx, &b.Objects[i])
	}
	return b
}

// completeItem adds the reason of a pod, which its row lacks.
func (v *viewer) completeItem(ctx context.Context, pr *item) {
	var pod corev1.Pod
	if pr.resource.Name() != "pods" || v.get(ctx, pr.resource.path(pr.Namespace, pr.Name), &pod) != nil {
		return
	}
	pr.Health.Message = cmp.Or(pr.Health.Message, worstOf(containersOf(&pod)).Health.Message)
	for _, c := range pod.Status.Conditions {
		if c.Status == corev1.ConditionFalse {
			pr.Health.Message = cmp.Or(pr.Health.Message, c.Message)
		}
	}
	pr.Health.Message = cmp.Or(pod.Status.Message, pr.Health.Message)
}

// contents returns the objects of a namespace, those with finalizers first.
func (v *viewer) contents(ctx context.Context, p *page, namespace string) (all []item) {
	kinds := v.listable(ctx, namespace).filter(func(r *resource) bool { return r.Namespaced && r.stored() })
	for _, l := range v.listAll(ctx, kinds, namespace) {
		if l.err != nil {
			continue // the namespace's conditions still count its objects
		}
		for _, r := range l.table.rows {
			all = append(all, itemOf(p, l.resource, r))
		}
	}
	slices.SortStableFunc(all, func(a, b item) int { return cmp.Compare(b.Health.Tone, a.Health.Tone) })
	return all
}

// unhealthyDependents returns the unhealthy pods and custom objects that an object owns, also through a ReplicaSet or a Job.
func (v *viewer) unhealthyDependents(ctx context.Context, p *page, o *objectPage) (all []item) {
	allowed := v.listable(ctx, o.Namespace)
	kinds := slices.Concat(allowed.named("replicasets.apps", "jobs.batch", "pods"), allowed.filter(func(r *resource) bool {
		return r.Namespaced && r.custom()
	}))
	owners := map[types.UID]bool{o.object.GetUID(): true}
	for _, l := range v.listAll(ctx, kinds, o.Namespace) {
		if l.err != nil {
			continue // the Owners tab reports it
		}
		for _, r := range l.table.rows {
			switch {
			case !slices.ContainsFunc(r.owners, func(uid types.UID) bool { return owners[uid] }):
			case l.resource.Kind == "ReplicaSet" && l.resource.builtin(), l.resource.Name() == "jobs.batch":
				owners[r.uid] = true
			case r.health.unhealthy():
				all = append(all, itemOf(p, l.resource, r))
			}
		}
	}
	return all
}

// finalizerMessage names the finalizers that keep a deleted object.
func finalizerMessage(finalizers []string) string {
	switch len(finalizers) {
	case 0:
		return ""
	case 1:
		return "Waiting for the finalizer " + finalizers[0] + "."
	}
	return "Waiting for the finalizers " + strings.Join(finalizers, ", ") + "."
}
