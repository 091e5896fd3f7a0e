package builtin

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

func preparePod(p, old *corev1.Pod) {
	dropUnserved(&p.Spec)
	dropInitContainerAnnotations(&p.ObjectMeta)
	if old != nil {
		p.Status = *old.Status.DeepCopy()
		if p.Spec.Resources == nil { // a client that does not know the field means no change
			p.Spec.Resources = old.Spec.Resources.DeepCopy()
		}
		return
	}
	if a := p.Spec.Affinity; a != nil {
		for _, terms := range podTermsOf(a) {
			selectByOwnLabels(terms.MatchLabelKeys, terms.MismatchLabelKeys, p.Labels, terms.LabelSelector)
		}
	}
	for i := range p.Spec.TopologySpreadConstraints {
		c := &p.Spec.TopologySpreadConstraints[i]
		selectByOwnLabels(c.MatchLabelKeys, nil, p.Labels, c.LabelSelector)
	}
	visitAppArmorAnnotations(p, func(c *corev1.Container, profile *corev1.AppArmorProfile) {
		if profile != nil {
			setPtr(&c.SecurityContext, corev1.SecurityContext{})
			c.SecurityContext.AppArmorProfile = profile
		}
	})
	defaultPodResources(&p.Spec)
	p.Status = corev1.PodStatus{Phase: corev1.PodPending, QOSClass: podresources.QOSClass(&p.Spec)}
	if len(p.Spec.SchedulingGates) > 0 {
		p.Status.Conditions = []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonSchedulingGated, LastTransitionTime: metav1.Now().Rfc3339Copy(),
			Message: "Scheduling is blocked due to non-empty scheduling gates",
		}}
	}
}

// dropUnserved takes away fields that the types have and Kubernetes 1.37 does not serve unless a feature is turned on, as it does.
func dropUnserved(s *corev1.PodSpec) {
	s.EvictionResponders = nil
	for i := range s.Volumes {
		dropUnservedOfVolume(&s.Volumes[i].VolumeSource)
	}
	for _, list := range [][]corev1.Container{s.InitContainers, s.Containers} {
		for i := range list {
			dropUnservedOfContainer(&list[i])
		}
	}
	for i := range s.EphemeralContainers {
		dropUnservedOfContainer((*corev1.Container)(&s.EphemeralContainers[i].EphemeralContainerCommon))
	}
}

func dropUnservedOfVolume(v *corev1.VolumeSource) {
	items := func(list []corev1.KeyToPath) {
		for i := range list {
			list[i].User = nil
		}
	}
	files := func(list []corev1.DownwardAPIVolumeFile) {
		for i := range list {
			list[i].User = nil
		}
	}
	if v.EmptyDir != nil {
		v.EmptyDir.Mode = nil
	}
	switch {
	case v.Secret != nil:
		v.Secret.DefaultUser = nil
		items(v.Secret.Items)
	case v.ConfigMap != nil:
		v.ConfigMap.DefaultUser = nil
		items(v.ConfigMap.Items)
	case v.DownwardAPI != nil:
		v.DownwardAPI.DefaultUser = nil
		files(v.DownwardAPI.Items)
	case v.Projected != nil:
		v.Projected.DefaultUser = nil
		for _, s := range v.Projected.Sources {
			switch {
			case s.Secret != nil:
				items(s.Secret.Items)
			case s.ConfigMap != nil:
				items(s.ConfigMap.Items)
			case s.DownwardAPI != nil:
				files(s.DownwardAPI.Items)
			case s.ServiceAccountToken != nil:
				s.ServiceAccountToken.User = nil
			case s.ClusterTrustBundle != nil:
				s.ClusterTrustBundle.User = nil
			case s.PodCertificate != nil:
				s.PodCertificate.User = nil
			}
		}
	}
}

func dropUnservedOfContainer(c *corev1.Container) {
	for i := range c.VolumeMounts {
		c.VolumeMounts[i].BindMountOptions = nil
	}
	http := func(a *corev1.HTTPGetAction) {
		if a != nil {
			a.Protocol = nil
		}
	}
	for _, p := range []*corev1.Probe{c.LivenessProbe, c.ReadinessProbe, c.StartupProbe} {
		if p != nil {
			http(p.HTTPGet)
			if p.GRPC != nil {
				p.GRPC.Mode = nil
			}
		}
	}
	if l := c.Lifecycle; l != nil {
		for _, h := range []*corev1.LifecycleHandler{l.PostStart, l.PreStop} {
			if h != nil {
				http(h.HTTPGet)
			}
		}
		if l.StopSignal != nil {
			l.StopSignal = nil
			if *l == (corev1.Lifecycle{}) {
				c.Lifecycle = nil
			}
		}
	}
}

func podTermsOf(a *corev1.Affinity) []*corev1.PodAffinityTerm {
	var out []*corev1.PodAffinityTerm
	add := func(required []corev1.PodAffinityTerm, preferred []corev1.WeightedPodAffinityTerm) {
		for i := range preferred {
			out = append(out, &preferred[i].PodAffinityTerm)
		}
		for i := range required {
			out = append(out, &required[i])
		}
	}
	if p := a.PodAffinity; p != nil {
		add(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	if p := a.PodAntiAffinity; p != nil {
		add(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution)
	}
	return out
}

// selectByOwnLabels adds to a selector what the pod's own labels say for the keys. Source: KEP 3633.
func selectByOwnLabels(match, mismatch []string, labels map[string]string, selector *metav1.LabelSelector) {
	if selector == nil {
		return
	}
	for _, part := range []struct {
		keys     []string
		operator metav1.LabelSelectorOperator
	}{{match, metav1.LabelSelectorOpIn}, {mismatch, metav1.LabelSelectorOpNotIn}} {
		for _, key := range part.keys {
			if value, ok := labels[key]; ok {
				selector.MatchExpressions = append(selector.MatchExpressions, metav1.LabelSelectorRequirement{Key: key, Operator: part.operator, Values: []string{value}})
			}
		}
	}
}

// visitAppArmorAnnotations calls f for each container of a Linux pod whose AppArmor profile is only in an annotation, as before
// Kubernetes 1.30. profile is nil if the annotation has no valid equivalent as a field.
func visitAppArmorAnnotations(p *corev1.Pod, f func(c *corev1.Container, profile *corev1.AppArmorProfile)) {
	if len(p.Annotations) == 0 || p.Spec.OS != nil && p.Spec.OS.Name == corev1.Windows {
		return
	}
	inherited := deref(p.Spec.SecurityContext).AppArmorProfile
	visitContainers(&p.Spec, nil, func(c *corev1.Container, _ *field.Path) {
		annotation, ok := p.Annotations[appArmorContainer+c.Name]
		if !ok || deref(c.SecurityContext).AppArmorProfile != nil {
			return
		}
		switch profile := profileOf(annotation); {
		case profile == nil || len(validateAppArmor(profile, nil)) > 0:
			f(c, nil)
		case !same(profile, inherited):
			f(c, profile)
		}
	})
}

func profileOf(annotation string) *corev1.AppArmorProfile {
	name, local := strings.CutPrefix(annotation, "localhost/")
	switch {
	case annotation == "unconfined":
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeUnconfined}
	case annotation == "runtime/default":
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeRuntimeDefault}
	case local && name != "":
		return &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeLocalhost, LocalhostProfile: &name}
	}
	return nil
}

// defaultPodResources fills what a pod as a whole requests and may use where it says only a part of that. Source: KEP 2837.
func defaultPodResources(s *corev1.PodSpec) {
	r := s.Resources
	if !hasPodResources(r) {
		return
	}
	fill := func(to *corev1.ResourceList, from corev1.ResourceList, want func(corev1.ResourceName) bool) {
		for name, q := range from {
			if _, ok := (*to)[name]; !ok && want(name) {
				if *to == nil {
					*to = make(corev1.ResourceList)
				}
				(*to)[name] = q.DeepCopy()
			}
		}
	}
	ofPod := func(name corev1.ResourceName) bool {
		return name == corev1.ResourceCPU || name == corev1.ResourceMemory || hugePages(name)
	}
	requests := podresources.Containers(s, podresources.Requested)
	limits := podresources.Containers(s, podresources.Limited)
	fill(&r.Limits, limits, func(name corev1.ResourceName) bool {
		_, requested := r.Requests[name]
		return hugePages(name) && !requested
	})
	fill(&r.Requests, requests, func(name corev1.ResourceName) bool { return ofPod(name) && !hugePages(name) })
	fill(&r.Requests, r.Limits, ofPod)
	for name, want := range r.Requests {
		limit, all := limits[name]
		visitContainers(s, nil, func(c *corev1.Container, _ *field.Path) {
			_, limited := c.Resources.Limits[name]
			all = all && limited
		})
		if _, ok := r.Limits[name]; ok || !all { // a limit of the pod comes from those of all its containers
			continue
		}
		if want.Cmp(limit) > 0 {
			limit = want
		}
		fill(&r.Limits, corev1.ResourceList{name: limit}, ofPod)
	}
}
