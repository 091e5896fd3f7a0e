package processpods

import corev1 "k8s.io/api/core/v1"

const (
	// RuntimePrefix begins the container IDs of runtime/process, and the runtime version of its nodes.
	RuntimePrefix = "keelson-process://"

	// EnforceLabel has the Pod Security level that a namespace enforces.
	EnforceLabel = "pod-security.kubernetes.io/enforce"
)

// ExcludedBy returns the Pod Security level of a namespace, which may be nil, and whether that excludes processes. Every level but
// privileged keeps a pod from the machine's files, and an invalid one counts as restricted.
func ExcludedBy(namespace *corev1.Namespace) (level string, excluded bool) {
	if namespace == nil {
		return "", false
	}
	level, labeled := namespace.Labels[EnforceLabel]
	return level, labeled && level != "privileged"
}
