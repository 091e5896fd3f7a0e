package kubelet

import (
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// warnIgnored records one event that names the fields of a pod that have no effect on this node.
func (k *Kubelet) warnIgnored(pod *corev1.Pod) {
	processes := k.runsProcesses()
	fields := ignoredFields(pod, processes, os.Geteuid())
	if len(fields) == 0 {
		return
	}
	where := "on this node"
	if processes {
		where = "on this node, which runs pods as processes"
	}
	k.event(pod, corev1.EventTypeWarning, "FieldsIgnored", "These fields have no effect %s: %s", where, strings.Join(fields, ", "))
}

// ignoredFields returns the paths of the fields that a pod sets but that have no effect. uid is the kubelet's user.
func ignoredFields(pod *corev1.Pod, processes bool, uid int) []string {
	var out []string
	note := func(set bool, path string) {
		if set {
			out = append(out, path)
		}
	}
	other := func(id *int64, own int) bool { return uid != 0 && id != nil && *id != int64(own) } // only root can change its IDs
	spec := &pod.Spec
	if sc := spec.SecurityContext; sc != nil {
		note(sc.WindowsOptions != nil, "spec.securityContext.windowsOptions")
		if processes {
			note(other(sc.RunAsUser, uid), "spec.securityContext.runAsUser")
			note(other(sc.RunAsGroup, os.Getegid()), "spec.securityContext.runAsGroup")
			note(other(sc.FSGroup, os.Getegid()), "spec.securityContext.fsGroup")
			ownUser := func(c corev1.Container) bool {
				s := securityOf(pod, &c)
				return s.RunAsUser == nil && s.RunAsGroup == nil
			}
			note(len(sc.SupplementalGroups) > 0 && (uid != 0 || slices.ContainsFunc(spec.Containers, ownUser)), "spec.securityContext.supplementalGroups")
			note(len(sc.Sysctls) > 0, "spec.securityContext.sysctls")
			note(sc.SELinuxOptions != nil, "spec.securityContext.seLinuxOptions")
			note(confines(sc.SeccompProfile), "spec.securityContext.seccompProfile")
			note(sc.AppArmorProfile != nil && sc.AppArmorProfile.Type != corev1.AppArmorProfileTypeUnconfined, "spec.securityContext.appArmorProfile")
		}
	}
	if processes {
		note(spec.HostUsers != nil && !*spec.HostUsers, "spec.hostUsers")
		note(spec.HostPID, "spec.hostPID")
		note(spec.ShareProcessNamespace != nil && !*spec.ShareProcessNamespace, "spec.shareProcessNamespace")
		for i := range spec.Volumes {
			v := &spec.Volumes[i]
			note(v.EmptyDir != nil && v.EmptyDir.Medium != "", "spec.volumes["+v.Name+"].emptyDir.medium")
		}
	}
	for i, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		at := "spec.containers[" + c.Name + "]."
		if i < len(spec.InitContainers) {
			at = "spec.initContainers[" + c.Name + "]."
		}
		sc := c.SecurityContext
		note(sc != nil && sc.WindowsOptions != nil, at+"securityContext.windowsOptions")
		if !processes {
			continue
		}
		for _, m := range c.VolumeMounts {
			note(m.MountPropagation != nil && *m.MountPropagation != corev1.MountPropagationNone, at+"volumeMounts["+m.Name+"].mountPropagation")
			note(m.RecursiveReadOnly != nil && *m.RecursiveReadOnly == corev1.RecursiveReadOnlyEnabled, at+"volumeMounts["+m.Name+"].recursiveReadOnly")
		}
		if sc == nil {
			continue
		}
		at += "securityContext."
		note(other(sc.RunAsUser, uid), at+"runAsUser")
		note(other(sc.RunAsGroup, os.Getegid()), at+"runAsGroup")
		note(sc.Capabilities != nil, at+"capabilities")
		note(optional(sc.Privileged), at+"privileged")
		note(sc.AllowPrivilegeEscalation != nil && !*sc.AllowPrivilegeEscalation, at+"allowPrivilegeEscalation")
		note(sc.ProcMount != nil && *sc.ProcMount != corev1.DefaultProcMount, at+"procMount")
		note(sc.SELinuxOptions != nil, at+"seLinuxOptions")
		note(confines(sc.SeccompProfile), at+"seccompProfile")
		note(sc.AppArmorProfile != nil && sc.AppArmorProfile.Type != corev1.AppArmorProfileTypeUnconfined, at+"appArmorProfile")
	}
	return out
}

func confines(p *corev1.SeccompProfile) bool {
	return p != nil && p.Type != corev1.SeccompProfileTypeUnconfined
}
