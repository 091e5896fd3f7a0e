package builtin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

const limitRangerAnnotation = "kubernetes.io/limit-ranger"

// LimitRanges gives pods the requests and limits that a namespace's LimitRanges have for those who say nothing, and refuses pods and
// claims that are outside them, in upstream's words.
func LimitRanges(c client.Client) admission.Plugin {
	each := func(ctx context.Context, r *admission.Request, f func(*corev1.LimitRangeItem) error) error {
		page, err := client.For(c, kind.LimitRange).List(ctx, client.InNamespace(r.Namespace), client.Cached())
		if err != nil {
			return err
		}
		for _, l := range page.Items {
			var errs []error
			for i := range l.Spec.Limits {
				errs = append(errs, f(&l.Spec.Limits[i]))
			}
			if err := utilerrors.NewAggregate(errs); err != nil {
				return admission.Forbidden(r, err.Error())
			}
		}
		return nil
	}
	limited := func(r *admission.Request) (*corev1.Pod, *corev1.PersistentVolumeClaim) {
		if r.Old != nil && r.Old.GetDeletionTimestamp() != nil { // a newer LimitRange must not block the removal of finalizers
			return nil, nil
		}
		switch obj := r.Object.(type) {
		case *corev1.Pod:
			if r.Verb == client.Create && r.Subresource == "" || r.Verb == client.Update && r.Subresource == "resize" {
				return obj, nil
			}
		case *corev1.PersistentVolumeClaim:
			if r.Subresource == "" && r.Verb != client.Delete {
				return nil, obj
			}
		}
		return nil, nil
	}
	return admission.Plugin{
		Name: "LimitRanger",
		Mutate: func(ctx context.Context, r *admission.Request) error {
			pod, _ := limited(r)
			if pod == nil {
				return nil
			}
			return each(ctx, r, func(l *corev1.LimitRangeItem) error {
				if l.Type != corev1.LimitTypeContainer {
					return nil
				}
				if notes := giveDefaults(pod, l); len(notes) > 0 && r.Subresource == "" { // a resize changes no annotations
					metav1.SetMetaDataAnnotation(&pod.ObjectMeta, limitRangerAnnotation, "LimitRanger plugin set: "+strings.Join(notes, "; "))
				}
				return nil
			})
		},
		Validate: func(ctx context.Context, r *admission.Request) error {
			pod, claim := limited(r)
			if pod == nil && claim == nil {
				return nil
			}
			return each(ctx, r, func(l *corev1.LimitRangeItem) error {
				if claim != nil {
					return claimWithin(l, claim)
				}
				return podWithin(l, pod)
			})
		},
	}
}

// giveDefaults fills in what containers leave open, and describes what it set.
func giveDefaults(p *corev1.Pod, l *corev1.LimitRangeItem) (notes []string) {
	fill := func(list *corev1.ResourceList, with corev1.ResourceList, what string) {
		var given []string
		for name, q := range with {
			if _, said := (*list)[name]; said {
				continue
			}
			if *list == nil {
				*list = corev1.ResourceList{}
			}
			(*list)[name] = q.DeepCopy()
			given = append(given, string(name))
		}
		if len(given) > 0 {
			slices.Sort(given)
			notes = append(notes, strings.Join(given, ", ")+what)
		}
	}
	for _, group := range []struct {
		name string
		list []corev1.Container
	}{{"container", p.Spec.Containers}, {"init container", p.Spec.InitContainers}} {
		for i := range group.list {
			c := &group.list[i]
			fill(&c.Resources.Requests, l.DefaultRequest, fmt.Sprintf(" request for %s %s", group.name, c.Name))
			fill(&c.Resources.Limits, l.Default, fmt.Sprintf(" limit for %s %s", group.name, c.Name))
		}
	}
	return notes
}

func podWithin(l *corev1.LimitRangeItem, p *corev1.Pod) error {
	if l.Type == corev1.LimitTypePod {
		return withinRange(l, corev1.ResourceRequirements{Requests: podTotal(&p.Spec, podresources.Requested), Limits: podTotal(&p.Spec, podresources.Limited)})
	}
	if l.Type != corev1.LimitTypeContainer {
		return nil
	}
	const maxContainers = 64 // in the message, since joining n errors costs n*n
	var errs []error
	for _, list := range [][]corev1.Container{p.Spec.Containers, p.Spec.InitContainers} {
		for i := 0; i < len(list) && len(errs) < maxContainers; i++ {
			if err := withinRange(l, list[i].Resources); err != nil {
				errs = append(errs, err)
			}
		}
	}
	return flat(errs)
}

// podTotal is what a LimitRange counts for a pod: the resources of its containers, or its own CPU and memory, and no overhead.
func podTotal(s *corev1.PodSpec, of func(*corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
	total := corev1.ResourceList{}
	maps.Copy(total, podresources.Containers(s, of))
	for name, q := range of(new(deref(s.Resources))) {
		if name == corev1.ResourceCPU || name == corev1.ResourceMemory {
			total[name] = q
		}
	}
	return total
}

func claimWithin(l *corev1.LimitRangeItem, c *corev1.PersistentVolumeClaim) error {
	if l.Type != corev1.LimitTypePersistentVolumeClaim {
		return nil
	}
	// A claim has no limit: what it asks for is held against both ends.
	bounds := &corev1.LimitRangeItem{Type: l.Type, Min: l.Min, Max: l.Max}
	return withinRange(bounds, corev1.ResourceRequirements{Requests: c.Spec.Resources.Requests, Limits: c.Spec.Resources.Requests})
}

// withinRange holds what is asked for against minima, maxima and the largest ratio of limit to request.
func withinRange(l *corev1.LimitRangeItem, r corev1.ResourceRequirements) error {
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	both := func(name corev1.ResourceName) (request, limit resource.Quantity, asks, limits bool) {
		request, asks = r.Requests[name]
		limit, limits = r.Limits[name]
		return request, limit, asks, limits
	}
	for _, name := range slices.Sorted(maps.Keys(l.Min)) {
		least := l.Min[name]
		switch request, limit, asks, limits := both(name); {
		case !asks:
			add("minimum %s usage per %s is %s.  No request is specified", name, l.Type, least.String())
		case request.Cmp(least) < 0:
			add("minimum %s usage per %s is %s, but request is %s", name, l.Type, least.String(), request.String())
		case limits && limit.Cmp(least) < 0:
			add("minimum %s usage per %s is %s, but limit is %s", name, l.Type, least.String(), limit.String())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Max)) {
		most := l.Max[name]
		claim := l.Type == corev1.LimitTypePersistentVolumeClaim
		switch request, limit, asks, limits := both(name); {
		case claim && !asks:
			add("maximum %s usage per %s is %s.  No request is specified", name, l.Type, most.String())
		case !limits:
			add("maximum %s usage per %s is %s.  No limit is specified", name, l.Type, most.String())
		case !claim && limit.Cmp(most) > 0:
			add("maximum %s usage per %s is %s, but limit is %s", name, l.Type, most.String(), limit.String())
		case asks && request.Cmp(most) > 0:
			add("maximum %s usage per %s is %s, but request is %s", name, l.Type, most.String(), request.String())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.MaxLimitRequestRatio)) {
		most := l.MaxLimitRequestRatio[name]
		request, limit, _, _ := both(name)
		switch allowed, ratio := ratios(most, request, limit); {
		case request.IsZero():
			add("%s max limit to request ratio per %s is %s, but no request is specified or request is 0", name, l.Type, most.String())
		case limit.IsZero():
			add("%s max limit to request ratio per %s is %s, but no limit is specified or limit is 0", name, l.Type, most.String())
		case ratio > allowed:
			add("%s max limit to request ratio per %s is %s, but provided ratio is %f", name, l.Type, most.String(), ratio)
		}
	}
	return flat(errs)
}

// flat is one error of several, and of errors that are several themselves; nil for none.
func flat(errs []error) error {
	all := utilerrors.NewAggregate(errs)
	if all == nil {
		return nil
	}
	return utilerrors.Flatten(all)
}
