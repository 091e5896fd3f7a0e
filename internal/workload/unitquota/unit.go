package unitquota

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Unit is an object of any kind that requests resources, as a pod does. Each counts as requests.NAME, whatever its name.
type Unit struct {
	kind.Instance
	Requests corev1.ResourceList
}

// Kinds describes the kinds other than pods whose objects request resources. Admission must charge them as a [Unit] too.
type Kinds interface {
	// Requests returns a function that reports what an object of a kind requests now, or nil if k is not such a kind.
	Requests(k *kind.Kind) func(kind.Instance) corev1.ResourceList
}

// IsRequest reports whether a quota's resource limits requests, such as those of a [Unit].
func IsRequest(name corev1.ResourceName) bool {
	text := string(name)
	return name == corev1.ResourceCPU || name == corev1.ResourceMemory || name == corev1.ResourceEphemeralStorage ||
		strings.HasPrefix(text, corev1.DefaultResourceRequestsPrefix) || strings.HasPrefix(text, corev1.ResourceHugePagesPrefix)
}
