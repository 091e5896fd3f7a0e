package kubelet

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// mountLabel returns the SELinux label with which a volume is mounted for a pod. If it is empty, the runtime relabels each file. As in
// Kubernetes 1.37, a label requires that the volume has a claim, that its driver supports seLinuxMount, and that the pod does not opt out
// with seLinuxChangePolicy. The pod must also specify the level of its containers, or the runtime chooses one after the volume is mounted.
func (v *volumes) mountLabel(pod *corev1.Pod, volume string, d *driven) (string, error) {
	if d.claim == "" || d.volume.Block || !optional(d.driver.Spec.SELinuxMount) {
		return "", nil
	}
	if sc := pod.Spec.SecurityContext; sc != nil && sc.SELinuxChangePolicy != nil && *sc.SELinuxChangePolicy == corev1.SELinuxChangePolicyRecursive {
		return "", nil
	}
	usual := usualLabel(v.machine)
	if usual == "" {
		return "", nil
	}
	var labels []string
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == volume }) {
			continue
		}
		if o := securityOf(pod, &c).SELinuxOptions; o != nil && o.Level != "" {
			labels = append(labels, labelOf(usual, o))
		}
	}
	slices.Sort(labels)
	switch labels = slices.Compact(labels); len(labels) {
	case 0:
		return "", nil
	case 1:
		return labels[0], nil
	}
	return "", fmt.Errorf("multiple SELinux labels found: %q: want one for all containers that mount the volume, or seLinuxChangePolicy: Recursive", labels)
}

// labelOf returns the file label for a container with a level. The container's type and role apply to its processes.
func labelOf(usual string, o *corev1.SELinuxOptions) string {
	parts := strings.SplitN(usual, ":", 4) // user, role, type and level
	if o.User != "" {
		parts[0] = o.User
	}
	return strings.Join(append(parts[:3], o.Level), ":")
}

// usualLabel returns the label that runtimes give to the files of containers, on the machine whose files are below root. It is empty
// without SELinux. Runtimes look it up where go-selinux does.
func usualLabel(machine fs.FS) string {
	if _, err := fs.Stat(machine, "sys/fs/selinux/enforce"); err != nil {
		return ""
	}
	policy := setting(machine, "etc/selinux/config", "SELINUXTYPE")
	for _, file := range []string{"usr/share/containers/selinux/contexts", path.Join("etc/selinux", policy, "contexts/lxc_contexts")} {
		if label := setting(machine, file, "file"); strings.Count(label, ":") >= 2 {
			return label
		}
	}
	return ""
}

// setting returns a value from a file with lines of the form name = "value".
func setting(machine fs.FS, file, name string) string {
	text, err := fs.ReadFile(machine, file)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == name {
			return strings.Trim(strings.TrimSpace(value), `"`)
		}
	}
	return ""
}
