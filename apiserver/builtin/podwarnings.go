package builtin

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// podWarnings are for new pods only: people rarely change pods by hand, and status updates should not pay for it.
func podWarnings(p, old *corev1.Pod) []string {
	if old != nil {
		return nil
	}
	var out []string
	if msgs := validation.IsDNS1123Label(p.Name); len(msgs) > 0 {
		out = append(out, fmt.Sprintf("metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: %v", msgs))
	}
	return append(out, podSpecWarnings(&p.Spec, &p.ObjectMeta, nil)...)
}

const appArmorDeprecated = `deprecated since v1.30; use the "appArmorProfile" field instead`

// warner collects sentences that begin with a path.
type warner struct{ out []string }

func (w *warner) add(at *field.Path, format string, args ...any) {
	w.out = append(w.out, at.String()+": "+fmt.Sprintf(format, args...))
}

// podSpecWarnings finds what is valid and yet rarely meant. at is where the spec and its metadata are, nil for a pod.
func podSpecWarnings(s *corev1.PodSpec, meta *metav1.ObjectMeta, at *field.Path) []string {
	w := &warner{}
	spec, annotations := at.Child("spec"), at.Child("metadata", "annotations")
	for key := range sorted(s.NodeSelector) {
		if msg := oldNodeLabel(key); msg != "" {
			w.add(spec.Child("nodeSelector").Key(key), "%s", msg)
		}
	}
	if a := s.Affinity; a != nil && a.NodeAffinity != nil {
		nodes := spec.Child("affinity", "nodeAffinity")
		if r := a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution; r != nil {
			for i, t := range r.NodeSelectorTerms {
				w.nodeTerm(t, false, nodes.Child("requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms").Index(i))
			}
		}
		for i, t := range a.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
			w.nodeTerm(t.Preference, true, nodes.Child("preferredDuringSchedulingIgnoredDuringExecution").Index(i).Child("preference"))
		}
	}
	for i, c := range s.TopologySpreadConstraints {
		here := spec.Child("topologySpreadConstraints").Index(i)
		if msg := oldNodeLabel(c.TopologyKey); msg != "" {
			w.add(here.Child("topologyKey"), "%s is %s", c.TopologyKey, msg)
		}
		if c.LabelSelector == nil {
			w.add(here.Child("labelSelector"), "a null labelSelector results in matching no pod")
		}
	}
	for _, old := range [][2]string{
		{"scheduler.alpha.kubernetes.io/critical-pod", `non-functional in v1.16+; use the "priorityClassName" field instead`},
		{"security.alpha.kubernetes.io/sysctls", `non-functional in v1.11+; use the "sysctls" field instead`},
		{"security.alpha.kubernetes.io/unsafe-sysctls", `non-functional in v1.11+; use the "sysctls" field instead`},
	} {
		if _, ok := meta.Annotations[old[0]]; ok {
			w.add(annotations.Key(old[0]), "%s", old[1])
		}
	}
	for i := range s.Volumes {
		w.volume(&s.Volumes[i], spec.Child("volumes").Index(i))
	}
	for i := range s.Volumes {
		w.overlaps(&s.Volumes[i])
	}
	w.lists(s, spec)
	w.containers(s, meta, at)
	w.ports(s, spec)
	if deref(s.TerminationGracePeriodSeconds) < 0 {
		w.add(spec.Child("terminationGracePeriodSeconds"), "must be >= 0; negative values are invalid and will be treated as 1")
	}
	if a := s.Affinity; a != nil {
		if p := a.PodAffinity; p != nil {
			w.podTerms(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution, spec.Child("affinity", "podAffinity"))
		}
		if p := a.PodAntiAffinity; p != nil {
			w.podTerms(p.RequiredDuringSchedulingIgnoredDuringExecution, p.PreferredDuringSchedulingIgnoredDuringExecution, spec.Child("affinity", "podAntiAffinity"))
		}
	}
	if s.DNSConfig != nil {
		for i, ip := range s.DNSConfig.Nameservers {
			w.out = append(w.out, validation.GetWarningsForIP(spec.Child("dnsConfig", "nameservers").Index(i), ip)...)
		}
	}
	for i, a := range s.HostAliases {
		w.out = append(w.out, validation.GetWarningsForIP(spec.Child("hostAliases").Index(i).Child("ip"), a.IP)...)
	}
	return w.out
}

// oldNodeLabel says what has taken the place of a label of nodes; empty means that nothing has.
func oldNodeLabel(key string) string {
	switch key {
	case "beta.kubernetes.io/arch", "beta.kubernetes.io/os":
		return `deprecated since v1.14; use "` + strings.TrimPrefix(key, "beta.") + `" instead`
	case "failure-domain.beta.kubernetes.io/region", "failure-domain.beta.kubernetes.io/zone":
		return `deprecated since v1.17; use "topology.` + strings.TrimPrefix(key, "failure-domain.beta.") + `" instead`
	case "beta.kubernetes.io/instance-type":
		return `deprecated since v1.17; use "node.kubernetes.io/instance-type" instead`
	case "app.kubernetes.io/created-by":
		return "deprecated since v1.9"
	case "scheduler.alpha.kubernetes.io/preferAvoidPods":
		return "deprecated since v1.22; use Taints and Tolerations instead"
	case "node-role.kubernetes.io/master":
		return `use "node-role.kubernetes.io/control-plane" instead`
	}
	return ""
}

// nodeTerm warns of old labels, and where a term is only preferred of values that no label has.
func (w *warner) nodeTerm(t corev1.NodeSelectorTerm, values bool, at *field.Path) {
	for i, r := range t.MatchExpressions {
		here := at.Child("matchExpressions").Index(i)
		if msg := oldNodeLabel(r.Key); msg != "" {
			w.add(here.Child("key"), "%s is %s", r.Key, msg)
		}
		for j, value := range r.Values {
			if !values {
				break
			}
			for _, msg := range validation.IsValidLabelValue(value) {
				w.add(here.Child("values").Index(j), "%s is invalid, %s", value, msg)
			}
		}
	}
}

func (w *warner) podTerms(required []corev1.PodAffinityTerm, preferred []corev1.WeightedPodAffinityTerm, at *field.Path) {
	const why = "a null labelSelector results in matching no pod"
	for i, t := range required {
		if t.LabelSelector == nil {
			w.add(at.Child("requiredDuringSchedulingIgnoredDuringExecution").Index(i).Child("labelSelector"), why)
		}
	}
	for i, t := range preferred {
		if t.PodAffinityTerm.LabelSelector == nil {
			w.add(at.Child("preferredDuringSchedulingIgnoredDuringExecution").Index(i).Child("podAffinityTerm", "labelSelector"), why)
		}
	}
}

// volume warns of types that are not served any more.
func (w *warner) volume(v *corev1.Volume, at *field.Path) {
	for _, old := range []struct {
		given     bool
		name, why string
	}{
		{v.PhotonPersistentDisk != nil, "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"},
		{v.GitRepo != nil, "gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"},
		{v.ScaleIO != nil, "scaleIO", "deprecated in v1.16, non-functional in v1.22+"},
		{v.Flocker != nil, "flocker", "deprecated in v1.22, non-functional in v1.25+"},
		{v.StorageOS != nil, "storageOS", "deprecated in v1.22, non-functional in v1.25+"},
		{v.Quobyte != nil, "quobyte", "deprecated in v1.22, non-functional in v1.25+"},
		{v.Glusterfs != nil, "glusterfs", "deprecated in v1.25, non-functional in v1.26+"},
	} {
		if old.given {
			w.add(at.Child(old.name), "%s", old.why)
		}
	}
	if v.Ephemeral != nil && v.Ephemeral.VolumeClaimTemplate != nil {
		w.out = append(w.out, claimSpecWarnings(&v.Ephemeral.VolumeClaimTemplate.Spec, at.Child("ephemeral", "volumeClaimTemplate", "spec"))...)
	}
	if v.CephFS != nil {
		w.add(at.Child("cephfs"), "deprecated in v1.28, non-functional in v1.31+")
	}
	if v.RBD != nil {
		w.add(at.Child("rbd"), "deprecated in v1.28, non-functional in v1.31+")
	}
}

// file is one of a volume, with where it comes from.
type file struct{ path, source string }

func (f file) String() string {
	if f.source == "" {
		return fmt.Sprintf("%q", f.path)
	}
	return fmt.Sprintf("%q (%s)", f.path, f.source)
}

// overlaps warns of files of a volume that hide one another.
func (w *warner) overlaps(v *corev1.Volume) {
	var all []file
	add := func(what, path, source string) {
		f := file{strings.TrimRight(path, "/"), source}
		for _, other := range all {
			if f.path != "" && other.path != "" && (strings.HasPrefix(other.path+"/", f.path+"/") || strings.HasPrefix(f.path+"/", other.path+"/")) {
				w.out = append(w.out, fmt.Sprintf("volume %q (%s): overlapping paths: %s with %s", v.Name, what, f, other))
			}
		}
		all = append(all, f)
	}
	keys := func(what string, items []corev1.KeyToPath, source string) {
		for _, item := range items {
			add(what, item.Path, source)
		}
	}
	switch {
	case v.ConfigMap != nil:
		keys(fmt.Sprintf("ConfigMap %q", v.ConfigMap.Name), v.ConfigMap.Items, "")
	case v.Secret != nil:
		keys(fmt.Sprintf("Secret %q", v.Secret.SecretName), v.Secret.Items, "")
	case v.DownwardAPI != nil:
		for _, item := range v.DownwardAPI.Items {
			add("DownwardAPI", item.Path, "")
		}
	case v.Projected != nil:
		for _, s := range v.Projected.Sources {
			switch {
			case s == corev1.VolumeProjection{}:
				w.out = append(w.out, fmt.Sprintf("volume %q (Projected) has no sources provided", v.Name))
			case s.ConfigMap != nil:
				keys("Projected", s.ConfigMap.Items, fmt.Sprintf("ConfigMap %q", s.ConfigMap.Name))
			case s.Secret != nil:
				keys("Projected", s.Secret.Items, fmt.Sprintf("Secret %q", s.Secret.Name))
			case s.DownwardAPI != nil:
				for _, item := range s.DownwardAPI.Items {
					add("Projected", item.Path, "DownwardAPI")
				}
			case s.ServiceAccountToken != nil:
				add("Projected", s.ServiceAccountToken.Path, "ServiceAccountToken")
			case s.ClusterTrustBundle != nil:
				name := deref(s.ClusterTrustBundle.SignerName)
				if s.ClusterTrustBundle.Name != nil {
					name = *s.ClusterTrustBundle.Name
				}
				add("Projected", s.ClusterTrustBundle.Path, fmt.Sprintf("ClusterTrustBundle %q", name))
			case s.PodCertificate != nil:
				add("Projected", s.PodCertificate.CertificateChainPath, "PodCertificate chain")
				add("Projected", s.PodCertificate.KeyPath, "PodCertificate key")
				add("Projected", s.PodCertificate.CredentialBundlePath, "PodCertificate credential bundle")
			}
		}
	}
}

// lists warns of entries that are there twice or say nothing.
func (w *warner) lists(s *corev1.PodSpec, at *field.Path) {
	names := make(map[string]bool)
	for i, a := range s.HostAliases {
		if names[a.IP] {
			w.add(at.Child("hostAliases").Index(i).Child("ip"), "duplicate ip %q", a.IP)
		}
		names[a.IP] = true
	}
	clear(names)
	for i, ref := range s.ImagePullSecrets {
		if names[ref.Name] {
			w.add(at.Child("imagePullSecrets").Index(i).Child("name"), "duplicate name %q", ref.Name)
		}
		names[ref.Name] = true
	}
	for i, ref := range s.ImagePullSecrets {
		if ref.Name == "" {
			w.add(at.Child("imagePullSecrets").Index(i).Child("name"), "invalid empty name %q", ref.Name)
		}
	}
	w.fractions(s.Overhead, at.Child("overhead"))
}

// fractions warns of parts of bytes.
func (w *warner) fractions(list corev1.ResourceList, at *field.Path) {
	w.fraction(list, corev1.ResourceMemory, at)
	w.fraction(list, corev1.ResourceEphemeralStorage, at)
}

func (w *warner) fraction(list corev1.ResourceList, name corev1.ResourceName, at *field.Path) {
	if q, ok := list[name]; ok && q.MilliValue()%1000 != 0 {
		w.add(at.Key(string(name)), "fractional byte value %q is invalid, must be an integer", quantityText(q))
	}
}

func (w *warner) containers(s *corev1.PodSpec, meta *metav1.ObjectMeta, at *field.Path) {
	annotations := at.Child("metadata", "annotations")
	seccomp := func(key string, p *corev1.SeccompProfile) {
		if _, ok := meta.Annotations[key]; ok && p == nil {
			w.add(annotations.Key(key), `non-functional in v1.27+; use the "seccompProfile" field instead`)
		}
	}
	var armor *corev1.AppArmorProfile
	var all corev1.PodSecurityContext
	if s.SecurityContext != nil {
		all = *s.SecurityContext
		armor = all.AppArmorProfile
	}
	seccomp(seccompPod, all.SeccompProfile)
	template := at != nil // appArmorWarnings covers pods
	visitContainers(s, at.Child("spec"), func(c *corev1.Container, here *field.Path) {
		var own corev1.SecurityContext
		if c.SecurityContext != nil {
			own = *c.SecurityContext
		}
		seccomp(seccompContainer+c.Name, own.SeccompProfile)
		if annotation, ok := meta.Annotations[appArmorContainer+c.Name]; ok && template && own.AppArmorProfile == nil && (armor == nil || !same(armor, profileOf(annotation))) {
			w.add(annotations.Key(appArmorContainer+c.Name), appArmorDeprecated)
		}
		for _, name := range []corev1.ResourceName{corev1.ResourceMemory, corev1.ResourceEphemeralStorage} {
			w.fraction(c.Resources.Limits, name, here.Child("resources", "limits"))
			w.fraction(c.Resources.Requests, name, here.Child("resources", "requests"))
		}
		names := make(map[string]bool, len(c.Env))
		for i, e := range c.Env {
			if names[e.Name] && (e.ValueFrom != nil || e.Value == "$("+e.Name+")" || !strings.Contains(e.Value, "$("+e.Name+")")) {
				w.add(here.Child("env").Index(i), "hides previous definition of %q, which may be dropped when using apply", e.Name)
			}
			names[e.Name] = true
		}
	})
}

func (w *warner) ports(s *corev1.PodSpec, at *field.Path) {
	type listener struct {
		port corev1.ContainerPort
		at   *field.Path
	}
	type key struct {
		port     int32
		protocol corev1.Protocol
	}
	all, names := make(map[key][]listener), make(map[string]*field.Path)
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		for i, p := range c.Ports {
			here, k := at.Child("ports").Index(i), key{p.ContainerPort, p.Protocol}
			if p.HostIP != "" && p.HostPort == 0 {
				w.add(here, "hostIP set without hostPort: %+v", p)
			}
			for _, other := range all[k] {
				switch o := other.port; {
				case p.HostIP == o.HostIP && p.HostPort == o.HostPort:
					w.add(here, "duplicate port definition with %s", other.at)
				case p.HostPort == 0 || o.HostPort == 0:
					w.add(here, "overlapping port definition with %s", other.at)
				case p.HostPort == o.HostPort && (p.HostIP == "") != (o.HostIP == ""):
					w.add(here, "dangerously ambiguous port definition with %s", other.at)
				}
			}
			all[k] = append(all[k], listener{p, here})
		}
	})
	visitContainers(s, at, func(c *corev1.Container, at *field.Path) {
		for i, p := range c.Ports {
			here := at.Child("ports").Index(i)
			if other, ok := names[p.Name]; ok {
				w.add(here, "duplicate port name %q with %s, services and probes that select ports by name will use %s", p.Name, other, other)
			} else if p.Name != "" {
				names[p.Name] = here
			}
		}
	})
}
